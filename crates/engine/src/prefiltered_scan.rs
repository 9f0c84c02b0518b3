//! Scans each file with the units that pass the prefilter.

use std::{fs::File, rc::Rc, time::Duration};

use prefilter::{Prefilter, Search};
use types::FileKind;

use crate::{
    FalseNegative, FileVars, Hit, PrefilterMode, Program, Reporting, RuleFailure, ScanError, Scanner, UnitCost, bytes,
    cost::Costs, deadline::Deadline, groups::Group, scan::Hits,
};

/// File size from which all units that pass the prefilter are compiled into one program, so that the file is scanned
/// only once.
///
/// Each additional scan would take at least 1 ms per MiB, even with a small program.
const LARGE_FILE_BYTES: usize = 1 << 20;

/// Scans files sequentially with one program and its prefilter.
#[derive(Debug)]
pub struct ProgramScanner<'p> {
    program: &'p Program,
    reporting: Reporting,
    search: Option<Search<'p>>,
    /// Scanner for the full program, created on first use.
    full: Option<Scanner<'p>>,
    candidates: Vec<usize>,
    false_negatives: Vec<FalseNegative>,
    rule_failures: Vec<RuleFailure>,
    costs: Costs,
    /// Buffer for files that are read instead of mapped.
    buffer: Vec<u8>,
}

impl<'p> ProgramScanner<'p> {
    pub(crate) fn new(program: &'p Program) -> Self {
        let search = program.prefilter.as_ref().map(Prefilter::search);
        Self {
            program,
            reporting: Reporting::default(),
            search,
            full: None,
            candidates: Vec::new(),
            false_negatives: Vec::new(),
            rule_failures: Vec::new(),
            costs: Costs::default(),
            buffer: Vec::new(),
        }
    }

    /// Sets the reporting options. The list of non-matching rules is complete only if the prefilter is off.
    #[must_use]
    pub fn reporting(mut self, reporting: Reporting) -> Self {
        self.reporting = reporting;
        self
    }

    /// Returns the numbers of the units that passed the prefilter for the last file. Empty if the prefilter is off.
    pub fn last_candidates(&self) -> &[usize] {
        &self.candidates
    }

    /// Returns the prefilter false negatives that self-checks have found since the last call. They are only diagnostic,
    /// because the scan results already include the missed hits.
    pub fn take_false_negatives(&mut self) -> Vec<FalseNegative> {
        std::mem::take(&mut self.false_negatives)
    }

    /// Returns the units that failed on the last file. The results of the other units are valid.
    pub fn take_rule_failures(&mut self) -> Vec<RuleFailure> {
        std::mem::take(&mut self.rule_failures)
    }

    /// Returns the cost of each unit since the last call. Costs are not recorded if the prefilter is off.
    pub fn take_costs(&mut self) -> Vec<UnitCost> {
        self.program.unit_costs(self.costs.take())
    }

    /// Scans bytes in memory; see [`Scanner::scan_mem`].
    ///
    /// The timeout covers all work on the file. A unit that times out or fails does not affect the results of other
    /// units; see [`ProgramScanner::take_rule_failures`].
    pub fn scan_mem(&mut self, bytes: &[u8], vars: &FileVars, timeout: Duration) -> Result<Vec<Hit>, ScanError> {
        let self_check = self.is_self_check_due(timeout, || bytes.len() as u64);
        self.scan(bytes, vars, Deadline::after(timeout), self_check)
    }

    /// Scans an open file; see [`Scanner::scan_mem`].
    pub fn scan_fd(&mut self, file: &File, vars: &FileVars, timeout: Duration) -> Result<Vec<Hit>, ScanError> {
        let deadline = Deadline::after(timeout);
        let self_check = self.is_self_check_due(timeout, || bytes::size_of(file).unwrap_or(u64::MAX));
        self.candidates.clear();
        self.rule_failures.clear();
        let mut buffer = std::mem::take(&mut self.buffer);
        let result = if self_check || self.may_match(file, &mut buffer, deadline)? {
            bytes::with_contents(file, &mut buffer, |bytes| self.scan(bytes, vars, deadline, self_check))?
        } else {
            self.program.self_check.record_scan(deadline.elapsed());
            Ok(Vec::new())
        };
        self.buffer = buffer;
        result
    }

    fn is_self_check_due(&self, timeout: Duration, file_size: impl FnOnce() -> u64) -> bool {
        let Program { self_check, full, .. } = self.program;
        self_check.is_due(full.remaining_cost(), file_size) && full.compiles_within(timeout)
    }

    /// Returns `false` if a fast search for literals shows that no unit can match the file. If the program has few
    /// rules, most files are ruled out this way.
    fn may_match(&self, file: &File, buffer: &mut Vec<u8>, deadline: Deadline) -> Result<bool, ScanError> {
        let Some(prefilter) = &self.program.prefilter else { return Ok(true) };
        let Some(fast) = prefilter.small_set(bytes::kind_of(file)?) else { return Ok(true) };
        bytes::any_chunk(file, buffer, fast.overlap(), |chunk| {
            deadline.remaining()?;
            Ok(fast.may_match(chunk))
        })
    }

    fn scan(
        &mut self,
        bytes: &[u8],
        vars: &FileVars,
        deadline: Deadline,
        self_check: bool,
    ) -> Result<Vec<Hit>, ScanError> {
        self.rule_failures.clear();
        self.costs.next_file();
        let program = self.program;
        let found = self.scan_prefiltered(bytes, vars, deadline);
        let scan_time = deadline.elapsed();
        program.self_check.record_scan(scan_time);
        let mut found = found?;
        let self_check = self_check && self.rule_failures.is_empty();
        // Compile only if it fits in this file's remaining time, so that compiling cannot cause a timeout or look like
        // a hang.
        if (self_check || program.full.pays_off())
            && deadline.remaining().is_ok_and(|remaining| program.full.compiles_within(remaining))
        {
            program.compile_full();
        }
        if self_check {
            // If the self-check fails or times out, keep the prefiltered result.
            if let Ok(all) = self.scan_full(bytes, vars, deadline) {
                self.false_negatives.extend(program.false_negatives(&all, &found));
                found = all;
            }
            program.self_check.record_check(deadline.elapsed() - scan_time);
        }
        Ok(found)
    }

    fn scan_prefiltered(&mut self, bytes: &[u8], vars: &FileVars, deadline: Deadline) -> Result<Vec<Hit>, ScanError> {
        let program = self.program;
        let kind = FileKind::detect(bytes);
        self.candidates.clear();
        let (Some(search), Some(prefilter)) = (&mut self.search, &program.prefilter) else {
            let all: Vec<usize> = (0..program.units()).collect();
            return self.scan_full_or_split(&all, bytes, vars, deadline);
        };
        if prefilter.small_set(kind).is_some_and(|fast| !fast.may_match(bytes)) {
            return Ok(Vec::new());
        }
        search.candidates(bytes, vars.texts(), &mut self.candidates);
        let candidates = std::mem::take(&mut self.candidates);
        let found = self.scan_candidates(kind, &candidates, bytes, vars, deadline);
        self.candidates = candidates;
        found
    }

    fn scan_candidates(
        &mut self,
        kind: FileKind,
        candidates: &[usize],
        bytes: &[u8],
        vars: &FileVars,
        deadline: Deadline,
    ) -> Result<Vec<Hit>, ScanError> {
        let program = self.program;
        if bytes.len() >= LARGE_FILE_BYTES && candidates.len() * 2 < program.units() {
            return self.scan_groups(vec![Group::new(candidates)], candidates, bytes, vars, deadline);
        }
        let hot = match program.mode {
            // The hot set also runs units that are not candidates, which would hide false negatives.
            PrefilterMode::Strict => Rc::default(),
            PrefilterMode::Paced | PrefilterMode::On { .. } | PrefilterMode::Off => {
                program.hot[kind as usize].record(candidates, program.units())
            }
        };
        let cold: Vec<_> = candidates.iter().copied().filter(|unit| hot.binary_search(unit).is_err()).collect();
        if program.prefers_full_program(cold.len()) {
            if program.full.get().is_some() {
                return self.scan_full_or_split(candidates, bytes, vars, deadline);
            }
            let started = Costs::start();
            let found = self.scan_groups(vec![Group::new(candidates)], candidates, bytes, vars, deadline);
            program.full.record_miss(started.elapsed());
            return found;
        }
        let mut groups = match program.mode {
            PrefilterMode::Strict => cold.chunks(1).map(Group::new).collect(),
            PrefilterMode::Paced | PrefilterMode::On { .. } | PrefilterMode::Off => program.groups.assign(&cold),
        };
        if cold.len() < candidates.len() {
            groups.insert(0, Group::new(&hot));
        }
        self.scan_groups(groups, candidates, bytes, vars, deadline)
    }

    /// Scans with the program that contains all units. If the scan fails, retries the candidate units in smaller groups
    /// to isolate the failing unit.
    fn scan_full_or_split(
        &mut self,
        candidates: &[usize],
        bytes: &[u8],
        vars: &FileVars,
        deadline: Deadline,
    ) -> Result<Vec<Hit>, ScanError> {
        let for_all = if self.program.units() == 1 { deadline } else { deadline.half()? };
        let started = Costs::start();
        let result = self.scan_full(bytes, vars, for_all);
        if self.program.prefilter.is_some() {
            self.costs.add(candidates, started);
        }
        match result {
            Ok(_) | Err(ScanError::Unreadable) => result,
            Err(error) => {
                deadline.remaining()?;
                self.scan_groups(split_failed(candidates, &error).collect(), candidates, bytes, vars, deadline)
            }
        }
    }

    /// Scans the file once for each group of units, using that group's program.
    fn scan_groups(
        &mut self,
        groups: Vec<Group>,
        candidates: &[usize],
        bytes: &[u8],
        vars: &FileVars,
        deadline: Deadline,
    ) -> Result<Vec<Hit>, ScanError> {
        let mut hits = Hits::new(self.reporting);
        let mut todo: Vec<_> = groups.into_iter().rev().collect();
        while let Some(mut group) = todo.pop() {
            if group.units.is_empty() {
                continue;
            }
            let is_last = group.units.len() == 1 && todo.is_empty();
            match (self.scan_group(&group, bytes, vars, deadline, is_last, &mut hits), &group.units[..]) {
                (Ok(()), _) => {}
                (Err(ScanError::Unreadable), _) => return Err(ScanError::Unreadable),
                (Err(error), [unit]) => self.rule_failures.push(self.program.rule_failure(*unit, error)),
                // Split the group to isolate the failing unit and get results for the others.
                (Err(error), units) => {
                    self.program.groups.split(units);
                    group.wanted.retain(|unit| candidates.binary_search(unit).is_ok());
                    todo.extend(split_failed(&group.wanted, &error).rev());
                }
            }
        }
        Ok(hits.into_sorted())
    }

    /// Scans with one group of units and appends the hits to `hits`.
    ///
    /// The scan gets half of the time left until `deadline`, so that a slow unit leaves time for the others. Set
    /// `is_last` for the last remaining unit to give it all the time.
    ///
    /// A failed scan appends nothing, with one exception: a single unit keeps its hits if it failed because a pattern
    /// exceeded libyara's match limit.
    fn scan_group(
        &self,
        Group { units, wanted }: &Group,
        bytes: &[u8],
        vars: &FileVars,
        deadline: Deadline,
        is_last: bool,
        hits: &mut Hits,
    ) -> Result<(), ScanError> {
        deadline.remaining()?;
        let compiled = self.program.program_for(units)?;
        let owns = |rule: &yara::Rule<'_>| self.program.owns(wanted, rule);
        let before = hits.len();
        let mut scanner = compiled.scanner()?.reporting(self.reporting);
        let deadline = if is_last { deadline } else { deadline.half()? };
        let started = Costs::start();
        let scanned = scanner.scan_into(bytes, vars, deadline, hits, owns);
        self.costs.add(wanted, started);
        // libyara disables a pattern that has too many matches. That is not a failure if the group has only one rule
        // and the rule matched anyway.
        let matches = (hits.len() > before) != self.reporting.unmatched;
        let has_disabled_pattern = hits.take_disabled_pattern() && !(matches && self.program.is_one_rule(units));
        // A single unit cannot be split further, so keep its hits.
        let keep_hits = scanned.is_ok() && (!has_disabled_pattern || (units.len() == 1 && !self.reporting.unmatched));
        if !keep_hits {
            hits.truncate(before);
        }
        if has_disabled_pattern { scanned.and(Err(ScanError::TooManyMatches)) } else { scanned }
    }

    fn scan_full(&mut self, bytes: &[u8], vars: &FileVars, deadline: Deadline) -> Result<Vec<Hit>, ScanError> {
        let scanner = match &mut self.full {
            Some(scanner) => scanner,
            none => {
                let uncompiled = || ScanError::Engine { message: "the full program is not compiled".to_owned() };
                none.insert(self.program.full.get().ok_or_else(uncompiled)?.scanner()?.reporting(self.reporting))
            }
        };
        let mut hits = Hits::new(self.reporting);
        scanner.scan_into(bytes, vars, deadline, &mut hits, |_| true)?;
        if hits.take_disabled_pattern() {
            return Err(ScanError::TooManyMatches);
        }
        Ok(hits.into_sorted())
    }
}

/// Splits a failed group of units to isolate the unit that caused the failure. Normally returns two halves. After a
/// timeout, returns one group per unit, because bisecting would wait for another timeout at every step.
fn split_failed(units: &[usize], error: &ScanError) -> impl DoubleEndedIterator<Item = Group> {
    units.chunks(if *error == ScanError::TimedOut { 1 } else { units.len().div_ceil(2).max(1) }).map(Group::new)
}
