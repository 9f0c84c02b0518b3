//! Decides whether a file is clean. Every interface that can say so calls [`ScanFacts::decide`].

use std::{collections::BTreeSet, fmt};

use serde::Serialize;

use crate::{ArchiveProblem, Exception, FileVerdict};

/// The reason why a scan does not cover all of a file. A file with several is counted under the first one here.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(into = "&str")]
pub enum Cause {
    NotFound,
    Encrypted,
    Unsupported,
    Damaged,
    /// The file or its contents exceed a limit.
    TooLarge,
    /// The file was changed or deleted between its listing and the end of its scan.
    Changed,
    Unreadable,
    TimedOut,
    Crashed,
    /// A ruleset or a job failed, or its results are lost.
    Failed,
    /// No rule ran that can report a match.
    NoRules,
    /// The corpus never scans a file with this key. Only a request for a verdict returns it.
    Excluded,
}

/// The facts about the scan of a file, or of a group of files.
#[derive(Clone, Debug)]
pub struct ScanFacts {
    /// Whether the scan has a rule that is neither disabled nor private.
    pub has_rules: bool,
    /// Whether a match counts. The caller applies suppressions, which differ by interface.
    pub is_matched: bool,
    /// Whether further results are awaited.
    pub is_pending: bool,
    /// The failures of the scan and of single rules, and the problems of archives.
    pub problems: BTreeSet<Cause>,
}

/// A verdict, and the reasons why the scan may have missed a match. A clean file has none, but a matched one may.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Decision {
    pub verdict: FileVerdict,
    pub causes: BTreeSet<Cause>,
}

impl ScanFacts {
    pub fn decide(self) -> Decision {
        let Self { has_rules, is_matched, is_pending, problems: mut causes } = self;
        let verdict = if is_matched {
            FileVerdict::Matched
        } else if !causes.is_empty() {
            FileVerdict::Incomplete
        } else if is_pending {
            FileVerdict::Pending
        } else if has_rules {
            FileVerdict::Clean
        } else {
            FileVerdict::Incomplete
        };
        causes.extend((!has_rules).then_some(Cause::NoRules));
        Decision { verdict, causes }
    }
}

impl Cause {
    /// Explains [`Self::NoRules`] to people.
    pub const NO_RULES_TEXT: &str = "no rule ran, because all are disabled or private";

    const ALL: [Self; 12] = [
        Self::NotFound,
        Self::Encrypted,
        Self::Unsupported,
        Self::Damaged,
        Self::TooLarge,
        Self::Changed,
        Self::Unreadable,
        Self::TimedOut,
        Self::Crashed,
        Self::Failed,
        Self::NoRules,
        Self::Excluded,
    ];

    /// Parses a code. One from a later release becomes [`Self::Failed`].
    pub fn from_code(code: &str) -> Self {
        Self::ALL.into_iter().find(|cause| <&str>::from(*cause) == code).unwrap_or(Self::Failed)
    }

    /// Returns the codes of `causes`.
    pub fn codes(causes: &BTreeSet<Self>) -> Vec<String> {
        causes.iter().map(Self::to_string).collect()
    }

    /// Returns whether the cause lies in the file's content, so that another scan with the same settings has it too.
    pub const fn is_lasting(self) -> bool {
        matches!(self, Self::Encrypted | Self::Unsupported | Self::Damaged | Self::TooLarge)
    }

    /// Returns the term of a hunt's receipt that counts the file.
    pub const fn exception(self) -> Exception {
        match self {
            Self::Encrypted | Self::Unsupported | Self::Damaged | Self::Unreadable | Self::Excluded => {
                Exception::Unreadable
            }
            Self::TooLarge => Exception::TooLarge,
            Self::NotFound | Self::Changed => Exception::Gone,
            Self::TimedOut => Exception::TimedOut,
            Self::Crashed => Exception::Crashed,
            Self::Failed | Self::NoRules => Exception::Abandoned,
        }
    }
}

impl From<Cause> for &str {
    fn from(cause: Cause) -> Self {
        match cause {
            Cause::NotFound => "not_found",
            Cause::Encrypted => "encrypted",
            Cause::Unsupported => "unsupported",
            Cause::Damaged => "damaged",
            Cause::TooLarge => "too_large",
            Cause::Changed => "changed",
            Cause::Unreadable => "unreadable",
            Cause::TimedOut => "timed_out",
            Cause::Crashed => "crashed",
            Cause::Failed => "failed",
            Cause::NoRules => "no_rules",
            Cause::Excluded => "excluded",
        }
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad((*self).into())
    }
}

impl From<Exception> for Cause {
    fn from(exception: Exception) -> Self {
        match exception {
            Exception::TimedOut => Self::TimedOut,
            Exception::Crashed => Self::Crashed,
            Exception::TooLarge => Self::TooLarge,
            Exception::Unreadable => Self::Unreadable,
            Exception::Gone => Self::Changed,
            Exception::Abandoned => Self::Failed,
        }
    }
}

impl From<ArchiveProblem> for Cause {
    fn from(problem: ArchiveProblem) -> Self {
        match problem {
            ArchiveProblem::Encrypted => Self::Encrypted,
            ArchiveProblem::Unsupported => Self::Unsupported,
            ArchiveProblem::Damaged | ArchiveProblem::Truncated => Self::Damaged,
            ArchiveProblem::DepthLimit
            | ArchiveProblem::MemberLimit
            | ArchiveProblem::TotalSizeLimit
            | ArchiveProblem::MemberSizeLimit
            | ArchiveProblem::MemoryLimit
            | ArchiveProblem::FindingsLimit
            | ArchiveProblem::ContainerBytes => Self::TooLarge,
            ArchiveProblem::TemporarySpace => Self::Unreadable,
            ArchiveProblem::TimeLimit => Self::TimedOut,
            ArchiveProblem::ScanFailed => Self::Crashed,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_finished_scan_with_rules_and_without_problems_is_clean() {
        use {Cause::*, FileVerdict::*};
        for ((has_rules, is_matched, is_pending, problem), verdict, causes) in [
            ((true, false, false, None), Clean, vec![]),
            ((false, false, false, None), Incomplete, vec![NoRules]),
            ((false, false, true, None), Pending, vec![NoRules]),
            ((true, false, true, None), Pending, vec![]),
            ((true, false, true, Some(Damaged)), Incomplete, vec![Damaged]),
            ((true, true, true, Some(Encrypted)), Matched, vec![Encrypted]),
        ] {
            let facts = ScanFacts { has_rules, is_matched, is_pending, problems: problem.into_iter().collect() };
            assert_eq!(facts.decide(), Decision { verdict, causes: causes.into_iter().collect() });
        }
    }

    #[test]
    fn codes_and_exceptions_round_trip() {
        assert_eq!(Cause::ALL.map(|cause| Cause::from_code(cause.into())), Cause::ALL);
        assert_eq!(Exception::ALL.map(|exception| Cause::from(exception).exception()), Exception::ALL);
        assert_eq!(Cause::from_code("from_a_later_release"), Cause::Failed);
    }
}
