//! Copies a tenant from one cell to another: its state, its objects, and the list of prefilter false negatives.
//!
//! A [`Transfer`] can be dropped without losing progress, because a new one finds where to resume by comparing the two
//! cells. Every operation is safe to repeat after it fails or is cancelled.

mod backfill;
mod dual_write;
mod link;
mod objects;
mod throttle;

use std::collections::BTreeSet;

use futures::future::try_join;
use protocol::v1;
use tonic::Status;
use tracing::warn;

use crate::cell::failed_to;
pub(crate) use backfill::{Backfill, BackfillProgress};
pub(crate) use dual_write::DualWrite;
pub(crate) use link::Link;

/// Tracks the copying of one tenant's data during one move.
pub(crate) struct Transfer {
    pub(crate) dual_write: DualWrite,
    pub(crate) backfill: Backfill,
    /// Keys of the objects that the tenant's state does not refer to, which only a storage listing can find. These are
    /// already copied or queued for the backfill, so `catch_up` skips them.
    unnamed: BTreeSet<String>,
}

impl Transfer {
    /// Exports the tenant's state, and finds the objects that the target lacks.
    pub(crate) async fn start(link: &Link) -> Result<Self, Status> {
        let (dual_write, mut keys) = DualWrite::start(link).await?;
        let unnamed = list_unnamed(link).await?;
        keys.extend(unnamed.iter().cloned());
        Ok(Self { dual_write, backfill: Backfill::plan(link, keys).await?, unnamed })
    }

    /// Brings the target cell's copy of the tenant up to date. Call this before draining the tenant's jobs, so that
    /// less remains to be copied afterwards.
    ///
    /// An ordinary forwarding round finds changes only through the tenant's state. This method also copies objects that
    /// the state does not reference, or that were rewritten without a state change. It checks only what is new since
    /// its last call.
    pub(crate) async fn catch_up(&mut self, link: &Link) -> Result<(), Status> {
        self.dual_write.round(link).await?;
        let unnamed = list_unnamed(link).await?;
        let mutable = self.dual_write.overwritten.union(&self.backfill.change_times);
        objects::synchronize(link, unnamed.difference(&self.unnamed).chain(mutable).cloned().collect()).await?;
        self.unnamed.extend(unnamed);
        self.dual_write.overwritten.clear();
        self.backfill.change_times.clear();
        Ok(())
    }

    /// Copies the last changes after the tenant's writes have been frozen. Returns the digest of the tenant's state.
    pub(crate) async fn finish(&mut self, link: &Link) -> Result<Vec<u8>, Status> {
        let (digest, ()) = try_join(self.dual_write.round(link), merge_prefilter_misses(link)).await?;
        Ok(digest)
    }
}

/// Asks the target cell to verify its copy of the tenant. Returns the reasons why the target cannot serve the tenant.
///
/// A missing object is copied again before it counts as a problem. An object that the source cell also lacks is not a
/// problem: the target will repair the loss, as the source would have done.
pub(crate) async fn verify(link: &Link, thorough: bool) -> Result<Vec<String>, Status> {
    let check = || async {
        let request = v1::VerifyImportRequest { id: Some(link.id.clone()), thorough };
        link.target.verify_import(request).await.map_err(failed_to(format!("verify the copy in cell {}", link.to)))
    };
    merge_prefilter_misses(link).await?;
    let mut result = check().await?;
    if !result.missing_objects.is_empty() {
        objects::synchronize(link, result.missing_objects.into_iter().collect()).await?;
        result = check().await?;
    }
    let missing = result.missing_objects.len();
    let (at_source, _) = objects::compare(link, result.missing_objects.into_iter().collect()).await?;
    if at_source.len() < missing {
        let objects = missing - at_source.len();
        warn!(tenant = link.id.tenant, cell = %link.from, objects, "objects are missing from the source cell");
    }
    result.problems.extend(at_source.first().map(|key| format!("object {key} is missing after it was copied")));
    Ok(result.problems)
}

/// Gives both cells the union of their known prefilter false negatives, so that both bypass the prefilter for the
/// affected rules.
///
/// The source cell merges first, so the target also receives the time at which the source first saw each entry.
async fn merge_prefilter_misses(link: &Link) -> Result<(), Status> {
    let merge = async {
        let of_target = link.target.merge_prefilter_misses(v1::PrefilterMisses::default()).await?;
        let merged = link.source.merge_prefilter_misses(of_target).await?;
        if !merged.json.is_empty() {
            link.target.merge_prefilter_misses(merged).await?;
        }
        Ok(())
    };
    merge.await.map_err(failed_to("merge the prefilter misses"))
}

async fn list_unnamed(link: &Link) -> Result<BTreeSet<String>, Status> {
    let listed = link.source.list_unnamed_objects(link.id.clone()).await;
    let listed = listed.map_err(failed_to(format!("list objects in cell {}", link.from)))?;
    Ok(listed.into_iter().map(|object| object.key).collect())
}
