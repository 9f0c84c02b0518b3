//! Evaluates a policy for the rows of index files (runs), and caches the result.
//!
//! Runs are immutable, so a run's result stays valid until the policy changes. While findings arrive, a query evaluates
//! only the new runs.

use std::sync::{Arc, Mutex};

use findings::{Location, Matcher, RulePolicy};
use types::{Digest, Lock as _};

use crate::{
    Result, Snapshot,
    run::{Key, PARTITIONS, Run, decode_file_hashes, next_path},
};

/// A cache of whether each row of a run is suppressed. Takes 1 byte per row.
#[derive(Debug, Default)]
pub(crate) struct SuppressedColumn(Mutex<Cached>);

#[derive(Debug, Default)]
struct Cached {
    /// The [`Matcher::key`] for which `rows` was filled.
    key: Option<Digest>,
    rows: Arc<[bool]>,
}

/// Whether each row of a snapshot is suppressed. The default suppresses no row.
#[derive(Default)]
pub(crate) struct SuppressedRows(Vec<Arc<[bool]>>);

impl SuppressedRows {
    /// Reads the column that `cache` selects in each run. Refills the columns that are not valid for `matcher`.
    pub(crate) fn new(snapshot: &Snapshot, matcher: &Matcher, cache: fn(&Run) -> &SuppressedColumn) -> Result<Self> {
        if matcher.is_empty() {
            return Ok(Self::default());
        }
        let mut evaluator = Evaluator::new(snapshot, matcher);
        let mut columns = Vec::with_capacity(snapshot.runs.len());
        for live in &snapshot.runs {
            // Holding the lock lets concurrent queries share one evaluation.
            let mut cached = cache(&live.run).0.locked();
            if cached.key != Some(matcher.key()) {
                *cached = Cached { key: Some(matcher.key()), rows: evaluator.column(&live.run)? };
            }
            columns.push(cached.rows.clone());
        }
        Ok(Self(columns))
    }

    /// Returns whether a row is suppressed. `run` is a position in the snapshot's runs.
    #[inline]
    pub(crate) fn contains(&self, run: usize, row: usize) -> bool {
        self.0.get(run).is_some_and(|column| column.get(row) == Some(&true))
    }
}

/// Reads the columns that a policy depends on.
pub(crate) struct Evaluator<'a> {
    snapshot: &'a Snapshot,
    matcher: &'a Matcher,
    /// The policy of each rule that was seen so far, indexed like the snapshot's rules.
    rules: Vec<Option<RulePolicy<'a>>>,
    /// One buffer per column.
    buffers: [Vec<u8>; 4],
}

impl<'a> Evaluator<'a> {
    pub(crate) fn new(snapshot: &'a Snapshot, matcher: &'a Matcher) -> Self {
        Self { snapshot, matcher, rules: vec![None; snapshot.rules.len()], buffers: Default::default() }
    }

    fn column(&mut self, run: &Run) -> Result<Arc<[bool]>> {
        let mut column = Vec::new();
        for partition in 0..PARTITIONS {
            self.for_each_row(run, partition, |_, policy, location| column.push(policy.suppresses(location)))?;
        }
        Ok(column.into())
    }

    /// Visits every row of a partition in order, including the rows that queries do not show.
    pub(crate) fn for_each_row(
        &mut self,
        run: &Run,
        partition: usize,
        mut visit: impl FnMut(&Key, &RulePolicy<'a>, &Location<'_>),
    ) -> Result<()> {
        let partition = &run.partitions[partition];
        let [keys, file_hashes, member_hashes, paths] = &mut self.buffers;
        let mut file_hashes = decode_file_hashes(run.read(partition.file_hashes, file_hashes)?);
        let member_hashes = run.read(partition.member_hashes, member_hashes)?.as_chunks::<32>().0;
        let mut paths = run.read(partition.paths, paths)?;
        for (offset, key) in run.read(partition.keys, keys)?.as_chunks().0.iter().map(Key::decode).enumerate() {
            let (Some(&rule), Some(sha256), Some((full_path, key_range))) =
                (run.rules.get(key.rule), file_hashes.next(), next_path(&mut paths))
            else {
                return Err(run.mark_damaged());
            };
            let policy = self.rules[rule].get_or_insert_with(|| self.snapshot.rules[rule].policy(self.matcher));
            let location = Location { sha256, member_sha256: member_hashes.get(offset), full_path, key: key_range };
            visit(&key, policy, &location);
        }
        Ok(())
    }
}
