//! Keeps compiled YARA-X programs between runs.
//!
//! One run records which units its files needed. The scanners of the next compile those before they read any file, and
//! later runs load the result. A scanned file therefore cannot forge a cached program, even if it exploits its scanner.

use std::{collections::BTreeMap, sync::Mutex};

use engine::{Preload, SavedProgram};
use rules::{Cache as _, EncodedUnits};
use scanner::wire::UnitCost;
use types::{Digest, Engine, Lock as _};

use super::RuleCache;

/// Maximum number of units to preload, which compile in about a second.
const MAX_UNITS: usize = 1024;
/// The list of units is renewed if the others took more than 1/4 of a run's time in the engine.
const RENEWAL_RATIO: u128 = 4;
/// After a run with this much time in the engine, the units that no file needed are dropped. They may have caused that
/// time, and compiling again costs less.
const LONG_RUN_NS: u128 = 2_000_000_000;

/// The cached programs of one ruleset.
#[derive(Debug)]
pub struct ProgramCache {
    cache: RuleCache,
    key: Digest,
    pub(crate) preload: Preload,
    observed: Mutex<Observed>,
}

#[derive(Debug, Default)]
struct Observed {
    compiled: Vec<SavedProgram>,
    /// The engine's time for each unit, in nanoseconds.
    times: BTreeMap<usize, u128>,
}

impl ProgramCache {
    /// Reads the entry for `units` from `cache`, which must hold only programs.
    pub fn new(cache: RuleCache, units: &EncodedUnits) -> Self {
        let versions = [rules::ANALYZER_VERSION, engine::version_of(Engine::YaraX)].map(str::as_bytes);
        let key = Digest::of_parts(versions.into_iter().chain([&units.cache_key().as_bytes()[..]]));
        let preload = cache.get(&key).and_then(|bytes| rmp_serde::from_slice(bytes).ok()).unwrap_or_default();
        Self { cache, key, preload, observed: Mutex::default() }
    }

    /// Records the programs that a scanner compiled before it read any file.
    pub(crate) fn record_compiled(&self, compiled: Vec<SavedProgram>) {
        self.observed.locked().compiled = compiled;
    }

    pub(crate) fn record_costs(&self, costs: &[UnitCost]) {
        let times = &mut self.observed.locked().times;
        costs.iter().for_each(|cost| *times.entry(cost.unit_index).or_default() += u128::from(cost.time_ns));
    }

    /// Stores what the next run should preload.
    pub(crate) fn save(&self) {
        let Observed { compiled, times } = std::mem::take(&mut *self.observed.locked());
        let Preload { units, programs } = &self.preload;
        let next = match renewed(units, &times) {
            Some(units) => Some(Preload { units, programs: Vec::new() }),
            None if compiled.is_empty() => None,
            None => Some(Preload { units: units.clone(), programs: [&programs[..], &compiled].concat() }),
        };
        if let Some(bytes) = next.and_then(|next| rmp_serde::to_vec(&next).ok()) {
            self.cache.insert(self.key, bytes);
        }
        self.cache.save();
    }
}

/// Returns a new list of units if `listed` lacks many that ran, or if the run was long. The costliest units come first.
fn renewed(listed: &[usize], times: &BTreeMap<usize, u128>) -> Option<Vec<usize>> {
    let total: u128 = times.values().sum();
    let is_long = total >= LONG_RUN_NS;
    let unlisted: u128 = times.iter().filter(|(unit, _)| listed.binary_search(unit).is_err()).map(|(_, it)| it).sum();
    let mut units: Vec<_> =
        times.keys().chain(listed.iter().filter(|unit| !is_long && !times.contains_key(unit))).copied().collect();
    units.sort_by_key(|unit| std::cmp::Reverse(times.get(unit)));
    units.truncate(MAX_UNITS);
    units.sort_unstable();
    ((is_long || unlisted * RENEWAL_RATIO > total) && units != listed).then_some(units)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn list_is_renewed_only_if_other_units_were_costly_or_the_run_was_long() {
        assert_eq!(renewed(&[], &BTreeMap::new()), None);
        assert_eq!(renewed(&[1, 5], &[(1, 90), (3, 10)].into()), None);
        assert_eq!(renewed(&[1, 5], &[(1, 60), (3, 40)].into()), Some(vec![1, 3, 5]));
        assert_eq!(renewed(&[1, 5], &[(1, LONG_RUN_NS)].into()), Some(vec![1]));
        let many = (1..=2 * MAX_UNITS).zip(1..).collect();
        assert_eq!(renewed(&[0], &many), Some((MAX_UNITS + 1..=2 * MAX_UNITS).collect()));
    }
}
