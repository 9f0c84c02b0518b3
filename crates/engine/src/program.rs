//! Combines the prefilter with libyara, so that only the units that may match a file are run.
//!
//! ```text
//! file ──prefilter──► candidates ──guide──► places where their patterns may match ──libyara──► hits
//! ```
//!
//! Units are compiled when a file first needs them.

use std::{collections::BTreeMap, rc::Rc, sync::Arc, time::Duration};

use prefilter::Prefilter;
use rules::{Unit, Units};
use types::{Digest, RulesetSource};

use crate::{
    CompileFailure, Compiled, Hit, Part, ProgramScanner, ScanError, UnitCost,
    check::keep_freed_memory,
    compile::{SerializedProgram, compile, namespace},
    cost::Usage,
    externals::{MD5, with_aliases},
    full_program::FullProgram,
    groups::{Class, Groups},
    program_cache::{Loaded, UnitProgramCache},
    self_check::SelfCheck,
};

/// The modules that parse a file when they are imported.
const PARSING_MODULES: [&str; 5] = ["pe", "elf", "dotnet", "macho", "dex"];

/// The units of one ruleset.
#[derive(Clone, Debug)]
pub struct ProgramPart {
    /// The name used in compile errors.
    pub name: String,
    pub units: Arc<Units>,
}

/// The prefilter mode.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum PrefilterMode {
    /// Use the prefilter. As a self-check, some files are also scanned with all units. These checks take about 1% of
    /// the time.
    #[default]
    Paced,
    /// Use the prefilter. To check its results, also scan one in `check_every` files with all units.
    On { check_every: u32 },
    /// Scan every file with all units.
    Off,
    /// For tests: use the prefilter without self-checks, which would hide its false negatives.
    Strict,
}

/// A unit whose result differed with and without the prefilter. For example, it was skipped although it matches.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FalseNegative {
    pub part: usize,
    pub unit: Digest,
    pub rule: String,
}

/// A unit that failed on a file. The results of other units are unaffected.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RuleFailure {
    pub part: usize,
    pub unit: Digest,
    /// The unit's first rule.
    pub rule: String,
    pub error: ScanError,
}

/// The compiled form of several rulesets (parts), with a prefilter and caches.
#[derive(Debug)]
pub struct Program {
    parts: Vec<ProgramPart>,
    /// The location of each unit as (ruleset index, index within that ruleset), indexed by the program-wide unit
    /// number.
    unit_indexes: Vec<(usize, usize)>,
    pub(crate) prefilter: Option<Prefilter>,
    pub(crate) full: FullProgram,
    cache: UnitProgramCache,
    pub(crate) groups: Groups,
    pub(crate) self_check: SelfCheck,
}

impl Program {
    /// Compiles all parts; see [`compile()`].
    pub fn new(parts: Vec<ProgramPart>, mode: PrefilterMode) -> Result<Self, CompileFailure> {
        let compiled = compile_all(&parts)?;
        let program = Self::uncompiled(parts, mode);
        program.full.compile_once(|| Some(compiled));
        Ok(program)
    }

    /// Creates a program that compiles each unit only when a file needs the unit. The parts must be known to compile.
    ///
    /// If a unit nevertheless fails to compile, each affected file gets a [`RuleFailure`]. With [`PrefilterMode::Off`],
    /// every file needs every unit, so this is the same as [`Program::new`].
    pub fn lazy(parts: Vec<ProgramPart>, mode: PrefilterMode) -> Result<Self, CompileFailure> {
        if mode == PrefilterMode::Off { Self::new(parts, mode) } else { Ok(Self::uncompiled(parts, mode)) }
    }

    fn uncompiled(mut parts: Vec<ProgramPart>, mode: PrefilterMode) -> Self {
        keep_freed_memory();
        let prefilter = match mode {
            PrefilterMode::Paced | PrefilterMode::On { .. } | PrefilterMode::Strict => {
                Some(Prefilter::new(parts.iter().map(|part| &part.units)))
            }
            PrefilterMode::Off => None,
        };
        // Free the preconditions, because the prefilter has copied them. If the units are still shared, for example
        // with the prefilter, `Arc::get_mut` returns `None` and they are left unchanged.
        parts.iter_mut().filter_map(|part| Arc::get_mut(&mut part.units)).for_each(Units::clear_preconditions);
        let numbered = parts.iter().enumerate();
        let unit_indexes =
            numbered.flat_map(|(part, entry)| (0..entry.units.len()).map(move |unit| (part, unit))).collect();
        let (cache, groups) = (UnitProgramCache::default(), Groups::default());
        let full = FullProgram::new(parts.iter().map(|part| part.units.bytes()).sum());
        Self { parts, unit_indexes, prefilter, full, cache, groups, self_check: SelfCheck::new(mode) }
    }

    /// Compiles the full program in advance if compiling it on demand might make a scan time out. `timeout` is the time
    /// limit per file.
    pub fn prepare_for(&self, timeout: Duration) {
        if !self.full.compiles_within(timeout) {
            self.compile_full();
        }
    }

    /// Compiles the full program, unless that has been tried before.
    pub(crate) fn compile_full(&self) {
        // After a failure, small programs still give the results of the units that do compile.
        self.full.compile_once(|| compile_all(&self.parts).ok());
    }

    /// Creates a scanner for this program. Reuse the scanner for as many files as possible; see [`Compiled::scanner`].
    pub fn scanner(&self) -> ProgramScanner<'_> {
        ProgramScanner::new(self)
    }

    pub(crate) fn units(&self) -> usize {
        self.unit_indexes.len()
    }

    fn unit(&self, unit: usize) -> (usize, &ProgramPart, &Unit) {
        let (part, index) = self.unit_indexes[unit];
        let entry = &self.parts[part];
        (part, entry, entry.units.get(index))
    }

    /// Returns the program for a few units, compiling it on a cache miss.
    pub(crate) fn program_for(&self, units: &[usize]) -> Result<Rc<Loaded>, ScanError> {
        let compile = || {
            let texts = self.parts.iter().enumerate().map(|(number, part)| {
                let of_part = units.iter().map(|unit| self.unit_indexes[*unit]).filter(|(part, _)| *part == number);
                part.units.sources_for(of_part.map(|(_, index)| part.units.get(index)))
            });
            let texts: Vec<_> = texts.collect();
            SerializedProgram::compile(&named(&self.parts, &texts))
        };
        // A subset of units that compiled together should also compile. If it does not, the scan fails.
        self.cache.get(units, || self.groups.timed(units, compile)).map_err(|message| ScanError::Engine { message })
    }

    /// Returns a unit's text, under the namespace that it has in libyara.
    pub(crate) fn source_of(&self, unit: usize) -> RulesetSource {
        let (number, part, unit) = self.unit(unit);
        let source = part.units.sources_for([unit]).pop().expect("a unit has one source");
        RulesetSource { namespace: namespace(number, &source), text: source.text }
    }

    /// Returns a unit's class, and the size of its text in bytes.
    pub(crate) fn describe(&self, unit: usize) -> (Class, usize) {
        let text = self.source_of(unit).text;
        let hashes = with_aliases(&text).is_some_and(|aliased| aliased.names.contains(MD5));
        (Class { parses: rules::mentions(&text, &PARSING_MODULES), hashes }, text.len())
    }

    /// Returns whether a unit has failed a self-check, so that libyara must run it without help.
    pub(crate) fn is_unfiltered(&self, unit: usize) -> bool {
        let (_, part, unit) = self.unit(unit);
        part.units.is_unfiltered(unit)
    }

    /// Returns whether any of `units` is responsible for reporting matches of `rule`. A unit does not report a rule
    /// that it includes only as a dependency.
    pub(crate) fn owns(&self, units: &[usize], rule: &yara::Rule<'_>) -> bool {
        units.iter().any(|unit| {
            let (number, part, unit) = self.unit(*unit);
            let is_in_namespace =
                || rule.namespace.split_once(':') == Some((&number.to_string(), part.units.namespace(unit)));
            unit.owns(rule.identifier) && is_in_namespace()
        })
    }

    pub(crate) fn is_one_rule(&self, units: &[usize]) -> bool {
        matches!(units, [unit] if self.unit(*unit).2.rules.len() == 1)
    }

    pub(crate) fn rule_failure(&self, unit: usize, error: ScanError) -> RuleFailure {
        let (part, _, unit) = self.unit(unit);
        RuleFailure { part, unit: unit.digest, rule: unit.rules.first().cloned().unwrap_or_default(), error }
    }

    pub(crate) fn unit_costs(&self, costs: impl Iterator<Item = (usize, Usage)>) -> Vec<UnitCost> {
        let named = |(unit, Usage { files, time, .. }): (usize, Usage)| {
            let (part, index) = self.unit_indexes[unit];
            UnitCost { part, index, files, time }
        };
        costs.map(named).collect()
    }

    /// Returns the units whose hits differ between the full scan (`all`) and the prefiltered scan (`found`).
    pub(crate) fn false_negatives(&self, all: &[Hit], found: &[Hit]) -> Vec<FalseNegative> {
        let mut pairs: BTreeMap<_, Vec<&Hit>> = BTreeMap::new();
        for hit in all.iter().chain(found) {
            pairs.entry((hit.part, &hit.namespace, &hit.rule)).or_default().push(hit);
        }
        // The number of matches that a truncated hit keeps depends on the order in which the rules ran.
        let agree = |hits: &[&Hit]| matches!(hits, [one, other] if one == other || one.truncated || other.truncated);
        let owner = |hit: &Hit| {
            let units = &self.parts.get(hit.part)?.units;
            let owns = |unit: &&Unit| units.namespace(unit) == hit.namespace && unit.owns(&hit.rule);
            let unit = units.iter().find(owns)?;
            Some(FalseNegative { part: hit.part, unit: unit.digest, rule: hit.rule.clone() })
        };
        pairs.values().filter(|hits| !agree(hits)).filter_map(|hits| owner(hits[0])).collect()
    }
}

fn compile_all(parts: &[ProgramPart]) -> Result<Compiled, CompileFailure> {
    let texts: Vec<_> = parts.iter().map(|part| part.units.sources_for(part.units.iter())).collect();
    compile(&named(parts, &texts))
}

fn named<'t>(parts: &'t [ProgramPart], texts: &'t [Vec<RulesetSource>]) -> Vec<Part<'t>> {
    parts.iter().zip(texts).map(|(part, sources)| Part { name: &part.name, sources }).collect()
}
