//! Detects the dialect of a CSV file from its first lines: separator, header, comments and padding.
//!
//! Threat intelligence feeds start with a banner of `#` comments, whose last line is often the header. They also put a
//! space after each comma. RFC 4180 treats such comments and spaces as data, so they are removed only from files that
//! clearly use them.

use std::io::{self, BufRead};

/// Maximum number of bytes at the start of a CSV file to search for the header.
const MAX_HEAD_BYTES: u64 = 1 << 20;
/// Number of non-comment lines to examine when detecting the CSV dialect.
const SAMPLE_LINES: usize = 20;
const SEPARATORS: [u8; 4] = *b",;\t|";
/// Lengths of MD5, SHA-1, SHA-256, SHA-384 and SHA-512 in hex digits.
const HASH_LENGTHS: [usize; 5] = [32, 40, 64, 96, 128];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Dialect {
    pub(super) separator: u8,
    /// Offset of the header's first column, or of the first row if there is no header.
    pub(super) start: usize,
    /// Whether the file has a header line. `false` for a plain list of hashes, one per line.
    pub(super) has_header: bool,
    /// Whether the file starts with comments. If so, later lines may be comments too.
    pub(super) has_comments: bool,
    /// Whether spaces before a field are padding rather than data.
    pub(super) is_padded: bool,
}

/// Reads the lines that [`Dialect::detect`] needs into `head`.
pub(super) fn read_head(text: impl BufRead, head: &mut Vec<u8>) -> io::Result<()> {
    let (mut text, mut lines) = (text.take(MAX_HEAD_BYTES), 0);
    while lines < SAMPLE_LINES {
        let start = head.len();
        if text.read_until(b'\n', head)? == 0 {
            break;
        }
        lines += usize::from(!matches!(head[start], b'#' | b'\r' | b'\n'));
    }
    Ok(())
}

impl Dialect {
    /// Detects the dialect from `head`, the start of a file. `key` and `values` are the column names that the user
    /// specified. The header is found by looking for the key column's name, first exactly and then in any case.
    pub(super) fn detect(head: &[u8], key: &str, values: &[&str]) -> Self {
        let lower_head = head.to_ascii_lowercase();
        let (mut lines, mut lower_lines) = (lines(head), lines(&lower_head));
        // Excel can declare the separator in the first line, as in `sep=;`.
        let declared = match lines.first().map(|line| line.text.trim_ascii_end()) {
            Some([b's', b'e', b'p', b'=', separator]) => Some([*separator]),
            _ => None,
        };
        lines.drain(..usize::from(declared.is_some()));
        lower_lines.drain(..usize::from(declared.is_some()));
        let lower_key = key.to_ascii_lowercase();
        let lower_values: Vec<_> = values.iter().map(|value| value.to_ascii_lowercase()).collect();
        let lower_values: Vec<_> = lower_values.iter().map(String::as_str).collect();
        let separators = declared.as_ref().map_or(&SEPARATORS[..], |separator| separator);
        let find = |find: &dyn Fn(u8) -> Option<Header>| separators.iter().find_map(|by| Some((*by, find(*by)?)));
        let found = find(&|separator| header_with_key(&lines, separator, key, values))
            .or_else(|| find(&|separator| header_with_key(&lower_lines, separator, &lower_key, &lower_values)))
            .or_else(|| find(&|separator| commented_header(&lines, separator)))
            .or_else(|| find(&|separator| header_below_title(&lower_lines, separator, &lower_key)));

        let first_row = lines.iter().position(|line| !line.is_comment()).unwrap_or(lines.len());
        let (separator, header) = found.unwrap_or((separators[0], Header::Plain(first_row)));
        let (index, line) = match header {
            Header::Plain(index) | Header::BelowTitle(index) => (index, lines.get(index).copied()),
            Header::Commented(index) => (index, Some(lines[index].uncommented())),
        };
        let has_header = found.is_some() || !line.is_some_and(|line| is_hash(line.text));
        let has_comments = !matches!(header, Header::Plain(0) | Header::BelowTitle(_)) || !has_header;
        Self {
            separator,
            start: line.map_or(head.len(), |line| line.start),
            has_header,
            has_comments,
            is_padded: has_comments || is_padded(&lines[index..], separator),
        }
    }
}

/// The line index of the CSV header, and whether that line is a comment.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Header {
    Plain(usize),
    Commented(usize),
    BelowTitle(usize),
}

#[derive(Clone, Copy)]
struct Line<'a> {
    start: usize,
    text: &'a [u8],
}

impl<'a> Line<'a> {
    fn is_comment(&self) -> bool {
        self.text.starts_with(b"#")
    }

    fn uncommented(self) -> Self {
        let marker = self.text.iter().take_while(|byte| matches!(byte, b'#' | b' ')).count();
        Self { start: self.start + marker, text: &self.text[marker..] }
    }

    /// Splits the line at separators outside quotes. Fields keep their quotes and spaces.
    fn fields(self, separator: u8) -> impl Iterator<Item = &'a [u8]> {
        let mut is_quoted = false;
        self.text.split(move |byte| {
            is_quoted ^= *byte == b'"';
            *byte == separator && !is_quoted
        })
    }

    fn width(self, separator: u8) -> usize {
        self.fields(separator).count()
    }

    fn column(self, separator: u8, name: &str) -> Option<usize> {
        self.fields(separator).position(|field| {
            let field = field.trim_ascii();
            let unquoted = field.strip_prefix(b"\"").and_then(|field| field.strip_suffix(b"\""));
            unquoted.unwrap_or(field).trim_ascii() == name.as_bytes()
        })
    }
}

/// Returns the lines that are not blank.
fn lines(head: &[u8]) -> Vec<Line<'_>> {
    let mut next = 0;
    let lines = head.split(|byte| matches!(byte, b'\r' | b'\n')).map(|text| {
        let start = next;
        next += text.len() + 1;
        Line { start, text }
    });
    lines.filter(|line| !line.text.trim_ascii().is_empty()).collect()
}

fn header_with_key(lines: &[Line<'_>], separator: u8, key: &str, values: &[&str]) -> Option<Header> {
    let first = *lines.first()?;
    let first_row = lines.iter().position(|line| !line.is_comment()).unwrap_or(lines.len());
    let row = lines.get(first_row);
    let key_in_row = row.and_then(|row| row.column(separator, key));
    let has_row_width = |line: Line<'_>| row.is_some_and(|row| row.width(separator) == line.width(separator));
    let has_key = |line: &Line<'_>| line.column(separator, key).is_some();
    let is_only_candidate =
        has_key(&first) && !lines[1..first_row.max(1)].iter().any(|line| has_key(&line.uncommented()));
    if key_in_row.is_none() && is_only_candidate && number_sign_is_part_of_name(first, separator, key, values) {
        return Some(Header::Plain(0));
    }
    let in_comment = (0..first_row).rev().find_map(|index| {
        let comment = lines[index].uncommented();
        Some((index, comment.column(separator, key).filter(|_| key_in_row.is_none() || has_row_width(comment))?))
    });
    match (in_comment, key_in_row) {
        // A data row can contain the key column's name, for example as the indicator type `url`. Therefore prefer the
        // commented header, unless both lines have the name in the same column.
        (Some((index, column)), _) if key_in_row != Some(column) => Some(Header::Commented(index)),
        (None, Some(_)) if first_row > 0 && lines[first_row - 1].uncommented().text.starts_with(b"\"") => {
            commented_header(lines, separator).or(Some(Header::Plain(first_row)))
        }
        (_, in_row) => in_row.map(|_| Header::Plain(first_row)),
    }
}

/// Finds a header below the title of a spreadsheet. Each line of a title has at most one cell with text, and the header
/// has several.
fn header_below_title(lines: &[Line<'_>], separator: u8, key: &str) -> Option<Header> {
    let cells = |line: &Line<'_>| line.fields(separator).filter(|it| !matches!(it.trim_ascii(), b"" | b"\"\"")).count();
    let index = lines.iter().position(|line| cells(line) > 1)?;
    lines[index].column(separator, key).map(|_| Header::BelowTitle(index))
}

/// Returns whether a leading `#` belongs to the name of the first column, as in `#`, `#id` and `# of files`.
fn number_sign_is_part_of_name(line: Line<'_>, separator: u8, key: &str, values: &[&str]) -> bool {
    let is_named = |line: Line<'_>| values.iter().chain([&key]).any(|name| line.column(separator, name) == Some(0));
    let name = line.uncommented().fields(separator).next().unwrap_or_default().trim_ascii();
    let is_one_word = !name.is_empty() && !name.contains(&b' ');
    let is_marker = name.starts_with(b"\"") || (line.text.starts_with(b"# ") && is_one_word);
    is_named(line) || !(is_marker || is_named(line.uncommented()))
}

/// Guesses which comment line is the header, so that an error message can list the file's columns. Picks the comment
/// directly above the first row, if it has as many columns as that row.
fn commented_header(lines: &[Line<'_>], separator: u8) -> Option<Header> {
    let first_row = lines.iter().position(|line| !line.is_comment())?;
    let (index, width) = (first_row.checked_sub(1)?, lines[first_row].width(separator));
    (width > 1 && lines[index].width(separator) == width).then_some(Header::Commented(index))
}

/// Returns whether the text is a hex digest, ignoring spaces and quotes around it.
pub fn is_hash(text: &[u8]) -> bool {
    let text = text.trim_ascii();
    let text = text.strip_prefix(b"\"").and_then(|text| text.strip_suffix(b"\"")).unwrap_or(text);
    HASH_LENGTHS.contains(&text.len()) && text.iter().all(u8::is_ascii_hexdigit)
}

/// Returns whether the file puts a space after each separator, as in `a, b, c`. `lines` starts with the header.
///
/// A space before just one unquoted value is treated as data.
fn is_padded(lines: &[Line<'_>], separator: u8) -> bool {
    let all_start_with = |line: &Line<'_>, prefix: &[u8]| {
        line.width(separator) > 1 && line.fields(separator).skip(1).all(|field| field.starts_with(prefix))
    };
    let Some((header, rows)) = lines.split_first() else { return false };
    let rows: Vec<_> = rows.iter().filter(|row| !row.is_comment()).collect();
    let separators: usize = rows.iter().map(|row| row.width(separator) - 1).sum();
    all_start_with(header, b" ")
        || rows.iter().any(|row| all_start_with(row, b" \""))
        || (separators > 1 && rows.iter().all(|row| all_start_with(row, b" ")))
}
