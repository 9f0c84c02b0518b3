//! Extracts the searchable fields of rules, and stores them back to back.

use std::ops::Range;

use super::{narrow, text};
use crate::{
    PatternOutline, RuleOutline,
    header::header,
    lexer::{Kind, Lexer, strip_quotes},
};

/// The part of a rule that a field comes from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RuleFieldKind {
    Name,
    Tag,
    Metadata,
    /// A text string, a hex string or a regular expression.
    String,
    /// A text literal in the condition, such as an import hash.
    Condition,
}

/// One searchable value of a rule.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RuleField<'a> {
    pub kind: RuleFieldKind,
    /// The name of a metadata entry or the identifier of a string, and otherwise empty. It is not searched.
    pub label: &'a str,
    /// The value, with the escapes of printable characters resolved. A hex string has one space between its bytes.
    pub value: &'a str,
}

/// The fields of all rules, by number.
#[derive(Default)]
pub(super) struct Fields {
    /// Each field's label and value, followed by a line feed.
    shown: String,
    /// The folded values at their offsets in `shown`. All other bytes are 0, which no query contains.
    pub(super) folded: Vec<u8>,
    spans: Vec<Span>,
}

/// The offsets of a field. It ends where the next one starts.
struct Span {
    kind: RuleFieldKind,
    label: u32,
    value: u32,
}

impl Fields {
    /// Adds the fields of a rule in `source`, and returns their numbers.
    pub(super) fn add_rule(&mut self, source: &str, rule: &RuleOutline) -> Range<u32> {
        let first = narrow(self.spans.len());
        let header = header(rule.name.clone(), &source[rule.range.clone()]);
        self.add_text(RuleFieldKind::Name, "", &header.name);
        for tag in &header.tags {
            self.add_text(RuleFieldKind::Tag, "", tag);
        }
        for (name, value) in &header.metadata {
            self.add_text(RuleFieldKind::Metadata, name, &text::unescape(value));
        }
        for pattern in &rule.patterns {
            self.add_pattern(&source[..rule.range.end], pattern);
        }
        let condition = source.get(rule.condition.clone()).unwrap_or_default();
        for literal in Lexer::new(condition).filter(|lexeme| lexeme.kind == Kind::Quoted) {
            let literal = strip_quotes(&condition[literal.range]);
            // The rules of a hash list are named after their hashes, which need not be stored twice.
            if !rule.name.ends_with(literal) {
                self.add_text(RuleFieldKind::Condition, "", &text::unescape(literal));
            }
        }
        first..narrow(self.spans.len())
    }

    fn add_pattern(&mut self, source: &str, pattern: &PatternOutline) {
        let label = &source[pattern.name.clone()];
        if pattern.is_hex {
            let rest = &source[pattern.value.end..];
            let lexemes = Lexer::new(rest).take_while(|lexeme| lexeme.kind != Kind::Punct(b'}'));
            let compact: String = lexemes.map(|lexeme| &rest[lexeme.range]).collect();
            let spaced = text::space_hex(&compact).unwrap_or(compact);
            self.add(RuleFieldKind::String, label, &spaced, &text::fold_hex(&spaced));
        } else {
            let literal = &source[pattern.value.clone()];
            let regex = literal.strip_prefix('/').and_then(|rest| rest.strip_suffix('/'));
            let inner = regex.unwrap_or_else(|| strip_quotes(literal));
            self.add_text(RuleFieldKind::String, label, &text::unescape(inner));
        }
    }

    fn add_text(&mut self, kind: RuleFieldKind, label: &str, value: &str) {
        self.add(kind, label, value, &text::fold(value));
    }

    fn add(&mut self, kind: RuleFieldKind, label: &str, value: &str, folded: &[u8]) {
        let start = self.shown.len();
        self.spans.push(Span { kind, label: narrow(start), value: narrow(start + label.len()) });
        self.shown.extend([label, value, "\n"]);
        self.folded.resize(start + label.len(), 0);
        self.folded.extend_from_slice(folded);
        self.folded.push(0);
    }

    pub(super) fn get(&self, number: u32) -> RuleField<'_> {
        let Span { kind, label, value } = self.spans[number as usize];
        let label = &self.shown[label as usize..value as usize];
        RuleField { kind, label, value: &self.shown[self.value_range(number)] }
    }

    pub(super) fn value_range(&self, number: u32) -> Range<usize> {
        let next = self.spans.get(number as usize + 1).map_or(self.shown.len(), |next| next.label as usize);
        self.spans[number as usize].value as usize..next - 1
    }

    pub(super) fn folded_value(&self, number: u32) -> &[u8] {
        &self.folded[self.value_range(number)]
    }

    /// Returns the field among `numbers` that contains `offset`.
    pub(super) fn at(&self, offset: usize, numbers: &Range<u32>) -> u32 {
        let later = &self.spans[numbers.start as usize + 1..numbers.end as usize];
        numbers.start + narrow(later.partition_point(|span| span.label as usize <= offset))
    }

    pub(super) fn shrink_to_fit(&mut self) {
        self.shown.shrink_to_fit();
        self.folded.shrink_to_fit();
        self.spans.shrink_to_fit();
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.shown.capacity() + self.folded.capacity() + self.spans.capacity() * size_of::<Span>()
    }
}
