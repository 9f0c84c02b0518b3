//! Finds the listed hashes that one ruleset version adds to another, from their stored sources.

use objects::Object;
use rules::HashList;
use scheduling::{Advance, State};
use store::{Store, keys};
use tonic::Status;
use types::{Digest, FileHash, RulesetArtifact};

/// The last comparison of two versions. A ruleset's other corpora need the same one.
#[derive(Default)]
pub(crate) struct LastComparison {
    versions: Option<(Digest, Digest)>,
    hashes: Option<Vec<FileHash>>,
}

impl LastComparison {
    /// Returns the hash of each unit that `advance` adds, or `None` if it is stale or adds another kind of unit.
    pub(super) async fn added_hashes(
        &mut self,
        store: &Store,
        state: &State,
        advance: &Advance,
    ) -> Result<Option<&[FileHash]>, Status> {
        let digests = [advance.from, advance.to].map(|it| Some(state.ruleset(advance.ruleset)?.version(it)?.digest));
        let (Some(delta), [Some(from), Some(to)]) = (state.unit_delta(advance), digests) else { return Ok(None) };
        if self.versions != Some((from, to)) {
            // One version is in memory at a time, because its sources alone can take 64 MiB.
            let earlier = read(store, from, |artifact| artifact.unit_digests()).await?;
            let hashes = read(store, to, move |artifact| hashes_beyond(&earlier, &artifact)).await?;
            *self = Self { versions: Some((from, to)), hashes };
        }
        Ok(self.hashes.as_deref().filter(|hashes| hashes.len() == delta.added as usize))
    }
}

/// Returns the hashes of the units that are not among the sorted `earlier` ones, if all of them are listed hashes.
fn hashes_beyond(earlier: &[Digest], artifact: &RulesetArtifact) -> Option<Vec<FileHash>> {
    let added = artifact.units.iter().filter(|unit| earlier.binary_search(&unit.digest).is_err());
    added.map(|unit| HashList::hash_of(artifact, unit)).collect()
}

/// Reads a version, and applies `select` to it on a blocking thread.
async fn read<T: Send + 'static>(
    store: &Store,
    digest: Digest,
    select: impl FnOnce(RulesetArtifact) -> T + Send + 'static,
) -> Result<T, Status> {
    let object = Object::new(keys::ruleset(&digest), move |bytes| decode(digest, &bytes)).map(select);
    let stored = object.read(store).await.map_err(|error| Status::unavailable(error.summary()))?;
    stored.map_err(|loss| Status::data_loss(loss.to_string()))
}

fn decode(digest: Digest, bytes: &[u8]) -> Result<RulesetArtifact, String> {
    let artifact: RulesetArtifact = serde_json::from_slice(bytes).map_err(|error| error.to_string())?;
    artifact.validate().map_err(|error| error.to_string())?;
    if artifact.digest() == digest { Ok(artifact) } else { Err("its sources do not match its digest".to_owned()) }
}
