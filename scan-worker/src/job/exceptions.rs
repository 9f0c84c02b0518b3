//! Finds the files without a complete result that need only an update's new rules.
//!
//! The leader asks for all rules on every such file. One of them would then make every worker analyze the whole
//! ruleset version, and every scanner load it, which takes longer than most updates.

use std::collections::BTreeSet;

use types::{ArchiveProblem, ArchiveReport, FileOrdinal, ListedArchive};

use super::{Target, merge::Prior};
use crate::pool::SegmentFiles;

impl Target {
    /// Returns the files on which an earlier rule may have failed.
    ///
    /// The list of failures is stored next to the findings, so a job cannot locate it in a segment that has none. Every
    /// incomplete archive is then returned. The segment's other failed files keep an outcome that shows the failure.
    pub(super) fn files_with_failed_rules(&self, prior: &Prior) -> BTreeSet<FileOrdinal> {
        if self.prior.is_none() && self.prior_has_rule_failures {
            return self.archives.incomplete().map(|(file, _)| file).collect();
        }
        prior.rule_failures.iter().map(|failure| FileOrdinal(failure.file)).collect()
    }

    /// Removes the files from [`Self::excepted`] in which the earlier rules can find nothing new: those that are not
    /// opened, and archives that will stop at the same members.
    ///
    /// Call this only if the version adds units. The scan then still visits these files, and reports their outcome.
    pub(super) fn narrow_exceptions(&mut self, prior: &Prior, files: &SegmentFiles) {
        if self.from.is_none() || self.excepted.is_empty() {
            return;
        }
        let failed = self.files_with_failed_rules(prior);
        let matched: BTreeSet<u32> = prior.rows.iter().map(|row| row.file).collect();
        let needs_all_rules = |file: &FileOrdinal| {
            if failed.contains(file) || file.0 as usize >= files.manifest.files.len() {
                return true;
            }
            if !files.is_opened(*file) {
                // A file that has become too large keeps the findings of the rules that still exist.
                return matched.contains(&file.0) && !files.gone.contains(file);
            }
            !self.archives.listed.get(file).is_some_and(|archive| has_lasting_problems(archive, files))
        };
        self.excepted.retain(needs_all_rules);
    }

    /// Returns whether the earlier scan could not open all members of `file`.
    pub(super) fn lacks_members(&self, file: FileOrdinal) -> bool {
        self.from.is_some() && self.archives.listed.get(&file).is_some_and(|archive| !archive.has_all_members())
    }

    /// Returns whether `report` shows that a scan got further in `file` than the earlier one. The earlier rules have
    /// not run on the additional members.
    pub(super) fn has_new_members(&self, file: FileOrdinal, report: Option<&ArchiveReport>) -> bool {
        let Some(earlier) = self.archives.listed.get(&file) else { return false };
        self.lacks_members(file)
            && report.is_none_or(|report| report.has_all_members() || report.members > earlier.members)
    }
}

/// Returns whether an incomplete archive will have the same members and problems when it is unpacked again.
fn has_lasting_problems(archive: &ListedArchive, files: &SegmentFiles) -> bool {
    !archive.problems.is_empty()
        && Some(archive.settings) == files.unpack_settings()
        && archive.problems.iter().copied().all(is_lasting)
}

/// Returns whether a problem depends only on the file and on the settings for unpacking.
fn is_lasting(problem: ArchiveProblem) -> bool {
    match problem {
        ArchiveProblem::Encrypted
        | ArchiveProblem::Unsupported
        | ArchiveProblem::Damaged
        | ArchiveProblem::Truncated
        | ArchiveProblem::DepthLimit
        | ArchiveProblem::TotalSizeLimit
        | ArchiveProblem::MemberSizeLimit
        | ArchiveProblem::ContainerBytes => true,
        // The members of the segment's other archives count towards one of these limits.
        ArchiveProblem::MemberLimit => false,
        ArchiveProblem::MemoryLimit
        | ArchiveProblem::TimeLimit
        | ArchiveProblem::FindingsLimit
        | ArchiveProblem::ScanFailed
        | ArchiveProblem::TemporarySpace => false,
    }
}
