//! Finds the stored objects that record rule failures.
//!
//! The storage must be listed, because the object keys cannot always be derived from the state. A key contains the scan
//! attempt's lease ID, and the state records that ID only for attempts with findings. In addition, results from older
//! releases do not record whether any rule failed.

use std::collections::BTreeSet;

use futures::{
    StreamExt as _, TryStreamExt as _,
    stream::{self, BoxStream},
};
use protocol::v1;
use scheduling::{Coverage, Phase, State};
use store::{Store, keys};
use tonic::Status;
use types::{SegmentOrdinal, Tenant};

use super::{CONCURRENT_READS, MAX_KEYS};
use crate::cell::{Cell, MoveId, blocking, storage_failure};

impl Cell {
    pub(crate) async fn list_unnamed_objects(
        &self,
        request: v1::ListUnnamedObjectsRequest,
    ) -> Result<BoxStream<'static, Result<v1::StatObjectsResponse, Status>>, Status> {
        let id = MoveId::parse(request.id)?;
        let (_, state) = self.current_state().await?;
        // A full listing would delay the cut-over, so in these phases list only results with recorded rule failures.
        // That is enough, because results that are committed during a move always record their failures.
        let only_recorded = matches!(id.check(&state, Phase::is_owner)?.phase, Phase::Draining | Phase::Frozen);
        let (dirs, state) = blocking(move || (directories(&state, &id.tenant, only_recorded), state)).await?;
        let listings = stream::iter(dirs).map(|dir| list(&self.store, &state, dir)).buffered(CONCURRENT_READS);
        let objects: Vec<_> = listings.try_concat().await?;
        let pages = stream::iter(objects).chunks(MAX_KEYS).map(|objects| v1::StatObjectsResponse { objects });
        Ok(pages.map(Ok).boxed())
    }
}

/// Returns the storage directories that hold the tenant's results. If `only_recorded` is set, skips directories that
/// have no rule failures according to `state`.
fn directories(state: &State, tenant: &Tenant, only_recorded: bool) -> Vec<String> {
    let mut dirs = BTreeSet::new();
    for (_, ruleset) in state.rulesets().filter(|(_, ruleset)| ruleset.key.tenant == *tenant) {
        for corpus in state.stored_corpora().filter(|corpus| corpus.key.tenant == *tenant) {
            for coverage in state.stored_coverage(&corpus.key, &ruleset.key) {
                let has_failures = |segment| coverage.rule_failures_of(SegmentOrdinal(segment)) > 0;
                for version in ruleset.versions.iter().map(|version| version.number) {
                    let mut done = coverage.done_at(version).into_iter().flatten();
                    if done.any(|segment| !only_recorded || has_failures(segment)) {
                        dirs.insert(keys::attempts(&ruleset.key, version, &corpus.key));
                    }
                }
            }
        }
    }
    dirs.into_iter().collect()
}

async fn list(store: &Store, state: &State, dir: String) -> Result<Vec<v1::ObjectStat>, Status> {
    let is_wanted = |key: &str| {
        let attempt = keys::Attempt::parse(key)?;
        let mut hunts = state.stored_coverage(&attempt.corpus, &attempt.ruleset);
        Some(hunts.any(|coverage| is_unnamed(coverage, &attempt)))
    };
    let listed = store.list(&dir).await.map_err(storage_failure)?.into_iter();
    let wanted = listed.filter(|object| is_wanted(&object.key) == Some(true));
    Ok(wanted.map(|object| v1::ObjectStat { key: object.key, bytes: object.bytes, sha256: Vec::new() }).collect())
}

fn is_unnamed(coverage: &Coverage, attempt: &keys::Attempt) -> bool {
    let keys::Attempt { version, segment, lease, output, .. } = *attempt;
    output == keys::AttemptOutput::RuleFailures
        && match coverage.findings_of(segment) {
            Some(found) => (found.version, found.lease) == (version, lease) && coverage.rule_failures_of(segment) == 0,
            None => coverage.done_version(segment) == Some(version),
        }
}
