//! Filters for findings. Conditions on rules and corpora are evaluated once per rule and corpus, before the rows are
//! scanned.

use std::{str::FromStr, sync::Arc};

use client::{
    findings::Glob,
    hints::{Term, hash_problem},
    triage::TriageState,
};
use findings::{FindingId, Matcher};
use types::{Digest, Severity, Timestamp};

use super::{Hit, SortBy};
use crate::{Rule, Snapshot, Triage, run::partition_of};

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
    /// Names of hosts, escaped for display. An empty name matches the findings without a host.
    pub hosts: Vec<String>,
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
    /// Text that the current note or an earlier one must contain. Case is ignored.
    pub note: Option<String>,
    /// Text that must match either like `path`, after unescaping, or like `note`.
    pub text: Option<String>,
    pub id: Option<FindingId>,
    /// Includes findings in files that have since been deleted or changed.
    pub gone: bool,
    /// Includes the open items whose files are gone, or that are kept only because work has started. Together with
    /// `states`, it omits the earlier versions that `gone` would list as new.
    pub inbox: bool,
    /// Selects findings by whether the tenant's policy suppresses them.
    pub suppressed: Option<bool>,
    /// Selects the findings that this matcher suppresses, whatever the tenant's policy is. Used for previews.
    pub suppressed_by: Option<Arc<Matcher>>,
    /// Users that findings are assigned to. An empty name matches unassigned findings.
    pub assignees: Vec<String>,
    /// The order of pages and groups. It does not affect which findings match.
    pub sort: SortBy,
}

impl Filter {
    /// Returns the filter for open findings.
    pub fn open() -> Self {
        Self { states: TriageState::OPEN.to_vec(), suppressed: Some(false), inbox: true, ..Self::default() }
    }

    /// Returns the filter for values as a user typed them. Paths and hosts may be escaped, as Dragnet shows them.
    pub fn from_input(input: Self) -> Self {
        Self {
            severities: input.severities.iter().map(|severity| severity.trim().to_lowercase()).collect(),
            hosts: input.hosts.iter().map(|name| corpus::display_key(&corpus::parse_key(name))).collect(),
            path: input.path.map(|path| corpus::parse_key(&String::from_utf8_lossy(&path))),
            assignees: input.assignees.iter().map(|name| name.trim().to_owned()).collect(),
            ..input
        }
    }

    /// Returns the values that may explain an empty result. Callers check rulesets and corpora before they search.
    pub fn terms(&self, now: Timestamp) -> Vec<Term> {
        let mut terms = Vec::new();
        terms.extend(self.rules.iter().cloned().map(Term::Rule));
        terms.extend(self.tags.iter().cloned().map(Term::Tag));
        terms.extend(self.hosts.iter().cloned().map(Term::Host));
        terms.extend(self.assignees.iter().cloned().map(Term::Assignee));
        terms.extend(self.sha256.iter().chain(&self.file_sha256).map(|hash| Term::Sha256Prefix(hash.digits())));
        terms.extend(self.path.as_ref().map(|path| Term::Path(String::from_utf8_lossy(path).into_owned())));
        terms.extend(self.note.clone().map(Term::Note));
        terms.extend(self.text.clone().map(Term::Text));
        terms.extend(self.since.map(|since| Term::Since { since, until: self.until, now }));
        terms
    }

    /// Returns a warning for each severity that is neither a level nor a score, and so is probably misspelled.
    pub fn severity_warnings(&self) -> Vec<String> {
        let is_known = |it: &str| it == "none" || findings::severity_of_word(it).is_some() || it.parse::<f64>().is_ok();
        let unknown = self.severities.iter().filter(|severity| !is_known(severity));
        unknown.map(|it| format!("{it:?} is not a severity level, so it matches only rules that state it")).collect()
    }
}

/// The first 4 to 64 hex digits of a SHA-256.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HashPrefix {
    pub(super) first: [u8; 32],
    pub(super) last: [u8; 32],
}

/// The error for text that is not a [`HashPrefix`].
#[derive(Debug, thiserror::Error)]
#[error("invalid SHA-256: {}", .problem.as_deref().unwrap_or("expected 4 to 64 hex digits"))]
pub struct InvalidHashPrefix {
    problem: Option<String>,
}

impl HashPrefix {
    /// Returns the digits in lowercase.
    fn digits(&self) -> String {
        let first = hex::encode(self.first);
        let last = hex::encode(self.last);
        first.chars().zip(last.chars()).take_while(|(low, high)| low == high).map(|(digit, _)| digit).collect()
    }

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
        if is_valid { Ok(Self { first, last }) } else { Err(InvalidHashPrefix { problem: hash_problem(text) }) }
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
    pub(super) fn new(filter: &Filter, rule: &Rule, level: Option<Severity>) -> Self {
        Self {
            name: allows(&filter.rules, |glob| glob.matches(&rule.name)),
            severity: level >= filter.min_severity
                && allows(&filter.severities, |severity| has_severity(rule, level, severity)),
            tag: allows(&filter.tags, |tag| rule.tags.contains(tag)),
            ruleset: allows(&filter.rulesets, |ruleset| *ruleset == rule.ruleset),
        }
    }

    #[inline]
    pub(super) fn all(self) -> bool {
        self.name & self.severity & self.tag & self.ruleset
    }
}

/// A filter's conditions on the search facets: rule, corpus, triage state and suppression. `Scan` applies the filter's
/// other conditions.
pub(super) struct Conditions<'a> {
    /// The conditions that each rule meets, indexed like the snapshot's rules.
    pub(super) rules: Vec<RuleMatch>,
    /// The severity level of each rule after overrides, indexed like the snapshot's rules.
    pub(super) levels: Vec<Option<Severity>>,
    /// Whether each corpus matches, indexed like the snapshot's corpora.
    pub(super) corpora: Vec<bool>,
    states: &'a [TriageState],
    suppressed: Option<bool>,
}

impl<'a> Conditions<'a> {
    pub(super) fn new(snapshot: &Snapshot, filter: &'a Filter, triage: &Triage) -> Self {
        let levels: Vec<_> = snapshot.rules.iter().map(|rule| triage.severity_level(rule)).collect();
        let rules =
            snapshot.rules.iter().zip(&levels).map(|(rule, level)| RuleMatch::new(filter, rule, *level)).collect();
        Self {
            rules,
            levels,
            corpora: snapshot.corpora.iter().map(|name| allows(&filter.corpora, |corpus| corpus == name)).collect(),
            states: &filter.states,
            suppressed: filter.suppressed,
        }
    }

    #[inline]
    pub(super) fn allows_state(&self, state: TriageState) -> bool {
        allows(self.states, |allowed| *allowed == state)
    }

    #[inline]
    pub(super) fn allows_suppressed(&self, is_suppressed: bool) -> bool {
        self.suppressed.is_none_or(|wanted| wanted == is_suppressed)
    }

    #[inline]
    pub(super) fn matches(&self, hit: &Hit) -> bool {
        self.rules[hit.rule].all()
            && self.corpora[hit.corpus]
            && self.allows_state(hit.state)
            && self.allows_suppressed(hit.is_suppressed)
    }
}

fn has_severity(rule: &Rule, level: Option<Severity>, severity: &str) -> bool {
    match findings::severity_of_word(severity) {
        Some(wanted) => level == Some(wanted),
        None if severity == "none" => level.is_none(),
        None => rule.severity().is_some_and(|stated| stated == severity),
    }
}

#[inline]
pub(super) fn allows<T>(values: &[T], matches: impl Fn(&T) -> bool) -> bool {
    values.is_empty() || values.iter().any(matches)
}
