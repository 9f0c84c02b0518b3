//! The entry points, which choose a parser for each part of the input and enforce the limits.

use serde::{Deserialize, Serialize};

use crate::{Reading, collector::Collector, decode, hashes, json, reading::thousands, table, text};

/// The limits above which input is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits {
    /// Maximum size of all parts together.
    pub bytes: usize,
    /// Maximum number of distinct indicators of any kind and role. Each takes about 200 bytes, and its label.
    pub indicators: usize,
    /// Maximum number of distinct hashes that are [listed](crate::IndicatorRole::is_listed).
    pub hashes: usize,
}

impl Limits {
    pub const DEFAULT: Self = Self { bytes: 128 << 20, indicators: 4_000_000, hashes: 1_500_000 };
}

/// The reason why input is refused. Each message is a clause that follows the input's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    #[error("it is {format}, not text; save the indicators as text or CSV")]
    NotText { format: &'static str },
    #[error("it exceeds {} MiB; split it", .limit >> 20)]
    TooLarge { limit: usize },
    #[error("it has more than {} indicators; split it", thousands(*.limit as u64))]
    TooManyIndicators { limit: usize },
    #[error("it has more than {} hashes; split it", thousands(*.limit as u64))]
    TooManyHashes { limit: usize },
    #[error("it has more than {} JSON values; split it, or export it as CSV", thousands(*.limit as u64))]
    TooManyValues { limit: usize },
}

/// Reads text, a table or JSON, in UTF-8, UTF-16 or a legacy encoding. Other input is refused.
///
/// HTML, XML and e-mail are read as plain text, without decoding them.
pub fn read(bytes: &[u8], limits: Limits) -> Result<Reading, ReadError> {
    let mut reader = Reader::new(limits);
    reader.add_bytes(bytes)?;
    Ok(reader.finish())
}

/// Reads several files, or the parts of a document, into one [`Reading`]. Its format is that of the first part.
pub struct Reader {
    limits: Limits,
    bytes: usize,
    collector: Collector,
}

impl Reader {
    pub fn new(limits: Limits) -> Self {
        Self { limits, bytes: 0, collector: Collector::new(limits) }
    }

    /// Adds a file, like [`read`].
    pub fn add_bytes(&mut self, bytes: &[u8]) -> Result<(), ReadError> {
        self.charge(bytes.len())?;
        self.start_file();
        self.parse(&decode::to_text(bytes)?)
    }

    /// Starts another file or sheet, to which the earlier headings and prose do not apply.
    pub fn start_file(&mut self) {
        self.collector.scope.start_file();
    }

    /// Adds decoded text, which may be a table or JSON.
    pub fn add_text(&mut self, text: &str) -> Result<(), ReadError> {
        self.charge(text.len())?;
        self.parse(text)
    }

    /// Adds the cells of a table, with or without a header.
    pub fn add_table(&mut self, rows: &[Vec<String>]) -> Result<(), ReadError> {
        self.charge(rows.iter().flatten().map(String::len).sum())?;
        table::read_rows(rows, &mut self.collector)
    }

    /// Adds the result of another reader.
    pub fn add_reading(&mut self, reading: Reading) -> Result<(), ReadError> {
        self.collector.merge(reading)
    }

    pub fn finish(self) -> Reading {
        self.collector.finish()
    }

    fn parse(&mut self, text: &str) -> Result<(), ReadError> {
        // A lower limit is left to the parser, which reaches it quickly and counts only the hashes that are listed.
        if hashes::exceed_lines(text, self.limits.hashes.max(Limits::DEFAULT.hashes)) {
            return Err(ReadError::TooManyHashes { limit: self.limits.hashes });
        }
        let text = decode::normalize(text);
        if json::read(&text, &mut self.collector)? { Ok(()) } else { text::read(&text, &mut self.collector) }
    }

    fn charge(&mut self, bytes: usize) -> Result<(), ReadError> {
        self.bytes = self.bytes.saturating_add(bytes);
        if self.bytes > self.limits.bytes { Err(ReadError::TooLarge { limit: self.limits.bytes }) } else { Ok(()) }
    }
}
