//! Repeats revocations in a state that was restored from a backup.

use super::State;
use crate::{Command, Stamp};

impl State {
    /// Applies a command even if its tenant is frozen, suspended or on hold.
    ///
    /// Call this only on a restored state that no cluster serves yet, to repeat a change that followed the backup.
    pub fn apply_to_restored(&mut self, stamp: Stamp, command: Command) {
        // Only these two fields fence tenants.
        let cell = self.cell.take();
        let held = std::mem::take(&mut self.held);
        self.apply(stamp, command);
        self.cell = cell;
        self.held = held;
    }
}
