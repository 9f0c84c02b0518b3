//! Builds a [`FileFormat`] within its limits, and formats header fields. An absent field becomes an empty string.

use std::fmt::{Debug, Display, LowerHex};

use types::{FileFormat, FileProperty, FileTable, FileTrait};

/// Marks a value that was cut.
const ELLIPSIS: char = '…';

/// The properties and tables of an executable.
pub(super) struct Report {
    format: FileFormat,
    /// The room that is left for table cells.
    bytes_left: usize,
}

impl Report {
    pub(super) fn new(name: &str) -> Self {
        let format = FileFormat { name: Some(name.to_owned()), ..FileFormat::default() };
        Self { format, bytes_left: FileFormat::MAX_TABLES_BYTES }
    }

    /// Adds a property, unless its value is empty.
    pub(super) fn property(&mut self, name: &str, value: String) {
        if !value.is_empty() {
            self.format.properties.push(FileProperty { name: name.to_owned(), value: shorten(value) });
        }
    }

    /// Adds a value by which related files can be found, unless the report has it already.
    pub(super) fn add_trait(&mut self, file_trait: FileTrait) {
        if !self.format.traits.contains(&file_trait) {
            self.format.traits.push(file_trait);
        }
    }

    /// Adds a table, unless it has no rows. Rows beyond the limits are only counted.
    pub(super) fn table<const N: usize>(
        &mut self,
        name: &str,
        columns: [&str; N],
        rows: impl Iterator<Item = [String; N]>,
    ) {
        let columns = columns.into_iter().map(str::to_owned).collect();
        let mut table = FileTable { name: name.to_owned(), columns, rows: Vec::new(), total_rows: 0 };
        let mut has_room = true;
        for row in rows {
            table.total_rows += 1;
            let row = row.map(shorten);
            let bytes: usize = row.iter().map(String::len).sum();
            has_room &= table.rows.len() < FileFormat::MAX_ROWS && bytes <= self.bytes_left;
            if has_room {
                self.bytes_left -= bytes;
                table.rows.push(row.into());
            }
        }
        if table.total_rows > 0 {
            self.format.tables.push(table);
        }
    }

    pub(super) fn finish(self) -> FileFormat {
        self.format
    }
}

pub(super) fn shorten(value: String) -> String {
    if value.len() <= FileFormat::MAX_CELL_BYTES {
        return value;
    }
    let end = value.floor_char_boundary(FileFormat::MAX_CELL_BYTES - ELLIPSIS.len_utf8());
    format!("{}{ELLIPSIS}", &value[..end])
}

pub(super) fn text(value: Option<impl Display>) -> String {
    value.map(|value| value.to_string()).unwrap_or_default()
}

pub(super) fn hex(value: Option<impl LowerHex>) -> String {
    value.map(|value| format!("{value:#x}")).unwrap_or_default()
}

/// Formats a name that the file stores as bytes, without its padding.
pub(super) fn name(value: Option<&[u8]>) -> String {
    String::from_utf8_lossy(value.unwrap_or_default()).trim_end_matches('\0').to_owned()
}

/// Formats a constant by its name without `prefix`, or in hex if YARA-X has no name for it.
pub(super) fn constant(value: Option<impl Debug>, prefix: &str) -> String {
    let name = value.map(|value| format!("{value:?}")).unwrap_or_default();
    name.strip_prefix(prefix).map_or_else(|| hex(name.parse::<i32>().ok()), str::to_owned)
}

/// Formats seconds since the Unix epoch in RFC 3339.
pub(super) fn time(seconds: Option<i64>) -> String {
    text(seconds.and_then(|seconds| jiff::Timestamp::from_second(seconds).ok()))
}

/// Formats permissions like `r-x`, given the bits for reading, writing and executing.
pub(super) fn permissions(flags: Option<u32>, bits: [u32; 3]) -> String {
    let letter = |(bit, letter): (u32, char)| if flags.unwrap_or(0) & bit == 0 { '-' } else { letter };
    bits.into_iter().zip(['r', 'w', 'x']).map(letter).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cells_rows_and_tables_are_limited() {
        let mut report = Report::new("pe");
        for _ in 0..10 {
            report.table("Imports", ["Name"], (0..1500).map(|_| ["é".repeat(200)]));
        }
        report.table("Empty", ["Name"], std::iter::empty());
        let tables = report.finish().tables;
        assert_eq!(tables[0].rows[0], ["é".repeat(126) + "…"]);
        let rows: Vec<_> = tables.iter().map(|table| table.rows.len()).collect();
        assert_eq!(rows, [1000, 1000, 1000, 1000, 1000, 1000, 1000, 1000, 224, 0]);
        assert!(tables.iter().all(|table| table.total_rows == 1500));
    }
}
