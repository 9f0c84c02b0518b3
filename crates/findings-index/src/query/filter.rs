//! Filters for findings. Conditions on rules and corpora are evaluated once per rule and corpus, before the rows are
//! scanned.

use std::str::FromStr;

use client::{findings::Glob, triage::TriageState};
use findings::FindingId;
use types::{Digest, Severity, Timestamp};

use super::Hit;
use crate::{Rule, Snapshot, run::partition_of};

/// A filter for findings. A finding must satisfy every field. A list field is satisfied if the list is empty or any
/// value in the list matches.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    pub rules: Vec<Glob>,
    /// Severity levels, or severities as rules state them, in lowercase. `none` matches rules that have no level.
    pub severities: Vec<String>,
    /// Excludes findings with a lower severity level or with none.
    pub min_severity: Option<Severity>,
    pub tags: Vec<String>,
    pub rulesets: Vec<String>,
    pub corpora: Vec<String>,
    pub states: Vec<TriageState>,
    /// Selects findings first seen at or after this time. Findings without a time never match.
    pub since: Option<Timestamp>,
    /// Selects findings first seen before this time. Findings without a time never match.
    pub until: Option<Timestamp>,
    /// Matches the hash of the stored file, of the archive member, or of an archive between them.
    pub sha256: Option<HashPrefix>,
    /// Selects findings by the hash of the stored file, ignoring the hashes of archive members.
    /// [`GroupBy::File`](crate::GroupBy::File) groups by the same hash.
    pub file_sha256: Option<HashPrefix>,
    /// Bytes that the full path must contain. ASCII case is ignored.
    pub path: Option<Vec<u8>>,
    pub id: Option<FindingId>,
    /// Includes findings in files that have since been deleted or changed.
    pub gone: bool,
}

/// The first 4 to 64 hex digits of a SHA-256.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HashPrefix {
    first: [u8; 32],
    last: [u8; 32],
}

/// The error for text that is not a [`HashPrefix`].
#[derive(Debug, thiserror::Error)]
#[error("invalid SHA-256: expected 4 to 64 hex digits")]
pub struct InvalidHashPrefix;

impl HashPrefix {
    /// Returns the index partition for this hash prefix. The partition holds every stored file whose hash starts with
    /// the prefix.
    pub(super) fn partition(&self) -> usize {
        partition_of(&self.first)
    }

    #[inline]
    pub(super) fn matches(&self, hash: &[u8; 32]) -> bool {
        // Compare the first byte as a fast path. It is always part of the prefix, and rules out nearly every hash.
        hash[0] == self.first[0] && (&self.first..=&self.last).contains(&hash)
    }
}

impl From<Digest> for HashPrefix {
    fn from(digest: Digest) -> Self {
        Self { first: *digest.as_bytes(), last: *digest.as_bytes() }
    }
}

impl FromStr for HashPrefix {
    type Err = InvalidHashPrefix;

    fn from_str(text: &str) -> Result<Self, InvalidHashPrefix> {
        let (mut first, mut last) = ([0; 32], [0; 32]);
        let is_valid = text.len() >= 4
            && hex::decode_to_slice(format!("{text:0<64}"), &mut first).is_ok()
            && hex::decode_to_slice(format!("{text:f<64}"), &mut last).is_ok();
        if is_valid { Ok(Self { first, last }) } else { Err(InvalidHashPrefix) }
    }
}

/// Records which of the filter's conditions a rule meets.
#[derive(Clone, Copy)]
pub(super) struct RuleMatch {
    pub(super) name: bool,
    pub(super) severity: bool,
    pub(super) tag: bool,
    pub(super) ruleset: bool,
}

impl RuleMatch {
    fn new(filter: &Filter, rule: &Rule) -> Self {
        Self {
            name: allows(&filter.rules, |glob| glob.matches(&rule.name)),
            severity: rule.severity_level >= filter.min_severity
                && allows(&filter.severities, |severity| has_severity(rule, severity)),
            tag: allows(&filter.tags, |tag| rule.tags.contains(tag)),
            ruleset: allows(&filter.rulesets, |ruleset| *ruleset == rule.ruleset),
        }
    }

    #[inline]
    pub(super) fn all(self) -> bool {
        self.name & self.severity & self.tag & self.ruleset
    }
}

/// A filter's conditions on the search facets: rule, corpus and triage state. `Scan` applies the filter's other
/// conditions.
pub(super) struct Conditions<'a> {
    /// The conditions that each rule meets, indexed like the snapshot's rules.
    pub(super) rules: Vec<RuleMatch>,
    /// Whether each corpus matches, indexed like the snapshot's corpora.
    pub(super) corpora: Vec<bool>,
    states: &'a [TriageState],
}

impl<'a> Conditions<'a> {
    pub(super) fn new(snapshot: &Snapshot, filter: &'a Filter) -> Self {
        Self {
            rules: snapshot.rules.iter().map(|rule| RuleMatch::new(filter, rule)).collect(),
            corpora: snapshot.corpora.iter().map(|name| allows(&filter.corpora, |corpus| corpus == name)).collect(),
            states: &filter.states,
        }
    }

    #[inline]
    pub(super) fn allows_state(&self, state: TriageState) -> bool {
        allows(self.states, |allowed| *allowed == state)
    }

    #[inline]
    pub(super) fn matches(&self, hit: &Hit) -> bool {
        self.rules[hit.rule].all() && self.corpora[hit.corpus] && self.allows_state(hit.state)
    }
}

fn has_severity(rule: &Rule, severity: &str) -> bool {
    match findings::severity_of_word(severity) {
        Some(level) => rule.severity_level == Some(level),
        None if severity == "none" => rule.severity_level.is_none(),
        None => rule.severity().is_some_and(|stated| stated == severity),
    }
}

#[inline]
fn allows<T>(values: &[T], matches: impl Fn(&T) -> bool) -> bool {
    values.is_empty() || values.iter().any(matches)
}
