//! Invariant: once a segment has been scanned with a ruleset version, it is not granted again for that version. Rescans
//! and released checks are exempt.

use super::Step;
use crate::{Event, Work};

pub(super) fn check(step: &Step<'_>) {
    for event in step.events {
        let Event::LeaseGranted { lease, .. } = event else { continue };
        let Work::Scan { corpus, segment, targets } =
            &step.after.lease(*lease).expect("a granted lease is in the state").work
        else {
            continue;
        };
        for target in targets {
            let coverage = step.before.coverage(*corpus, target.ruleset).expect("every granted target has coverage");
            let done = coverage.done_version(*segment);
            let is_new = done.is_none_or(|done| done < target.to)
                || coverage.is_marked_for_rescan(*segment)
                || coverage.released().contains(segment.0);
            assert!(is_new, "{segment} was done at {done:?}, granted {target:?}");
            assert_eq!(done, target.from, "a delta starts from the done version");
        }
    }
}
