//! Combines the prefilter with the engines, so that only the units that may match a file are run.
//!
//! ```text
//! file ──prefilter──► candidates ──guide──► places where their patterns may match ──libyara──► hits
//! ```
//!
//! YARA-X takes the candidates of its rulesets without a guide. Units are compiled when a file first needs them.

use std::{
    cell::{Cell, OnceCell},
    collections::{BTreeMap, HashSet},
    rc::Rc,
    sync::Arc,
    time::Duration,
};

use prefilter::{HashTriggers, Prefilter};
use rules::{SearchMethod, Unit, Units};
use types::{Digest, Engine, RulesetSource};

use crate::{
    CompileFailure, Hit, MAX_DEFERRED_BYTES, Part, PartFailure, ProgramScanner, ScanError, UnitCost,
    compile::{SerializedProgram, blame, compile, namespace},
    cost::Usage,
    externals::{MD5, with_aliases},
    full_program::{AllUnits, FullProgram, compile_time, fits},
    groups::{Class, Group, Groups},
    heap::keep_freed_memory,
    program_cache::{Loaded, UnitProgramCache},
    self_check::SelfCheck,
    slow_units::SlowUnits,
    yara_x::{self, Placement},
};

/// The modules that parse a file when they are imported.
pub(crate) const PARSING_MODULES: [&str; 5] = ["pe", "elf", "dotnet", "macho", "dex"];
/// The further such modules of YARA-X.
const YARA_X_PARSING_MODULES: [&str; 3] = ["crx", "lnk", "zip"];

/// A rule's part, namespace and name. Without a name, it stands for all rules in the namespace.
type OwnedRule<'a> = (usize, &'a str, Option<&'a str>);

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

/// The compiled form of several rulesets (parts), with a prefilter and caches. Each part runs on its own engine.
#[derive(Debug)]
pub struct Program {
    parts: Vec<ProgramPart>,
    /// The location of each unit as (ruleset index, index within that ruleset), indexed by the program-wide unit
    /// number.
    unit_indexes: Vec<(usize, usize)>,
    /// The numbers of the units that YARA-X runs, in ascending order.
    pub(crate) yara_x_units: Rc<[usize]>,
    /// YARA-X's search method for each part, once a unit has needed it.
    pub(crate) search_methods: Vec<OnceCell<SearchMethod>>,
    /// The YARA-X units that would get other match lengths in the full program, in ascending order.
    separate_units: OnceCell<Vec<usize>>,
    /// Whether the timeout leaves YARA-X no time to compile, so that its candidates run in the full program.
    is_short_of_time: Cell<bool>,
    /// The estimated time to compile all units that one file may need. Excludes the rules of hash lists, of which a
    /// file needs only those with its own hashes.
    candidates_compile_time: Duration,
    pub(crate) prefilter: Option<Prefilter>,
    /// Empty if there is a prefilter, which has its own.
    hash_triggers: HashTriggers,
    /// The [hash rules without a precondition](Units::is_unfiltered_hash_rule), in ascending order.
    pub(crate) unfiltered_hash_rules: Vec<usize>,
    pub(crate) full: FullProgram,
    cache: UnitProgramCache,
    pub(crate) groups: Groups,
    pub(crate) slow_units: SlowUnits,
    pub(crate) self_check: SelfCheck,
}

impl Program {
    /// Compiles all parts; see [`compile()`]. If all are [known to compile](Units::is_checked), that may be deferred
    /// until the first self-check.
    pub fn new(parts: Vec<ProgramPart>, mode: PrefilterMode) -> Result<Self, CompileFailure> {
        if mode != PrefilterMode::Off && can_defer(&parts) {
            let mut program = Self::uncompiled(parts, mode);
            program.self_check.is_setup_required = true;
            return Ok(program);
        }
        let compiled = compile_all(&parts)?;
        let program = Self::uncompiled(parts, mode);
        program.full.compile_once(|| Ok(compiled));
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
        let hash_triggers = if prefilter.is_some() {
            HashTriggers::default()
        } else {
            HashTriggers::of_parts(parts.iter().map(|part| &*part.units))
        };
        let full = FullProgram::new(estimate_compile_time(&parts, Units::bytes));
        let candidates_compile_time = estimate_compile_time(&parts, Units::bytes_without_hash_rules);
        // Free the preconditions, because the prefilter has copied them. If the units are still shared, for example
        // with the prefilter, `Arc::get_mut` returns `None` and they are left unchanged.
        parts.iter_mut().filter_map(|part| Arc::get_mut(&mut part.units)).for_each(Units::clear_preconditions);
        let numbered = parts.iter().enumerate();
        let unit_indexes: Vec<(usize, usize)> =
            numbered.flat_map(|(part, entry)| (0..entry.units.len()).map(move |unit| (part, unit))).collect();
        let (cache, groups) = (UnitProgramCache::default(), Groups::default());
        let is_yara_x = |unit: &usize| parts[unit_indexes[*unit].0].units.engine() == Engine::YaraX;
        let yara_x_units = (0..unit_indexes.len()).filter(is_yara_x).collect();
        let is_unfiltered_hash_rule = |unit: &usize| {
            let (part, position) = unit_indexes[*unit];
            let units = &parts[part].units;
            units.is_unfiltered_hash_rule(units.get(position))
        };
        let unfiltered_hash_rules = (0..unit_indexes.len()).filter(is_unfiltered_hash_rule).collect();
        let (is_short_of_time, self_check) = (Cell::new(false), SelfCheck::new(mode));
        Self {
            search_methods: vec![OnceCell::new(); parts.len()],
            parts,
            unit_indexes,
            yara_x_units,
            separate_units: OnceCell::new(),
            is_short_of_time,
            candidates_compile_time,
            prefilter,
            hash_triggers,
            unfiltered_hash_rules,
            full,
            cache,
            groups,
            slow_units: SlowUnits::default(),
            self_check,
        }
    }

    /// Compiles the full program in advance if compiling it on demand might make a scan time out. `timeout` is the time
    /// limit per file.
    pub fn prepare_for(&self, timeout: Duration) {
        let is_needed = self.self_check.is_setup_required || !fits(self.candidates_compile_time, timeout);
        if is_needed && !self.full.compiles_within(timeout) {
            self.compile_full();
            self.is_short_of_time.set(self.full.get().is_some());
            self.separate_units();
        }
    }

    /// Compiles the full program, unless that has been tried before.
    pub(crate) fn compile_full(&self) {
        // After a failure, small programs still give the results of the units that do compile.
        self.full.compile_once(|| compile_all(&self.parts));
    }

    /// Returns, once, why the deferred compilation of all units failed. Self-checks cannot run without it.
    pub fn take_deferred_failure(&self) -> Option<CompileFailure> {
        self.full.failure.take()
    }

    /// Creates a scanner for this program. Reuse the scanner for as many files as possible; see
    /// [`crate::Compiled::scanner`].
    pub fn scanner(&self) -> ProgramScanner<'_> {
        ProgramScanner::new(self)
    }

    pub(crate) fn hash_triggers(&self) -> &HashTriggers {
        self.prefilter.as_ref().map_or(&self.hash_triggers, Prefilter::hash_triggers)
    }

    pub(crate) fn units(&self) -> usize {
        self.unit_indexes.len()
    }

    fn unit(&self, unit: usize) -> (usize, &ProgramPart, &Unit) {
        let (part, index) = self.unit_indexes[unit];
        let entry = &self.parts[part];
        (part, entry, entry.units.get(index))
    }

    pub(crate) fn engine_of(&self, unit: usize) -> Engine {
        self.parts[self.part_of(unit)].units.engine()
    }

    /// Returns the text to compile for `units`, for each part.
    fn texts_for(&self, units: &[usize]) -> Vec<Vec<RulesetSource>> {
        let texts = self.parts.iter().enumerate().map(|(number, part)| {
            let of_part = units.iter().map(|unit| self.unit_indexes[*unit]).filter(|(part, _)| *part == number);
            part.units.sources_for(of_part.map(|(_, index)| part.units.get(index)))
        });
        texts.collect()
    }

    /// Returns the libyara program for a few units, compiling it on a cache miss.
    pub(crate) fn program_for(&self, units: &[usize]) -> Result<Rc<Loaded>, ScanError> {
        let compile = || SerializedProgram::compile(&named(&self.parts, &self.texts_for(units)));
        // A subset of units that compiled together should also compile. If it does not, the scan fails.
        self.cache.get(units, || self.groups.timed(units, compile)).map_err(|message| ScanError::Engine { message })
    }

    /// Returns the YARA-X program for some of its units, compiling it on a cache miss.
    pub(crate) fn yara_x_program_for(&self, units: &[usize]) -> Result<Rc<yara_x::Compiled>, ScanError> {
        if units.len() == self.yara_x_units.len()
            && let Some(full) = self.full.get().and_then(|all| all.yara_x.as_ref())
        {
            return Ok(Rc::clone(full));
        }
        self.load_yara_x_program(units, None)
    }

    /// Returns the cached YARA-X program for `units`. On a miss, loads its `saved` form if there is one, or compiles
    /// it.
    pub(crate) fn load_yara_x_program(
        &self,
        units: &[usize],
        saved: Option<&[u8]>,
    ) -> Result<Rc<yara_x::Compiled>, ScanError> {
        let is_padded = || units.iter().any(|unit| self.describe(*unit).0.placement == Placement::Padded);
        let compile = || {
            let texts = self.texts_for(units);
            let parts = named(&self.parts, &texts);
            saved.and_then(|bytes| yara_x::load(&parts, bytes)).map_or_else(|| yara_x::compile(&parts, is_padded()), Ok)
        };
        self.cache
            .get_yara_x(units, || self.groups.timed(units, compile))
            .map_err(|message| ScanError::Engine { message })
    }

    /// Returns groups that cover the YARA-X units in `wanted`, which must be sorted. Set `is_full` to use the full
    /// program where possible.
    pub(crate) fn yara_x_groups(&self, mut wanted: Vec<usize>, is_full: bool) -> Vec<Group> {
        let assign = |units: &[usize]| self.groups.assign(units, |unit| self.describe(unit));
        if !is_full && !self.is_short_of_time.get() {
            return assign(&wanted);
        }
        let separate = self.separate_units();
        let mut groups =
            assign(&wanted.extract_if(.., |unit| separate.binary_search(unit).is_ok()).collect::<Vec<_>>());
        groups.extend((!wanted.is_empty()).then(|| Group { units: Rc::clone(&self.yara_x_units), wanted }));
        groups
    }

    fn separate_units(&self) -> &[usize] {
        self.separate_units.get_or_init(|| {
            let units = &self.yara_x_units;
            let is_one_part = units.iter().all(|unit| self.part_of(*unit) == self.part_of(units[0]));
            let is_separate = |unit: &usize| matches!(self.describe(*unit).0.placement, Placement::WithinPart(_));
            units.iter().copied().filter(|unit| !is_one_part && is_separate(unit)).collect()
        })
    }

    pub(crate) fn part_of(&self, unit: usize) -> usize {
        self.unit_indexes[unit].0
    }

    /// Returns a unit's text, under the namespace that it has in a compiled program.
    pub(crate) fn source_of(&self, unit: usize) -> RulesetSource {
        let (number, part, unit) = self.unit(unit);
        let source = part.units.sources_for([unit]).pop().expect("a unit has one source");
        RulesetSource { namespace: namespace(number, &source), text: source.text }
    }

    /// Returns a unit's class, and the size of its text in bytes.
    pub(crate) fn describe(&self, unit: usize) -> (Class, usize) {
        let text = self.source_of(unit).text;
        let hashes = with_aliases(&text).is_some_and(|aliased| aliased.names.contains(MD5));
        let engine = self.engine_of(unit);
        let parses = rules::mentions(&text, &PARSING_MODULES)
            || (engine == Engine::YaraX && rules::mentions(&text, &YARA_X_PARSING_MODULES));
        (Class { engine, parses, hashes, placement: self.placement(unit, &text) }, text.len())
    }

    fn placement(&self, unit: usize, text: &str) -> Placement {
        let (part, ProgramPart { units, .. }, _) = self.unit(unit);
        if units.engine() != Engine::YaraX || !rules::depends_on_search_method(text) {
            return Placement::Anywhere;
        }
        let method = || units.search_method().unwrap_or_else(|| yara_x::search_method(units.sources()));
        match self.search_methods[part].get_or_init(method) {
            SearchMethod::Teddy => Placement::WithinPart(part),
            SearchMethod::AhoCorasick => Placement::Padded,
        }
    }

    /// Returns whether a unit has failed a self-check, so that libyara must run it without help.
    pub(crate) fn is_unfiltered(&self, unit: usize) -> bool {
        let (_, part, unit) = self.unit(unit);
        part.units.is_unfiltered(unit)
    }

    /// Returns a function that tells, from a compiled namespace and a rule's name, whether any of `units` reports that
    /// rule's matches. A unit does not report a rule that it includes only as a dependency.
    ///
    /// The first call indexes `units`, so a scan without matches costs nothing. Later calls take constant time.
    pub(crate) fn owns<'a>(&'a self, units: &'a [usize]) -> impl Fn(&str, &str) -> bool + 'a {
        let owned = OnceCell::new();
        move |namespace: &str, rule: &str| {
            let Some((part, namespace)) = namespace.split_once(':') else { return false };
            let Ok(part) = part.parse::<usize>() else { return false };
            let rules: &HashSet<OwnedRule<'_>> = owned.get_or_init(|| self.owned_rules(units));
            rules.contains(&(part, namespace, Some(rule))) || rules.contains(&(part, namespace, None))
        }
    }

    fn owned_rules(&self, units: &[usize]) -> HashSet<OwnedRule<'_>> {
        let mut owned = HashSet::with_capacity(units.len());
        for (number, part, unit) in units.iter().map(|unit| self.unit(*unit)) {
            let namespace = part.units.namespace(unit);
            if unit.is_whole_source() {
                owned.insert((number, namespace, None));
            } else {
                owned.extend(unit.rules.iter().map(|rule| (number, namespace, Some(rule.as_str()))));
            }
        }
        owned
    }

    pub(crate) fn is_one_rule(&self, units: &[usize]) -> bool {
        matches!(units, [unit] if self.unit(*unit).2.rules.len() == 1)
    }

    /// Returns whether `units` report one rule, whose condition requires that one of the `matched` rules does not
    /// match. Those are given by compiled namespace and name.
    pub(crate) fn is_ruled_out(&self, units: &[usize], matched: &[(String, String)]) -> bool {
        let &[unit] = units else { return false };
        let [rule] = self.unit(unit).2.rules.as_slice() else { return false };
        let source = self.source_of(unit);
        let Some(negated) = rules::negated_rule(&source.text, rule) else { return false };
        matched.iter().any(|(namespace, name)| *namespace == source.namespace && name == negated)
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
        let agree = |hits: &[&Hit]| match hits {
            [one, other] => one.truncated || other.truncated || self.has_same_matches(one, other),
            _ => false,
        };
        let owner = |hit: &Hit| {
            let units = &self.parts.get(hit.part)?.units;
            let owns = |unit: &&Unit| units.namespace(unit) == hit.namespace && unit.owns(&hit.rule);
            let unit = units.iter().find(owns)?;
            Some(FalseNegative { part: hit.part, unit: unit.digest, rule: hit.rule.clone() })
        };
        pairs.values().filter(|hits| !agree(hits)).filter_map(|hits| owner(hits[0])).collect()
    }

    /// Compares two hits of one rule, from different programs.
    ///
    /// For YARA-X, only the offsets are compared. Despite [`Placement`], lengths can differ in a file of 16 to 18 bytes,
    /// for which the search method also depends on the program's shortest atom.
    fn has_same_matches(&self, one: &Hit, other: &Hit) -> bool {
        if self.parts.get(one.part).is_none_or(|part| part.units.engine() == Engine::Libyara) {
            return one == other;
        }
        one.matches.len() == other.matches.len()
            && one.matches.iter().zip(&other.matches).all(|(a, b)| a.pattern == b.pattern && a.offset == b.offset)
    }
}

/// Returns whether the parts can be compiled later without hiding an error.
fn can_defer(parts: &[ProgramPart]) -> bool {
    parts.iter().all(|part| part.units.is_checked())
        && parts.iter().map(|part| part.units.bytes()).sum::<usize>() < MAX_DEFERRED_BYTES
}

/// Estimates the time to compile `bytes` of each part, in one program per engine.
fn estimate_compile_time(parts: &[ProgramPart], bytes: fn(&Units) -> usize) -> Duration {
    let time = |engine: Engine| {
        let sizes = parts.iter().filter(|part| part.units.engine() == engine).map(|part| bytes(&part.units));
        sizes.reduce(|sum, size| sum + size).map_or(Duration::ZERO, |size| compile_time(engine, size))
    };
    time(Engine::Libyara) + time(Engine::YaraX)
}

/// Compiles all units, in one program per engine.
fn compile_all(parts: &[ProgramPart]) -> Result<AllUnits, CompileFailure> {
    let (mut all, mut failures) = (AllUnits::default(), Vec::<PartFailure>::new());
    for engine in Engine::ALL {
        let is_own = |part: &ProgramPart| part.units.engine() == engine;
        // The other engine's parts stay in the list without sources, so that every part keeps its index.
        let texts = parts.iter().map(|part| part.units.sources_for(part.units.iter().filter(|_| is_own(part))));
        let texts: Vec<_> = texts.collect();
        if texts.iter().all(Vec::is_empty) {
            continue;
        }
        let named = named(parts, &texts);
        let is_padded = parts
            .iter()
            .any(|part| !part.units.is_empty() && part.units.search_method() == Some(SearchMethod::AhoCorasick));
        let failed = match engine {
            Engine::Libyara => compile(&named).map(|it| all.libyara = Some(it)).map_err(|failure| failure.parts),
            Engine::YaraX => yara_x::compile(&named, is_padded)
                .map(|it| all.yara_x = Some(Rc::new(it)))
                .map_err(|together| blame(&named, &together, |part| yara_x::compile(&[named[part]], false).err())),
        };
        failures.extend(failed.err().into_iter().flatten().filter(|failure| is_own(&parts[failure.part])));
    }
    failures.sort_by_key(|failure| failure.part);
    if failures.is_empty() { Ok(all) } else { Err(CompileFailure { parts: failures }) }
}

fn named<'t>(parts: &'t [ProgramPart], texts: &'t [Vec<RulesetSource>]) -> Vec<Part<'t>> {
    parts.iter().zip(texts).map(|(part, sources)| Part { name: &part.name, sources }).collect()
}
