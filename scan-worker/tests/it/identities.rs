//! Tests the identities that scans, stolen work and index jobs record.

use std::{fs, os::unix::fs::MetadataExt as _};

use corpus::{Contents, Hashes, Identities, Identity};
use protocol::v1::{self, settle_job};
use store::keys;
use types::{Digest, FileOrdinal, RulesetKey, RulesetVersion, SegmentOrdinal, Tenant};

use crate::{
    archives::{self, pack, run, text},
    buckets::MARKER_RULE,
    fixture::{Fixture, Segment, corpus_key, delta, target},
    work_stealing::{LAST, Stalled, numbered},
};

/// The levels of a corpus that opens archives, without and with the setting `all_hashes`.
pub(crate) const MEMBERS: u32 = 3;
pub(crate) const ALL_HASHES: u32 = 7;
pub(crate) const ABC_MD5: &str = "900150983cd24fb0d6963f7d28e17f72";

/// Returns a job that opens archives, for a corpus that wants the identity level `wanted`.
pub(crate) fn job(fixture: &Fixture, segment: &Segment, wanted: u32, targets: Vec<v1::ScanTarget>) -> v1::ScanJob {
    let mut job = archives::job(fixture, segment, targets);
    job.corpus.as_mut().unwrap().identity_level = wanted;
    job
}

/// Returns a ZIP with the members `abc`, and `text`, which has the marker.
pub(crate) fn zip(fixture: &Fixture) -> Vec<u8> {
    pack(fixture.dir.path(), "printf abc > abc; zip -q a.zip abc text; cat a.zip")
}

pub(crate) fn key(segment: &Segment) -> String {
    keys::identities(&Tenant::default(), &segment.manifest.descriptor().manifest)
}

pub(crate) async fn stored(fixture: &Fixture, segment: &Segment) -> Identities {
    let bytes = fixture.store.get(&key(segment)).await.unwrap();
    Identities::decode(&segment.manifest.descriptor().manifest, &bytes).unwrap()
}

async fn identity(fixture: &Fixture, segment: &Segment, name: &str) -> Identity {
    stored(fixture, segment).await.get(FileOrdinal(segment.ordinal_of(name))).unwrap().clone()
}

/// Returns the sorted names of the files and members that have all three hashes.
async fn fully_hashed(fixture: &Fixture, segment: &Segment) -> Vec<String> {
    let mut names = Vec::new();
    for (entry, row) in segment.manifest.files.iter().zip(stored(fixture, segment).await.files) {
        let (name, row) = (str::from_utf8(&entry.key).unwrap(), row.unwrap());
        let members = row.contents.members().iter().filter(|member| member.hashes.is_complete());
        names.extend(members.map(|member| format!("{name}/{}", member.path[0])));
        names.extend(row.hashes.is_complete().then(|| name.to_owned()));
    }
    names.sort();
    names
}

async fn with_files() -> (Fixture, Segment) {
    let fixture = Fixture::new(&[]).await;
    fixture.write("clean", "abc");
    fixture.write("marked", "find me");
    fixture.write("zip", zip(&fixture));
    let segment = fixture.segment(0).await;
    (fixture, segment)
}

pub(crate) async fn run_index(fixture: &Fixture, job: v1::IndexJob) -> v1::IndexDone {
    let lease = Some(fixture.leader.grant(v1::grant::Job::Index(job)));
    let settled = fixture.leader.until("the index job's result", |state| {
        state.settled_jobs.iter().find(|settle| settle.lease == lease)?.result.clone()
    });
    match settled.await {
        settle_job::Result::Indexed(done) => done,
        other => panic!("not indexed: {other:?}"),
    }
}

#[tokio::test]
async fn scan_records_identities_and_writes_only_what_is_new() {
    let (fixture, segment) = with_files().await;
    let targets = vec![target(1, &fixture.rules(1, MARKER_RULE).await)];
    let scan = async |wanted, identity_level| {
        let job = v1::ScanJob { identity_level, ..job(&fixture, &segment, wanted, targets.clone()) };
        let (_, results) = run(&fixture, job).await;
        assert_eq!(results.done(1).matched, 2);
        results.done(1).identity_level
    };
    let path = fixture.store.local_path(&key(&segment)).unwrap();

    assert_eq!(scan(MEMBERS, 0).await, Some(MEMBERS));
    assert_eq!(fully_hashed(&fixture, &segment).await, ["marked", "zip", "zip/text"]);
    let clean = identity(&fixture, &segment, "clean").await;
    assert_eq!((clean.hashes.sha256, &clean.contents), (Digest::of(b"abc"), &Contents::NOT_ARCHIVE));
    assert!(clean.first_seen.is_some());
    let Contents::Archive { is_complete: true, members, .. } = identity(&fixture, &segment, "zip").await.contents
    else {
        panic!("the archive is not complete")
    };
    let members: Vec<_> = members.iter().map(|member| member.hashes.sha256).collect();
    assert_eq!(members, [Digest::of(text().as_bytes()), Digest::of(b"abc")]);

    let inode = fs::metadata(&path).unwrap().ino();
    assert_eq!(scan(MEMBERS, MEMBERS).await, Some(MEMBERS));
    assert_eq!(fs::metadata(&path).unwrap().ino(), inode, "the rescan learned nothing");

    assert_eq!(scan(ALL_HASHES, MEMBERS).await, Some(ALL_HASHES));
    let hashed = identity(&fixture, &segment, "clean").await;
    assert_eq!((hashed.hashes.known().next(), hashed.first_seen), (Some(ABC_MD5.parse().unwrap()), clean.first_seen));
    assert_eq!(fully_hashed(&fixture, &segment).await, ["clean", "marked", "zip", "zip/abc", "zip/text"]);

    fs::remove_file(&path).unwrap();
    assert_eq!((scan(MEMBERS, MEMBERS).await, path.exists()), (None, false), "a lost object is left to a backfill");
    assert_eq!((scan(0, 0).await, path.exists()), (None, false));

    // The hashes are stored now. They count as earlier sightings only if the leader has a result for the segment.
    scan(MEMBERS, 0).await;
    assert!(identity(&fixture, &segment, "clean").await.first_seen.is_some());
    fs::remove_file(&path).unwrap();
    fixture.leader.state().scanned = vec![v1::SegmentFiles { ordinal: 0, files: Vec::new() }];
    scan(MEMBERS, 0).await;
    assert_eq!(identity(&fixture, &segment, "clean").await.first_seen, None);
}

#[tokio::test]
async fn rescan_adds_the_hashes_of_a_newly_matched_member_to_a_complete_list() {
    let (fixture, segment) = with_files().await;
    let first = fixture.rules(1, MARKER_RULE).await;
    let second = fixture.rules(2, "rule three_bytes { condition: filesize == 3 }").await;
    for next in [target(1, &first), delta(1, &first, &second, None)] {
        run(&fixture, job(&fixture, &segment, MEMBERS, vec![next])).await;
    }
    assert_eq!(fully_hashed(&fixture, &segment).await, ["clean", "marked", "zip", "zip/abc", "zip/text"]);
    let contents = identity(&fixture, &segment, "zip").await.contents;
    assert!(matches!(contents, Contents::Archive { is_complete: true, .. }), "{contents:?}");
}

#[tokio::test]
async fn full_scan_lists_a_member_that_an_earlier_release_missed() {
    let (fixture, segment) = with_files().await;
    let targets = vec![target(1, &fixture.rules(1, MARKER_RULE).await)];
    run(&fixture, job(&fixture, &segment, MEMBERS, targets.clone())).await;
    let complete = stored(&fixture, &segment).await;
    let mut earlier = complete.clone();
    let archive = earlier.files[segment.ordinal_of("zip") as usize].as_mut().unwrap();
    let Contents::Archive { members, .. } = &mut archive.contents else { panic!("the file is not an archive") };
    assert_eq!(members.pop().unwrap().path, ["abc"]);
    fixture.store.put(&key(&segment), earlier.encode(&segment.manifest.descriptor().manifest)).await.unwrap();

    run(&fixture, job(&fixture, &segment, MEMBERS, targets)).await;
    assert_eq!(stored(&fixture, &segment).await, complete);
}

#[tokio::test]
async fn backfill_adds_what_the_level_needs_and_keeps_the_hash_of_a_deleted_file() {
    let (fixture, segment) = with_files().await;
    let (lease, _) = fixture.scan(&segment, vec![target(1, &fixture.rules(1, MARKER_RULE).await)]).await;
    let ruleset = RulesetKey { tenant: Tenant::default(), name: "r1".parse().unwrap() };
    let findings_key = keys::findings(&ruleset, RulesetVersion(1), &corpus_key(), SegmentOrdinal(0), lease.into());
    let index_job = |corpus: Option<v1::CorpusRef>, identity_level| v1::IndexJob {
        corpus,
        segment: Some(segment.wire.clone()),
        findings_keys: vec![findings_key.clone()],
        skip_content_index: true,
        identity_level,
        ..Default::default()
    };

    let plain = v1::CorpusRef { identity_level: 1, ..fixture.corpus() };
    let done = run_index(&fixture, index_job(Some(plain), 0)).await;
    assert_eq!((done.format, done.identity_level), (0, Some(1)));
    assert_eq!(fully_hashed(&fixture, &segment).await, ["marked"]);
    let clean = identity(&fixture, &segment, "clean").await;
    assert_eq!(
        (clean.hashes.sha256, clean.first_seen, &clean.contents),
        (Digest::of(b"abc"), None, &Contents::Unknown)
    );

    fs::remove_file(fixture.path("clean")).unwrap();
    let corpus =
        job(&fixture, &segment, ALL_HASHES, Vec::new()).corpus.map(|it| v1::CorpusRef { index_percent: 4, ..it });
    let done = run_index(&fixture, v1::IndexJob { skip_content_index: false, ..index_job(corpus, 1) }).await;
    assert_eq!((done.format, done.identity_level), (::content_index::FORMAT, Some(1)), "a file is absent");
    assert_eq!(fully_hashed(&fixture, &segment).await, ["marked", "zip", "zip/abc", "zip/text"]);
    assert_eq!(identity(&fixture, &segment, "clean").await, clean);
}

/// Runs a backfill for a corpus that wants all hashes, and returns the level that it reports.
async fn backfill(fixture: &Fixture, segment: &Segment, gone: &[&str]) -> Option<u32> {
    let job = v1::IndexJob {
        corpus: job(fixture, segment, ALL_HASHES, Vec::new()).corpus,
        segment: Some(segment.wire.clone()),
        gone: gone.iter().map(|name| segment.ordinal_of(name)).collect(),
        skip_content_index: true,
        ..Default::default()
    };
    run_index(fixture, job).await.identity_level
}

async fn stored_hash(fixture: &Fixture, segment: &Segment, name: &str) -> Option<Digest> {
    let bytes = fixture.store.get(&keys::hashes(&segment.manifest.descriptor().manifest)).await.unwrap();
    Hashes::decode(&bytes).unwrap().get(FileOrdinal(segment.ordinal_of(name)))
}

#[tokio::test]
async fn backfill_hashes_unscanned_files_and_repeats_only_those_that_were_absent() {
    let (fixture, segment) = with_files().await;
    let away = fixture.dir.path().join("away");
    fs::rename(fixture.path("clean"), &away).unwrap();
    assert_eq!(backfill(&fixture, &segment, &[]).await, Some(0));
    assert_eq!(stored_hash(&fixture, &segment, "clean").await, None);
    assert_eq!(backfill(&fixture, &segment, &["clean"]).await, Some(ALL_HASHES), "a deleted file is not awaited");
    let marked = identity(&fixture, &segment, "marked").await;
    assert!(marked.first_seen.is_some());

    // The level would stay low if the job read the other files again.
    fs::rename(&away, fixture.path("clean")).unwrap();
    fs::rename(fixture.path("zip"), &away).unwrap();
    assert_eq!(backfill(&fixture, &segment, &[]).await, Some(ALL_HASHES));
    assert_eq!(fully_hashed(&fixture, &segment).await, ["clean", "marked", "zip", "zip/abc", "zip/text"]);
    assert_eq!(stored_hash(&fixture, &segment, "clean").await, Some(Digest::of(b"abc")));
    assert_eq!(stored_hash(&fixture, &segment, "marked").await, Some(Digest::of(b"find me")));

    fs::rename(&away, fixture.path("zip")).unwrap();
    let targets = vec![target(1, &fixture.rules(1, MARKER_RULE).await)];
    let (_, results) = run(&fixture, job(&fixture, &segment, ALL_HASHES, targets)).await;
    assert_eq!(results.done(1).matched, 2);
    assert_eq!(identity(&fixture, &segment, "marked").await, marked);
}

#[tokio::test]
async fn scan_leaves_an_absent_file_to_a_backfill() {
    let (fixture, segment) = with_files().await;
    let away = fixture.dir.path().join("away");
    fs::rename(fixture.path("clean"), &away).unwrap();
    let targets = vec![target(1, &fixture.rules(1, MARKER_RULE).await)];
    let (_, results) = run(&fixture, job(&fixture, &segment, ALL_HASHES, targets)).await;
    assert_eq!(results.done(1).identity_level, Some(1));

    fs::rename(&away, fixture.path("clean")).unwrap();
    let scanned = |files| vec![v1::SegmentFiles { ordinal: 0, files }];
    fixture.leader.state().scanned = scanned(Vec::new());
    backfill(&fixture, &segment, &[]).await;
    assert_eq!(stored_hash(&fixture, &segment, "clean").await, None, "a result may describe other content");
    fixture.leader.state().scanned = scanned(vec![segment.ordinal_of("clean")]);
    assert_eq!(backfill(&fixture, &segment, &[]).await, Some(ALL_HASHES));
    assert_eq!(stored_hash(&fixture, &segment, "clean").await, Some(Digest::of(b"abc")));
}

#[tokio::test]
async fn thief_returns_hashes_and_members() {
    let owner = Fixture::new(&["--scanners", "1"]).await;
    numbered(&owner).await;
    owner.write(LAST, zip(&owner));
    let (segment, rules) = (owner.segment(0).await, owner.rules(1, MARKER_RULE).await);
    run(&owner, job(&owner, &segment, 0, vec![target(1, &rules)])).await;

    let stalled = Stalled::new(&owner, job(&owner, &segment, ALL_HASHES, vec![target(1, &rules)])).await;
    stalled.deliver(stalled.steal(stalled.first_offer().await).await).await;
    // With the file removed, its identity can only come from the thief.
    fs::remove_file(owner.path(LAST)).unwrap();
    stalled.finish().await;

    assert_eq!(fully_hashed(&owner, &segment).await[498..], ["f498", "f499", "f499/abc", "f499/text"]);
}
