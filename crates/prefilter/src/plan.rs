//! Plans which literals to search for in one kind of file, and which units each literal triggers.

use rules::{Literal, Precondition};

use crate::{filter::Filter, stats::AdaptiveStats, window::Anchor};

/// Maximum frequency per position of a trigger literal.
const MAX_TRIGGER_FREQUENCY: f64 = 4e-3;
/// Maximum frequency per position at which a non-trigger literal is added to the filter, where it is almost free.
///
/// Literals that are more common, or that need many entries, are searched for separately until statistics show that the
/// separate searches cost more than the filter would.
const RARE_FREQUENCY: f64 = 2e-5;
const MAX_ENTRIES: usize = 8;

#[derive(Debug)]
pub(crate) struct Plan {
    pub(crate) filter: Filter,
    /// For each literal, whether the filter finds all its occurrences.
    pub(crate) in_filter: Vec<bool>,
    pub(crate) triggered: UnitsByLiteral,
    /// Units without trigger literals, which are evaluated for every file.
    pub(crate) untriggered: Vec<u32>,
    /// Each unit's precondition, with the cheapest checks first.
    pub(crate) preconditions: Vec<Precondition>,
}

impl Plan {
    pub(crate) fn new(
        mut preconditions: Vec<Precondition>,
        literals: &[Literal],
        anchors: &[Option<Anchor>],
        stats: &AdaptiveStats,
    ) -> Self {
        let mut in_filter = vec![false; literals.len()];
        let (mut triggered, mut untriggered) = (Vec::new(), Vec::new());
        let costs = Costs { anchors, stats };
        for (precondition, unit) in preconditions.iter().zip(0..) {
            precondition.for_each_literal(&mut |literal| {
                let is_suitable = |anchor: &Anchor| {
                    let hits = anchor.frequency.max(stats.hit_rate(literal));
                    hits < RARE_FREQUENCY && anchor.entries <= MAX_ENTRIES || stats.is_cheaper_in_filter(literal, hits)
                };
                in_filter[literal as usize] |= anchors[literal as usize].as_ref().is_some_and(is_suitable);
            });
            match costs.triggers(precondition) {
                Some(triggers) => {
                    for literal in triggers.literals {
                        in_filter[literal as usize] = true;
                        triggered.push((literal, unit));
                    }
                }
                None => untriggered.push(unit),
            }
        }
        for precondition in &mut preconditions {
            costs.order(precondition, &in_filter);
        }
        let anchored = anchors.iter().zip(0..).zip(&in_filter).filter(|(_, in_filter)| **in_filter);
        let anchored = anchored.filter_map(|((anchor, literal), _)| Some((literal, (*anchor)?)));
        let filter = Filter::new(literals, anchored);
        Self {
            filter,
            in_filter,
            triggered: UnitsByLiteral::new(literals.len(), triggered),
            untriggered,
            preconditions,
        }
    }
}

/// An inverted index from literals to the units that they trigger.
#[derive(Debug)]
pub(crate) struct UnitsByLiteral {
    /// For each literal, its start index in `units`.
    starts: Vec<u32>,
    units: Vec<u32>,
}

impl UnitsByLiteral {
    fn new(literals: usize, mut pairs: Vec<(u32, u32)>) -> Self {
        pairs.sort_unstable();
        let mut starts = vec![0; literals + 1];
        pairs.iter().for_each(|(literal, _)| starts[*literal as usize + 1] += 1);
        for at in 1..starts.len() {
            starts[at] += starts[at - 1];
        }
        Self { starts, units: pairs.into_iter().map(|(_, unit)| unit).collect() }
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

/// Trigger literals: at least one occurs in every file that the unit matches.
struct Triggers {
    /// See [`Anchor::cost`].
    cost: f64,
    literals: Vec<u32>,
}

struct Costs<'c> {
    anchors: &'c [Option<Anchor>],
    stats: &'c AdaptiveStats,
}

impl Costs<'_> {
    /// Chooses the cheapest trigger literals for `precondition`. Returns `None` if none are rare enough.
    fn triggers(&self, precondition: &Precondition) -> Option<Triggers> {
        match precondition {
            Precondition::Never => Some(Triggers { cost: 0.0, literals: Vec::new() }),
            Precondition::Contains(literal) => {
                let Anchor { frequency, cost, .. } = self.anchors[*literal as usize]?;
                let frequency = frequency.max(self.stats.frequency(*literal));
                (frequency < MAX_TRIGGER_FREQUENCY)
                    .then(|| Triggers { cost: cost.max(frequency), literals: vec![*literal] })
            }
            Precondition::All(all) => all
                .iter()
                .filter_map(|precondition| self.triggers(precondition))
                .min_by(|one, other| one.cost.total_cmp(&other.cost)),
            Precondition::AtLeast(count, all) => {
                let mut each: Vec<_> = all.iter().map(|precondition| self.triggers(precondition)).collect();
                let cost =
                    |triggers: &Option<Triggers>| triggers.as_ref().map_or(f64::INFINITY, |triggers| triggers.cost);
                each.sort_by(|one, other| cost(one).total_cmp(&cost(other)));
                // At least one of the cheapest `all.len() + 1 - count` operands must hold, because the others are too
                // few to reach `count`.
                let mut sum = Triggers { cost: 0.0, literals: Vec::new() };
                for triggers in each.into_iter().take(all.len() + 1 - count) {
                    let triggers = triggers?;
                    sum.cost += triggers.cost;
                    sum.literals.extend(triggers.literals);
                }
                sum.literals.sort_unstable();
                sum.literals.dedup();
                Some(sum)
            }
            Precondition::Always
            | Precondition::At(..)
            | Precondition::Test(_)
            | Precondition::FileType(_)
            | Precondition::VersionInfo(_)
            | Precondition::Imphash(_)
            | Precondition::Exports(_)
            | Precondition::Pieces(_)
            | Precondition::Text(..) => None,
        }
    }

    /// Sorts the operands of `precondition`, cheapest first. Returns its estimated cost in nanoseconds.
    fn order(&self, precondition: &mut Precondition, in_filter: &[bool]) -> u64 {
        match precondition {
            Precondition::Always | Precondition::Never | Precondition::FileType(_) => 0,
            Precondition::At(..) | Precondition::Test(_) => 1,
            Precondition::Text(..) | Precondition::Imphash(_) | Precondition::Exports(_) => 10,
            Precondition::VersionInfo(_) => 100,
            Precondition::Contains(literal) => match self.anchors[*literal as usize] {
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
