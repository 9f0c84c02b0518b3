//! The preconditions and literals of all units, numbered consecutively.
//!
//! Units that test only hashes go into a table. The others are renumbered without gaps, so that a search plan takes no
//! time or memory for the units of a hash list.

use std::{cell::OnceCell, collections::HashMap, sync::Arc};

use rules::{Literal, Precondition, Units};

use crate::{
    hashes::HashTriggers,
    window::{self, Anchor},
};

#[derive(Debug)]
pub(crate) struct Catalog {
    storage: Storage,
    pub(crate) by_hash: HashTriggers,
    /// The position in `storage` of each unit that is not in `by_hash`.
    positions: Vec<usize>,
    /// The anchor of each literal. An anchor is the substring that the filter searches for. Anchors are computed on
    /// first use, because most literals apply to only one kind of file.
    anchors: OnceCell<Vec<OnceCell<Option<Anchor>>>>,
}

#[derive(Debug)]
enum Storage {
    /// The units of a single ruleset. They are shared instead of copied, because they need no renumbering.
    Shared(Arc<Units>),
    Merged {
        literals: Vec<Literal>,
        preconditions: Vec<Precondition>,
    },
}

impl Storage {
    fn len(&self) -> usize {
        match self {
            Self::Shared(units) => units.len(),
            Self::Merged { preconditions, .. } => preconditions.len(),
        }
    }

    fn precondition(&self, position: usize) -> &Precondition {
        match self {
            Self::Shared(units) => precondition_of(units.get(position)),
            Self::Merged { preconditions, .. } => &preconditions[position],
        }
    }
}

impl Catalog {
    pub(crate) fn new(parts: &[&Arc<Units>]) -> Self {
        let storage = if let [part] = parts { Storage::Shared(Arc::clone(part)) } else { merge(parts) };
        let (by_hash, positions): (Vec<usize>, Vec<usize>) =
            (0..storage.len()).partition(|position| storage.precondition(*position).tests_only_hashes());
        let by_hash = HashTriggers::new(by_hash.into_iter().map(|position| (position, storage.precondition(position))));
        Self { storage, by_hash, positions, anchors: OnceCell::new() }
    }

    /// Returns the number of units that are not in [`Self::by_hash`].
    pub(crate) fn units(&self) -> usize {
        self.positions.len()
    }

    /// Returns a unit's position among all units, which is the number that callers of the prefilter know.
    pub(crate) fn position(&self, unit: usize) -> usize {
        self.positions[unit]
    }

    pub(crate) fn literals(&self) -> &[Literal] {
        match &self.storage {
            Storage::Shared(units) => units.literals(),
            Storage::Merged { literals, .. } => literals,
        }
    }

    pub(crate) fn precondition(&self, unit: usize) -> &Precondition {
        self.storage.precondition(self.position(unit))
    }

    /// Returns the part of the literal that is cheapest to search for, or `None` if the multi-literal filter cannot
    /// search for this literal.
    pub(crate) fn anchor(&self, literal: u32) -> Option<Anchor> {
        let anchors = self.anchors.get_or_init(|| vec![OnceCell::new(); self.literals().len()]);
        *anchors[literal as usize].get_or_init(|| window::cheapest(&self.literals()[literal as usize]))
    }
}

pub(crate) fn precondition_of(unit: &rules::Unit) -> &Precondition {
    // A private unit reports nothing, so it never needs to run on its own.
    if unit.is_private { &Precondition::Never } else { &unit.precondition }
}

/// Copies the preconditions of several rulesets into one list. Equal literals get the same number.
fn merge(parts: &[&Arc<Units>]) -> Storage {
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
            let mut precondition = precondition_of(unit).clone();
            precondition.renumber(&part_numbers);
            precondition
        }));
    }
    Storage::Merged { literals, preconditions }
}
