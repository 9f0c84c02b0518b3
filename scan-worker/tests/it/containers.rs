//! Tests containers that exceed the size limit for files.

use std::collections::BTreeSet;

use protocol::v1::{self, FileException};
use scan_worker::job::false_negatives::{FalseNegative, FalseNegatives};
use store::keys;
use testbucket::s3::{ReadFault, S3};
use types::{
    ArchiveLimits, ArchiveProblem, FileOrdinal, RulesetSource, RulesetVersion, SegmentOrdinal,
    lifecycle::{Comparison, Ending, Fate, key_hash},
};

use crate::{
    archives::{pack, run, totals},
    buckets::{MARKER_RULE, listed},
    fixture::{Fixture, Results, Segment, corpus_key, delta, ruleset_key, target},
    identities::{self, MEMBERS},
};

/// Returns a job with a size limit of 4 KiB for files.
fn job(fixture: &Fixture, segment: &Segment, target: v1::ScanTarget) -> v1::ScanJob {
    let mut job = identities::job(fixture, segment, MEMBERS, vec![target]);
    let corpus = job.corpus.as_mut().unwrap();
    corpus.max_file_bytes = 4 << 10;
    corpus.archives = Some(ArchiveLimits { max_container_bytes: 1 << 30, ..ArchiveLimits::DEFAULT }.into());
    job
}

/// Returns a ZIP file of about 7 KiB with 3 members, of which `text` has the marker.
fn container(fixture: &Fixture) -> Vec<u8> {
    pack(fixture.dir.path(), "seq 700 > a; seq 701 > b; zip -q0 c.zip a b text; cat c.zip")
}

/// Lists a bucket with a container, a large plain file, and a small file with the marker.
async fn bucket(min_free: &str) -> (Fixture, S3, Segment) {
    let s3 = S3::start();
    let mut environment = s3.environment();
    environment.push(("DRAGNET_MIN_FREE_TEMP", min_free.to_owned()));
    let fixture = Fixture::with_bucket(environment, "s3://files").await;
    s3.put("container", container(&fixture));
    s3.put("plain", "find me ".repeat(1 << 17));
    s3.put("small", "find me");
    fixture.list().await;
    let segment = listed(&fixture, 0).await;
    (fixture, s3, segment)
}

#[tokio::test]
async fn large_object_is_downloaded_only_if_it_is_a_container() {
    let (fixture, _s3, segment) = bucket("1KiB").await;
    let mut job = job(&fixture, &segment, target(1, &fixture.rules(1, MARKER_RULE).await));
    job.corpus.as_mut().unwrap().index_percent = 4;
    let (_, results) = run(&fixture, job).await;

    assert_eq!(results.excepted(1, &segment), [("plain".to_owned(), FileException::TooLarge)].into());
    assert_eq!(totals(&results).problems, [(ArchiveProblem::ContainerBytes, 1)].into());
    let (done, container_bytes) = (results.done(1), segment.manifest.files[0].size);
    assert_eq!((done.matched, done.index_written), (2, content_index::FORMAT));
    assert_eq!((done.bucket_requests, done.bucket_bytes), (4, 2 * container_bytes + (64 << 10) + 7));
    assert_eq!(done.member_counts, Some(v1::MemberCounts { members: 3, incomplete_archives: 0 }));
}

#[tokio::test]
async fn container_without_temporary_space_is_unreadable_and_the_rest_is_scanned() {
    let (fixture, _s3, segment) = bucket("1000000000GiB").await;
    let rules = fixture.rules(1, MARKER_RULE).await;
    let (_, results) = run(&fixture, job(&fixture, &segment, target(1, &rules))).await;

    assert_eq!((results.excepted(1, &segment)["container"], results.done(1).matched), (FileException::Unreadable, 1));
    assert!(results.done(1).reasons[0].reason.starts_with("not enough temporary space in "), "{results:?}");
}

/// Lists a bucket with one container of 9 MiB, which is read in 2 ranges. Its marker is in the last one.
async fn large_container() -> (Fixture, S3, Segment) {
    let s3 = S3::start();
    let mut environment = s3.environment();
    environment.push(("DRAGNET_MIN_FREE_TEMP", "1KiB".to_owned()));
    let fixture = Fixture::with_bucket(environment, "s3://files").await;
    s3.put("container", pack(fixture.dir.path(), "head -c 9M /dev/zero > a; tar c a text"));
    fixture.list().await;
    let segment = listed(&fixture, 0).await;
    (fixture, s3, segment)
}

const SLOW_DOWN: ReadFault = ReadFault::Refuse(503, "SlowDown");

#[tokio::test]
async fn outage_repeats_only_the_missing_bytes_of_a_container() {
    let (fixture, s3, segment) = large_container().await;
    // The storage client alone gives up after 11 attempts.
    let outage = [ReadFault::Cut(1 << 20), ReadFault::Refuse(500, "InternalError")].into_iter().chain([SLOW_DOWN; 12]);
    s3.bucket().tail_faults = outage.collect();
    let rules = fixture.rules(1, MARKER_RULE).await;
    let (_, results) = run(&fixture, job(&fixture, &segment, target(1, &rules))).await;

    let bucket = s3.bucket();
    let bytes = segment.manifest.files[0].size + (64 << 10);
    assert_eq!((results.done(1).findings, results.done(1).bucket_bytes), (1, bytes));
    assert_eq!((bucket.sent_bytes, bucket.tail_faults.len()), (bytes, 0));
}

#[tokio::test]
async fn container_that_is_replaced_during_an_outage_is_not_scanned() {
    let (fixture, s3, segment) = large_container().await;
    s3.bucket().tail_faults = [SLOW_DOWN; 1000].into();
    let rules = fixture.rules(1, MARKER_RULE).await;
    let lease = fixture.leader.grant(v1::grant::Job::Scan(job(&fixture, &segment, target(1, &rules))));
    let is_waiting = async || (s3.bucket().tail_faults.len() < 997).then_some(());
    testkit::asynchronous::eventually("the last range is repeated", is_waiting).await;
    s3.bucket().objects.get_mut("container").unwrap()[1000] = 1;

    let results = Results(fixture.leader.settled(lease).await.results);
    assert_eq!((results.excepted(1, &segment)["container"], results.done(1).findings), (FileException::Gone, 0));
}

#[tokio::test]
async fn nested_container_that_never_fits_is_reported_and_repeats_no_finding() {
    let fixture = Fixture::new(&["--min-free-temp", "1000000000GiB"]).await;
    container(&fixture);
    for name in ["first", "second", "third"] {
        // Only a compressed member needs a temporary file.
        let script = format!("echo {name} > name; cp c.zip inner; zip -q {name}.zip name text inner; cat {name}.zip");
        fixture.write(name, pack(fixture.dir.path(), &script));
    }
    let segment = fixture.segment(0).await;
    let rules = fixture.rules(1, MARKER_RULE).await;
    let (_, results) = run(&fixture, job(&fixture, &segment, target(1, &rules))).await;

    assert_eq!((results.done(1).matched, results.done(1).findings), (3, 3));
    assert_eq!(totals(&results).problems, [(ArchiveProblem::TemporarySpace, 3)].into());
}

#[tokio::test]
async fn later_versions_keep_a_containers_findings_and_its_problem() {
    let fixture = Fixture::new(&[]).await;
    fixture.write("container", container(&fixture));
    let (segment, first) = (fixture.segment(0).await, fixture.rules(1, MARKER_RULE).await);
    let (lease, results) = run(&fixture, job(&fixture, &segment, target(1, &first))).await;
    let next = async |condition: &str| {
        let added = format!("import \"hash\" rule added {{ condition: {condition} }}");
        let sources = [("n", MARKER_RULE.to_owned()), ("o", added)];
        let sources = sources.map(|(namespace, text)| types::RulesetSource { namespace: namespace.to_owned(), text });
        let (second, archives) = (fixture.ruleset(2, sources.into()).await, results.done(1).archives.clone());
        job(
            &fixture,
            &segment,
            v1::ScanTarget { excepted: vec![0], archives, ..delta(1, &first, &second, Some(lease)) },
        )
    };

    let absent = format!("hash.sha256(0, filesize) == \"{}\"", types::Digest::of(b"absent"));
    let (_, by_hash) = run(&fixture, next(&absent).await).await;
    assert_eq!((by_hash.done(1).findings, by_hash.done(1).scanned_bytes), (1, 0));
    assert_eq!(totals(&by_hash), totals(&results));

    let mut by_size = next("filesize > 0").await;
    let (_, read) = run(&fixture, by_size.clone()).await;
    assert_eq!((read.done(1).findings, totals(&read)), (4, totals(&results)));

    by_size.corpus.as_mut().unwrap().archives = Some(ArchiveLimits::DEFAULT.into());
    let (_, off) = run(&fixture, by_size).await;
    assert_eq!((off.done(1).findings, off.excepted(1, &segment)["container"]), (1, FileException::TooLarge));
}

/// Checks that lists of each kind of hash find a stored and a nested container, in a first scan and in an update.
async fn assert_containers_are_found_by_hash(flags: &[&str]) {
    for kind in ["sha256", "sha1", "md5"] {
        let fixture = Fixture::new(flags).await;
        container(&fixture);
        fixture.write("container", pack(fixture.dir.path(), "tar cf outer.tar c.zip; cat outer.tar"));
        let sums = pack(fixture.dir.path(), &format!("{kind}sum outer.tar c.zip | cut -d ' ' -f 1"));
        let list = rules::HashList::parse(&sums).unwrap().unwrap().to_rules();
        let listed = fixture.rules(2, &format!("{list} rule any_file {{ condition: filesize > 4KB }}")).await;
        let segment = fixture.segment(0).await;
        let matched = async |lease: v1::LeaseId| {
            let rows = fixture.rows(1, 2, lease).await;
            assert!(rows.iter().all(|row| row.rule.starts_with(kind)), "other rules must not run: {rows:?}");
            let member = |row: &findings::Finding| row.member.as_ref().map(|member| member.path.join("/"));
            let mut members: Vec<_> = rows.iter().map(member).collect();
            members.sort();
            members
        };
        let expected = [None, Some("c.zip".to_owned())];

        let (lease, results) = run(&fixture, job(&fixture, &segment, target(1, &listed))).await;
        assert_eq!(matched(lease).await, expected, "first scan by {kind}");
        assert_eq!(totals(&results).problems, [(ArchiveProblem::ContainerBytes, 1)].into());

        // With only hashes in the update, the stored ones decide whether the container is read.
        let first = fixture.rules(1, "rule none { condition: filesize == 1 }").await;
        let archives = results.done(1).archives.clone();
        let only_list = fixture.rules(2, &list).await;
        let update = v1::ScanTarget { excepted: vec![0], archives, ..delta(1, &first, &only_list, None) };
        let (lease, _) = run(&fixture, job(&fixture, &segment, update)).await;
        assert_eq!(matched(lease).await, expected, "update by {kind}");
    }
}

#[tokio::test]
async fn hash_list_finds_the_containers_themselves() {
    assert_containers_are_found_by_hash(&["--min-free-temp", "1KiB"]).await;
}

#[tokio::test]
async fn hash_list_finds_the_containers_themselves_without_the_prefilter() {
    assert_containers_are_found_by_hash(&["--min-free-temp", "1KiB", "--no-prefilter"]).await;
}

#[tokio::test]
async fn hash_rule_that_failed_a_self_check_finds_the_containers_themselves() {
    let fixture = Fixture::new(&["--min-free-temp", "1KiB"]).await;
    container(&fixture);
    fixture.write("container", pack(fixture.dir.path(), "tar cf outer.tar c.zip; cat outer.tar"));
    let sums = pack(fixture.dir.path(), "sha256sum outer.tar c.zip | cut -d ' ' -f 1");
    let list = rules::HashList::parse(&sums).unwrap().unwrap().to_rules();
    let text = format!("{list} rule any_file {{ condition: filesize > 4KB }}");
    let mut stored = FalseNegatives::default();
    for unit in rules::split(vec![RulesetSource { namespace: "n".to_owned(), text: text.clone() }]).units {
        stored.units.insert(unit.digest, FalseNegative { found_at_ms: 7, rescanned: BTreeSet::new() });
    }
    fixture.store.put(keys::PREFILTER_MISSES, serde_json::to_vec(&stored).unwrap().into()).await.unwrap();

    let segment = fixture.segment(0).await;
    let (lease, _) = run(&fixture, job(&fixture, &segment, target(1, &fixture.rules(1, &text).await))).await;

    assert_eq!(fixture.leader.state().rescans.len(), 1, "the worker must know that the rules failed");
    let rows = fixture.rows(1, 1, lease).await;
    assert!(rows.iter().all(|row| row.rule.starts_with("sha256")), "other rules must not run: {rows:?}");
    let nested: BTreeSet<_> = rows.iter().map(|row| row.member.is_some()).collect();
    assert_eq!(nested, [false, true].into());
}

#[tokio::test]
async fn container_is_not_clean_for_a_rule_that_needs_its_hash_and_its_size() {
    let fixture = Fixture::new(&["--min-free-temp", "1KiB"]).await;
    let bytes = container(&fixture);
    let condition = format!("filesize > 4KB and hash.sha256(0, filesize) == \"{}\"", types::Digest::of(&bytes));
    fixture.write("container", bytes);
    let rules = fixture.rules(1, &format!("import \"hash\" rule sized {{ condition: {condition} }}")).await;
    let segment = fixture.segment(0).await;
    let (_, results) = run(&fixture, job(&fixture, &segment, target(1, &rules))).await;

    assert_eq!(results.excepted(1, &segment), [("container".to_owned(), FileException::TooLarge)].into());
    assert_eq!(totals(&results).problems, [(ArchiveProblem::ContainerBytes, 1)].into());
}

#[tokio::test]
async fn new_file_is_scanned_while_containers_occupy_every_scanner() {
    let fixture = Fixture::new(&["--scanners", "1", "--file-timeout", "1h"]).await;
    fixture.write("container", container(&fixture));
    let endless = "rule slow { condition: filesize > 9 and for all i in (1..1000000000000) : (i != 0) }";
    let sweep = job(&fixture, &fixture.segment(0).await, target(2, &fixture.rules(1, endless).await));
    fixture.leader.grant(v1::grant::Job::Scan(sweep));
    fixture.busy_scanner(None).await;

    std::fs::remove_file(fixture.path("container")).unwrap();
    fixture.write("new", "find me");
    let mut live = job(&fixture, &fixture.segment(1).await, target(1, &fixture.rules(1, MARKER_RULE).await));
    // Building an index turns work stealing off, which must not affect the priority.
    live.corpus.as_mut().unwrap().index_percent = 4;
    let grant = v1::Grant { job: Some(v1::grant::Job::Scan(live)), is_live_scan: true, ..Default::default() };
    let lease = fixture.leader.grant_with(grant);
    assert_eq!(Results(fixture.leader.settled(lease).await.results).done(1).matched, 1);
}

#[tokio::test]
async fn container_of_another_corpus_is_scanned_while_containers_occupy_every_scanner() {
    let fixture = Fixture::new(&["--scanners", "1", "--file-timeout", "1h"]).await;
    fixture.write("container", container(&fixture));
    let segment = fixture.segment(0).await;
    let endless = "rule slow { condition: filesize > 9 and for all i in (1..1000000000000) : (i != 0) }";
    let long = job(&fixture, &segment, target(2, &fixture.rules(1, endless).await));
    fixture.leader.grant(v1::grant::Job::Scan(long));
    fixture.busy_scanner(None).await;

    let mut other = job(&fixture, &segment, target(1, &fixture.rules(1, MARKER_RULE).await));
    other.corpus.as_mut().unwrap().id += 1;
    let lease = fixture.leader.grant(v1::grant::Job::Scan(other));
    assert_eq!(Results(fixture.leader.settled(lease).await.results).done(1).matched, 1);
}

#[tokio::test]
async fn replaced_container_ends_a_finding_only_if_all_members_were_scanned() {
    let fixture = Fixture::new(&[]).await;
    fixture.write("container", container(&fixture));
    let rules = fixture.rules(1, MARKER_RULE).await;
    let (first, _) = run(&fixture, job(&fixture, &fixture.segment(0).await, target(1, &rules))).await;
    let (segment, file) = (SegmentOrdinal(0), FileOrdinal(0));
    let key = store::keys::findings(&ruleset_key(1), RulesetVersion(1), &corpus_key(), segment, first.into());
    let ending = Ending { sequence: 7, key_hash: key_hash(b"container"), segment, file, is_interrupted: false };
    let (endings, objects) = (vec![ending.into()], [(0, key)].into());
    fixture.leader.state().earlier = Some(v1::FindEarlierResponse { endings, objects, ..Default::default() });

    let stopped = Comparison { fates: vec![(7, Fate::Interrupted)], ..Comparison::default() };
    // With 2,000 lines, the member exceeds the size limit.
    for (ordinal, lines, expected) in [(1, 2_000, None), (2, 1, Some(stopped))] {
        let script = format!("rm c.zip; seq {lines} > text; zip -q0 c.zip a b text; cat c.zip");
        fixture.write("container", pack(fixture.dir.path(), &script));
        let compared = v1::ScanTarget { compares: true, has_endings: true, is_tracked: true, ..target(1, &rules) };
        let (_, results) = run(&fixture, job(&fixture, &fixture.segment(ordinal).await, compared)).await;
        assert_eq!(results.done(1).comparison, expected.map(v1::LifecycleComparison::from));
    }
}

#[tokio::test]
async fn large_plain_object_is_scanned_if_the_corpus_asks_for_it() {
    let (fixture, _s3, segment) = bucket("1KiB").await;
    let mut job = job(&fixture, &segment, target(1, &fixture.rules(1, MARKER_RULE).await));
    job.corpus.as_mut().unwrap().archives.as_mut().unwrap().scan_large_files = true;
    let (_, results) = run(&fixture, job).await;

    assert!(results.excepted(1, &segment).is_empty());
    assert_eq!(results.done(1).matched, 3);
    assert_eq!(totals(&results).problems, [(ArchiveProblem::ContainerBytes, 1)].into());
}
