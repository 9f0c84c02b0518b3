//! Invariant: the planner produces only valid grants and leaves no slot empty while there is work.

use types::SessionId;

use super::Step;
use crate::{Capabilities, Command, Event, FreeSlots, NEWEST_FORMAT, Planner, Reservations, Stamp};

const SLOTS: u32 = 3;

/// Checks that the state accepts every planned grant, and that the plan fills as many slots as it can.
///
/// Log entries alternate between a simulated worker that supports every kind of job and one that only lists and scans.
/// The number of filled slots is checked only for the latter.
pub(super) fn check(step: &Step<'_>) {
    let Some((session, _)) = step.after.sessions().next() else {
        return;
    };
    let ended = SessionId { index: u64::MAX, slot: 0 };
    let free = [ended, session].map(|session| FreeSlots { session, slots: SLOTS });
    let (mut planner, is_capable) = (Planner::default(), step.stamp.index.is_multiple_of(2));
    if is_capable {
        planner.set_format(NEWEST_FORMAT);
        planner.set_capabilities(
            session,
            Capabilities {
                incremental: true,
                index_format: 1,
                yara_x: true,
                identities: true,
                backfills: true,
                large_segments: true,
                object_versions: true,
                compares: true,
                containers: true,
                large_files: true,
                conventions: true,
                dataset_values: true,
            },
        );
        planner.want_look_ups(step.after.corpora().map(|(id, _)| id).filter(|id| id.0 % 2 == 0).collect());
    } else {
        planner.set_capabilities(
            session,
            Capabilities { containers: true, dataset_values: true, ..Capabilities::default() },
        );
    }
    let grants = planner.plan(step.after, &Reservations::default(), step.now, &free);
    if let Some(grantable) = step.grantable.filter(|_| !is_capable) {
        assert_eq!(grants.len(), grantable.min(SLOTS as usize));
    }
    let stamp = Stamp { index: step.stamp.index + 1, at: step.now, first_slot: 0 };
    let events = step.after.clone().apply(stamp, Command::GrantLeases { grants });
    assert!(events.iter().all(|event| matches!(event, Event::LeaseGranted { .. })), "{events:?}");
}
