//! Keeps a restore from reviving revoked access.

use std::sync::Arc;

use super::State;
use crate::{Phase, RECOVERY_FORMAT};

impl State {
    /// Revokes all API tokens and approved locations, which suspends the corpora of analysts.
    ///
    /// Call this on a state restored from a backup, which cannot know what was revoked after it was taken.
    pub fn revoke_restored_access(&mut self) {
        self.tokens.clear();
        self.approvals.locations = Arc::default();
        self.update_clearances(&mut Vec::new());

        // The sealed copy of an incoming tenant must keep its digest, so its access is revoked when it is activated.
        let Some(cell) = self.cell.as_mut().map(Arc::make_mut) else { return };
        for (tenant, staging) in &mut cell.staged {
            if cell.tenancies.get(tenant).is_some_and(|tenancy| tenancy.phase == Phase::Prepared) {
                Arc::make_mut(staging).is_restored = true;
                // Older releases would ignore the mark.
                self.format = self.format.max(RECOVERY_FORMAT);
            }
        }
    }
}
