//! Converts the hashes that [`indicators`] finds in a list to YARA rules.
//!
//! A list is recognised by its content. A rule's name is part of its findings' IDs, so the same list must keep giving
//! the same names.

mod fragments;
mod listed;
mod skipped;

use std::{
    borrow::Cow,
    collections::{BTreeMap, HashSet},
    fmt::Write as _,
};

use indicators::{Indicator, IndicatorRole, Limits, ReadError, Reading};
use types::FileHash;

use crate::{
    Problem, Severity,
    lexer::{Kind, Lexer},
};
pub use fragments::HashFragments;
use skipped::Tally;
pub use skipped::{SkipReason, SkippedLines};

/// Maximum number of distinct hashes in a list. Their rules take at most 58 MB and 400,000 ranges, so they stay within
/// the limits for a ruleset's size and for splitting it.
pub const MAX_LIST_HASHES: usize = 200_000;
/// Maximum length of a description, with its escapes.
const MAX_DESCRIPTION_BYTES: usize = 80;

/// A list of MD5, SHA-1 and SHA-256 hashes of files.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct HashList {
    /// Each hash with its description, which is escaped for a YARA string and may be empty.
    pub hashes: BTreeMap<FileHash, String>,
    pub skipped: BTreeMap<SkipReason, SkippedLines>,
    /// Other problems.
    pub warnings: Vec<String>,
    pub is_json: bool,
    pub fragments: HashFragments,
}

/// The reason why a file with hashes cannot be used.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum HashListError {
    #[error(
        "it has more than {MAX_LIST_HASHES} hashes; build a dataset from it with `dragnet dataset build`, and declare \
         that with `dragnet corpus set CORPUS --dataset NAME:bad`"
    )]
    TooManyHashes,
    #[error("it has a header but no rows; check that the export is complete")]
    NoRows,
    #[error("it has only comments; add hashes or rules, or check that the export is complete")]
    OnlyComments,
    #[error("line {line} has {reason}, and no line has a usable MD5, SHA-1 or SHA-256; export one of those hashes")]
    NoHashes { line: u64, reason: SkipReason },
    #[error("it has {0}, and no usable MD5, SHA-1 or SHA-256; export one of those hashes")]
    NoHashValues(SkipReason),
    #[error("it has no MD5, SHA-1 or SHA-256; check that the export is complete")]
    Empty,
    #[error("most lines are neither hashes nor YARA rules; keep only the lines with hashes")]
    MostlyText,
    #[error(
        "it is XML, HTML or invalid JSON; export the list as CSV or plain text, or use the address of the raw file"
    )]
    Markup,
    #[error("{0}")]
    Unreadable(ReadError),
}

impl HashList {
    /// The limits for reading a list. Rows of 1 KiB reach the limit on hashes first.
    pub const LIMITS: Limits = Limits { bytes: 256 << 20, hashes: MAX_LIST_HASHES, ..Limits::DEFAULT };

    /// Parses a list in UTF-8, UTF-16 or a legacy encoding.
    ///
    /// Returns `None` for YARA rules, even invalid ones, and for other files that have nothing like a hash.
    pub fn parse(bytes: &[u8]) -> Result<Option<Self>, HashListError> {
        // Strict validation is several times as fast as a lossy conversion.
        let as_utf8 = || str::from_utf8(bytes).map_or_else(|_| String::from_utf8_lossy(bytes), Cow::Borrowed);
        let text = types::text::from_utf16(bytes).map_or_else(as_utf8, Cow::Owned);
        // This test only saves time, because most files are rules.
        if starts_like_rules(&text) {
            return Ok(None);
        }
        let text = indicators::normalize(&text);
        if Lexer::new(&text).next().is_none() || starts_like_rules(&text) {
            return Ok(None);
        }
        let reading = match indicators::read(text.as_bytes(), Self::LIMITS) {
            Ok(reading) => reading,
            Err(ReadError::NotText { .. }) => return Ok(None),
            Err(ReadError::TooManyHashes { .. }) => return Err(HashListError::TooManyHashes),
            Err(error) => return Err(HashListError::Unreadable(error)),
        };
        let list = Self::from_reading(&reading);
        let is_json = ![Reading::TEXT, Reading::TABLE].contains(&reading.format.as_str());
        // A cell of a table or a JSON string may hold a rule.
        if (list.is_err() || reading.format == Reading::TEXT) && !is_json && has_rule_section(&text) {
            return Ok(None);
        }
        if is_markup(&text) && !is_json {
            let has_hash = reading.indicators.iter().any(|indicator| indicator.kind.is_hash());
            return if has_hash { Err(HashListError::Markup) } else { Ok(None) };
        }
        match list {
            _ if reading.format == Reading::TEXT && reading.records == 0 && text.trim_start().starts_with('#') => {
                Err(HashListError::OnlyComments)
            }
            // A web page or an error message with a stray hash must not become a list.
            Ok(_) if reading.is_prose => Err(HashListError::MostlyText),
            Ok(list) if list.skipped.is_empty() && list.warnings.is_empty() => Ok(Some(Self { is_json, ..list })),
            Ok(list) => Ok(Some(Self { is_json, fragments: HashFragments::of(&text, &reading), ..list })),
            Err(HashListError::Empty) if reading.format == Reading::TABLE => Err(HashListError::NoRows),
            Err(HashListError::Empty) => Ok(None),
            Err(HashListError::NoHashes { reason, .. }) if reading.is_prose && reason >= SkipReason::InUrl => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Returns whether `bytes` is a [plain list](indicators::is_plain_list), and neither markup nor rules.
    pub fn is_plain(bytes: &[u8]) -> bool {
        let text = types::text::from_utf16(bytes).map_or_else(|| String::from_utf8_lossy(bytes), Cow::Owned);
        let text = indicators::normalize(&text);
        !starts_like_rules(&text) && !is_markup(&text) && indicators::is_plain_list(&text) && !has_rule_section(&text)
    }

    /// Takes the hashes that a reading lists in their own right. Fails if it has none, or too many.
    ///
    /// In a list of links to samples, it takes the hashes in the links instead.
    pub fn from_reading(reading: &Reading) -> Result<Self, HashListError> {
        let hashes = || reading.indicators.iter().filter(|indicator| indicator.kind.is_hash());
        let embedded = hashes().filter(|hash| hash.role == IndicatorRole::Embedded).count() as u64;
        let is_of_links = !hashes().any(|hash| hash.role.is_listed()) && 2 * embedded > reading.records;
        let is_used = |hash: &Indicator| hash.role.is_listed() || (is_of_links && hash.role == IndicatorRole::Embedded);
        let hash_lines: HashSet<_> = hashes().filter(|hash| hash.line != 0).map(|hash| hash.line).collect();
        let (mut list, mut tallies) = (Self::default(), skipped::tallies(&reading.skipped));
        let mut informational = Tally::default();
        for indicator in &reading.indicators {
            let reason = match (indicator.hash(), indicator.role) {
                // These hashes come from failed downloads, and would match every empty file.
                (Some(hash), _) if is_used(indicator) && hash.is_of_empty_file() => SkipReason::EmptyFile,
                (Some(hash), role) if is_used(indicator) => {
                    list.hashes.insert(hash, escape(&indicator.label));
                    if role == IndicatorRole::Informational {
                        informational.add(indicator.line);
                    }
                    continue;
                }
                (Some(_), IndicatorRole::Allowed | IndicatorRole::Revoked) => SkipReason::Allowed,
                (Some(_), IndicatorRole::Embedded) => SkipReason::InUrl,
                (Some(_), IndicatorRole::Mentioned) => SkipReason::InDescription,
                // A value beside a hash, such as a file's name, describes it.
                (None, role) if role.is_listed() && !hash_lines.contains(&indicator.line) => SkipReason::OtherIndicator,
                (Some(_) | None, _) => continue,
            };
            tallies.entry(reason).or_default().add(indicator.line);
        }
        list.skipped = tallies.into_iter().map(|(reason, tally)| (reason, tally.finish())).collect();
        list.warnings.clone_from(&reading.warnings);
        list.warnings.extend(Some(informational.finish()).filter(|lines| lines.count > 0).map(|lines| {
            format!("hashes whose to_ids is false are hunted too ({lines}); to avoid that, filter when you export")
        }));
        list.validate()
    }

    fn validate(self) -> Result<Self, HashListError> {
        match (self.hashes.len(), self.skipped.first_key_value()) {
            (1..=MAX_LIST_HASHES, _) => Ok(self),
            (0, None) => Err(HashListError::Empty),
            (0, Some((&reason, lines))) => Err(match lines.first.first() {
                Some(&line) => HashListError::NoHashes { line, reason },
                None => HashListError::NoHashValues(reason),
            }),
            _ => Err(HashListError::TooManyHashes),
        }
    }

    /// Returns a YARA source with one rule per hash, named like `md5_HEX`.
    ///
    /// A rule depends only on its hash and description, so an update of the list scans only for the new hashes.
    pub fn to_rules(&self) -> String {
        let count = self.hashes.len();
        let noun = if count == 1 { "hash" } else { "hashes" };
        let mut text = format!("// Generated from a list of {count} {noun}.\nimport \"hash\"\n");
        for (hash, description) in &self.hashes {
            let kind = hash.kind().name();
            let meta = if description.is_empty() { String::new() } else { format!("description = \"{description}\" ") };
            // A destination with a minimum severity would skip a rule that has none.
            let meta = format!("meta: severity = \"high\" {meta}");
            writeln!(text, "rule {kind}_{hash} {{ {meta}condition: hash.{kind}(0, filesize) == \"{hash}\" }}")
                .expect("writing to a String cannot fail");
        }
        text
    }

    /// Returns a warning about the skipped lines and the other problems of the list in `file`, if there are any.
    pub fn warning(&self, file: &str) -> Option<Problem> {
        let start = if self.skipped.is_empty() {
            format!("in the hash list {file},")
        } else {
            format!("parts of the hash list {file} are skipped:")
        };
        let skipped = self.skipped.iter().map(|(reason, lines)| format!("{lines} ({reason})"));
        let parts: Vec<_> = skipped.chain(self.warnings.iter().cloned()).collect();
        (!parts.is_empty()).then(|| Problem::for_file(file, Severity::Warning, format!("{start} {}", parts.join("; "))))
    }
}

/// Returns whether `text` starts with a YARA statement or a pattern. A header such as `rule,sha256` does not count.
fn starts_like_rules(text: &str) -> bool {
    const KEYWORDS: [&str; 5] = ["rule", "private", "global", "import", "include"];
    let mut lexemes = Lexer::new(text);
    let first = lexemes.next().map_or("", |lexeme| &text[lexeme.range]);
    match lexemes.next().map(|second| second.kind) {
        Some(Kind::Punct(punctuation)) => first.starts_with('$') && punctuation == b'=',
        Some(Kind::Word | Kind::Quoted | Kind::Other) | None => KEYWORDS.contains(&first),
    }
}

/// Returns whether `text` has a section of a rule, as rules do that follow a stray line or have lost their start.
fn has_rule_section(text: &str) -> bool {
    const SECTIONS: [&str; 3] = ["meta", "strings", "condition"];
    let has_colon = |after: &str| after.trim_start().starts_with(':');
    let is_section = |part: &str| SECTIONS.iter().any(|it| part.trim_start().strip_prefix(it).is_some_and(has_colon));
    let body = text.split_once('{').map_or("", |(_, body)| body);
    text.split(['{', '\n']).any(is_section) || body.split("condition").skip(1).any(has_colon)
}

fn is_markup(text: &str) -> bool {
    let text = text.trim_start();
    let is_array_of_objects = text.strip_prefix('[').is_some_and(|items| items.trim_start().starts_with('{'));
    text.starts_with(['{', '<']) || is_array_of_objects
}

/// Converts a label to the content of a YARA string, of at most [`MAX_DESCRIPTION_BYTES`].
fn escape(text: &str) -> String {
    let mut escaped = String::new();
    for character in text.chars() {
        let before = escaped.len();
        match character {
            '"' | '\\' => escaped.extend(['\\', character]),
            // `unsafe_syntax` rejects an unclosed comment after the word `import`, even in a string.
            '*' if escaped.ends_with('/') => escaped.push_str("\\x2a"),
            _ if character.is_control() => escaped.push(' '),
            _ => escaped.push(character),
        }
        if escaped.len() > MAX_DESCRIPTION_BYTES {
            escaped.truncate(before);
            break;
        }
    }
    escaped.truncate(escaped.trim_end().len());
    escaped
}
