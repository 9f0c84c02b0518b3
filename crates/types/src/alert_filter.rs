//! Severities, and the filter that selects a destination's alerts.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Name;

/// Maximum length of a rule name or tag in YARA.
pub(crate) const MAX_IDENTIFIER_BYTES: usize = 128;

/// The severity of a rule and its findings, on the scale that filters, facets, alerts and exports share.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[schema(as = SeverityLevel)]
pub enum Severity {
    Informational,
    Low,
    Medium,
    High,
    Critical,
}

impl Severity {
    pub const ALL: [Self; 5] = [Self::Informational, Self::Low, Self::Medium, Self::High, Self::Critical];

    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Informational => "informational",
            Self::Low => "low",
            Self::Medium => "medium",
            Self::High => "high",
            Self::Critical => "critical",
        }
    }
}

impl fmt::Display for Severity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl FromStr for Severity {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|severity| severity.as_str().eq_ignore_ascii_case(text));
        found.ok_or_else(|| "unknown severity; use informational, low, medium, high or critical".to_owned())
    }
}

/// Selects alerts. An alert must match every field. A list matches if it is empty or if any of its items matches.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
pub struct AlertFilter {
    pub rulesets: Vec<Name>,
    pub corpora: Vec<Name>,
    /// Patterns for rule names, in which `*` matches any characters and `?` matches one.
    pub rules: Vec<String>,
    pub tags: Vec<String>,
    /// Excludes findings with a lower severity or with none.
    pub min_severity: Option<Severity>,
}

impl AlertFilter {
    /// Maximum number of items in each list.
    pub const MAX_ITEMS: usize = 100;
    /// Maximum length of a rule pattern or tag.
    pub const MAX_ITEM_BYTES: usize = 256;

    /// Returns whether the filter selects this ruleset and corpus. For an alert about unscanned files, the filter's
    /// other fields do not apply.
    pub fn selects_hunt(&self, ruleset: &Name, corpus: &Name) -> bool {
        self.selects_ruleset(ruleset) && any_or_empty(&self.corpora, |name| name == corpus)
    }

    /// Returns whether the filter selects this ruleset in any corpus.
    pub fn selects_ruleset(&self, ruleset: &Name) -> bool {
        any_or_empty(&self.rulesets, |name| name == ruleset)
    }

    /// Returns whether the filter selects a finding of a [selected hunt](Self::selects_hunt).
    pub fn selects_finding(&self, rule: &str, tags: &[String], severity: Option<Severity>) -> bool {
        severity >= self.min_severity
            && any_or_empty(&self.tags, |tag| tags.contains(tag))
            && any_or_empty(&self.rules, |pattern| matches_pattern(pattern.as_bytes(), rule.as_bytes()))
    }

    /// Checks that every rule pattern and tag can match a rule, except those that `stored` already has.
    ///
    /// This is separate from [`Self::validate`], which is part of the replicated state machine and must keep accepting
    /// the filters of earlier releases.
    pub fn check_can_match(&self, stored: &Self) -> Result<(), String> {
        self.rules.iter().filter(|rule| !stored.rules.contains(rule)).try_for_each(|rule| check_rule_pattern(rule))?;
        self.tags.iter().filter(|tag| !stored.tags.contains(tag)).try_for_each(|tag| check_tag(tag))
    }

    pub fn validate(&self) -> Result<(), String> {
        let Self { rulesets, corpora, rules, tags, min_severity: _ } = self;
        if [rulesets.len(), corpora.len(), rules.len(), tags.len()].iter().any(|items| *items > Self::MAX_ITEMS) {
            return Err(format!(
                "a filter can have at most {} rulesets, corpora, rules and tags each",
                Self::MAX_ITEMS
            ));
        }
        let is_valid =
            |item: &String| (1..=Self::MAX_ITEM_BYTES).contains(&item.len()) && !item.contains(char::is_control);
        match rules.iter().chain(tags).all(is_valid) {
            true => Ok(()),
            false => Err(format!(
                "a rule pattern or tag must have 1 to {} bytes and no control characters",
                Self::MAX_ITEM_BYTES
            )),
        }
    }
}

/// Checks that some rule name can match the wildcard pattern.
pub fn check_rule_pattern(pattern: &str) -> Result<(), String> {
    if is_identifier(&pattern.replace(['*', '?'], "_"), pattern.bytes().filter(|byte| *byte != b'*').count()) {
        return Ok(());
    }
    Err(format!(
        "no rule name can match {pattern:?}: a name has up to {MAX_IDENTIFIER_BYTES} letters, digits and underscores \
         and does not start with a digit; the only wildcards are * and ?, and each pattern must be given separately"
    ))
}

/// Checks that a rule can have the tag.
pub fn check_tag(tag: &str) -> Result<(), String> {
    if is_identifier(tag, tag.len()) {
        return Ok(());
    }
    Err(format!(
        "no rule can have the tag {tag:?}: a tag has up to {MAX_IDENTIFIER_BYTES} letters, digits and underscores and \
         does not start with a digit; there are no wildcards, and each tag must be given separately"
    ))
}

/// Returns whether `text` has the form of a YARA identifier, and `len` is within YARA's limit.
pub(crate) fn is_identifier(text: &str, len: usize) -> bool {
    len <= MAX_IDENTIFIER_BYTES
        && text.starts_with(|first: char| !first.is_ascii_digit())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

fn any_or_empty<T>(items: &[T], matches: impl Fn(&T) -> bool) -> bool {
    items.is_empty() || items.iter().any(matches)
}

/// Matches all of a rule name or a path against a pattern, in which `*` matches any characters, including `/`, and `?`
/// matches one UTF-8 character. Case matters.
///
/// Backtracks only to the last `*`, so it runs in O(pattern × name).
pub fn matches_pattern(pattern: &[u8], name: &[u8]) -> bool {
    let after_char = |at: usize| at + 1 + name[at + 1..].iter().take(3).take_while(|byte| **byte >> 6 == 0b10).count();
    let (mut in_pattern, mut in_name, mut last_star) = (0, 0, None);
    while in_name < name.len() {
        (in_pattern, in_name) = match (pattern.get(in_pattern), last_star) {
            (Some(b'*'), _) => *last_star.insert((in_pattern + 1, in_name)),
            (Some(b'?'), _) => (in_pattern + 1, after_char(in_name)),
            (Some(&byte), _) if byte == name[in_name] => (in_pattern + 1, in_name + 1),
            (_, Some((after_star, from))) => *last_star.insert((after_star, after_char(from))),
            (_, None) => return false,
        };
    }
    pattern[in_pattern..].iter().all(|byte| *byte == b'*')
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns every string of up to 4 bytes from `alphabet`.
    fn strings(alphabet: &[u8]) -> Vec<Vec<u8>> {
        let mut all = vec![Vec::new()];
        let mut next = 0;
        while all[next].len() < 4 {
            let prefix = all[next].clone();
            all.extend(alphabet.iter().map(|byte| [&prefix[..], &[*byte]].concat()));
            next += 1;
        }
        all
    }

    fn matches_recursively(pattern: &[u8], name: &[u8]) -> bool {
        match (pattern, name) {
            ([], _) => name.is_empty(),
            ([b'*', rest @ ..], _) => (0..=name.len()).any(|skipped| matches_recursively(rest, &name[skipped..])),
            ([wanted, rest @ ..], [byte, tail @ ..]) => {
                [b'?', *byte].contains(wanted) && matches_recursively(rest, tail)
            }
            (_, []) => false,
        }
    }

    #[test]
    fn patterns_match_like_the_recursive_definition() {
        let names = strings(b"ab");
        for pattern in strings(b"ab*?") {
            for name in &names {
                assert_eq!(
                    matches_pattern(&pattern, name),
                    matches_recursively(&pattern, name),
                    "{pattern:?} {name:?}"
                );
            }
        }
    }

    #[test]
    fn question_mark_matches_one_character_of_a_path() {
        let matches = |pattern: &str| matches_pattern(pattern.as_bytes(), "/é/🦀.exe".as_bytes());
        assert_eq!(["/?/?.exe", "*🦀*", "/??/*", "*/??.exe"].map(matches), [true, true, false, false]);
        assert!(matches_pattern(b"/caf?/*", b"/caf\xe9/\x80"));
    }

    #[test]
    fn finding_must_satisfy_every_field() {
        assert!(AlertFilter::default().selects_finding("any", &[], None));
        let tags = ["apt".to_owned()];
        let filter = AlertFilter {
            rules: vec!["other".to_owned(), "web*".to_owned()],
            tags: tags.to_vec(),
            min_severity: Some(Severity::High),
            ..AlertFilter::default()
        };
        assert!(filter.selects_finding("webshell", &tags, Some(Severity::High)));
        assert!(!filter.selects_finding("shell", &tags, Some(Severity::High)));
        assert!(!filter.selects_finding("webshell", &[], Some(Severity::High)));
        assert!(!filter.selects_finding("webshell", &tags, Some(Severity::Medium)));
        assert!(!filter.selects_finding("webshell", &tags, None));
    }

    #[test]
    fn lists_and_their_items_are_bounded() {
        for tags in [vec![String::new()], vec!["a\n".to_owned()], vec!["a".repeat(257)], vec!["a".to_owned(); 101]] {
            assert!(AlertFilter { tags, ..AlertFilter::default() }.validate().is_err());
        }
        assert_eq!(AlertFilter { tags: vec!["a".repeat(256); 100], ..AlertFilter::default() }.validate(), Ok(()));
    }

    #[test]
    fn patterns_and_tags_that_cannot_match_are_rejected() {
        for pattern in ["Web?hell_*", "*", "?1", "*1", "_", &format!("*{}*", "a".repeat(128))] {
            assert_eq!(check_rule_pattern(pattern), Ok(()));
        }
        for pattern in ["", "!noisy", "-noisy", "a,b", "a b", "[ab]*", "ns:rule", "a.*", "1st*", "é", &"?".repeat(129)]
        {
            assert!(check_rule_pattern(pattern).is_err(), "{pattern}");
        }
        assert_eq!(check_tag("apt_29"), Ok(()));
        assert!(["", "apt*", "!apt", "29", "t1059.001"].iter().all(|tag| check_tag(tag).is_err()));
    }
}
