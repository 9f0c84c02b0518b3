//! Prepares units for scanning. Provides each unit's precondition and the text to compile for it.

mod encoded;
mod known_bad;
mod select;

pub use encoded::{DecodedUnits, EncodedUnits};

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use types::{
    Conventions, Digest, DisabledRules, Engine, HashKind, MAX_RULESET_BYTES, RulesetArtifact, RulesetSource, UnitSource,
};

use crate::{
    Analyzer,
    analyzer::{Memo, Text},
    conventions::{relax_for_thor, rename_for_thor},
    index::SourceIndex,
    lexer,
    match_lengths::SearchMethod,
    preconditions::{self, Literal, LiteralTable, Precondition, PreconditionDisplay, Request, Requirement, StepBudget},
    silence::silence,
    split::{engine_digest, members},
    syntax::{self, Item},
    unknown_names::guard_names,
};

const ALL_PRECONDITIONS: &[u8] = b"all preconditions";

/// A set of units and their sources.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Units {
    /// Ordered by namespace.
    sources: Vec<RulesetSource>,
    /// In source order.
    units: Vec<Unit>,
    /// The literal table that preconditions index into.
    literals: Vec<Literal>,
    /// See [`Units::without_preconditions_for`].
    unfiltered: BTreeSet<Digest>,
    /// See [`Units::disable`].
    #[serde(default)]
    disabled: DisabledRules,
    #[serde(default)]
    engine: Engine,
    /// See [`Units::search_method`].
    #[serde(default)]
    search_method: Option<SearchMethod>,
    /// See [`Units::is_checked`].
    #[serde(default)]
    is_checked: bool,
    #[serde(default)]
    conventions: Conventions,
    /// See [`EncodedUnits::with_undefined_names`].
    #[serde(default)]
    has_undefined_names: bool,
    /// See [`Units::is_unfiltered_hash_rule`].
    #[serde(default)]
    unfiltered_hash_rules: BTreeSet<Digest>,
    /// The sources that have Dragnet's conventions, whatever `conventions` is. See [`EncodedUnits::from_artifacts`].
    #[serde(default)]
    default_convention_sources: BTreeSet<u32>,
}

pub(crate) fn by_source<'u>(units: impl Iterator<Item = &'u UnitSource>) -> BTreeMap<u32, Vec<&'u UnitSource>> {
    let mut by_source: BTreeMap<u32, Vec<&UnitSource>> = BTreeMap::new();
    units.for_each(|unit| by_source.entry(unit.source).or_default().push(unit));
    by_source
}

/// Returns the texts of `sources`, and the key under which the analysis of their wanted units is cached.
fn cache_key<'s>(sources: &'s [RulesetSource], by_source: &BTreeMap<u32, Vec<&UnitSource>>) -> (Vec<Text<'s>>, Digest) {
    let (texts, key) = Text::of_sources(sources);
    // A unit's digest determines its rules and their ranges in a given text.
    let digests = by_source.values().flatten().map(|unit| &unit.digest);
    (texts, Digest::of_parts([&key].into_iter().chain(digests).map(|digest| &digest.as_bytes()[..])))
}

/// A self-contained part of a ruleset. It is either one rule and its dependencies, or a whole source file.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Unit {
    pub digest: Digest,
    /// The rules whose hits this unit reports. The unit's text may also contain other rules that these rules depend on.
    pub rules: Vec<String>,
    /// A condition that a file must meet before any of the unit's rules can match it.
    pub precondition: Precondition,
    /// Whether the rule is private, so that it runs only as a dependency of other rules.
    pub is_private: bool,
    /// Whether the unit matches only files with `known_bad`. The precondition does not cover that.
    #[serde(default)]
    pub requires_known_bad: bool,
    /// Index into the sources.
    source: u32,
    /// The byte ranges of the source that make up the unit's text. See [`UnitSource::ranges`].
    ranges: Vec<(u32, u32)>,
}

impl Unit {
    /// Returns whether `rule` is in [`Self::rules`]. The argument must name a rule in the unit's source.
    pub fn owns(&self, rule: &str) -> bool {
        // A unit without ranges covers a whole source and owns all its rules, so there is no need to search thousands
        // of names.
        self.is_whole_source() || self.rules.iter().any(|own| own == rule)
    }

    /// Returns whether the unit is a source that was not split into rules.
    pub fn is_whole_source(&self) -> bool {
        self.ranges.is_empty()
    }
}

impl Units {
    /// Prepares the units of a valid artifact for scanning, which includes deriving their preconditions.
    pub fn new(analyzer: &Analyzer<'_>, artifact: &RulesetArtifact) -> Self {
        let by_source = by_source(artifact.units.iter());
        let sources: Vec<_> = by_source.keys().map(|source| artifact.sources[*source as usize].clone()).collect();
        let (texts, key) = cache_key(&sources, &by_source);
        let RulesetArtifact { engine, conventions, .. } = *artifact;
        let memo = analyzer.memo.for_engine(engine);
        let (units, literals) = memo.get(ALL_PRECONDITIONS, &key).unwrap_or_else(|| {
            let budget = StepBudget::new();
            let analyzed = Self::analyze(analyzer, memo, conventions, &texts, &by_source, &budget);
            if !budget.has_run_short() {
                memo.insert(ALL_PRECONDITIONS, &key, &analyzed);
            }
            analyzed
        });
        Self { sources, units, literals, engine, conventions, ..Self::default() }
    }

    /// Like [`Self::new`], but uses the analyzer's cache only to index the sources.
    pub fn with_uncached_preconditions(analyzer: &Analyzer<'_>, artifact: &RulesetArtifact) -> Self {
        let by_source = by_source(artifact.units.iter());
        let sources: Vec<_> = by_source.keys().map(|source| artifact.sources[*source as usize].clone()).collect();
        let texts = Text::all(sources.iter().map(|source| source.text.as_str()));
        let RulesetArtifact { engine, conventions, .. } = *artifact;
        let memo = Memo::default().for_engine(engine);
        let (units, literals) = Self::analyze(analyzer, memo, conventions, &texts, &by_source, &StepBudget::new());
        Self { sources, units, literals, engine, conventions, ..Self::default() }
    }

    /// Derives the preconditions of the units in `by_source`. `texts` holds the text of each source, in the same order.
    fn analyze(
        analyzer: &Analyzer<'_>,
        memo: Memo<'_>,
        conventions: Conventions,
        texts: &[Text<'_>],
        by_source: &BTreeMap<u32, Vec<&UnitSource>>,
        budget: &StepBudget,
    ) -> (Vec<Unit>, Vec<Literal>) {
        // A source that cannot be analysed gets an empty index. Its units then have no preconditions and run on every
        // file.
        let indexes: Vec<_> = analyzer.index(memo.engine, texts).into_iter().map(Option::unwrap_or_default).collect();
        let requests: Vec<_> = (texts.iter().zip(&indexes).zip(by_source.values()))
            .map(|((text, index), units)| {
                let rules = units.iter().flat_map(|unit| &unit.rules);
                Request::new(text.text, index, rules.filter_map(|rule| index.position(rule)))
            })
            .collect();
        let derived = preconditions::derive_all(&requests, budget, memo);

        let mut literals = LiteralTable::default();
        literals.reserve(derived.iter().flatten().map(|rule| rule.literals.len()).sum());
        let mut units = Vec::new();
        for (((wanted, index), derived), source) in by_source.values().zip(&indexes).zip(derived).zip(0..) {
            let preconditions = preconditions::merge(index, derived, &mut literals, budget);
            let first = units.len();
            units.extend(units_of(source, wanted, index, preconditions, budget));
            known_bad::mark(&mut units[first..], texts[source as usize].text, memo.engine, budget);
        }
        if conventions == Conventions::Thor {
            for unit in &mut units {
                unit.precondition = relax_for_thor(std::mem::take(&mut unit.precondition), &mut literals);
            }
        }
        (units, literals.into_vec())
    }

    /// Makes each source one unit that runs on every file. Use this for scans without the prefilter.
    pub fn from_whole_sources(engine: Engine, sources: Vec<RulesetSource>) -> Self {
        let unit = |(source, index): (&RulesetSource, u32)| Unit {
            digest: engine_digest(engine, Digest::of(source.text.as_bytes())),
            rules: lexer::rule_names(&source.text),
            precondition: Precondition::Always,
            is_private: false,
            requires_known_bad: false,
            source: index,
            ranges: Vec::new(),
        };
        let units = sources.iter().zip(0..).map(unit).collect();
        Self { sources, units, engine, ..Self::default() }
    }

    /// Returns the units of a valid artifact without parsing them. They have no preconditions, and none is private.
    pub fn unanalyzed(artifact: RulesetArtifact) -> Self {
        let unit = |UnitSource { digest, source, rules, ranges, file_types: _ }| Unit {
            digest,
            rules,
            precondition: Precondition::Always,
            is_private: false,
            requires_known_bad: false,
            source,
            ranges,
        };
        let mut units: Vec<Unit> = artifact.units.into_iter().map(unit).collect();
        units.sort_by_key(|unit| (unit.source, unit.ranges.last().copied()));
        Self {
            sources: artifact.sources,
            units,
            engine: artifact.engine,
            conventions: artifact.conventions,
            ..Self::default()
        }
    }

    /// Keeps the `disabled` rules from reporting hits, and from running unless an enabled rule depends on them.
    pub(crate) fn disable(&mut self, disabled: &DisabledRules) {
        if disabled.is_empty() {
            return;
        }
        // A private rule may serve only disabled ones. The units that need it contain its text.
        self.units.retain(|unit| !unit.is_private);
        for unit in &mut self.units {
            unit.rules.retain(|rule| !disabled.contains(&self.sources[unit.source as usize].namespace, rule));
        }
        self.disabled.clone_from(disabled);
    }

    /// Returns the engine that must run these units. Their preconditions may be wrong for another engine.
    pub fn engine(&self) -> Engine {
        self.engine
    }

    /// Returns the method with which YARA-X searches for the patterns of the whole ruleset version, if it is recorded.
    /// It must be recorded if some of the version's units are missing here.
    pub fn search_method(&self) -> Option<SearchMethod> {
        self.search_method
    }

    pub fn set_search_method(&mut self, method: SearchMethod) {
        self.search_method = Some(method);
    }

    /// Returns whether the units are known to compile, so that a scanner need compile only those that it runs.
    pub fn is_checked(&self) -> bool {
        self.is_checked
    }

    pub fn set_checked(&mut self, is_checked: bool) {
        self.is_checked = is_checked;
    }

    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Unit> {
        self.units.iter()
    }

    pub fn get(&self, position: usize) -> &Unit {
        &self.units[position]
    }

    pub fn len(&self) -> usize {
        self.units.len()
    }

    /// Returns whether there is nothing to compile.
    pub fn is_empty(&self) -> bool {
        self.units.is_empty()
    }

    /// Returns a copy in which the units in `digests` bypass the prefilter and run on every file.
    #[must_use]
    pub fn without_preconditions_for(&self, digests: &BTreeSet<Digest>) -> Self {
        let mut units = self.clone();
        for unit in units.units.iter_mut().filter(|unit| digests.contains(&unit.digest)) {
            if !unit.is_private && unit.precondition.tests_only_hashes() {
                units.unfiltered_hash_rules.insert(unit.digest);
            }
            unit.precondition = Precondition::Always;
            unit.requires_known_bad = false;
        }
        units.unfiltered.extend(digests);
        units
    }

    /// Returns whether `unit` bypasses the prefilter because of [`Self::without_preconditions_for`].
    pub fn is_unfiltered(&self, unit: &Unit) -> bool {
        self.unfiltered.contains(&unit.digest)
    }

    /// Returns whether a public `unit` [tested only hashes](Precondition::tests_only_hashes) before it
    /// [lost its precondition](Self::without_preconditions_for).
    pub fn is_unfiltered_hash_rule(&self, unit: &Unit) -> bool {
        self.unfiltered_hash_rules.contains(&unit.digest)
    }

    /// Frees the preconditions, for callers that have already built a prefilter from them.
    pub fn clear_preconditions(&mut self) {
        self.units.iter_mut().for_each(|unit| unit.precondition = Precondition::Always);
        self.literals = Vec::new();
    }

    /// Returns a unit's precondition in YARA syntax.
    pub fn explain(&self, unit: &Unit) -> String {
        PreconditionDisplay { precondition: &unit.precondition, literals: &self.literals }.to_string()
    }

    /// Returns a unit's precondition with one requirement per line.
    pub fn outline(&self, unit: &Unit) -> Vec<Requirement> {
        preconditions::outline(&unit.precondition, &self.literals)
    }

    pub fn literals(&self) -> &[Literal] {
        &self.literals
    }

    /// Returns the total size of the sources in bytes.
    pub fn bytes(&self) -> usize {
        self.sources.iter().map(|source| source.text.len()).sum()
    }

    /// Returns the size of the sources without the rules that [test only hashes](Precondition::tests_only_hashes).
    pub fn bytes_without_hash_rules(&self) -> usize {
        let hash_rules = self.units.iter().filter(|unit| unit.precondition.tests_only_hashes());
        let ranges = hash_rules.filter_map(|unit| unit.ranges.last());
        ranges.fold(self.bytes(), |bytes, (start, end)| bytes.saturating_sub(end.saturating_sub(*start) as usize))
    }

    /// Returns whether a public unit [tests only hashes](Precondition::tests_only_hashes), and uses MD5 or SHA-1.
    /// Stored hashes can then rule out a file only if they include those kinds.
    pub fn needs_all_hashes(&self) -> bool {
        let mut hashes = Vec::new();
        self.units.iter().filter(|unit| !unit.is_private && unit.precondition.tests_only_hashes()).any(|unit| {
            unit.precondition.required_hashes(&mut hashes);
            hashes.drain(..).any(|hash| hash.kind() != HashKind::Sha256)
        })
    }

    pub fn sources(&self) -> &[RulesetSource] {
        &self.sources
    }

    pub fn namespace(&self, unit: &Unit) -> &str {
        &self.sources[unit.source as usize].namespace
    }

    /// Returns the text to compile for the given units, with one source per namespace.
    ///
    /// Wildcards such as `any of (prefix*)` are expanded into rule names. Otherwise libyara would count a rule twice if
    /// an earlier namespace had a rule with the same name. YARA-X has no such wildcards.
    pub fn sources_for<'u>(&self, units: impl IntoIterator<Item = &'u Unit>) -> Vec<RulesetSource> {
        let mut texts: BTreeMap<u32, Selection> = BTreeMap::new();
        for unit in units {
            texts.entry(unit.source).or_default().add(&unit.ranges);
        }
        let text = |(index, wanted): (&u32, &Selection)| {
            let RulesetSource { namespace, text } = &self.sources[*index as usize];
            let text = wanted.extract(text);
            let text = match self.disabled.is_empty() {
                true => text,
                false => silence(&text, |rule| self.disabled.contains(namespace, rule)).unwrap_or(text),
            };
            let text = match self.engine {
                Engine::Libyara => expand_wildcards(&text).unwrap_or(text),
                Engine::YaraX => text,
            };
            RulesetSource { namespace: namespace.clone(), text: self.translate_variables(*index, text) }
        };
        texts.iter().map(text).collect()
    }

    /// Gives the built-in variables in `text`, which is part of `source`, the meaning that these units ask for.
    fn translate_variables(&self, source: u32, mut text: String) -> String {
        // THOR never scans a file without a name, so no rule for it expects an empty one.
        let is_thor = self.conventions == Conventions::Thor && !self.default_convention_sources.contains(&source);
        if is_thor || self.has_undefined_names {
            text = guard_names(&text).unwrap_or(text);
        }
        if is_thor {
            text = rename_for_thor(&text).unwrap_or(text);
        }
        text
    }
}

/// Builds the units in `wanted`, which all come from one source. `preconditions` has an entry for each rule in that
/// source. Returns the units in source order.
fn units_of(
    source: u32,
    wanted: &[&UnitSource],
    index: &SourceIndex,
    mut preconditions: Vec<Precondition>,
    budget: &StepBudget,
) -> impl Iterator<Item = Unit> + use<> {
    let prepare = |unit: &&UnitSource| {
        let positions = unit.rules.iter().map(|rule| index.position(rule));
        let position = positions.clone().flatten().min();
        let precondition = match &positions.collect::<Option<Vec<_>>>().unwrap_or_default()[..] {
            [] => Precondition::Always,
            [one] => std::mem::take(&mut preconditions[*one]),
            all => preconditions::any_of(all.iter().map(|position| &preconditions[*position]), budget),
        };
        // A unit for a whole source mixes private and public rules, so only a single parsed rule can be private.
        let is_private = unit.rules.len() == 1 && position.is_some_and(|it| index.rules[it].summary.is_private);
        let UnitSource { digest, rules, ranges, source: _, file_types: _ } = (*unit).clone();
        (position, Unit { digest, rules, precondition, is_private, requires_known_bad: false, source, ranges })
    };
    let mut units: Vec<_> = wanted.iter().map(prepare).collect();
    units.sort_by_key(|(position, _)| *position);
    units.into_iter().map(|(_, unit)| unit)
}

/// The parts of one source to compile.
#[derive(Default)]
pub(crate) struct Selection {
    is_whole: bool,
    /// Byte ranges of the units. They overlap where units share dependencies.
    ranges: BTreeSet<(u32, u32)>,
}

impl Selection {
    /// Adds the ranges of a unit.
    pub(crate) fn add(&mut self, ranges: &[(u32, u32)]) {
        self.is_whole |= ranges.is_empty();
        self.ranges.extend(ranges);
    }

    /// Returns the selected ranges, merged and sorted. As in a unit, an empty list means the whole source.
    pub(crate) fn pieces(&self) -> Vec<(u32, u32)> {
        let mut merged: Vec<(u32, u32)> = Vec::new();
        for &(start, end) in self.ranges.iter().filter(|_| !self.is_whole) {
            match merged.last_mut() {
                Some(last) if start <= last.1 => last.1 = last.1.max(end),
                _ => merged.push((start, end)),
            }
        }
        merged
    }

    /// Returns the selected pieces of `text`, joined with line feeds.
    pub(crate) fn extract(&self, text: &str) -> String {
        if self.is_whole {
            return text.to_owned();
        }
        let merged = self.pieces();
        let pieces: Vec<_> = merged.iter().map(|(start, end)| &text[*start as usize..*end as usize]).collect();
        pieces.join("\n")
    }
}

/// Maximum size of a source after its wildcard rule sets are expanded. Without a limit, thousands of sets with
/// thousands of members each would exhaust memory.
const MAX_EXPANDED_BYTES: usize = 2 * MAX_RULESET_BYTES;

/// Expands rule name wildcards, for example `any of (a*)` to `any of (a1, a2)`. Returns `None` if there are
/// none, or if the result would be too long.
fn expand_wildcards(text: &str) -> Option<String> {
    if !syntax::has_rule_wildcards(text) {
        return None;
    }
    let mut earlier = BTreeMap::new();
    let mut result = String::with_capacity(text.len());
    let mut done = 0;
    for statement in syntax::statement_ranges(text)? {
        let Item::Rule(rule) = syntax::parse(&text[statement.clone()])? else { continue };
        // libyara declares a rule's name at its header, so a set may contain the rule itself. That member is always
        // false.
        earlier.insert(rule.name, 0);
        for wildcard in &rule.wildcards {
            let names: Vec<_> = members(wildcard.prefix, &earlier).map(|(name, _)| name).collect();
            result.push_str(&text[done..statement.start + wildcard.range.start]);
            result.push_str(&names.join(", "));
            done = statement.start + wildcard.range.end;
            if result.len() > MAX_EXPANDED_BYTES {
                return None;
            }
        }
        // An empty set does not compile. Leave it for libyara to report.
        if rule.wildcards.iter().any(|wildcard| members(wildcard.prefix, &earlier).next().is_none()) {
            return None;
        }
    }
    result.push_str(&text[done..]);
    Some(result)
}
