//! Collects per-rule scan costs and periodically adds them to a cluster-wide object in storage.
//!
//! `dragnet rules explain` reads that object through the leader. The statistics are best effort, and nothing waits for
//! them.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    mem,
    sync::{Arc, Mutex, Weak},
    time::Duration,
};

use scanner::wire;
use store::{CasResult, Store, keys};
use tokio::time::{Instant, timeout};
use tracing::{debug, info};
use types::{Digest, Lock as _, UnitCost, UnitCosts};

use super::{AnalyzedRules, Program};

/// Minimum interval between writes.
const WRITE_INTERVAL: Duration = Duration::from_mins(1);
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum compare-and-swap attempts per write. If every attempt conflicts with another worker, the costs are kept for
/// the next write.
const MAX_ATTEMPTS: u32 = 5;
/// Soft limit on the number of rule units whose costs stay buffered after a failed write (about 20 MB). Above it, only
/// the costs of units that actually ran are kept.
const MAX_UNITS: usize = 200_000;
/// Number of buffered units above which those that have not run are kept only if a cached version has them (about 1
/// MB). Below it, they wait for the next job of their ruleset. Tests use a small value.
const MAX_UNCHECKED_UNITS: usize = if cfg!(test) { 1 } else { 10_000 };

#[derive(Debug, Default)]
pub struct Costs(Mutex<PendingCosts>);

/// Costs that have not been written yet.
#[derive(Debug, Default)]
struct PendingCosts {
    rulesets: HashMap<(Option<Digest>, Digest), ScannedFiles>,
    units: BTreeMap<Digest, UnitCost>,
    last_write: Option<Instant>,
}

/// The files scanned with one ruleset. The count is the same for all of a ruleset's units, so it is kept once here and
/// added to each unit when the costs are written.
#[derive(Debug, Default)]
struct ScannedFiles {
    /// Weak, so that a superseded version is freed without waiting for the next write.
    rules: Weak<AnalyzedRules>,
    /// The units of `rules`. Empty while `count` is 0.
    units: Vec<Digest>,
    count: u64,
}

impl PendingCosts {
    /// Moves the counts of the versions that the worker has dropped to `units`, where their common units take space once.
    fn merge_dropped(&mut self) {
        for (_, scanned) in self.rulesets.extract_if(|_, scanned| scanned.rules.strong_count() == 0) {
            add_files(&mut self.units, scanned.units, scanned.count);
        }
    }
}

fn add_files(costs: &mut BTreeMap<Digest, UnitCost>, units: Vec<Digest>, files: u64) {
    for unit in units {
        costs.entry(unit).or_default().add(UnitCost { files, ..UnitCost::default() });
    }
}

impl Costs {
    /// Records the costs that a scanner reported for `files` files scanned with `program`.
    ///
    /// Queries are left out. Costs are kept by unit, so a query would add to the cost of an identical live rule.
    pub(crate) fn record(&self, program: &Program, files: usize, costs: &[wire::UnitCost]) {
        let mut pending = self.0.locked();
        for (position, part) in program.parts.iter().enumerate() {
            if program.queries.contains(&position) {
                continue;
            }
            let key = (part.from, part.to);
            if !pending.rulesets.contains_key(&key) {
                pending.merge_dropped();
            }
            let scanned = pending.rulesets.entry(key).or_default();
            if scanned.count == 0 {
                scanned.units = part.units.snapshot().iter().map(|unit| unit.digest).collect();
            }
            scanned.rules = Arc::downgrade(part);
            scanned.count += files as u64;
        }
        for wire::UnitCost { part, unit_index: index, files, time_ns } in costs {
            if program.queries.contains(part) {
                continue;
            }
            let Some(units) = program.parts.get(*part).map(|part| part.units.snapshot()) else { continue };
            let Some(unit) = units.iter().nth(*index) else { continue };
            let cost = UnitCost { files: 0, ran: u64::from(*files), time_ns: *time_ns };
            pending.units.entry(unit.digest).or_default().add(cost);
        }
    }

    /// Returns whether there are unwritten costs and the write interval has elapsed.
    pub fn is_write_due(&self) -> bool {
        let pending = self.0.locked();
        pending.rulesets.values().any(|scanned| scanned.count > 0)
            && pending.last_write.is_none_or(|last_write| last_write.elapsed() >= WRITE_INTERVAL)
    }

    /// Adds the buffered costs to the stored object. Those that were certainly not added are kept for the next write.
    pub async fn write(&self, store: &Store) {
        let mut unwritten = self.take();
        if unwritten.values().any(|cost| cost.ran > 0) {
            match timeout(WRITE_TIMEOUT, merge_into_store(store, &mut unwritten)).await {
                Ok(Ok(true)) => {}
                Ok(Ok(false)) => debug!("rule costs were updated concurrently; retrying later"),
                Ok(Err(error)) => info!(error = error.summary(), "failed to write rule costs"),
                Err(_) => info!("writing rule costs timed out; retrying later"),
            }
        }
        self.restore(unwritten);
    }

    fn take(&self) -> BTreeMap<Digest, UnitCost> {
        let mut pending = self.0.locked();
        pending.last_write = Some(Instant::now());
        let take = |scanned: &mut ScannedFiles| (mem::take(&mut scanned.units), mem::take(&mut scanned.count));
        let counts: Vec<_> = pending.rulesets.values_mut().map(take).collect();
        let mut units = mem::take(&mut pending.units);
        drop(pending);
        counts.into_iter().for_each(|(digests, files)| add_files(&mut units, digests, files));
        units
    }

    /// Returns the units of the ruleset versions that have been used and are still cached.
    fn cached_units(&self) -> HashSet<Digest> {
        let cached: Vec<_> = self.0.locked().rulesets.values().filter_map(|scanned| scanned.rules.upgrade()).collect();
        let mut units = HashSet::new();
        for part in cached {
            units.extend(part.units.snapshot().iter().map(|unit| unit.digest));
            units.extend(part.reused_units.iter().copied());
        }
        units
    }

    fn restore(&self, mut unwritten: BTreeMap<Digest, UnitCost>) {
        if unwritten.len() > MAX_UNCHECKED_UNITS {
            let cached = self.cached_units();
            unwritten.retain(|unit, cost| cost.ran > 0 || cached.contains(unit));
        }
        if unwritten.len() > MAX_UNITS {
            unwritten.retain(|_, cost| cost.ran > 0);
        }
        let mut pending = self.0.locked();
        for (unit, cost) in mem::take(&mut pending.units) {
            unwritten.entry(unit).or_default().add(cost);
        }
        pending.units = unwritten;
    }
}

/// Merges `unwritten` into the stored costs, and removes the merged entries from `unwritten`. Returns `false` if every
/// attempt conflicted with a concurrent writer.
///
/// If a write has an unknown outcome or is cancelled, its entries count as merged, so that none is added twice.
async fn merge_into_store(store: &Store, unwritten: &mut BTreeMap<Digest, UnitCost>) -> Result<bool, store::Error> {
    for _ in 0..MAX_ATTEMPTS {
        let stored = store.get_versioned(keys::UNIT_COSTS).await?;
        let (bytes, version) = stored.map_or((None, None), |(bytes, version)| (Some(bytes), Some(version)));
        // A corrupt object is replaced.
        let costs = bytes.and_then(|bytes| serde_json::from_slice::<UnitCosts>(&bytes).ok());
        let mut costs = costs.unwrap_or_default();
        if costs.format != UnitCosts::FORMAT {
            return Ok(true); // written by a newer release; leave it to those workers
        }
        let mut remaining = unwritten.clone();
        costs.add(&mut remaining);
        let bytes = serde_json::to_vec(&costs).expect("a map with digest keys serializes to JSON");
        let before = mem::replace(unwritten, remaining);
        match store.compare_and_swap(keys::UNIT_COSTS, version.as_ref(), bytes.into()).await {
            Ok(CasResult::Done) => return Ok(true),
            Ok(CasResult::Conflict) => *unwritten = before,
            Err(error) => {
                if !error.is_retryable() || error.is_full() {
                    *unwritten = before;
                }
                return Err(error);
            }
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn costs_of_an_unconfirmed_write_are_not_added_again() {
        let bucket = testbucket::Bucket::in_memory();
        let store = bucket.store();
        let costs = BTreeMap::from([(Digest::of(b"unit"), UnitCost { files: 1, ran: 1, time_ns: 1 })]);
        assert!(merge_into_store(&store, &mut costs.clone()).await.unwrap());

        bucket.expect_concurrent_writes(2); // the next write gets no response
        let mut unwritten = costs;
        assert!(merge_into_store(&store, &mut unwritten).now_or_never().is_none());
        assert_eq!(unwritten, BTreeMap::new());
    }

    #[test]
    fn superseded_rules_are_counted_but_not_kept() {
        let (costs, old, new) = (Costs::default(), Program::of_rule("old"), Program::of_rule("new"));
        let [old_unit, new_unit] = [&old, &new].map(|program| program.parts[0].units.snapshot().get(0).digest);
        let (old_rules, files) = (Arc::downgrade(&old.parts[0]), |files| UnitCost { files, ..UnitCost::default() });
        costs.record(&old, 2, &[]);
        drop(old);
        costs.record(&new, 3, &[]);
        assert_eq!((old_rules.strong_count(), costs.0.locked().rulesets.len()), (0, 1));

        let unwritten = costs.take();
        assert_eq!(unwritten, BTreeMap::from([(old_unit, files(2)), (new_unit, files(3))]));
        costs.restore(unwritten);
        costs.record(&new, 1, &[]);
        assert_eq!(costs.take(), BTreeMap::from([(new_unit, files(4))]));
    }
}
