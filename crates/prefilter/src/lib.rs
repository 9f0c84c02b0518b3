//! The prefilter: selects which of thousands of units may match a file.
//!
//! ```text
//! preconditions ──► per file class: a filter for their rarest literals, and an expression tree per unit
//! file ──filter──► literals found ──► triggered units ──tree──► candidates
//! ```
//!
//! The prefilter may report false positives but never false negatives. A typical file triggers a few of 10,000 units
//! and satisfies none of their preconditions. The caller runs the engine on the candidates.
//!
//! For a few rules, a faster sparse search takes the place of the filter.
//!
//! Literals that the filter does not cover are searched for one at a time. All units share a budget for these searches,
//! so no ruleset can make the prefilter slower than the engine.
//!
//! Units that test only hashes, such as those of a hash list, are looked up in a table by the file's hashes.
//!
//! The engine uses the same searches, through [`Locator`], to find where the candidates' patterns may match.

mod bit_set;
mod byte_frequency;
mod byte_set;
mod catalog;
mod evaluate;
mod filter;
mod find;
mod hashes;
pub mod integers;
mod kind;
mod locate;
mod metadata;
mod ordinals;
pub mod pe;
mod plan;
mod progress;
mod rarity;
mod sequence;
pub mod signer;
mod simd;
mod small_set;
mod sparse;
mod stats;
mod triggers;
mod unplanned;
mod weak;
mod window;
mod window_bitmap;

use std::{
    cell::{Cell, OnceCell, RefCell},
    sync::Arc,
};

use rules::Units;
use types::{FileHash, FileKind};

use bit_set::BitSet;
pub use byte_set::ByteSet;
use catalog::Catalog;
use evaluate::{Evaluation, PeFacts};
use filter::Scratch;
use find::Finder;
use hashes::FileHashes;
pub use hashes::HashTriggers;
use kind::FileClass;
pub use locate::{Locator, Observer};
pub use metadata::metadata_may_match;
use plan::{LiteralSearch, Plan};
use progress::Progress;
pub use sequence::Sequence;
use simd::InstructionSet;
pub use small_set::SmallSetSearcher;
use stats::{AdaptiveStats, FileSample};
pub use weak::weak_kinds;

/// Minimum file size of each size class. Each file kind has a separate search plan per size class, so that large files
/// need not be searched for the many rules that match only small files.
const SIZE_CLASSES: [u32; 4] = [0, 1 << 20, 4 << 20, 16 << 20];
/// A size class gets its own search plan once its files total this many bytes times the number of literals. With less
/// input, building the plan would cost more than it saves.
const CLASS_BYTES_PER_LITERAL: usize = 512;

/// Internals exported for `examples/learn.rs`.
#[doc(hidden)]
pub mod learn {
    pub use crate::byte_frequency::{SKETCH_BYTES, encode_frequency, fold, slots, three_byte_key};
}

/// A file's string-valued external variables.
#[derive(Clone, Copy, Debug)]
pub struct TextVariables<'t> {
    pub file_name: &'t [u8],
    pub file_path: &'t [u8],
    pub extension: &'t [u8],
    /// The file's owner. Empty if no rule uses the variable.
    pub owner: &'t [u8],
}

/// A prefilter built from the preconditions of a set of units.
#[derive(Debug)]
pub struct Prefilter {
    catalog: Catalog,
    /// The prefilter state for each combination of [`FileKind`] and size class.
    classes: [[LazyClass; SIZE_CLASSES.len()]; FileKind::ALL.len()],
    /// One fast searcher per [`FileKind`], available only if there are few literals to search for. Each is built on
    /// first use.
    small_sets: [OnceCell<Option<SmallSetSearcher>>; FileKind::ALL.len()],
    /// Number of files that have been searched without a plan.
    unplanned_files: Cell<u32>,
}

#[derive(Debug, Default)]
struct LazyClass {
    state: OnceCell<ClassState>,
    /// Total size of the files that were counted towards this class. See `Prefilter::state_for`.
    bytes: Cell<usize>,
}

/// Prefilter state for one class of files.
#[derive(Debug)]
struct ClassState {
    class: FileClass,
    plan: RefCell<Plan>,
    stats: RefCell<AdaptiveStats>,
}

impl Prefilter {
    /// Creates a prefilter from the units of each ruleset in `parts`. Units are numbered consecutively across the
    /// rulesets, and are copied only if there are several rulesets.
    ///
    /// Search plans are built lazily, so with 10,000 rules the first file of each kind takes about 20 ms.
    pub fn new<'u>(parts: impl Iterator<Item = &'u Arc<Units>>) -> Self {
        let catalog = Catalog::new(&parts.collect::<Vec<_>>());
        Self { catalog, classes: Default::default(), small_sets: Default::default(), unplanned_files: Cell::new(0) }
    }

    /// Returns the index of the units that test only hashes.
    pub fn hash_triggers(&self) -> &HashTriggers {
        &self.catalog.by_hash
    }

    /// Returns whether a small file of this kind should be searched without building a plan.
    fn defers_plan(&self, kind: FileKind) -> bool {
        self.catalog.literals().len() >= unplanned::MIN_LITERALS
            && self.unplanned_files.get() < unplanned::MAX_FILES
            && self.classes[kind as usize][0].state.get().is_none()
    }

    fn state(&self, kind: FileKind, size_class: usize) -> &ClassState {
        self.classes[kind as usize][size_class].state.get_or_init(|| {
            let class = FileClass { kind, min_bytes: SIZE_CLASSES[size_class] };
            let stats = AdaptiveStats::new(self.catalog.literals().len());
            ClassState { class, plan: Plan::new(&self.catalog, class, &stats).into(), stats: stats.into() }
        })
    }

    /// Returns the search plan and statistics to use for `file`, based on its kind and size.
    ///
    /// Plans are expensive to build, so a size class borrows a smaller class's plan until it has seen enough bytes.
    /// This call counts `file` towards that total.
    fn state_for(&self, file: &[u8]) -> &ClassState {
        let kind = FileKind::detect(file);
        let is_worth_a_plan = |size_class: &usize| {
            let bytes = &self.classes[kind as usize][*size_class].bytes;
            bytes.set(bytes.get().saturating_add(file.len()));
            bytes.get() / CLASS_BYTES_PER_LITERAL >= self.catalog.literals().len()
        };
        let fitting = (0..SIZE_CLASSES.len()).filter(|size_class| SIZE_CLASSES[*size_class] as usize <= file.len());
        self.state(kind, fitting.rev().find(is_worth_a_plan).unwrap_or(0))
    }

    /// Returns a fast searcher for ruling out files of the given kind, if the rules allow one. It has no false
    /// negatives.
    pub fn small_set(&self, kind: FileKind) -> Option<&SmallSetSearcher> {
        if self.defers_plan(kind) {
            return None;
        }
        let build = || {
            let plan = self.state(kind, 0).plan.borrow();
            let triggers = plan.triggered.literals().map(|literal| &self.catalog.literals()[literal]);
            let needs_literal = plan.untriggered.is_empty() && self.catalog.by_hash.is_empty();
            if needs_literal { SmallSetSearcher::new(triggers) } else { None }
        };
        self.small_sets[kind as usize].get_or_init(build).as_ref()
    }

    pub fn search(&self) -> Search<'_> {
        let bits = || BitSet::new(self.catalog.literals().len());
        Search {
            prefilter: self,
            simd: InstructionSet::widest(),
            scratch: Scratch::new(),
            found: bits(),
            probed: bits(),
            present: bits(),
            single_searches: Vec::new(),
            triggered: BitSet::new(self.catalog.units()),
            last_hashes: Vec::new(),
        }
    }
}

/// Reusable state for prefiltering files one at a time.
#[derive(Debug)]
pub struct Search<'s> {
    prefilter: &'s Prefilter,
    simd: InstructionSet,
    scratch: Box<Scratch>,
    found: BitSet,
    probed: BitSet,
    present: BitSet,
    single_searches: Vec<(u32, usize)>,
    triggered: BitSet,
    last_hashes: Vec<FileHash>,
}

impl Search<'_> {
    /// Returns the hashes that [`Self::candidates`] had to compute for the last file, and forgets them.
    pub fn take_hashes(&mut self) -> Vec<FileHash> {
        std::mem::take(&mut self.last_hashes)
    }

    /// Replaces the contents of `units` with the units that may match the file, in ascending order.
    pub fn candidates(&mut self, file: &[u8], texts: TextVariables<'_>, units: &mut Vec<usize>) {
        self.select(file, texts, units, &Progress::new(None));
    }

    /// Like [`Self::candidates`], for a file that takes long to search. Returns `false` if `poll` has stopped the search,
    /// and `units` is then incomplete.
    ///
    /// `poll` returns whether to continue. It receives the offset every 16 MiB, and then the file's size before each
    /// step that may read the whole file.
    pub fn candidates_polled(
        &mut self,
        file: &[u8],
        texts: TextVariables<'_>,
        units: &mut Vec<usize>,
        poll: &dyn Fn(usize) -> bool,
    ) -> bool {
        let progress = Progress::new(Some(poll));
        self.select(file, texts, units, &progress);
        !progress.is_stopped()
    }

    fn select(&mut self, file: &[u8], texts: TextVariables<'_>, units: &mut Vec<usize>, progress: &Progress<'_>) {
        units.clear();
        self.last_hashes.clear();
        let (prefilter, kind) = (self.prefilter, FileKind::detect(file));
        // This test pays off only if it is faster than the plan's own search.
        let is_plan_faster = || prefilter.state(kind, 0).plan.borrow().search.beats_teddy();
        if !prefilter.defers_plan(kind)
            && !is_plan_faster()
            && let Some(fast) = prefilter.small_set(kind)
            && !progress.any_window(file, || fast.overlap(), |window| fast.may_match(window))
        {
            return;
        }
        self.single_searches.clear();
        [&mut self.found, &mut self.probed, &mut self.present, &mut self.triggered].into_iter().for_each(BitSet::clear);
        let hashes = FileHashes::new(file);
        if file.len() <= unplanned::MAX_FILE_BYTES && prefilter.defers_plan(kind) {
            self.without_plan(&hashes, texts, units);
        } else {
            self.with_plan(&hashes, texts, units, progress);
        }
        if !progress.may_continue(file.len()) {
            return;
        }
        prefilter.catalog.by_hash.append_units(&hashes, units);
        self.last_hashes = hashes.computed();
        units.sort_unstable();
        // A unit may list several hashes of the file.
        units.dedup();
    }

    /// Evaluates the precondition of every unit.
    fn without_plan(&mut self, hashes: &FileHashes<'_>, texts: TextVariables<'_>, units: &mut Vec<usize>) {
        let Self { prefilter, simd, found, probed, present, single_searches, .. } = self;
        let (catalog, literals, file) = (&prefilter.catalog, prefilter.catalog.literals(), hashes.file);
        prefilter.unplanned_files.update(|files| files + 1);
        let in_filter = &unplanned::absent_literals(literals, file);
        // More literals are left than with a plan, so allow the searches of a larger file.
        let finder = Finder::for_file(8 * unplanned::MAX_FILE_BYTES, *simd);
        let mut evaluation = Evaluation {
            literals,
            in_filter,
            found,
            file,
            texts,
            probed,
            present,
            single_searches,
            finder,
            hashes,
            pe: PeFacts::default(),
        };
        let passed = (0..catalog.units()).filter(|unit| evaluation.may_hold(catalog.precondition(*unit)));
        units.extend(passed.map(|unit| catalog.position(unit)));
    }

    /// Searches for the plan's literals, and evaluates the preconditions of the units that they trigger.
    fn with_plan(
        &mut self,
        hashes: &FileHashes<'_>,
        texts: TextVariables<'_>,
        units: &mut Vec<usize>,
        progress: &Progress<'_>,
    ) {
        let Self { prefilter, simd, scratch, found, probed, present, single_searches, triggered, .. } = self;
        let (catalog, literals, file) = (&prefilter.catalog, prefilter.catalog.literals(), hashes.file);
        let ClassState { class, plan, stats } = prefilter.state_for(file);
        let (mut current, mut stats) = (plan.borrow_mut(), stats.borrow_mut());
        let mut finder = Finder::for_file(file.len(), *simd);
        let longest = || literals.iter().map(rules::Literal::len).max().unwrap_or(0);
        progress.any_window(file, longest, |window| {
            match &current.search {
                LiteralSearch::General(filter) => filter.mark_present(window, literals, *simd, scratch, found),
                LiteralSearch::Sparse(sparse) => sparse.mark_present(window, literals, &mut finder, scratch, found),
            }
            false
        });
        for unit in found.members().iter().flat_map(|literal| current.triggered.get(*literal)) {
            triggered.insert(*unit);
        }
        let mut evaluation = Evaluation {
            literals,
            in_filter: &current.in_filter,
            found,
            file,
            texts,
            probed,
            present,
            single_searches,
            finder,
            hashes,
            pe: PeFacts::default(),
        };
        let may_match = |unit: &&u32| {
            progress.may_continue(file.len())
                && evaluation.may_hold(current.precondition(**unit as usize, catalog, &stats))
        };
        let passed = triggered.members().iter().chain(&current.untriggered).filter(may_match);
        units.extend(passed.map(|unit| catalog.position(*unit as usize)));
        let units = triggered.members().len();
        if stats.record(FileSample {
            bytes: file.len(),
            units,
            found: [found, present],
            single_searches,
            hits: &scratch.hits,
        }) {
            *current = Plan::new(catalog, *class, &stats);
        }
    }
}

#[cfg(test)]
mod tests {
    use testkit::Rng;
    use types::RulesetSource;

    use super::*;

    #[test]
    fn polled_search_finds_a_literal_across_windows_and_can_be_stopped() {
        let mut file = vec![b'-'; progress::WINDOW_BYTES - 5];
        file.extend(b"lantern-moth---");
        for count in [1, 3, 300] {
            let rule =
                |number: usize| format!("rule r{number} {{ strings: $a = \"zqxj-{number}-jq\" condition: $a }}\n");
            let mut text = r#"rule wanted { strings: $a = "lantern-moth" condition: $a }"#.to_owned();
            text.extend((1..count).map(rule));
            let source = RulesetSource { namespace: "n".to_owned(), text };
            let prefilter =
                Prefilter::new([&Arc::new(rules::program(&rules::split(vec![source]), None).units)].into_iter());
            let mut search = prefilter.search();
            let texts = TextVariables { file_name: b"", file_path: b"", extension: b"", owner: b"" };
            let mut units = Vec::new();
            assert!(search.candidates_polled(&file, texts, &mut units, &|_| true));
            assert_eq!(units.len(), 1, "{count} rules");
            assert!(!search.candidates_polled(&file, texts, &mut units, &|offset| offset == 0));
        }
    }

    /// Returns random rules of the form `N of them`, and the `N` and the strings of each.
    fn random_rules(rng: &mut Rng, count: usize) -> (String, Vec<(usize, Vec<String>)>) {
        let min_bytes = rng.pick(&[3, 5, 7, 12]);
        let mut text = String::new();
        let mut rules = Vec::new();
        for number in 0..count {
            let mut strings = Vec::new();
            text += &format!("rule r{number:03} {{ strings:");
            for _ in 0..=rng.index(4) {
                let bytes = if rng.one_in(20) { 4 } else { min_bytes + rng.index(10) };
                let string: String = (0..bytes).map(|_| char::from(b'a' + rng.byte() % 26)).collect();
                text += &format!(" $ = \"{string}\"{}", rng.pick(&["", "", " wide ascii"]));
                strings.push(string);
            }
            let needed = 1 + rng.index(strings.len());
            text += &format!(" condition: {needed} of them }}\n");
            rules.push((needed, strings));
        }
        (text, rules)
    }

    #[test]
    fn candidates_of_a_few_rules_are_exactly_those_that_match() {
        let mut rng = Rng::new(testkit::seed());
        let texts = TextVariables { file_name: b"", file_path: b"", extension: b"", owner: b"" };
        for round in 0..testkit::budget(30, 1000) {
            let (text, rules) = random_rules(&mut rng, [1, 2, 5, 20, 60][round % 5]);
            let source = RulesetSource { namespace: "n".to_owned(), text };
            let prefilter =
                Prefilter::new([&Arc::new(rules::program(&rules::split(vec![source]), None).units)].into_iter());
            let mut search = prefilter.search();
            // The plan may be rebuilt from the 16th file on.
            for _ in 0..40 {
                let mut file = "-".repeat(rng.index(9000));
                let (_, strings) = &rules[rng.index(rules.len())];
                for string in strings {
                    if rng.percent(70) {
                        file += &format!("{}{string}", "-".repeat(1 + rng.index(16)));
                    }
                }
                let matches = |unit: &usize| {
                    let (needed, strings) = &rules[*unit];
                    strings.iter().filter(|string| file.contains(*string)).count() >= *needed
                };
                let expected: Vec<_> = (0..rules.len()).filter(matches).collect();
                let mut units = Vec::new();
                search.candidates(file.as_bytes(), texts, &mut units);
                assert_eq!(units, expected, "round {round}");
                if let Some(fast) = prefilter.small_set(FileKind::Other) {
                    assert!(expected.is_empty() || fast.may_match(file.as_bytes()), "round {round}");
                }
            }
        }
    }

    #[test]
    fn searches_separately_only_if_that_can_change_the_result() {
        // The long literals share one search.
        let text = r#"rule r {
            strings: $trigger = "xmrig-trigger-jq" $other = "other-trigger-jq" $a = "a1" $b = "b2" $c = "c3" $d = "d4"
                     $x = "zqxj-zqxj-zqxj" $y = "jxqz-jxqz-jxqz" $z = "qjzx-qjzx-qjzx"
            condition: ($trigger or $other) and ($a or $b) and ($c and $x or $d and $y and $z)
        }"#;
        let source = RulesetSource { namespace: "n".to_owned(), text: text.to_owned() };
        let prefilter =
            Prefilter::new([&Arc::new(rules::program(&rules::split(vec![source]), None).units)].into_iter());
        let mut search = prefilter.search();
        let texts = TextVariables { file_name: b"", file_path: b"", extension: b"", owner: b"" };
        let cases = [("a1 c3", 0, 0), ("a1 c3 zqxj-zqxj-zqxj", 2, 1), ("a1 d4 zqxj-zqxj-zqxj", 2, 0)];
        for (content, searches, candidates) in cases {
            let mut units = Vec::new();
            search.candidates(format!("xmrig-trigger-jq {content}").as_bytes(), texts, &mut units);
            assert_eq!((search.single_searches.len(), units.len()), (searches, candidates), "{content}");
        }
    }
}
