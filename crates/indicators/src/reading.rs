//! The result of reading: the indicators, and an account of everything else.

use std::{collections::BTreeMap, fmt};

use serde::{Deserialize, Serialize};
use types::FileHash;
use utoipa::ToSchema;

use crate::{Indicator, IndicatorKind, IndicatorRole};

/// Maximum number of examples of each kind of value that is skipped or left out.
pub(crate) const MAX_EXAMPLES: usize = 5;

/// The indicators in a list or a report.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Reading {
    /// The format for display, such as `text`, `table`, `JSON`, `STIX 2` or `MISP JSON`.
    pub format: String,
    /// Number of lines, rows and JSON values that were read, without comments and headings.
    pub records: u64,
    /// Whether the input is plain text with more sentences than lines with hashes, and fewer than 10 of those.
    pub is_prose: bool,
    /// Whether any line is a sentence of 8 or more words.
    #[serde(default)]
    pub has_prose: bool,
    /// The distinct indicators, in the order of the input.
    pub indicators: Vec<Indicator>,
    /// One entry for each reason that occurred.
    pub skipped: Vec<SkippedValues>,
    /// Problems that may have hidden or changed indicators.
    pub warnings: Vec<String>,
    /// The first 100 lines that look like an indicator, but have no value.
    #[serde(default)]
    pub unread: Vec<SkippedExample>,
    /// Number of all such lines.
    #[serde(default)]
    pub unread_count: u64,
    /// The names of the YARA rules in which quotes, dashes or line breaks were repaired.
    #[serde(default)]
    pub repaired_rules: Vec<String>,
}

/// The values that are skipped for one reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SkippedValues {
    pub reason: SkippedReason,
    pub count: u64,
    /// The first 5.
    pub examples: Vec<SkippedExample>,
}

/// A value that is skipped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SkippedExample {
    /// The line or row, starting at 1. It is 0 in JSON.
    pub line: u64,
    /// The first 200 bytes, on one line.
    pub text: String,
}

/// The reason why a value is not an indicator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum SkippedReason {
    /// A long hexadecimal word without 32, 40 or 64 digits, such as a SHA-512 or a truncated hash.
    WrongLength,
    /// A value that is named as something other than the hash of a file, such as an imphash or a thumbprint.
    OtherDigest,
    /// An indicator of another type, such as an e-mail address, a network range or a mutex.
    Unsupported,
    /// A YARA rule that lacks its condition or its end.
    IncompleteRule,
    /// A line or row without any indicator. Most lines of a report are.
    NoIndicator,
}

/// The values of one kind that a look-up by hash does not use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LeftOut {
    /// An `IndicatorKind`, a `SkippedReason`, `allowed` or `revoked`.
    pub kind: String,
    pub count: u64,
    /// The count and the kind, such as `3 domains`.
    pub description: String,
    /// The first 5. They are untrusted text.
    pub examples: Vec<String>,
}

impl Reading {
    /// The [`Self::format`] of lines without a header.
    pub const TEXT: &str = "text";
    /// The [`Self::format`] of rows and columns.
    pub const TABLE: &str = "table";

    /// Returns the hashes to look up: all but those that are allowed or revoked.
    pub fn hashes(&self) -> Vec<FileHash> {
        self.indicators.iter().filter(|it| !it.role.is_excluded()).filter_map(Indicator::hash).collect()
    }

    /// Returns everything that [`Self::hashes`] leaves out, except for the lines of a text that have no indicator.
    pub fn left_out(&self) -> Vec<LeftOut> {
        let mut groups: BTreeMap<_, (u64, Vec<String>)> = BTreeMap::new();
        for Indicator { kind, value, label, role, .. } in &self.indicators {
            let group = match role {
                IndicatorRole::Allowed => (None, "allowed", "allowed indicator"),
                IndicatorRole::Revoked => (None, "revoked", "revoked indicator"),
                _ if kind.is_hash() || *role == IndicatorRole::Embedded => continue,
                _ => (Some(*kind), kind.name(), kind.noun()),
            };
            let (count, examples) = groups.entry(group).or_default();
            *count += 1;
            if examples.len() < MAX_EXAMPLES {
                examples.push(if *kind == IndicatorKind::YaraRule { label } else { value }.clone());
            }
        }
        let indicators = groups.into_iter().map(|((_, kind, noun), (count, examples))| LeftOut {
            kind: kind.to_owned(),
            count,
            description: plural(count, noun),
            examples,
        });
        let is_notable = |it: &&SkippedValues| it.reason != SkippedReason::NoIndicator || self.format == Self::TABLE;
        let skipped = self.skipped.iter().filter(is_notable).map(|it| LeftOut {
            kind: it.reason.name().to_owned(),
            count: it.count,
            description: it.reason.describe(it.count),
            examples: it.examples.iter().map(|example| example.text.clone()).collect(),
        });
        indicators.chain(skipped).collect()
    }
}

impl LeftOut {
    /// Returns whether a report would search for these values.
    pub fn is_searchable(&self) -> bool {
        use IndicatorKind::{Domain, FileName, Ipv4, Ipv6, Url, YaraRule};
        [Domain, Ipv4, Ipv6, Url, FileName, YaraRule].iter().any(|kind| kind.name() == self.kind)
    }
}

impl SkippedReason {
    /// Returns the name in JSON, such as `wrong_length`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::WrongLength => "wrong_length",
            Self::OtherDigest => "other_digest",
            Self::Unsupported => "unsupported",
            Self::IncompleteRule => "incomplete_rule",
            Self::NoIndicator => "no_indicator",
        }
    }

    /// Describes `count` such values, as in `2 incomplete YARA rules`.
    pub fn describe(self, count: u64) -> String {
        let (noun, detail) = match self {
            Self::WrongLength => ("hexadecimal word", " without 32, 40 or 64 digits"),
            Self::OtherDigest => ("digest", " of something other than a whole file"),
            Self::Unsupported => ("indicator", " of an unsupported type"),
            Self::IncompleteRule => ("incomplete YARA rule", ""),
            Self::NoIndicator => ("line", " without an indicator"),
        };
        plural(count, noun) + detail
    }
}

impl fmt::Display for SkippedValues {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let locate = |SkippedExample { line, text }: &SkippedExample| {
            if *line == 0 { text.clone() } else { format!("line {line}: {text}") }
        };
        let examples: Vec<_> = self.examples.iter().map(locate).collect();
        write_with_examples(f, &self.reason.describe(self.count), self.count, &examples)
    }
}

impl fmt::Display for LeftOut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_with_examples(f, &self.description, self.count, &self.examples)
    }
}

fn write_with_examples(f: &mut fmt::Formatter<'_>, description: &str, count: u64, examples: &[String]) -> fmt::Result {
    let more = if count > examples.len() as u64 { ", …" } else { "" };
    write!(f, "{description} ({}{more})", examples.join(", "))
}

fn plural(count: u64, noun: &str) -> String {
    let ending = match count {
        1 => "",
        _ if noun.ends_with('s') => "es",
        _ => "s",
    };
    format!("{} {noun}{ending}", thousands(count))
}

/// Formats a number as in `12,345`.
pub(crate) fn thousands(number: u64) -> String {
    if number < 1000 { number.to_string() } else { format!("{},{:03}", thousands(number / 1000), number % 1000) }
}
