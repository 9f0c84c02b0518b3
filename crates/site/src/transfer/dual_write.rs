//! Forwards a moving tenant's changes from the source cell to the target cell, in rounds.

use std::collections::{BTreeMap, BTreeSet};

use protocol::v1;
use scheduling::{Chunk, MAX_STAGE_COMMAND_BYTES, MAX_STAGED_BYTES, StateManifest, TenantState};
use tonic::{Code, Status};
use types::Digest;

use super::{Link, objects};
use crate::cell::failed_to;

/// A snapshot of the tenant's state at one index of the source cell's Raft log.
struct Export {
    manifest: v1::StateManifest,
    chunks: BTreeMap<Digest, Chunk>,
}

/// Forwards a moving tenant's changes to the target cell in rounds. Holds the tenant's state as of the last complete
/// round.
pub(crate) struct DualWrite {
    export: Export,
    state: TenantState,
    /// Keys of mutable objects that still need a recheck after being forwarded to the target cell.
    pub(super) overwritten: BTreeSet<String>,
}

impl DualWrite {
    /// Copies the tenant's current state to the target cell. Also returns the keys of the tenant's stored objects,
    /// which the backfill copies separately.
    pub(super) async fn start(link: &Link) -> Result<(Self, BTreeSet<String>), Status> {
        let export = Export::fetch(link, &BTreeMap::new()).await?;
        let state = export.decode()?;
        export.stage(link, Vec::new()).await?;
        let keys = state.objects().iter().map(objects::key).collect();
        Ok((Self { export, state, overwritten: BTreeSet::new() }, keys))
    }

    /// Copies the stored objects and state chunks that are new since the last round. Returns the digest of the tenant's
    /// state.
    pub(crate) async fn round(&mut self, link: &Link) -> Result<Vec<u8>, Status> {
        let known = &self.export.chunks;
        let export = Export::fetch(link, known).await?;
        let mut changed = None;
        // Skip decoding if the state is unchanged, as it usually is while the tenant is frozen.
        if export.manifest.digest != self.export.manifest.digest {
            let state = export.decode()?;
            let keys: BTreeSet<_> = state.objects_since(&self.state).iter().map(objects::key).collect();
            self.overwritten.extend(keys.iter().filter(|key| objects::is_mutable(key)).cloned());
            objects::synchronize(link, keys).await?;
            changed = Some(state);
        }
        if changed.is_some() || export.manifest.frozen {
            let new = export.chunks.keys().filter(|digest| !known.contains_key(*digest));
            export.stage(link, new.copied().collect()).await?;
        }
        if let Some(state) = changed {
            self.state = state;
        }
        self.export = export;
        Ok(self.export.manifest.digest.clone())
    }

    /// Resends any chunks of the tenant's state that the target cell lacks. A failed round or another controller may
    /// have left the target's copy incomplete.
    pub(crate) async fn restage(&self, link: &Link) -> Result<(), Status> {
        self.export.stage(link, Vec::new()).await
    }
}

impl Export {
    /// Reads the tenant's current state, without transferring the chunks in `known`.
    async fn fetch(link: &Link, known: &BTreeMap<Digest, Chunk>) -> Result<Self, Status> {
        let known_chunks = known.keys().map(|digest| digest.as_bytes().to_vec()).collect();
        let response =
            link.source.export_state(v1::ExportStateRequest { id: Some(link.id.clone()), known_chunks }).await;
        let (manifest, received) = response.map_err(failed_to(format!("export the state from cell {}", link.from)))?;
        let received: BTreeMap<_, _> = received.into_iter().map(Chunk::new).map(|it| (it.digest(), it)).collect();
        let mut chunks = BTreeMap::new();
        for digest in parse_digests(&manifest.chunks)? {
            let chunk = received.get(&digest).or_else(|| known.get(&digest));
            let chunk = chunk.ok_or_else(|| Status::data_loss(format!("the export lacks chunk {digest}")))?;
            chunks.insert(digest, chunk.clone());
        }
        Ok(Self { manifest, chunks })
    }

    fn decode(&self) -> Result<TenantState, Status> {
        let v1::StateManifest { source_index, frozen, .. } = self.manifest;
        let manifest = StateManifest { source_index, chunks: parse_digests(&self.manifest.chunks)?, frozen };
        TenantState::assemble(&manifest, |digest| self.chunks.get(digest)).map_err(|error| {
            Status::data_loss(format!("failed to decode the tenant's state; upgrade the controller: {error}"))
        })
    }

    /// Sends the state manifest and any missing chunks to the target cell. `missing` is the caller's guess of which
    /// chunks the target lacks. A correct guess saves one request.
    async fn stage(&self, link: &Link, mut missing: Vec<Digest>) -> Result<(), Status> {
        let mut manifest = Some(self.manifest.clone());
        // This many requests are enough: each one after the first stages at least one chunk, unless another controller
        // interferes.
        for _ in 0..=self.chunks.len() {
            let mut bytes = 0;
            let chunks = missing.iter().filter_map(|digest| self.chunks.get(digest)).take_while(|chunk| {
                bytes += chunk.bytes().len();
                bytes <= MAX_STAGE_COMMAND_BYTES
            });
            let chunks = chunks.map(|chunk| chunk.bytes().to_vec()).collect();
            let request = v1::ImportStateRequest { id: Some(link.id.clone()), manifest: manifest.take(), chunks };
            let staged = link.target.import_state(request).await.map_err(explain_limit);
            let staged = staged.map_err(failed_to(format!("stage the state in cell {}", link.to)))?;
            // A different digest means that another controller has staged a newer state.
            if staged.missing_chunks.is_empty() || staged.digest != self.manifest.digest {
                return Ok(());
            }
            missing = parse_digests(&staged.missing_chunks)?;
        }
        Err(Status::aborted(format!("failed to copy the tenant: cell {} keeps dropping staged chunks", link.to)))
    }
}

/// Converts a cell's refusal of a state that exceeds its limits to `OUT_OF_RANGE`, which aborts the move.
fn explain_limit(status: Status) -> Status {
    if !matches!(status.code(), Code::InvalidArgument | Code::OutOfRange) {
        return status;
    }
    Status::out_of_range(format!(
        "the tenant's state is too large ({}); a cell accepts {} GiB, or 1 GiB while one of its members is unreachable \
         or runs release 0.4 or earlier",
        status.message(),
        MAX_STAGED_BYTES >> 30
    ))
}

fn parse_digests(digests: &[Vec<u8>]) -> Result<Vec<Digest>, Status> {
    let parsed: Result<_, _> =
        digests.iter().map(|bytes| bytes.as_slice().try_into().map(Digest::from_bytes)).collect();
    parsed.map_err(|_| Status::data_loss("invalid digest of a state chunk: expected 32 bytes"))
}
