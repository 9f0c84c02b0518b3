//! Decides when automatic garbage collection lists the object storage again.
//!
//! A pass costs one request per 1,000 stored objects, however little has changed. Time and log entries pay for the next
//! one, so the average cost follows the cluster's activity. Waiting is safe, because it only delays deletions.

use std::time::Duration;

use scheduling::State;
use tokio::time::Instant;

use super::Deletions;

/// Number of objects that every run may list.
const FREE_OBJECTS: u64 = 10_000;
/// Number of objects that each second pays for. An idle cluster sends 360 list requests per hour.
const OBJECTS_PER_SECOND: u64 = 100;
/// Number of objects that each log entry pays for. It exceeds the garbage that a typical entry leaves.
const OBJECTS_PER_ENTRY: u64 = 100;
const MAX_PAUSE: Duration = Duration::from_secs(7 * 24 * 3600);

/// The circumstances of this leader's last complete pass.
pub(super) struct LastPass {
    started: Instant,
    index: u64,
    listed: u64,
    imports: (u64, bool),
}

impl LastPass {
    /// Records a pass that listed `listed` objects. `index` is the last log entry in the `state` that it used.
    pub(super) fn new(started: Instant, index: u64, state: &State, listed: u64) -> Self {
        Self { started, index, listed, imports: imports(state) }
    }

    /// Returns whether another pass is due.
    pub(super) fn is_outdated(&self, now: Instant, index: u64, state: &State) -> bool {
        let (pause, entries) = (now - self.started, index.saturating_sub(self.index));
        let paid = FREE_OBJECTS + pause.as_secs() * OBJECTS_PER_SECOND + entries * OBJECTS_PER_ENTRY;
        // A tenant that arrives uses marked objects again without rewriting them. Their marks must be removed before it
        // can leave again.
        paid >= self.listed || pause >= MAX_PAUSE || imports(state) != self.imports
    }
}

fn imports(state: &State) -> (u64, bool) {
    (state.imports_begun(), Deletions::are_paused(state))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_storage_is_listed_again_only_after_much_time_or_change() {
        let (started, state) = (Instant::now(), State::default());
        let is_due = |listed, hours: u64, entries: u64| {
            let now = started + Duration::from_secs(hours * 3600);
            LastPass::new(started, 7, &state, listed).is_outdated(now, 7 + entries, &state)
        };
        assert!(is_due(10_000, 0, 0) && is_due(370_000, 1, 0));
        assert_eq!([1, 61, 62].map(|hours| is_due(22_000_000, hours, 0)), [false, false, true]);
        assert_eq!([1_000, 220_000].map(|entries| is_due(22_000_000, 1, entries)), [false, true]);
        assert_eq!([167, 168].map(|hours| is_due(130_000_000, hours, 0)), [false, true]);

        let before_an_import = LastPass { imports: (1, false), ..LastPass::new(started, 7, &state, 22_000_000) };
        assert!(before_an_import.is_outdated(started, 7, &state));
    }
}
