//! Tests what a record keeps, and when it stops covering a segment.

use std::fs;

use protocol::v1;
use scheduling::{
    Command, CompactionCommand, CompactionResult, Grant, ReportChange, ReportCommand, ReportRules, State, Work,
};
use store::keys;
use types::{
    ArchiveLimits, CorpusId, CorpusSelection, CorpusSpec, Digest, IdentityLevel, LeaseId, RulesetId, RulesetKey,
    SegmentDescriptor, SegmentOrdinal,
    report::{HitKind, StoredIndicator},
};

use super::{
    Backlog, Hit, Place, Record, Subject,
    look_up::order_kind,
    record::{Header, LookedUp},
    stamps::StampCache,
};
use crate::testing::{
    compat,
    fixtures::{SESSION, commit, scan_segment, state_with},
};

const CORPUS: CorpusId = CorpusId(1);
pub(super) const REPORT: RulesetId = RulesetId(3);

pub(crate) fn change_report(state: &mut State, index: u64, change: ReportChange) {
    let key = RulesetKey { tenant: "red".parse().unwrap(), name: "report".parse().unwrap() };
    commit(state, index, Command::Report(Box::new(ReportCommand { key, change })));
}

/// Returns a state with two tenants, in which `red` has a report and this number of segments.
pub(crate) fn state_with_report(segments: u8) -> State {
    let mut state = state_with(&[("red", segments), ("blue", 1)]);
    add_report(&mut state, 50, "red");
    state
}

pub(super) fn add_report(state: &mut State, index: u64, tenant: &str) {
    let key = RulesetKey { tenant: tenant.parse().unwrap(), name: "report".parse().unwrap() };
    let digest = Digest::of(b"report");
    let rules = ReportRules { digest, units: vec![digest], source_bytes: 1, by: "ada".to_owned() };
    let (title, corpora) = ("Moth".to_owned(), CorpusSelection::All);
    let change = ReportChange::Put { title, indicators: 1, needs_scan: false, corpora, rules };
    commit(state, index, Command::Report(Box::new(ReportCommand { key, change })));
}

fn change_spec(state: &mut State, index: u64, change: impl FnOnce(&mut CorpusSpec)) {
    let mut corpus = state.corpus(CORPUS).unwrap().clone();
    change(&mut corpus.spec);
    commit(state, index, Command::PutCorpus { key: corpus.key, spec: corpus.spec });
}

/// Marks every block as looked up.
fn look_up_all(record: &mut Record, state: &State, name_gaps: &v1::AnswerCoverage) {
    record.header = Some(Header { has_look_ups: true, has_problem: false, may_have_expired: false });
    for (block, stamp) in StampCache::default().get(state, CORPUS).iter() {
        let done =
            LookedUp { stamp: *stamp, name_gaps: name_gaps.to_bytes(), hash_gaps: Vec::new(), has_name_evidence: true };
        record.part_mut(state.corpus(CORPUS).unwrap()).look_ups.insert(*block, done);
    }
}

/// Adds a hit of a name. A file without a time has not been hashed.
fn add(record: &mut Record, state: &State, key: &str, segment: u32, first_seen_ms: Option<u64>) {
    let (path, sha256) = (format!("/red/{key}").into_bytes(), first_seen_ms.map(|_| vec![7; 32]).unwrap_or_default());
    let found = v1::FilePlace {
        path,
        file_sha256: sha256.clone(),
        sha256,
        segment,
        file: Some(0),
        first_seen_ms,
        ..Default::default()
    };
    let corpus = state.corpus(CORPUS).unwrap();
    let hit = Hit::of_look_up(&StoredIndicator::default(), &found, corpus).unwrap();
    record.part_mut(corpus).add(corpus, (Place::of_look_up(&found), 0).into(), hit.into());
}

/// Returns the segment and the time of each hit, and whether it has expired.
fn hits(record: &Record, state: &State) -> Vec<(u32, Option<u64>, bool)> {
    let backlog = Backlog::new(Subject::new(state, REPORT).unwrap(), record, &StampCache::default());
    let corpus = state.corpus(CORPUS).unwrap();
    let all = record.part(corpus).unwrap().hits.values();
    all.map(|hit| (hit.position.segment.0, hit.first_seen_ms, backlog.corpora[0].has_expired(corpus, hit))).collect()
}

#[test]
fn block_is_covered_until_its_look_up_may_differ() {
    let (mut state, cache) = (state_with_report(70), StampCache::default());
    let covered = |record: &Record, state: &State| {
        let backlog = Backlog::new(Subject::new(state, REPORT).unwrap(), record, &cache);
        assert_eq!(backlog.corpora.len(), 1, "the other tenant's corpus is left out");
        let ranges = backlog.corpora[0].to_wire(state.corpus(CORPUS).unwrap()).looked_up;
        ranges.iter().map(|range| (range.start, range.end)).collect::<Vec<_>>()
    };
    let (mut whole, mut with_gaps) = (Record::default(), Record::default());
    assert!(covered(&whole, &state).is_empty());
    let gaps = vec![v1::CoverageGap::new(v1::CoverageGapKind::NotHashed, "things", 1)];
    look_up_all(&mut with_gaps, &state, &v1::AnswerCoverage { gaps, skipped: None });
    look_up_all(&mut whole, &state, &v1::AnswerCoverage::default());

    scan_segment(&mut state, 100, SegmentOrdinal(3), None);
    assert_eq!([covered(&whole, &state), covered(&with_gaps, &state)], [[(0, 70)], [(64, 70)]]);
    scan_segment(&mut state, 102, SegmentOrdinal(65), Some(IdentityLevel::WRITTEN));
    change_spec(&mut state, 104, |spec| spec.host_pattern = Some("{host}/".parse().unwrap()));
    assert_eq!(covered(&whole, &state), [(0, 64)]);
    change_spec(&mut state, 105, |spec| spec.archives = Some(ArchiveLimits::DEFAULT));
    assert!(covered(&whole, &state).is_empty());
}

#[test]
fn hit_follows_its_file_through_hashing_and_a_merge() {
    let (mut state, mut record) = (state_with_report(2), Record::default());
    for (key, segment, time) in [("a", 0, None), ("a", 0, Some(5)), ("b", 1, Some(6))] {
        add(&mut record, &state, key, segment, time);
    }
    look_up_all(&mut record, &state, &v1::AnswerCoverage::default());
    let work = Work::Compact { corpus: CORPUS, sources: vec![SegmentOrdinal(0), SegmentOrdinal(1)] };
    commit(&mut state, 100, Command::GrantLeases { grants: vec![Grant { session: SESSION, work }] });
    let segment = SegmentDescriptor { manifest: Digest::of(b"merged"), files: 2, bytes: 2 };
    let result = CompactionResult::Done { segment, index_format: 0, results: Vec::new(), identity_level: None };
    let lease = LeaseId { index: 100, slot: 0 };
    commit(&mut state, 101, Command::Compaction(CompactionCommand::Settle { lease, result }));
    assert_eq!(hits(&record, &state), [(0, Some(5), false), (1, Some(6), false)]);

    add(&mut record, &state, "a", 2, Some(9));
    look_up_all(&mut record, &state, &v1::AnswerCoverage::default());
    assert_eq!(hits(&record, &state), [(2, Some(5), false), (1, Some(6), true)]);
    let (digest, content) = record.encode().unwrap();
    assert_eq!(Record::decode(digest, &content), Ok(record));
    assert!(Record::decode(Digest::of(b"other"), &content).is_err());
}

#[test]
fn full_record_keeps_the_earliest_hit_of_each_host() {
    let (mut state, mut record) = (state_with_report(1), Record::default());
    change_spec(&mut state, 100, |spec| spec.host_pattern = Some("{host}/".parse().unwrap()));
    let corpus = state.corpus(CORPUS).unwrap();
    for _ in 0..2 {
        for (key, time) in [("a/1", 3), ("a/2", 1), ("a/3", 2), ("b/1", 9)] {
            add(&mut record, &state, key, 0, Some(time));
        }
        record.limit(&[corpus], 3 * Place::default().memory());
        assert_eq!(hits(&record, &state), [(0, Some(1), false), (0, Some(9), false)]);
        assert_eq!(record.part(corpus).unwrap().omitted[&0], 2);
    }
}

#[test]
fn look_ups_in_a_corpus_with_containers_need_a_worker_that_opens_them() {
    let mut corpus = state_with_report(1).corpus(CORPUS).unwrap().clone();
    assert_eq!(order_kind(&corpus, &[]), v1::OrderKind::LookUpNames);
    corpus.spec.archives = Some(ArchiveLimits { max_container_bytes: 1 << 35, ..ArchiveLimits::DEFAULT });
    assert_eq!(order_kind(&corpus, &[]), v1::OrderKind::Preview);
    corpus.spec.archives = Some(ArchiveLimits { scan_large_files: true, ..ArchiveLimits::MAX });
    assert_eq!(order_kind(&corpus, &[]), v1::OrderKind::LargeFiles);
}

#[test]
fn names_are_recorded_only_by_a_worker_that_finds_streams_and_prefetch_files() {
    let state = state_with_report(1);
    let names = protocol::look_up::Query::Names(vec!["moth.exe".to_owned()]);
    assert_eq!(order_kind(state.corpus(CORPUS).unwrap(), &[names]), v1::OrderKind::NameEvidence);
}

#[tokio::test]
async fn record_of_7114a51d_keeps_its_hits_and_repeats_only_its_look_ups() {
    let release = testkit::package_path("testdata/7114a51d");
    let state = compat::restore(&release).await;
    let (id, _) = state.rulesets().find(|(_, it)| it.key.name.as_str().starts_with("report-loader-")).unwrap();
    let subject = Subject::new(&state, id).unwrap();
    let digest = subject.report.record.unwrap().digest;
    let key = keys::report_record(&subject.ruleset.key.tenant, &digest);
    let record = Record::decode(digest, &fs::read(release.join("objects").join(key)).unwrap()).unwrap();

    let (corpus_id, corpus) = subject.corpora()[0];
    let part = record.part(corpus).unwrap();
    let [first, second] = [1, 2].map(|it| Some(Digest::of(format!("needle at moth{it}.example.com\n").as_bytes())));
    let hits: Vec<_> = part.hits.iter().map(|(key, hit)| (key.0.sha256, hit.kind)).collect();
    let expected = [
        (first, HitKind::FileName),
        (second, HitKind::FileName),
        (second, HitKind::FileHash),
        (second, HitKind::Token),
    ];
    assert_eq!(hits, expected);
    assert!(part.hits.values().all(|hit| hit.modified_at_ms == Some(1_700_000_000_000)));
    assert_eq!(part.unopened.files[b"ws3.tar".as_slice()].causes, ["damaged"]);

    // The corpus has container limits, a gone file, exceptions and incomplete archives, which all enter its stamp.
    let stamps = StampCache::default();
    assert_eq!(stamps.get(&state, corpus_id)[&0], part.look_ups[&0].stamp);
    assert_eq!(Backlog::new(subject, &record, &stamps).corpora[0].look_ups, [0]);
    let mut repeated = record.clone();
    repeated.part_mut(corpus).look_ups.get_mut(&0).unwrap().has_name_evidence = true;
    assert!(Backlog::new(subject, &repeated, &stamps).is_done());
}
