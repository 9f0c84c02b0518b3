//! Which of thousands of units can match a file at all.
//!
//! ```text
//! needs of units ──► per kind of file: a filter for their rarest literals, and a tree for each unit
//! file ──filter──► literals that stand in it ──► units that they announce ──tree──► candidates
//! ```
//!
//! It can only err towards "it may match". Most files announce a few units of ten thousand, and hold what none of them needs.
//! Whoever asks runs the engine for the candidates. What a tree asks beyond the filter's literals is looked for in the file one by
//! one, within a bound for all units together, so that no ruleset makes this dearer than the engine.

mod bits;
mod common;
mod filter;
mod find;
mod kind;
mod learned;
mod look;
mod marks;
mod pe;
mod plan;
mod quick;
mod vector;
mod weak;
mod window;

use std::{
    cell::{OnceCell, RefCell},
    collections::HashMap,
};

use rules::{Literal, Need, Units};
use types::FileKind;

use bits::Bits;
use filter::Room;
use find::Finder;
use learned::{Learned, Met};
use look::Look;
use plan::Plan;
pub use quick::Quick;
use vector::Vectors;
pub use weak::weak_kinds;
use window::Anchor;

/// For `examples/learn.rs`.
#[doc(hidden)]
pub mod learn {
    pub use crate::common::{SKETCH_BYTES, fold, slots, three, value};
}

/// What is known of a file besides its bytes.
#[derive(Clone, Copy, Debug)]
pub struct Texts<'t> {
    pub file_name: &'t [u8],
    pub file_path: &'t [u8],
    pub extension: &'t [u8],
    /// Empty where nobody asks for it.
    pub owner: &'t [u8],
}

/// The needs of some units, ready to be held against files.
#[derive(Debug)]
pub struct Sieve {
    units: usize,
    literals: Vec<Literal>,
    /// By literal.
    anchors: Vec<Option<Anchor>>,
    /// By unit.
    needs: Vec<Need>,
    /// By [`FileKind`], made for the first file of that kind.
    kinds: [OnceCell<OfKind>; FileKind::ALL.len()],
}

/// For files of one kind.
#[derive(Debug)]
struct OfKind {
    quick: Option<Quick>,
    plan: RefCell<Plan>,
    learned: RefCell<Learned>,
}

impl Sieve {
    /// Units are numbered in their order, those of the second part behind those of the first.
    ///
    /// Cost: for 10,000 rules a fifth of a second, and as much with the first file of each kind.
    pub fn new<'u>(parts: impl Iterator<Item = &'u Units>) -> Self {
        let mut literals: Vec<Literal> = Vec::new();
        let mut numbers: HashMap<&Literal, u32> = HashMap::new();
        let mut needs = Vec::new();
        for part in parts {
            let mut number = |literal| {
                *numbers.entry(literal).or_insert_with(|| {
                    literals.push(literal.clone());
                    u32::try_from(literals.len() - 1).expect("each takes bytes of a ruleset")
                })
            };
            let of_part: Vec<_> = part.literals().iter().map(&mut number).collect();
            needs.extend(part.iter().map(|unit| {
                // What reports nothing need not run by itself.
                let mut need = if unit.is_private { Need::Never } else { unit.need.clone() };
                need.renumber(&of_part);
                need
            }));
        }
        let anchors: Vec<_> = literals.iter().map(window::cheapest).collect();
        Self { units: needs.len(), literals, anchors, needs, kinds: Default::default() }
    }

    fn of_kind(&self, kind: FileKind) -> &OfKind {
        self.kinds[kind as usize].get_or_init(|| OfKind::new(kind, &self.needs, &self.literals, &self.anchors))
    }

    /// A search that surely finds something in every file of the kind that a unit matches. None: there is none that is quick.
    pub fn quick(&self, kind: FileKind) -> Option<&Quick> {
        self.of_kind(kind).quick.as_ref()
    }

    pub fn search(&self) -> Search<'_> {
        let bits = || Bits::new(self.literals.len());
        let announced = Bits::new(self.units);
        Search {
            sieve: self,
            vectors: Vectors::widest(),
            room: Room::new(),
            found: bits(),
            asked: bits(),
            held: bits(),
            alone: Vec::new(),
            announced,
        }
    }
}

impl OfKind {
    fn new(kind: FileKind, needs: &[Need], literals: &[Literal], anchors: &[Option<Anchor>]) -> Self {
        let needs = needs.iter().map(|need| kind::assume(need, kind, literals)).collect();
        let learned = Learned::new(literals.len());
        let plan = Plan::new(needs, literals, anchors, &learned);
        let keys = || plan.announced.literals().map(|literal| &literals[literal]);
        let quick = if plan.unannounced.is_empty() { Quick::new(keys()) } else { None };
        Self { quick, plan: RefCell::new(plan), learned: RefCell::new(learned) }
    }
}

/// Holds files against a sieve, one after the other.
#[derive(Debug)]
pub struct Search<'s> {
    sieve: &'s Sieve,
    vectors: Vectors,
    room: Box<Room>,
    found: Bits,
    asked: Bits,
    held: Bits,
    alone: Vec<(u32, usize)>,
    announced: Bits,
}

impl Search<'_> {
    /// Replaces `units` by those that may match the file, in ascending order.
    pub fn candidates(&mut self, file: &[u8], texts: Texts<'_>, units: &mut Vec<usize>) {
        let Self { sieve, vectors, room, found, asked, held, alone, announced } = self;
        alone.clear();
        units.clear();
        [&mut *found, &mut *asked, &mut *held, &mut *announced].into_iter().for_each(Bits::clear);
        let Sieve { literals, anchors, .. } = sieve;
        let OfKind { quick: _, plan, learned } = sieve.of_kind(FileKind::of(file));
        let mut now = plan.borrow_mut();
        now.filter.search(file, literals, *vectors, room, found);
        for unit in found.list().iter().flat_map(|literal| now.announced.by(*literal)) {
            announced.set(*unit);
        }
        let mut look = Look {
            literals,
            searched: &now.searched,
            found,
            file,
            texts,
            asked,
            held,
            alone,
            finder: Finder::for_file(file.len(), *vectors),
            imphash: OnceCell::new(),
            exports: OnceCell::new(),
            overlay: OnceCell::new(),
            version: OnceCell::new(),
        };
        let may_match = |unit: &&u32| look.may_hold(&now.needs[**unit as usize]);
        units.extend(announced.list().iter().chain(&now.unannounced).filter(may_match).map(|unit| *unit as usize));
        units.sort_unstable();
        let mut learned = learned.borrow_mut();
        let units = announced.list().len();
        if learned.note(Met { bytes: file.len(), units, found: [found, held], alone, stops: &room.stops }) {
            *now = Plan::new(std::mem::take(&mut now.needs), literals, anchors, &learned);
        }
    }
}
