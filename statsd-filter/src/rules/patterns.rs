//! Matches metric names against a set of regular expressions with one automaton.

use regex::bytes::{RegexSet, RegexSetBuilder};

use super::metric_name;

/// Size limit of a set's lazy DFA cache. The cache is cleared when it is full, which bounds memory use.
const DFA_CACHE_BYTES: usize = 1 << 20;

#[derive(Clone, Debug, Default)]
pub struct Patterns {
    /// The compiled regular expressions. `None` if there are no expressions, so that this common case costs only one
    /// comparison per line.
    set: Option<RegexSet>,
}

impl Patterns {
    /// Compiles `patterns`. Fails on the first invalid expression, or if the set exceeds the `regex` crate's size
    /// limit.
    pub fn new<'a>(patterns: impl IntoIterator<Item = &'a str>) -> Result<Self, regex::Error> {
        let set = RegexSetBuilder::new(patterns).dfa_size_limit(DFA_CACHE_BYTES).build()?;
        Ok(Self { set: (!set.is_empty()).then_some(set) })
    }

    /// Returns whether any expression matches the name in `line`. Does not allocate once the DFA states are cached.
    pub fn matches_name(&self, line: &[u8]) -> bool {
        self.set.as_ref().is_some_and(|set| set.is_match(metric_name(line)))
    }

    /// Returns the zero-based index and text of the first expression that matches the name in `line`. Allocates, so use
    /// it only for diagnostics.
    pub fn first_match(&self, line: &[u8]) -> Option<(usize, &str)> {
        let set = self.set.as_ref()?;
        let first = set.matches(metric_name(line)).iter().next()?;
        Some((first, set.patterns()[first].as_str()))
    }

    pub fn len(&self) -> usize {
        self.set.as_ref().map_or(0, RegexSet::len)
    }

    pub fn is_empty(&self) -> bool {
        self.set.is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn returns_the_first_matching_pattern() {
        let patterns = Patterns::new(["^x", "b$", "^a"]).unwrap();
        assert_eq!(patterns.first_match(b"a.b:1|c"), Some((1, "b$")));
        assert_eq!(patterns.first_match(b"c:1|c"), None);
    }

    #[test]
    fn matches_non_utf8_names_as_bytes() {
        let patterns = Patterns::new([r"(?-u)\xff"]).unwrap();
        assert!(patterns.matches_name(b"a\xff:1|c"));
    }

    #[test]
    fn empty_set_matches_nothing() {
        assert!(!Patterns::new([]).unwrap().matches_name(b""));
        assert!(Patterns::new([""; 1]).unwrap().matches_name(b""));
    }
}
