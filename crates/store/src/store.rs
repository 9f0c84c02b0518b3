//! Opens a store by URL, and reads and writes objects.

use std::{env, io, ops::Range, path::PathBuf, sync::Arc};

use bytes::Bytes;
use object_store::{
    ObjectStore, ObjectStoreExt as _, ObjectStoreScheme, PutPayload,
    aws::{AmazonS3ConfigKey, AwsCredentialProvider},
    list::PaginatedListStore,
    local::LocalFileSystem,
    path::{self, Path},
    prefix::PrefixStore,
};
use tokio::sync::OnceCell;
use url::Url;

use crate::{
    Error, clouds,
    conditional_write_probe::EtagForm,
    durable::{self, DurableDirs},
    key_escaping,
    lifecycle::LifecycleClient,
    list::Pager,
    marker::{CachedCheck, Marker},
    resume, s3_config,
};

/// A handle to a directory or bucket. Clones are cheap and share connections.
#[derive(Clone, Debug)]
pub struct Store {
    pub(crate) inner: Arc<Inner>,
    /// Whether to test for conditional write support before the first write. See
    /// [`Store::requiring_conditional_writes`].
    pub(crate) probes_before_write: bool,
    /// The object that must exist to show that the storage is mounted. See [`Store::requiring_marker`].
    pub(crate) marker: Option<Arc<Marker>>,
}

#[derive(Debug)]
pub(crate) struct Inner {
    pub(crate) url: String,
    pub(crate) objects: Box<dyn ObjectStore>,
    /// Tracks which local directories have been synced to disk. Set for `file://` stores only.
    pub(crate) dirs: Option<Arc<DurableDirs>>,
    /// The server's endpoint, if one is configured.
    pub(crate) server: Option<String>,
    /// Lists single pages. Set for buckets only.
    pub(crate) pager: Option<Pager>,
    /// Set for S3 only.
    pub(crate) lifecycle: Option<LifecycleClient>,
    /// Set once the conditional write probe has passed.
    pub(crate) probe_passed: OnceCell<EtagForm>,
    /// Caches a successful credential check. While the cache is valid, an access-denied error on a read is assumed to
    /// affect only that object, not the whole store.
    pub(crate) has_access: CachedCheck,
}

impl Store {
    /// Opens a bucket, or a directory given as `file:///absolute/path`. A missing directory is created.
    ///
    /// Returns [`Error::Url`] for an invalid or unsupported URL, and [`Error::Open`] if the directory or client cannot
    /// be created.
    ///
    /// Blocks briefly on the local disk, so call it during startup.
    pub fn open(url: &str) -> Result<Self, Error> {
        Self::open_with(url, env_pairs())
    }

    /// Like [`Store::open`], but does not create a missing directory, which may be on a volume that is not mounted.
    pub fn open_existing(url: &str) -> Result<Self, Error> {
        Self::open_inner(url, env_pairs(), false)
    }

    /// Opens a store that is configured by prefixed environment variables, such as `{prefix}AWS_ACCESS_KEY_ID`.
    ///
    /// If no variable has the prefix, this is the same as [`Store::open`]. Otherwise unprefixed variables are ignored,
    /// except that the store falls back to the process's workload identity if it is given no access keys.
    pub fn open_with_env_prefix(url: &str, prefix: &str) -> Result<Self, Error> {
        Self::open_with(url, select_prefixed(env_pairs(), prefix))
    }

    fn open_with(url: &str, options: Vec<(String, String)>) -> Result<Self, Error> {
        Self::open_inner(url, options, true)
    }

    fn open_inner(url: &str, options: Vec<(String, String)>, create: bool) -> Result<Self, Error> {
        let invalid = |reason: String| Error::Url { url: url.to_owned(), reason };
        if url.starts_with('/') {
            return Err(invalid(format!("expected a URL, such as file://{url}")));
        }
        let parsed = Url::parse(url).map_err(|error| invalid(error.to_string()))?;
        let inner = match parsed.scheme() {
            "file" => open_local(url, &parsed, create)?,
            _ => open_remote(url, &parsed, options, None)?,
        };
        Ok(Self::from_inner(inner))
    }

    pub(crate) fn from_inner(inner: Inner) -> Self {
        Self { inner: Arc::new(inner), probes_before_write: false, marker: None }
    }

    /// Returns the URL that the store was opened with.
    pub fn url(&self) -> &str {
        &self.inner.url
    }

    /// Returns whether this is Azure Blob Storage, which needs some special handling.
    pub(crate) fn is_azure(&self) -> bool {
        let scheme = Url::parse(self.url()).ok().and_then(|url| ObjectStoreScheme::parse(&url).ok());
        matches!(scheme, Some((ObjectStoreScheme::MicrosoftAzure, _)))
    }

    /// Returns the key prefix of `url` within this store, or `None` if it is outside the store.
    ///
    /// For example, `s3://bucket/a%2Db/in` has the prefix `in/` in `s3://bucket/a-b`.
    pub fn prefix_of(&self, url: &str) -> Option<String> {
        let split_url = |url: &str| {
            let url = Url::parse(url).ok()?;
            let (_, path) = ObjectStoreScheme::parse(&url).ok()?;
            // In an Azure URL, the user name is the container.
            Some(((url.scheme().to_owned(), url.username().to_owned(), url.host_str().map(str::to_owned)), path))
        };
        let ((bucket, root), (other, path)) = (split_url(self.url())?, split_url(url)?);
        let below = path.prefix_match(&root).filter(|_| bucket == other)?;
        Some(below.map(|part| format!("{}/", part.as_ref())).collect())
    }

    /// Writes a whole object atomically, replacing any existing one.
    ///
    /// The object is durable when this returns. On a local disk, the file and all its ancestor directories are synced,
    /// which usually costs 2 fsyncs on tokio's blocking pool.
    pub async fn put(&self, key: &str, bytes: Bytes) -> Result<(), Error> {
        self.put_with_version(key, bytes).await.map(drop)
    }

    /// Like [`Store::put`], but returns the ID of the new version if the server sent one. See [`Store::keeps_version`].
    pub async fn put_with_version(&self, key: &str, bytes: Bytes) -> Result<Option<String>, Error> {
        self.repeat_if_local(|| Box::pin(self.try_put(key, bytes.clone()))).await
    }

    async fn try_put(&self, key: &str, bytes: Bytes) -> Result<Option<String>, Error> {
        let to_error = |source| Error::Put { key: key.to_owned(), source: Box::new(source) };
        let path = parse_key(key).map_err(to_error)?;
        self.ensure_marker().await?;
        if self.probes_before_write {
            self.ensure_conditional_writes().await?;
        }
        let version = self.inner.objects.put(&path, PutPayload::from_bytes(bytes)).await.map_err(to_error)?.version;
        self.sync_ancestors(&path).await?;
        Ok(crate::version::distinct_id(version))
    }

    /// Returns the path of an object in a local store, whether or not the object exists. Returns `None` for a remote
    /// store or an invalid key.
    pub fn local_path(&self, key: &str) -> Option<PathBuf> {
        let dirs = self.inner.dirs.as_ref()?;
        let path = parse_key(key).ok()?;
        Some(dirs.root().join(path.as_ref()))
    }

    /// Returns the root directory of a local store.
    pub fn local_root(&self) -> Option<PathBuf> {
        Some(self.inner.dirs.as_ref()?.root().to_owned())
    }

    /// Syncs the ancestor directories of a local object. This is the last step of every write.
    pub(crate) async fn sync_ancestors(&self, path: &Path) -> Result<(), Error> {
        let Some(dirs) = self.inner.dirs.clone() else { return Ok(()) };
        // The volume may have been unmounted during the write.
        self.ensure_marker().await?;
        let key = path.to_string();
        let synced = tokio::task::spawn_blocking(move || dirs.sync_ancestors(&key)).await;
        let to_error = |source| Error::Put { key: path.to_string(), source: Box::new(local_error(source)) };
        synced.map_err(io::Error::other).flatten().map_err(to_error)
    }

    /// Reads a byte range of an object. Returns fewer bytes if the object ends within the range.
    pub async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, Error> {
        self.repeat_if_local(|| Box::pin(self.try_get_range(key, range.clone()))).await
    }

    async fn try_get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, Error> {
        let path = parse_key(key).map_err(|source| Error::Get { key: key.to_owned(), source: Box::new(source) })?;
        match self.inner.objects.get_range(&path, range).await {
            Ok(bytes) => Ok(bytes),
            Err(object_store::Error::NotFound { .. }) => {
                self.ensure_marker().await.and(Err(Error::NotFound { key: key.to_owned() }))
            }
            Err(source) => Err(Error::Get { key: key.to_owned(), source: Box::new(source) }),
        }
    }

    /// Reads the first `max_bytes` of an object, which must be at least 1, and returns them with the object's size.
    /// Takes one request. Returns `None` if the object does not exist.
    pub async fn get_start(&self, key: &str, max_bytes: u64) -> Result<Option<(Bytes, u64)>, Error> {
        self.repeat_if_local(|| Box::pin(self.try_get_start(key, max_bytes))).await
    }

    async fn try_get_start(&self, key: &str, max_bytes: u64) -> Result<Option<(Bytes, u64)>, Error> {
        let to_error = |source| Error::Get { key: key.to_owned(), source: Box::new(source) };
        let path = parse_key(key).map_err(to_error)?;
        let options = object_store::GetOptions { range: Some((0..max_bytes).into()), ..Default::default() };
        match self.inner.objects.get_opts(&path, options).await {
            Ok(found) => {
                let size = found.meta.size;
                Ok(Some((found.bytes().await.map_err(to_error)?, size)))
            }
            Err(object_store::Error::NotFound { .. }) => self.ensure_marker().await.map(|()| None),
            Err(source) => {
                // An empty object has no valid range.
                let may_be_empty = self.is_local() || crate::error::code(&source).as_deref() == Some("InvalidRange");
                if may_be_empty && matches!(self.size(key).await, Ok(Some(0))) {
                    return Ok(Some((Bytes::new(), 0)));
                }
                Err(to_error(source))
            }
        }
    }

    /// Returns an object's size in bytes, or `None` if it does not exist.
    pub async fn size(&self, key: &str) -> Result<Option<u64>, Error> {
        self.repeat_if_local(|| Box::pin(self.try_size(key))).await
    }

    async fn try_size(&self, key: &str) -> Result<Option<u64>, Error> {
        let to_error = |source| Error::Get { key: key.to_owned(), source: Box::new(source) };
        let path = parse_key(key).map_err(to_error)?;
        match self.inner.objects.head(&path).await {
            Ok(found) => Ok(Some(found.size)),
            Err(object_store::Error::NotFound { .. }) => self.ensure_marker().await.map(|()| None),
            Err(source) => Err(to_error(source)),
        }
    }

    /// Reads a whole object. Returns [`Error::NotFound`] if it does not exist.
    pub async fn get(&self, key: &str) -> Result<Bytes, Error> {
        self.get_optional(key).await?.ok_or_else(|| Error::NotFound { key: key.to_owned() })
    }

    /// Like [`Store::get`], but returns `None` if the object does not exist.
    pub async fn get_optional(&self, key: &str) -> Result<Option<Bytes>, Error> {
        match self.get_limited(key, u64::MAX).await? {
            Some(Limited::Content(content)) => Ok(Some(content)),
            Some(Limited::TooLarge { .. }) => unreachable!("no size exceeds u64::MAX"),
            None => Ok(None),
        }
    }

    /// Like [`Store::get_optional`], but returns only the size of an object that exceeds `max_bytes`, without reading
    /// its body. Takes one request.
    pub async fn get_limited(&self, key: &str, max_bytes: u64) -> Result<Option<Limited>, Error> {
        self.repeat_if_local(|| Box::pin(self.try_get_limited(key, max_bytes))).await
    }

    async fn try_get_limited(&self, key: &str, max_bytes: u64) -> Result<Option<Limited>, Error> {
        let to_error = |source| Error::Get { key: key.to_owned(), source: Box::new(source) };
        let path = parse_key(key).map_err(to_error)?;
        let content = match self.inner.objects.get(&path).await {
            Ok(found) if found.meta.size > max_bytes => return Ok(Some(Limited::TooLarge { size: found.meta.size })),
            Ok(found) if self.is_local() => found.bytes().await.map_err(to_error)?,
            Ok(found) => resume::collect(self.resumable_stream(key, path, found)).await?,
            Err(object_store::Error::NotFound { .. }) => return self.ensure_marker().await.map(|()| None),
            Err(source) => return Err(to_error(source)),
        };
        Ok(Some(Limited::Content(content)))
    }
}

/// The result of [`Store::get_limited`] for an object that exists.
#[derive(Debug, PartialEq, Eq)]
pub enum Limited {
    Content(Bytes),
    TooLarge { size: u64 },
}

pub(crate) fn parse_key(key: &str) -> Result<Path, object_store::Error> {
    if key.is_empty() {
        return Err(path::Error::EmptySegment { path: String::new() }.into()); // it would name the root
    }
    Ok(Path::parse(key)?)
}

pub(crate) fn local_error(source: io::Error) -> object_store::Error {
    object_store::Error::Generic { store: "LocalFileSystem", source: Box::new(source) }
}

fn open_local(url: &str, parsed: &Url, create: bool) -> Result<Inner, Error> {
    let invalid = |reason: &str| Error::Url { url: url.to_owned(), reason: reason.to_owned() };
    // The URL parser would read `file:data` as `/data`, which may not be what the user meant.
    if !url.to_ascii_lowercase().starts_with("file://") || parsed.host().is_some() {
        return Err(invalid("the path must be absolute, with three slashes: file:///var/lib/dragnet"));
    }
    if parsed.query().is_some() || parsed.fragment().is_some() {
        return Err(invalid("write '?' as %3F and '#' as %23"));
    }
    let root = parsed.to_file_path().map_err(|()| invalid("the URL is not a local path"))?;
    let to_error = |source| Error::Open { url: url.to_owned(), source: Box::new(source) };
    let objects: Box<dyn ObjectStore> = if create || root.exists() {
        durable::create_root(&root).map_err(|source| to_error(local_error(source)))?;
        Box::new(LocalFileSystem::new_with_prefix(&root).map_err(to_error)?.with_fsync(true))
    } else {
        // `new_with_prefix` fails for a missing directory, so apply the prefix with a wrapper instead.
        let prefix = Path::from_absolute_path(&root).map_err(|source| to_error(source.into()))?;
        Box::new(PrefixStore::new(LocalFileSystem::new().with_fsync(true), prefix))
    };
    let dirs = Some(Arc::new(DurableDirs::new(root)));
    let (probe_passed, has_access) = Default::default();
    Ok(Inner {
        url: url.to_owned(),
        objects,
        dirs,
        server: None,
        pager: None,
        lifecycle: None,
        probe_passed,
        has_access,
    })
}

pub(crate) fn env_pairs() -> Vec<(String, String)> {
    env::vars_os().filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?))).collect()
}

/// Environment variables through which a cloud platform gives the process its workload identity.
///
/// A store that is configured by prefixed variables still reads these without the prefix, because the platform fixes
/// their names and they are not specific to a bucket.
const WORKLOAD_IDENTITY_VARS: [&str; 12] = [
    "AWS_ROLE_ARN",
    "AWS_ROLE_SESSION_NAME",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
    "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
    "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
    "AZURE_AUTHORITY_HOST",
    "AZURE_CLIENT_ID",
    "AZURE_FEDERATED_TOKEN_FILE",
    "AZURE_TENANT_ID",
    "GOOGLE_APPLICATION_CREDENTIALS",
    "IDENTITY_ENDPOINT",
];

pub(crate) fn select_prefixed(all: Vec<(String, String)>, prefix: &str) -> Vec<(String, String)> {
    let prefixed = all.iter().filter_map(|(name, value)| Some((name.strip_prefix(prefix)?.to_owned(), value.clone())));
    let mut prefixed: Vec<_> = prefixed.collect();
    if prefixed.is_empty() {
        return all;
    }
    if !prefixed.iter().any(|(name, _)| s3_config::supplies_keys(name)) {
        prefixed.extend(all.into_iter().filter(|(name, _)| WORKLOAD_IDENTITY_VARS.contains(&name.as_str())));
    }
    prefixed
}

/// Opens the bucket at `parsed`, which users know as `url`. For S3, `credentials` replace those in `options`.
pub(crate) fn open_remote(
    url: &str,
    parsed: &Url,
    options: Vec<(String, String)>,
    credentials: Option<AwsCredentialProvider>,
) -> Result<Inner, Error> {
    let to_error = |source| Error::Open { url: url.to_owned(), source: Box::new(source) };
    let invalid = |reason| Error::Url { url: url.to_owned(), reason };
    let unsupported = || invalid(format!("this build has no {} support", parsed.scheme()));
    let (scheme, prefix) = ObjectStoreScheme::parse(parsed).map_err(|_| match parsed.scheme() {
        name @ ("s3" | "gs" | "az") => {
            invalid(format!("expected {name}://BUCKET/PREFIX, with no double slash or control character in the prefix"))
        }
        _ => unsupported(),
    })?;
    let mut server = None;
    let mut lifecycle = None;
    let (objects, pager) = match scheme {
        ObjectStoreScheme::AmazonS3 => {
            let mut builder = s3_config::builder(parsed, options.clone()).map_err(to_error)?;
            if let Some(credentials) = credentials {
                builder = builder.with_credentials(credentials);
            }
            let config_value = |key| builder.get_config_value(&key);
            server = config_value(AmazonS3ConfigKey::S3Endpoint).or_else(|| config_value(AmazonS3ConfigKey::Endpoint));
            let bucket = key_escaping::connect(builder, parsed).map_err(to_error)?;
            lifecycle = Some(LifecycleClient::new(bucket.clone(), &options).map_err(to_error)?);
            with_prefix(bucket, prefix)
        }
        ObjectStoreScheme::GoogleCloudStorage => {
            with_prefix(clouds::google(parsed, &options).map_err(to_error)?, prefix)
        }
        ObjectStoreScheme::MicrosoftAzure => {
            if let Some(hint) = clouds::missing_account_hint(parsed, &options) {
                return Err(invalid(hint));
            }
            with_prefix(clouds::azure(parsed, &options).map_err(to_error)?, prefix)
        }
        // `memory:` would lose all data when the process exits, and plain HTTP has no atomic writes.
        _ => return Err(unsupported()),
    };
    let (probe_passed, has_access) = Default::default();
    Ok(Inner {
        url: url.to_owned(),
        objects,
        dirs: None,
        server,
        pager: Some(pager),
        lifecycle,
        probe_passed,
        has_access,
    })
}

fn with_prefix(bucket: impl ObjectStore + PaginatedListStore + Clone, prefix: Path) -> (Box<dyn ObjectStore>, Pager) {
    let pager = Pager { bucket: Box::new(bucket.clone()), prefix: prefix.clone() };
    (Box::new(PrefixStore::new(bucket, prefix)), pager)
}
