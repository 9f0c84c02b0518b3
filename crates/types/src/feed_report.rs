//! The record of what a feed read from a revision, and of what it skipped.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

const LAST_VALID: &str = "last valid form";

/// The contents of a feed's revision.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct FeedReport {
    /// Number of rule files and lists that were loaded, without the files that they include.
    pub files: u32,
    /// Number of hashes in the lists.
    pub hashes: u32,
    /// Number of rules in the rule files.
    pub rules: u32,
    /// Up to 20 messages: one for each list with skipped parts, and for each skipped rule or file. They may quote the
    /// source, so viewers get only a summary.
    // The first may be the message of `Self::last_valid`.
    pub skipped: Vec<String>,
    /// Number of further messages.
    pub skipped_omitted: u32,
}

impl FeedReport {
    /// Limits on `skipped`. With at most 4 bytes per character, a report takes up to 80 KB of the replicated state.
    const MAX_MESSAGES: usize = 20;
    const MAX_MESSAGE_CHARS: usize = 1_000;

    /// Records that `count` rules, among them `names`, are broken in this revision and run as an earlier one had them.
    ///
    /// This is a message and not a field, so that members of release 0.5 store and show it too.
    pub fn set_last_valid(&mut self, count: usize, names: &str) {
        let verb = if count == 1 { "rule runs in its" } else { "rules run in their" };
        self.skipped.insert(0, format!("{count} broken {verb} {LAST_VALID}: {names}"));
    }

    /// Returns the message of [`Self::set_last_valid`], if any. The names follow its first colon.
    pub fn last_valid(&self) -> Option<&str> {
        let first = self.skipped.first()?;
        first.split(':').next()?.ends_with(LAST_VALID).then_some(first)
    }

    /// Drops and shortens the messages that exceed the limits.
    #[must_use]
    pub fn bounded(self) -> Self {
        let dropped = u32::try_from(self.skipped.len().saturating_sub(Self::MAX_MESSAGES)).unwrap_or(u32::MAX);
        let shorten = |message: &String| message.chars().take(Self::MAX_MESSAGE_CHARS).collect();
        let skipped = self.skipped.iter().take(Self::MAX_MESSAGES).map(shorten).collect();
        Self { skipped, skipped_omitted: self.skipped_omitted.saturating_add(dropped), ..self }
    }

    /// Checks that the report is [bounded](Self::bounded).
    pub fn validate(&self) -> Result<(), String> {
        let is_short = |message: &String| message.chars().count() <= Self::MAX_MESSAGE_CHARS;
        match self.skipped.len() <= Self::MAX_MESSAGES && self.skipped.iter().all(is_short) {
            true => Ok(()),
            false => Err("a feed's report has too many or too long messages".to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_beyond_the_limits_are_counted_and_shortened() {
        let large = FeedReport { skipped: vec!["é".repeat(1_001); 23], skipped_omitted: 1, ..FeedReport::default() };
        assert!(large.validate().is_err());
        let bounded = large.bounded();
        assert_eq!((bounded.validate(), bounded.skipped_omitted), (Ok(()), 4));
        assert_eq!(bounded.skipped, vec!["é".repeat(1_000); 20]);
    }
}
