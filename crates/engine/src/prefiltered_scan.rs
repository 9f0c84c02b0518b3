//! Scans each file with the units that pass the prefilter.

use std::{fs::File, time::Duration};

use prefilter::{HashTriggers, Locator, Prefilter, Search};
use types::{ContentHashes, FileHash};

use crate::{
    FalseNegative, FileVars, Hit, Program, ReadBuffer, Reporting, RuleFailure, ScanError, Scanner, TimeLimit, UnitCost,
    bytes, confirm::Confirmation, cost::Costs, deadline::Deadline, groups::Group, scan::Hits,
};

/// After a file with candidates, this many open files are read whole, without first trying to rule them out in chunks.
/// That attempt saves about a tenth if it succeeds, and otherwise reads the file twice.
const WHOLE_READS: u32 = 16;

/// Scans files sequentially with one program and its prefilter.
#[derive(Debug)]
pub struct ProgramScanner<'p> {
    program: &'p Program,
    reporting: Reporting,
    search: Option<Search<'p>>,
    /// Created on first use, because most files have no candidates.
    locator: Option<Locator>,
    /// libyara's scanner for the full program, created on first use.
    full: Option<Scanner<'p>>,
    candidates: Vec<usize>,
    /// The remainder of [`WHOLE_READS`].
    whole_reads: u32,
    false_negatives: Vec<FalseNegative>,
    rule_failures: Vec<RuleFailure>,
    costs: Costs,
    /// Buffer for files that are read instead of mapped.
    buffer: ReadBuffer,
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
            whole_reads: 0,
            false_negatives: Vec::new(),
            rule_failures: Vec::new(),
            costs: Costs::default(),
            buffer: ReadBuffer::default(),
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

    /// Returns the hashes of the last file that the prefilter computed, so that the caller need not compute them again.
    pub fn take_hashes(&mut self) -> Vec<FileHash> {
        self.search.as_mut().map(Search::take_hashes).unwrap_or_default()
    }

    /// Returns the cost of each unit since the last call. Costs are not recorded if the prefilter is off.
    pub fn take_costs(&mut self) -> Vec<UnitCost> {
        self.program.unit_costs(self.costs.take())
    }

    /// Scans bytes in memory; see [`Scanner::scan_mem`].
    ///
    /// A unit that times out or fails does not affect the results of other units; see
    /// [`ProgramScanner::take_rule_failures`]. Isolating a slow unit takes extra time; see [`TimeLimit::new`].
    pub fn scan_mem(&mut self, bytes: &[u8], vars: &FileVars, timeout: Duration) -> Result<Vec<Hit>, ScanError> {
        self.scan_mem_within(bytes, vars, &TimeLimit::new(timeout))
    }

    /// Like [`Self::scan_mem`], with a limit that a file can share with its archive members.
    pub fn scan_mem_within(&mut self, bytes: &[u8], vars: &FileVars, limit: &TimeLimit) -> Result<Vec<Hit>, ScanError> {
        let deadline = limit.without_overtime();
        let self_check = self.is_self_check_due(deadline, || bytes.len() as u64);
        self.scan(bytes, vars, limit, deadline, self_check)
    }

    /// Like [`Self::scan_mem_within`], for content of many gigabytes. The prefilter obeys `limit` too, and there is no
    /// self-check.
    ///
    /// `progress` receives the prefilter's offset. It receives the size of `bytes` before the steps that cannot report
    /// their progress, which may take until the end of `limit`.
    pub fn scan_large(
        &mut self,
        bytes: &[u8],
        vars: &FileVars,
        limit: &TimeLimit,
        progress: &dyn Fn(usize),
    ) -> Result<Vec<Hit>, ScanError> {
        self.rule_failures.clear();
        self.costs.next_file();
        let poll = |offset: usize| {
            progress(offset);
            !limit.is_expired()
        };
        // Without a prefilter, the engines start at once.
        progress(if self.search.is_some() { 0 } else { bytes.len() });
        self.scan_candidates(bytes, vars, limit, Some(&poll))
    }

    /// Returns the index of the units that test only the hashes of a whole file, even if the prefilter is off.
    pub fn hash_triggers(&self) -> &'p HashTriggers {
        self.program.hash_triggers()
    }

    /// Returns the units that test only hashes and may match a file with `hashes`, in ascending order.
    ///
    /// A unit that has failed a self-check is always included, because its listed hashes are not trusted. `hashes` may
    /// be `None` if there are no [triggers](Self::hash_triggers).
    pub fn hash_rules_for(&self, hashes: Option<ContentHashes>) -> Vec<usize> {
        let mut units = self.program.unfiltered_hash_rules.clone();
        if let Some(hashes) = hashes {
            units.extend(self.hash_triggers().units_listing(hashes));
        }
        units.sort_unstable();
        units
    }

    /// Like [`Self::scan_mem_within`], with `units` as the only candidates. They must be sorted.
    pub fn scan_units(
        &mut self,
        units: &[usize],
        bytes: &[u8],
        vars: &FileVars,
        limit: &TimeLimit,
    ) -> Result<Vec<Hit>, ScanError> {
        self.take_hashes();
        self.rule_failures.clear();
        self.costs.next_file();
        self.candidates.clear();
        if self.search.is_some() {
            self.candidates.extend_from_slice(units);
        }
        let program = self.program;
        let reporting = self.reporting;
        let Self { locator, full, rule_failures, costs, .. } = self;
        let hits = Hits::new(reporting);
        let confirmation =
            Confirmation { program, reporting, costs, locator, full, rule_failures, bytes, vars, limit, hits };
        Ok(confirmation.scan(units)?.into_sorted())
    }

    /// Returns whether all of `units`, which must be sorted, complete without a hit. It bypasses the prefilter, and
    /// records neither costs nor failures.
    pub fn matches_none(&mut self, units: &[usize], bytes: &[u8], vars: &FileVars, limit: &TimeLimit) -> bool {
        let program = self.program;
        let reporting = self.reporting;
        let Self { locator, full, .. } = self;
        let (unrecorded, mut failures) = (Costs::default(), Vec::new());
        let (costs, rule_failures, hits) = (&unrecorded, &mut failures, Hits::new(reporting));
        let confirmation =
            Confirmation { program, reporting, costs, locator, full, rule_failures, bytes, vars, limit, hits };
        confirmation.scan(units).is_ok_and(|hits| hits.into_sorted().is_empty()) && failures.is_empty()
    }

    /// Scans an open file; see [`Self::scan_mem`].
    pub fn scan_fd(&mut self, file: &File, vars: &FileVars, timeout: Duration) -> Result<Vec<Hit>, ScanError> {
        self.scan_fd_within(file, vars, &TimeLimit::new(timeout))
    }

    /// Scans an open file; see [`Self::scan_mem_within`].
    pub fn scan_fd_within(&mut self, file: &File, vars: &FileVars, limit: &TimeLimit) -> Result<Vec<Hit>, ScanError> {
        let deadline = limit.without_overtime();
        let self_check = self.is_self_check_due(deadline, || bytes::size_of(file).unwrap_or(u64::MAX));
        self.whole_reads = self.whole_reads.saturating_sub(1);
        self.take_hashes();
        self.candidates.clear();
        self.rule_failures.clear();
        let mut buffer = std::mem::take(&mut self.buffer);
        let result = if self_check || self.whole_reads > 0 || self.may_match(file, &mut buffer, deadline)? {
            bytes::with_contents(file, &mut buffer, |bytes| self.scan(bytes, vars, limit, deadline, self_check))?
        } else {
            self.program.self_check.record_scan(deadline.elapsed());
            Ok(Vec::new())
        };
        self.buffer = buffer;
        result
    }

    fn is_self_check_due(&self, deadline: Deadline, file_size: impl FnOnce() -> u64) -> bool {
        let Program { self_check, full, .. } = self.program;
        self_check.is_due(full.remaining_cost(), file_size)
            && deadline.remaining().is_ok_and(|remaining| full.compiles_within(remaining))
    }

    /// Returns `false` if a fast search for literals shows that no unit can match the file. If the program has few
    /// rules, most files are ruled out this way.
    fn may_match(&self, file: &File, buffer: &mut ReadBuffer, deadline: Deadline) -> Result<bool, ScanError> {
        let Some(prefilter) = &self.program.prefilter else { return Ok(true) };
        let Some(fast) = prefilter.small_set(bytes::kind_of(file)?) else { return Ok(true) };
        bytes::any_chunk(file, buffer, fast.overlap(), |chunk| {
            deadline.remaining()?;
            Ok(fast.may_match(chunk))
        })
    }

    /// Scans with the candidates within `limit`, and runs any self-check before `deadline`.
    fn scan(
        &mut self,
        bytes: &[u8],
        vars: &FileVars,
        limit: &TimeLimit,
        mut deadline: Deadline,
        self_check: bool,
    ) -> Result<Vec<Hit>, ScanError> {
        self.rule_failures.clear();
        self.costs.next_file();
        let program = self.program;
        let found = self.scan_candidates(bytes, vars, limit, None);
        let scan_time = deadline.elapsed();
        program.self_check.record_scan(scan_time);
        let mut found = found?;
        let self_check = self_check && self.rule_failures.is_empty();
        // Compile only if it fits in this file's remaining time, so that compiling cannot cause a timeout or look like
        // a hang.
        if self_check
            && !program.full.remaining_cost().is_zero()
            && deadline.remaining().is_ok_and(|remaining| program.full.compiles_within(remaining))
        {
            program.compile_full();
            let compile_time = deadline.elapsed() - scan_time;
            program.self_check.record_setup(compile_time);
            // The file's archive members still need their time.
            limit.refund(compile_time);
            deadline = deadline.postponed(compile_time);
        }
        if self_check {
            // If the self-check fails or times out, keep the prefiltered result.
            if let Ok(all) = self.scan_full(bytes, vars, deadline) {
                self.false_negatives.extend(program.false_negatives(&all, &found));
                found = all;
            }
            let check_time = deadline.elapsed() - scan_time;
            program.self_check.record_check(check_time);
            limit.add_rule_time(check_time);
        }
        Ok(found)
    }

    /// Scans with the units that pass the prefilter, or with all units if it is off.
    fn scan_candidates(
        &mut self,
        bytes: &[u8],
        vars: &FileVars,
        limit: &TimeLimit,
        poll: Option<&dyn Fn(usize) -> bool>,
    ) -> Result<Vec<Hit>, ScanError> {
        self.take_hashes();
        self.candidates.clear();
        let program = self.program;
        let reporting = self.reporting;
        let Self { search, locator, full, candidates, rule_failures, costs, .. } = self;
        let all: Vec<usize>;
        let units = if let Some(search) = search {
            if let Some(poll) = poll {
                if !search.candidates_polled(bytes, vars.texts(), candidates, poll) {
                    return Err(ScanError::TimedOut);
                }
            } else {
                search.candidates(bytes, vars.texts(), candidates);
            }
            &candidates[..]
        } else {
            all = (0..program.units()).collect();
            &all[..]
        };
        if units.is_empty() {
            return Ok(Vec::new());
        }
        self.whole_reads = WHOLE_READS;
        let hits = Hits::new(reporting);
        let confirmation =
            Confirmation { program, reporting, costs, locator, full, rule_failures, bytes, vars, limit, hits };
        Ok(confirmation.scan(units)?.into_sorted())
    }

    /// Scans with the programs that contain all units. Fails if any unit fails.
    fn scan_full(&mut self, bytes: &[u8], vars: &FileVars, deadline: Deadline) -> Result<Vec<Hit>, ScanError> {
        let mut hits = self.scan_full_libyara(bytes, vars, deadline)?;
        let program = self.program;
        for Group { units, wanted } in program.yara_x_groups(program.yara_x_units.to_vec(), true) {
            deadline.remaining()?;
            program.yara_x_program_for(&units)?.scan(bytes, vars, self.reporting, deadline, |results| {
                results.append_to(&mut hits, program.owns(&wanted));
                if results.limited().is_empty() { Ok(()) } else { Err(ScanError::TooManyMatches) }
            })??;
        }
        Ok(hits.into_sorted())
    }

    /// Scans with all of libyara's units. Fails if the full program is not compiled, even if there are no such units.
    fn scan_full_libyara(&mut self, bytes: &[u8], vars: &FileVars, deadline: Deadline) -> Result<Hits, ScanError> {
        let uncompiled = || ScanError::Engine { message: "the full program is not compiled".to_owned() };
        let program = self.program;
        let Some(compiled) = &program.full.get().ok_or_else(uncompiled)?.libyara else {
            return Ok(Hits::new(self.reporting));
        };
        let scanner = match &mut self.full {
            Some(scanner) => scanner,
            none => none.insert(compiled.scanner()?.reporting(self.reporting)),
        };
        let mut hits = Hits::new(self.reporting);
        scanner.scan_into(bytes, vars, None, deadline, &mut hits, |_| true)?;
        if hits.take_disabled_pattern() {
            return Err(ScanError::TooManyMatches);
        }
        Ok(hits)
    }
}
