//! Fetches the newest revision of a source, unless the caller already knows it.

use std::{collections::BTreeMap, time::Duration};

use outbound::FeedCredentials;
use tokio::time::timeout;
use types::FeedSource;

use crate::{FetchError, download, git};

/// Limits on one fetch. The fetched rules are also subject to the same limits as pushed rules.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Time for all requests and git commands together.
    pub time: Duration,
    /// Size of a rule file or a ZIP archive. It must fit into one message to a worker.
    pub download_bytes: usize,
    /// Compressed size of all files of a commit. They are stored in the temporary directory.
    pub pack_bytes: u64,
}

impl Limits {
    pub const DEFAULT: Self = Self { time: Duration::from_secs(120), download_bytes: 32 << 20, pack_bytes: 128 << 20 };
}

/// The parameters of [`fetch`].
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    pub source: &'a FeedSource,
    pub credentials: Option<&'a FeedCredentials>,
    /// The CAs to trust instead of the system's.
    pub ca_pem: Option<&'a str>,
    /// The revisions that the caller already knows. Their content is not returned.
    pub known: &'a [String],
    /// The result of the previous download from this source.
    pub cached: Option<&'a CachedDownload>,
    pub limits: Limits,
}

/// The ETag and revision of a download, used to make the next request conditional.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CachedDownload {
    pub(crate) etag: String,
    pub(crate) revision: String,
}

/// The newest revision of a source.
#[derive(Debug)]
pub struct Fetched {
    /// A commit ID, or the SHA-256 of a download, in hex.
    pub revision: String,
    pub content: Content,
    pub cached: Option<CachedDownload>,
}

/// The content of a revision.
#[derive(PartialEq, Eq, Debug)]
pub enum Content {
    /// The revision is one of [`Request::known`].
    Known,
    /// Rule files and the other files that they may include, by relative path.
    Files { rules: BTreeMap<String, Vec<u8>>, includes: BTreeMap<String, Vec<u8>> },
    /// A ZIP archive.
    Zip(Vec<u8>),
    /// The reason why the revision cannot be used.
    Unusable(String),
}

/// Fetches a source. Dropping the future ends its processes and deletes its temporary files.
pub async fn fetch(request: Request<'_>) -> Result<Fetched, FetchError> {
    let fetched = async {
        match request.source {
            FeedSource::Git { url, reference, path } => Box::pin(git::fetch(url, reference, path, &request)).await,
            FeedSource::Url { url } => Box::pin(download::fetch(url, &request)).await,
        }
    };
    timeout(request.limits.time, fetched).await.unwrap_or(Err(FetchError::TimedOut(request.limits.time)))
}

/// Runs `work` on a blocking thread.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, FetchError> {
    tokio::task::spawn_blocking(work).await.map_err(FetchError::io("run a background task"))
}
