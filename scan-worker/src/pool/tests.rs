//! Tests how files are distributed to scanners and thieves. The tests act as the scanner threads.

use corpus::{Ctime, CtimeAge, Ctimes, FileEntry, Manifest, Source};
use download::Downloader;
use futures::{FutureExt as _, StreamExt as _};
use object_store::{
    memory::InMemory,
    throttle::{ThrottleConfig, ThrottledStore},
};
use scanner::wire::{MAX_MEMBER_HASHES, Unpack};
use store::Store;
use tokio::sync::oneshot;
use types::{ArchiveLimits, ArchiveProblem, Digest, FileOrdinal, RulesetSource, Tenant, Unopened};

use super::{
    plan::{Pass, PassTarget},
    *,
};
use crate::origin::{Bucket, Origin};

const FILE_BYTES: u64 = 1 << 20;
/// A batch weight that fits only one file.
const ONE_FILE: u64 = 1;

fn pool() -> Handle {
    Handle { queue: Arc::new(Queue::new(Buffer::new(8 * FILE_BYTES))), prefilter: true, memory: SegmentMemory::new(1) }
}

fn lease(index: u64) -> LeaseId {
    LeaseId { index, slot: 0 }
}

/// Queues a task that hashes `files` files and their members.
fn submit(pool: &Handle, index: u64, files: u32) -> oneshot::Receiver<TaskResult> {
    submit_with_targets(pool, index, files, Vec::new())
}

fn submit_with_targets(
    pool: &Handle,
    index: u64,
    files: u32,
    parts: Vec<TargetRules>,
) -> oneshot::Receiver<TaskResult> {
    let entry = FileEntry { key: b"file".to_vec(), size: FILE_BYTES, etag: String::new() };
    let manifest = Arc::new(Manifest { files: vec![entry; files as usize], discriminator: 0 });
    let source = Origin::Directory(Source::open("file:///").unwrap());
    let pass_targets = (0..parts.len()).map(|target| PassTarget { target, full: false }).collect();
    let pass = Pass { pass_targets, files: (0..files).map(FileOrdinal).collect() };
    let owner = TaskOwner {
        tenant: Tenant::default(),
        meter: Meter::default(),
        lease: Some(lease(index)),
        job: Some(lease(index)),
    };
    let unpack = Unpack { hash_members: true, ..Unpack::new(ArchiveLimits::DEFAULT, FILE_BYTES, Arc::default()) };
    let files = SegmentFiles { unpack: Some(unpack), ..SegmentFiles::new(source, manifest, None, FILE_BYTES) };
    let (task, scanned) = Task::new(owner, files, parts, vec![pass], FindingsBudget::default());
    pool.submit(task);
    scanned
}

fn clean() -> FileOutcome {
    FileOutcome::Scanned {
        bytes: FILE_BYTES,
        hashes: None,
        hits: Vec::new(),
        rule_failures: Vec::new(),
        archive: None,
        packed_programs: 0,
    }
}

/// Takes one file and reports its result. Returns its job and ordinal.
fn scan(pool: &Handle, is_idle: bool) -> Option<(u64, u32)> {
    let Batch { task, pass, pass_targets, files, .. } = pool.queue.state.locked().take_batch(is_idle, ONE_FILE)?;
    let [file] = files[..] else { panic!("{files:?}") };
    task.record_results(pass, vec![FileResult { file, pass_targets, outcome: clean() }]);
    Some((task.owner.lease?.index, file.0))
}

fn offer_steal(pool: &Handle, leases: &[LeaseId]) -> (u64, Vec<u32>) {
    let StealOffer { steal_id, files, .. } = pool.offer_steal(leases).unwrap();
    (steal_id, files.into_iter().map(|file| file.0).collect())
}

fn complete_steal(pool: &Handle, steal_id: u64, files: &[u32]) -> usize {
    let clean = |file: &u32| StolenFileResult {
        file: FileOrdinal(*file),
        hashes: None,
        reads: Default::default(),
        hits: Vec::new(),
        archive: None,
        members: Vec::new(),
        packed_programs: 0,
        signature: Vec::new(),
    };
    pool.complete_steal(lease(1), steal_id, files.iter().map(clean).collect(), Duration::ZERO)
}

#[test]
fn task_without_files_ends_at_once() {
    assert!(submit(&pool(), 1, 0).try_recv().unwrap().results.is_empty());
}

#[test]
fn long_files_and_known_archives_start_first() {
    let entry = |mib: u64| FileEntry { key: b"file".to_vec(), size: mib << 20, etag: String::new() };
    let manifest = Arc::new(Manifest { files: [1, 20, 3, 200, 40, 2].map(entry).into(), discriminator: 0 });
    let source = Origin::Directory(Source::open("file:///").unwrap());
    let unpack = Some(Unpack::new(ArchiveLimits::DEFAULT, 100 << 20, Arc::default()));
    let first_scan = SegmentFiles { unpack, ..SegmentFiles::new(source, manifest, None, 100 << 20) };
    let update = SegmentFiles { plain_files: (0..5).map(FileOrdinal).collect(), ..first_scan.clone() };
    for (files, expected) in [(first_scan, [4, 1, 0, 2, 3, 5]), (update, [4, 5, 1, 0, 2, 3])] {
        let pool = pool();
        let pass = Pass { pass_targets: Vec::new(), files: files.ordinals().collect() };
        let owner = TaskOwner { tenant: Tenant::default(), meter: Meter::default(), lease: Some(lease(1)), job: None };
        let (task, _result) = Task::new(owner, files, Vec::new(), vec![pass], FindingsBudget::default());
        pool.submit(task);
        let order: Vec<_> = std::iter::from_fn(|| scan(&pool, true)).map(|(_, file)| file).collect();
        assert_eq!(order, expected);
    }
}

#[test]
fn task_that_waits_for_memory_is_stolen_from_and_needs_signatures() {
    let (pool, content) = (pool(), [7; 100]);
    let entry = FileEntry { key: b"file".to_vec(), size: 100, etag: String::new() };
    let manifest = Arc::new(Manifest { files: vec![entry; 400], discriminator: 0 });
    let source = Origin::Directory(Source::open("file:///").unwrap());
    let files = SegmentFiles { index_percent: Some(4), ..SegmentFiles::new(source, manifest, None, FILE_BYTES) };
    let pass = Pass { pass_targets: Vec::new(), files: files.ordinals().collect() };
    let owner = TaskOwner { tenant: Tenant::default(), meter: Meter::default(), lease: Some(lease(1)), job: None };
    let (task, mut scanned) = Task::new(owner, files, Vec::new(), vec![pass], FindingsBudget::default());
    pool.park(Arc::clone(&task));
    assert_eq!(scan(&pool, true), None);

    let (steal_id, stolen) = offer_steal(&pool, &[lease(1)]);
    let signature = content_index::Builder::default().build(&content, &Digest::of(&content), false, 4, &|| false);
    let signature = signature.unwrap();
    let result = |file, signature| {
        let (hits, members) = Default::default();
        StolenFileResult {
            file: FileOrdinal(file),
            hashes: None,
            reads: Default::default(),
            hits,
            archive: None,
            members,
            packed_programs: 0,
            signature,
        }
    };
    let results = vec![result(stolen[0], signature.encode()), result(stolen[1], Vec::new())];
    assert_eq!(pool.complete_steal(lease(1), steal_id, results, Duration::ZERO), 1);
    pool.submit(task);
    assert_eq!(std::iter::from_fn(|| scan(&pool, true)).count(), 399);
    assert_eq!(scanned.try_recv().unwrap().signatures, [(FileOrdinal(stolen[0]), signature)].into());
}

#[test]
fn each_file_gets_only_its_first_result() {
    let pool = pool();
    let mut scanned = submit(&pool, 1, 32);
    let (steal_id, files) = offer_steal(&pool, &[lease(1)]);
    assert_eq!(files, [28, 29, 30, 31]);
    assert_eq!(std::iter::from_fn(|| scan(&pool, false)).count(), 28, "a busy thread does not reclaim stolen files");
    assert_eq!(scan(&pool, true), Some((1, 28)));
    assert_eq!(complete_steal(&pool, steal_id + 1, &[29]), 0);
    // 28 was taken back, 30 is a duplicate, 5 was never stolen, and 31 has no result.
    assert_eq!(complete_steal(&pool, steal_id, &[28, 29, 30, 30, 5]), 2);
    assert!(scanned.try_recv().is_err() && pool.offer_steal(&[lease(1)]).is_none());
    assert_eq!(scan(&pool, true), Some((1, 31)));
    let mut completed: Vec<_> = scanned.try_recv().unwrap().results.iter().map(|result| result.file.0).collect();
    completed.sort_unstable();
    assert_eq!(completed, (0..32).collect::<Vec<_>>());
}

#[test]
fn stolen_files_are_reclaimed_before_newer_job_starts() {
    let pool = pool();
    let mut scanned = submit(&pool, 1, 2);
    assert_eq!(offer_steal(&pool, &[lease(1)]).1, [1]);
    let _newer = submit(&pool, 2, 2);
    assert_eq!([(); 3].map(|()| scan(&pool, false).unwrap()), [(1, 0), (1, 1), (2, 0)]);
    assert_eq!(scanned.try_recv().unwrap().results.len(), 2);
}

#[test]
fn steal_takes_an_eighth_of_remaining_work_from_newest_job() {
    let pool = pool();
    let _scanned = [submit(&pool, 1, 70), submit(&pool, 2, 10), submit(&pool, 3, 500)];
    let named = [lease(1), lease(2)];
    assert_eq!(offer_steal(&pool, &named).1, (0..10).collect::<Vec<_>>());
    assert_eq!(offer_steal(&pool, &named).1, (61..70).collect::<Vec<_>>());
}

#[test]
fn task_that_hashes_members_ends_early_with_a_bounded_result() {
    let pool = pool();
    let mut scanned = submit(&pool, 1, 10);
    let in_flight = [(); 3].map(|()| next_batch(&pool.queue.state.locked().tasks, false, ONE_FILE).unwrap());
    for (batch, members) in in_flight.into_iter().zip([MAX_MEMBER_HASHES - 1, 2, 1]) {
        let member_hashes = vec![types::ContentHashes::new(Digest::of(b"x")); members];
        let archive = ScannedArchive { member_hashes, ..ScannedArchive::default() };
        let (hits, rule_failures, archive) = (Vec::new(), Vec::new(), Some(Box::new(archive)));
        let outcome =
            FileOutcome::Scanned { bytes: FILE_BYTES, hashes: None, hits, rule_failures, archive, packed_programs: 0 };
        let Batch { task, pass, pass_targets, files, .. } = batch;
        task.record_results(pass, vec![FileResult { file: files[0], pass_targets, outcome }]);
    }
    let files: Vec<_> = scanned.try_recv().unwrap().results.iter().map(|result| result.file.0).collect();
    assert_eq!(files, [0, 2]);
}

#[test]
fn archive_is_retried_with_each_ruleset_if_a_rule_may_have_caused_its_problem() {
    let text = "rule r { condition: true }".to_owned();
    let artifact = rules::split(vec![RulesetSource { namespace: "n".to_owned(), text }]);
    let delta = Arc::new(AnalyzedRules::new(String::new(), None, artifact.digest(), rules::program(&artifact, None)));
    for (problem, targets_per_result) in [
        (ArchiveProblem::TimeLimit, vec![1, 1]),
        (ArchiveProblem::FindingsLimit, vec![1, 1]),
        (ArchiveProblem::ScanFailed, vec![1, 1]),
        (ArchiveProblem::Encrypted, vec![2]),
    ] {
        let pool = pool();
        let parts = vec![TargetRules { delta: Arc::clone(&delta), full: None, is_query: false }; 2];
        let mut scanned = submit_with_targets(&pool, 1, 1, parts);
        let take_batch = || next_batch(&pool.queue.state.locked().tasks, false, ONE_FILE);
        while let Some(Batch { task, pass, pass_targets, files, .. }) = take_batch() {
            let mut archive = Box::<ScannedArchive>::default();
            archive.report.add(Unopened { problem, member: Vec::new(), detail: String::new() });
            let (hits, rule_failures, archive) = (Vec::new(), Vec::new(), Some(archive));
            let outcome = FileOutcome::Scanned {
                bytes: FILE_BYTES,
                hashes: None,
                hits,
                rule_failures,
                archive,
                packed_programs: 0,
            };
            task.record_results(pass, vec![FileResult { file: files[0], pass_targets, outcome }]);
        }
        let results = scanned.try_recv().unwrap().results;
        let targets: Vec<_> = results.iter().map(|result| result.pass_targets.len()).collect();
        assert_eq!(targets, targets_per_result, "{problem}");
    }
}

/// Queues a task that hashes `files` objects. If the bucket is stalled, no download ends.
async fn submit_objects(pool: &Handle, index: u64, files: u32, is_stalled: bool) -> Arc<Task> {
    let wait_get_per_call = if is_stalled { Duration::from_secs(3600) } else { Duration::ZERO };
    let objects = ThrottledStore::new(InMemory::new(), ThrottleConfig { wait_get_per_call, ..Default::default() });
    let store = Store::with_backend("s3://bucket", Box::new(objects));
    store.put("file", vec![7; 1 << 20].into()).await.unwrap();
    let etag = store.entries().next().await.unwrap().unwrap().etag;
    let entry = FileEntry { key: b"file".to_vec(), size: FILE_BYTES, etag };
    let manifest = Arc::new(Manifest { files: vec![entry; files as usize], discriminator: 0 });
    let pass = Pass { pass_targets: Vec::new(), files: (0..files).map(FileOrdinal).collect() };
    let owner = TaskOwner {
        tenant: Tenant::default(),
        meter: Meter::default(),
        lease: Some(lease(index)),
        job: Some(lease(index)),
    };
    let files = SegmentFiles::new(Origin::Bucket(Bucket::new(Downloader::new(store))), manifest, None, FILE_BYTES);
    let (task, _) = Task::new(owner, files, Vec::new(), vec![pass], FindingsBudget::default());
    pool.submit(Arc::clone(&task));
    task
}

#[tokio::test]
async fn stalled_bucket_blocks_neither_other_jobs_nor_the_buffer() {
    let pool = pool();
    let stalled = submit_objects(&pool, 1, 20, true).await;
    assert_eq!(pool.queue.buffer.used() / FILE_BYTES, 5, "3/4 of the buffer hold 5 objects");
    assert_eq!(offer_steal(&pool, &[lease(1)]).1, [18, 19], "1/8 of the 15 that are not being downloaded");
    let healthy = submit_objects(&pool, 2, 20, false).await;

    while !healthy.is_done() {
        assert!(pool.queue.buffer.used() <= 8 * FILE_BYTES);
        let Next::Batch(batch) = pool.queue.next(false, ONE_FILE) else {
            tokio::task::yield_now().await;
            continue;
        };
        let Batch { task, pass, pass_targets, files, mut downloads, .. } = batch;
        assert_eq!(task.owner.lease, Some(lease(2)));
        let file = downloads.remove(&files[0]).unwrap().file.unwrap();
        assert_eq!(file.metadata().unwrap().len(), FILE_BYTES);
        task.record_results(pass, vec![FileResult { file: files[0], pass_targets, outcome: clean() }]);
    }
    assert_eq!(healthy.files.source.usage().unwrap().bytes(), 20 * FILE_BYTES, "each object is downloaded once");

    pool.cancel(&stalled);
    while pool.queue.buffer.used() > 0 {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn stolen_object_keeps_its_modification_time_and_version() {
    let pool = pool();
    let task = submit_objects(&pool, 1, 20, true).await;
    let (steal_id, files) = offer_steal(&pool, &[lease(1)]);
    let (file, modified_at) = (FileOrdinal(files[0]), Some(types::Timestamp(7)));
    let (hits, members, signature) = Default::default();
    let encoding = types::ContentEncoding::parse("br");
    let reads = crate::origin::ObjectReads { modified_at, version_ids: [Some("v1".to_owned())].into(), encoding };
    let result =
        StolenFileResult { file, hashes: None, reads, hits, archive: None, members, packed_programs: 0, signature };
    assert_eq!(task.files.object_reads(file).modified_at, None);
    assert_eq!(pool.complete_steal(lease(1), steal_id, vec![result], Duration::ZERO), 1);
    assert_eq!(task.files.object_reads(file).modified_at, modified_at);
    assert_eq!(task.files.object_reads(file).version_id().unwrap(), "v1");
    assert!(task.files.is_encoded(file));
}

#[tokio::test]
async fn requeued_object_is_downloaded_again() {
    let pool = pool();
    let task = submit_objects(&pool, 1, 8, false).await;
    let next = async || loop {
        match pool.queue.next(false, ONE_FILE) {
            Next::Batch(batch) => break batch,
            _ => tokio::task::yield_now().await,
        }
    };
    let first = next().await;
    task.requeue(first.pass, first.files.clone());
    drop(first);

    let mut scanned = Vec::new();
    while !task.is_done() {
        let batch = tokio::time::timeout(testkit::TIMEOUT, next()).await.unwrap();
        let Batch { pass, pass_targets, files, downloads, .. } = batch;
        assert!(downloads[&files[0]].file.is_ok());
        scanned.push(files[0].0);
        task.record_results(pass, vec![FileResult { file: files[0], pass_targets, outcome: clean() }]);
    }
    scanned.sort_unstable();
    assert_eq!(scanned, (0..8).collect::<Vec<_>>());
    assert_eq!((task.files.source.usage().unwrap().bytes(), pool.queue.buffer.used()), (9 * FILE_BYTES, 0));
}

#[test]
fn live_scan_overtakes_older_tasks_without_starving_them() {
    let pool = pool();
    let _results = [submit(&pool, 1, 4), submit(&pool, 2, 6)];
    let priority = pool.prioritize(lease(2));
    assert_eq!([(); 5].map(|()| scan(&pool, false).unwrap().0), [2, 2, 2, 1, 2]);
    drop(priority);
    assert_eq!(scan(&pool, false).unwrap().0, 1);
}

#[test]
fn corpora_take_turns_and_each_keeps_its_order() {
    let pool = pool();
    let _results = [submit(&pool, 1, 9), submit(&pool, 2, 9), submit(&pool, 3, 9)];
    let _jobs = [(1, 1), (2, 1), (3, 2)].map(|(job, corpus)| pool.register(lease(job), types::CorpusId(corpus), false));
    let scan_for_seconds = || {
        let (job, _) = scan(&pool, false).unwrap();
        let seconds = if job == 1 { 5 } else { 1 };
        pool.task_of(lease(job)).unwrap().owner.meter.add_scanner_time(Duration::from_secs(seconds));
        job
    };
    assert_eq!([(); 7].map(|()| scan_for_seconds()), [1, 3, 3, 3, 3, 1, 3]);
}

/// Returns a task with one oversized container.
fn container(index: u64) -> Arc<Task> {
    let entry = FileEntry { key: b"host.zip".to_vec(), size: 2 * FILE_BYTES, etag: String::new() };
    let manifest = Arc::new(Manifest { files: vec![entry], discriminator: 0 });
    let limits = ArchiveLimits { max_container_bytes: 1 << 30, ..ArchiveLimits::DEFAULT };
    let files = SegmentFiles::new(Origin::Directory(Source::open("file:///").unwrap()), manifest, None, FILE_BYTES);
    let files = SegmentFiles { unpack: Some(Unpack::new(limits, FILE_BYTES, Arc::default())), ..files };
    let job = Some(lease(index));
    let owner = TaskOwner { tenant: Tenant::default(), meter: Meter::default(), lease: job, job };
    let pass = Pass { pass_targets: Vec::new(), files: vec![FileOrdinal(0)] };
    Task::new(owner, files, Vec::new(), vec![pass], FindingsBudget::default()).0
}

#[tokio::test]
async fn large_object_keeps_its_stored_hashes_only_with_a_strong_etag() {
    let file = FileOrdinal(0);
    let store = Store::with_backend("s3://bucket", Box::new(InMemory::new()));
    let mut files = SegmentFiles::clone(&container(1).files);
    files.source = Origin::Bucket(Bucket::new(Downloader::new(store)));
    files.with_all_hashes.insert(file);
    files.unpack.as_mut().unwrap().limits.scan_large_files = true;
    for (etag, is_kept) in [("\"abc\"", true), ("W/\"abc\"", false), ("modified 1000000 2097152", false)] {
        let entry = FileEntry { etag: etag.to_owned(), ..files.manifest.files[0].clone() };
        files.manifest = Arc::new(Manifest { files: vec![entry], discriminator: 0 });
        assert_eq!(files.keeps_stored_hashes(file), is_kept, "{etag}");
    }
}

#[test]
fn large_file_keeps_its_stored_hashes_only_if_a_change_would_be_noticed() {
    let file = FileOrdinal(0);
    let mut files = SegmentFiles::clone(&container(1).files);
    files.with_all_hashes.insert(file);
    files.ctimes = Some(Arc::new([5_i64].into_iter().collect()));
    assert!(!files.keeps_stored_hashes(file), "the corpus does not scan large files");

    files.unpack.as_mut().unwrap().limits.scan_large_files = true;
    assert!(files.keeps_stored_hashes(file));
    assert!(!SegmentFiles { ctimes: None, ..files.clone() }.keeps_stored_hashes(file));
    assert!(!SegmentFiles { max_file_bytes: 2 * FILE_BYTES, ..files.clone() }.keeps_stored_hashes(file));
    let distrusted = [
        (5, CtimeAge::Recent),
        (1_000_000_000, CtimeAge::SameTick),
        (1_000_000_000, CtimeAge::Settled),
        (0, CtimeAge::Settled),
    ];
    for (ns, age) in distrusted {
        let ctimes = Some(Arc::new(Ctimes::listed(vec![Ctime { ns, age, ..Ctime::default() }])));
        assert!(!SegmentFiles { ctimes, ..files.clone() }.keeps_stored_hashes(file), "{ns} ns, {age:?}");
    }
    files.with_all_hashes.clear();
    assert!(!files.keeps_stored_hashes(file));
}

#[test]
fn second_spare_scanner_takes_one_container_of_each_corpus_that_has_none_running() {
    let pool = pool();
    let _jobs = [1, 2, 3, 4].map(|job| pool.register(lease(job), types::CorpusId(u32::from(job > 2)), false));
    for job in 1..=4 {
        pool.submit(container(job));
    }
    let running = pool.queue.state.locked().take_batch(true, ONE_FILE).unwrap();
    assert_eq!(running.task.owner.job, Some(lease(1)));
    let next = || Some(pool.queue.state.locked().take_container_batch(ONE_FILE)?.task.owner.job?.index);
    assert_eq!([next(), next()], [Some(3), None]);
}

#[test]
fn only_the_first_container_of_another_corpus_gets_the_spare_memory() {
    let pool = pool();
    let _jobs = [1, 2, 3, 4].map(|job| pool.register(lease(job), types::CorpusId(u32::from(job > 2)), false));
    let reserve = |job| {
        let task = container(job);
        pool.park(Arc::clone(&task));
        let permit = pool.reserve_memory(&task, types::SegmentDescriptor::MAX_SCALE).now_or_never()?;
        pool.submit(task);
        Some(permit)
    };
    let _running = reserve(1).unwrap();
    assert!(reserve(2).is_none());
    assert!(reserve(3).is_some());
    assert!(reserve(4).is_none());
}

#[test]
fn spare_scanner_serves_other_corpora_and_leaves_containers() {
    let pool = pool();
    pool.submit(container(1));
    pool.submit(container(2));
    let _results = [3, 4, 5].map(|job| submit(&pool, job, 1));
    let _jobs = [1, 2, 3, 4, 5].map(|job| pool.register(lease(job), types::CorpusId(u32::from(job == 4)), false));
    let _live = [2, 5].map(|job| pool.prioritize(lease(job)));
    let next = || Some(pool.queue.state.locked().take_spare_batch(true, ONE_FILE)?.task.owner.job?.index);
    assert_eq!([(); 3].map(|()| next()), [Some(5), Some(4), None]);
}
