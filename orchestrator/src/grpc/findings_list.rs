//! Lists the current and the kept findings objects, or their changes since a client's cursor.

use std::{collections::BTreeSet, sync::Arc};

use futures::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use protocol::v1;
use scheduling::State;
use tokio::task::spawn_blocking;
use tonic::Status;
use types::Tenant;

use super::{
    kept_findings,
    views::{self, HuntFilter, ResultId},
};
use crate::{cluster::FindingsChanges, node::Node};

/// The contents of a listing.
struct Selection {
    start: Option<v1::ListingStart>,
    /// Results without a findings object are listed as removed.
    results: Vec<ResultId>,
    kept: Vec<v1::FindingsObject>,
    storage_url: String,
}

pub(super) async fn list(
    node: Arc<Node>,
    state: State,
    request: v1::ListFindingsRequest,
) -> Result<BoxStream<'static, Result<v1::FindingsObject, Status>>, Status> {
    let listed = node.metrics.listed_objects.clone();
    let selected = spawn_blocking(move || (select(&node, &state, &request), state)).await;
    let (Selection { start, results, kept, storage_url }, state) =
        selected.map_err(|error| Status::internal(error.to_string()))?;
    // The call's declaration covers the selection while it is built.
    let kept_bytes: usize = kept.iter().map(|object| size_of_val(object) + object.kept.len()).sum();
    admission::reserve(size_of_val(results.as_slice()) + kept_bytes).await?;
    let start = start.map(|start| v1::FindingsObject { start: Some(start), ..Default::default() });
    let results =
        results.into_iter().map(move |id| views::findings(&state, &storage_url, id).unwrap_or_else(|| removal(id)));
    let objects = results.chain(kept).inspect(move |_| _ = listed.inc());
    Ok(stream::iter(start.into_iter().chain(objects).map(Ok)).boxed())
}

fn select(node: &Node, state: &State, request: &v1::ListFindingsRequest) -> Selection {
    let filter = HuntFilter { tenant: &request.tenant, ruleset: &request.ruleset, corpus: &request.corpus };
    let url = node.storage.store.url();
    let (start, changed) = match (&request.cursor, request.tenant.parse::<Tenant>()) {
        (Some(cursor), Ok(tenant)) => {
            let (start, changed) = changes(node, state, &tenant, cursor, request.kept);
            (Some(start), changed)
        }
        _ => (None, None),
    };
    let has_kept = start.as_ref().map_or(request.kept, |start| start.has_kept);
    Selection {
        start,
        results: changed.map_or_else(|| filter.with_findings(state), |changed| selected(state, &filter, changed)),
        kept: if has_kept { kept_findings::list(state, url, &filter) } else { Vec::new() },
        storage_url: filter.storage_url(state, url, request.knows_stored_version).to_owned(),
    }
}

/// Returns the first message of a listing, and the results that changed after `cursor` unless the listing is full.
///
/// A cursor consists of a position in the journal and a checksum of the kept objects.
fn changes(
    node: &Node,
    state: &State,
    tenant: &Tenant,
    cursor: &str,
    wants_kept: bool,
) -> (v1::ListingStart, Option<Vec<ResultId>>) {
    let (position, known_checksum) = cursor.split_once('.').unwrap_or_default();
    let FindingsChanges { cursor: position, results } = node.findings_journals.changes(state, tenant, position);
    let checksum = if wants_kept { kept_findings::checksum(state, tenant).to_string() } else { String::new() };
    let is_full = results.is_none();
    let has_kept = wants_kept && (is_full || checksum != known_checksum);
    (v1::ListingStart { cursor: format!("{position}.{checksum}"), is_full, has_kept }, results)
}

/// Removes the results of the hunts that `filter` excludes. A deleted hunt has no names to compare, so it stays.
fn selected(state: &State, filter: &HuntFilter<'_>, mut results: Vec<ResultId>) -> Vec<ResultId> {
    let hunts: BTreeSet<_> = filter.coverage(state).map(|(corpus, ruleset, _)| (corpus, ruleset)).collect();
    results.retain(|&(corpus, _, ruleset)| {
        hunts.contains(&(corpus, ruleset)) || state.coverage(corpus, ruleset).is_none()
    });
    results
}

fn removal((corpus, segment, ruleset): ResultId) -> v1::FindingsObject {
    let segment = Some(v1::Segment { ordinal: segment.0, ..Default::default() });
    v1::FindingsObject { corpus_id: corpus.0, ruleset_id: ruleset.0, segment, removed: true, ..Default::default() }
}
