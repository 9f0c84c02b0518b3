//! Derives the hosts of the rows of index files (runs), and caches the result.
//!
//! Runs are immutable, so a run's result stays valid until a host pattern changes.

use std::sync::{Arc, Mutex};

use findings::HostPatterns;
use types::Lock as _;

use crate::{
    HashMap, Result, Snapshot,
    run::{Run, next_file_key},
};

/// The host number of a file in a corpus without a pattern. Its name is empty.
pub(crate) const NO_PATTERN: u32 = 0;
/// The host number of a file that its corpus's pattern does not match. Its name is empty too. Hosts have higher numbers.
pub(crate) const UNMATCHED: u32 = 1;

/// A cache of the host of each row of a run, with the patterns for which it was filled. Takes 4 bytes per row.
#[derive(Debug, Default)]
pub(crate) struct HostColumn(Mutex<Option<(Arc<HostPatterns>, Arc<Column>)>>);

#[derive(Debug)]
struct Column {
    names: Vec<String>,
    /// Indexes into `names`.
    rows: Vec<u32>,
}

/// The host of each row of a snapshot, as an index into [`Self::names`].
pub(crate) struct HostRows {
    /// The column of each run, and the snapshot's number for each of its names.
    runs: Vec<(Arc<Column>, Vec<u32>)>,
    pub(crate) names: Arc<[String]>,
}

/// Numbers names in the order in which they occur.
struct Numbering {
    names: Vec<String>,
    numbers: HashMap<String, u32>,
}

impl Numbering {
    fn new() -> Self {
        Self { names: vec![String::new(); 2], numbers: HashMap::default() }
    }

    fn number_of(&mut self, name: &str) -> u32 {
        if let Some(number) = self.numbers.get(name) {
            return *number;
        }
        let number = u32::try_from(self.names.len()).unwrap_or(u32::MAX);
        self.names.push(name.to_owned());
        self.numbers.insert(name.to_owned(), number);
        number
    }
}

impl Default for HostRows {
    /// Returns rows that have no host.
    fn default() -> Self {
        Self { runs: Vec::new(), names: Numbering::new().names.into() }
    }
}

impl HostRows {
    /// Reads the column of each run. Refills the columns that are not valid for `patterns`.
    pub(crate) fn new(snapshot: &Snapshot, patterns: &Arc<HostPatterns>) -> Result<Self> {
        if patterns.is_empty() {
            return Ok(Self::default());
        }
        let (mut runs, mut all) = (Vec::with_capacity(snapshot.runs.len()), Numbering::new());
        for live in &snapshot.runs {
            // Holding the lock lets concurrent queries share one evaluation.
            let mut cached = live.run.hosts.0.locked();
            let column = match &*cached {
                Some((own, column)) if own == patterns => Arc::clone(column),
                Some(_) | None => Arc::new(Column::new(&live.run, patterns)?),
            };
            *cached = Some((Arc::clone(patterns), Arc::clone(&column)));
            let named = column.names[2..].iter().map(|name| all.number_of(name));
            let numbers = [NO_PATTERN, UNMATCHED].into_iter().chain(named).collect();
            runs.push((column, numbers));
        }
        Ok(Self { runs, names: all.names.into() })
    }

    /// Returns the host of a row. `run` is a position in the snapshot's runs.
    #[inline]
    pub(crate) fn get(&self, run: usize, row: usize) -> u32 {
        let host = self.runs.get(run).and_then(|(column, numbers)| numbers.get(*column.rows.get(row)? as usize));
        host.copied().unwrap_or(NO_PATTERN)
    }
}

impl Column {
    fn new(run: &Run, patterns: &HostPatterns) -> Result<Self> {
        let (mut hosts, mut rows, mut buffer) = (Numbering::new(), Vec::new(), Vec::new());
        for partition in &run.partitions {
            let mut keys = run.read(partition.file_keys, &mut buffer)?;
            while !keys.is_empty() {
                let (corpus, key) = next_file_key(&mut keys).ok_or_else(|| run.mark_damaged())?;
                rows.push(match patterns.of_key(corpus, key) {
                    Some(host) => hosts.number_of(&host),
                    None if patterns.get(corpus).is_some() => UNMATCHED,
                    None => NO_PATTERN,
                });
            }
        }
        Ok(Self { names: hosts.names, rows })
    }
}
