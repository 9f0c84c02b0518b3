//! Runs look-up jobs. Change events name files that may have changed, and a look-up job compares those files with the
//! stored segments.
//!
//! The job uses only each file's current state, so duplicate, late and reordered events are harmless.

use std::collections::BTreeSet;

use corpus::{ListingSummary, Presence};
use protocol::v1;

use super::{
    Error, Job, Lister, Outcome,
    doubts::Doubts,
    known::{Range, position},
    packer::SegmentPacker,
    tail::Wanted,
};
use crate::origin::unmounted::check_root;

impl Lister {
    pub(super) async fn look_up_keys(
        &self,
        job: &Job<'_>,
        mut keys: Vec<Vec<u8>>,
        event_keys: BTreeSet<Vec<u8>>,
        ranges: Vec<v1::KeyRange>,
    ) -> Result<Outcome, Error> {
        let mut ranges = ranges.iter().map(Range::from_wire).collect::<Result<Vec<_>, _>>()?;
        if ranges.is_empty() {
            ranges.push(Range::default());
        }
        // Skip keys outside the job's ranges: without their catalog, stored files would look new. Also skip keys that
        // the corpus's patterns exclude, which listings handle.
        keys.retain(|key| position(&ranges, key).is_some() && job.corpus.patterns.matches(key));
        keys.sort_unstable();
        keys.dedup();
        if keys.is_empty() {
            return Ok(Outcome::LookedUp(v1::LookedUp::default()));
        }

        let origin = self.open_origin(job).await?;
        // The stored versions of these keys can be read at the same time, because no other job stores them meanwhile.
        let (wanted, mut known) = (Wanted::keys(&keys), Vec::new());
        let mut add = |entry| known.push(entry);
        let read = async {
            let ((), presences, stored) = tokio::join!(
                Box::pin(self.store.refresh_marker()),
                Box::pin(origin.look_up(keys.clone(), job.corpus.mounts.clone())),
                Box::pin(self.find_stored(job, &ranges, &wanted, &mut add)),
            );
            Ok((presences?, stored?))
        };
        let (presences, stored) = job.unless_cancelled(Box::pin(read)).await?;
        if presences.contains(&Presence::Unknown) {
            // Another worker may have the volume. If not, only a listing can find or count these files.
            check_root(&job.corpus.mounts, &origin).await?;
            job.request_listing().await;
        }
        let mut settled = Vec::new();
        let mut found = Vec::new();
        let mut result = v1::LookedUp::default();
        for (key, presence) in keys.into_iter().zip(presences) {
            match presence {
                Presence::Present(file) => found.push(file),
                Presence::Absent => {}
                Presence::Skipped => result.skipped.push(key.clone()),
                Presence::Unknown => {
                    result.unknown.push(key);
                    continue;
                }
            }
            settled.push(key);
        }

        known.retain(|entry| settled.binary_search(&entry.key).is_ok());
        known.sort_unstable();
        known.dedup_by_key(|entry| (entry.segment, entry.file));
        let doubts = Doubts::of_look_up(&known, &event_keys);
        doubts.forget_ctimes(&mut known);
        let differences = corpus::reconcile(known, found, &ListingSummary::default(), &job.corpus.patterns);
        let packer = SegmentPacker::after(stored.next as usize, job.corpus.scope).without_large_segments();
        Box::pin(self.commit(job, &origin, &stored, differences, doubts, packer)).await?;
        Ok(Outcome::LookedUp(result))
    }
}
