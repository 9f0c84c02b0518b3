//! Searches the names, tags, metadata and strings of rules. Only the lexer reads the sources.
//!
//! The index holds each rule's text twice, at equal offsets: as it is shown, and folded for comparison. A search is one
//! pass over the folded text.

mod fields;
mod fingerprints;
mod query;
#[cfg(test)]
mod tests;
mod text;

use std::{collections::HashMap, ops::Range};

use foldhash::fast::RandomState;
use types::{Digest, RulesetArtifact};

use self::{fields::Fields, fingerprints::Fingerprint};
pub use self::{
    fields::{RuleField, RuleFieldKind},
    fingerprints::Fingerprints,
    query::SearchQuery,
};
use crate::{RuleOutline, outline};

/// Maximum length of the text that an excerpt has before its match, of the match, and of the text after it.
const BEFORE_BYTES: usize = 24;
const MATCH_BYTES: usize = 130;
const AFTER_BYTES: usize = 60;

/// The searchable text of one ruleset version.
///
/// A rule is identified by its position. Rules are sorted by name, ignoring case, and then by source and line.
pub struct SearchIndex {
    fields: Fields,
    rules: Vec<IndexedRule>,
}

/// A rule in a [`SearchIndex`].
pub struct IndexedRule {
    /// Index into the artifact's sources.
    pub source: u32,
    /// The line of the keyword `rule`, from 1.
    pub line: u32,
    pub is_private: bool,
    /// The unit that reports the rule's findings.
    pub unit: Digest,
    /// The numbers of the rule's fields. The first is its name.
    fields: Range<u32>,
    fingerprint: Fingerprint,
}

/// The quality of a match, best first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Relevance {
    ExactName,
    NamePrefix,
    /// All words are in the name.
    Name,
    /// All words are in the name or the tags.
    Tags,
    /// All words are in the name, the tags or the metadata.
    Metadata,
    Body,
}

/// A rule that matches a query.
#[derive(Clone, Copy, Debug)]
pub struct SearchHit<'a> {
    pub position: usize,
    pub relevance: Relevance,
    /// The name in lowercase, for ordering the hits of several indexes.
    pub sort_name: &'a [u8],
}

/// The place in a rule at which a word of a query matches.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SearchExcerpt {
    pub kind: RuleFieldKind,
    /// See [`RuleField::label`].
    pub label: String,
    /// The text before the match. It starts with `…` if it was cut.
    pub before: String,
    pub matched: String,
    /// The text after the match. It ends with `…` if it was cut.
    pub after: String,
}

impl SearchIndex {
    /// Indexes the rules of a valid artifact. A rule that several files include is indexed once.
    pub fn new(artifact: &RulesetArtifact) -> Self {
        let mut fields = Fields::default();
        let mut rules = Vec::new();
        for_each_rule(artifact, |Definition { source, line, unit, outline, fingerprint }| {
            let numbers = fields.add_rule(&artifact.sources[source as usize].text, outline);
            rules.push(IndexedRule {
                source,
                line,
                is_private: outline.is_private,
                unit,
                fields: numbers,
                fingerprint,
            });
        });
        fields.shrink_to_fit();
        rules.shrink_to_fit();
        rules.sort_by_key(|rule| fields.folded_value(rule.fields.start));
        Self { fields, rules }
    }

    pub fn rules(&self) -> &[IndexedRule] {
        &self.rules
    }

    pub fn name(&self, position: usize) -> &str {
        self.fields.get(self.rules[position].fields.start).value
    }

    /// Returns a rule's name, tags, metadata, strings and the text literals of its condition, in that order.
    pub fn fields(&self, position: usize) -> Vec<RuleField<'_>> {
        self.rules[position].fields.clone().map(|number| self.fields.get(number)).collect()
    }

    /// Returns the positions of the rules that have exactly this name.
    pub fn named(&self, name: &str) -> Vec<usize> {
        let folded = text::fold(name);
        let first = self.rules.partition_point(|rule| self.sort_name(rule) < folded.as_slice());
        let similar = (first..self.rules.len()).take_while(|position| self.sort_name(&self.rules[*position]) == folded);
        similar.filter(|position| self.name(*position) == name).collect()
    }

    /// Returns the fingerprints of the rules, by position.
    pub fn fingerprints(&self) -> Fingerprints {
        Fingerprints(self.rules.iter().map(|rule| rule.fingerprint).collect())
    }

    /// Returns the memory that the index uses.
    pub fn heap_bytes(&self) -> usize {
        self.fields.heap_bytes() + self.rules.capacity() * size_of::<IndexedRule>()
    }

    /// Returns the rules that contain every word of `query`, by position.
    pub fn search(&self, query: &SearchQuery) -> Vec<SearchHit<'_>> {
        let mut hits = Vec::new();
        for (position, rule) in self.rules.iter().enumerate() {
            if let Some(relevance) = self.relevance(rule, query) {
                hits.push(SearchHit { position, relevance, sort_name: self.sort_name(rule) });
            }
        }
        hits
    }

    /// Returns the first match of each word of `query` in a rule. A field is listed only once.
    pub fn excerpts(&self, position: usize, query: &SearchQuery) -> Vec<SearchExcerpt> {
        let rule = &self.rules[position];
        let searched = self.searched(rule, query);
        let matches = query.terms.iter().filter_map(|term| term.find(&self.fields.folded, searched.clone()));
        let mut matches: Vec<_> = matches.map(|range| (self.fields.at(range.start, &rule.fields), range)).collect();
        matches.sort_by_key(|(field, range)| (*field, range.start));
        matches.dedup_by_key(|(field, _)| *field);
        matches.into_iter().map(|(field, range)| self.excerpt(field, range)).collect()
    }

    fn sort_name(&self, rule: &IndexedRule) -> &[u8] {
        self.fields.folded_value(rule.fields.start)
    }

    /// Returns the range of the text in which `query` searches a rule.
    fn searched(&self, rule: &IndexedRule, query: &SearchQuery) -> Range<usize> {
        let name = self.fields.value_range(rule.fields.start);
        if query.is_for_names { name } else { name.start..self.fields.value_range(rule.fields.end - 1).end }
    }

    /// Returns `None` if the rule does not match.
    fn relevance(&self, rule: &IndexedRule, query: &SearchQuery) -> Option<Relevance> {
        if query.terms.is_empty() {
            return Some(Relevance::Name);
        }
        // Fields are stored in order of relevance, so the word that is found last decides.
        let searched = self.searched(rule, query);
        let mut last = searched.start;
        for term in &query.terms {
            last = last.max(term.find(&self.fields.folded, searched.clone())?.start);
        }
        let name = self.sort_name(rule);
        Some(match self.fields.get(self.fields.at(last, &rule.fields)).kind {
            RuleFieldKind::Name if name == query.as_name => Relevance::ExactName,
            RuleFieldKind::Name if name.starts_with(&query.as_name) => Relevance::NamePrefix,
            RuleFieldKind::Name => Relevance::Name,
            RuleFieldKind::Tag => Relevance::Tags,
            RuleFieldKind::Metadata => Relevance::Metadata,
            RuleFieldKind::String | RuleFieldKind::Condition => Relevance::Body,
        })
    }

    fn excerpt(&self, number: u32, matched: Range<usize>) -> SearchExcerpt {
        let RuleField { kind, label, value } = self.fields.get(number);
        let start = matched.start - self.fields.value_range(number).start;
        let end = value.floor_char_boundary(start + matched.len().min(MATCH_BYTES));
        let first = value.floor_char_boundary(start.saturating_sub(BEFORE_BYTES));
        let last = value.floor_char_boundary(end + AFTER_BYTES);
        let ellipsis = |is_cut: bool| if is_cut { "…" } else { "" };
        SearchExcerpt {
            kind,
            label: label.to_owned(),
            before: [ellipsis(first > 0), &value[first..start]].concat(),
            matched: value[start..end].to_owned(),
            after: [&value[end..last], ellipsis(last < value.len())].concat(),
        }
    }
}

/// A rule and its place in an artifact.
struct Definition<'a> {
    source: u32,
    line: u32,
    unit: Digest,
    outline: &'a RuleOutline,
    fingerprint: Fingerprint,
}

/// Visits the rules in source order. Skips the inactive copies of an included rule, which have no unit.
fn for_each_rule(artifact: &RulesetArtifact, mut visit: impl FnMut(Definition<'_>)) {
    let mut units: HashMap<(u32, &str), Digest, RandomState> = HashMap::default();
    for unit in &artifact.units {
        units.extend(unit.rules.iter().map(|rule| ((unit.source, rule.as_str()), unit.digest)));
    }
    for (file, source) in artifact.sources.iter().zip(0..) {
        let namespace = fingerprints::hash(file.namespace.as_bytes());
        let (mut counted_to, mut line) = (0, 1);
        for outline in &outline(&file.text) {
            line += memchr::memchr_iter(b'\n', &file.text.as_bytes()[counted_to..outline.range.start]).count();
            counted_to = outline.range.start;
            if let Some(&unit) = units.get(&(source, outline.name.as_str())) {
                let fingerprint = Fingerprint::new(namespace, &file.text, outline);
                visit(Definition { source, line: narrow(line), unit, outline, fingerprint });
            }
        }
    }
}

/// Converts an offset or a count that is at most a few times [`types::MAX_RULESET_BYTES`].
fn narrow(number: usize) -> u32 {
    u32::try_from(number).expect("the size of a ruleset is limited")
}
