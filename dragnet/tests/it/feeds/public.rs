//! Tests the public feeds in `dragnet scan` and `dragnet feeds add`. A proxy on loopback stands in for their host.

use std::{fs, os::unix::fs::PermissionsExt as _, path::PathBuf, process::Stdio};

use local_scan::FeedCache;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tempfile::TempDir;
use types::{Digest, Timestamp};

use super::server::{Fault, Server};
use crate::{
    cluster::{Cluster, eventually, interruptible, stderr, stdout},
    runner::Cli,
};

const HOST: &str = "github.com";
const DAY_MS: u64 = 24 * 3_600_000;

struct Fixture {
    server: Server,
    dir: TempDir,
    cli: Cli,
}

fn rule(word: &str) -> String {
    format!("rule {word} {{ strings: $a = \"{word}\" condition: $a }}\n")
}

fn proxy_url(server: &Server) -> String {
    format!("http://127.0.0.1:{}", server.port)
}

impl Fixture {
    fn start() -> Self {
        let server = Server::start_as_proxy(HOST);
        let dir = tempfile::tempdir().unwrap();
        let cli = Cli::without_cluster(dir.path())
            .with_env("XDG_CACHE_HOME", dir.path().join("cache"))
            .with_env("https_proxy", proxy_url(&server))
            .with_env("SSL_CERT_FILE", dir.path().join("ca.pem"))
            .without_env(&["no_proxy", "NO_PROXY", "DRAGNET_PROXY", "DRAGNET_NO_PROXY"]);
        let fixture = Self { server, dir, cli };
        fixture.server.commit(&[("yara/a.yar", &rule("alpha"))]);
        fs::write(fixture.path("ca.pem"), &fixture.server.ca_pem).unwrap();
        fs::write(fixture.path("sample"), "alpha beta").unwrap();
        fixture
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Scans the sample with a feed. Returns the rules that matched, the feed in the receipt, and the messages.
    #[track_caller]
    fn scan(&self) -> (Vec<String>, Value, String) {
        let (output, messages) = self.cli.streams("scan --json --rules feed:reversinglabs sample", 0);
        let lines: Vec<Value> = output.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        let rules = lines[0]["rules"].as_array().unwrap().iter();
        let names = rules.map(|rule| rule["identifier"].as_str().unwrap().to_owned()).collect();
        (names, lines[1]["receipt"]["feeds"][0].clone(), messages)
    }

    /// Makes the cached copy older, and forgets its last failed update.
    fn age_copy(&self, days: u64) {
        let cache = FeedCache::open(&self.path("cache/dragnet/feeds"), "reversinglabs").unwrap();
        let mut copy = cache.copy().unwrap();
        copy.checked_at = Timestamp(copy.checked_at.0 - days * DAY_MS);
        cache.save_copy(&copy).unwrap();
    }
}

#[test]
fn scan_caches_a_feed_and_updates_it_once_it_is_stale() {
    let fixture = Fixture::start();
    let (rules, first, messages) = fixture.scan();
    assert_eq!(rules, ["alpha"]);
    assert!(messages.contains("this copy is less than a minute old; licence: MIT"), "{messages}");
    let log = fixture.server.take_log();
    assert_eq!(log[0], "CONNECT github.com:443");
    assert!(log[1].starts_with("200 /reversinglabs/reversinglabs-yara-rules.git/"), "{log:?}");

    let second = fixture.server.commit(&[("yara/b.yar", &rule("beta"))]);
    assert_eq!((fixture.scan().1, fixture.server.take_log()), (first, Vec::new()));

    fixture.age_copy(1);
    let (rules, feed, _) = fixture.scan();
    assert_eq!((rules, &feed["revision"]), (vec!["alpha".to_owned(), "beta".to_owned()], &json!(second)));

    // An unchanged revision makes the copy current again.
    fixture.age_copy(1);
    assert!(fixture.scan().2.contains("less than a minute old"));
    fixture.server.take_log();
    assert_eq!((fixture.scan().0.len(), fixture.server.take_log()), (2, Vec::new()));
}

#[test]
fn failed_update_keeps_the_copy_and_warns_about_its_age() {
    let fixture = Fixture::start();
    let revision = fixture.scan().1["revision"].clone();
    fixture.age_copy(3);
    let assert_uses_copy = |reason: &str| {
        let (rules, feed, messages) = fixture.scan();
        assert_eq!((rules, &feed["revision"], &feed["is_stale"]), (vec!["alpha".to_owned()], &revision, &json!(true)));
        assert!(messages.contains("warning: feed:reversinglabs is 3 d 0 h old"), "{messages}");
        assert!(messages.contains(reason), "{messages}");
    };
    fixture.server.set_fault(Some(Fault::Close));
    assert_uses_copy("git ls-remote failed");
    // The next scan does not wait for the network again.
    fixture.server.take_log();
    assert_uses_copy("git ls-remote failed");
    assert_eq!(fixture.server.take_log(), [""; 0]);

    fixture.server.commit(&[("yara/a.yar", "rule broken {")]);
    for (fault, reason) in [(Some(Fault::TruncatePack), "git fetch failed"), (None, "the rules do not compile")] {
        fixture.age_copy(0);
        fixture.server.set_fault(fault);
        assert_uses_copy(reason);
    }
}

#[test]
fn unresponsive_server_and_interruption_keep_the_copy() {
    let fixture = Fixture::start();
    fixture.scan();
    fixture.age_copy(2);
    fixture.server.set_fault(Some(Fault::Stall));
    fixture.server.take_log();
    fs::create_dir(fixture.path("tmp")).unwrap();
    let mut command = fixture.cli.command("scan --rules feed:reversinglabs sample");
    let mut child = interruptible(command.env("TMPDIR", fixture.path("tmp"))).spawn().unwrap();
    eventually("the update starts", || !fixture.server.take_log().is_empty());
    kill_process(Pid::from_child(&child), Signal::INT).unwrap();
    assert_eq!(child.wait().unwrap().code(), Some(130));
    assert_eq!(fs::read_dir(fixture.path("tmp")).unwrap().count(), 0);

    let (rules, _, messages) = fixture.scan();
    assert_eq!(rules, ["alpha"]);
    assert!(messages.contains("the server did not respond within 5 s"), "{messages}");
}

#[test]
fn scan_without_a_usable_copy_needs_the_network() {
    let fixture = Fixture::start();
    let line = "scan --rules feed:reversinglabs sample";
    let children: Vec<_> = (0..2).map(|_| fixture.cli.command(line).stdout(Stdio::piped()).spawn().unwrap()).collect();
    for child in children {
        assert!(stdout(&child.wait_with_output().unwrap()).contains("reversinglabs/alpha"));
    }
    fixture.server.set_fault(Some(Fault::Close));
    fixture.cli.streams(line, 0);
    let assert_fails = |line: &str| {
        let (output, error) = fixture.cli.streams(line, 1);
        assert!(output.is_empty() && error.contains("failed to download feed:reversinglabs"), "{output}{error}");
    };
    assert_fails(&format!("{line} --no-cache"));

    let copy = fixture.path("cache/dragnet/feeds/reversinglabs.copy1");
    fs::set_permissions(&copy, fs::Permissions::from_mode(0o666)).unwrap();
    assert_fails(line);
    fs::set_permissions(&copy, fs::Permissions::from_mode(0o600)).unwrap();
    let mut bytes = fs::read(&copy).unwrap();
    let pattern = bytes.windows(6).position(|bytes| bytes == b"\"alpha").unwrap();
    bytes[pattern + 1] = b'A';
    fs::write(&copy, bytes).unwrap();
    assert_fails(line);

    fixture.server.set_fault(None);
    assert_eq!(fixture.scan().0, ["alpha"]);
}

#[test]
fn each_feed_gets_its_settings_and_other_rules_do_not() {
    let fixture = Fixture::start();
    // With THOR's conventions, `filepath` is the directory.
    let is_directory = "rule directory { condition: not filepath endswith \"sample\" }";
    let is_file = "rule file { meta: severity = \"low\" condition: filepath endswith \"sample\" }";
    let rules = format!("{is_directory}\n{is_file}\n");
    let hashes = format!("{}\n", Digest::of(b"alpha beta"));
    fixture.server.commit(&[
        ("yara/a.yar", &format!("{rules}rule bad {{ condition: nonsense }}")),
        ("iocs/samples.sha256", &hashes),
    ]);
    fs::write(fixture.path("mine.yar"), rules).unwrap();
    for engine in ["libyara", "yara-x"] {
        let rules = "--rules mine.yar --rules feed:signature-base --rules feed:eset";
        let (output, messages) = fixture.cli.streams(&format!("scan --engine {engine} {rules} sample"), 0);
        let mut found: Vec<_> = output.lines().filter_map(|line| line.strip_suffix("  sample")).collect();
        found.sort_unstable();
        assert!(found.len() == 4 && found[1].starts_with("eset/sha256_"), "{output}");
        let expected = ["eset/file  [low]", "mine/file  [low]", "signature-base/directory  [high (assigned)]"];
        assert_eq!([found[0], found[2], found[3]], expected);
        let summary =
            "warning: feed:signature-base: 1 rule skipped; for details: dragnet rules check feed:signature-base";
        assert!(messages.contains(summary) && !messages.contains("nonsense"), "{messages}");
        assert!(output.contains(&format!(" && dragnet feeds add signature-base --engine {engine} && ")), "{output}");
    }
    assert!(fixture.cli.streams("rules check feed:signature-base", 0).0.contains("nonsense"));
}

#[test]
fn suggested_command_keeps_the_definitions() {
    let (output, _) =
        Fixture::start().cli.streams("scan --rules feed:reversinglabs --define site=north --no-cache sample", 0);
    assert!(output.ends_with(" && dragnet feeds add reversinglabs --define site=north\n"), "{output}");
}

#[test]
fn pushing_a_feed_suggests_following_it() {
    let (_, error) = Fixture::start().cli.streams("rules push feed:eset", 1);
    assert!(error.contains("run: dragnet feeds add eset"), "{error}");
}

#[test]
fn bare_words_and_existing_paths_are_never_feeds() {
    let fixture = Fixture::start();
    let names = "feed:signature-base, feed:reversinglabs, feed:eset";
    assert!(fixture.cli.streams("scan --rules feed:other sample", 1).1.contains(names));
    assert!(fixture.cli.streams("scan --rules eset sample", 1).1.contains("for the public feed, write feed:eset"));
    for path in ["eset", "feed:eset", "feed:other"] {
        fs::write(fixture.path(path), rule("beta")).unwrap();
        assert!(fixture.cli.streams(&format!("scan --rules {path} sample"), 0).0.contains("/beta  sample"), "{path}");
    }
    assert_eq!(fixture.server.take_log(), [""; 0]);
}

#[test]
fn feeds_add_follows_a_public_feed_by_name() {
    let fixture = Fixture::start();
    let ca_file: &str = fixture.path("ca.pem").display().to_string().leak();
    let cluster = Cluster::start_configured(|cluster| {
        cluster.env.extend([
            ("DRAGNET_PROXY", &*proxy_url(&fixture.server).leak()),
            ("DRAGNET_PROXY_CA_FILE", ca_file),
            ("DRAGNET_PROXY_TRUSTED_HOSTS", HOST),
            ("DRAGNET_NO_PROXY", ""),
        ]);
    });
    let run = |line: &str, exit_code| {
        let output = cluster.run(line);
        let text = stdout(&output) + &stderr(&output);
        assert_eq!(output.status.code(), Some(exit_code), "{line}: {text}");
        text
    };
    let settings = || {
        let feed = cluster.objects(&["feeds", "show", "signature-base"]).remove(0);
        json!(["state", "source", "skip_invalid", "conventions", "default_severity"].map(|field| &feed[field]))
    };
    assert!(run("feeds list", 0).contains("Licence: MIT"));
    assert!(run("feeds add other", 2).contains("signature-base, reversinglabs, eset, or pass --git URL"));

    assert!(run("feeds add signature-base", 0).contains("Detection Rule License 1.1"));
    let source = "https://github.com/Neo23x0/signature-base.git#HEAD:yara";
    assert_eq!(settings(), json!(["current", source, true, "thor", "high"]));
    run("feeds add signature-base --default-severity low", 0);
    run("feeds add signature-base --interval 1d", 0);
    assert_eq!(settings(), json!(["current", source, true, "thor", "low"]));

    // A feed of the same name must not move from its mirror to the public repository by accident.
    run(&format!("feeds add eset --git {}/mirror.git --request-approval", proxy_url(&fixture.server)), 0);
    assert!(run("feeds add eset", 2).contains("/mirror.git"));
}
