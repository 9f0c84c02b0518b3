//! Decides which findings of the previous result stay in the new one.
//!
//! Findings are evidence. A scan removes one only if it read the same content and the rule no longer matches, or if the
//! rule was removed while the file still exists. While a read plan withholds rules, no change of the rules removes one.

use std::collections::{BTreeMap, BTreeSet};

use findings::Finding;
use types::{Digest, Exception, FileOrdinal};

use super::{
    SegmentContext,
    incomplete::Incomplete,
    moves::{identity, predecessors, set_id_namespace},
};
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
    pub(super) incomplete: &'a Incomplete,
}

impl Rescan<'_> {
    /// Appends the `prior` findings that stay to the `new` ones, with the new version number. Returns whether the
    /// result equals `prior` apart from version numbers.
    ///
    /// A new finding replaces an earlier one of the same identity, or of the same rule before it moved to another
    /// namespace (see [`SegmentContext::follows_moves`]). It inherits the ID and `first_found`, even if that is
    /// unknown.
    pub(super) fn carry_over(&self, mut prior: Vec<Finding>, new: &mut Vec<Finding>) -> bool {
        let mut repeats_replaced = new.is_empty();
        if !new.is_empty() && !prior.is_empty() {
            let follows_renames = self.target.lifecycle.follows_renames;
            let predecessors = predecessors(&prior, new, follows_renames, |row| {
                self.segment.follows_moves && !self.parts.has_rule_of(row)
            });
            for (row, earlier) in new.iter_mut().zip(&predecessors) {
                let Some(earlier) = earlier else { continue };
                let namespace = earlier.id_namespace_for(&row.rule);
                set_id_namespace(row, &namespace);
                row.first_found = earlier.first_found;
            }
            let replaced: BTreeSet<_> = predecessors.into_iter().flatten().map(identity).collect();
            let stays: Vec<_> = prior.iter().map(|row| !replaced.contains(&identity(row))).collect();
            let replaced = prior.iter().zip(&stays).filter(|(_, stays)| !**stays).map(|(row, _)| row);
            repeats_replaced = self.are_same(new.iter().collect(), replaced.collect());
            prior = prior.into_iter().zip(stays).filter(|(_, stays)| *stays).map(|(row, _)| row).collect();
        }
        let (files, candidates) = (&self.segment.manifest.files, prior.len());
        prior.retain(|row| files.get(row.file as usize).is_some_and(|entry| entry.key == row.key) && self.keeps(row));
        prior.iter_mut().for_each(|row| row.version = self.target.to.number.0);
        let is_unchanged = repeats_replaced && prior.len() == candidates;
        new.append(&mut prior);
        is_unchanged
    }

    /// Returns whether two lists have the same findings, in any order and apart from their version.
    ///
    /// An incremental scan repeats incompletely scanned files for every version, so it also ignores `found_in`.
    fn are_same(&self, mut new: Vec<&Finding>, mut old: Vec<&Finding>) -> bool {
        new.sort_by(|a, b| identity(a).cmp(&identity(b)));
        old.sort_by(|a, b| identity(a).cmp(&identity(b)));
        let is_same = |(new, old): (&Finding, &Finding)| {
            let found_in = if self.target.from.is_some() { old.found_in } else { new.found_in };
            *old == Finding { version: old.version, found_in, ..new.clone() }
        };
        new.len() == old.len() && new.into_iter().zip(old).all(is_same)
    }

    /// Returns whether the new version has the finding's rule but does not run it. The rule may have changed or moved.
    fn is_disabled(&self, row: &Finding) -> bool {
        self.target.disables(row) && self.parts.delta.disabled_rules.contains_key(&row.rule)
    }

    /// Returns the unit that owns the finding's rule, if it is among the loaded ones.
    fn current_unit(&self, row: &Finding) -> Option<Digest> {
        self.parts.loaded().find_map(|part| part.owners.get(&row.namespace, &row.rule))
    }

    fn keeps(&self, row: &Finding) -> bool {
        let file = FileOrdinal(row.file);
        let is_other_content = self.segment.hashes.get(file).is_some_and(|sha256| sha256 != row.sha256);
        let awaits_withheld_rules = self.target.is_partial && self.current_unit(row) != Some(row.unit);
        if is_other_content || awaits_withheld_rules || self.segment.gone.contains(&file) || self.is_disabled(row) {
            return true;
        }
        let is_reused = is_reusable(self.target, &self.parts.delta, row.unit, row.file);
        match self.excepted.get(&file) {
            Some(Exception::Gone) => true,
            Some(_) => is_reused || self.target.kept.contains_key(&file) || self.current_unit(row).is_some(),
            None if is_reused => true,
            None => {
                let has_reached = self.segment.lookups.has_reached(row);
                self.incomplete.may_hide(row, has_reached) && self.current_unit(row) == Some(row.unit)
            }
        }
    }
}

impl TargetRules {
    /// Returns whether the new version has the finding's rule in the same namespace, changed or not.
    pub(in crate::job) fn has_rule_of(&self, row: &Finding) -> bool {
        self.delta.reused_units.binary_search(&row.unit).is_ok() || self.has_rule(&row.namespace, &row.rule)
    }

    /// Returns whether a rule is among the loaded or the disabled ones.
    pub(in crate::job) fn has_rule(&self, namespace: &str, rule: &str) -> bool {
        self.loaded().any(|part| part.owners.get(namespace, rule).is_some())
            || self.delta.disabled_rules.get(rule).is_some_and(|it| it.contains(namespace))
    }
}

/// Returns whether the previous version's result for this unit and file can be reused.
pub(in crate::job) fn is_reusable(target: &Target, delta: &AnalyzedRules, unit: Digest, file: u32) -> bool {
    delta.reused_units.binary_search(&unit).is_ok() && !target.excepted.contains(&FileOrdinal(file))
}
