//! Collects the per-rule costs of a rule test. The costs are returned to the client that requested the test, and are
//! never stored.

use std::{collections::BTreeMap, mem, sync::Mutex};

use scanner::wire;
use types::{Lock as _, UnitCost};

/// The scan cost of each rule unit in a rule test, keyed by the unit's position in the tested rules.
#[derive(Debug, Default)]
pub struct DraftCosts(Mutex<BTreeMap<usize, UnitCost>>);

impl DraftCosts {
    pub(super) fn record(&self, costs: &[wire::UnitCost]) {
        let mut units = self.0.locked();
        for &wire::UnitCost { part: _, unit_index, files, time_ns } in costs {
            units.entry(unit_index).or_default().add(UnitCost { files: 0, ran: files.into(), time_ns });
        }
    }

    /// Returns the costs since the last call.
    pub fn take(&self) -> BTreeMap<usize, UnitCost> {
        mem::take(&mut self.0.locked())
    }
}
