//! Looks up stored files by hash, path or name, one page of results at a time.
//!
//! A look-up visits each segment that no hash [`index`] covers. It reads their manifests, hashes and identities, and
//! never the corpus itself. A segment that cannot be read is reported, and does not fail the page.

mod budget;
mod hashes;
pub(super) mod index;
mod members;
mod missing;
mod objects;
mod page;
pub(super) mod paths;
#[cfg(test)]
mod tests;

use std::{sync::Arc, time::Duration};

use corpus::MemberIdentity;
use futures::{StreamExt as _, stream};
use protocol::{look_up::Query, v1};
use store::Store;
use telemetry::chain;
use tokio::time::Instant;
use types::{ContentHashes, Timestamp};

pub(super) use self::budget::Budget;
use self::{
    hashes::HashFilter,
    missing::Requirements,
    objects::{Reader, SegmentObjects},
    page::Page,
    paths::PathFilter,
};
use crate::job::Corpus;

/// Number of segments that are searched concurrently for hashes, which hides the bucket's latency.
const CONCURRENT_HASH_SEARCHES: usize = 64;
/// The same for paths. It is lower because a few segments can fill a page, which wastes the work on the others.
const CONCURRENT_PATH_SEARCHES: usize = 16;

enum Filter {
    Hashes(Arc<HashFilter>, Arc<Requirements>),
    Path(Arc<PathFilter>),
    PathOrMember(Arc<PathFilter>, Arc<Requirements>),
}

/// The result of searching one segment.
#[derive(Default)]
struct Found {
    /// Sorted by ordinal.
    matches: Vec<Match>,
    /// The counts of members and missing hashes in the whole segment. They are 0 if members are not searched.
    coverage: v1::HashCoverage,
    /// The files in the whole segment that lack a wanted hash.
    gaps: v1::AnswerCoverage,
    /// Whether the segment has lost an object that will never be repaired. That is not an `error`.
    is_lost: bool,
    /// The reason why the result may be incomplete.
    error: Option<String>,
}

/// A stored file that the query selects, or that has members which it selects.
#[derive(Default)]
struct Match {
    ordinal: u32,
    key: Vec<u8>,
    size: u64,
    hashes: Option<ContentHashes>,
    first_seen: Option<Timestamp>,
    modified_at: Option<Timestamp>,
    /// Whether the query selects the stored file itself.
    is_selected: bool,
    /// The selected members.
    members: Vec<MemberIdentity>,
}

/// Searches the order's segments until the time limit or until the page is full, and always at least one file.
pub(super) async fn execute(
    store: Store,
    budget: Budget,
    order: v1::LookUpFilesOrder,
) -> Result<v1::LookUpFilesReport, String> {
    let v1::LookUpFilesOrder { corpus, query, segments, time_limit_ms, .. } = order;
    let (started, time_limit) = (Instant::now(), Duration::from_millis(time_limit_ms));
    let corpus = Corpus::from_wire(corpus.unwrap_or_default()).map_err(|error| chain(&error))?;
    let root = paths::root_of(&corpus.url);
    let query = query.unwrap_or_default().parse().map_err(|error| chain(&error))?;
    let requirements = Arc::new(Requirements::new(&corpus, query.kinds()));
    let (filter, concurrency) = match query {
        Query::Hashes(hashes) => {
            (Filter::Hashes(Arc::new(HashFilter::new(hashes)), requirements), CONCURRENT_HASH_SEARCHES)
        }
        Query::Path(text) => (Filter::Path(Arc::new(PathFilter::text(&root, &text))), CONCURRENT_PATH_SEARCHES),
        Query::PathOrMember(text) => {
            (Filter::PathOrMember(Arc::new(PathFilter::text(&root, &text)), requirements), CONCURRENT_PATH_SEARCHES)
        }
        Query::Names(names) => {
            (Filter::PathOrMember(Arc::new(PathFilter::names(&names)), requirements), CONCURRENT_PATH_SEARCHES)
        }
    };
    let mut page = Page::new(corpus.key.name.to_string(), root);
    let reader = Reader::new(store, corpus.key.tenant, budget);
    let searches: Vec<_> = segments.iter().map(|segment| search(&reader, &filter, segment)).collect();
    let mut results = stream::iter(searches).buffered(concurrency);
    for segment in &segments {
        let Some(found) = results.next().await else { break };
        page.add(segment, found);
        if page.is_full() || started.elapsed() >= time_limit {
            break;
        }
    }
    Ok(page.into_report())
}

async fn search(reader: &Reader, filter: &Filter, segment: &v1::SearchSegment) -> Found {
    let mut objects = match segment.segment.clone().unwrap_or_default().descriptor() {
        Ok(descriptor) => SegmentObjects::new(reader, &descriptor),
        Err(error) => return Found { error: Some(chain(&error)), ..Found::default() },
    };
    let found = match filter {
        Filter::Hashes(filter, required) => Box::pin(hashes::search(&mut objects, filter, required, segment)).await,
        Filter::Path(filter) => Box::pin(paths::search(&mut objects, filter, segment.first_file)).await,
        Filter::PathOrMember(filter, required) => {
            Box::pin(members::search(&mut objects, filter, required, segment)).await
        }
    };
    let is_lost = objects.is_lost_for_good(segment);
    Found { is_lost, error: objects.into_error().filter(|_| !is_lost), ..found }
}
