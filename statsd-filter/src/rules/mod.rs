//! Block and allow rules, given as prefixes or regular expressions.
//!
//! Prefixes match from the first byte of the line, as in statsd-filter-proxy-rs. For example, `foo.` drops every metric
//! whose name starts with `foo.`, and `foo:` drops exactly the metric `foo`. `_e{` drops events, and `_sc|` drops
//! service checks. Regular expressions match only the metric's name (see `metric_name`).

mod patterns;
mod prefixes;

pub use patterns::Patterns;
pub use prefixes::{PrefixList, PrefixListError, Prefixes};

use std::cmp::Reverse;
use std::sync::atomic::{AtomicU64, Ordering};

use memchr::{memchr, memchr2};

/// The compiled rules of one configuration. Immutable: a reload builds a new value.
#[derive(Debug)]
pub struct Rules {
    pub blocked: Prefixes,
    pub blocked_patterns: Patterns,
    /// The allow list. If set, only matching lines are forwarded.
    pub allowed: Option<Allowed>,
    pub hits: Hits,
}

/// The number of lines that each block list entry dropped, or would have dropped in a dry run. Shared by all workers.
#[derive(Debug)]
pub struct Hits(Box<[AtomicU64]>);

#[derive(Debug)]
pub struct Allowed {
    pub prefixes: Prefixes,
    pub patterns: Patterns,
}

/// The decision for one line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    Forward,
    Drop(Reason),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The zero-based index of the matching block list entry.
    BlockedPrefix(u32),
    BlockedPattern,
    NotAllowed,
}

impl Rules {
    pub fn new(blocked: PrefixList, blocked_patterns: Patterns, allowed: Option<Allowed>) -> Self {
        let hits = Hits((0..blocked.len()).map(|_| AtomicU64::new(0)).collect());
        Self { blocked: blocked.compile(), blocked_patterns, allowed, hits }
    }

    /// Returns the total number of entries in all lists.
    pub fn len(&self) -> usize {
        let allowed = self.allowed.as_ref().map_or(0, |allowed| allowed.prefixes.len() + allowed.patterns.len());
        self.blocked.len() + self.blocked_patterns.len() + allowed
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Decides whether to forward a line, given without its newline. Block rules take precedence over allow rules.
    ///
    /// Costs one trie walk over the start of the line, regardless of the number of prefixes. Patterns add one DFA run
    /// over the name.
    pub fn decide(&self, line: &[u8]) -> Decision {
        if let Some(entry) = self.blocked.find(line) {
            return Decision::Drop(Reason::BlockedPrefix(entry));
        }
        if self.blocked_patterns.matches_name(line) {
            return Decision::Drop(Reason::BlockedPattern);
        }
        match &self.allowed {
            Some(allowed) if !allowed.allow(line) => Decision::Drop(Reason::NotAllowed),
            _allowed => Decision::Forward,
        }
    }
}

impl Hits {
    pub(crate) fn add(&self, entry: u32) {
        self.0[entry as usize].fetch_add(1, Ordering::Relaxed);
    }

    /// Returns up to `max` block list entries that matched the most lines, as (entry index, line count) pairs. Omits
    /// entries that never matched.
    pub(crate) fn top(&self, max: usize) -> Vec<(u32, u64)> {
        let counts = (0..).zip(&self.0).map(|(entry, count)| (entry, count.load(Ordering::Relaxed)));
        let mut hit: Vec<(u32, u64)> = counts.filter(|(_, count)| *count > 0).collect();
        hit.sort_unstable_by_key(|(entry, count)| (Reverse(*count), *entry));
        hit.truncate(max);
        hit
    }
}

impl Allowed {
    fn allow(&self, line: &[u8]) -> bool {
        self.prefixes.find(line).is_some() || self.patterns.matches_name(line)
    }
}

/// Returns the part of `line` that regular expressions match against.
///
/// This is `name` for `name:1|c`, `_sc|name` for a service check, `_e{5,4}` for an event, and the whole line if it has
/// no separator.
pub fn metric_name(line: &[u8]) -> &[u8] {
    let end = match line.strip_prefix(b"_sc|") {
        Some(check) => memchr(b'|', check).map(|at| at + b"_sc|".len()),
        None => memchr2(b':', b'|', line),
    };
    &line[..end.unwrap_or(line.len())]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn block_rules_take_precedence_over_allow_rules() {
        let rules = rules(&["foo.secret"], &[], Some((&["foo."], &[])));
        assert_eq!(rules.decide(b"foo.secret.x:1|c"), Decision::Drop(Reason::BlockedPrefix(0)));
        assert_eq!(rules.decide(b"foo.open:1|c"), Decision::Forward);
        assert_eq!(rules.decide(b"bar:1|c"), Decision::Drop(Reason::NotAllowed));
    }

    #[test]
    fn patterns_match_the_name_but_not_the_tags() {
        let rules = rules(&[], &["debug$", "^tmp"], None);
        assert_eq!(rules.decide(b"app.debug:1|c"), Decision::Drop(Reason::BlockedPattern));
        assert_eq!(rules.decide(b"app.x:1|c|#level:debug"), Decision::Forward);
        assert_eq!(rules.decide(b"tmp.x:1|c"), Decision::Drop(Reason::BlockedPattern));
    }

    #[test]
    fn allow_list_accepts_a_pattern_match() {
        let rules = rules(&[], &[], Some((&["a."], &["^b[0-9]+$"])));
        assert_eq!(rules.decide(b"b12:1|c"), Decision::Forward);
        assert_eq!(rules.decide(b"bx:1|c"), Decision::Drop(Reason::NotAllowed));
    }

    #[test]
    fn prefixes_match_events_and_service_checks() {
        let rules = rules(&["_e{", "_sc|db."], &[], None);
        assert_eq!(rules.decide(b"_e{5,4}:title|text"), Decision::Drop(Reason::BlockedPrefix(0)));
        assert_eq!(rules.decide(b"_sc|db.up|0|#a:b"), Decision::Drop(Reason::BlockedPrefix(1)));
        assert_eq!(rules.decide(b"_sc|web.up|0"), Decision::Forward);
    }

    #[test]
    fn a_prefix_with_a_colon_names_exactly_one_metric() {
        let rules = rules(&["foo:"], &[], None);
        assert_eq!(rules.decide(b"foo:1|c"), Decision::Drop(Reason::BlockedPrefix(0)));
        assert_eq!(rules.decide(b"foo.bar:1|c"), Decision::Forward);
    }

    #[test]
    fn extracts_the_name_of_each_line_type() {
        let names = [
            (&b"a.b:1|c|#x:y"[..], &b"a.b"[..]),
            (b"_sc|db.up|0", b"_sc|db.up"),
            (b"_sc|db.up", b"_sc|db.up"),
            (b"_e{5,4}:title|text", b"_e{5,4}"),
            (b"no colon", b"no colon"),
            (b"", b""),
            (b"\xff\xfe:1|c", b"\xff\xfe"),
        ];
        for (line, name) in names {
            assert_eq!(metric_name(line), name, "{}", line.escape_ascii());
        }
    }

    #[test]
    fn top_sorts_entries_by_hit_count() {
        let rules = rules(&["a", "b", "c"], &[], None);
        [2, 0, 2].into_iter().for_each(|entry| rules.hits.add(entry));
        assert_eq!(rules.hits.top(10), [(2, 2), (0, 1)]);
        assert_eq!(rules.hits.top(1), [(2, 2)]);
    }

    fn rules(blocked: &[&str], patterns: &[&str], allowed: Option<(&[&str], &[&str])>) -> Rules {
        let allowed = allowed.map(|(prefixes, patterns)| Allowed {
            prefixes: list(prefixes).compile(),
            patterns: self::patterns(patterns),
        });
        Rules::new(list(blocked), self::patterns(patterns), allowed)
    }

    fn list(entries: &[&str]) -> PrefixList {
        let mut list = PrefixList::default();
        entries.iter().for_each(|entry| list.push(entry).unwrap());
        list
    }

    fn patterns(entries: &[&str]) -> Patterns {
        Patterns::new(entries.iter().copied()).unwrap()
    }
}
