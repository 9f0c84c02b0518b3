//! Parses any statement with `yara-x-parser`, and locates syntax errors.
//!
//! YARA-X lacks rule name wildcards such as `any of (a*)`, so the `*` is first replaced with a space, which preserves
//! byte offsets.

use std::ops::Range;

use serde::{Deserialize, Serialize};
use yara_x_parser::{
    Parser,
    cst::{CSTStream, Event, SyntaxKind},
};

use super::{
    Item, Word,
    cost::is_affordable,
    tokens::symbol,
    wildcards::{Wildcard, rule_wildcards},
};
use crate::lexer::unsafe_syntax;

/// A syntax error and its byte range.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SyntaxProblem {
    pub message: String,
    pub span: Range<usize>,
    pub hint: Option<String>,
}

/// Returns the syntax errors in a text, in order and with exact locations.
///
/// Problems from [`unsafe_syntax`] are always a reason to reject a ruleset. Other problems come from the YARA-X parser,
/// which rejects some valid rules. Use those only to locate an error that libyara has reported.
///
/// If calls are nested too deeply to parse in reasonable time, returns only the `unsafe_syntax` problems.
pub fn syntax_problems(text: &str) -> Vec<SyntaxProblem> {
    let unsafe_problems = unsafe_syntax(text);
    if !unsafe_problems.is_empty() || !is_affordable(text) {
        return unsafe_problems;
    }
    let problem = |event| match event {
        Event::Error { message, span } => Some(SyntaxProblem { message, span: span.range(), hint: None }),
        Event::Begin { .. } | Event::End { .. } | Event::Token { .. } => None,
    };
    let blanked = without_stars(text, &rule_wildcards(text));
    let mut problems: Vec<_> = CSTStream::from(Parser::new(&blanked)).filter_map(problem).collect();
    problems.sort_by_key(|problem| problem.span.start);
    problems
}

/// Parses a text that consists of exactly one import or rule.
pub(super) fn parse(text: &str) -> Option<Item<'_>> {
    if !unsafe_syntax(text).is_empty() || !is_affordable(text) {
        return None;
    }
    let wildcards = rule_wildcards(text);
    let mut stars = wildcards.iter().peekable();
    let (mut words, mut statements) = (Vec::new(), 0);
    for event in CSTStream::from(Parser::new(&without_stars(text, &wildcards))) {
        match event {
            Event::Error { .. } | Event::Begin { kind: SyntaxKind::ERROR | SyntaxKind::INCLUDE_STMT, .. } => {
                return None;
            }
            Event::End { kind: SyntaxKind::RULE_DECL | SyntaxKind::IMPORT_STMT, .. } => statements += 1,
            Event::Token { kind: SyntaxKind::WHITESPACE | SyntaxKind::NEWLINE | SyntaxKind::COMMENT, .. }
            | Event::Begin { .. }
            | Event::End { .. } => {}
            Event::Token { kind, span } => {
                let text = text.get(span.range())?;
                words.push(Word { kind: symbol(text.as_bytes()).unwrap_or(kind), text });
                if stars.next_if(|wildcard| wildcard.range.start == span.start()).is_some() {
                    words.push(Word { kind: SyntaxKind::ASTERISK, text: "*" });
                }
            }
        }
    }
    if statements != 1 || stars.next().is_some() {
        return None;
    }
    Item::new(words, wildcards)
}

fn without_stars(text: &str, wildcards: &[Wildcard<'_>]) -> Vec<u8> {
    let mut blanked = text.as_bytes().to_vec();
    for wildcard in wildcards {
        blanked[wildcard.range.end - 1] = b' ';
    }
    blanked
}
