//! Scans each file with the units that pass the prefilter.

use std::{fs::File, time::Duration};

use prefilter::{Locator, Prefilter, Search};
use types::FileKind;

use crate::{
    FalseNegative, FileVars, Hit, Program, Reporting, RuleFailure, ScanError, Scanner, UnitCost, bytes,
    confirm::{Confirmation, split_failed},
    cost::Costs,
    deadline::Deadline,
    scan::Hits,
};

/// Scans files sequentially with one program and its prefilter.
#[derive(Debug)]
pub struct ProgramScanner<'p> {
    program: &'p Program,
    reporting: Reporting,
    search: Option<Search<'p>>,
    /// Created on first use, because most files have no candidates.
    locator: Option<Locator>,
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
            locator: None,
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
        if self_check && deadline.remaining().is_ok_and(|remaining| program.full.compiles_within(remaining)) {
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
        self.candidates.clear();
        let Self { program, reporting, search, locator, candidates, rule_failures, costs, .. } = self;
        let (Some(search), Some(prefilter)) = (search, &program.prefilter) else {
            return self.scan_full_or_split(bytes, vars, deadline);
        };
        if prefilter.small_set(FileKind::detect(bytes)).is_none_or(|fast| fast.may_match(bytes)) {
            search.candidates(bytes, vars.texts(), candidates);
        }
        if candidates.is_empty() {
            return Ok(Vec::new());
        }
        let mut confirmation =
            Confirmation { program, reporting: *reporting, costs, rule_failures, bytes, vars, deadline };
        let runs = confirmation.plan(candidates, locator.get_or_insert_default())?;
        confirmation.run(runs)
    }

    /// Scans with the program that contains all units. If the scan fails, retries in smaller groups to isolate the
    /// failing unit.
    fn scan_full_or_split(&mut self, bytes: &[u8], vars: &FileVars, deadline: Deadline) -> Result<Vec<Hit>, ScanError> {
        let for_all = if self.program.units() == 1 { deadline } else { deadline.half()? };
        match self.scan_full(bytes, vars, for_all) {
            result @ (Ok(_) | Err(ScanError::Unreadable)) => result,
            Err(error) => {
                deadline.remaining()?;
                let Self { program, reporting, rule_failures, costs, .. } = self;
                let runs = split_failed(&(0..program.units()).collect::<Vec<_>>(), &error).collect();
                Confirmation { program, reporting: *reporting, costs, rule_failures, bytes, vars, deadline }.run(runs)
            }
        }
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
        scanner.scan_into(bytes, vars, None, deadline, &mut hits, |_| true)?;
        if hits.take_disabled_pattern() {
            return Err(ScanError::TooManyMatches);
        }
        Ok(hits.into_sorted())
    }
}
