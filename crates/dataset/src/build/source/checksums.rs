//! Reads the output of `sha256sum` and its relatives as a table of two columns: the hash, named after its algorithm,
//! and `file_name`.

use std::io::{BufRead as _, BufReader, Read as _};

use super::{
    PROGRESS_INTERVAL_ROWS, ReadContext, Sink,
    checksum_line::{self, Checksum},
    selection::{Field, Selection},
    text::Text,
};
use crate::build::{Error, RowError};

/// Maximum line size. The longest paths, on Windows, have 32,767 characters.
const MAX_LINE_BYTES: usize = 1 << 20;

/// Reads `head` and then `rest`. Every line must have a hash of `algorithm`.
pub(super) fn read(
    context: &mut ReadContext<'_>,
    algorithm: &'static str,
    head: &[u8],
    rest: BufReader<Text>,
    sink: Sink<'_>,
) -> Result<(), Error> {
    let bytes_read = rest.get_ref().bytes_read.clone();
    let mut reader = head.chain(rest);
    let mut selection = Selection::new(context, vec![algorithm.to_owned(), "file_name".to_owned()])?;
    let mut line = Vec::new();
    for row in 1_u64.. {
        line.clear();
        let read = (&mut reader).take(MAX_LINE_BYTES as u64).read_until(b'\n', &mut line);
        if read.map_err(|error| context.read_error(row, error))? == 0 {
            break;
        }
        let Some(checksum) = parse(&line, algorithm).map_err(|error| context.row_error(row, error))? else { continue };
        let hash = checksum.hash.to_ascii_lowercase();
        let name = String::from_utf8_lossy(&checksum.name);
        let fields = [hash.as_slice(), name.as_bytes()];
        selection.emit(context, sink, row, fields[selection.key], |column| Field::Text(fields[column]))?;
        if row.is_multiple_of(PROGRESS_INTERVAL_ROWS) {
            (context.progress)(bytes_read.get());
        }
    }
    Ok(())
}

/// Parses a line with its line ending. Returns `None` for a blank line or a comment.
fn parse<'a>(line: &'a [u8], expected: &'static str) -> Result<Option<Checksum<'a>>, RowError> {
    let end = line.iter().rposition(|byte| !matches!(byte, b'\r' | b'\n')).map_or(0, |last| last + 1);
    let text = &line[..end];
    // With other line endings, all later hashes would become part of the first name.
    if line.len() >= MAX_LINE_BYTES || memchr::memchr2(b'\0', b'\r', text).is_some() {
        return Err(RowError::ChecksumLineEnding);
    }
    if checksum_line::is_ignored(text) {
        return Ok(None);
    }
    let checksum = checksum_line::parse(text).ok_or(RowError::NotChecksum { algorithm: expected })?;
    if checksum.algorithm != expected {
        return Err(RowError::MixedChecksums { found: checksum.algorithm, expected });
    }
    Ok(Some(checksum))
}
