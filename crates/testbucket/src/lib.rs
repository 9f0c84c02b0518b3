//! A bucket for tests that counts reads, and can hold them until several are in flight.
//!
//! Holding reads shows that code overlaps its requests, without measuring any time. The objects are files in a
//! directory.

use std::{fmt, sync::Arc};

use futures::stream::BoxStream;
use object_store::{
    CopyOptions, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore, PutMultipartOptions,
    PutOptions, PutPayload, PutResult, Result, local::LocalFileSystem, path::Path,
};
use store::Store;
use tokio::{sync::watch, time::timeout};

/// A handle to the bucket. Clones share the counts.
#[derive(Clone, Debug)]
pub struct Bucket {
    objects: Arc<LocalFileSystem>,
    reads: watch::Sender<Reads>,
}

#[derive(Debug, Default)]
struct Reads {
    started: usize,
    /// The value that `started` must reach before any further read completes.
    held_until: usize,
}

impl Bucket {
    /// Serves the files in `dir`, which is created if it is missing.
    pub fn new(dir: &std::path::Path) -> Self {
        std::fs::create_dir_all(dir).expect("the directory can be created");
        let objects = LocalFileSystem::new_with_prefix(dir).expect("the directory exists");
        Self { objects: Arc::new(objects), reads: watch::Sender::default() }
    }

    /// Returns a store that is backed by this bucket.
    pub fn store(&self) -> Store {
        Store::with_backend("s3://bucket", Box::new(self.clone()))
    }

    /// Returns the number of GET and HEAD requests so far.
    pub fn reads(&self) -> usize {
        self.reads.borrow().started
    }

    /// Holds the next `count` reads until all of them have started. They panic if that takes [`testkit::TIMEOUT`].
    pub fn expect_concurrent_reads(&self, count: usize) {
        self.reads.send_modify(|reads| reads.held_until = reads.started + count);
    }

    async fn start_read(&self) {
        self.reads.send_modify(|reads| reads.started += 1);
        let mut reads = self.reads.subscribe();
        let released = timeout(testkit::TIMEOUT, reads.wait_for(|reads| reads.started >= reads.held_until));
        assert!(released.await.is_ok(), "too few concurrent reads: {:?}", *self.reads.borrow());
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
        self.start_read().await;
        self.objects.get_opts(location, options).await
    }

    async fn put_opts(&self, location: &Path, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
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
