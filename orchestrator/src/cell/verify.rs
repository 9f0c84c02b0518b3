//! Checks that this cell can serve an imported tenant, before the source cell gives up ownership.

use futures::{StreamExt as _, TryStreamExt as _, future, stream};
use protocol::v1;
use scheduling::{Phase, State};
use store::Store;
use tonic::Status;

use super::{
    Cell, MoveId, WorkerProbe, blocking,
    objects::{CONCURRENT_STATS, MAX_KEYS},
    storage_failure,
};
use crate::storage::object::Object;

impl Cell {
    /// Checks that the tenant's imported state is usable. With `request.thorough`, also checks that the required
    /// objects exist in storage, and then runs `probe`.
    pub(crate) async fn verify_import(
        &self,
        request: v1::VerifyImportRequest,
        probe: Option<&WorkerProbe<'_>>,
    ) -> Result<v1::VerifyImportResponse, Status> {
        let id = MoveId::parse(request.id)?;
        let (_, state) = self.current_state().await?;
        id.check(&state, Phase::is_importing)?;
        let mut response = v1::VerifyImportResponse::default();
        if let Some(manifest) = state.staging(&id.tenant).and_then(|staging| staging.manifest()) {
            response.digest = manifest.digest().as_bytes().to_vec();
        }
        let tenant = id.tenant.clone();
        let assembled = blocking(move || {
            let staging = state.staging(&tenant).ok_or("no tenant state has been received")?;
            Ok::<_, String>(staging.assemble().map_err(|error| telemetry::chain(&error))?.to_scratch_state())
        });
        match assembled.await? {
            Err(reason) => response.problems.push(format!("the staged state is unusable: {reason}")),
            Ok(scratch) if request.thorough => {
                self.deletions.wait_for_batch().await;
                let (keys, scratch) = blocking(move || (required_keys(&scratch), scratch)).await?;
                response.missing_objects = missing(&self.store, keys).await?;
                if let Some(probe) = probe {
                    response.problems = probe.run(&id.tenant, &scratch).await?;
                }
            }
            Ok(_) => {}
        }
        Ok(response)
    }
}

/// Returns the storage keys of the objects required by `state`. These are the objects that the background integrity
/// check (scrubber) expects to exist.
fn required_keys(state: &State) -> Vec<String> {
    let segments = state.corpora().flat_map(|(id, corpus)| corpus.segments().map(move |(it, _)| (id, it)));
    let of_segments = segments.flat_map(|(corpus, segment)| Object::of_segment(state, corpus, segment));
    Object::rulesets(state).into_iter().chain(of_segments).filter_map(|object| object.key(state)).collect()
}

/// Returns the keys whose objects do not exist, up to `MAX_KEYS` of them.
async fn missing(store: &Store, keys: Vec<String>) -> Result<Vec<String>, Status> {
    let checks = stream::iter(keys).map(|key| async move {
        let size = store.size(&key).await.map_err(storage_failure)?;
        Ok::<_, Status>(size.is_none().then_some(key))
    });
    let missing = checks.buffered(CONCURRENT_STATS).try_filter_map(future::ok);
    missing.take(MAX_KEYS).try_collect().await
}
