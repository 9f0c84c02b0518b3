//! Reads RFC 4180 CSV with a header, or a [`Dialect`] of it. All values are text.

use std::io::{BufReader, Cursor, Read as _};

use csv::{ByteRecord, ErrorKind, ReaderBuilder};

use super::{
    PROGRESS_INTERVAL_ROWS, ReadContext, Sink,
    dialect::{self, Dialect},
    normalize::Normalized,
    quotes::QuoteValidator,
    selection::{Field, Selection},
    text::Text,
};
use crate::build::{Error, Format, MAX_VALUE_BYTES, RowError, Value};

const BUFFER: usize = 1 << 20;
/// Maximum row size: the largest value, plus 1 MiB for the key and other columns.
const MAX_ROW_BYTES: usize = MAX_VALUE_BYTES + (1 << 20);

/// Reads `head`, which is the result of [`dialect::read_head`], and then `rest`.
pub(super) fn read(
    context: &mut ReadContext<'_>,
    mut head: Vec<u8>,
    rest: BufReader<Text>,
    sink: Sink<'_>,
) -> Result<(), Error> {
    let bytes_read = rest.get_ref().bytes_read.clone();
    let dialect = Dialect::detect(&head, context.key, &context.value_names());
    head.drain(..dialect.start);
    let text = Normalized::new(Cursor::new(head).chain(rest), dialect);
    let text = QuoteValidator::new(text, dialect.separator, MAX_ROW_BYTES);
    let mut reader = ReaderBuilder::new()
        .delimiter(dialect.separator)
        .has_headers(dialect.has_header)
        .flexible(true)
        .buffer_capacity(BUFFER)
        .from_reader(text);
    let header = match dialect.has_header {
        true => reader.byte_headers().map_err(|error| convert_error(context, 0, error))?.clone(),
        false => ByteRecord::from(vec![context.key]),
    };
    if header.is_empty() {
        return Ok(()); // an empty part file has no header
    }
    let mut selection = select(context, &header)?;
    let mut record = ByteRecord::new();
    for row in 1_u64.. {
        if !reader.read_byte_record(&mut record).map_err(|error| convert_error(context, row, error))? {
            break;
        }
        // Skip blank rows, which spreadsheets often contain.
        if record.iter().all(|field| field.trim_ascii().is_empty()) {
            continue;
        }
        if record.len() != header.len() {
            if is_comment(&record, dialect) {
                continue;
            }
            return Err(context
                .row_error(row, RowError::ColumnCount { found: record.len() as u64, expected: header.len() as u64 }));
        }
        // Check that the fields are UTF-8. Redis accepts any bytes, but text in another encoding is a user error.
        if let Some(&column) = selection.used.iter().find(|&&column| std::str::from_utf8(&record[column]).is_err()) {
            return Err(context.row_error(row, RowError::Utf8 { column: selection.names[column].clone() }));
        }
        let key = trim_hash(&record[selection.key]);
        selection.emit(context, sink, row, key, |column| Field::Text(&record[column]))?;
        if row.is_multiple_of(PROGRESS_INTERVAL_ROWS) {
            (context.progress)(bytes_read.get());
        }
    }
    Ok(())
}

/// Finds the key and value columns in the header. The names of other columns need not be UTF-8.
fn select<'a>(context: &mut ReadContext<'a>, header: &ByteRecord) -> Result<Selection<'a>, Error> {
    let names = header.iter().map(|name| String::from_utf8_lossy(name.trim_ascii()).into_owned()).collect();
    let selection = Selection::new(context, names);
    let Some(error) = header.iter().find_map(|name| std::str::from_utf8(name).err()) else { return selection };
    // The encoding is also the likely reason if a column is not found.
    if *context.value == Value::Json || matches!(selection, Err(Error::NoColumn { .. })) {
        return Err(invalid_file(context, format!("the header is not valid UTF-8: {error}")));
    }
    selection
}

/// Returns whether `line` is a comment. Used for lines that have the wrong number of columns.
fn is_comment(line: &ByteRecord, dialect: Dialect) -> bool {
    let first = &line[0];
    let is_divider = first.starts_with(b"#") && first.iter().all(|byte| *byte == b'#');
    first.starts_with(b"# ") || (line.len() == 1 && (is_divider || (dialect.has_comments && first.starts_with(b"#"))))
}

/// Trims white space around a hash, because clients look up hashes without white space. Keys that are not hashes are
/// unchanged.
fn trim_hash(key: &[u8]) -> &[u8] {
    let trimmed = key.trim_ascii();
    if trimmed.len() < key.len() && dialect::is_hash(trimmed) { trimmed } else { key }
}

fn invalid_file(context: &ReadContext<'_>, reason: String) -> Error {
    Error::InvalidFile { file: context.file.to_owned(), format: Format::Csv, source: reason.into() }
}

/// Converts a CSV error into a build error. Row 0 is the header.
fn convert_error(context: &ReadContext<'_>, row: u64, error: csv::Error) -> Error {
    match error.into_kind() {
        ErrorKind::Io(source) => match source.downcast::<RowError>() {
            Ok(problem) if row == 0 => invalid_file(context, format!("invalid header: {problem}")),
            Ok(problem) => context.row_error(row, problem),
            Err(source) => Error::Read { file: context.file.to_owned(), source },
        },
        other => context.row_error(row, RowError::Other(format!("{other:?}"))),
    }
}
