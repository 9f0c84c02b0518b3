//! Decides whether a finding continues or reopens the item of its predecessor.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::Change;

/// The relation of a finding to the previous one at its place: there was none, it was open, or it was closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[schema(as = FindingTransition)]
pub enum Transition {
    Opened,
    Continued,
    Reopened,
}

impl Transition {
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Opened => "opened",
            Self::Continued => "continued",
            Self::Reopened => "reopened",
        }
    }
}

/// The alert that a transition causes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Notify {
    /// The item's latest alert ID, only for destinations that did not get it.
    IfUndelivered,
    /// The item's latest alert ID, for all destinations.
    Again,
    /// An alert ID that no receiver has seen.
    New,
}

/// The facts about a finding that has a predecessor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Facts {
    pub change: Change,
    /// Whether the file was deleted or stopped matching in between.
    pub has_returned: bool,
    /// Whether the item is resolved or a false positive.
    pub is_closed: bool,
    /// Whether this finding's own content was marked as a false positive.
    pub is_false_positive: bool,
}

/// Returns a finding's transition and alert, or `None` if it leaves its item as it is.
pub fn decide(facts: Facts) -> Option<(Transition, Notify)> {
    match facts {
        Facts { change: Change::SameContent, has_returned: false, .. } | Facts { is_false_positive: true, .. } => None,
        Facts { is_closed: true, .. } => Some((Transition::Reopened, Notify::New)),
        Facts { change: Change::Other, .. } => Some((Transition::Continued, Notify::New)),
        Facts { has_returned: true, .. } => Some((Transition::Continued, Notify::Again)),
        Facts { change: Change::SameMatches, .. } => Some((Transition::Continued, Notify::IfUndelivered)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn closed_items_reopen_and_open_ones_continue() {
        let continued = |notify| Some((Transition::Continued, notify));
        let reopened = Some((Transition::Reopened, Notify::New));
        for (change, has_returned, if_open, if_closed) in [
            (Change::SameContent, false, None, None),
            (Change::SameContent, true, continued(Notify::Again), reopened),
            (Change::SameMatches, false, continued(Notify::IfUndelivered), reopened),
            (Change::SameMatches, true, continued(Notify::Again), reopened),
            (Change::Other, false, continued(Notify::New), reopened),
            (Change::Other, true, continued(Notify::New), reopened),
        ] {
            let open = Facts { change, has_returned, is_closed: false, is_false_positive: false };
            let closed = Facts { is_closed: true, ..open };
            let false_positive = Facts { is_false_positive: true, ..closed };
            assert_eq!([open, closed, false_positive].map(decide), [if_open, if_closed, None], "{open:?}");
        }
    }
}
