//! Derives the hosts of findings from their keys.
//!
//! Stored findings do not have a host. Every reader applies the current patterns, so a change needs no rescan.

use std::collections::BTreeMap;

use types::HostPattern;

use crate::Finding;

/// The host patterns of a tenant's corpora, by corpus name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostPatterns(BTreeMap<String, HostPattern>);

impl HostPatterns {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the pattern of a corpus, if it has one.
    pub fn get(&self, corpus: &str) -> Option<&HostPattern> {
        self.0.get(corpus)
    }

    /// Returns each corpus that has a pattern, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &HostPattern)> {
        self.0.iter().map(|(corpus, pattern)| (corpus.as_str(), pattern))
    }

    /// Returns the host of the file `key` in `corpus`, escaped for display.
    pub fn of_key(&self, corpus: &str, key: &[u8]) -> Option<String> {
        self.get(corpus)?.host_of(key).map(corpus::display_key)
    }

    /// Sets or clears [`Finding::host`]. Call this before filtering or rendering a finding.
    pub fn set_host(&self, finding: &mut Finding) {
        finding.host = self.of_key(&finding.corpus, &finding.key);
    }
}

impl FromIterator<(String, HostPattern)> for HostPatterns {
    fn from_iter<I: IntoIterator<Item = (String, HostPattern)>>(patterns: I) -> Self {
        Self(patterns.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_follows_the_pattern_of_its_corpus_and_is_escaped() {
        let patterns = HostPatterns::from_iter([("fleet".to_owned(), "{host}".parse().unwrap())]);
        assert_eq!(patterns.of_key("fleet", b"ws\x1b\xff/a").as_deref(), Some(r"ws\x1b\xff"));
        assert_eq!([patterns.of_key("mail", b"ws/a"), patterns.of_key("fleet", b"a")], [None, None]);
    }
}
