//! Tests the counts of `Search/ListHosts`, and the objects that it reads.

use std::sync::Arc;

use corpus::{CatalogEntry, FileEntry, Manifest, encode_catalog};
use futures::TryStreamExt as _;
use protocol::v1;
use scheduling::{
    AttemptResult, Command, Event, Grant, ListedRange, ListingResult, NewRange, RulesetState, ScanDone, SegmentGrant,
    State, Work,
};
use store::keys;
use testbucket::Bucket;
use types::{
    ArchiveLimits, ArchiveProblem, CorpusId, CorpusKey, CorpusSelection, CorpusSpec, Digest, Exception, FileOrdinal,
    LeaseId, ListedArchive, RulesetId, RulesetKey, SegmentArchives, SegmentOrdinal, Skipped, UnpackSettings, Unpacker,
};

use super::{Cache, Survey};
use crate::testing::fixtures::{SESSION, commit, state_with};

const CORPUS: CorpusId = CorpusId(1);

/// A corpus with the pattern `{host}/`, and a ruleset.
struct Fleet {
    state: State,
    /// The corpus that is listed and scanned.
    corpus: CorpusId,
    index: u64,
    bucket: Bucket,
    cache: Arc<Cache>,
}

fn entry(key: &str) -> FileEntry {
    FileEntry { key: key.into(), size: 1, etag: String::new() }
}

impl Fleet {
    fn new() -> Self {
        let state = state_with(&[("red", 0)]);
        let stored = state.corpus(CORPUS).unwrap().clone();
        let mut fleet = Self { state, corpus: CORPUS, index: 100, bucket: Bucket::in_memory(), cache: Arc::default() };
        let spec = CorpusSpec { host_pattern: Some("{host}".parse().unwrap()), ..stored.spec };
        fleet.commit(Command::PutCorpus { key: stored.key, spec });
        fleet
    }

    fn commit(&mut self, command: Command) -> Option<Event> {
        self.index += 1;
        commit(&mut self.state, self.index, command)
    }

    fn set_state(&mut self, ruleset: RulesetId, state: RulesetState) {
        let key = self.state.ruleset(ruleset).unwrap().key.clone();
        self.commit(Command::SetRulesetState { key, state });
    }

    fn grant(&mut self, work: Work) -> LeaseId {
        match self.commit(Command::GrantLeases { grants: vec![Grant { session: SESSION, work }] }) {
            Some(Event::LeaseGranted { lease, .. }) => lease,
            other => panic!("not granted: {other:?}"),
        }
    }

    /// Lists one segment for each list of keys, and reports the `gone` files of segment 0.
    async fn list(&mut self, segments: &[&[&str]], gone: &[u32]) {
        let source = types::RulesetSource { namespace: "a".to_owned(), text: "rule a { condition: true }".to_owned() };
        let artifact = serde_json::to_vec(&rules::split(vec![source])).unwrap();
        self.bucket.store().put(&keys::ruleset(&Digest::of(b"rules")), artifact.into()).await.unwrap();
        let mut descriptors = Vec::new();
        for keys in segments {
            let manifest = Manifest { files: keys.iter().map(|key| entry(key)).collect(), discriminator: 0 };
            let (digest, bytes) = manifest.encode();
            self.bucket.store().put(&keys::manifest(&digest), bytes).await.unwrap();
            descriptors.push(manifest.descriptor());
        }
        let lease = self.grant(Work::List { corpus: self.corpus });
        let gone = vec![(SegmentOrdinal(0), gone.iter().copied().map(FileOrdinal).collect())];
        self.commit(Command::AppendSegments { lease, segments: descriptors, gone });
        self.commit(Command::SettleListing { lease, result: ListingResult::Done { skipped: Skipped::default() } });
    }

    fn scan(&mut self, segment: u32, unreadable: &[u32]) {
        let excepted = unreadable.iter().map(|file| (FileOrdinal(*file), Exception::Unreadable)).collect();
        self.settle(segment, ScanDone { excepted, ..ScanDone::default() });
    }

    fn settle(&mut self, segment: u32, done: ScanDone) {
        let (segment, rulesets) = (SegmentOrdinal(segment), vec![RulesetId(1)]);
        let grants = vec![SegmentGrant { session: SESSION, corpus: self.corpus, segment, rulesets }];
        self.commit(Command::GrantSegments { grants });
        let outcome = AttemptResult::Done(done);
        let lease = LeaseId { index: self.index, slot: 0 };
        self.commit(Command::SettleCompact { lease, outcome, others: Vec::new() });
    }

    /// Returns the counts as `host segment: scanned pending unscanned`, followed by the unscanned paths and the gaps.
    async fn survey(&self, host: &str) -> Vec<String> {
        let (cache, tenant) = (Arc::clone(&self.cache), "red".parse().unwrap());
        let survey = Survey::new(self.bucket.store(), cache, self.state.clone(), &tenant, host.into());
        let messages: Vec<_> = survey.into_stream(v1::AnswerCoverage::default()).try_collect().await.unwrap();
        assert!(messages.last().unwrap().is_last);
        let mut lines = Vec::new();
        for message in messages {
            for v1::HostFileCounts { host, segment, scanned, pending, unscanned, has_rule_failures, .. } in
                message.counts
            {
                lines.push(format!("{} {segment}: {scanned} {pending} {unscanned}", host.escape_ascii()));
                lines.extend(has_rule_failures.then(|| "a rule failed".to_owned()));
            }
            lines.extend(message.unscanned.iter().map(|file| file.path.escape_ascii().to_string()));
            let gaps = message.gaps.unwrap_or_default().gaps;
            lines.extend(gaps.iter().map(|gap| format!("{} {}", gap.kind().name(), gap.count)));
        }
        lines
    }
}

#[tokio::test]
async fn existing_files_are_counted_by_host_and_outcome() {
    let mut fleet = Fleet::new();
    fleet.list(&[&["a/1", "b/1", "a/2", "a/3", "c/1", "notes"], &["b/2", "d/1"]], &[]).await;
    fleet.scan(0, &[2, 3]);
    fleet.list(&[], &[3, 4]).await;
    assert_eq!(fleet.survey("").await, [" 0: 1 0 0", "a 0: 1 0 1", "b 0: 1 0 0", "b 1: 0 1 0", "d 1: 0 1 0"]);
    assert_eq!(fleet.survey("a").await, ["a 0: 1 0 1", "/red/a/2"]);
    let reads = fleet.bucket.reads();
    assert_eq!(fleet.survey("a").await, ["a 0: 1 0 1", "/red/a/2"]);
    assert_eq!(fleet.bucket.reads(), reads, "the path is cached");
    assert_eq!(fleet.survey("c").await, [""; 0]);
}

#[tokio::test]
async fn failed_rule_affects_only_the_host_of_its_file() {
    let mut fleet = Fleet::new();
    fleet.list(&[&["a/1", "b/1"], &["c/1", "d/1"]], &[]).await;
    let rule_failures = types::RuleFailures { files: 1, rules: [("moth".to_owned(), "too slow".to_owned())].into() };
    let failed = ScanDone { rule_failures, ..ScanDone::default() };
    fleet.settle(0, ScanDone { excepted: vec![(FileOrdinal(0), Exception::TimedOut)], ..failed.clone() });
    // Before log format 13, only the stored list named a matched file.
    fleet.settle(1, ScanDone { matched: 1, findings: 1, ..failed });
    assert_eq!(fleet.survey("c").await, ["c 1: 1 0 0", "a rule failed"], "the list is lost");

    let (ruleset, corpus) = (&fleet.state.ruleset(RulesetId(1)).unwrap().key, &fleet.state.corpus(CORPUS).unwrap().key);
    let object = fleet.state.coverage(CORPUS, RulesetId(1)).unwrap().findings_of(SegmentOrdinal(1)).unwrap();
    let key = keys::rule_failures(ruleset, object.version, corpus, SegmentOrdinal(1), object.lease);
    let list = format!(r#"{{"file":1,"path":"d/1","rule":"moth","unit":"{}","why":"slow"}}"#, Digest::of(b"unit"));
    fleet.bucket.store().put(&key, bytes::Bytes::from(list)).await.unwrap();
    assert_eq!(fleet.survey("").await, ["a 0: 0 0 1", "b 0: 1 0 0", "c 1: 1 0 0", "d 1: 0 0 1"]);
    let reads = fleet.bucket.reads();
    assert_eq!(fleet.survey("").await[3], "d 1: 0 0 1");
    assert_eq!(fleet.bucket.reads(), reads, "the list is cached");
}

#[tokio::test]
async fn files_wait_for_a_ruleset_that_was_paused_before_their_corpus_was_added() {
    let mut fleet = Fleet::new();
    let stored = fleet.state.corpus(CORPUS).unwrap().clone();
    fleet.commit(Command::PutRuleset {
        key: RulesetKey { tenant: stored.key.tenant.clone(), name: "second".parse().unwrap() },
        digest: Digest::of(b"second"),
        units: vec![Digest::of(b"second")],
        corpora: CorpusSelection::All,
        source_bytes: 1,
        priority: scheduling::Priority::default(),
        engine: types::Engine::Libyara,
        conventions: types::Conventions::Dragnet,
        uses_known_bad: false,
        by: None,
    });
    fleet.set_state(RulesetId(2), RulesetState::Paused);
    let key = CorpusKey { name: "later".parse().unwrap(), ..stored.key };
    fleet.commit(Command::PutCorpus { key, spec: CorpusSpec { url: "file:///later".to_owned(), ..stored.spec } });
    fleet.corpus = CorpusId(2);
    fleet.list(&[&["a/1"]], &[]).await;
    fleet.scan(0, &[]);
    assert_eq!(fleet.survey("").await, ["a 0: 0 1 0"]);
    fleet.set_state(RulesetId(2), RulesetState::Retired);
    assert_eq!(fleet.survey("").await, ["a 0: 1 0 0"]);
}

#[tokio::test]
async fn files_wait_for_a_ruleset_that_was_paused_before_archives_were_opened() {
    let mut fleet = Fleet::new();
    fleet.list(&[&["a/1.zip"]], &[]).await;
    fleet.scan(0, &[]);
    fleet.set_state(RulesetId(1), RulesetState::Paused);
    assert_eq!(fleet.survey("").await, ["a 0: 1 0 0"]);
    let stored = fleet.state.corpus(CORPUS).unwrap().clone();
    let spec = CorpusSpec { archives: Some(ArchiveLimits::DEFAULT), ..stored.spec };
    fleet.commit(Command::PutCorpus { key: stored.key, spec });
    assert_eq!(fleet.survey("").await, ["a 0: 0 1 0"]);
}

#[tokio::test]
async fn files_wait_for_their_check_after_a_change_of_datasets() {
    let mut fleet = Fleet::new();
    fleet.list(&[&["a/1"]], &[]).await;
    fleet.scan(0, &[]);
    fleet.commit(Command::EnableFormat(scheduling::DATASETS_FORMAT));
    let stored = fleet.state.corpus(CORPUS).unwrap().clone();
    let spec = CorpusSpec { datasets: vec!["listed".parse().unwrap()], ..stored.spec };
    fleet.commit(Command::PutCorpus { key: stored.key, spec });
    assert_eq!(fleet.survey("").await, ["a 0: 0 1 0"]);

    let command = scheduling::DatasetCommand::Exempt { rulesets: vec![(RulesetId(1), types::RulesetVersion(1))] };
    fleet.commit(Command::Datasets { corpus: CORPUS, command });
    assert_eq!(fleet.survey("").await, ["a 0: 1 0 0"]);
}

#[tokio::test]
async fn container_counts_as_scanned_only_with_all_of_its_members() {
    let mut fleet = Fleet::new();
    let (stored, limits) = (fleet.state.corpus(CORPUS).unwrap().clone(), ArchiveLimits::DEFAULT);
    fleet.commit(Command::PutCorpus { key: stored.key, spec: CorpusSpec { archives: Some(limits), ..stored.spec } });
    fleet.list(&[&["a/whole.zip", "b/locked.zip", "c/unopened.zip"]], &[]).await;
    let unpacker = Unpacker { formats_version: types::ARCHIVE_FORMATS_VERSION, passwords_id: 0 };
    let container = |other: Option<ArchiveProblem>| ListedArchive {
        members: 3,
        expanded_bytes: 300,
        evidence: None,
        problems: other.into_iter().chain([ArchiveProblem::ContainerBytes]).collect(),
        detail: String::new(),
        settings: UnpackSettings { limits, max_member_bytes: 1 << 30, unpacker },
    };
    let listed = [(FileOrdinal(0), container(None)), (FileOrdinal(1), container(Some(ArchiveProblem::Encrypted)))];
    let archives = Some(SegmentArchives { listed: listed.into(), ..SegmentArchives::default() });
    let excepted = (0..3).map(|file| (FileOrdinal(file), Exception::TooLarge)).collect();
    fleet.settle(0, ScanDone { archives, excepted, ..ScanDone::default() });
    assert_eq!(fleet.survey("").await, ["a 0: 1 0 0", "b 0: 0 0 1", "c 0: 0 0 1"]);
}

#[tokio::test]
async fn only_new_manifests_are_read_and_a_lost_one_is_a_gap() {
    let mut fleet = Fleet::new();
    fleet.list(&[&["a/1"], &["b/1"]], &[]).await;
    fleet.survey("").await;
    fleet.list(&[&["a/2", "b/2"]], &[]).await;
    let manifest = fleet.state.corpus(CORPUS).unwrap().segment(SegmentOrdinal(2)).unwrap().manifest;
    fleet.bucket.store().put(&keys::manifest(&manifest), b"damaged".as_slice().into()).await.unwrap();
    let reads = fleet.bucket.reads();
    assert_eq!(fleet.survey("a").await, ["a 0: 0 1 0", "not_searched 2"]);
    assert_eq!(fleet.bucket.reads() - reads, 1);
}

#[tokio::test]
async fn survey_that_exceeds_the_cache_reads_each_manifest_once() {
    let mut fleet = Fleet::new();
    fleet.list(&[&["a/1"], &["b/1"], &["c/1"]], &[]).await;
    let expected = fleet.survey("").await;
    assert_eq!(expected.len(), 3);
    fleet.cache = Arc::new(Cache::with_segment_limit(0));
    for _ in 0..2 {
        let before = fleet.bucket.reads();
        assert_eq!(fleet.survey("").await, expected);
        let reads = fleet.bucket.reads() - before;
        assert!((2..=3).contains(&reads), "the cache holds one segment, but there were {reads} reads");
    }
}

#[tokio::test]
async fn one_host_costs_its_own_catalog_and_segments() {
    let mut fleet = Fleet::new();
    let keys = ["a/1", "b/1", "x/1", "y/1"];
    fleet.list(&[&keys[..1], &keys[1..2], &keys[2..3], &keys[3..]], &[]).await;
    let lease = fleet.grant(Work::List { corpus: CORPUS });
    fleet.commit(Command::SettleListing { lease, result: ListingResult::Split { boundaries: vec![b"m".to_vec()] } });
    for (start, end, segments) in [(Vec::new(), Some(b"m".to_vec()), [0_u8, 1]), (b"m".to_vec(), None, [2, 3])] {
        let listed =
            |at: u8| CatalogEntry::new(entry(keys[usize::from(at)]), SegmentOrdinal(at.into()), FileOrdinal(0), None);
        let (catalog, bytes) = encode_catalog(&segments.map(listed));
        fleet.bucket.store().put(&keys::catalog(&catalog), bytes).await.unwrap();
        let lease = fleet.grant(Work::ListRange { corpus: CORPUS, start: start.clone(), end });
        let listed = Some(ListedRange { catalog: Some(catalog), files: 2, ..ListedRange::default() });
        let result = ListingResult::Ranges { ranges: vec![NewRange { start, listed }], mounts: Vec::new() };
        fleet.commit(Command::SettleListing { lease, result });
    }
    fleet.survey("a").await; // reads the rules
    let reads = fleet.bucket.reads();
    assert_eq!(fleet.survey("y").await, ["y 3: 0 1 0"]);
    assert_eq!(fleet.bucket.reads() - reads, 3, "a header, a block and a manifest");
    assert_eq!(fleet.survey("y").await, ["y 3: 0 1 0"]);
    assert_eq!(fleet.bucket.reads() - reads, 3, "reopening reads nothing");
    assert_eq!(fleet.survey("x").await, ["x 2: 0 1 0"]);
    assert_eq!(fleet.bucket.reads() - reads, 4, "a host in the same block costs its manifest");

    let stored = fleet.state.corpus(CORPUS).unwrap().clone();
    let spec = CorpusSpec { host_pattern: Some("z/{host}\n{host}/2".parse().unwrap()), ..stored.spec };
    fleet.commit(Command::PutCorpus { key: stored.key, spec });
    assert_eq!(fleet.survey("y").await, [""; 0]);
    assert_eq!(fleet.bucket.reads() - reads, 5, "another pattern reads the block again");
}
