//! Fetches the newest revision of a feed's source. Omits the content if the caller already has that revision.

use std::{collections::BTreeMap, time::Duration};

use outbound::FeedCredentials;
use tokio::time::timeout;
use types::{FeedSource, MAX_RULESET_BYTES};

use crate::{FetchError, download, git};

/// Limits on one fetch. The fetched rules are also subject to the same limits as pushed rules.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Time for all requests and git commands together.
    pub time: Duration,
    /// Maximum size of a downloaded rule file or ZIP archive. The download must fit into one message to a worker.
    pub download_bytes: usize,
    /// Maximum compressed size of all files of a git commit. The files are stored in the temporary directory.
    pub pack_bytes: u64,
}

impl Limits {
    pub const DEFAULT: Self =
        Self { time: Duration::from_secs(120), download_bytes: MAX_RULESET_BYTES, pack_bytes: 128 << 20 };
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
    /// The rule files, and other files that `include` directives may refer to. Both are keyed by relative path.
    Files { rules: BTreeMap<String, Vec<u8>>, includes: BTreeMap<String, Vec<u8>> },
    /// A ZIP archive.
    Zip(Vec<u8>),
    /// The reason why the revision cannot be used.
    Unusable(String),
}

/// Fetches a feed's source. Dropping the future kills any git processes and deletes the temporary files.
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
