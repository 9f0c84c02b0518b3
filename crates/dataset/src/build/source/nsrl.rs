//! Reads the Reference Data Set of NIST's National Software Reference Library (NSRL), version 3.
//!
//! It is an SQLite database in which `FILE` has a row for each file of each package. `FILE` is a table in the minimal
//! sets, and a view of the table `METADATA` in the full ones. Rows are streamed unsorted, so that SQLite needs only its
//! page cache.

use std::{io::Write as _, path::Path};

use rusqlite::{
    Connection, OpenFlags,
    config::DbConfig,
    hooks::{AuthAction, AuthContext, Authorization},
    types::ValueRef,
};
use tracing::warn;

use super::{
    PROGRESS_INTERVAL_ROWS, ReadContext, Sink,
    selection::{Field, Selection},
};
use crate::build::Error;

/// The columns of `FILE`. Some releases lack `crc32`.
const COLUMNS: [&str; 7] = ["sha256", "sha1", "md5", "crc32", "file_name", "file_size", "package_id"];
/// The columns by which a database is recognized.
const REQUIRED_COLUMNS: [&str; 4] = ["sha256", "sha1", "md5", "file_name"];
/// The columns that NIST writes in upper case. They are stored in lower case, as `sha256sum` prints them.
const HASH_COLUMNS: [&str; 4] = ["sha256", "sha1", "md5", "crc32"];

pub(super) fn read(context: &mut ReadContext<'_>, sink: Sink<'_>) -> Result<(), Error> {
    let file = context.file;
    let failed = |error: rusqlite::Error| Error::Database { file: file.to_owned(), source: error.to_string().into() };
    let unreadable = |source| Error::Read { file: file.to_owned(), source };
    // SQLite would take a relative path that starts with `file:` for a URI.
    let path = context.local_path.canonicalize().map_err(unreadable)?;
    let file_bytes = path.metadata().map_err(unreadable)?.len();
    let database = open(&path).map_err(failed)?;
    let columns = columns(&database).map_err(failed)?;
    if !REQUIRED_COLUMNS.iter().all(|column| columns.contains(column)) {
        return Err(Error::NotNsrl { file: file.to_owned() });
    }
    let mut selection = Selection::new(context, columns.iter().map(|&column| column.to_owned()).collect())?;
    let bytes_per_row = file_bytes / estimate_rows(&database).unwrap_or(u64::MAX).max(1);

    // Without NOT INDEXED, SQLite may walk the primary key, whose pages are scattered over the file.
    let selected: Vec<&str> = selection.used.iter().map(|&column| columns[column]).collect();
    let query = format!("SELECT {} FROM FILE NOT INDEXED", selected.join(", "));
    let mut statement = database.prepare(&query).map_err(failed)?;
    let mut rows = statement.query([]).map_err(failed)?;
    let mut cells = vec![Cell::default(); columns.len()];
    let mut row = 0_u64;
    let mut skipped = 0_u64;
    while let Some(values) = rows.next().map_err(failed)? {
        row += 1;
        for (position, &column) in selection.used.iter().enumerate() {
            cells[column].set(values.get_ref(position).map_err(failed)?);
            if HASH_COLUMNS.contains(&columns[column]) {
                cells[column].bytes.make_ascii_lowercase();
            }
        }
        let key = &cells[selection.key].bytes;
        if key.is_empty() {
            skipped += 1;
            continue;
        }
        selection.emit(context, sink, row, key, |column| cells[column].field())?;
        if row.is_multiple_of(PROGRESS_INTERVAL_ROWS) {
            (context.progress)(row.saturating_mul(bytes_per_row).min(file_bytes));
        }
    }
    if skipped > 0 {
        warn!(file = %file.display(), rows = skipped, column = context.key, "skipping rows whose key is empty");
    }
    Ok(())
}

/// Opens a database whose schema is not trusted. A view is a query that the file's author wrote, so it may neither
/// recurse nor call a function that NIST's view does not need.
fn open(path: &Path) -> rusqlite::Result<Connection> {
    let mut database =
        Connection::open_with_flags(path, OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX)?;
    database.set_db_config(DbConfig::SQLITE_DBCONFIG_DEFENSIVE, true)?;
    database.set_db_config(DbConfig::SQLITE_DBCONFIG_TRUSTED_SCHEMA, false)?;
    database.execute_batch("PRAGMA cell_size_check = ON")?;
    database.authorizer(Some(|request: AuthContext<'_>| match request.action {
        AuthAction::Select | AuthAction::Read { .. } => Authorization::Allow,
        AuthAction::Function { function_name: "upper" | "lower" } => Authorization::Allow,
        _ => Authorization::Deny,
    }))?;
    Ok(database)
}

/// Returns those of [`COLUMNS`] that `FILE` has, or none if it does not exist.
fn columns(database: &Connection) -> rusqlite::Result<Vec<&'static str>> {
    let find_table = "SELECT 1 FROM sqlite_schema WHERE upper(name) = 'FILE' AND type IN ('table', 'view')";
    if !database.prepare(find_table)?.exists([])? {
        return Ok(Vec::new());
    }
    // This reports a broken or forbidden view, which would otherwise seem to have no columns.
    database.prepare("SELECT * FROM FILE")?;
    let exists = |column: &&str| database.prepare(&format!("SELECT {column} FROM FILE")).is_ok();
    Ok(COLUMNS.into_iter().filter(exists).collect())
}

/// Estimates the number of rows for progress reports. Counting them would read the whole table.
fn estimate_rows(database: &Connection) -> Option<u64> {
    ["METADATA", "FILE"].into_iter().find_map(|table| {
        let query = format!("SELECT rowid FROM {table} ORDER BY rowid DESC LIMIT 1");
        let last: i64 = database.query_row(&query, [], |row| row.get(0)).ok()?;
        u64::try_from(last).ok()
    })
}

/// A value of the current row, as text. The buffer is reused for every row.
#[derive(Clone, Default)]
struct Cell {
    kind: Kind,
    bytes: Vec<u8>,
}

#[derive(Clone, Copy, Default)]
enum Kind {
    #[default]
    Null,
    Text,
    Number,
}

impl Cell {
    fn set(&mut self, value: ValueRef<'_>) {
        self.bytes.clear();
        // Writing to a vector cannot fail.
        self.kind = match value {
            ValueRef::Integer(number) => {
                let _ = write!(self.bytes, "{number}");
                Kind::Number
            }
            ValueRef::Real(number) if number.is_finite() => {
                let _ = write!(self.bytes, "{number}");
                Kind::Number
            }
            // File names come from decades of software, in any encoding.
            ValueRef::Text(text) | ValueRef::Blob(text) => {
                self.bytes.extend_from_slice(String::from_utf8_lossy(text).as_bytes());
                Kind::Text
            }
            ValueRef::Null | ValueRef::Real(_) => Kind::Null,
        };
    }

    fn field(&self) -> Field<'_> {
        match self.kind {
            Kind::Null => Field::Null,
            Kind::Text => Field::Text(&self.bytes),
            Kind::Number => Field::Number(&self.bytes),
        }
    }
}
