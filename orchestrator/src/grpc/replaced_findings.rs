//! Lists the findings objects that later scans have replaced, in which clients look up findings that no longer exist.
//!
//! The state knows only the current objects, so the others are listed from object storage. A few hunts are listed at a
//! time, as the client consumes the stream.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use futures::{Stream, StreamExt as _, TryStreamExt as _, future::join_all, stream};
use protocol::v1;
use scheduling::{Ruleset, State};
use store::{Store, keys};
use tonic::Status;
use types::{CorpusId, RulesetId, RulesetVersion};

use super::{findings, footprint, views::HuntFilter};

/// Number of hunts that are listed at once.
const CONCURRENT_LISTINGS: usize = 8;

/// A hunt at a ruleset version whose objects may have been replaced.
type VersionedHunt = ((CorpusId, RulesetId), RulesetVersion);

/// Streams the replaced objects of the selected hunts, newest version first.
pub(super) async fn list(
    state: State,
    store: Store,
    filter: &HuntFilter<'_>,
) -> Result<impl Stream<Item = Result<v1::FindingsObject, Status>> + Send + use<>, Status> {
    let mut corpora: BTreeMap<RulesetId, Vec<CorpusId>> = BTreeMap::new();
    for (corpus, id, _) in filter.coverage(&state) {
        corpora.entry(id).or_default().push(corpus);
    }
    let mut hunts = Vec::new();
    for (id, corpora) in corpora {
        let Some(ruleset) = state.ruleset(id) else { continue };
        // A change of datasets replaces results without a new version.
        let current = ruleset.current();
        for corpus in &corpora {
            if state.corpus(*corpus).is_some_and(|corpus| corpus.datasets.is_tracked()) {
                hunts.push(((0, Reverse(Some(current.put_at))), ((*corpus, id), current.number)));
            }
        }
        for (age, version) in (1..).zip(earlier_versions(&store, ruleset).await?.into_iter().rev()) {
            let order = (age, Reverse(ruleset.version(version).map(|version| version.put_at)));
            hunts.extend(corpora.iter().map(|corpus| (order, ((*corpus, id), version))));
        }
    }
    hunts.sort_unstable_by_key(|(order, _)| *order);
    // Each listed object becomes a message of about twice its size.
    let sizes = hunts.iter().filter_map(|(_, ((corpus, _), _))| state.corpus(*corpus)).map(footprint::segment_count);
    let largest = sizes.max().unwrap_or(0);
    admission::reserve(3 * footprint::segments(largest) * hunts.len().min(CONCURRENT_LISTINGS)).await?;
    let state = Arc::new(state);
    Ok(stream::iter(hunts)
        .map(move |(_, hunt)| objects_of(state.clone(), store.clone(), hunt))
        .chunks(CONCURRENT_LISTINGS)
        .then(join_all)
        .flat_map(stream::iter)
        .map_ok(|objects| stream::iter(objects).map(Ok))
        .try_flatten())
}

/// Returns the superseded versions that may have objects in storage. Unchanged findings outlive the version that wrote
/// them, so this includes versions that retention has deleted.
async fn earlier_versions(store: &Store, ruleset: &Ruleset) -> Result<BTreeSet<RulesetVersion>, Status> {
    let current = ruleset.current().number;
    let mut versions: BTreeSet<_> = ruleset.versions.iter().map(|version| version.number).collect();
    if versions.len() < current.0 as usize {
        let prefix = keys::attempt_versions(&ruleset.key);
        let names = findings::with_timeout(&prefix, store.list_dirs(&prefix)).await?;
        versions.extend(names.iter().filter_map(|name| name.strip_prefix('v')?.parse().ok().map(RulesetVersion)));
    }
    versions.retain(|version| *version < current);
    Ok(versions)
}

async fn objects_of(state: Arc<State>, store: Store, hunt: VersionedHunt) -> Result<Vec<v1::FindingsObject>, Status> {
    let (ids @ (corpus_id, ruleset_id), version) = hunt;
    let (Some(corpus), Some(ruleset)) = (state.corpus(corpus_id), state.ruleset(ruleset_id)) else {
        return Ok(Vec::new());
    };
    let prefix = keys::attempts(&ruleset.key, version, &corpus.key);
    let listed = findings::with_timeout(&prefix, store.list(&prefix)).await?;
    let attempts = listed.iter().filter_map(|object| keys::Attempt::parse(&object.key));
    let replaced = attempts.filter(|attempt| {
        attempt.output == keys::AttemptOutput::Findings
            && state.lease(attempt.lease).is_none()
            && findings::is_replaced(&state, ids, attempt.segment, version, attempt.lease)
    });
    // Clients tell the findings that a change of datasets has ended from those that retention has deleted by this number.
    let checked_files = |segment| {
        let has_result = state.coverage(corpus_id, ruleset_id).is_some_and(|hunt| hunt.done_version(segment).is_some());
        match corpus.segment(segment) {
            Some(stored) if has_result && corpus.datasets.is_tracked() => stored.files,
            Some(_) | None => 0,
        }
    };
    let objects = replaced.map(|attempt| v1::FindingsObject {
        ruleset: Some((&ruleset.key).into()),
        corpus: Some((&corpus.key).into()),
        version: Some(v1::VersionRef { number: version.0, ..Default::default() }),
        corpus_id: corpus_id.0,
        ruleset_id: ruleset_id.0,
        segment: Some(v1::Segment {
            ordinal: attempt.segment.0,
            files: checked_files(attempt.segment),
            ..Default::default()
        }),
        lease: Some(attempt.lease.into()),
        storage_url: store.url().to_owned(),
        ..Default::default()
    });
    Ok(objects.collect())
}
