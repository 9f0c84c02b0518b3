//! Fetches the newest revision of a feed's source. Omits the content if the caller already has that revision.

use std::{collections::BTreeMap, time::Duration};

use outbound::{FeedCredentials, Proxy};
use tokio::time::timeout;
use types::{FeedSource, MAX_RULESET_BYTES};

use crate::{FetchError, download, git};

/// Limits on one fetch. The fetched rules are also subject to the same limits as pushed rules.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Time for all requests and git commands together.
    pub time: Duration,
    /// Time until a git server has listed its references, if that has a limit of its own.
    pub contact_time: Option<Duration>,
    /// Maximum size of a downloaded rule file or ZIP archive. The download must fit into one message to a worker.
    pub download_bytes: usize,
    /// Maximum compressed size of all files of a git commit. The files are stored in the temporary directory.
    pub pack_bytes: u64,
}

impl Limits {
    pub const DEFAULT: Self = Self {
        time: Duration::from_secs(120),
        contact_time: None,
        download_bytes: MAX_RULESET_BYTES,
        pack_bytes: 128 << 20,
    };
}

/// The parameters of [`fetch`].
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    pub source: &'a FeedSource,
    pub credentials: Option<&'a FeedCredentials>,
    /// The header whose value is the token of `credentials`.
    pub token_header: Option<&'a str>,
    /// Whether the hash lists beside the rule files of a repository will be loaded, so that all of them are needed.
    pub hash_lists: bool,
    /// The CAs to trust instead of the system's.
    pub ca_pem: Option<&'a str>,
    pub proxy: &'a Proxy,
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

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use outbound::ProxyArgs;
    use testkit::Tinyproxy;

    use super::*;

    #[tokio::test]
    async fn both_kinds_of_source_use_the_proxy_and_report_its_refusal() {
        let (tinyproxy, server) =
            (Tinyproxy::start(Some(("ann", "hunter2"))), TcpListener::bind("127.0.0.1:0").unwrap());
        let trusted = Some("localhost".to_owned());
        let args = ProxyArgs { proxy: Some(tinyproxy.url()), proxy_trusted_hosts: trusted, ..ProxyArgs::default() };
        let (proxy, host) = (args.load().unwrap(), format!("localhost:{}", server.local_addr().unwrap().port()));
        let git =
            FeedSource::Git { url: format!("https://{host}/a.git"), reference: String::new(), path: String::new() };
        for source in [&git, &FeedSource::Url { url: format!("http://{host}/a.yar") }] {
            let limits = Limits::DEFAULT;
            let request = Request {
                source,
                credentials: None,
                token_header: None,
                hash_lists: false,
                ca_pem: None,
                proxy: &proxy,
                known: &[],
                cached: None,
                limits,
            };
            assert_eq!(
                fetch(request).await.unwrap_err().to_string(),
                format!("the proxy {} requires valid credentials; check --proxy-credentials", tinyproxy.url())
            );
        }
        assert_eq!(
            tinyproxy.requests(),
            [format!("CONNECT {host} HTTP/1.1"), format!("GET http://{host}/a.yar HTTP/1.1")]
        );
    }
}
