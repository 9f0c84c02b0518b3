//! Tests how scans share the temporary directory. The tests act as the scanner threads.

use std::sync::Arc;

use corpus::{FileEntry, Manifest, Source};
use download::{Buffer, Downloader, TempSpace};
use futures::{FutureExt as _, StreamExt as _};
use object_store::memory::InMemory;
use scanner::wire::{ScanOutcome, Unpack, Unpacked};
use store::Store;
use testkit::asynchronous::eventually;
use tokio::runtime::Handle;
use types::{ArchiveLimits, ArchiveProblem, LeaseId, Tenant, Unopened};

use super::{Batch, Task, TaskOwner, TempAccess, temp_space::SpaceRetry};
use crate::{
    origin::{Bucket, Origin},
    pool::{FindingsBudget, Meter, Queue, SegmentFiles, plan::Pass},
};

struct Fixture {
    queue: Arc<Queue>,
    space: TempSpace,
    task: Arc<Task>,
}

fn unpack() -> Unpack {
    let limits = ArchiveLimits { max_container_bytes: 1 << 30, ..ArchiveLimits::DEFAULT };
    Unpack::new(limits, 100, Arc::default())
}

fn lack_of_space() -> ScanOutcome {
    let mut unpacked = Unpacked::default();
    unpacked.report.add(Unopened {
        problem: ArchiveProblem::TemporarySpace,
        member: Vec::new(),
        detail: String::new(),
    });
    ScanOutcome::Scanned {
        size: 0,
        hashes: None,
        hits: Vec::new(),
        rule_failures: Vec::new(),
        unpacked: Some(Box::new(unpacked)),
        output: Default::default(),
        signature: Default::default(),
        cacheable: Default::default(),
        packed_programs: 0,
    }
}

impl Fixture {
    fn new(source: Origin, space: TempSpace, files: Vec<FileEntry>) -> Self {
        let files = SegmentFiles {
            unpack: Some(unpack()),
            temp_access: Some(TempAccess { space: space.clone(), runtime: Handle::current() }),
            ..SegmentFiles::new(source, Arc::new(Manifest { files, discriminator: 0 }), None, 100)
        };
        let pass = Pass { pass_targets: Vec::new(), files: files.ordinals().collect() };
        let lease = Some(LeaseId { index: 1, slot: 0 });
        let owner = TaskOwner { tenant: Tenant::default(), meter: Meter::default(), lease, job: lease };
        let (task, _) = Task::new(owner, files, Vec::new(), vec![pass], FindingsBudget::default());
        Self { queue: Arc::new(Queue::new(Buffer::new(16 << 20))), space, task }
    }

    fn directory(files: usize) -> Self {
        let entry = FileEntry { key: b"file".to_vec(), size: 1000, etag: String::new() };
        Self::new(Origin::Directory(Source::open("file:///").unwrap()), TempSpace::default(), vec![entry; files])
    }

    fn try_take(&self) -> Option<Batch> {
        self.task.start_downloads(&self.queue);
        self.task.take_batch(1)
    }

    async fn take(&self, file: u32) -> Batch {
        let batch = eventually("a file is ready", async || self.try_take()).await;
        assert_eq!(batch.files[0].0, file);
        batch
    }

    /// Ends a scan that lacked space, and requeues its file.
    #[track_caller]
    fn fail(&self, batch: Batch, expected: SpaceRetry) {
        let file = batch.files[0];
        assert_eq!(batch.space.of(file).retry_after(&lack_of_space()), Some(expected));
        self.task.retry_with_space(batch.pass, file, expected);
        drop(batch);
        self.task.start_downloads(&self.queue);
    }

    async fn until_space_is_claimed(&self) {
        eventually("a file claims all space", async || self.space.try_share().is_none().then_some(())).await;
    }
}

fn may_spill(batch: &Batch) -> bool {
    batch.space.of(batch.files[0]).restrict(unpack()).min_free_bytes < u64::MAX
}

fn is_final(batch: &Batch) -> bool {
    batch.space.of(batch.files[0]).retry_after(&lack_of_space()).is_none()
}

#[tokio::test]
async fn container_is_retried_alone_while_other_files_continue_without_space() {
    let fixture = Fixture::directory(4);
    let failing = fixture.take(0).await;
    let running = fixture.take(1).await;
    assert!(may_spill(&failing) && may_spill(&running));
    fixture.fail(failing, SpaceRetry::Alone);
    fixture.until_space_is_claimed().await;

    let denied = [fixture.take(2).await, fixture.take(3).await];
    assert!(!denied.iter().any(may_spill) && fixture.try_take().is_none());
    drop(running);
    let alone = fixture.take(0).await;
    assert!(may_spill(&alone) && is_final(&alone));

    // Otherwise one large container would make all later ones run one at a time.
    for batch in denied {
        fixture.fail(batch, SpaceRetry::Shared);
    }
    assert!(fixture.try_take().is_none());
    drop(alone);
    let take_any = async || fixture.try_take();
    let together = [eventually("one has a share", take_any).await, eventually("both have one", take_any).await];
    assert!(together.iter().all(|batch| may_spill(batch) && !is_final(batch)));
}

#[tokio::test]
async fn cancelled_task_holds_no_space_although_its_scans_never_end() {
    let fixture = Fixture::directory(2);
    let failing = fixture.take(0).await;
    let _blocked = fixture.take(1).await;
    fixture.fail(failing, SpaceRetry::Alone);
    fixture.until_space_is_claimed().await;
    fixture.task.cancel();
    eventually("all space is free", async || fixture.space.reserve_all().now_or_never()).await;
}

#[tokio::test]
async fn downloaded_container_releases_its_copy_before_it_waits() {
    let store = Store::with_backend("s3://bucket", Box::new(InMemory::new()));
    store.put("file", b"PK\x03\x04".repeat(250).into()).await.unwrap();
    let etag = store.entries().next().await.unwrap().unwrap().etag;
    let entry = FileEntry { key: b"file".to_vec(), size: 1000, etag };
    let bucket = Bucket::new(Downloader::new(store));
    let space = bucket.temp_space().clone();
    let fixture = Fixture::new(Origin::Bucket(bucket), space, vec![entry]);

    let first = fixture.take(0).await;
    assert!(fixture.space.reserve_all().now_or_never().is_none());
    fixture.fail(first, SpaceRetry::Alone);
    let alone = fixture.take(0).await;
    assert!(is_final(&alone) && fixture.space.try_share().is_none());
    assert_eq!(alone.downloads[&alone.files[0]].file.as_ref().unwrap().metadata().unwrap().len(), 1000);
}
