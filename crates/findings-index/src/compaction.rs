//! Size-tiered compaction of runs (immutable index files).
//!
//! Small runs fall into 7 tiers: under 4 rows, under 16, under 64, and so on. As soon as a tier has 4 runs, they are
//! merged. A row is thus rewritten at most 7 times as the index grows, and at most 21 small runs remain.

use std::collections::BTreeMap;

use crate::{
    Batch, Result, Snapshot,
    run::Key,
    snapshot::{LiveRun, Source},
};

const RUNS_PER_MERGE: usize = 4;
/// Row count at which a run (index file) counts as large. Large runs are not merged with other runs.
const LARGE_ROWS: u64 = 16_384;

/// Returns the next runs (index files) to merge into one, or an empty list if no compaction is needed.
///
/// A run whose rows are mostly obsolete is returned alone, so that it is rewritten without them.
pub(crate) fn plan(snapshot: &Snapshot) -> Vec<&LiveRun> {
    let mut tiers: BTreeMap<u32, Vec<&LiveRun>> = BTreeMap::new();
    for live in &snapshot.runs {
        let live_rows = live.visible.rows;
        if live_rows * 2 < live.all_rows || live.visible.objects == 0 {
            return vec![live];
        }
        if live_rows < LARGE_ROWS {
            let tier = tiers.entry(live_rows.max(1).ilog(4)).or_default();
            tier.push(live);
            if tier.len() == RUNS_PER_MERGE {
                return std::mem::take(tier);
            }
        }
    }
    Vec::new()
}

/// Merges the rows of `inputs` into one batch, dropping the rows of obsolete objects.
pub(crate) fn merge(snapshot: &Snapshot, inputs: &[&LiveRun]) -> Result<Batch> {
    let mut batch = Batch::default();
    let mut buffer = Vec::new();
    for LiveRun { run, sources, .. } in inputs {
        let mut keep = |(object, source): (_, &Option<Source>)| {
            source.as_ref()?;
            batch.objects.push(object);
            Some(batch.objects.len() - 1)
        };
        let objects: Vec<_> = run.objects.iter().copied().zip(sources.iter()).map(&mut keep).collect();
        if objects.iter().all(Option::is_none) {
            continue;
        }
        let mut rules = vec![None; run.rules.len()];
        for partition in &run.partitions {
            let keys = run.read(partition.keys, &mut buffer)?.as_chunks().0.iter().map(Key::decode);
            for (row, key) in (partition.first_row..).zip(keys) {
                let (Some(object), Some(rule)) = (objects.get(key.object), rules.get_mut(key.rule)) else {
                    return Err(run.mark_damaged());
                };
                let Some(object) = *object else { continue };
                let rule = *rule.get_or_insert_with(|| batch.rules.intern(snapshot.rules[run.rules[key.rule]].clone()));
                batch.push_row(Key { object, rule, ..key }, run.shared_id(key.id), run.record(row)?);
            }
        }
    }
    Ok(batch)
}
