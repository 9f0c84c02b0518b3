//! Snapshots of the exit code and whole output of the most common commands.
//!
//! After an intended change, run these tests with `DRAGNET_UPDATE_GOLDEN=1` and review the diff.

mod transcript;

use std::{
    fs::{self, File},
    path::Path,
    time::{Duration, UNIX_EPOCH},
};

use tempfile::TempDir;
use testkit::free_address;

use self::transcript::Transcript;
use crate::cluster::Cluster;

const NEEDLE_RULE: &str =
    r#"rule says_needle : text { meta: severity = "high" strings: $needle = "needle" condition: $needle }"#;
const HAY_RULE: &str = r#"rule says_hay { strings: $hay = "haystack" condition: $hay }"#;

/// SHA-256 of `files/web-1/one.txt`.
const STORED_HASH: &str = "5fe3d1972733612335d61b61c0dff7b3e9266cf245c8e7b870e46b93c08ee4b5";
const UNKNOWN_HASH: &str = "275a021bbfb6489e54d471899f7db9d1663fc695ec2fe2a2c4538aabf651fd0f";

/// Removes the padding after a heading whose column is as wide as the user's name.
const USER_HEADING: (&str, &str) = (r"  (USER|OWNER) +", "  $1  ");

/// Writes the files of 2 hosts, the ruleset `words`, a draft of its next version, and invalid rules.
fn write_samples(dir: &Path) {
    let words = format!("{NEEDLE_RULE}\n{HAY_RULE}\n");
    let samples = [
        ("files/web-1/one.txt", "a needle in a haystack"),
        ("files/web-1/two.txt", "nothing"),
        ("files/web-2/three.txt", "only a haystack"),
        ("words/words.yar", words.as_str()),
        ("draft/words.yar", NEEDLE_RULE),
        ("broken/broken.yar", "rule broken { condition: $missing }\n"),
        ("iocs.txt", STORED_HASH),
    ];
    for (name, text) in samples {
        let path = dir.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, text).unwrap();
        File::open(path).unwrap().set_modified(UNIX_EPOCH + Duration::from_secs(1_000_000_000)).unwrap();
    }
}

/// Returns a directory with the samples, and a transcript for an address at which no cluster listens.
fn without_cluster() -> (TempDir, Transcript) {
    let dir = tempfile::tempdir().unwrap();
    write_samples(dir.path());
    let transcript = Transcript::new(dir.path(), &free_address());
    (dir, transcript)
}

fn empty_cluster() -> (Cluster, Transcript) {
    let cluster = Cluster::start();
    write_samples(cluster.dir.path());
    let transcript = Transcript::new(cluster.dir.path(), &format!("127.0.0.1:{}", cluster.port));
    (cluster, transcript)
}

/// Returns a cluster in which the ruleset `words` has scanned the corpus `files`.
fn cluster_with_hunt() -> (Cluster, Transcript) {
    let (cluster, transcript) = empty_cluster();
    // The long interval prevents a second listing, which some commands would mention while it runs.
    cluster.ok("corpus add files files --list-every 1h --host-pattern {host}/");
    cluster.ok("rules push words");
    wait_until_caught_up(&cluster);
    (cluster, transcript)
}

fn wait_until_caught_up(cluster: &Cluster) {
    cluster.ok(&["hunt", "watch", "--until-caught-up", "--timeout", "120s"]);
}

#[test]
fn commands_without_a_cluster() {
    let (_dir, mut transcript) = without_cluster();
    // Files are reported in the order in which they finish, so only one file of each scan matches.
    transcript.record("scan --rules words files/web-1");
    transcript.record("scan --rules draft --fail-on findings files");
    transcript.record("yara words/words.yar files/web-1/one.txt");
    transcript.record("rules examples my-rules");
    transcript.record("rules check words");
    transcript.assert_matches("without_cluster", &[]);
}

#[test]
fn errors_without_a_cluster() {
    let (_dir, mut transcript) = without_cluster();
    transcript.record("findigs");
    transcript.record("scan --rules words missing");
    transcript.record("rules check broken");
    transcript.record("status");
    // The last attempt may instead reach the deadline.
    transcript.record_when("corpus list", |output| output.contains("Connection refused"));
    transcript.assert_matches("errors_without_cluster", &[]);
}

#[test]
fn errors_for_unknown_names() {
    let (_cluster, mut transcript) = empty_cluster();
    transcript.record("corpus add files missing");
    transcript.record("corpus show missing");
    transcript.record("corpus set missing --list-every 1h");
    transcript.record("rules show missing");
    transcript.record("rules retire missing");
    transcript.record("rules query show missing");
    transcript.record("findings --ruleset missing");
    transcript.record("feeds show missing");
    transcript.record("alerts show missing");
    transcript.record("report show missing");
    transcript.assert_matches("unknown_names", &[]);
}

#[test]
fn quickstart() {
    let (cluster, mut transcript) = empty_cluster();
    transcript.record("corpus add files files --list-every 1h");
    transcript.record("rules push words");
    // The number of progress lines depends on the machine's speed, unless the hunt has already caught up.
    wait_until_caught_up(&cluster);
    transcript.record("hunt watch --until-caught-up");
    transcript.record("hunt list");
    transcript.record("findings");
    transcript.record("findings --rule says_needle --json");
    transcript.record("receipt");
    transcript.record("receipt --exceptions");
    transcript.record_when("status", |output| {
        let is_idle = output.contains(" 0 listings in progress") && output.contains(" 0 jobs");
        is_idle && output.contains("all healthy") && !output.contains("did not respond")
    });
    let redactions = [
        // A push waits only briefly for its estimate. `rules estimate` is recorded instead.
        (r"(?m)^(no )?estimate for .*\n", ""),
        (r#""engine_version":"[^"]+""#, r#""engine_version":"[VERSION]""#),
        (r"cluster  [0-9a-f]+,", "cluster  [ID],"),
        (r"\d+ in the background", "[COUNT] in the background"),
        (r"(?m)^(leader .*, version) .*", "$1 [VERSION]"),
    ];
    transcript.assert_matches("quickstart", &redactions);
}

#[test]
fn managing_corpora_and_rules() {
    let (cluster, mut transcript) = cluster_with_hunt();
    transcript.record("corpus list");
    transcript.record("corpus show files");
    transcript.record("corpus set files --list-every 2h");
    transcript.record("rules list");
    transcript.record_when("rules show words", |output| output.contains("gained") && !output.contains("partial"));
    transcript.record_when("rules estimate words", |output| !output.contains("no estimate"));
    transcript.record("rules test draft --against words --seconds 60");
    transcript.record("feeds list");
    transcript.record("hunt rescan words");
    wait_until_caught_up(&cluster);
    transcript.record("rules retire words");
    transcript.record("corpus remove files");
    let redactions = [
        (r"(?m)(  libyara  ).+\n\nversion", "${1}[USER]\n\nversion"),
        // The column is as wide as the duration.
        (r"  +(TIME|\[DURATION\])  ", "  $1  "),
    ];
    transcript.assert_matches("corpora_and_rules", &redactions);
}

#[test]
fn investigating() {
    let (cluster, mut transcript) = cluster_with_hunt();
    transcript.record(&format!("lookup {STORED_HASH} {UNKNOWN_HASH}"));
    transcript.record("search needle");
    transcript.record(&format!("file show {STORED_HASH}"));
    transcript.record("host list");
    transcript.record("host show web-1");
    transcript.record(&["sql", "SELECT rule, name FROM findings ORDER BY rule, name"]);

    // These two commands print progress lines on a slow machine, so their results are recorded afterwards.
    cluster.ok("rules query draft");
    transcript.record("rules query show says-needle");
    cluster.ok("report add iocs.txt");
    transcript.record("report show report-iocs-a27961d7");
    transcript.assert_matches("investigating", &[(r"log index \d+", "log index [INDEX]")]);
}

#[test]
fn responding_to_findings() {
    let (cluster, mut transcript) = cluster_with_hunt();
    let files = cluster.objects(&["findings", "--rule", "says_needle"]);
    let id = files[0]["rules"][0]["id"].as_str().unwrap();
    transcript.record(&format!("triage set resolved {id} --note checked"));
    transcript.record("triage list");
    transcript.record("findings --open");
    transcript.record("suppression add --rule says_hay --dry-run");
    transcript.record("suppression add --rule says_hay --reason noise");
    transcript.record("suppression list");
    let redactions = [
        (r"undo/\d+/triage-\w+\.json", "undo/[DAY]/[FILE]"),
        // Adding a suppression counts its findings for only 2 s. The dry run is recorded instead.
        (r"(?m)^(it covers|note: `dragnet suppression list --count`) .*\n", ""),
        USER_HEADING,
        (r"(  resolved|  never) +\S.*?  +\[TIME\]", "$1  [USER]  [TIME]"),
    ];
    transcript.assert_matches("responding", &redactions);
}

#[test]
fn destinations_and_tokens() {
    let (_cluster, mut transcript) = empty_cluster();
    transcript.record(&format!("alerts add soar --url http://{} --paused", free_address()));
    transcript.record("alerts set soar --min-severity high");
    transcript.record("alerts list");
    transcript.record("alerts show soar");
    transcript.record("token create export --role viewer");
    transcript.record("token list");
    let redactions = [
        (r"whsec_\S+", "whsec_[SECRET]"),
        (r"dgnt_default_[0-9a-f]{64}", "dgnt_default_[SECRET]"),
        (r"\b[0-9a-f]{16}\b", "[ID]"),
        (r"approval by .+ at ", "approval by [USER] at "),
        USER_HEADING,
        (r"  export  .+  viewer", "  export  [USER]  viewer"),
    ];
    transcript.assert_matches("destinations_and_tokens", &redactions);
}
