//! Checks that leases are exclusive. At most one lease may scan or merge a given segment. At most one lease may add a
//! given file to a corpus. Every lease must belong to a live session.

use super::Step;
use crate::Work;

pub(super) fn check(step: &Step<'_>) {
    let leases: Vec<_> = step.after.leases().collect();
    for (at, (id, lease)) in leases.iter().enumerate() {
        for (_, earlier) in leases[..at].iter().filter(|(_, it)| it.work.corpus() == lease.work.corpus()) {
            assert!(!excludes(&earlier.work, &lease.work), "{:?} started beside {:?}", lease.work, earlier.work);
        }
        let session = step.after.session(lease.session).expect("the lease's session is live");
        assert!(session.leases.contains(id));
    }
    let scans = leases.iter().filter(|(_, lease)| matches!(lease.work, Work::Scan { .. })).count() as u64;
    assert_eq!(step.after.backlog().leased_segments, scans);
}

/// Returns whether the job `later` must wait for the running job `earlier`. Both jobs belong to the same corpus.
fn excludes(earlier: &Work, later: &Work) -> bool {
    match (earlier, later) {
        (Work::Scan { segment, .. }, Work::Scan { segment: other, .. })
        | (Work::Index { segment, .. }, Work::Index { segment: other, .. }) => segment == other,
        (Work::Scan { segment, .. }, Work::Compact { sources, .. })
        | (Work::Compact { sources, .. }, Work::Scan { segment, .. }) => sources.contains(segment),
        (Work::ListRange { start, end, .. }, Work::ListRange { start: other, end: other_end, .. }) => {
            end.as_ref().is_none_or(|end| other < end) && other_end.as_ref().is_none_or(|end| start < end)
        }
        (Work::Scan { .. } | Work::Index { .. }, _)
        | (_, Work::Scan { .. } | Work::Index { .. })
        | (Work::ListRange { .. }, Work::LookUp { .. }) => false,
        _ => true,
    }
}
