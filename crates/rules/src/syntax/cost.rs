//! Detects text that `yara-x-parser` may take exponential time to parse.
//!
//! The parser backtracks, and up to version 1.23 reads the arguments of a call about four times. Parsing a dozen nested
//! calls then takes many seconds, even if their closing parentheses are missing. The limits must not change with the
//! parser, because they decide which sources are split, and so affect stored unit digests.

use crate::lexer::{Kind, Lexeme, Lexer};

/// Approximate number of times that the parser reads a function call's arguments because of backtracking. Nesting
/// multiplies the cost: in `f(g(x))`, `x` is read about 16 times.
const READS_PER_CALL: u64 = 4;
/// Limit on the backtracking parser's average number of reads per token. This allows 6 nested calls in an otherwise
/// empty rule.
const MAX_AVERAGE_READS: u64 = 512;
/// Keywords that can precede `(` but are not function names.
const NOT_FUNCTIONS: [&str; 7] = ["and", "or", "not", "defined", "of", "in", "at"];

/// Returns whether `yara-x-parser` parses `text` in time proportional to its length.
pub(super) fn is_affordable(text: &str) -> bool {
    // For each open parenthesis, how many times the parser reads the tokens inside it.
    let mut open: Vec<u64> = Vec::new();
    let (mut tokens, mut total_reads, mut after_function) = (0_u64, 0_u64, false);
    for Lexeme { kind, range } in Lexer::new(text) {
        let (token, reads) = (&text[range], open.last().copied().unwrap_or(1));
        match kind {
            Kind::Punct(b'(') if after_function => open.push(reads.saturating_mul(READS_PER_CALL)),
            Kind::Punct(b'(') => open.push(reads),
            Kind::Punct(b')') => open.truncate(open.len().saturating_sub(1)),
            // The parser recovers from an unclosed parenthesis at the next rule.
            Kind::Word if token == "rule" => open.clear(),
            Kind::Word | Kind::Quoted | Kind::Punct(_) | Kind::Other => {}
        }
        after_function = kind == Kind::Word && !NOT_FUNCTIONS.contains(&token);
        tokens += 1;
        total_reads = total_reads.saturating_add(reads);
    }
    total_reads <= tokens * MAX_AVERAGE_READS
}
