//! Copies the findings of disabled rules to the new entry of a file that was touched or restored.
//!
//! An untouched file keeps such findings. Without the copies, the old entry would never be superseded, and its other
//! findings would stay in the inbox after their rules stop matching.

use std::collections::{BTreeMap, BTreeSet};

use findings::Finding;
use types::{FileOrdinal, SegmentOrdinal};

use super::draft::{Answers, History, Questions, Scan, Version};

/// The findings of disabled rules that earlier entries have in the scanned content.
pub(super) struct Copies(Vec<Candidate>);

struct Candidate {
    /// The finding, at its new position.
    row: Finding,
    /// The position of its source in [`History::versions`].
    version: usize,
    /// Whether the file was deleted or had other content in between.
    has_returned: bool,
}

impl Copies {
    /// Selects the findings that are missing from `rows`, which are the scan's findings in `segment`.
    pub(super) fn new(scan: &Scan<'_>, segment: SegmentOrdinal, rows: &[Finding], history: &History) -> Self {
        let matched: BTreeSet<u32> = rows.iter().map(|row| row.file).collect();
        let mut visited: BTreeMap<u32, Vec<&Finding>> = BTreeMap::new();
        let mut candidates = Vec::new();
        for (version, Version { ending, successor, rows: earlier }) in history.versions.iter().enumerate() {
            let file = *successor;
            // A first finding in an incomplete file would change the file's outcome.
            if scan.incomplete.contains(&file) && !matched.contains(&file) {
                continue;
            }
            let sha256 = scan.hashes.get(FileOrdinal(file));
            let newer = visited.entry(file).or_default();
            let has_returned = ending.is_interrupted || newer.iter().any(|row| Some(row.sha256) != sha256);
            // The newest version with a finding of the rule decides.
            let decided: BTreeSet<&str> = newer.iter().map(|row| row.rule.as_str()).collect();
            for old in earlier {
                if Some(old.sha256) == sha256 && scan.skips_rule_of(old) && !decided.contains(old.rule.as_str()) {
                    let row = Finding { version: scan.target.to.number.0, segment: segment.0, file, ..old.clone() };
                    candidates.push(Candidate { row, version, has_returned });
                }
            }
            newer.extend(earlier);
        }
        if !candidates.is_empty() {
            let present: BTreeSet<_> = rows.iter().map(|row| (row.file, row.id())).collect();
            candidates.retain(|candidate| !present.contains(&(candidate.row.file, candidate.row.id())));
        }
        Self(candidates)
    }

    /// Returns the IDs to look up for [`Self::finish`].
    pub(super) fn questions(&self) -> Questions {
        let returned = self.0.iter().filter(|candidate| candidate.has_returned);
        Questions { ids: returned.map(|candidate| u128::from(candidate.row.id())).collect(), ..Questions::default() }
    }

    /// Returns the findings to add to the result.
    ///
    /// A resolved finding in a returned file gets no copy, so that it reopens once its rule is enabled. It is removed
    /// from `history`, because it must not keep its entry from being superseded.
    pub(super) fn finish(self, answers: &Answers, history: &mut History) -> Vec<Finding> {
        let mut kept = Vec::new();
        let mut resolved: BTreeMap<usize, BTreeSet<u128>> = BTreeMap::new();
        for Candidate { row, version, has_returned } in self.0 {
            let id = u128::from(row.id());
            if has_returned && answers.resolved_at.contains_key(&id) {
                resolved.entry(version).or_default().insert(id);
            } else {
                kept.push(row);
            }
        }
        for (version, ids) in resolved {
            history.versions[version].rows.retain(|row| !ids.contains(&u128::from(row.id())));
        }
        kept
    }
}
