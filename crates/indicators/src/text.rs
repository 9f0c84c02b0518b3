//! Divides a text into comments, headings, YARA rules, the rows of tables, and other lines.

use std::mem;

use types::HashKind;

use crate::{
    IndicatorRole, Placement, ReadError, Reading,
    collector::{Collector, Record},
    hint::{self, Hint},
    line::{self, Content, Section},
    table::{self, Table},
    wrap, yara,
};

/// Number of lines with hashes that make a text a list, even if most of its lines are sentences.
const ENOUGH_HASH_LINES: u64 = 10;

/// Reads a text whose lines end with line feeds.
pub(crate) fn read(text: &str, out: &mut Collector) -> Result<(), ReadError> {
    let first_table = Table::detect(text);
    let has_header = first_table.is_some();
    let mut parser = Parser { out, number: 1, first_table, state: State::default(), counts: Counts::default() };
    let mut rest = text;
    while !rest.is_empty() {
        let after = parser.step(rest)?;
        parser.number += rest[..rest.len() - after.len()].matches('\n').count() as u64;
        rest = after;
    }
    parser.set_table(None)?;
    let Counts { rows, lines, hash_lines, prose_lines, ambiguous_joins, first_ambiguous_join } = parser.counts;
    if let Some(first) = first_ambiguous_join {
        let others = if ambiguous_joins > 1 { format!(" and {} more", ambiguous_joins - 1) } else { String::new() };
        out.warn(format!(
            "line {first}{others} continued on the next line as one SHA-256; if the parts are separate values, put an \
             empty line between them"
        ));
    }
    let is_table = has_header || rows > lines;
    let is_prose = !is_table && hash_lines < prose_lines.min(ENOUGH_HASH_LINES);
    out.end_part(if is_table { Reading::TABLE } else { Reading::TEXT }, is_prose);
    Ok(())
}

struct Parser<'a, 'o> {
    out: &'o mut Collector,
    /// The number of the current line.
    number: u64,
    /// The table whose header comes before the first hash, and that header's line, until it is reached.
    first_table: Option<(u64, Table)>,
    state: State<'a>,
    counts: Counts,
}

/// The parser state that carries over from earlier lines.
#[derive(Default)]
struct State<'a> {
    table: Option<Table>,
    follows_row: bool,
    section: Section,
    /// The algorithm that the heading names.
    algorithm: Option<HashKind>,
    previous_line: &'a str,
}

#[derive(Default)]
struct Counts {
    rows: u64,
    lines: u64,
    hash_lines: u64,
    prose_lines: u64,
    ambiguous_joins: u64,
    first_ambiguous_join: Option<u64>,
}

impl<'a> Parser<'a, '_> {
    /// Reads the record at the start of `text`, and returns the text after it.
    fn step(&mut self, text: &'a str) -> Result<&'a str, ReadError> {
        if let Some(yara::Statement { items, name, rest }) = yara::statement(text) {
            if !items.is_empty() {
                self.out.check_unread(self.number, &items, || format!("rule {name} {{"));
                let record = Record { items, label: name.to_owned(), role: IndicatorRole::Listed };
                self.out.add(self.number, record, Placement::Declared)?;
            }
            return Ok(rest);
        }
        let (line, rest) = text.split_once('\n').unwrap_or((text, ""));
        let number = self.number;
        if let Some((header_line, table)) = self.first_table.take_if(|(header_line, _)| *header_line <= number) {
            self.set_table(Some(table))?;
            self.out.scope.begin();
            if header_line == number {
                return Ok(rest);
            }
        }
        if let Some(comment) = line::comment(line) {
            self.read_comment(comment)?;
        } else if line.trim().is_empty() {
            self.state.follows_row = false;
            self.out.scope.end_paragraph();
            if self.state.section.hint == Hint::OtherDigest {
                self.state.section = Section::default();
            }
        } else if line.contains(char::is_alphanumeric) {
            return match self.read_row(text, line)? {
                Some(rest) => Ok(rest),
                None => self.read_wrapped_line(line, rest),
            };
        }
        Ok(rest)
    }

    fn read_comment(&mut self, comment: &str) -> Result<(), ReadError> {
        let (mut record, _) = line::read(comment, &Section::default());
        // Markdown's headings look like comments. A list's comments may name digests that it does not contain.
        if record.items.is_empty() {
            let title = Some(line::trim(comment)).filter(|title| line::is_name(title)).unwrap_or_default();
            self.out.scope.add_heading(line::trim(comment));
            self.out.scope.add_closing(title);
            let hint = Some(Hint::of(title)).filter(|hint| *hint != Hint::OtherDigest).unwrap_or_default();
            (self.state.section, self.state.algorithm) = (Section { title: title.to_owned(), hint }, None);
        }
        for item in &mut record.items {
            item.demote_hash(IndicatorRole::Mentioned);
            item.demote_text();
        }
        record.items.retain(|item| !item.is_wrong_length());
        self.out.add_uncounted(self.number, record, Placement::Prose)
    }

    /// Reads a row of the current table, and returns the text after it. Returns `None` if `line` does not start one.
    fn read_row(&mut self, text: &'a str, line: &str) -> Result<Option<&'a str>, ReadError> {
        let Some(table) = &mut self.state.table else { return Ok(None) };
        let (cells, rest) = table::split_row(text, table.delimiter);
        // Cells that span lines are always taken, because splitting them again would take quadratic time.
        let spans_lines = text.len() - rest.len() > line.len() + 1;
        if !spans_lines && !table.layout.fits(cells.len(), self.state.follows_row) {
            return Ok(None);
        }
        let record = table.layout.read(&cells);
        let placement = if self.out.scope.is_sentence_with_commas(line) {
            self.out.scope.add_line(line, false)
        } else {
            self.out.scope.add_cells(&cells, !record.items.is_empty());
            table.layout.placement(self.out.scope.placement())
        };
        if record.items.is_empty() {
            if !self.start_table(line, rest)? {
                self.out.add_empty(self.number, line);
            }
        } else {
            self.counts.hash_lines += u64::from(record.items.iter().any(|item| item.listed_hash().is_some()));
            self.out.check_unread(self.number, &record.items, || line.to_owned());
            self.out.add(self.number, record, placement)?;
        }
        self.counts.rows += 1;
        self.state.follows_row = true;
        Ok(Some(rest))
    }

    fn read_wrapped_line(&mut self, line: &'a str, rest: &'a str) -> Result<&'a str, ReadError> {
        let State { previous_line, algorithm, .. } = self.state;
        let Some(joined) = wrap::join(previous_line, line, rest, algorithm) else {
            // An unwrapped line ends the hashes that a heading announced as SHA-256, so that later MD5s stay apart.
            self.state.algorithm = algorithm.filter(|it| *it != HashKind::Sha256);
            self.state.previous_line = line;
            self.read_line(line, rest)?;
            return Ok(rest);
        };
        if joined.is_ambiguous {
            self.counts.ambiguous_joins += 1;
            self.counts.first_ambiguous_join.get_or_insert(self.number);
        }
        self.state.previous_line = "";
        self.read_line(&joined.line, joined.rest)?;
        Ok(joined.rest)
    }

    fn read_line(&mut self, line: &str, rest: &str) -> Result<(), ReadError> {
        self.state.follows_row = false;
        if line::is_tool_text(line) {
            return Ok(());
        }
        let (record, content) = line::read(line, &self.state.section);
        let placement = self.out.scope.add_line(line, line::is_row(line, &record.items));
        if !record.items.is_empty() {
            let is_declared = line::is_network_row(line, &self.state.section, &record.items);
            self.out.check_unread(self.number, &record.items, || line.to_owned());
            self.out.add(self.number, record, if is_declared { Placement::Declared } else { placement })?;
        } else if self.start_table(line, rest)? {
            return Ok(());
        } else if self.start_section(line) || self.first_table.is_some() {
            self.out.check_unread(self.number, &[], || line.to_owned());
            return Ok(());
        } else {
            self.out.add_empty(self.number, line);
        }
        self.counts.lines += 1;
        self.counts.hash_lines += u64::from(content == Content::Hash);
        self.counts.prose_lines += u64::from(content == Content::Prose);
        Ok(())
    }

    /// Starts a table if `line` is a header that fits the next line.
    fn start_table(&mut self, line: &str, rest: &str) -> Result<bool, ReadError> {
        let Some(table) = Table::from_later_header(line, rest, self.state.follows_row) else { return Ok(false) };
        if table.layout.is_header(true) {
            self.out.scope.add_cells(&table::split_row(line, table.delimiter).0, false);
        }
        self.set_table(Some(table))?;
        Ok(true)
    }

    /// Ends the current table, and starts the next one.
    fn set_table(&mut self, next: Option<Table>) -> Result<(), ReadError> {
        self.state.follows_row = true;
        mem::replace(&mut self.state.table, next).map_or(Ok(()), |table| table.layout.finish(self.out))
    }

    /// Ends the section at a line without indicators. Returns whether the line is a heading that names a kind of them.
    fn start_section(&mut self, line: &str) -> bool {
        let title = Some(line::trim(line)).filter(|title| line::is_name(title)).unwrap_or_default();
        let hint = Hint::of(title);
        self.out.scope.add_closing(title);
        self.state.section = Section { title: title.to_owned(), hint };
        self.state.algorithm = hint::algorithm(title);
        hint.names_indicators() || hint::hash_rank(line).is_some()
    }
}
