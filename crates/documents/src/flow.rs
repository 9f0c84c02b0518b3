//! Builds text and tables from the paragraphs and cells of a web page or an Office document.

use std::{collections::BTreeMap, mem};

use crate::hex;

/// Maximum number of columns that a cell can span, and in which cells can span rows.
const MAX_SPANNED_COLUMNS: usize = 64;
/// Maximum length of a cell that is repeated in the rows that it spans.
const MAX_REPEATED_BYTES: usize = 200;
/// A table with a longer cell only lays out the page.
const MAX_DATA_CELL_BYTES: usize = 2000;

pub(crate) enum Block {
    Text(String),
    Table(Vec<Vec<String>>),
}

#[derive(Default)]
pub(crate) struct Flow {
    blocks: Vec<Block>,
    /// The text of the open cell, or the text since the last block.
    text: String,
    /// The innermost table. A table that contains another only lays out the page, and is treated as text.
    table: Option<Table>,
}

#[derive(Default)]
struct Table {
    rows: Vec<Vec<String>>,
    /// The spans of the open cell.
    cell: Option<Span>,
    /// The cells that span rows, by column: the number of their last row, and their text.
    spanning: BTreeMap<usize, (usize, String)>,
}

/// The number of columns and rows that a cell covers.
#[derive(Clone, Copy)]
pub(crate) struct Span {
    pub(crate) columns: usize,
    pub(crate) rows: usize,
}

impl Flow {
    /// Appends the text of an element as it is.
    pub(crate) fn push(&mut self, text: &str) {
        // Style sheets separate labels from values, but elements also divide a hash so that it can wrap.
        let (before, after) = (hex::last_word(&self.text), hex::first_word(text));
        let is_label = |word: &str| !word.is_empty() && !hex::is_hex(word);
        if (hex::is_hash(before) && is_label(after)) || (is_label(before) && hex::is_hash(after)) {
            self.text.push(' ');
        }
        self.text.push_str(text);
    }

    /// Appends a space, unless the text ends with white space.
    pub(crate) fn space(&mut self) {
        if self.text.ends_with(|last: char| !last.is_whitespace()) {
            self.text.push(' ');
        }
    }

    /// Ends the line, unless it is empty.
    pub(crate) fn end_line(&mut self) {
        if self.text.ends_with(|last: char| last != '\n') {
            self.text.push('\n');
        }
    }

    pub(crate) fn start_table(&mut self) {
        if let Some(rows) = self.take_table() {
            self.text = to_text(&rows);
        }
        self.end_text();
        self.table = Some(Table::default());
    }

    pub(crate) fn start_row(&mut self) {
        self.end_cell();
        if let Some(table) = &mut self.table {
            table.rows.push(Vec::new());
        }
    }

    pub(crate) fn start_cell(&mut self, span: Span) {
        self.end_cell();
        if let Some(table) = &mut self.table {
            table.cell = Some(span);
        }
    }

    pub(crate) fn end_cell(&mut self) {
        let Some(table) = &mut self.table else { return self.end_line() };
        match table.cell.take() {
            Some(span) => table.add(mem::take(&mut self.text).trim(), span),
            None => self.end_text(),
        }
    }

    pub(crate) fn end_table(&mut self) {
        let Some(rows) = self.take_table() else { return };
        let is_code_or_page = |cell: &String| cell.len() > MAX_DATA_CELL_BYTES || cell.contains("condition:");
        let is_data = rows.len() > 1
            && rows.iter().flatten().any(|cell| !cell.is_empty())
            && !rows.iter().flatten().any(is_code_or_page);
        if is_data {
            self.blocks.push(Block::Table(rows));
        } else {
            self.text = to_text(&rows);
        }
    }

    pub(crate) fn finish(mut self) -> Vec<Block> {
        self.end_table();
        self.end_text();
        self.blocks
    }

    fn take_table(&mut self) -> Option<Vec<Vec<String>>> {
        self.end_cell();
        self.table.take().map(|table| table.rows)
    }

    fn end_text(&mut self) {
        let text = mem::take(&mut self.text);
        if !text.trim().is_empty() {
            self.blocks.push(Block::Text(text));
        }
    }
}

impl Table {
    fn add(&mut self, text: &str, span: Span) {
        if self.rows.is_empty() {
            self.rows.push(Vec::new());
        }
        let number = self.rows.len();
        self.repeat_spanning_cells();
        let row = &mut self.rows[number - 1];
        if span.rows > 1 && row.len() < MAX_SPANNED_COLUMNS {
            let repeated = if text.len() <= MAX_REPEATED_BYTES { text } else { "" };
            self.spanning.insert(row.len(), (number.saturating_add(span.rows - 1), repeated.to_owned()));
        }
        row.push(text.to_owned());
        row.resize(row.len() + span.columns.clamp(1, MAX_SPANNED_COLUMNS) - 1, String::new());
        self.repeat_spanning_cells();
    }

    /// Appends the cells of earlier rows that cover the next columns of the last row.
    fn repeat_spanning_cells(&mut self) {
        let number = self.rows.len();
        let row = &mut self.rows[number - 1];
        while let Some((_, text)) = self.spanning.get(&row.len()).filter(|(last, _)| *last >= number) {
            row.push(text.clone());
        }
    }
}

fn to_text(rows: &[Vec<String>]) -> String {
    rows.iter().map(|row| row.join("\t") + "\n").collect()
}
