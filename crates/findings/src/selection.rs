//! Decodes only the findings of selected rules or files.
//!
//! The first pass selects rows by reading only the columns that identify them. The second pass decodes the other
//! columns for only those rows. For a rule with few findings, this skips most of the decoding.

use std::collections::{BTreeSet, HashMap};

use arrow_array::{Array as _, BooleanArray, RecordBatch, StringArray, UInt32Array};
use bytes::Bytes;
use parquet::arrow::{ProjectionMask, arrow_reader::RowSelection};

use crate::{Error, Finding, columns::CURRENT_RULE, mark_twins, parquet_file};

/// The result of [`decode_rules`].
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Selection {
    /// The findings of the selected rules, in row order.
    pub findings: Vec<Finding>,
    /// Number of findings for the requested version and segment, including those of rules that were not selected.
    pub rows: usize,
    /// The names of all rules that have findings.
    pub rules: BTreeSet<String>,
}

/// Decodes the findings of selected rules. A rule is selected if `wanted` returns true for its name. Ignores rows that
/// do not belong to the given ruleset version and segment.
///
/// Fails in the same cases as [`decode`](crate::decode), except that skipped rows are not validated.
pub fn decode_rules(
    bytes: Bytes,
    version: u32,
    segment: u32,
    wanted: impl Fn(&str) -> bool,
) -> Result<Selection, Error> {
    parquet_file::read_verified(bytes, |bytes| {
        let mut pass = FirstPass { version, segment, wanted, rules: HashMap::new(), rows: 0 };
        let filters = pass.filters(bytes.clone())?;
        let mut findings = if pass.rules.values().any(|wanted| *wanted) {
            parquet_file::read_rows(
                parquet_file::open(bytes)?.with_row_selection(RowSelection::from_filters(&filters)),
            )?
        } else {
            Vec::new()
        };
        // Twins have the same rule, so the selection has all of them or none.
        mark_twins(&mut findings, &[]);
        Ok(Selection { findings, rows: pass.rows, rules: pass.rules.into_keys().collect() })
    })
}

/// Decodes the findings in the files with these ordinals, in row order. Fails in the same cases as [`decode_rules`].
pub fn decode_files(bytes: Bytes, files: &BTreeSet<u32>) -> Result<Vec<Finding>, Error> {
    parquet_file::read_verified(bytes, |bytes| {
        let Some(selection) = rows_of_files(bytes.clone(), files)? else { return Ok(Vec::new()) };
        let mut findings = parquet_file::read_rows(parquet_file::open(bytes)?.with_row_selection(selection))?;
        mark_twins(&mut findings, &[]);
        Ok(findings)
    })
}

/// Selects the rows of `files` in a verified object. Returns `None` if there are none.
pub(crate) fn rows_of_files(bytes: Bytes, files: &BTreeSet<u32>) -> Result<Option<RowSelection>, Error> {
    let file = parquet_file::open(bytes)?;
    let columns = ProjectionMask::columns(file.parquet_schema(), ["file"]);
    let mut filters = Vec::new();
    for batch in parquet_file::batches(file.with_projection(columns))? {
        let batch = batch?;
        let ordinals = batch.column_by_name("file").and_then(|it| it.as_any().downcast_ref::<UInt32Array>());
        let ordinals = ordinals.ok_or(Error::Corrupt { reason: "a column is missing or has the wrong type" })?;
        let filter: Vec<bool> = ordinals.values().iter().map(|ordinal| files.contains(ordinal)).collect();
        filters.push(BooleanArray::from(filter));
    }
    let selection = RowSelection::from_filters(&filters);
    Ok(selection.selects_any().then_some(selection))
}

/// Returns the positions of the rows that [`decode_rules`] selects in a verified object, and [`Selection::rows`].
pub(crate) fn positions_of_rules(
    bytes: Bytes,
    version: u32,
    segment: u32,
    wanted: &dyn Fn(&str) -> bool,
) -> Result<(Vec<u32>, usize), Error> {
    let mut pass = FirstPass { version, segment, wanted, rules: HashMap::new(), rows: 0 };
    let filters = pass.filters(bytes)?;
    let flags = filters.iter().flat_map(|filter| filter.values().iter());
    let positions = flags.zip(0_u32..).filter_map(|(is_selected, position)| is_selected.then_some(position));
    Ok((positions.collect(), pass.rows))
}

struct FirstPass<F> {
    version: u32,
    segment: u32,
    wanted: F,
    /// The result of `wanted` for each rule name seen so far.
    rules: HashMap<String, bool>,
    rows: usize,
}

impl<F: Fn(&str) -> bool> FirstPass<F> {
    /// Returns which rows of a verified object to decode, for each batch.
    fn filters(&mut self, bytes: Bytes) -> Result<Vec<BooleanArray>, Error> {
        let file = parquet_file::open(bytes)?;
        let columns = ProjectionMask::columns(file.parquet_schema(), ["rule", CURRENT_RULE, "version", "segment"]);
        let mut filters = Vec::new();
        for batch in parquet_file::batches(file.with_projection(columns))? {
            let filter = self.filter(&batch?);
            filters.push(filter.ok_or(Error::Corrupt { reason: "a column is missing or has the wrong type" })?);
        }
        Ok(filters)
    }

    /// Returns which rows of the batch to decode, or `None` if the columns are invalid.
    fn filter(&mut self, batch: &RecordBatch) -> Option<BooleanArray> {
        let numbers = |name| batch.column_by_name(name)?.as_any().downcast_ref::<UInt32Array>();
        let rules = batch.column_by_name("rule")?.as_any().downcast_ref::<StringArray>()?;
        let renamed = batch.column_by_name(CURRENT_RULE).and_then(|names| names.as_any().downcast_ref::<StringArray>());
        let current = |row: usize| renamed.filter(|names| names.is_valid(row)).map(|names| names.value(row));
        let rules = rules.iter().enumerate().map(|(row, stored)| current(row).or(stored));
        let mut filter = Vec::with_capacity(batch.num_rows());
        for ((rule, version), segment) in rules.zip(numbers("version")?).zip(numbers("segment")?) {
            let is_valid = (version?, segment?) == (self.version, self.segment);
            self.rows += usize::from(is_valid);
            filter.push(is_valid && self.is_wanted(rule?));
        }
        Some(filter.into())
    }

    fn is_wanted(&mut self, rule: &str) -> bool {
        match self.rules.get(rule) {
            Some(wanted) => *wanted,
            None => *self.rules.entry(rule.to_owned()).or_insert((self.wanted)(rule)),
        }
    }
}
