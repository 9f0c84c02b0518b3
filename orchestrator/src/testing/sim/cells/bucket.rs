//! Simulated object storage. Latency and modification times use the virtual clock.
//!
//! Production code accesses the storage through a [`Store`]. Simulated workers and the checks access it directly.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, Mutex},
    time::{Duration, UNIX_EPOCH},
};

use bytes::Bytes;
use futures::{
    FutureExt as _, StreamExt as _, TryStreamExt as _,
    stream::{self, BoxStream},
};
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, GetResultPayload, ListResult, MultipartUpload, ObjectMeta, ObjectStore,
    PutMode, PutMultipartOptions, PutOptions, PutPayload, PutResult, Result, path::Path,
};
use openraft::async_runtime::AsyncRuntime as _;
use store::{Store, keys};
use testkit::Rng;
use types::{Lock as _, Timestamp};

use crate::testing::sim::{cluster::wall_clock, runtime::Runtime};

#[derive(Clone, Debug)]
pub(super) struct Bucket(Arc<Mutex<Contents>>);

#[derive(Debug)]
struct Contents {
    objects: BTreeMap<String, Object>,
    writes: u64,
    rng: Rng,
}

#[derive(Clone, Debug)]
struct Object {
    bytes: Bytes,
    written_at: Timestamp,
    etag: String,
}

impl Object {
    fn meta(&self, key: &str) -> ObjectMeta {
        ObjectMeta {
            location: Path::parse(key).unwrap(),
            last_modified: (UNIX_EPOCH + Duration::from_millis(self.written_at.0)).into(),
            size: self.bytes.len() as u64,
            e_tag: Some(self.etag.clone()),
            version: None,
        }
    }
}

impl Bucket {
    pub(super) fn new(rng: Rng) -> Self {
        Self(Arc::new(Mutex::new(Contents { objects: BTreeMap::new(), writes: 0, rng })))
    }

    pub(super) fn open(&self, name: &str) -> Store {
        Store::with_backend(&format!("s3://{name}"), Box::new(self.clone()))
    }

    pub(super) fn read(&self, key: &str) -> Option<Bytes> {
        self.object(key).map(|object| object.bytes)
    }

    pub(super) fn write(&self, key: &str, bytes: Bytes) {
        let mut contents = self.0.locked();
        contents.writes += 1;
        let object = Object { bytes, written_at: wall_clock(), etag: contents.writes.to_string() };
        contents.objects.insert(key.to_owned(), object);
    }

    fn object(&self, key: &str) -> Option<Object> {
        self.0.locked().objects.get(key).cloned()
    }

    /// Simulates the latency of one request or response.
    async fn delay(&self) {
        let time = {
            let rng = &mut self.0.locked().rng;
            if rng.one_in(200) { rng.millis(20, 300) } else { rng.millis(0, 3) }
        };
        Runtime::sleep(time).await;
    }

    /// Writes an object if the precondition in `mode` holds.
    ///
    /// # Panics
    /// Panics on overwriting an immutable object. Only tenant moves write such objects through a [`Store`].
    fn write_if(&self, key: &str, bytes: Bytes, mode: &PutMode) -> Result<PutResult> {
        let etag = || self.object(key).map(|object| object.etag);
        let (path, source) = (key.to_owned(), "the precondition failed".into());
        match (mode, etag()) {
            (PutMode::Create, Some(_)) => return Err(Error::AlreadyExists { path, source }),
            (PutMode::Update(version), etag) if version.e_tag != etag => {
                return Err(Error::Precondition { path, source });
            }
            (_, etag) => assert!(etag.is_none() || !is_immutable(key), "invariant 6: a move overwrote {key}"),
        }
        self.write(key, bytes);
        Ok(PutResult { e_tag: etag(), version: None, extensions: Default::default() })
    }
}

fn is_immutable(key: &str) -> bool {
    let is_manifest = keys::parse_manifest(key).is_some_and(|digest| keys::manifest(&digest) == key);
    is_manifest || keys::parse_ruleset(key).is_some() || keys::Attempt::parse(key).is_some()
}

fn unsupported() -> Error {
    Error::NotSupported { source: "the simulated bucket lacks this operation".into() }
}

impl fmt::Display for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("simulated bucket")
    }
}

#[tonic::async_trait]
impl ObjectStore for Bucket {
    async fn put_opts(&self, location: &Path, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
        self.delay().await;
        let result = self.write_if(location.as_ref(), payload.into(), &options.mode);
        self.delay().await;
        result
    }

    async fn get_opts(&self, location: &Path, options: GetOptions) -> Result<GetResult> {
        if options.range.is_some() {
            return Err(unsupported());
        }
        self.delay().await;
        let object = self.object(location.as_ref());
        self.delay().await;
        let object =
            object.ok_or_else(|| Error::NotFound { path: location.to_string(), source: "no such key".into() })?;
        let meta = object.meta(location.as_ref());
        options.check_preconditions(&meta)?;
        let (range, payload) = (0..meta.size, GetResultPayload::Stream(stream::iter([Ok(object.bytes)]).boxed()));
        Ok(GetResult { payload, meta, range, attributes: Default::default(), extensions: Default::default() })
    }

    fn delete_stream(&self, locations: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        let bucket = self.clone();
        let delete = move |location: Path| {
            let bucket = bucket.clone();
            async move {
                bucket.delay().await;
                bucket.0.locked().objects.remove(location.as_ref());
                Ok(location)
            }
        };
        locations.and_then(delete).boxed()
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        let (bucket, prefix) = (self.clone(), prefix.map(|prefix| format!("{prefix}/")).unwrap_or_default());
        let listing = async move {
            bucket.delay().await;
            let contents = bucket.0.locked();
            let objects = contents.objects.range(prefix.clone()..).take_while(|(key, _)| key.starts_with(&prefix));
            stream::iter(objects.map(|(key, object)| Ok(object.meta(key))).collect::<Vec<_>>())
        };
        listing.flatten_stream().boxed()
    }

    async fn put_multipart_opts(&self, _: &Path, _: PutMultipartOptions) -> Result<Box<dyn MultipartUpload>> {
        Err(unsupported())
    }

    async fn list_with_delimiter(&self, _: Option<&Path>) -> Result<ListResult> {
        Err(unsupported())
    }

    async fn copy_opts(&self, _: &Path, _: &Path, _: CopyOptions) -> Result<()> {
        Err(unsupported())
    }
}
