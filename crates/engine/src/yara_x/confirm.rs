//! Runs YARA-X with groups of units on one file, and isolates the units that fail.
//!
//! YARA-X also evaluates the units of a program that are not wanted, and any of them may fail the scan. An error is
//! therefore attributed to a unit only if the unit ran alone.

use std::time::Duration;

use super::results::Results;
use crate::{
    ScanError,
    confirm::{Confirmation, split_failed},
    cost::Costs,
    groups::Group,
    scan::Hits,
};

impl Confirmation<'_> {
    /// Scans with each group and appends the hits. A group that fails is split until the failing units are known.
    pub(crate) fn run_yara_x(&mut self, mut groups: Vec<Group>, hits: &mut Hits) {
        let (program, mut times) = (self.program, Vec::new());
        groups.reverse();
        while let Some(group) = groups.pop() {
            if let Err(error) = self.deadline.remaining() {
                // These units have no result, but they did not cause the timeout, so they are not isolated.
                self.rule_failures.extend(group.wanted.iter().map(|unit| program.rule_failure(*unit, error.clone())));
                continue;
            }
            let is_last = group.units.len() == 1 && groups.is_empty();
            match (self.scan_yara_x(&group, is_last, hits), &group.units[..]) {
                (Ok(time), _) => times.push((group.wanted[0], time)),
                (Err(error), [unit]) => {
                    program.groups.isolate(*unit);
                    self.rule_failures.push(program.rule_failure(*unit, error));
                }
                (Err(error), _) => {
                    program.groups.dissolve(&group);
                    groups.extend(split_failed(&group.wanted, &error).rev().map(Group::new));
                }
            }
        }
        if times.len() > 1 && self.rule_failures.is_empty() {
            program.groups.record(&times);
        }
    }

    /// Scans with one group and appends the hits. Returns the time taken, without the time for compiling.
    ///
    /// The scan gets half of the time that is left, unless `is_last` is set. Units that reach the match limit are
    /// recorded as failed and keep their hits, as with libyara. They do not fail the scan.
    fn scan_yara_x(&mut self, group: &Group, is_last: bool, hits: &mut Hits) -> Result<Duration, ScanError> {
        let (program, wanted, reporting) = (self.program, &group.wanted[..], self.reporting);
        let compiled = program.yara_x_program_for(&group.units)?;
        let deadline = if is_last { self.deadline } else { self.deadline.half().unwrap_or(self.deadline) };
        let started = Costs::start();
        let scanned = compiled.scan(self.bytes, self.vars, reporting, deadline, |results| {
            let failed: Vec<_> = wanted.iter().copied().filter(|unit| self.is_limited(*unit, results)).collect();
            results.append_to(hits, |namespace, rule| {
                let is_unknown = reporting.unmatched && program.owns(&failed, namespace, rule);
                !is_unknown && program.owns(wanted, namespace, rule)
            });
            failed
        });
        if program.prefilter.is_some() {
            self.costs.add(wanted, started);
        }
        let failures = scanned?.into_iter().map(|unit| program.rule_failure(unit, ScanError::TooManyMatches));
        self.rule_failures.extend(failures);
        Ok(started.elapsed())
    }

    /// Returns whether a unit may have missed a match because one of its patterns, or one of a rule that it depends on,
    /// reached the match limit. That is not so if the unit has only one rule and the rule matched anyway.
    fn is_limited(&self, unit: usize, results: &Results<'_, '_>) -> bool {
        if results.limited().is_empty() {
            return false;
        }
        let source = self.program.source_of(unit);
        let contains = |(namespace, rule): &(&str, &str)| {
            *namespace == source.namespace && rules::rule_names(&source.text).iter().any(|name| name == rule)
        };
        let matches = || results.any_match(|namespace, rule| self.program.owns(&[unit], namespace, rule));
        results.limited().iter().any(contains) && !(self.program.is_one_rule(&[unit]) && matches())
    }
}
