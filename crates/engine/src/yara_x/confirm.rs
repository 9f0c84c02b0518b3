//! Runs YARA-X with a group of units on one file.

use std::time::Duration;

use super::results::Results;
use crate::{
    Program, ScanError,
    confirm::{Confirmation, Run},
};

impl Confirmation<'_, '_> {
    /// Scans with one group and appends the hits. Returns the time taken, without the time for compiling.
    ///
    /// Units that reach the match limit are recorded as failed and keep their hits, as with libyara. They do not fail
    /// the scan.
    pub(crate) fn scan_yara_x(&mut self, run: &Run) -> Result<Duration, ScanError> {
        let (program, wanted, reporting) = (self.program, &run.group.wanted[..], self.reporting);
        let compiled = program.yara_x_program_for(&run.group.units)?;
        let (failed, time) = self.timed(run, |this, deadline| {
            compiled.scan(this.bytes, this.vars, reporting, deadline, |results| {
                let failed: Vec<_> =
                    wanted.iter().copied().filter(|unit| is_limited(program, *unit, results)).collect();
                let (has_failed, is_wanted) = (program.owns(&failed), program.owns(wanted));
                results.append_to(&mut this.hits, move |namespace, rule| {
                    let is_unknown = reporting.unmatched && has_failed(namespace, rule);
                    !is_unknown && is_wanted(namespace, rule)
                });
                failed
            })
        })?;
        let failures = failed.into_iter().map(|unit| program.rule_failure(unit, ScanError::TooManyMatches));
        self.rule_failures.extend(failures);
        Ok(time)
    }
}

/// Returns whether a unit may have missed a match because one of its patterns, or one of a rule that it depends on,
/// reached the match limit. That is not so if the unit has only one rule and the rule matched anyway.
fn is_limited(program: &Program, unit: usize, results: &Results<'_, '_>) -> bool {
    if results.limited().is_empty() {
        return false;
    }
    let source = program.source_of(unit);
    let contains = |(namespace, rule): &(&str, &str)| {
        *namespace == source.namespace && rules::rule_names(&source.text).iter().any(|name| name == rule)
    };
    let matches = || results.any_match(program.owns(&[unit]));
    results.limited().iter().any(contains) && !(program.is_one_rule(&[unit]) && matches())
}
