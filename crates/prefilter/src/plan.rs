//! Plans which literals to search for in one class of files, and which units to evaluate when each literal is found.

use std::cell::OnceCell;

use rules::Precondition;

use crate::{
    catalog::Catalog,
    filter::Filter,
    kind::FileClass,
    sparse::{self, Need, SparseSearch, Wanted},
    stats::AdaptiveStats,
    triggers::{Choice, TriggerChooser},
    window::Anchor,
};

/// Literals with fewer occurrences per file position than this are almost free to add to the multi-literal filter. They
/// are added even if they are not needed to choose which units to evaluate.
///
/// Literals that are more common, or need many table entries, are searched for one at a time until statistics show that
/// the filter would be cheaper.
const RARE_FREQUENCY: f64 = 2e-5;
const MAX_ENTRIES: usize = 8;

/// The expected share of the input that is searched for a literal that is not a trigger, if its unit has triggers and
/// if it has none. The observed share applies if it is larger.
const TRIGGERED_SHARE: f64 = 0.01;
const UNTRIGGERED_SHARE: f64 = 0.3;

/// The search for the literals that are needed for every file.
#[derive(Debug)]
pub(crate) enum LiteralSearch {
    General(Box<Filter>),
    Sparse(Box<SparseSearch>),
}

impl LiteralSearch {
    /// Chooses a search for the literals in `in_filter`, and removes those that it leaves to single-literal searches.
    fn new(catalog: &Catalog, stats: &AdaptiveStats, needs: &[Need], in_filter: &mut [bool]) -> Self {
        let literals = catalog.literals();
        let numbers = in_filter.iter().zip(0..).filter(|(in_filter, _)| **in_filter).map(|(_, literal)| literal);
        let want = |literal: u32| {
            let need = needs[literal as usize].max(Need::Sometimes(stats.searched_share(literal)));
            Wanted { literal, need, hit_rate: stats.hit_rate(literal) }
        };
        let wanted: Vec<_> = numbers.clone().map(want).collect();
        if let Some(sparse) = sparse::cheapest(&wanted, literals) {
            in_filter.fill(false);
            for literal in sparse.literals() {
                in_filter[literal as usize] = true;
            }
            return Self::Sparse(Box::new(sparse));
        }
        let anchored = |literal| Some((literal, &literals[literal as usize], catalog.anchor(literal)?));
        Self::General(Box::new(Filter::new(numbers.filter_map(anchored))))
    }

    /// See [`SparseSearch::beats_teddy`].
    pub(crate) fn beats_teddy(&self) -> bool {
        matches!(self, Self::Sparse(sparse) if sparse.beats_teddy)
    }
}

#[derive(Debug)]
pub(crate) struct Plan {
    pub(crate) search: LiteralSearch,
    /// For each literal, whether the filter finds all its occurrences.
    pub(crate) in_filter: Vec<bool>,
    pub(crate) triggered: UnitsByLiteral,
    /// Units that must be evaluated for every file. They have no rare literal for the prefilter to search for.
    pub(crate) untriggered: Vec<u32>,
    class: FileClass,
    /// Indexed by unit. See [`Plan::precondition`].
    preconditions: Vec<OnceCell<Precondition>>,
}

impl Plan {
    pub(crate) fn new(catalog: &Catalog, class: FileClass, stats: &AdaptiveStats) -> Self {
        let literals = catalog.literals();
        let mut in_filter = vec![false; literals.len()];
        let mut needs = vec![Need::Sometimes(TRIGGERED_SHARE); literals.len()];
        let (mut triggered, mut untriggered) = (Vec::new(), Vec::new());
        let mut chooser = TriggerChooser::new(catalog, class, stats);
        for (index, unit) in (0..catalog.units()).zip(0..) {
            let Choice { triggers, used } = chooser.choose(catalog.precondition(index));
            for &literal in used {
                let is_suitable = |anchor: Anchor| {
                    let hits = anchor.frequency.max(stats.hit_rate(literal));
                    hits < RARE_FREQUENCY && anchor.entries <= MAX_ENTRIES || stats.is_cheaper_in_filter(literal, hits)
                };
                in_filter[literal as usize] |= catalog.anchor(literal).is_some_and(is_suitable);
            }
            if triggers.is_none() {
                untriggered.push(unit);
                for &literal in used {
                    needs[literal as usize] = needs[literal as usize].max(Need::Sometimes(UNTRIGGERED_SHARE));
                }
            }
            for &literal in triggers.unwrap_or_default() {
                in_filter[literal as usize] = true;
                needs[literal as usize] = Need::Always;
                triggered.push((literal, unit));
            }
        }
        Self {
            search: LiteralSearch::new(catalog, stats, &needs, &mut in_filter),
            in_filter,
            triggered: UnitsByLiteral::new(literals.len(), &triggered),
            untriggered,
            class,
            preconditions: vec![OnceCell::new(); catalog.units()],
        }
    }

    /// Returns a unit's precondition for this class of files, with the cheapest checks first. The precondition is
    /// prepared on first use, because most units are never evaluated.
    pub(crate) fn precondition(&self, unit: usize, catalog: &Catalog, stats: &AdaptiveStats) -> &Precondition {
        self.preconditions[unit].get_or_init(|| {
            let mut precondition = self.class.assume(catalog.precondition(unit), catalog.literals());
            Costs { catalog, stats }.order(&mut precondition, &self.in_filter);
            precondition
        })
    }
}

/// An inverted index from each literal to the units that must be evaluated when the literal is found.
#[derive(Debug)]
pub(crate) struct UnitsByLiteral {
    /// For each literal, its start index in `units`.
    starts: Vec<u32>,
    units: Vec<u32>,
}

impl UnitsByLiteral {
    /// Builds the index from `(literal, unit)` pairs. Uses a counting sort.
    fn new(literals: usize, pairs: &[(u32, u32)]) -> Self {
        let mut starts = vec![0; literals + 1];
        pairs.iter().for_each(|(literal, _)| starts[*literal as usize] += 1);
        for at in 1..starts.len() {
            starts[at] += starts[at - 1];
        }
        let mut units = vec![0; pairs.len()];
        for (literal, unit) in pairs {
            let start = &mut starts[*literal as usize];
            *start -= 1;
            units[*start as usize] = *unit;
        }
        Self { starts, units }
    }

    pub(crate) fn get(&self, literal: u32) -> &[u32] {
        let literal = literal as usize;
        &self.units[self.starts[literal] as usize..self.starts[literal + 1] as usize]
    }

    /// Returns the literals that trigger at least one unit.
    pub(crate) fn literals(&self) -> impl Iterator<Item = usize> {
        (0..self.starts.len() - 1).filter(|literal| self.starts[*literal] < self.starts[literal + 1])
    }
}

struct Costs<'c> {
    catalog: &'c Catalog,
    stats: &'c AdaptiveStats,
}

impl Costs<'_> {
    /// Sorts the operands of `precondition`, cheapest first. Returns its estimated cost in nanoseconds.
    fn order(&self, precondition: &mut Precondition, in_filter: &[bool]) -> u64 {
        match precondition {
            Precondition::Always | Precondition::Never | Precondition::FileType(_) => 0,
            Precondition::At(..) | Precondition::Test(_) => 1,
            Precondition::Text(..)
            | Precondition::Imphash(_)
            | Precondition::Exports(_)
            | Precondition::SignerName(_) => 10,
            Precondition::VersionInfo(_) => 100,
            Precondition::Contains(literal) => match self.catalog.anchor(*literal) {
                _ if in_filter[*literal as usize] => 4,
                // A rarer literal is more likely to short-circuit the rest.
                #[expect(
                    clippy::cast_possible_truncation,
                    clippy::cast_sign_loss,
                    reason = "the frequency is small and not negative"
                )]
                Some(anchor) => 1000 + (anchor.frequency.max(self.stats.frequency(*literal)) * 1e9) as u64,
                None => 1_000_000_000,
            },
            Precondition::Pieces(_) => 2_000_000_000,
            Precondition::FileHash(_) => 4_000_000_000,
            Precondition::All(all) | Precondition::AtLeast(_, all) => {
                let mut costs: Vec<_> = all
                    .drain(..)
                    .map(|mut precondition| (self.order(&mut precondition, in_filter), precondition))
                    .collect();
                costs.sort_by_key(|(cost, _)| *cost);
                let sum = costs.iter().fold(0_u64, |sum, (cost, _)| sum.saturating_add(*cost));
                all.extend(costs.into_iter().map(|(_, precondition)| precondition));
                sum
            }
        }
    }
}
