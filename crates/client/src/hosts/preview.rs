//! Tries a host pattern on a location before it becomes a corpus.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use corpus::{GlobFilter, display_key};
use futures::future::BoxFuture;
use protocol::v1;
use serde::Serialize;
use tokio::task::spawn_blocking;
use types::HostPattern;
use utoipa::ToSchema;

use crate::{Cluster, Error, Result};

/// The leader waits up to 10 s for a free worker, and as long for its result.
const TIMEOUT: Duration = Duration::from_secs(25);
const MAX_UNMATCHED: usize = 100;

/// The hosts that a pattern finds in the first 3 levels of a location.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct HostPreview {
    /// Ordered by name.
    pub hosts: Vec<PreviewedHost>,
    /// Up to 100 paths that have no host. A directory ends with a slash.
    pub unmatched: Vec<String>,
    /// Whether the part that was not listed may have further hosts.
    pub truncated: bool,
}

/// A host in a preview.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct PreviewedHost {
    /// The name, escaped like a path.
    pub name: String,
    /// One of its files or directories, relative to the location.
    pub example: String,
}

impl HostPreview {
    pub(super) fn new(listed: &v1::PreviewHostsResponse, pattern: Option<&HostPattern>, filter: &GlobFilter) -> Self {
        let depth = pattern.map_or(1, HostPattern::depth);
        let parents: BTreeSet<_> = listed.keys.iter().map(|key| parent_of(key)).collect();
        let (mut hosts, mut unmatched) = (BTreeMap::new(), Vec::new());
        for key in listed.keys.iter().filter(|key| may_be_included(filter, key)) {
            // The entries of such a directory may match another line of the pattern.
            let is_undecided = key.ends_with(b"/") && level_of(key) < depth;
            match pattern.and_then(|pattern| pattern.host_of(key)) {
                Some(_) if is_undecided && parents.contains(key.as_slice()) => {}
                Some(host) => _ = hosts.entry(display_key(host)).or_insert_with(|| display_key(key)),
                None if is_undecided || level_of(key) > depth => {}
                None => unmatched.push(display_key(key)),
            }
        }
        unmatched.truncate(MAX_UNMATCHED);
        let hosts = hosts.into_iter().map(|(name, example)| PreviewedHost { name, example }).collect();
        let truncated = listed.is_truncated && listed.keys.last().is_none_or(|last| level_of(last) <= depth);
        Self { hosts, unmatched, truncated }
    }
}

fn may_be_included(filter: &GlobFilter, key: &[u8]) -> bool {
    key.strip_suffix(b"/").map_or_else(|| filter.matches(key), |dir| !filter.rejects_all_below(dir))
}

fn names_of(key: &[u8]) -> impl DoubleEndedIterator<Item = &[u8]> {
    key.split_inclusive(|byte| *byte == b'/')
}

fn level_of(key: &[u8]) -> usize {
    names_of(key).count()
}

fn parent_of(key: &[u8]) -> &[u8] {
    &key[..key.len() - names_of(key).next_back().map_or(0, <[u8]>::len)]
}

impl Cluster {
    /// Lists the first levels of `url`, and applies `pattern`. The caller must be allowed to add a corpus there.
    pub fn preview_hosts(
        &self,
        url: String,
        pattern: Option<HostPattern>,
        filter: GlobFilter,
    ) -> BoxFuture<'_, Result<HostPreview>> {
        Box::pin(async move {
            let request = v1::PreviewHostsRequest { tenant: self.tenant().to_string(), url };
            let listed = self.call("preview the hosts", TIMEOUT, request).await?;
            // Many long globs are slow to match.
            let preview = spawn_blocking(move || HostPreview::new(&listed, pattern.as_ref(), &filter));
            preview.await.map_err(|_| Error::Interrupted { source: None })
        })
    }
}
