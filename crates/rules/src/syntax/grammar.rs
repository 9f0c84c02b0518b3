//! Recognizes the common forms of a statement. This grammar accepts a subset of what `yara-x-parser` accepts.
//!
//! Each method consumes one construct, or returns `None` if the next tokens do not form that construct.

use yara_x_parser::cst::SyntaxKind::{self, *};

use super::Word;

/// Maximum recursion depth, far below the limits of `yara-x-parser` and `unsafe_syntax`.
const MAX_DEPTH: usize = 64;
/// The backtracking budget per token of a statement. Each attempt to parse a nested construct costs 1. Without a
/// budget, parsing can take exponential time.
const ATTEMPTS_PER_WORD: usize = 16;

const ARITHMETIC: &[SyntaxKind] = &[PLUS, HYPHEN, ASTERISK, BACKSLASH, PERCENT, SHL, SHR, AMPERSAND, PIPE, CARET];
#[rustfmt::skip]
const COMPARISONS: &[SyntaxKind] = &[
    EQ, NE, LT, LE, GT, GE, MATCHES_KW, IEQUALS_KW,
    CONTAINS_KW, ICONTAINS_KW, STARTSWITH_KW, ISTARTSWITH_KW, ENDSWITH_KW, IENDSWITH_KW,
];
const QUANTIFIERS: &[SyntaxKind] = &[ALL_KW, ANY_KW, NONE_KW];

/// Returns whether the tokens are exactly one import or rule.
pub(super) fn accepts(words: &[Word<'_>]) -> bool {
    let mut grammar = Grammar { words, at: 0, depth: 0, attempts_left: ATTEMPTS_PER_WORD * words.len() };
    let parsed = if grammar.eat(&[IMPORT_KW]) { grammar.expect(&[STRING_LIT]) } else { grammar.rule() };
    parsed.is_some() && grammar.at == words.len() && grammar.attempts_left > 0
}

struct Grammar<'w> {
    words: &'w [Word<'w>],
    at: usize,
    depth: usize,
    attempts_left: usize,
}

impl Grammar<'_> {
    /// Returns whether the next tokens have these kinds.
    fn continues_with(&self, kinds: &[SyntaxKind]) -> bool {
        self.words[self.at..].iter().map(|word| &word.kind).take(kinds.len()).eq(kinds)
    }

    /// Consumes the next token if it has one of these kinds.
    fn eat(&mut self, kinds: &[SyntaxKind]) -> bool {
        let is_next = self.words.get(self.at).is_some_and(|word| kinds.contains(&word.kind));
        self.at += usize::from(is_next);
        is_next
    }

    /// Consumes the next tokens if they have these kinds, in order. Otherwise consumes nothing and returns `None`.
    fn expect(&mut self, sequence: &[SyntaxKind]) -> Option<()> {
        self.continues_with(sequence).then(|| self.at += sequence.len())
    }

    /// Tries to parse a nested construct with `construct`. On failure, backtracks to the starting token.
    fn attempt(&mut self, construct: impl FnOnce(&mut Self) -> Option<()>) -> Option<()> {
        if self.depth == MAX_DEPTH {
            self.attempts_left = 0;
        }
        self.attempts_left = self.attempts_left.checked_sub(1)?;
        let start = self.at;
        self.depth += 1;
        let parsed = construct(self);
        self.depth -= 1;
        if parsed.is_none() {
            self.at = start;
        }
        parsed
    }

    fn separated(&mut self, separators: &[SyntaxKind], member: fn(&mut Self) -> Option<()>) -> Option<()> {
        member(self)?;
        while self.eat(separators) {
            member(self)?;
        }
        Some(())
    }

    /// Calls `member` to parse one or more items. Continues while the next token has the kind `first`.
    fn repeated(&mut self, first: SyntaxKind, member: fn(&mut Self) -> Option<()>) -> Option<()> {
        member(self)?;
        while self.continues_with(&[first]) {
            member(self)?;
        }
        Some(())
    }

    fn parenthesized(&mut self, inside: impl FnOnce(&mut Self) -> Option<()>) -> Option<()> {
        self.expect(&[L_PAREN])?;
        self.attempt(inside)?;
        self.expect(&[R_PAREN])
    }

    fn rule(&mut self) -> Option<()> {
        let is_private = self.eat(&[PRIVATE_KW]);
        if self.eat(&[GLOBAL_KW]) && !is_private {
            self.eat(&[PRIVATE_KW]);
        }
        self.expect(&[RULE_KW, IDENT])?;
        if self.eat(&[COLON]) {
            self.repeated(IDENT, |it| it.expect(&[IDENT]))?;
        }
        self.expect(&[L_BRACE])?;
        if self.expect(&[META_KW, COLON]).is_some() {
            self.repeated(IDENT, Self::metadata)?;
        }
        if self.expect(&[STRINGS_KW, COLON]).is_some() {
            self.repeated(PATTERN_IDENT, Self::pattern)?;
        }
        self.expect(&[CONDITION_KW, COLON])?;
        self.condition()?;
        self.expect(&[R_BRACE])
    }

    fn metadata(&mut self) -> Option<()> {
        self.expect(&[IDENT, EQUAL])?;
        // An escape may make the value invalid UTF-8, which `unsafe_syntax` checks.
        if self.words.get(self.at)?.text.contains("\\x") {
            return None;
        }
        self.expect(&[HYPHEN, INTEGER_LIT])
            .or_else(|| self.eat(&[STRING_LIT, INTEGER_LIT, TRUE_KW, FALSE_KW]).then_some(()))
    }

    fn pattern(&mut self) -> Option<()> {
        self.expect(&[PATTERN_IDENT, EQUAL])?;
        if !self.eat(&[STRING_LIT, REGEXP]) {
            self.expect(&[L_BRACE])?;
            self.hex_sequence()?;
            self.expect(&[R_BRACE])?;
        }
        // An invalid argument is left for the caller to reject.
        loop {
            if self.eat(&[BASE64_KW, BASE64WIDE_KW]) {
                self.expect(&[L_PAREN, STRING_LIT, R_PAREN]);
            } else if self.eat(&[XOR_KW]) {
                self.expect(&[L_PAREN, INTEGER_LIT, R_PAREN])
                    .or_else(|| self.expect(&[L_PAREN, INTEGER_LIT, HYPHEN, INTEGER_LIT, R_PAREN]));
            } else if !self.eat(&[ASCII_KW, WIDE_KW, NOCASE_KW, FULLWORD_KW, PRIVATE_KW]) {
                return Some(());
            }
        }
    }

    /// Consumes bytes and alternatives, with jumps between them.
    fn hex_sequence(&mut self) -> Option<()> {
        loop {
            if !self.eat(&[HEX_BYTE]) {
                self.parenthesized(|it| it.separated(&[PIPE], Self::hex_sequence))?;
            }
            while self.eat(&[HEX_BYTE]) {}
            if !self.continues_with(&[L_BRACKET]) && !self.continues_with(&[L_PAREN]) {
                return Some(());
            }
            while self.eat(&[L_BRACKET]) {
                let has_start = self.eat(&[INTEGER_LIT]);
                if self.eat(&[HYPHEN]) {
                    self.eat(&[INTEGER_LIT]);
                } else if !has_start {
                    return None;
                }
                self.expect(&[R_BRACKET])?;
            }
        }
    }

    fn condition(&mut self) -> Option<()> {
        self.separated(&[AND_KW, OR_KW], Self::operand)
    }

    fn operand(&mut self) -> Option<()> {
        if self.eat(&[PATTERN_IDENT]) {
            self.place()
        } else if self.eat(&[TRUE_KW, FALSE_KW]) {
            Some(())
        } else if self.eat(&[NOT_KW, DEFINED_KW]) {
            self.attempt(Self::operand)
        } else if self.eat(&[FOR_KW]) {
            self.for_loop()
        } else if self.expect(&[INTEGER_LIT, PERCENT, OF_KW]).or_else(|| self.attempt(Self::quantified)).is_some() {
            match self.attempt(Self::pattern_set) {
                Some(()) => self.place(),
                None => self.parenthesized(|it| it.separated(&[COMMA], |it| it.expect(&[IDENT]))),
            }
        } else {
            self.attempt(|it| it.separated(COMPARISONS, Self::expression))
                .or_else(|| self.parenthesized(Self::condition))
        }
    }

    /// Consumes a single-token quantifier followed by the keyword `of`.
    fn quantified(&mut self) -> Option<()> {
        (self.eat(QUANTIFIERS) || self.eat(&[INTEGER_LIT])).then(|| self.expect(&[OF_KW]))?
    }

    /// Consumes the optional `at` or `in` after a pattern or a set of patterns.
    fn place(&mut self) -> Option<()> {
        if self.eat(&[AT_KW]) {
            self.expression()
        } else if self.eat(&[IN_KW]) {
            self.range()
        } else {
            Some(())
        }
    }

    fn pattern_set(&mut self) -> Option<()> {
        let member = |it: &mut Self| it.expect(&[PATTERN_IDENT, ASTERISK]).or_else(|| it.expect(&[PATTERN_IDENT]));
        self.expect(&[THEM_KW]).or_else(|| self.parenthesized(|it| it.separated(&[COMMA], member)))
    }

    fn for_loop(&mut self) -> Option<()> {
        if self.attempt(Self::quantified).is_some() {
            self.pattern_set()?;
        } else {
            (self.eat(QUANTIFIERS) || self.eat(&[INTEGER_LIT])).then_some(())?;
            self.separated(&[COMMA], |it| it.expect(&[IDENT]))?;
            self.expect(&[IN_KW])?;
            self.attempt(Self::range)
                .or_else(|| self.attempt(|it| it.parenthesized(|it| it.separated(&[COMMA], Self::expression))))
                .or_else(|| self.name())?;
        }
        self.expect(&[COLON])?;
        self.parenthesized(Self::condition)
    }

    fn range(&mut self) -> Option<()> {
        self.parenthesized(|it| {
            it.expression()?;
            it.expect(&[DOT, DOT])?;
            it.expression()
        })
    }

    fn expression(&mut self) -> Option<()> {
        self.separated(ARITHMETIC, Self::term)
    }

    fn term(&mut self) -> Option<()> {
        if self.eat(&[INTEGER_LIT, FLOAT_LIT, STRING_LIT, REGEXP, FILESIZE_KW, ENTRYPOINT_KW]) {
            Some(())
        } else if self.eat(&[PATTERN_COUNT]) {
            if self.eat(&[IN_KW]) { self.range() } else { Some(()) }
        } else if self.eat(&[PATTERN_OFFSET, PATTERN_LENGTH]) {
            self.index()
        } else if self.eat(&[HYPHEN, TILDE]) {
            self.attempt(Self::term)
        } else if self.continues_with(&[L_PAREN]) {
            self.parenthesized(Self::expression)
        } else {
            self.name()
        }
    }

    /// Consumes a name with its fields, arguments and indexes.
    fn name(&mut self) -> Option<()> {
        self.expect(&[IDENT])?;
        loop {
            if !self.continues_with(&[L_PAREN]) {
                self.index()?;
            } else if self.expect(&[L_PAREN, R_PAREN]).is_none() {
                self.parenthesized(|it| it.separated(&[COMMA], Self::condition))?;
            }
            if self.expect(&[DOT, IDENT]).is_none() {
                return Some(());
            }
        }
    }

    /// Consumes an optional index in brackets.
    fn index(&mut self) -> Option<()> {
        if !self.eat(&[L_BRACKET]) {
            return Some(());
        }
        self.attempt(Self::expression)?;
        self.expect(&[R_BRACKET])
    }
}
