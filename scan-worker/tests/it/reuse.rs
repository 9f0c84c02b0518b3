//! Tests that identical content is scanned once, and that reuse changes no result.

use std::{fs, os::unix::fs::MetadataExt as _};

use corpus::{Contents, Ctimes, Identities, Manifest, Source};
use findings::Finding;
use futures::future::join_all;
use protocol::v1;
use rules::{Comparison, Operator, Precondition, Test, TextVariable, Value};
use scan_worker::job::RulesetDiskCache;
use scanner::one_pass::OnePass;
use store::keys;
use testbucket::s3::S3;
use testkit::{Rng, asynchronous::eventually, free_address, http};
use types::{
    ArchiveLimits, ContentHashes, CorpusKey, Engine, RulesetKey, RulesetSource, RulesetVersion, SegmentOrdinal, Tenant,
};

use crate::{
    archives::{pack, run},
    buckets::{MARKER_RULE, listed},
    enrichment::Kv,
    fixture::{Fixture, Segment, corpus_key, target},
    identities::{self, ALL_HASHES},
};

const HOSTS: [&str; 3] = ["h0", "h1", "h2"];
const OTHER_RULE: &str = r#"rule other { strings: $a = "other text" condition: $a }"#;

/// A segment of one tenant's corpus, and its latest result.
struct Hunt {
    tenant: Tenant,
    job: v1::ScanJob,
    segment: Segment,
    last: Option<(v1::VersionRef, v1::LeaseId, v1::ScanDone)>,
}

impl Hunt {
    fn new(fixture: &Fixture, tenant: &str, segment: Segment) -> Self {
        let job = identities::job(fixture, &segment, ALL_HASHES, Vec::new());
        let job = v1::ScanJob { may_reuse_results: true, results_epoch: vec![1], ..job };
        let mut hunt = Self { tenant: Tenant(tenant.parse().unwrap()), job, segment, last: None };
        let key = hunt.corpus_key();
        hunt.corpus().key = Some((&key).into());
        hunt
    }

    /// Lists one host's directory. Hunts with different `discriminator`s share no stored hashes.
    async fn of_host(fixture: &Fixture, tenant: &str, host: &str, discriminator: u32) -> Self {
        let listing = Source::open(&fixture.corpus().url).unwrap().list();
        let mut files: Vec<_> = listing.filter(|entry| entry.key.starts_with(host.as_bytes())).collect();
        files.sort_by(|a, b| a.key.cmp(&b.key));
        let metadata = files.iter().map(|it| fs::metadata(fixture.path(str::from_utf8(&it.key).unwrap())).unwrap());
        let ctimes: Ctimes = metadata.map(|it| it.ctime() * 1_000_000_000 + it.ctime_nsec()).collect();
        let manifest = Manifest { files, discriminator };
        let (digest, bytes) = manifest.encode();
        fixture.store.put(&keys::manifest(&digest), bytes).await.unwrap();
        fixture.store.put(&keys::ctimes(&digest), ctimes.encode()).await.unwrap();
        let wire = v1::Segment::new(SegmentOrdinal(0), &manifest.descriptor());
        Self::new(fixture, tenant, Segment { wire, manifest })
    }

    fn corpus(&mut self) -> &mut v1::CorpusRef {
        self.job.corpus.as_mut().unwrap()
    }

    fn corpus_key(&self) -> CorpusKey {
        CorpusKey { tenant: self.tenant.clone(), ..corpus_key() }
    }

    fn ruleset_key(&self) -> RulesetKey {
        RulesetKey { tenant: self.tenant.clone(), name: "r1".parse().unwrap() }
    }

    /// Brings the segment to a version, as the leader would.
    async fn scan(&mut self, fixture: &Fixture, to: &v1::VersionRef) -> v1::ScanDone {
        let mut target = v1::ScanTarget { ruleset: Some((&self.ruleset_key()).into()), ..target(1, to) };
        if let Some((from, lease, done)) = self.last.take() {
            target.prior = (done.findings > 0).then_some(v1::FindingsRef { version: from.number, lease: Some(lease) });
            target.excepted = done.excepted.iter().map(|it| it.file).collect();
            target.from = Some(from);
        }
        let (lease, results) = run(fixture, v1::ScanJob { targets: vec![target], ..self.job.clone() }).await;
        let done = results.done(1).clone();
        self.job.index_format = self.job.index_format.max(done.index_written);
        self.last = Some((to.clone(), lease, done.clone()));
        done
    }

    /// Returns the latest result, without its times and costs.
    async fn result(&self, fixture: &Fixture) -> (v1::ScanDone, Vec<Finding>) {
        let (version, lease, done) = self.last.clone().unwrap();
        let version = RulesetVersion(version.number);
        let key = keys::findings(&self.ruleset_key(), version, &self.corpus_key(), SegmentOrdinal(0), lease.into());
        let stored = fixture.store.get_optional(&key).await.unwrap();
        let mut rows = stored.map_or_else(Vec::new, |bytes| findings::decode(bytes).unwrap());
        rows.iter_mut().for_each(|row| row.first_found = None);
        rows.sort_by_cached_key(|row| format!("{row:?}"));
        (v1::ScanDone { scanned_bytes: 0, reused_files: 0, ..done }, rows)
    }

    async fn identities(&self, fixture: &Fixture) -> Vec<(ContentHashes, Contents)> {
        let manifest = self.segment.manifest.descriptor().manifest;
        let bytes = fixture.store.get(&keys::identities(&self.tenant, &manifest)).await.unwrap();
        let rows = Identities::decode(&manifest, &bytes).unwrap().files;
        rows.into_iter().flatten().map(|row| (row.hashes, row.contents)).collect()
    }
}

/// Scans the segments concurrently. Returns the numbers of matched and of reused files.
async fn scan_all(fixture: &Fixture, hunts: &mut [Hunt], to: &v1::VersionRef) -> (u32, u32) {
    let done = join_all(hunts.iter_mut().map(|hunt| hunt.scan(fixture, to))).await;
    (done.iter().map(|it| it.matched).sum(), done.iter().map(|it| it.reused_files).sum())
}

/// Gives each host a file that matches `MARKER_RULE`, an archive that does, and a file that matches `OTHER_RULE`.
fn write_hosts(fixture: &Fixture) {
    let zip = identities::zip(fixture);
    for host in HOSTS {
        fs::create_dir(fixture.path(host)).unwrap();
        fixture.write(&format!("{host}/marked"), "find me");
        fixture.write(&format!("{host}/packed"), &zip);
        fixture.write(&format!("{host}/{host}-other"), format!("{}other text", " ".repeat(70_000)));
    }
}

fn source(namespace: &str, text: &str) -> RulesetSource {
    RulesetSource { namespace: namespace.to_owned(), text: text.to_owned() }
}

/// Changes a file's content, but not its inode, size or modification time.
fn rewrite(fixture: &Fixture, name: &str) {
    let before = fs::metadata(fixture.path(name)).unwrap();
    fixture.write(name, "x".repeat(usize::try_from(before.len()).unwrap()));
    fs::File::open(fixture.path(name)).unwrap().set_modified(before.modified().unwrap()).unwrap();
}

/// Returns the bytes that the worker with metrics at `address` has hashed in lanes. They may be counted after a job ends.
fn hashed_in_lanes(address: &str) -> usize {
    let (_, metrics) = http::get(address, "/metrics").unwrap();
    let value = metrics.lines().find_map(|line| line.strip_prefix("dragnet_worker_hashed_in_lanes_bytes_total "));
    value.unwrap().parse().unwrap()
}

#[tokio::test]
async fn first_scan_of_a_bucket_in_lanes_stores_the_three_hashes() {
    let s3 = S3::start();
    let mut rng = Rng::new(1);
    let sizes = [7, 1023, 1024, 1025, 2000, 3000, 4000, 5000, 65_535, 65_536, 65_537, 140_000, 140_000];
    let mut expected = Vec::new();
    for (number, size) in sizes.into_iter().enumerate() {
        let mut content = b"find me".to_vec();
        content.resize_with(size, || rng.byte());
        s3.put(&format!("f{number:02}"), &content);
        expected.push(OnePass::hash(&content, true, &|| ()));
    }
    let metrics = free_address();
    let mut environment = s3.environment();
    environment.push(("DRAGNET_HASH_LANES", "always".to_owned()));
    environment.push(("DRAGNET_METRICS_LISTEN", metrics.clone()));
    let fixture = Fixture::with_bucket(environment, "s3://files").await;
    fixture.list().await;
    let mut hunt = Hunt::new(&fixture, "default", listed(&fixture, 0).await);

    let done = hunt.scan(&fixture, &fixture.rules(1, MARKER_RULE).await).await;

    assert_eq!(done.matched as usize, sizes.len());
    let stored: Vec<_> = hunt.identities(&fixture).await.into_iter().map(|(hashes, _)| hashes).collect();
    assert_eq!(stored, expected);
    // Lanes take the whole blocks of the files with at least 1 KiB.
    let bytes: usize = sizes.into_iter().filter(|size| *size >= 1024).map(|size| size - size % 64).sum();
    eventually("the hashed bytes are counted", async || hashed_in_lanes(&metrics) == bytes).await;
}

#[tokio::test]
async fn jobs_that_wait_only_for_hashes_share_a_slot_and_return_it() {
    let fixture = Fixture::new(&["--hash-lanes", "always"]).await;
    let slots = fixture.leader.until("a request for jobs", |state| (state.credits > 0).then_some(state.credits)).await;
    let rules = fixture.rules(1, MARKER_RULE).await;
    // A file of this size is hashed in several turns, and each turn takes the longest files.
    let size = 9 << 20;
    let mut hunts = Vec::new();
    let mut expected = Vec::new();
    for number in 0..8 {
        let host = format!("h{number}");
        fs::create_dir(fixture.path(&host)).unwrap();
        let contents = [format!("{}find me", " ".repeat(size + number)), host.clone()];
        fixture.write(&format!("{host}/large"), &contents[0]);
        fixture.write(&format!("{host}/small"), &contents[1]);
        expected.push(contents.map(|content| OnePass::hash(content.as_bytes(), true, &|| ())));
    }

    // Only a job that shares its slot with another asks for no job in its place.
    let mut attempt = 0;
    eventually("two jobs have shared a slot", async || {
        attempt += 1;
        hunts.clear();
        for number in 0..expected.len() {
            let mut hunt = Hunt::of_host(&fixture, "default", &format!("h{number}"), attempt).await;
            hunt.corpus().id = attempt;
            hunts.push(hunt);
        }
        assert_eq!(scan_all(&fixture, &mut hunts, &rules).await, (8, 0));
        fixture.leader.state().settled.values().any(|settle| settle.ask == 0)
    })
    .await;

    assert_eq!(fixture.leader.state().credits, slots);
    for (hunt, expected) in hunts.iter().zip(expected) {
        let stored: Vec<_> = hunt.identities(&fixture).await.into_iter().map(|(hashes, _)| hashes).collect();
        assert_eq!(stored, expected);
    }
}

#[tokio::test]
async fn first_scan_reuses_findings_identities_and_signatures_within_a_corpus() {
    let fixture = Fixture::new(&[]).await;
    write_hosts(&fixture);
    let first = fixture.rules(1, MARKER_RULE).await;
    let mut hunts = Vec::new();
    for (number, (tenant, host, epoch, reused)) in
        (1..).zip([("red", "h0", 1, 0), ("red", "h1", 1, 3), ("blue", "h2", 1, 0), ("red", "h2", 2, 0)])
    {
        let mut hunt = Hunt::of_host(&fixture, tenant, host, number).await;
        hunt.job.results_epoch = vec![epoch];
        hunt.corpus().index_percent = 4;
        let done = hunt.scan(&fixture, &first).await;
        assert_eq!((done.matched, done.reused_files, done.index_written), (2, reused, ::content_index::FORMAT));
        hunts.push(hunt);
    }
    assert_eq!(hunts[1].identities(&fixture).await, hunts[0].identities(&fixture).await);
    let second = fixture.rules(2, &format!("{MARKER_RULE} {OTHER_RULE}")).await;
    assert_eq!(hunts[1].scan(&fixture, &second).await.matched, 3);
}

#[tokio::test]
async fn concurrent_updates_scan_each_content_once_and_notice_a_rewritten_copy() {
    let fixture = Fixture::new(&[]).await;
    write_hosts(&fixture);
    let mut hunts = join_all(HOSTS.map(|host| Hunt::of_host(&fixture, "red", host, 1))).await;
    scan_all(&fixture, &mut hunts, &fixture.rules(1, "rule absent { condition: filesize == 1 }").await).await;
    assert_eq!(scan_all(&fixture, &mut hunts, &fixture.rules(2, OTHER_RULE).await).await, (3, 6));

    rewrite(&fixture, "h1/marked");
    let third = fixture.rules(3, MARKER_RULE).await;
    hunts[0].scan(&fixture, &third).await;
    let done = hunts[1].scan(&fixture, &third).await;
    assert_eq!((done.matched, done.reused_files, done.excepted.len()), (1, 2, 1));
}

#[tokio::test]
async fn update_downloads_each_content_once_unless_it_is_a_rescan() {
    let s3 = S3::start();
    for host in 0..10 {
        s3.put(&format!("h{host}/marked"), "find me");
        s3.put(&format!("h{host}/plain"), "nothing");
    }
    let fixture = Fixture::with_bucket(s3.environment(), "s3://files").await;
    fixture.list().await;
    let mut hunt = Hunt::new(&fixture, "default", listed(&fixture, 0).await);
    hunt.scan(&fixture, &fixture.rules(1, OTHER_RULE).await).await;
    let placed = r#"rule placed { strings: $a = "find me" condition: $a and filepath contains "h7/" }"#;
    let second = fixture.rules(2, &format!("{MARKER_RULE} {placed}")).await;
    let done = hunt.scan(&fixture, &second).await;
    assert_eq!((done.findings, done.reused_files, done.bucket_requests), (11, 16, 4), "h0 and h7 are read");

    (hunt.last, hunt.job.may_reuse_results) = (None, false);
    let done = hunt.scan(&fixture, &second).await;
    assert_eq!((done.findings, done.reused_files, done.bucket_requests), (11, 0, 20));
}

#[tokio::test]
async fn path_in_a_global_or_private_rule_is_tested_per_copy_while_other_rules_are_reused() {
    let fixture = Fixture::new(&[]).await;
    for host in ["h0", "h1", "h2", "h3"] {
        fs::create_dir(fixture.path(host)).unwrap();
        fixture.write(&format!("{host}/marked"), "find me");
    }
    // The prefilter cannot use negations, so both run on every copy.
    let only_h1 = format!("global private rule g {{ condition: not filepath matches /h[023].marked$/ }} {MARKER_RULE}");
    let only_h2 = "private rule p { condition: filepath matches /h[013].marked$/ } rule r { condition: not p }";
    let sources = [source("a", MARKER_RULE), source("b", &only_h1), source("c", only_h2)];
    for (number, engine) in (1..).zip(Engine::ALL) {
        let rules = fixture.store_version(number, &rules::split_for(engine, sources.to_vec())).await;
        let mut hunts = Vec::new();
        for (host, findings, reused) in [("h0", 1, 0), ("h1", 2, 0), ("h2", 2, 0), ("h3", 1, 1)] {
            let mut hunt = Hunt::of_host(&fixture, "red", host, number).await;
            // Then a scan has the same outputs whether or not the file's hash is stored.
            hunt.corpus().identity_level = 0;
            let done = hunt.scan(&fixture, &rules).await;
            assert_eq!(
                (done.findings, done.reused_files, done.scanned_bytes),
                (findings, reused, 7),
                "{engine:?} {host}"
            );
            hunts.push(hunt);
        }
        hunts[1].last = None;
        assert_eq!(hunts[1].scan(&fixture, &rules).await.findings, 2, "{engine:?}: the file is read despite its hash");
    }
    assert!(fixture.leader.state().rescans.is_empty());
}

/// Returns a precondition that excludes the paths that end in `0`, in a way that the cache does not evaluate.
fn hidden_path_test() -> Precondition {
    let at = Box::new(Value::Binary(Operator::Subtract, Box::new(Value::FileSize), Box::new(Value::Number(1))));
    let left = Value::Read { bytes: 1, signed: false, big_endian: false, at };
    let test = Test { left, comparison: Comparison::NotEqual, right: Value::Number(i64::from(b'0')) };
    Precondition::Text(TextVariable::FilePath, Box::new(Precondition::Test(Box::new(test))))
}

/// No rule is known to cause a wrong reuse, so the test gives the worker a wrong analysis.
#[tokio::test]
async fn sampled_check_turns_a_wrong_result_into_a_rescan() {
    let cache = tempfile::tempdir().unwrap();
    let artifact = rules::split(vec![source("n", MARKER_RULE)]);
    let mut program = rules::program(&artifact, None);
    let mut units = serde_json::to_value(&program.units).unwrap();
    units["units"][0]["precondition"] = serde_json::to_value(hidden_path_test()).unwrap();
    program.units = serde_json::from_value(units).unwrap();
    RulesetDiskCache::new(Some(cache.path().to_owned())).insert(None, artifact.digest(), &program);

    let fixture = Fixture::new(&["--cache-dir", cache.path().to_str().unwrap()]).await;
    fixture.write("h0", "find me");
    (1..=256).for_each(|number| fixture.write(&format!("h{number}-copy"), "find me"));
    let mut hunt = Hunt::of_host(&fixture, "default", "h", 1).await;
    hunt.job.may_reuse_results = false;
    hunt.scan(&fixture, &fixture.rules(1, OTHER_RULE).await).await;

    let rules = fixture.store_version(2, &artifact).await;
    for expected in [(1, 255), (257, 0)] {
        (hunt.last, hunt.job.may_reuse_results) = (None, true);
        let done = hunt.scan(&fixture, &rules).await;
        assert_eq!((done.matched, done.reused_files), expected);
        assert_eq!(fixture.leader.state().rescans.len(), 1);
    }
}

const NAMES: [&str; 6] = ["a.dll", "b.dll", "c.php", "d.br", "e.gz", "f.zip"];
const CONDITIONS: [&str; 12] = [
    "$a",
    "$a and filesize < 100",
    r#"$a and filename == "a.dll""#,
    "$a and not filename matches /^[ae]/",
    r#"$a and extension == ".php""#,
    r#"$a and filepath contains "/h1/""#,
    r#"$a and not filepath contains "/h2/""#,
    r#"$a and filepath contains "h2/packed!/te""#,
    r#"$a and owner != "nobody""#,
    "$a and known_good",
    "$a and prevalence < 3",
    "$a and time.now() > 0",
];

#[tokio::test]
async fn reuse_changes_no_result_with_lanes() {
    let metrics = free_address();
    let _fixture = Box::pin(assert_reuse_changes_no_result("always", &metrics)).await;
    eventually("files are hashed in lanes", async || hashed_in_lanes(&metrics) > 0).await;
}

#[tokio::test]
async fn reuse_changes_no_result_without_lanes() {
    let metrics = free_address();
    let _fixture = Box::pin(assert_reuse_changes_no_result("never", &metrics)).await;
    assert_eq!(hashed_in_lanes(&metrics), 0);
}

/// Compares seeded hunts that reuse results with hunts that do not, and that therefore never hash in lanes. Returns the
/// fixture, whose worker serves its metrics at `metrics`.
async fn assert_reuse_changes_no_result(lanes: &str, metrics: &str) -> Fixture {
    let seed = testkit::seed();
    let (mut rng, kv) = (Rng::new(seed), Kv::start().await);
    let fixture = Fixture::new(&["--kv", &kv.flag(), "--hash-lanes", lanes, "--metrics-listen", metrics]).await;
    let scripts = ["cat text", "printf 'find me'", "printf 'var a;;'", "gzip < text", "brotli < text"];
    let contents = scripts.map(|script| pack(fixture.dir.path(), script));
    kv.set(&contents[0], r#"{"known_good":true,"prevalence":7}"#);
    kv.wait_for_probe(&fixture).await;
    write_hosts(&fixture);
    let mut unchanged = Vec::new();
    for name in NAMES {
        let usual = rng.pick(&contents);
        for path in HOSTS.map(|host| format!("{host}/{name}")) {
            fixture.write(&path, if rng.one_in(4) { rng.pick(&contents) } else { usual.clone() });
            unchanged.push(path);
        }
    }
    // Files of this size wait for the first one's hashes. Only two of them are copies.
    for (host, padding) in HOSTS.into_iter().zip([" ", " ", "."]) {
        let path = format!("{host}/large");
        fixture.write(&path, format!("{}find me", padding.repeat(140_000)));
        unchanged.push(path);
    }

    // Only one tenant has the dataset, and only the other has an archive limit that some files exceed.
    let one_member = ArchiveLimits { max_members: 1, ..ArchiveLimits::DEFAULT };
    let (mut with, mut without) = (Vec::new(), Vec::new());
    for (number, (tenant, may_reuse)) in (1..).zip([("red", true), ("blue", true), ("red", false), ("blue", false)]) {
        for host in HOSTS {
            let mut hunt = Hunt::of_host(&fixture, tenant, host, number).await;
            (hunt.job.may_reuse_results, hunt.corpus().id) = (may_reuse, number);
            match tenant {
                "red" => hunt.corpus().datasets = vec!["packages".to_owned()],
                _ => hunt.corpus().archives = Some(one_member.into()),
            }
            if may_reuse { with.push(hunt) } else { without.push(hunt) }
        }
    }

    let (mut text, mut conditions) = ("import \"time\"\n".to_owned(), CONDITIONS.to_vec());
    let mut reused = 0;
    for version in 1..=6 {
        for _ in 0..2 {
            let (condition, word) =
                (conditions.swap_remove(rng.index(conditions.len())), rng.pick(&["find me", "var a;"]));
            text += &format!("rule r{} {{ strings: $a = \"{word}\" condition: {condition} }}\n", conditions.len());
        }
        let rules = fixture.rules(version, &text).await;
        for concurrent in with.chunks_mut(1 + rng.index(3)) {
            reused += scan_all(&fixture, concurrent, &rules).await.1;
        }
        for (with, without) in with.iter().zip(&mut without) {
            assert_eq!(without.scan(&fixture, &rules).await.reused_files, 0);
            assert_eq!(with.result(&fixture).await, without.result(&fixture).await, "seed {seed}\n{text}");
            assert_eq!(with.identities(&fixture).await, without.identities(&fixture).await, "seed {seed}");
        }
        let path = unchanged.swap_remove(rng.index(unchanged.len()));
        match version % 3 {
            0 => fs::remove_file(fixture.path(&path)).unwrap(),
            1 => rewrite(&fixture, &path),
            _ => fixture.write(&path, rng.pick(&contents)),
        }
    }
    assert!(reused >= 10, "seed {seed}: only {reused} files were reused");
    fixture
}
