//! Finds and replaces uses of external variables in conditions, without a parser.
//!
//! Every name in a condition counts as a variable, except for fields (names after a dot) and variables of enclosing
//! loops and `with` statements. Invalid rule text gives an unspecified result, but takes no longer to process than
//! valid text.

use std::{collections::BTreeSet, ops::Range};

use crate::{
    lexer::{Kind, Lexeme, Lexer, mentions, strip_quotes},
    preconditions::unescaped,
};

/// Maximum nesting depth tracked for loops and `with` statements. libyara allows only 4, and YARA-X fewer than 100.
const MAX_LOOPS: usize = 100;

/// A text whose variables have been replaced.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Replaced<'n> {
    pub text: String,
    /// The variables that the text used.
    pub names: BTreeSet<&'n str>,
}

/// Replaces variables in `text`. Each entry of `replacements` is a variable's name and the text to substitute. Returns
/// `None` if `text` uses none of the variables.
pub fn replace_variables<'n>(text: &str, replacements: &[(&'n str, &str)]) -> Option<Replaced<'n>> {
    let present: Vec<_> = replacements.iter().filter(|(name, _)| mentions(text, &[name])).collect();
    if present.is_empty() {
        return None; // the common case, which needs no lexing
    }
    let replacement = |word: &str| present.iter().find(|(name, _)| *name == word);
    let mut replaced = Replaced { text: String::with_capacity(text.len()), names: BTreeSet::new() };
    let mut done = 0;
    for span in uses(text, |word| replacement(word).is_some()) {
        let Some((name, value)) = replacement(&text[span.clone()]) else { continue };
        replaced.text.push_str(&text[done..span.start]);
        replaced.names.insert(name);
        done = span.end;
        // YARA-X has no methods on literals, so replace the whole call.
        if let Some((length, call_bytes)) = length_call(value, &text[done..]) {
            replaced.text.push_str(&length.to_string());
            done += call_bytes;
        } else {
            replaced.text.push_str(value);
        }
    }
    replaced.text.push_str(&text[done..]);
    (done > 0).then_some(replaced)
}

/// Evaluates `.len()` at the start of `after`, if `value` is a string literal. Returns the string's length, and the
/// number of bytes that the call takes in `after`.
fn length_call(value: &str, after: &str) -> Option<(usize, usize)> {
    let mut lexemes = Lexer::new(after);
    let mut end = 0;
    for token in [".", "len", "(", ")"] {
        end = lexemes.next().filter(|lexeme| &after[lexeme.range.clone()] == token)?.range.end;
    }
    let bytes = value.starts_with('"').then(|| unescaped(strip_quotes(value)))??;
    Some((bytes.len(), end))
}

/// Returns the spans of the variable uses in conditions, in order. Includes only names that `is_wanted` accepts, and
/// skips fields and loop variables.
pub(crate) fn uses(text: &str, is_wanted: impl Fn(&str) -> bool) -> Vec<Range<usize>> {
    let mut found = Vec::new();
    let mut condition: Option<Condition<'_>> = None;
    for lexeme in Lexer::new(text) {
        let word = &text[lexeme.range.clone()];
        match &mut condition {
            None if lexeme.kind == Kind::Word && word == "condition" => condition = Some(Condition::new(text)),
            None => {}
            Some(inside) if lexeme.kind == Kind::Punct(b'}') => {
                found.append(&mut inside.uses);
                condition = None;
            }
            Some(inside) => inside.step(lexeme, &is_wanted),
        }
    }
    found
}

struct Condition<'a> {
    text: &'a str,
    uses: Vec<Range<usize>>,
    loops: Vec<Loop<'a>>,
    /// Number of open parentheses.
    depth: usize,
    /// All lexemes so far.
    before: Vec<Lexeme>,
}

/// A loop or a `with` statement.
struct Loop<'a> {
    stage: Stage<'a>,
    /// Parenthesis depth at which the loop starts.
    depth: usize,
    variables: Vec<&'a str>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage<'a> {
    /// The quantifier and variables, up to `in` or `of`.
    Head,
    /// The iterable, up to the colon.
    Iterable,
    /// The name that follows a comma in a `with` statement.
    Name,
    /// The value that a `with` statement gives to this name, which is not in scope yet.
    Value(&'a str),
    Body,
}

impl<'a> Condition<'a> {
    fn new(text: &'a str) -> Self {
        Self { text, uses: Vec::new(), loops: Vec::new(), depth: 0, before: Vec::new() }
    }

    fn step(&mut self, lexeme: Lexeme, is_wanted: impl Fn(&str) -> bool) {
        let text = self.text;
        let word = &text[lexeme.range.clone()];
        let stage = self.loops.last().filter(|inner| inner.depth == self.depth).map(|inner| inner.stage);
        if matches!(lexeme.kind, Kind::Punct(b',' | b')')) {
            self.discard_rule_prefix();
        }
        match (lexeme.kind, word, stage) {
            (Kind::Word, "for", _) if self.loops.len() < MAX_LOOPS => {
                self.loops.push(Loop { stage: Stage::Head, depth: self.depth, variables: Vec::new() });
            }
            (Kind::Word, "of", Some(Stage::Head)) => self.enter(Stage::Iterable),
            (Kind::Word, "in", Some(Stage::Head)) => self.take_variables(),
            (Kind::Punct(b':'), _, Some(Stage::Iterable)) => self.enter(Stage::Body),
            (Kind::Punct(b'='), ..) if self.loops.len() < MAX_LOOPS => self.start_with(),
            (Kind::Word, _, Some(Stage::Name)) => self.enter(Stage::Value(word)),
            (Kind::Punct(b','), _, Some(Stage::Value(name))) => self.declare(name, Stage::Name),
            (Kind::Punct(b':'), _, Some(Stage::Value(name))) => self.declare(name, Stage::Body),
            (Kind::Punct(b'('), ..) => self.depth += 1,
            (Kind::Punct(b')'), ..) => {
                self.depth = self.depth.saturating_sub(1);
                if self.loops.last().is_some_and(|inner| inner.stage == Stage::Body && inner.depth == self.depth) {
                    self.loops.pop();
                }
            }
            (Kind::Word, ..) if is_wanted(word) && !self.is_field() && !self.is_loop_variable(word) => {
                self.uses.push(lexeme.range.clone());
            }
            (Kind::Word | Kind::Quoted | Kind::Punct(_) | Kind::Other, ..) => {}
        }
        self.before.push(lexeme);
    }

    /// Discards the last recorded variable use if it turns out to be a rule name prefix, as in `any of (package*)`.
    /// Call this once the next token has ruled out a multiplication.
    fn discard_rule_prefix(&mut self) {
        if let [.., name, star] = &self.before[..]
            && star.kind == Kind::Punct(b'*')
        {
            self.uses.pop_if(|span| *span == name.range);
        }
    }

    /// Starts a `with` statement if the current `=` follows `with name`. The keyword alone is not enough, because it is
    /// an ordinary identifier in libyara.
    fn start_with(&mut self) {
        let text = self.text;
        if let [.., keyword, Lexeme { kind: Kind::Word, range }] = &self.before[..]
            && &text[keyword.range.clone()] == "with"
        {
            let kept = self.uses.partition_point(|span| span.start < keyword.range.start);
            self.uses.truncate(kept);
            let stage = Stage::Value(&text[range.clone()]);
            self.loops.push(Loop { stage, depth: self.depth, variables: Vec::new() });
        }
    }

    fn declare(&mut self, name: &'a str, next: Stage<'a>) {
        if let Some(inner) = self.loops.last_mut() {
            inner.variables.push(name);
            inner.stage = next;
        }
    }

    fn enter(&mut self, stage: Stage<'a>) {
        if let Some(inner) = self.loops.last_mut() {
            inner.stage = stage;
        }
    }

    /// Records the variables that a loop declares, such as `k` and `v` in `for any k, v in`, so that they do not count
    /// as external variables. The `in` of `#a in (0..9)` declares nothing.
    fn take_variables(&mut self) {
        let mut first = None;
        let mut variables = Vec::new();
        let mut before = self.before.iter().rev();
        while let Some(Lexeme { kind: Kind::Word, range }) = before.next() {
            variables.push(&self.text[range.clone()]);
            first = Some(range.start);
            if before.next().is_none_or(|lexeme| lexeme.kind != Kind::Punct(b',')) {
                break;
            }
        }
        if let (Some(first), Some(inner)) = (first, self.loops.last_mut()) {
            let kept = self.uses.partition_point(|span| span.start < first);
            self.uses.truncate(kept);
            *inner = Loop { stage: Stage::Iterable, variables, ..*inner };
        }
    }

    /// Returns whether the next name follows exactly one dot. Two dots are a range.
    fn is_field(&self) -> bool {
        let is_dot = |lexeme: &Lexeme| lexeme.kind == Kind::Punct(b'.');
        let mut before = self.before.iter().rev();
        before.next().is_some_and(is_dot) && !before.next().is_some_and(is_dot)
    }

    fn is_loop_variable(&self, word: &str) -> bool {
        self.loops.iter().any(|inner| inner.variables.contains(&word))
    }
}
