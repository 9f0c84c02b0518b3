//! The prefilter: selects which of thousands of units may match a file.
//!
//! ```text
//! preconditions ──► per file kind: a filter for their rarest literals, and an expression tree per unit
//! file ──filter──► literals found ──► triggered units ──tree──► candidates
//! ```
//!
//! The prefilter may report false positives but never false negatives. A typical file triggers a few of 10,000 units
//! and satisfies none of their preconditions. The caller runs the engine on the candidates.
//!
//! Literals that the filter does not cover are searched for one at a time. All units share a budget for these searches,
//! so no ruleset can make the prefilter slower than the engine.

mod bit_set;
mod byte_frequency;
mod evaluate;
mod filter;
mod find;
mod kind;
mod pe;
mod plan;
mod simd;
mod small_set;
mod stats;
mod weak;
mod window;
mod window_bitmap;

use std::{
    cell::{OnceCell, RefCell},
    collections::HashMap,
};

use rules::{Literal, Precondition, Units};
use types::FileKind;

use bit_set::BitSet;
use evaluate::Evaluation;
use filter::Scratch;
use find::Finder;
use plan::Plan;
use simd::InstructionSet;
pub use small_set::SmallSetSearcher;
use stats::{AdaptiveStats, FileSample};
pub use weak::weak_kinds;
use window::Anchor;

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
    units: usize,
    literals: Vec<Literal>,
    /// Indexed by literal.
    anchors: Vec<Option<Anchor>>,
    /// Indexed by unit.
    preconditions: Vec<Precondition>,
    /// Indexed by [`FileKind`]. Built on the first file of each kind.
    kinds: [OnceCell<KindState>; FileKind::ALL.len()],
}

/// Prefilter state for one file kind.
#[derive(Debug)]
struct KindState {
    small_set: Option<SmallSetSearcher>,
    plan: RefCell<Plan>,
    stats: RefCell<AdaptiveStats>,
}

impl Prefilter {
    /// Builds a prefilter. Units are numbered consecutively across `parts`.
    ///
    /// Takes about 0.2 s for 10,000 rules, and the first file of each kind takes another 0.2 s.
    pub fn new<'u>(parts: impl Iterator<Item = &'u Units>) -> Self {
        let mut literals: Vec<Literal> = Vec::new();
        let mut numbers: HashMap<&Literal, u32> = HashMap::new();
        let mut preconditions = Vec::new();
        for part in parts {
            let mut number = |literal| {
                *numbers.entry(literal).or_insert_with(|| {
                    literals.push(literal.clone());
                    u32::try_from(literals.len() - 1).expect("the ruleset size limit bounds the number of literals")
                })
            };
            let part_numbers: Vec<_> = part.literals().iter().map(&mut number).collect();
            preconditions.extend(part.iter().map(|unit| {
                // A private unit reports nothing, so it never needs to run on its own.
                let mut precondition = if unit.is_private { Precondition::Never } else { unit.precondition.clone() };
                precondition.renumber(&part_numbers);
                precondition
            }));
        }
        let anchors: Vec<_> = literals.iter().map(window::cheapest).collect();
        Self { units: preconditions.len(), literals, anchors, preconditions, kinds: Default::default() }
    }

    fn kind_state(&self, kind: FileKind) -> &KindState {
        self.kinds[kind as usize]
            .get_or_init(|| KindState::new(kind, &self.preconditions, &self.literals, &self.anchors))
    }

    /// Returns a fast search that rules out files of this kind, or `None` if no such search is available. The search
    /// never rejects a file that a unit matches.
    pub fn small_set(&self, kind: FileKind) -> Option<&SmallSetSearcher> {
        self.kind_state(kind).small_set.as_ref()
    }

    pub fn search(&self) -> Search<'_> {
        let bits = || BitSet::new(self.literals.len());
        let triggered = BitSet::new(self.units);
        Search {
            prefilter: self,
            simd: InstructionSet::widest(),
            scratch: Scratch::new(),
            found: bits(),
            probed: bits(),
            present: bits(),
            single_searches: Vec::new(),
            triggered,
        }
    }
}

impl KindState {
    fn new(kind: FileKind, preconditions: &[Precondition], literals: &[Literal], anchors: &[Option<Anchor>]) -> Self {
        let preconditions =
            preconditions.iter().map(|precondition| kind::assume(precondition, kind, literals)).collect();
        let stats = AdaptiveStats::new(literals.len());
        let plan = Plan::new(preconditions, literals, anchors, &stats);
        let triggers = || plan.triggered.literals().map(|literal| &literals[literal]);
        let small_set = if plan.untriggered.is_empty() { SmallSetSearcher::new(triggers()) } else { None };
        Self { small_set, plan: RefCell::new(plan), stats: RefCell::new(stats) }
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
}

impl Search<'_> {
    /// Replaces the contents of `units` with the units that may match the file, in ascending order.
    pub fn candidates(&mut self, file: &[u8], texts: TextVariables<'_>, units: &mut Vec<usize>) {
        let Self { prefilter, simd, scratch, found, probed, present, single_searches, triggered } = self;
        single_searches.clear();
        units.clear();
        [&mut *found, &mut *probed, &mut *present, &mut *triggered].into_iter().for_each(BitSet::clear);
        let Prefilter { literals, anchors, .. } = prefilter;
        let KindState { small_set: _, plan, stats } = prefilter.kind_state(FileKind::detect(file));
        let mut current = plan.borrow_mut();
        current.filter.search(file, literals, *simd, scratch, found);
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
            finder: Finder::for_file(file.len(), *simd),
            imphash: OnceCell::new(),
            exports: OnceCell::new(),
            overlay: OnceCell::new(),
            version: OnceCell::new(),
        };
        let may_match = |unit: &&u32| evaluation.may_hold(&current.preconditions[**unit as usize]);
        units.extend(
            triggered.members().iter().chain(&current.untriggered).filter(may_match).map(|unit| *unit as usize),
        );
        units.sort_unstable();
        let mut stats = stats.borrow_mut();
        let units = triggered.members().len();
        if stats.record(FileSample {
            bytes: file.len(),
            units,
            found: [found, present],
            single_searches,
            hits: &scratch.hits,
        }) {
            *current = Plan::new(std::mem::take(&mut current.preconditions), literals, anchors, &stats);
        }
    }
}
