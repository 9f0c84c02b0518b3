//! Deletes expired queries, and lets garbage collection delete a query's findings without a retention period.

use scheduling::{AuditAction, Command, QueryChange, QueryCommand, State};
use store::{Store, keys};
use types::{Digest, RulesetKey};

use crate::{
    cluster::Replica,
    jobs::{Failure, Pass},
    proposer::Proposer,
};

/// Maximum number of objects in one list. That is about 1 MB.
const MAX_LISTED: usize = 10_000;

/// Deletes the queries that have expired. Leader only.
pub(crate) async fn expire(
    replica: &Replica,
    proposer: &Proposer,
    store: &Store,
    pass: &mut Pass,
) -> Result<(), Failure> {
    let now = replica.view.time();
    for key in replica.view.read(|state| state.expired_queries(now)) {
        let (_, state) = replica.view.clone_state();
        list_as_replaced(store, &state, &key).await;
        let action = AuditAction::automatic("Queries/ChangeQuery").about(&key.tenant, &key.name);
        let command = Command::Query(Box::new(QueryCommand { key, change: QueryChange::Expire }));
        pass.check(proposer.propose(command, Some(action)).await);
    }
    Ok(())
}

/// Lists the findings objects of a query that is about to be deleted, as a merge lists those that it replaces.
///
/// Garbage collection keeps listed objects that are still referenced. If a list cannot be written, its objects wait for
/// retention, so that does not prevent the deletion.
pub(crate) async fn list_as_replaced(store: &Store, state: &State, key: &RulesetKey) {
    let Some((id, ..)) = state.query(key) else { return };
    let mut objects = Vec::new();
    for (_, corpus, coverage) in state.hunted_corpora(id) {
        for (segment, object) in coverage.findings() {
            objects.push(keys::findings(key, object.version, &corpus.key, segment, object.lease));
        }
        for (segment, object) in coverage.values_objects() {
            objects.push(keys::dataset_values(key, object.version, &corpus.key, segment, object.lease));
        }
    }
    for listed in objects.chunks(MAX_LISTED) {
        let text = listed.join("\n").into_bytes();
        if let Err(error) = store.put(&keys::replaced(&Digest::of(&text)), text.into()).await {
            tracing::warn!(query = %key, %error, "failed to list a query's findings for deletion");
            return;
        }
    }
}
