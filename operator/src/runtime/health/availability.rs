//! The test that decides whether a resource's pods make it ready.
//!
//! Missing pods alone are no fault, because scaling, rolling updates and drains remove pods too. A pod that cannot start
//! is reported separately, as a warning.

use crd::{ConditionType::Ready, reason};

use crate::runtime::conditions::ConditionUpdate;

/// The share of a resource's pods that serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Availability {
    /// All wanted pods serve, or none is wanted.
    Full,
    /// Some pods are missing, but every group has enough.
    Partial,
    Unavailable,
}

/// Pods that can stand in for each other, such as the servers of one shard.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PodGroup {
    pub(crate) serving: usize,
    /// Number of pods without which the group cannot serve.
    pub(crate) needed: usize,
    pub(crate) wanted: usize,
}

impl Availability {
    pub(crate) fn of(groups: &[PodGroup]) -> Self {
        if groups.iter().any(|group| group.wanted > 0 && group.serving < group.needed) {
            Self::Unavailable
        } else if groups.iter().any(|group| group.serving < group.wanted) {
            Self::Partial
        } else {
            Self::Full
        }
    }

    /// Returns the report for `Ready`.
    pub(crate) fn report(self, message: impl Into<String>) -> ConditionUpdate {
        match self {
            Self::Full => ConditionUpdate::yes(Ready, reason::AS_EXPECTED, message),
            Self::Partial => ConditionUpdate::yes(Ready, reason::WAITING_FOR_PODS, message),
            Self::Unavailable => ConditionUpdate::no(Ready, reason::WAITING_FOR_PODS, message),
        }
    }
}
