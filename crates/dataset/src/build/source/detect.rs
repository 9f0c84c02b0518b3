//! Chooses the reader for a file by its first bytes, because hash sets have no reliable extension.

use std::{
    io::{self, BufReader, Read as _},
    path::Path,
};

use super::{Content, Format, ReadContext, Sink, checksum_line, checksums, csv, dialect};
use crate::build::{Error, ListError};

const BUFFER: usize = 1 << 20;
const SQLITE_MAGIC: &[u8] = b"SQLite format 3\0";
/// The first words of NSRL's delta and schema files.
const SQL_STATEMENTS: [&[u8]; 4] = [b"BEGIN TRANSACTION;", b"INSERT INTO ", b"DELETE FROM ", b"CREATE TABLE "];

/// Reads a file whose `format` is [`Format::Csv`] or [`Format::Unknown`]. Either may be a hash set.
pub(super) fn read(context: &mut ReadContext<'_>, format: Format, sink: Sink<'_>) -> Result<Content, Error> {
    let text = match context.text(format) {
        Err(Error::Read { file, source }) => Err(Error::unreadable(&file, format, source)),
        opened => opened,
    };
    let mut text = BufReader::with_capacity(BUFFER, text?);
    // The head is replayed from memory, because the source may be a pipe that cannot be read twice.
    let mut head = Vec::new();
    // A read error here occurs again, and is reported, in the main pass.
    let _ = dialect::read_head(&mut text, &mut head);
    if head.starts_with(SQLITE_MAGIC) {
        read_database(context, sink)?;
        return Ok(Content::HashSet);
    }
    let first_line = head.split(|byte| matches!(byte, b'\r' | b'\n')).find(|line| !checksum_line::is_ignored(line));
    if let Some(algorithm) = first_line.and_then(checksum_line::detect) {
        checksums::read(context, algorithm, &head, text, sink)?;
        return Ok(Content::HashSet);
    }
    let has_sql_extension = context.file.extension().is_some_and(|extension| extension == "sql");
    let is_sql = first_line.is_some_and(|line| SQL_STATEMENTS.iter().any(|start| line.starts_with(start)));
    if is_sql || (has_sql_extension && format == Format::Unknown) {
        return Err(Error::SqlScript { file: context.file.to_owned() });
    }
    let content = if first_line.is_none_or(dialect::is_hash) { Content::HashSet } else { Content::Table };
    if content == Content::Table && format == Format::Unknown {
        return Err(ListError::UnknownFormat { file: context.file.to_owned() }.into());
    }
    csv::read(context, head, text, sink)?;
    Ok(content)
}

impl Error {
    /// Returns the error for a file of `format` that cannot be opened.
    pub(super) fn unreadable(file: &Path, format: Format, source: io::Error) -> Self {
        let file = file.to_owned();
        if format == Format::Unknown { Self::Undetectable { file, source } } else { Self::Read { file, source } }
    }
}

fn read_database(context: &mut ReadContext<'_>, sink: Sink<'_>) -> Result<(), Error> {
    // SQLite seeks in the file, so it can read neither a pipe nor compressed data.
    let mut magic = [0; SQLITE_MAGIC.len()];
    let is_plain =
        context.local_path.is_file() && context.open()?.read_exact(&mut magic).is_ok() && magic == SQLITE_MAGIC;
    if !is_plain {
        return Err(Error::StreamedDatabase { file: context.file.to_owned() });
    }
    read_nsrl(context, sink)
}

#[cfg(feature = "sqlite")]
use super::nsrl::read as read_nsrl;

#[cfg(not(feature = "sqlite"))]
fn read_nsrl(context: &mut ReadContext<'_>, _sink: Sink<'_>) -> Result<(), Error> {
    let source = "this program was built without the feature `sqlite`".into();
    Err(Error::Database { file: context.file.to_owned(), source })
}
