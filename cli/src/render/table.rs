//! Borderless text tables. Columns of severities and states have color, and are recognized by their titles.

use std::fmt;

use anyhow::Result;
use unicode_width::UnicodeWidthStr as _;

use super::{Out, Styled, Tone, one_line};

/// Maximum number of rows per page. A page also ends at `PAGE_BYTES`.
const PAGE_ROWS: usize = 1_000;
const PAGE_BYTES: usize = 1 << 20;
/// Maximum column width that the next page of rows inherits. Without this limit, one huge cell would widen all later
/// rows.
const MAX_CARRIED_WIDTH: usize = 512;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Align {
    Left,
    Right,
}

/// The kind of values in a column, which decides their color.
#[derive(Clone, Copy, Debug)]
enum Content {
    Severities,
    States,
    Other,
}

impl Content {
    fn of_title(title: &str) -> Self {
        match title.to_lowercase().as_str() {
            "severity" => Self::Severities,
            "answer" | "result" | "role" | "state" | "status" | "verdict" => Self::States,
            _ => Self::Other,
        }
    }

    fn tone(self, cell: &str) -> Option<Tone> {
        match self {
            Self::Severities => Tone::of_severity(cell),
            Self::States => Tone::of_state(cell),
            Self::Other => None,
        }
    }
}

/// A table that is printed whole with [`Out::styled`], or page by page in bounded memory with
/// [`Table::print_full_page`]. `Display` formats it without color.
#[derive(Debug)]
pub struct Table {
    aligns: Vec<Align>,
    contents: Vec<Content>,
    /// Column widths in terminal cells.
    widths: Vec<usize>,
    /// The rows that are not printed yet, including the header.
    rows: Vec<Vec<String>>,
    bytes: usize,
}

impl Table {
    /// Creates a table from its columns' titles and alignments, from left to right.
    pub fn new(columns: &[(&str, Align)]) -> Self {
        let aligns = columns.iter().map(|(_, align)| *align).collect();
        let contents = columns.iter().map(|(title, _)| Content::of_title(title)).collect();
        let widths = vec![1; columns.len()];
        let mut table = Self { aligns, contents, widths, rows: Vec::new(), bytes: 0 };
        table.cells(&columns.iter().map(|(title, _)| title.to_uppercase()).collect::<Vec<_>>());
        table
    }

    /// Adds a row with one cell per column.
    pub fn row<const N: usize>(&mut self, cells: [String; N]) {
        self.cells(&cells);
    }

    /// Adds a row to a table whose number of columns is known only at run time.
    pub fn cells(&mut self, cells: &[String]) {
        assert_eq!(cells.len(), self.aligns.len(), "a row must have one cell per column");
        // A line break in a cell would start another row.
        let row: Vec<String> = cells.iter().map(|cell| one_line(cell)).collect();
        for (width, cell) in self.widths.iter_mut().zip(&row) {
            *width = cell.width().max(*width);
            self.bytes += cell.len();
        }
        self.rows.push(row);
    }

    /// Changes the alignment of a column in the rows that are not printed yet.
    pub fn align(&mut self, column: usize, align: Align) {
        self.aligns[column] = align;
    }

    /// Prints the pending rows if they fill a page. Later pages have no header, and their columns may be wider.
    pub fn print_full_page(&mut self, out: &mut Out) -> Result<()> {
        if self.is_page_full() { self.print_pending(out) } else { Ok(()) }
    }

    /// Prints the rows that are not printed yet.
    pub fn print_pending(&mut self, out: &mut Out) -> Result<()> {
        self.lines().try_for_each(|line| out.styled(line))?;
        self.start_page();
        Ok(())
    }

    fn is_page_full(&self) -> bool {
        self.rows.len() > PAGE_ROWS || self.bytes >= PAGE_BYTES
    }

    fn start_page(&mut self) {
        self.rows.clear();
        self.bytes = 0;
        self.widths.iter_mut().for_each(|width| *width = MAX_CARRIED_WIDTH.min(*width));
    }

    fn lines(&self) -> impl Iterator<Item = Styled> {
        self.rows.iter().map(|row| self.line(row))
    }

    fn line(&self, row: &[String]) -> Styled {
        let mut line = Styled::default();
        for (column, cell) in row.iter().enumerate() {
            let padding = " ".repeat(self.widths[column] - cell.width());
            let (before, after) = match self.aligns[column] {
                Align::Left => ("", padding.as_str()),
                Align::Right => (padding.as_str(), ""),
            };
            line.push_str(before);
            match self.contents[column].tone(cell) {
                Some(tone) => line.push(Styled::new(cell, tone)),
                None => line.push_str(cell),
            }
            line.push_str(after);
            line.push_str("  ");
        }
        line.truncate_white_space();
        line
    }

    fn text(&self) -> Styled {
        self.lines().reduce(|text, line| text.then("\n").then(line)).unwrap_or_default()
    }
}

impl From<Table> for Styled {
    fn from(table: Table) -> Self {
        table.text()
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table() -> Table {
        Table::new(&[("name", Align::Left), ("files", Align::Right)])
    }

    #[test]
    fn aligns_columns_without_trailing_spaces() {
        let mut table = table();
        table.row(["programs".to_owned(), "1,234".to_owned()]);
        table.row(["x".to_owned(), "5".to_owned()]);
        table.row(["漢字\n".to_owned(), String::new()]);
        table.row(["漢字".to_owned(), "6".to_owned()]);
        assert_eq!(table.to_string(), "NAME      FILES\nprograms  1,234\nx             5\n漢字\\n\n漢字          6");
    }

    #[test]
    fn color_does_not_change_widths() {
        let mut table = Table::new(&[("severity", Align::Left), ("name", Align::Left), ("state", Align::Left)]);
        table.row(["high", "failing", "ok "].map(str::to_owned));
        table.row(["-", "\x1b[1m", ""].map(str::to_owned));
        let table = Styled::from(table);
        assert_eq!(table.render(false), "SEVERITY  NAME     STATE\nhigh      failing  ok\n-         \\x1b[1m");
        assert_eq!(
            table.render(true),
            "SEVERITY  NAME     STATE\n\x1b[31mhigh\x1b[0m      failing  \x1b[32mok\x1b[0m\n-         \\x1b[1m"
        );
    }

    #[test]
    fn page_is_bounded_by_rows_and_keeps_widths() {
        let mut table = table();
        for _ in 0..PAGE_ROWS {
            assert!(!table.is_page_full());
            table.row(["programs".to_owned(), "1".to_owned()]);
        }
        assert!(table.is_page_full());
        table.start_page();
        table.row(["x".to_owned(), "5".to_owned()]);
        assert_eq!(table.to_string(), "x             5");
    }

    #[test]
    fn huge_cell_ends_its_page_and_does_not_pad_the_next() {
        let mut table = table();
        table.row(["x".repeat(PAGE_BYTES), "1".to_owned()]);
        assert!(table.is_page_full());
        table.start_page();
        table.row(["x".to_owned(), "5".to_owned()]);
        assert_eq!(table.to_string().len(), MAX_CARRIED_WIDTH + "  FILES".len());
    }
}
