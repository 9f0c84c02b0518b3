//! Parses a source into its imports and rules, with their tokens and referenced names.
//!
//! ```text
//! source ──bounds──► statements ──tokens, grammar──► Item
//!                               └──general─────────┘
//! ```
//!
//! The `general` module uses `yara-x-parser`, which defines the valid syntax and its tokens. These definitions must not
//! change, because stored unit digests depend on them. The `tokens` and `grammar` modules are a fast path for the
//! syntax that nearly all rules use. They give the same result 20 times as fast, and leave all other statements to
//! `general`.

mod bounds;
mod cost;
mod general;
mod grammar;
#[cfg(test)]
mod tests;
mod tokens;
mod wildcards;

use std::{collections::BTreeSet, ops::Range};

use yara_x_parser::cst::SyntaxKind;

use crate::lexer::strip_quotes;

pub(crate) use bounds::statement_ranges;
pub use general::{SyntaxProblem, syntax_problems};
pub(crate) use wildcards::{Wildcard, has_rule_wildcards, wildcard_prefixes};

#[derive(PartialEq, Eq, Debug)]
pub(crate) enum Item<'a> {
    Import { module: &'a str },
    Rule(Rule<'a>),
}

#[derive(PartialEq, Eq, Debug)]
pub(crate) struct Rule<'a> {
    pub(crate) name: &'a str,
    pub(crate) global: bool,
    /// Whether the rule is private: other rules can reference it, but it is never reported.
    pub(crate) private: bool,
    /// All tokens except whitespace and comments, as written.
    pub(crate) words: Vec<Word<'a>>,
    pub(crate) wildcards: Vec<Wildcard<'a>>,
    condition: Range<usize>,
    patterns: Range<usize>,
}

/// A token. An operator's `kind` depends only on its symbol, not on its meaning: `*` is always `ASTERISK`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Word<'a> {
    pub(crate) kind: SyntaxKind,
    pub(crate) text: &'a str,
}

/// Parses one of the [`statement_ranges`] of a source. Returns `None` if it is invalid or unsupported.
pub(crate) fn parse(statement: &str) -> Option<Item<'_>> {
    parse_common(statement).or_else(|| general::parse(statement))
}

fn parse_common(statement: &str) -> Option<Item<'_>> {
    let words = tokens::tokenize(statement)?;
    grammar::accepts(&words).then(|| Item::new(words, Vec::new()))?
}

impl<'a> Item<'a> {
    /// Builds an item from the tokens of a valid statement.
    fn new(words: Vec<Word<'a>>, wildcards: Vec<Wildcard<'a>>) -> Option<Self> {
        if let [Word { kind: SyntaxKind::IMPORT_KW, .. }, module] = words[..] {
            return Some(Self::Import { module: strip_quotes(module.text) });
        }
        let position = |kind| words.iter().position(|word| word.kind == kind);
        let head = position(SyntaxKind::RULE_KW)?;
        let has_modifier = |kind| words[..head].iter().any(|word| word.kind == kind);
        // The ranges exclude the colons after `strings` and `condition`, and the rule's closing brace.
        let condition = words.iter().rposition(|word| word.kind == SyntaxKind::CONDITION_KW)?;
        let patterns = position(SyntaxKind::STRINGS_KW).map_or(condition, |keyword| keyword + 2);
        Some(Self::Rule(Rule {
            name: words.get(head + 1)?.text,
            global: has_modifier(SyntaxKind::GLOBAL_KW),
            private: has_modifier(SyntaxKind::PRIVATE_KW),
            condition: condition + 2..words.len() - 1,
            patterns: patterns..condition,
            words,
            wildcards,
        }))
    }

    pub(crate) fn into_rule(self) -> Option<Rule<'a>> {
        match self {
            Self::Rule(rule) => Some(rule),
            Self::Import { .. } => None,
        }
    }
}

impl<'a> Rule<'a> {
    /// Returns the condition's tokens.
    pub(crate) fn condition(&self) -> &[Word<'a>] {
        &self.words[self.condition.clone()]
    }

    /// Returns the tokens of all patterns.
    pub(crate) fn patterns(&self) -> &[Word<'a>] {
        &self.words[self.patterns.clone()]
    }

    /// Returns every name in the condition that may be a rule, module, variable or function. Field names are excluded.
    pub(crate) fn mentions(&self) -> BTreeSet<&'a str> {
        let mut mentions = BTreeSet::new();
        let mut previous = [SyntaxKind::COLON; 2];
        for word in self.condition() {
            // A name after one dot is a field. After two dots, it is the end of a range.
            let is_field = previous[1] == SyntaxKind::DOT && previous[0] != SyntaxKind::DOT;
            if word.kind == SyntaxKind::IDENT && !is_field {
                mentions.insert(word.text);
            }
            previous = [previous[1], word.kind];
        }
        mentions
    }
}
