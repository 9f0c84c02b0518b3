//! The records of one ruleset's versions, and the lost findings that a later version may restore.

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};
use types::{Name, RulesetVersion, SegmentOrdinal};

use super::{Difference, EffectsGap, EventReason, Inbox, ListedFinding, VersionRecord};
use crate::paged::PagedMap;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct RulesetEffects {
    pub(crate) records: BTreeMap<RulesetVersion, Arc<VersionRecord>>,
    /// The next ordinal of each corpus when the latest version was added.
    pub(crate) first_new: BTreeMap<Name, SegmentOrdinal>,
    /// The version that lost each finding, and the number of that loss.
    losses: PagedMap<u128, (RulesetVersion, u32)>,
}

impl RulesetEffects {
    pub(super) fn has_lost(&self, finding: u128) -> bool {
        self.losses.get(finding).is_some()
    }

    pub(super) fn tracked_losses(&self) -> usize {
        self.losses.len()
    }

    /// Adds a difference to the records. `room` is the number of further losses that the tenant may track.
    pub(super) fn count(&mut self, difference: &Difference, inbox: &Inbox<'_>, room: &mut usize) {
        for &(_, finding) in &difference.returned {
            self.restore(finding);
        }
        let Some(version) = difference.version else { return };
        let Some(record) = self.records.get_mut(&version).map(Arc::make_mut) else { return };
        record.gained = record.gained.saturating_add(difference.gained);
        if difference.is_incomplete {
            record.gaps.insert(EffectsGap::LostObjects);
        }
        for ended in difference.ended.iter().filter(|ended| ended.reason.is_caused_by_version()) {
            record.ended = record.ended.saturating_add(1);
            if ended.is_suppressed || !inbox.was_open(ended) {
                continue;
            }
            record.ended_open = record.ended_open.saturating_add(1);
            let loss = (ended.reason == EventReason::RuleChanged).then_some(record.lost);
            if let Some(number) = loss {
                record.lost = number.saturating_add(1);
                // An untracked loss is never restored, so it stays flagged until it is acknowledged.
                if *room > 0 {
                    *room -= 1;
                    self.losses.insert(ended.id, (version, number));
                }
            }
            if let Some(summary) = ended.summary.as_deref() {
                record.list(ListedFinding { id: ended.id, loss, summary: summary.clone() });
            }
        }
    }

    fn restore(&mut self, finding: u128) {
        // Check first, because a removal copies a shared page.
        let Some(&(version, number)) = self.losses.get(finding) else { return };
        self.losses.remove(finding);
        if let Some(record) = self.records.get_mut(&version) {
            Arc::make_mut(record).restored.insert(number);
        }
    }

    /// Stops tracking the losses that are acknowledged, which makes room for others.
    pub(super) fn forget_acknowledged(&mut self) {
        self.retain_losses(|record, number| number >= record.acknowledged_losses());
    }

    /// Drops the records of deleted versions, unless they need review.
    pub(crate) fn prune(&mut self, is_stored: impl Fn(RulesetVersion) -> bool) {
        let mut drops_losses = false;
        self.records.retain(|version, record| {
            let stays = is_stored(*version) || record.needs_review();
            drops_losses |= !stays && record.lost > 0;
            stays
        });
        if drops_losses {
            self.retain_losses(|_, _| true);
        }
    }

    /// Keeps the losses that have a record, and that `keeps` accepts.
    fn retain_losses(&mut self, keeps: impl Fn(&VersionRecord, u32) -> bool) {
        let mut kept = PagedMap::new();
        for (finding, &(version, number)) in self.losses.iter() {
            if self.records.get(&version).is_some_and(|record| keeps(record, number)) {
                kept.insert(finding, (version, number));
            }
        }
        self.losses = kept;
    }
}
