//! The triage decisions that reports include, and the changes that alerts report.

use findings::{Finding, FindingId};
use types::Timestamp;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TriageState {
    New,
    InProgress,
    Resolved,
    FalsePositive,
}

/// The latest state, note and assignee that a user gave to a finding.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Decision<'a> {
    pub state: TriageState,
    pub note: &'a str,
    /// Empty if the finding is unassigned.
    pub assignee: &'a str,
    pub user: &'a str,
    pub at: Timestamp,
}

/// A new decision about one finding. Its time is that of its [`Alert`](crate::Alert).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TriageChange {
    pub finding_id: FindingId,
    /// `None` if the finding is not in storage.
    pub finding: Option<Finding>,
    /// The decision's number. A tenant's later decisions have higher ones.
    pub revision: u64,
    pub state: TriageState,
    pub note: String,
    /// Empty if the finding is unassigned.
    pub assignee: String,
    pub user: String,
    /// Number of further findings that the same request changed, and that get no message of their own.
    pub others: u64,
    /// The code of the reason why the finding ended or returned, such as `rule_changed`. `None` for a user's decision.
    pub reason: Option<&'static str>,
}

impl TriageChange {
    /// Returns "ended" or "returned", or `None` for a user's decision.
    pub(crate) fn transition(&self) -> Option<&'static str> {
        self.reason.map(|_| if self.state == TriageState::New { "returned" } else { "ended" })
    }

    pub(crate) fn decision(&self, at: Timestamp) -> Decision<'_> {
        Decision { state: self.state, note: &self.note, assignee: &self.assignee, user: &self.user, at }
    }
}

impl TriageState {
    /// Returns the state as it is written in a sentence.
    pub(crate) const fn in_words(self) -> &'static str {
        match self {
            Self::New => "new",
            Self::InProgress => "in progress",
            Self::Resolved => "resolved",
            Self::FalsePositive => "false positive",
        }
    }

    pub const fn as_str(self) -> &'static str {
        match self {
            Self::New => "new",
            Self::InProgress => "in_progress",
            Self::Resolved => "resolved",
            Self::FalsePositive => "false_positive",
        }
    }
}
