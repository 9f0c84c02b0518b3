//! Prints the gaps of an answer, and turns its verdict into an exit code.

use anyhow::Result;
use authoring::test_report::RuleTestUnscanned;
use client::coverage::{Coverage, GapKind, SkippedEvidence, Verdict};

use super::{bytes, one_line, plural};
use crate::report::{CheckFailed, notify};

/// Exit code for an answer that is unknown or incomplete.
pub const EXIT_UNKNOWN: u8 = 4;
/// Maximum number of unreadable files that a search prints. This limit does not apply to `--json`.
pub const MAX_UNREADABLE_LINES: usize = 20;

/// Prints each gap that is not permanent, with its action. Omits the files after a limit that the user set.
///
/// Also warns of a deleted corpus, and of an empty one, because a volume that has never been mounted looks the same.
pub fn warn(gaps: &Coverage) {
    let absent = gaps.iter().filter(|gap| gap.is_absent_corpus());
    for gap in gaps.open_gaps().filter(|gap| gap.kind != GapKind::Unfinished).chain(absent) {
        notify(format!("warning: {}", one_line(&gap.message)));
        gap.action.iter().for_each(|action| notify(format!("   help: {}", one_line(action))));
    }
}

/// Formats the total of the skipped contents, and the largest items with their remedies. Empty if nothing was skipped.
pub fn describe_skipped(skipped: &SkippedEvidence) -> Vec<String> {
    if skipped.files == 0 {
        return Vec::new();
    }
    let weight = if skipped.decisive { ", including most of a host or collection" } else { "" };
    let mut lines = vec![format!("skipped: {} in {}{weight}", bytes(skipped.bytes), plural(skipped.files, "file"))];
    for file in &skipped.largest {
        lines.push(format!("  {}  {}: {}", bytes(file.bytes), one_line(&file.path), one_line(&file.remedy)));
    }
    lines
}

/// Prints the contents that a look-up or a search has skipped.
pub fn notify_skipped(gaps: &Coverage) {
    for line in describe_skipped(gaps.skipped()) {
        notify(line);
    }
}

/// Prints a file that a search could not read completely.
pub fn notify_unreadable(file: &RuleTestUnscanned) {
    let reason = file.reason.as_ref().map_or(String::new(), |reason| format!(" ({reason})"));
    notify(one_line(&format!("not fully read: {}  {}{reason}", file.outcome, file.path)));
}

/// Fails if it is unknown whether any file matches, or if a list of matches omits stored files that could not be read.
pub fn check_list(verdict: Verdict, gaps: &Coverage) -> Result<()> {
    let message = match verdict {
        Verdict::Unknown => "it is unknown whether any file matches",
        Verdict::Seen if gaps.has_unread_files() => "the list is incomplete: some files could not be searched",
        Verdict::Seen | Verdict::NotSeen => return Ok(()),
    };
    Err(CheckFailed { exit_code: EXIT_UNKNOWN, message: message.to_owned() }.into())
}
