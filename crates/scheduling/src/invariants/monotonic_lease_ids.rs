//! Invariant: lease IDs, which serve as fencing tokens, strictly increase.

use types::LeaseId;

use super::Step;
use crate::Event;

#[derive(Debug, Default)]
pub(super) struct LeaseIds {
    last: Option<LeaseId>,
}

impl LeaseIds {
    pub(super) fn check(&mut self, step: &Step<'_>) {
        for event in step.events {
            let Event::LeaseGranted { lease, .. } = event else { continue };
            assert!(Some(*lease) > self.last, "{lease} came after {:?}", self.last);
            assert_eq!(lease.index, step.after.lease_index(step.stamp.index));
            self.last = Some(*lease);
        }
    }
}
