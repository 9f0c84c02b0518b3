//! Decides which findings of the previous result stay in the new one.
//!
//! Findings are evidence. A scan removes one only if it read the same content and the rule no longer matches, or if the
//! rule was removed while the file still exists.

use std::collections::{BTreeMap, BTreeSet};

use findings::Finding;
use types::{Digest, Exception, FileOrdinal, Member};

use super::SegmentContext;
use crate::{
    job::request::Target,
    pool::{AnalyzedRules, TargetRules},
};

/// The outcome of a scan, as far as it decides the fate of earlier findings.
pub(super) struct Rescan<'a> {
    pub(super) segment: &'a SegmentContext<'a>,
    pub(super) target: &'a Target,
    pub(super) parts: &'a TargetRules,
    /// The files that have no result.
    pub(super) excepted: &'a BTreeMap<FileOrdinal, Exception>,
    /// The files on which a rule failed, and the archives that were not scanned completely.
    pub(super) incomplete: &'a BTreeMap<FileOrdinal, Exception>,
}

impl Rescan<'_> {
    /// Returns the `prior` findings that stay beside the `new` ones, with the new version number.
    ///
    /// A new finding replaces an earlier one of the same identity and inherits its `first_found`, even if that is
    /// unknown.
    pub(super) fn carry_over(&self, mut prior: Vec<Finding>, new: &mut [Finding]) -> Vec<Finding> {
        if !new.is_empty() && !prior.is_empty() {
            let times: BTreeMap<_, _> = prior.iter().map(|row| (identity(row), row.first_found)).collect();
            for row in new.iter_mut() {
                row.first_found = times.get(&identity(row)).copied().unwrap_or(row.first_found);
            }
            let found: BTreeSet<_> = new.iter().map(identity).collect();
            prior.retain(|row| !found.contains(&identity(row)));
        }
        let files = &self.segment.manifest.files;
        prior.retain(|row| files.get(row.file as usize).is_some_and(|entry| entry.key == row.key) && self.keeps(row));
        prior.iter_mut().for_each(|row| row.version = self.target.to.number.0);
        prior
    }

    fn keeps(&self, row: &Finding) -> bool {
        let file = FileOrdinal(row.file);
        let is_other_content = self.segment.hashes.get(file).is_some_and(|sha256| sha256 != row.sha256);
        if is_other_content || self.segment.gone.contains(&file) {
            return true;
        }
        let current_unit = || self.parts.loaded().find_map(|part| part.owners.get(&row.namespace, &row.rule));
        let is_reused = is_reusable(self.target, &self.parts.delta, row.unit, row.file);
        match self.excepted.get(&file) {
            Some(Exception::Gone) => true,
            Some(_) => is_reused || self.target.kept.contains_key(&file) || current_unit().is_some(),
            None => is_reused || (self.incomplete.contains_key(&file) && current_unit() == Some(row.unit)),
        }
    }
}

/// Returns whether the previous version's result for this unit and file can be reused.
pub(super) fn is_reusable(target: &Target, delta: &AnalyzedRules, unit: Digest, file: u32) -> bool {
    delta.reused_units.binary_search(&unit).is_ok() && !target.excepted.contains(&FileOrdinal(file))
}

/// Identifies a finding within a segment. Members are identified by path and content, because an archive can have
/// several members with the same name.
fn identity(row: &Finding) -> (u32, Digest, Option<&Member>, &str, &str) {
    (row.file, row.sha256, row.member.as_ref(), &row.namespace, &row.rule)
}
