//! An in-memory store for tests, which holds requests back until enough of them are in flight at once.

use std::{fmt, sync::Arc, time::Duration};

use futures::stream::BoxStream;
use object_store::{
    CopyOptions, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore, PutMultipartOptions,
    PutOptions, PutPayload, PutResult, Result, memory::InMemory, path::Path,
};
use store::Store;
use tokio::{sync::watch, time::timeout};

const TIMEOUT: Duration = Duration::from_secs(30);

/// The number of further requests that must arrive before any of them is answered.
#[derive(Debug, Default)]
pub(crate) struct Gate(watch::Sender<usize>);

impl Gate {
    /// Makes the test fail unless the next `requests` requests are concurrent.
    pub(crate) fn expect_concurrent(&self, requests: usize) {
        self.0.send_replace(requests);
    }

    async fn pass(&self) {
        self.0.send_modify(|missing| *missing = missing.saturating_sub(1));
        let mut missing = self.0.subscribe();
        let is_open = timeout(TIMEOUT, missing.wait_for(|missing| *missing == 0)).await.is_ok();
        assert!(is_open, "too few requests are concurrent");
    }
}

#[derive(Debug, Default)]
pub(crate) struct Gates {
    pub(crate) reads: Gate,
    pub(crate) writes: Gate,
}

/// Returns an empty store whose gates are open.
pub(crate) fn open() -> (Store, Arc<Gates>) {
    let gates = Arc::new(Gates::default());
    let backend = Backend { objects: InMemory::new(), gates: Arc::clone(&gates) };
    (Store::with_backend("s3://gated", Box::new(backend)), gates)
}

#[derive(Debug)]
struct Backend {
    objects: InMemory,
    gates: Arc<Gates>,
}

impl fmt::Display for Backend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("gated store")
    }
}

#[tonic::async_trait]
impl ObjectStore for Backend {
    async fn put_opts(&self, path: &Path, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
        self.gates.writes.pass().await;
        self.objects.put_opts(path, payload, options).await
    }

    async fn put_multipart_opts(&self, path: &Path, options: PutMultipartOptions) -> Result<Box<dyn MultipartUpload>> {
        self.objects.put_multipart_opts(path, options).await
    }

    async fn get_opts(&self, path: &Path, options: GetOptions) -> Result<GetResult> {
        self.gates.reads.pass().await;
        self.objects.get_opts(path, options).await
    }

    fn delete_stream(&self, paths: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        self.objects.delete_stream(paths)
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
