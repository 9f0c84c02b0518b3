//! Runs libyara with groups of units on one file, and isolates the units that fail.

use std::{rc::Rc, slice::Chunks};

use prefilter::Locator;

use crate::{
    FileVars, Program, Reporting, RuleFailure, ScanError,
    cost::Costs,
    deadline::Deadline,
    groups::Group,
    guide::{self, Guide},
    program_cache::Loaded,
    scan::Hits,
};

/// One libyara scan.
pub(crate) struct Run {
    group: Group,
    /// The group's program and guide. Without them, libyara searches the file itself and evaluates every unit.
    guided: Option<(Rc<Loaded>, Guide)>,
}

impl Run {
    pub(crate) fn unguided(units: &[usize]) -> Self {
        Self { group: Group::new(units), guided: None }
    }
}

/// The scan of one file with the units that may match it.
pub(crate) struct Confirmation<'c> {
    pub(crate) program: &'c Program,
    pub(crate) reporting: Reporting,
    pub(crate) costs: &'c Costs,
    pub(crate) rule_failures: &'c mut Vec<RuleFailure>,
    pub(crate) bytes: &'c [u8],
    pub(crate) vars: &'c FileVars,
    pub(crate) deadline: Deadline,
}

impl Confirmation<'_> {
    /// Searches the file once for the patterns of all `candidates`, and returns the scans that remain to be run.
    pub(crate) fn plan(&self, candidates: &[usize], locator: &mut Locator) -> Result<Vec<Run>, ScanError> {
        let program = self.program;
        // The bindings pass an empty block as a null pointer, which modules treat differently from an empty file.
        if self.bytes.is_empty() || !guide::is_supported() {
            return Ok(vec![Run::unguided(candidates)]);
        }
        let (mut unguided, guided): (Vec<_>, Vec<_>) =
            candidates.iter().partition(|unit| program.is_unfiltered(**unit));
        let mut groups = Vec::new();
        for group in program.groups.assign(&guided, |unit| program.describe(unit)) {
            self.deadline.remaining()?;
            match program.program_for(&group.units) {
                Ok(loaded) => groups.push((group, loaded)),
                Err(_) => {
                    program.groups.dissolve(&group);
                    unguided.extend(group.wanted);
                }
            }
        }
        let searches =
            groups.iter().map(|(group, loaded)| loaded.select(&group.wanted, |unit| program.source_of(unit)));
        let (searches, deadline, started) = (searches.collect::<Option<_>>(), self.deadline.half()?, Costs::start());
        let Some(guides) = searches.and_then(|searches| guide::search(locator, searches, self.bytes, deadline)) else {
            return Ok(vec![Run::unguided(candidates)]);
        };
        self.costs.add(&guided, started);
        unguided.sort_unstable();
        let runs =
            groups.into_iter().zip(guides).map(|((group, loaded), guide)| Run { group, guided: Some((loaded, guide)) });
        Ok(runs.chain((!unguided.is_empty()).then(|| Run::unguided(&unguided))).collect())
    }

    /// Runs the scans and appends their hits. A group that fails is split until the failing units are known.
    ///
    /// Set `is_final` unless YARA-X has yet to scan the file, and needs a share of the time.
    pub(crate) fn run(&mut self, mut runs: Vec<Run>, is_final: bool, hits: &mut Hits) -> Result<(), ScanError> {
        let mut times = Vec::new();
        runs.reverse();
        while let Some(run) = runs.pop() {
            let (wanted, started) = (&run.group.wanted[..], Costs::start());
            let is_last = is_final && wanted.len() == 1 && runs.is_empty();
            // A unit that gets no time has no result, but it did not cause the timeout.
            let has_time = self.deadline.remaining().is_ok();
            match (self.scan(&run, is_last, hits), wanted) {
                (Ok(()), _) => times.extend(run.guided.is_some().then(|| (wanted[0], started.elapsed()))),
                (Err(ScanError::Unreadable), _) => return Err(ScanError::Unreadable),
                (Err(error), [unit]) => {
                    if has_time {
                        self.program.groups.isolate(*unit);
                    }
                    self.rule_failures.push(self.program.rule_failure(*unit, error));
                }
                (Err(error), _) => runs.extend(split_failed(wanted, &error).rev().map(Run::unguided)),
            }
        }
        if times.len() > 1 && self.rule_failures.is_empty() {
            self.program.groups.record(&times);
        }
        Ok(())
    }

    /// Scans with one group of units and appends the hits to `hits`.
    ///
    /// The scan gets half of the time that is left, so that a slow unit leaves time for the others. Set `is_last` for the
    /// last remaining unit to give it all the time.
    ///
    /// A failed scan appends nothing, with one exception: a single unit keeps its hits if it failed because a pattern
    /// exceeded libyara's match limit.
    fn scan(&self, Run { group, guided }: &Run, is_last: bool, hits: &mut Hits) -> Result<(), ScanError> {
        self.deadline.remaining()?;
        let (loaded, guide) = match guided {
            Some((loaded, guide)) => (Rc::clone(loaded), Some(guide)),
            None => (self.program.program_for(&group.units)?, None),
        };
        let wanted = &group.wanted[..];
        let owns = |rule: &yara::Rule<'_>| self.program.owns(wanted, rule.namespace, rule.identifier);
        let before = hits.len();
        let mut scanner = loaded.compiled.scanner()?.reporting(self.reporting);
        let deadline = if is_last { self.deadline } else { self.deadline.half()? };
        let started = Costs::start();
        let scanned = scanner.scan_into(self.bytes, self.vars, guide, deadline, hits, owns);
        self.costs.add(wanted, started);
        // libyara disables a pattern that has too many matches. That is not a failure if the group has only one rule
        // and the rule matched anyway.
        let matches = (hits.len() > before) != self.reporting.unmatched;
        let has_disabled_pattern = hits.take_disabled_pattern() && !(matches && self.program.is_one_rule(wanted));
        // A single unit cannot be split further, so keep its hits.
        let keep_hits = scanned.is_ok() && (!has_disabled_pattern || (wanted.len() == 1 && !self.reporting.unmatched));
        if !keep_hits {
            hits.truncate(before);
        }
        if has_disabled_pattern { scanned.and(Err(ScanError::TooManyMatches)) } else { scanned }
    }
}

/// Splits a failed group of units to isolate the unit that caused the failure. Normally returns two halves. After a
/// timeout, returns each unit by itself, because bisecting would wait for another timeout at every step.
pub(crate) fn split_failed<'u>(units: &'u [usize], error: &ScanError) -> Chunks<'u, usize> {
    units.chunks(if *error == ScanError::TimedOut { 1 } else { units.len().div_ceil(2).max(1) })
}
