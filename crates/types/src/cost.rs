//! Per-unit scan cost statistics.

use std::collections::{BTreeMap, btree_map::Entry};

use serde::{Deserialize, Serialize};

use crate::Digest;

/// The accumulated scan cost of a unit.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct UnitCost {
    /// Number of files scanned with a ruleset that contains the unit.
    pub files: u64,
    /// Number of files on which the engine actually ran the unit. A subset of `files`.
    pub ran: u64,
    /// Engine time in nanoseconds. If several units ran together, the time is divided among them.
    pub time_ns: u64,
}

impl UnitCost {
    pub fn add(&mut self, other: Self) {
        let Self { files, ran, time_ns } = other;
        self.files = self.files.saturating_add(files);
        self.ran = self.ran.saturating_add(ran);
        self.time_ns = self.time_ns.saturating_add(time_ns);
    }
}

/// Cluster-wide unit costs, as kept in object storage. Units that never ran are omitted.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct UnitCosts {
    /// Format version. Currently 1.
    pub format: u32,
    /// Number of updates so far.
    pub revision: u64,
    pub units: BTreeMap<Digest, StoredCost>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StoredCost {
    #[serde(flatten)]
    pub cost: UnitCost,
    /// The value of `UnitCosts::revision` when the unit last ran.
    pub last_ran: u64,
}

impl Default for UnitCosts {
    fn default() -> Self {
        Self { format: Self::FORMAT, revision: 0, units: BTreeMap::new() }
    }
}

impl UnitCosts {
    pub const FORMAT: u32 = 1;
    /// Maximum number of units to track, which is about 1.5 MB of JSON. The units that ran least recently are evicted
    /// first.
    pub const MAX_UNITS: usize = 10_000;

    /// Moves the costs in `unreported` into the totals. A unit that has never run stays in `unreported`.
    pub fn add(&mut self, unreported: &mut BTreeMap<Digest, UnitCost>) {
        self.revision += 1;
        unreported.retain(|unit, cost| {
            let last_ran = self.revision;
            match self.units.entry(*unit) {
                Entry::Occupied(mut stored) => {
                    let stored = stored.get_mut();
                    stored.cost.add(*cost);
                    stored.last_ran = if cost.ran > 0 { last_ran } else { stored.last_ran };
                    false
                }
                Entry::Vacant(entry) if cost.ran > 0 => {
                    entry.insert(StoredCost { cost: *cost, last_ran });
                    false
                }
                Entry::Vacant(_) => true,
            }
        });
        if let Some(surplus) = self.units.len().checked_sub(Self::MAX_UNITS).filter(|surplus| *surplus > 0) {
            let mut by_age: Vec<_> =
                self.units.iter().map(|(unit, stored)| (stored.last_ran, stored.cost.ran, *unit)).collect();
            by_age.sort_unstable();
            for (_, _, unit) in &by_age[..surplus] {
                self.units.remove(unit);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unit(number: usize) -> Digest {
        Digest::of(&number.to_le_bytes())
    }

    fn cost(files: u64, ran: u64) -> UnitCost {
        UnitCost { files, ran, time_ns: ran * 100 }
    }

    #[test]
    fn counts_files_scanned_before_a_unit_first_ran() {
        let mut costs = UnitCosts::default();
        let mut idle = BTreeMap::from([(unit(1), cost(1000, 0)), (unit(2), cost(1000, 0))]);
        costs.add(&mut idle);
        assert!(costs.units.is_empty() && idle.len() == 2);

        let mut other = BTreeMap::from([(unit(1), cost(50, 3))]);
        costs.add(&mut other);
        assert!(other.is_empty());
        costs.add(&mut idle);
        assert_eq!(costs.units[&unit(1)], StoredCost { cost: cost(1050, 3), last_ran: 2 });
        assert_eq!(idle.keys().collect::<Vec<_>>(), [&unit(2)]);
        let json = serde_json::to_vec(&costs).unwrap();
        assert_eq!(serde_json::from_slice::<UnitCosts>(&json).unwrap(), costs);
    }

    #[test]
    fn evicts_least_recently_run_units() {
        let mut costs = UnitCosts::default();
        costs.add(&mut BTreeMap::from([(unit(0), cost(9, 9))]));
        costs.add(&mut (1..=UnitCosts::MAX_UNITS).map(|number| (unit(number), cost(1, 1))).collect());
        assert_eq!(costs.units.len(), UnitCosts::MAX_UNITS);
        assert!(!costs.units.contains_key(&unit(0)));
    }
}
