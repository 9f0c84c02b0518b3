//! Lists the findings objects of earlier ruleset versions, in which clients look up findings that no longer exist.
//!
//! The state knows only the current objects, so the others are listed from object storage. A few hunts are listed at a
//! time, as the client consumes the stream.

use std::{cmp::Reverse, sync::Arc};

use futures::{Stream, StreamExt as _, TryStreamExt as _, future::join_all, stream};
use protocol::v1;
use scheduling::State;
use store::{Store, keys};
use tonic::Status;
use types::{CorpusId, RulesetId, RulesetVersion};

use super::{findings, views::HuntFilter};

/// Number of hunts that are listed at once.
const CONCURRENT_LISTINGS: usize = 8;

/// A hunt of a ruleset version that is not the current one.
type EarlierHunt = ((CorpusId, RulesetId), RulesetVersion);

/// Streams the replaced objects of the selected hunts, newest version first.
pub(super) fn list(
    state: State,
    store: Store,
    filter: &HuntFilter<'_>,
) -> impl Stream<Item = Result<v1::FindingsObject, Status>> + Send + use<> {
    let mut hunts = Vec::new();
    for (corpus, id, _) in filter.coverage(&state) {
        let earlier = state.ruleset(id).into_iter().flat_map(|ruleset| ruleset.versions.iter().rev().skip(1));
        hunts.extend(
            earlier.zip(0_u32..).map(|(version, age)| ((age, Reverse(version.put_at)), ((corpus, id), version.number))),
        );
    }
    hunts.sort_unstable_by_key(|(order, _)| *order);
    let state = Arc::new(state);
    stream::iter(hunts)
        .map(move |(_, hunt)| objects_of(state.clone(), store.clone(), hunt))
        .chunks(CONCURRENT_LISTINGS)
        .then(join_all)
        .flat_map(stream::iter)
        .map_ok(|objects| stream::iter(objects).map(Ok))
        .try_flatten()
}

async fn objects_of(state: Arc<State>, store: Store, hunt: EarlierHunt) -> Result<Vec<v1::FindingsObject>, Status> {
    let (ids @ (corpus_id, ruleset_id), version) = hunt;
    let (Some(corpus), Some(ruleset)) = (state.corpus(corpus_id), state.ruleset(ruleset_id)) else {
        return Ok(Vec::new());
    };
    let prefix = keys::attempts(&ruleset.key, version, &corpus.key);
    let listed = findings::with_timeout(&prefix, store.list(&prefix)).await?;
    let attempts = listed.iter().filter_map(|object| keys::Attempt::parse(&object.key));
    let replaced =
        attempts.filter(|it| it.is_findings && findings::is_replaced(&state, ids, it.segment, version, it.lease));
    let objects = replaced.map(|attempt| v1::FindingsObject {
        ruleset: Some((&ruleset.key).into()),
        corpus: Some((&corpus.key).into()),
        version: Some(v1::VersionRef { number: version.0, ..Default::default() }),
        corpus_id: corpus_id.0,
        ruleset_id: ruleset_id.0,
        segment: Some(v1::Segment { ordinal: attempt.segment.0, ..Default::default() }),
        lease: Some(attempt.lease.into()),
        storage_url: store.url().to_owned(),
        ..Default::default()
    });
    Ok(objects.collect())
}
