//! Enrichment from a real `redis-server` or Dragnet's own server, and scans while the server is unavailable.

use std::{
    ffi::OsStr,
    fs,
    os::unix::ffi::OsStrExt as _,
    path::Path,
    process::{Command, Stdio},
    time::{Duration, SystemTime},
};

use auth::authority::Authority;
use findings::{Enrichment, LookupResult};
use protocol::v1;
use testkit::{
    Process, Signal, asynchronous::eventually, free_address, free_port, http, metrics::assert_documented, send_signal,
    workspace_program,
};

use crate::{
    archives,
    fixture::{Fixture, Results, Segment, delta, digest_of, target},
    work_stealing::{LAST, Stalled, numbered},
};

const GOOD: &str = r#"{"package":"coreutils","version":"9.1-1","known_good":true,"prevalence":7}"#;

pub(crate) struct Kv {
    process: Process,
    port: u16,
}

impl Kv {
    pub(crate) async fn start() -> Self {
        let port = free_port();
        let flags = ["--port", &port.to_string(), "--bind", "127.0.0.1", "--save", "", "--appendonly", "no"];
        let kv = Self { process: Process::spawn(Command::new("redis-server").args(flags)), port };
        eventually("redis-server responds", async || kv.command(&["PING"]).trim() == "PONG").await;
        kv
    }

    pub(crate) fn command(&self, command: &[&str]) -> String {
        let output = Command::new("redis-cli").args(["-p", &self.port.to_string()]).args(command).output().unwrap();
        String::from_utf8(output.stdout).unwrap()
    }

    /// Stores `value` under the hash of `content`.
    pub(crate) fn set(&self, content: &[u8], value: &str) {
        assert_eq!(self.command(&["SET", &digest_of(content).to_string(), value]).trim(), "OK");
    }

    /// Removes the value under the hash of `content`.
    pub(crate) fn remove(&self, content: &[u8]) {
        assert_eq!(self.command(&["DEL", &digest_of(content).to_string()]).trim(), "1");
    }

    /// Changes whether the server answers lookups.
    pub(crate) fn serve(&self, is_served: bool) {
        let rule = if is_served { "+mget" } else { "-mget" };
        assert_eq!(self.command(&["ACL", "SETUSER", "default", rule]).trim(), "OK");
    }

    /// Waits until the worker has sampled the dataset, then resets the counter behind [`Kv::lookups`].
    pub(crate) async fn wait_for_probe(&self, fixture: &Fixture) -> v1::SurveyedDatasets {
        let survey = ready_report(fixture).await;
        assert_eq!(self.command(&["CONFIG", "RESETSTAT"]).trim(), "OK");
        survey
    }

    /// Returns the number of keys that were looked up.
    pub(crate) fn lookups(&self) -> u64 {
        let stats = self.command(&["INFO", "stats"]);
        let count = |name: &str| -> u64 {
            stats.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')?.trim().parse().ok()).unwrap()
        };
        count("keyspace_hits") + count("keyspace_misses")
    }

    /// Returns the worker's flag, with a timeout that only an unresponsive server exceeds.
    pub(crate) fn flag(&self) -> String {
        self.flag_with_timeout(20_000)
    }

    fn flag_with_timeout(&self, deadline_ms: u32) -> String {
        format!("packages=redis://127.0.0.1:{}?deadline_ms={deadline_ms}", self.port)
    }
}

/// Waits for a report in which no dataset is starting.
async fn ready_report(fixture: &Fixture) -> v1::SurveyedDatasets {
    let is_ready = |report: &v1::SurveyedDatasets| report.states.as_ref().unwrap().starting.is_empty();
    fixture.leader.until("ready datasets", |state| state.dataset_report.clone().filter(is_ready)).await
}

/// Waits for the `Hello` with this index, and returns its dataset states.
async fn hello_states(fixture: &Fixture, index: usize) -> v1::DatasetStates {
    fixture.leader.until("a Hello", |state| state.hellos.get(index).cloned()).await.datasets.unwrap()
}

/// Returns the states of a worker whose only dataset is `packages`.
fn packages(is_ready: bool) -> v1::DatasetStates {
    let (ready, starting) = ["packages".to_owned()].into_iter().partition(|_| is_ready);
    v1::DatasetStates { ready, starting }
}

/// Scans a segment of a corpus that uses `datasets`.
async fn scan(
    fixture: &Fixture,
    datasets: &[&str],
    segment: &Segment,
    targets: Vec<v1::ScanTarget>,
) -> (v1::LeaseId, Results) {
    let lease = grant(fixture, datasets, segment, targets);
    let settle = fixture.leader.settled(lease).await;
    (lease, Results(settle.results))
}

fn grant(fixture: &Fixture, datasets: &[&str], segment: &Segment, targets: Vec<v1::ScanTarget>) -> v1::LeaseId {
    let datasets = datasets.iter().map(ToString::to_string).collect();
    let corpus = v1::CorpusRef { datasets, ..fixture.corpus() };
    let job =
        v1::ScanJob { corpus: Some(corpus), segment: Some(segment.wire.clone()), targets, ..v1::ScanJob::default() };
    fixture.leader.grant(v1::grant::Job::Scan(job))
}

fn pair(file: &str, rule: &str) -> (String, String) {
    (file.to_owned(), rule.to_owned())
}

fn states(facts: &[Enrichment]) -> Vec<(&str, &str)> {
    facts.iter().map(|fact| (fact.dataset.as_str(), fact.result.state())).collect()
}

const ENRICHMENT_RULES: &str = r#"
rule unknown { condition: not known_good }
rule good { condition: known_good and package == "coreutils" and package_version == "9.1-1" and prevalence == 7 }
rule evil { strings: $a = "evil" condition: $a }
"#;

#[tokio::test]
async fn rules_use_enrichment_and_findings_record_it() {
    let kv = Kv::start().await;
    kv.set(b"as installed", GOOD);
    kv.set(b"evil and odd", "seen in 1999");
    let fixture = Fixture::new(&["--kv", &kv.flag()]).await;
    fixture.write("a", "as installed");
    fixture.write("b", "evil and odd");
    fixture.write("c", "evil and new");
    fixture.write("large", vec![b'x'; 300_000]);
    kv.set(&vec![b'x'; 300_000], GOOD);
    let segment = fixture.segment(0).await;
    let rules = fixture.rules(1, ENRICHMENT_RULES).await;
    kv.wait_for_probe(&fixture).await;

    // The first scan must hash the files before the lookup. The second uses the stored hashes.
    for _ in 0..2 {
        let (lease, results) = scan(&fixture, &["packages"], &segment, vec![target(1, &rules)]).await;
        assert_eq!((results.done(1).matched, results.done(1).excepted.len()), (4, 0));
        assert_eq!(results.done(1).scanned_bytes, segment.wire.bytes, "hashing is not scanning");
        let expected = [
            pair("a", "good"),
            pair("b", "evil"),
            pair("b", "unknown"),
            pair("c", "evil"),
            pair("c", "unknown"),
            pair("large", "good"),
        ];
        assert_eq!(fixture.found(1, 1, lease).await, expected);
        for row in fixture.rows(1, 1, lease).await {
            let [fact] = &row.enrichment[..] else { panic!("expected one lookup result: {row:?}") };
            assert_eq!((fact.dataset.as_str(), fact.version.as_str()), ("packages", ""), "redis has no versions");
            let known = match row.key.as_slice() {
                b"a" | b"large" => LookupResult::Found(GOOD.as_bytes().to_vec()),
                b"b" => LookupResult::Found(b"seen in 1999".to_vec()),
                _ => LookupResult::Missing,
            };
            assert_eq!(fact.result, known, "{row:?}");
        }
    }
    assert_eq!(kv.lookups(), 2 * (4 + 2), "per scan: 4 files, plus 2 other encodings of the missing key");
}

/// Returns a command for the `dragnet` binary next to the worker's, running in `dir`.
pub(crate) fn dragnet(dir: &Path) -> Command {
    let mut command = Command::new(workspace_program("dragnet"));
    command.current_dir(dir).stdin(Stdio::null());
    command
}

/// Starts Dragnet's own server with one known-good file. It uses TLS with the certificate in `ours`, and the users in
/// `users`.
async fn authenticated_server(dir: &Path, content: &[u8]) -> Kv {
    let key = digest_of(content).to_string();
    fs::write(dir.join("rows.jsonl"), format!("{{\"sha256\":\"{key}\",{}\n", &GOOD[1..])).unwrap();
    fs::create_dir(dir.join("packages")).unwrap();
    let url = format!("file://{}/packages", dir.display());
    let rows = dir.join("rows.jsonl");
    let build = ["dataset", "build", "--key", "sha256", "--value-json", "--shards", "1", "--to", &url, "--from"];
    let built = dragnet(dir).args(build).arg(rows).output().unwrap();
    assert!(built.status.success(), "{}", String::from_utf8_lossy(&built.stderr));

    let mut server = dragnet(dir);
    server.args(["kv-server", "--dataset", &url, "--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0"]);
    for (flag, name) in [("--data-dir", "data"), ("--port-file", "ports"), ("--tls", "ours"), ("--users", "users")] {
        server.arg(flag).arg(dir.join(name));
    }
    let mut kv = Kv { process: Process::spawn(&mut server), port: 0 };
    let ports = eventually("the server writes its ports", async || fs::read_to_string(dir.join("ports")).ok()).await;
    kv.port = ports.lines().next().unwrap().rsplit_once(':').unwrap().1.parse().unwrap();
    let authority = format!("{}/ours/ca.crt", dir.display());
    let get = ["--tls", "--cacert", &authority, "--user", "worker", "--pass", "right", "GET", &key];
    eventually("the dataset is served", async || kv.command(&get).contains("coreutils")).await;
    kv
}

#[tokio::test]
async fn looks_up_in_kv_server_with_tls_and_password() {
    let dir = tempfile::tempdir().unwrap();
    let at = dir.path();
    for name in ["ours", "others"] {
        let now = SystemTime::now().try_into().unwrap();
        let authority = Authority::new("test.local".parse().unwrap(), now).unwrap();
        let host = authority.issue_host(&["localhost".to_owned()], now, Duration::from_secs(3600).try_into().unwrap());
        host.unwrap().write(&at.join(name)).unwrap();
    }
    fs::create_dir(at.join("users")).unwrap();
    for (file, password) in [("users/worker", "right"), ("right", "right"), ("wrong", "wrong")] {
        fs::write(at.join(file), password).unwrap();
    }
    let kv = authenticated_server(at, b"evil as installed").await;

    for (password, trusted, state) in
        [("right", "ours", "found"), ("wrong", "ours", "unavailable"), ("right", "others", "unavailable")]
    {
        let files = format!("password_file={0}/{password}&ca_file={0}/{trusted}/ca.crt", at.display());
        let source = format!("packages=rediss://localhost:{}?deadline_ms=20000&user=worker&{files}", kv.port);
        let fixture = Fixture::new(&["--kv", &source]).await;
        fixture.write("a", "evil as installed");
        let segment = fixture.segment(0).await;
        let rules = fixture.rules(1, ENRICHMENT_RULES).await;
        let (lease, _) = scan(&fixture, &["packages"], &segment, vec![target(1, &rules)]).await;
        let rule = if state == "found" { "good" } else { "unknown" };
        assert_eq!(fixture.found(1, 1, lease).await, [pair("a", "evil"), pair("a", rule)], "{source}");
        for row in fixture.rows(1, 1, lease).await {
            assert_eq!(states(&row.enrichment), [("packages", state)], "{source}");
            if state == "found" {
                let versions = vec![row.enrichment[0].version.clone()];
                let variables = ["known_good", "package", "package_version", "prevalence"].map(str::to_owned).to_vec();
                let served = v1::ServedDataset {
                    dataset: "packages".to_owned(),
                    version: versions[0].clone(),
                    versions,
                    sampled: Some(v1::SampledVariables { variables }),
                    ..Default::default()
                };
                assert_eq!(ready_report(&fixture).await.served, [served]);
            }
        }
    }
}

#[tokio::test]
async fn accepts_uppercase_and_binary_keys_and_string_fields() {
    let kv = Kv::start().await;
    let text = r#"{"package":"coreutils","version":"9.1-1","known_good":"TRUE","prevalence":"7.0"}"#;
    let digest = digest_of(b"in capitals").to_string().to_uppercase();
    assert_eq!(kv.command(&["SET", &digest, text]).trim(), "OK");
    // Command-line arguments cannot contain NUL bytes.
    let mut contents = (0..).map(|number| format!("as bytes {number}"));
    let content = contents.find(|content| !digest_of(content.as_bytes()).as_bytes().contains(&0)).unwrap();
    let bytes = digest_of(content.as_bytes());
    let mut set = Command::new("redis-cli");
    set.args(["-p", &kv.port.to_string(), "SET"]).arg(OsStr::from_bytes(bytes.as_bytes())).arg(text);
    assert_eq!(set.output().unwrap().stdout, b"OK\n");

    let fixture = Fixture::new(&["--kv", &kv.flag()]).await;
    fixture.write("a", "in capitals");
    fixture.write("b", content);
    let segment = fixture.segment(0).await;
    let rules = fixture.rules(1, ENRICHMENT_RULES).await;
    let (lease, _) = scan(&fixture, &["packages"], &segment, vec![target(1, &rules)]).await;
    assert_eq!(fixture.found(1, 1, lease).await, [pair("a", "good"), pair("b", "good")]);
    assert!(kv.wait_for_probe(&fixture).await.notes.is_empty());
}

#[tokio::test]
async fn dataset_is_starting_until_it_answers_and_then_stays_ready() {
    let mut kv = Kv::start().await;
    kv.set(b"evil", GOOD);
    kv.serve(false);
    let fixture = Fixture::new(&["--kv", &kv.flag()]).await;
    assert_eq!(hello_states(&fixture, 0).await, packages(false));
    let report =
        fixture.leader.until("a note", |state| state.dataset_report.clone().filter(|it| !it.notes.is_empty())).await;
    let [v1::DatasetNote { note, passing: true, .. }] = &report.notes[..] else { panic!("{report:?}") };
    assert!(note.starts_with("not served yet (127.0.0.1:") && note.ends_with("); scans wait for it"), "{note}");
    assert_eq!(report.states, Some(packages(false)));

    // The mock leader does not hold scans back. Their 3 failed lookups open the circuit breaker.
    fixture.write("a", "evil");
    let segment = fixture.segment(0).await;
    let rules = fixture.rules(1, "rule every { condition: true }").await;
    let look_up = async || {
        let (lease, _) = scan(&fixture, &["packages"], &segment, vec![target(1, &rules)]).await;
        fixture.rows(1, 1, lease).await.remove(0).enrichment
    };
    for _ in 0..3 {
        assert_eq!(states(&look_up().await), [("packages", "unavailable")]);
    }
    kv.serve(true);
    assert!(ready_report(&fixture).await.notes.is_empty());
    assert_eq!(states(&look_up().await), [("packages", "found")]);

    kv.process.kill();
    let hellos = fixture.leader.state().hellos.len();
    fixture.leader.drop_stream();
    assert_eq!(hello_states(&fixture, hellos).await, packages(true));
}

#[tokio::test]
async fn wait_for_a_dataset_ends_after_the_limit_or_if_its_candidate_is_live() {
    let kv = Kv::start().await;
    kv.serve(false);
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, "packages: {live: 100}").unwrap();
    let source = kv.flag();
    for (flags, is_ready_at_once) in [
        (vec!["--dataset-wait", "0s"], true),
        (vec!["--dataset-wait", "200ms"], false),
        (vec!["--kv-candidate", source.as_str(), "--dark-reads", file.path().to_str().unwrap()], false),
    ] {
        let fixture = Fixture::new(&[vec!["--kv", source.as_str()], flags].concat()).await;
        if is_ready_at_once {
            assert_eq!(hello_states(&fixture, 0).await, packages(true));
        }
        let is_unavailable = |report: &v1::SurveyedDatasets| {
            report.notes.iter().any(|it| it.passing && it.note.starts_with("currently unavailable: 127.0.0.1:"))
        };
        let report = fixture.leader.until("a note", |state| state.dataset_report.clone().filter(is_unavailable)).await;
        assert_eq!((report.states, report.notes.len()), (Some(packages(true)), 1));
    }
}

#[tokio::test]
async fn leader_is_warned_about_unusable_values() {
    let kv = Kv::start().await;
    kv.set(b"x", r#"{"known_good":"perhaps"}"#);
    let empty_dataset = format!("senders=redis://127.0.0.1:{}/1", kv.port);
    let fixture = Fixture::new(&["--kv", &kv.flag(), "--kv", &empty_dataset]).await;
    let survey = kv.wait_for_probe(&fixture).await;
    assert_eq!(survey.datasets, ["packages", "senders"]);
    let [note] = &survey.notes[..] else { panic!("{survey:?}") };
    assert_eq!(note.dataset, "packages");
    assert!(note.note.starts_with("known_good is \"perhaps\" for \""), "{note:?}");
}

#[tokio::test]
async fn only_matching_files_are_looked_up_if_rules_use_no_enrichment() {
    let kv = Kv::start().await;
    kv.set(b"evil 1", GOOD);
    let fixture = Fixture::new(&["--kv", &kv.flag()]).await;
    (0..50).for_each(|number| fixture.write(&format!("f{number}"), format!("evil {number}")));
    (0..50).for_each(|number| fixture.write(&format!("g{number}"), format!("good {number}")));
    let segment = fixture.segment(0).await;
    let rules = fixture.rules(1, "rule evil { strings: $a = \"evil 1\" condition: $a }").await;
    kv.wait_for_probe(&fixture).await;
    let (lease, results) = scan(&fixture, &["packages"], &segment, vec![target(1, &rules)]).await;
    assert_eq!(results.done(1).matched, 11, "1 and 10 to 19");
    let rows = fixture.rows(1, 1, lease).await;
    let known: Vec<_> = rows.iter().filter(|row| row.key == b"f1").map(|row| states(&row.enrichment)).collect();
    assert_eq!(known, [[("packages", "found")]]);
    assert!(rows.iter().all(|row| row.key == b"f1" || states(&row.enrichment) == [("packages", "missing")]));
    let expected_lookups = 1 + 10 * 3; // missing files are looked up in each key encoding
    assert_eq!(kv.lookups(), expected_lookups);
    // A corpus without datasets causes no lookups.
    let (lease, _) = scan(&fixture, &[], &segment, vec![target(1, &rules)]).await;
    let rows = fixture.rows(1, 1, lease).await;
    assert_eq!(rows.len(), 11);
    assert!(rows.iter().all(|row| row.enrichment.is_empty()));
    assert_eq!(kv.lookups(), expected_lookups);
}

#[tokio::test]
async fn killed_server_makes_lookups_unavailable_without_failing_scans() {
    let mut kv = Kv::start().await;
    kv.set(b"as installed", GOOD);
    let fixture = Fixture::new(&["--kv", &kv.flag()]).await;
    fixture.write("a", "as installed");
    fixture.write("b", "evil");
    let segment = fixture.segment(0).await;
    let rules = fixture.rules(1, ENRICHMENT_RULES).await;
    let (lease, _) = scan(&fixture, &["packages"], &segment, vec![target(1, &rules)]).await;
    assert_eq!(fixture.found(1, 1, lease).await, [pair("a", "good"), pair("b", "evil"), pair("b", "unknown")]);

    // Grant enough jobs that some are still pending when the server is killed, even if this test is delayed.
    let leases: Vec<_> = (0..64).map(|_| grant(&fixture, &["packages"], &segment, vec![target(1, &rules)])).collect();
    fixture.leader.settled(leases[0]).await;
    kv.process.kill();
    let mut unavailable = 0;
    for lease in leases {
        let results = Results(fixture.leader.settled(lease).await.results);
        let done = results.done(1);
        assert_eq!((done.matched, done.excepted.len()), (2, 0), "every file has a result");
        let rows = fixture.rows(1, 1, lease).await;
        assert_eq!(rows.len(), done.findings as usize);
        for row in rows.iter().filter(|row| row.key == b"a") {
            // The rules see an unknown file, and the finding records that the dataset was unavailable.
            match &row.enrichment[0].result {
                LookupResult::Found(_) => assert_eq!(row.rule, "good"),
                LookupResult::Unavailable(reason) => {
                    assert_eq!(row.rule, "unknown");
                    assert!(reason.contains("127.0.0.1"), "{reason}");
                    unavailable += 1;
                }
                LookupResult::Missing => panic!("a failed lookup must not count as a miss: {row:?}"),
            }
        }
    }
    assert!(unavailable > 0, "no job ran while the server was down");
}

#[tokio::test]
async fn hung_server_does_not_block_jobs() {
    let kv = Kv::start().await;
    let fixture = Fixture::new(&["--kv", &kv.flag_with_timeout(1_000)]).await;
    fixture.write("a", "evil");
    let segment = fixture.segment(0).await;
    let rules = fixture.rules(1, ENRICHMENT_RULES).await;
    send_signal(kv.process.id(), Signal::STOP);
    for _ in 0..5 {
        let (lease, results) = scan(&fixture, &["packages"], &segment, vec![target(1, &rules)]).await;
        assert_eq!(results.done(1).matched, 1);
        let rows = fixture.rows(1, 1, lease).await;
        let found: Vec<_> = rows.iter().map(|row| states(&row.enrichment)).collect();
        assert_eq!(found, [[("packages", "unavailable")]; 2], "one row per rule");
    }
    send_signal(kv.process.id(), Signal::CONT);
}

#[tokio::test]
async fn unconfigured_dataset_is_unavailable() {
    let kv = Kv::start().await;
    kv.set(b"evil", GOOD);
    let fixture = Fixture::new(&["--kv", &kv.flag()]).await;
    fixture.write("a", "evil");
    let segment = fixture.segment(0).await;
    let rules = fixture.rules(1, "rule evil { strings: $a = \"evil\" condition: $a }").await;
    let (lease, _) = scan(&fixture, &["senders", "packages"], &segment, vec![target(1, &rules)]).await;
    let rows = fixture.rows(1, 1, lease).await;
    assert_eq!(states(&rows[0].enrichment), [("senders", "unavailable"), ("packages", "found")]);
    let LookupResult::Unavailable(reason) = &rows[0].enrichment[0].result else { panic!("{rows:?}") };
    assert!(reason.contains("no server configured"), "{reason}");
}

#[tokio::test]
async fn file_is_not_clean_if_a_dataset_that_the_rules_need_is_unavailable() {
    let fixture = Fixture::new(&[]).await;
    assert_eq!(hello_states(&fixture, 0).await, v1::DatasetStates::default());
    fixture.write("a", "as installed");
    let segment = fixture.segment(0).await;
    let needing = fixture.rules(1, "rule good { condition: known_good }").await;
    let other = fixture.rules(1, "rule large { condition: filesize > 100 }").await;
    let (_, results) = scan(&fixture, &["packages"], &segment, vec![target(1, &needing), target(2, &other)]).await;
    assert_eq!(results.excepted(1, &segment), [("a".to_owned(), v1::FileException::Unreadable)].into());
    assert!(results.done(1).reasons[0].reason.contains("dataset"), "{results:?}");
    assert_eq!(results.excepted(2, &segment), [].into());
}

#[tokio::test]
async fn retry_after_an_outage_replaces_the_findings_of_matched_files() {
    let kv = Kv::start().await;
    let fixture = Fixture::new(&["--kv", &kv.flag()]).await;
    for (name, content) in [("a", "as installed"), ("damaged.zip", "PK\x03\x04\x14\0\0\0")] {
        kv.set(content.as_bytes(), GOOD);
        fixture.write(name, content);
    }
    let segment = fixture.segment(0).await;
    let rules = fixture.rules(1, ENRICHMENT_RULES).await;
    let scan = async |dataset: &str, target| {
        let archives = Some(types::ArchiveLimits::DEFAULT.into());
        let corpus = Some(v1::CorpusRef { datasets: vec![dataset.to_owned()], archives, ..fixture.corpus() });
        let job = v1::ScanJob {
            corpus,
            segment: Some(segment.wire.clone()),
            targets: vec![target],
            ..v1::ScanJob::default()
        };
        let lease = fixture.leader.grant(v1::grant::Job::Scan(job));
        (lease, Results(fixture.leader.settled(lease).await.results).done(1).clone())
    };
    let partly_scanned = |done: &v1::ScanDone| done.partly_scanned.iter().map(|it| it.file).collect::<Vec<_>>();

    let (lease, outage) = scan("unconfigured", target(1, &rules)).await;
    assert_eq!(fixture.found(1, 1, lease).await, [pair("a", "unknown"), pair("damaged.zip", "unknown")]);
    assert_eq!((outage.matched, partly_scanned(&outage), outage.gaps.unwrap().files), (2, vec![0, 1], 2));
    assert!(outage.partly_scanned.iter().all(|it| it.exception() == v1::FileException::Unreadable));

    let retry =
        v1::ScanTarget { prior_has_gaps: true, archives: outage.archives, ..delta(1, &rules, &rules, Some(lease)) };
    let (lease, done) = scan("packages", retry).await;
    assert_eq!(fixture.found(1, 1, lease).await, [pair("a", "good"), pair("damaged.zip", "good")]);
    assert_eq!((partly_scanned(&done), done.gaps), (vec![segment.ordinal_of("damaged.zip")], None));
}

#[tokio::test]
async fn reused_finding_keeps_its_enrichment() {
    let kv = Kv::start().await;
    kv.set(b"evil", GOOD);
    let fixture = Fixture::new(&["--kv", &kv.flag()]).await;
    fixture.write("a", "evil");
    let segment = fixture.segment(0).await;
    let evil = "rule evil { strings: $a = \"evil\" condition: $a }";
    let first = fixture.rules(1, evil).await;
    let (lease, _) = scan(&fixture, &["packages"], &segment, vec![target(1, &first)]).await;
    kv.set(b"evil", "changed since");
    let second = fixture.rules(2, &format!("{evil}\nrule more {{ condition: true }}")).await;
    let (lease, _) = scan(&fixture, &["packages"], &segment, vec![delta(1, &first, &second, Some(lease))]).await;
    let rows = fixture.rows(1, 2, lease).await;
    let known = |rule: &str| {
        let row = rows.iter().find(|row| row.rule == rule).unwrap();
        row.enrichment[0].summary()
    };
    assert_eq!((known("evil").as_str(), known("more").as_str()), ("coreutils 9.1-1", "changed since"));
}

#[tokio::test]
async fn slow_file_does_not_affect_enrichment_of_others() {
    let kv = Kv::start().await;
    kv.set(b"as installed", GOOD);
    let fixture = Fixture::new(&["--kv", &kv.flag(), "--file-timeout", "1s"]).await;
    fixture.write("a", "as installed");
    fixture.write("slow", "x");
    let segment = fixture.segment(0).await;
    let slow = "rule slow { condition: filename == \"slow\" and for all i in (1..1000000000000) : (i != 0) }\nrule good { condition: known_good }";
    let rules = fixture.rules(1, slow).await;
    let (lease, results) = scan(&fixture, &["packages"], &segment, vec![target(1, &rules)]).await;
    assert_eq!(fixture.found(1, 1, lease).await, [pair("a", "good")]);
    assert_eq!(results.excepted(1, &segment).keys().collect::<Vec<_>>(), ["slow"]);
}

#[tokio::test]
async fn wrong_candidate_is_counted_but_does_not_change_findings() {
    let (current, candidate) = (Kv::start().await, Kv::start().await);
    current.set(b"as installed", GOOD);
    candidate.set(b"unknown", GOOD);
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "packages: {compare: 100}").unwrap();
    let metrics = free_address();
    let sources = ["--kv", &current.flag(), "--kv-candidate", &candidate.flag()];
    let flags = ["--dark-reads", file.path().to_str().unwrap(), "--metrics-listen", &metrics];
    let fixture = Fixture::new(&[sources, flags].concat()).await;
    fixture.write("a", "as installed");
    fixture.write("b", "unknown");
    let segment = fixture.segment(0).await;
    let rules = fixture.rules(1, "rule good { condition: known_good }").await;
    let (lease, _) = scan(&fixture, &["packages"], &segment, vec![target(1, &rules)]).await;
    assert_eq!(fixture.found(1, 1, lease).await, [pair("a", "good")]);
    let lines = ["missing_in_current", "missing_in_candidate"]
        .map(|result| format!("dragnet_dark_read_comparisons_total{{dataset=\"packages\",result=\"{result}\"}} 1\n"));
    let has_both = |text: &String| lines.iter().all(|line| text.contains(line));
    let text =
        eventually("both differences are counted", async || Some(http::get(&metrics, "/metrics")?.1).filter(has_both))
            .await;
    assert_documented("scan-worker", &text);
}

#[tokio::test]
async fn lookups_are_counted_in_metrics() {
    let kv = Kv::start().await;
    kv.set(b"evil", GOOD);
    let port = free_port();
    let metrics = format!("127.0.0.1:{port}");
    let fixture = Fixture::new(&["--kv", &kv.flag(), "--metrics-listen", &metrics]).await;
    fixture.write("a", "evil");
    fixture.write("b", "evil too");
    let segment = fixture.segment(0).await;
    let rules = fixture.rules(1, "rule evil { strings: $a = \"evil\" condition: $a }").await;
    scan(&fixture, &["packages", "senders"], &segment, vec![target(1, &rules)]).await;
    let (_, text) = http::get(&metrics, "/metrics").unwrap();
    for line in [
        "dragnet_enrichment_lookups_total{dataset=\"packages\"} 2",
        "dragnet_enrichment_hits_total{dataset=\"packages\"} 1",
        "dragnet_enrichment_misses_total{dataset=\"packages\"} 1",
        "dragnet_enrichment_unavailable_total{dataset=\"senders\",reason=\"not_configured\"} 2",
    ] {
        assert!(text.contains(line), "{line} is not in\n{text}");
    }
    assert_documented("scan-worker", &text);
    assert_eq!(http::get(&metrics, "/healthz").unwrap().1, "ok\n");
}

#[tokio::test]
async fn stolen_files_are_scanned_with_the_owners_enrichment() {
    let kv = Kv::start().await;
    kv.set(b"file 499", GOOD);
    let owner = Fixture::new(&["--scanners", "1", "--kv", &kv.flag()]).await;
    let segment = numbered(&owner).await;
    let targets = vec![target(1, &owner.rules(1, "rule good { condition: known_good }").await)];
    scan(&owner, &["packages"], &segment, targets.clone()).await;

    let corpus = v1::CorpusRef { datasets: vec!["packages".to_owned()], ..owner.corpus() };
    let job =
        v1::ScanJob { corpus: Some(corpus), segment: Some(segment.wire.clone()), targets, ..v1::ScanJob::default() };
    let stalled = Stalled::new(&owner, job).await;
    stalled.deliver(stalled.steal(stalled.first_offer().await).await).await;
    fs::remove_file(owner.path(LAST)).unwrap();
    let (lease, _) = stalled.finish().await;
    assert_eq!(owner.found(1, 1, lease).await, [pair(LAST, "good")]);
    assert_eq!(states(&owner.rows(1, 1, lease).await[0].enrichment), [("packages", "found")]);
}

/// Writes a tar file with members whose names and contents are the numbers in a range.
const WRITE_TAR: &str = "
import sys, tarfile
# Filling in one header is much faster than TarFile.addfile.
empty = tarfile.TarInfo('').tobuf(tarfile.USTAR_FORMAT)
with open(sys.argv[1], 'wb') as tar:
    for number in range(int(sys.argv[2]), int(sys.argv[3])):
        name, member = b'%d' % number, bytearray(empty + bytes(512))
        member[:len(name)] = member[512:512 + len(name)] = name
        member[124:135] = b'%011o' % len(name)  # size
        member[148:154] = b'%06o' % (int(empty[148:154], 8) + sum(name) + len(name))  # checksum
        tar.write(member)
    tar.write(bytes(1024))
    tar.write(bytes(-tar.tell() % tarfile.RECORDSIZE))
";

#[tokio::test]
async fn members_are_enriched_in_every_round_of_a_large_segment() {
    let kv = Kv::start().await;
    let fixture = Fixture::new(&["--scanners", "1", "--kv", &kv.flag()]).await;
    // The first two archives have enough members for a round.
    for (name, from, to) in [("a", "0", "50000"), ("b", "50000", "100000"), ("c", "100000", "100010")] {
        let status = Command::new("python3").args(["-c", WRITE_TAR]).arg(fixture.path(name)).args([from, to]).status();
        assert!(status.unwrap().success());
        kv.set(from.as_bytes(), GOOD);
    }
    let (segment, rules) = (fixture.segment(0).await, fixture.rules(1, "rule good { condition: known_good }").await);
    let mut job = archives::job(&fixture, &segment, vec![target(1, &rules)]);
    job.corpus.as_mut().unwrap().datasets = vec!["packages".to_owned()];

    let (lease, results) = archives::run(&fixture, job).await;

    let totals = archives::totals(&results);
    assert_eq!((totals.files, totals.members, totals.incomplete), (3, 100_010, 0));
    let rows = fixture.rows(1, 1, lease).await;
    let members: Vec<_> = rows.iter().map(|row| row.member.as_ref().unwrap().path.concat()).collect();
    assert_eq!(members, ["0", "50000", "100000"]);
    assert!(rows.iter().all(|row| states(&row.enrichment) == [("packages", "found")]));
}
