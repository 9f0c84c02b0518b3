//! Stores the hashes and first-seen times of replaced entries with their successors, so that a touch keeps the time.

use std::collections::BTreeMap;

use corpus::{Identities, Predecessor};
use futures::future::try_join_all;
use protocol::v1;
use store::keys;
use tokio::sync::Semaphore;
use types::{Digest, FileOrdinal, SegmentDescriptor, SegmentOrdinal, Tenant};

use super::{Error, Job, Lister};

/// Limits the identities objects that all listings read at a time. Each is held in memory.
static READS: Semaphore = Semaphore::const_new(8);

/// A file of a new segment, and its entry in an earlier one.
struct Replacement {
    file: FileOrdinal,
    old_file: FileOrdinal,
}

impl Lister {
    /// Creates the identities object of a new `segment`, with the predecessors of its `replaced` files.
    ///
    /// Writes nothing unless an earlier segment has identities, which shows that the cluster's log format allows them.
    pub(super) async fn put_predecessors(
        &self,
        job: &Job<'_>,
        segment: &SegmentDescriptor,
        replaced: &v1::Replacements,
    ) -> Result<(), Error> {
        let mut by_segment: BTreeMap<u32, Vec<Replacement>> = BTreeMap::new();
        for ((file, old_file), old) in replaced.files.iter().zip(&replaced.old_files).zip(&replaced.old_segments) {
            let replacement = Replacement { file: FileOrdinal(*file), old_file: FileOrdinal(*old_file) };
            by_segment.entry(*old).or_default().push(replacement);
        }
        let ordinals = by_segment.keys().copied().collect();
        let earlier = self.fetch_selected(job.corpus.id, ordinals).await?.live;
        let tenant = &job.corpus.key.tenant;
        let mut reads = Vec::new();
        for (ordinal, files) in by_segment {
            if let Some(old) = earlier.get(&SegmentOrdinal(ordinal)) {
                reads.push(self.read_predecessors(tenant, old.manifest, files));
            }
        }
        let mut rows = Identities::unknown(segment.files as usize);
        rows.predecessors = try_join_all(reads).await?.into_iter().flatten().collect();
        if !rows.predecessors.is_empty() {
            // A segment with the same manifest may exist, and must keep its identities.
            self.store.put_new(&keys::identities(tenant, &segment.manifest), rows.encode(&segment.manifest)).await?;
        }
        Ok(())
    }

    /// Returns the predecessors that the segment with this `manifest` has for `files`. A lost object has none.
    async fn read_predecessors(
        &self,
        tenant: &Tenant,
        manifest: Digest,
        files: Vec<Replacement>,
    ) -> Result<Vec<(FileOrdinal, Predecessor)>, Error> {
        let select = move |rows: Identities| -> Vec<(FileOrdinal, Predecessor)> {
            files
                .into_iter()
                .filter_map(|Replacement { file, old_file }| Some((file, rows.as_predecessor(old_file)?)))
                .collect()
        };
        // The semaphore is never closed.
        let _permit = READS.acquire().await;
        let found = objects::identities(tenant, manifest).map(select).read(&self.store).await?;
        Ok(found.unwrap_or_default())
    }
}
