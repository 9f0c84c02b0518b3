//! Connects to the buckets, and finds out whether each URL names an object or a prefix.

use std::{collections::BTreeMap, future::pending, time::Duration};

use anyhow::{Context as _, Result, anyhow, bail};
use download::Downloader;
use futures::{
    StreamExt as _, TryStreamExt as _,
    stream::{self, BoxStream},
};
use store::{Entry, Store};
use tokio::time::{sleep, timeout};

use super::{ObjectUrl, cloud::is_denied};
use crate::{commands::scan::escaped, render::one_line};

/// Number of URLs that are opened concurrently.
const CONCURRENT_URLS: usize = 32;
/// Time without a response after which [`metadata_timeout`] sends its request.
const PROBE_DELAY: Duration = Duration::from_secs(1);
/// Timeout for that request. In a cloud, the metadata service responds within milliseconds.
const PROBE_TIMEOUT: Duration = Duration::from_secs(4);

type Entries = BoxStream<'static, Result<Entry, store::Error>>;

/// A URL that matches at least one object.
pub(super) struct Source {
    pub(super) url: ObjectUrl,
    pub(super) downloader: Downloader,
    /// The object that the URL names, if any, followed by the objects below the URL.
    pub(super) entries: Entries,
    /// Whether there are objects below the URL.
    pub(super) is_prefix: bool,
}

/// Opens all URLs. Fails if one of them cannot be listed or matches nothing.
pub(super) async fn all(urls: Vec<ObjectUrl>) -> Result<Vec<Source>> {
    let mut downloaders = BTreeMap::new();
    let mut opening = Vec::new();
    for url in urls {
        if !downloaders.contains_key(&url.bucket) {
            let store = Store::open(&url.bucket).with_context(|| cannot_access(&url))?;
            downloaders.insert(url.bucket.clone(), Downloader::new(store));
        }
        let downloader = downloaders[&url.bucket].clone();
        opening.push(Box::pin(open(url, downloader)));
    }
    stream::iter(opening).buffered(CONCURRENT_URLS).try_collect().await
}

async fn open(url: ObjectUrl, downloader: Downloader) -> Result<Source> {
    let store = downloader.store();
    let found = tokio::select! {
        found = find(&url, store) => found,
        () = metadata_timeout(store), if !url.cloud.has_credentials() => {
            bail!("{}: {}", cannot_access(&url), url.cloud.missing_credentials())
        }
    };
    let (object, below) = found.map_err(|error| {
        let summary = error.summary();
        anyhow!(one_line(&summary)).context(format!("{}: {}", cannot_access(&url), url.cloud.advice(&summary)))
    })?;
    let is_prefix = below.is_some();
    if object.is_none() && !is_prefix {
        bail!("{} matches no object{}", escaped(&url.path()), no_match_hint(&url));
    }
    // Azure's hierarchical namespaces present a directory as an empty object.
    let object = object.filter(|object| object.bytes > 0 || !is_prefix);
    let entries = stream::iter(object.map(Ok)).chain(below.unwrap_or_else(|| stream::empty().boxed())).boxed();
    Ok(Source { url, downloader, entries, is_prefix })
}

/// Returns the object that `url` names, and the listing below `url` unless it is empty. A bucket can have both.
async fn find(url: &ObjectUrl, store: &Store) -> Result<(Option<Entry>, Option<Entries>), store::Error> {
    let mut listing = store.entries_under(&url.prefix());
    let object = async { if url.may_be_object() { store.entry(&url.key).await } else { Ok(None) } };
    let (object, first) = tokio::join!(object, listing.try_next());
    let (object, first) = match (object, first) {
        (Ok(object), Ok(first)) => (object, first),
        // Credentials may be limited to one object, or to one prefix.
        (Ok(Some(object)), Err(error)) if is_denied(&error.summary()) => (Some(object), None),
        (Err(error), Ok(Some(first))) if is_denied(&error.summary()) => (None, Some(first)),
        (_, Err(error)) | (Err(error), _) => return Err(error),
    };
    Ok((object, first.map(|first| stream::iter([Ok(first)]).chain(listing).boxed())))
}

/// Completes only if the client cannot get credentials from a metadata service in time. Outside a cloud there is no
/// such service, and the client would retry for up to a minute.
///
/// Times a `HEAD` request, with any result, because a listing can be slow for other reasons.
async fn metadata_timeout(store: &Store) {
    sleep(PROBE_DELAY).await;
    if timeout(PROBE_TIMEOUT, store.etag("dragnet-probe")).await.is_ok() {
        pending::<()>().await;
    }
}

fn cannot_access(url: &ObjectUrl) -> String {
    format!("cannot access {}", escaped(&url.path()))
}

fn no_match_hint(url: &ObjectUrl) -> &'static str {
    if url.key.is_empty() {
        "; the bucket is empty"
    } else if url.key.contains('*') {
        "; a URL has no wildcards, so name a folder and use --include"
    } else if url.key.contains('%') {
        "; write the key without percent-encoding"
    } else {
        "; name a whole key or folder, in the same case"
    }
}
