//! Streams the outlines of findings: rows without their matches, metadata and enrichment, which are most of the data.
//!
//! An outline has everything that a finding's ID and its suppression depend on.

use std::collections::BTreeSet;

use bytes::Bytes;
use parquet::arrow::ProjectionMask;

use crate::{
    Error, Finding,
    columns::{self, Detail},
    mark_twins, parquet_file,
    selection::rows_of_files,
};

/// Calls `visit` once for each stored file that has findings, with their outlines. `files` selects files by ordinal.
///
/// Holds one batch of rows and one file's outlines in memory. The IDs equal those from [`decode`](crate::decode). After
/// an error, the caller must discard what it has visited.
pub fn decode_outlines(
    bytes: Bytes,
    files: Option<&BTreeSet<u32>>,
    visit: &mut dyn FnMut(&[Finding]),
) -> Result<(), Error> {
    parquet_file::read_verified(bytes, |bytes| {
        let mut reader = parquet_file::open(bytes.clone())?;
        if let Some(files) = files {
            let Some(selection) = rows_of_files(bytes, files)? else { return Ok(()) };
            reader = reader.with_row_selection(selection);
        }
        let fields = reader.schema().fields().iter().enumerate();
        let kept = fields.filter(|(_, field)| !columns::DETAILS.contains(&field.name().as_str()));
        let projection = ProjectionMask::roots(reader.parquet_schema(), kept.map(|(index, _)| index));
        let mut rows: Vec<Finding> = Vec::new();
        for batch in parquet_file::batches(reader.with_projection(projection))? {
            columns::from_batch(&batch?, Detail::Outline, &mut rows).map_err(|reason| Error::Corrupt { reason })?;
            // Rows are sorted by file, and the last file may continue in the next batch.
            let last = rows.last().map_or(0, |row| row.file);
            let complete = rows.partition_point(|row| row.file < last);
            visit_files(&mut rows[..complete], visit);
            rows.drain(..complete);
        }
        visit_files(&mut rows, visit);
        Ok(())
    })
}

fn visit_files(rows: &mut [Finding], visit: &mut dyn FnMut(&[Finding])) {
    mark_twins(rows, &[]);
    rows.chunk_by(|a, b| a.file == b.file).for_each(visit);
}
