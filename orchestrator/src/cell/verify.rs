//! Checks that this cell can serve an imported tenant, before the source cell gives up ownership.

use std::collections::{BTreeMap, BTreeSet};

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

/// Number of required objects in one directory at which listing it is cheaper than looking up each object.
const MIN_KEYS_TO_LIST: usize = 100;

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
    let listings = stream::iter(blocking(move || by_directory(keys)).await?);
    let listings = listings.map(|(dir, keys)| unlisted(store.clone(), dir, keys));
    let keys: Vec<String> = listings.buffered(CONCURRENT_STATS).try_concat().await?;
    let checks = stream::iter(keys).map(|key| async move {
        let size = store.size(&key).await.map_err(storage_failure)?;
        Ok::<_, Status>(size.is_none().then_some(key))
    });
    let missing = checks.buffered(CONCURRENT_STATS).try_filter_map(future::ok);
    missing.take(MAX_KEYS).try_collect().await
}

fn by_directory(keys: Vec<String>) -> BTreeMap<String, BTreeSet<String>> {
    let mut dirs: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for key in keys {
        dirs.entry(key.rsplit_once('/').map_or("", |(dir, _)| dir).to_owned()).or_default().insert(key);
    }
    dirs
}

/// Returns the `keys` that a listing of `dir` lacks. Returns all of them if they are too few for a listing.
async fn unlisted(store: Store, dir: String, mut keys: BTreeSet<String>) -> Result<Vec<String>, Status> {
    if keys.len() >= MIN_KEYS_TO_LIST {
        let mut objects = store.list_with_times(&dir);
        while let Some(object) = objects.try_next().await.map_err(storage_failure)? {
            keys.remove(&object.key);
        }
    }
    Ok(keys.into_iter().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn missing_objects_are_found_in_listed_and_other_directories() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&format!("file://{}", dir.path().display())).unwrap();
        let mut keys: Vec<_> = (0..MIN_KEYS_TO_LIST).map(|number| format!("many/{number}")).collect();
        keys.extend(["few/1", "few/2"].map(str::to_owned));
        for key in keys.iter().filter(|key| !key.ends_with("/2")) {
            store.put(key, "content".into()).await.unwrap();
        }
        assert_eq!(missing(&store, keys).await.unwrap(), ["few/2", "many/2"]);
    }
}
