//! `--fail-on`: turns the receipt of a scan into an exit code.

use anyhow::Result;

use super::Receipt;
use crate::{
    render::{StdoutClosed, plural},
    report::CheckFailed,
};

/// Exit code for findings. Codes 1 and 2 already mean a failure and a usage error.
const EXIT_FINDINGS: u8 = 3;
const EXIT_UNSCANNED: u8 = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Condition {
    /// A rule matched, and --min-severity does not hide it: exit code 3
    Findings,
    /// A file has no complete result, or a link, special file or unreadable directory was skipped: exit code 4
    Unscanned,
    /// Either condition; exit code 3 if both apply
    Any,
}

#[derive(Clone, Debug, Default, clap::Args)]
pub(super) struct FailOn {
    /// Exit with 3 if there are findings, or with 4 if something was not scanned. Without a value, the condition is
    /// `any`
    #[arg(long, value_name = "CONDITION", num_args = 0..=1, value_delimiter = ',', default_missing_value = "any")]
    fail_on: Vec<Condition>,
}

impl FailOn {
    /// Fails if the receipt meets one of the `--fail-on` conditions.
    pub(super) fn check(&self, receipt: &Receipt) -> Result<()> {
        let Receipt { matched, clean, partly_scanned, prefilter_false_negatives, findings, not_listed, .. } = receipt;
        // Filtered files were excluded on purpose, and vanished files no longer exist, so neither counts. Folder
        // placeholders have no content.
        let skipped = not_listed.symlinks + (not_listed.special - receipt.placeholders) + not_listed.unreadable;
        let unscanned = receipt.done() - matched - clean + partly_scanned + skipped;
        if self.has(Condition::Findings) && *findings > 0 {
            Err(failed(EXIT_FINDINGS, &plural(*findings, "finding")))
        } else if self.has(Condition::Unscanned) && unscanned > 0 {
            Err(failed(EXIT_UNSCANNED, &format!("{} not fully scanned", plural(unscanned, "path"))))
        } else if self.has(Condition::Unscanned) && *prefilter_false_negatives > 0 {
            Err(failed(EXIT_UNSCANNED, "the prefilter may have missed matches"))
        } else {
            Ok(())
        }
    }

    /// With `--fail-on`, treats a closed standard output as a failure. Returns other errors unchanged.
    ///
    /// A closed output, as when `head` exits, normally gives exit code 0. An unfinished scan would then seem to have
    /// passed the check.
    pub(super) fn check_aborted(&self, error: anyhow::Error) -> anyhow::Error {
        if error.is::<StdoutClosed>() && !self.fail_on.is_empty() {
            return failed(EXIT_UNSCANNED, "standard output was closed before the scan finished");
        }
        error
    }

    fn has(&self, condition: Condition) -> bool {
        self.fail_on.contains(&condition) || self.fail_on.contains(&Condition::Any)
    }
}

fn failed(exit_code: u8, reason: &str) -> anyhow::Error {
    CheckFailed { exit_code, message: format!("{reason} (--fail-on)") }.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn code(error: &anyhow::Error) -> u8 {
        error.downcast_ref::<CheckFailed>().map_or(0, |failed| failed.exit_code)
    }

    #[test]
    fn a_match_does_not_hide_that_the_scan_was_incomplete() {
        let fail_on = FailOn { fail_on: vec![Condition::Unscanned] };
        let matched = || Receipt { matched: 1, findings: 1, ..Receipt::default() };
        assert!(fail_on.check(&matched()).is_ok());
        for incomplete in [
            Receipt { partly_scanned: 1, ..matched() },
            Receipt { prefilter_false_negatives: 1, ..matched() },
            Receipt { timed_out: 1, ..matched() },
            Receipt { too_large: 1, ..matched() },
        ] {
            assert_eq!(code(&fail_on.check(&incomplete).unwrap_err()), 4, "{incomplete:?}");
        }
    }

    #[test]
    fn closed_output_fails_only_a_scan_with_conditions() {
        assert_eq!(code(&FailOn { fail_on: vec![Condition::Findings] }.check_aborted(StdoutClosed.into())), 4);
        assert!(FailOn::default().check_aborted(StdoutClosed.into()).is::<StdoutClosed>());
    }
}
