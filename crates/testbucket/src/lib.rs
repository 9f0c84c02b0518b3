//! A bucket for tests that counts requests, and can hold them until several are in flight.
//!
//! Holding requests shows that code overlaps them, without measuring any time. [`s3`] has a server with faults.

pub mod s3;

use std::{fmt, sync::Arc};

use futures::stream::BoxStream;
use object_store::{
    CopyOptions, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore, PutMultipartOptions,
    PutOptions, PutPayload, PutResult, Result, local::LocalFileSystem, memory::InMemory, path::Path,
};
use store::Store;
use tokio::{sync::watch, time::timeout};

/// A handle to the bucket. Clones share the counts.
#[derive(Clone, Debug)]
pub struct Bucket {
    objects: Arc<dyn ObjectStore>,
    reads: Gate,
    writes: Gate,
}

/// Counts and holds the requests of one kind.
#[derive(Clone, Debug, Default)]
struct Gate(watch::Sender<Requests>);

#[derive(Debug, Default)]
struct Requests {
    started: usize,
    /// The value that `started` must reach before any further request completes.
    held_until: usize,
}

impl Bucket {
    /// Serves the files in `dir`, which is created if it is missing.
    pub fn new(dir: &std::path::Path) -> Self {
        std::fs::create_dir_all(dir).expect("the directory can be created");
        let objects = LocalFileSystem::new_with_prefix(dir).expect("the directory exists");
        Self { objects: Arc::new(objects), reads: Gate::default(), writes: Gate::default() }
    }

    /// Returns an empty bucket that keeps its objects in memory.
    pub fn in_memory() -> Self {
        Self { objects: Arc::new(InMemory::new()), reads: Gate::default(), writes: Gate::default() }
    }

    /// Returns a store that is backed by this bucket.
    pub fn store(&self) -> Store {
        Store::with_backend("s3://bucket", Box::new(self.clone()))
    }

    /// Returns the number of GET and HEAD requests so far.
    pub fn reads(&self) -> usize {
        self.reads.0.borrow().started
    }

    /// Holds the next `count` reads until all of them have started. They panic if that takes [`testkit::TIMEOUT`].
    pub fn expect_concurrent_reads(&self, count: usize) {
        self.reads.hold(count);
    }

    /// Like [`Bucket::expect_concurrent_reads`], but for PUT requests.
    pub fn expect_concurrent_writes(&self, count: usize) {
        self.writes.hold(count);
    }
}

impl Gate {
    fn hold(&self, count: usize) {
        self.0.send_modify(|requests| requests.held_until = requests.started + count);
    }

    async fn pass(&self) {
        self.0.send_modify(|requests| requests.started += 1);
        let mut requests = self.0.subscribe();
        let released = timeout(testkit::TIMEOUT, requests.wait_for(|it| it.started >= it.held_until));
        assert!(released.await.is_ok(), "too few concurrent requests: {:?}", *self.0.borrow());
    }
}

impl fmt::Display for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("test bucket")
    }
}

#[tonic::async_trait]
impl ObjectStore for Bucket {
    async fn get_opts(&self, location: &Path, options: GetOptions) -> Result<GetResult> {
        self.reads.pass().await;
        self.objects.get_opts(location, options).await
    }

    async fn put_opts(&self, location: &Path, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
        self.writes.pass().await;
        self.objects.put_opts(location, payload, options).await
    }

    async fn put_multipart_opts(&self, key: &Path, options: PutMultipartOptions) -> Result<Box<dyn MultipartUpload>> {
        self.objects.put_multipart_opts(key, options).await
    }

    fn delete_stream(&self, locations: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        self.objects.delete_stream(locations)
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.objects.list(prefix)
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.objects.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.objects.copy_opts(from, to, options).await
    }
}
