//! Parses integer expressions and comparisons that use a file's size and bytes. Evaluation is left to the prefilter.

use serde::{Deserialize, Serialize};
use yara_x_parser::cst::SyntaxKind;

use crate::{file_type::strip_parentheses, syntax::Word};

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Value {
    Number(i64),
    FileSize,
    /// `pe.overlay.offset`
    OverlayOffset,
    /// `pe.overlay.size`
    OverlaySize,
    /// Offset of a PE file's certificate table, or 0 if it has none.
    Certificates,
    /// An integer read, such as `uint32(at)`.
    Read {
        bytes: usize,
        signed: bool,
        big_endian: bool,
        at: Box<Value>,
    },
    Binary(Operator, Box<Value>, Box<Value>),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Operator {
    Or,
    Xor,
    And,
    ShiftLeft,
    Add,
    Subtract,
    Multiply,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

/// A comparison. As in libyara, it is false if either side is undefined.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Test {
    pub left: Value,
    pub comparison: Comparison,
    pub right: Value,
}

impl Test {
    /// Returns the negation, which is also false if either side is undefined.
    pub(super) fn negated(self) -> Self {
        let comparison = match self.comparison {
            Comparison::Equal => Comparison::NotEqual,
            Comparison::NotEqual => Comparison::Equal,
            Comparison::Less => Comparison::GreaterOrEqual,
            Comparison::LessOrEqual => Comparison::Greater,
            Comparison::Greater => Comparison::LessOrEqual,
            Comparison::GreaterOrEqual => Comparison::Less,
        };
        Self { comparison, ..self }
    }
}

/// Parses a comparison of two integer expressions. Returns `None` for anything else.
pub(super) fn test(words: &[Word<'_>]) -> Option<Test> {
    let words = strip_parentheses(words).unwrap_or(words);
    let mut found = None;
    let mut depth = 0_usize;
    for (at, word) in words.iter().enumerate() {
        let comparison = match word.kind {
            SyntaxKind::L_PAREN | SyntaxKind::L_BRACKET => {
                depth += 1;
                continue;
            }
            SyntaxKind::R_PAREN | SyntaxKind::R_BRACKET => {
                depth = depth.saturating_sub(1);
                continue;
            }
            SyntaxKind::EQ => Comparison::Equal,
            SyntaxKind::NE => Comparison::NotEqual,
            SyntaxKind::LT => Comparison::Less,
            SyntaxKind::LE => Comparison::LessOrEqual,
            SyntaxKind::GT => Comparison::Greater,
            SyntaxKind::GE => Comparison::GreaterOrEqual,
            _ => continue,
        };
        if depth == 0 && found.replace((at, comparison)).is_some() {
            return None;
        }
    }
    let (at, comparison) = found?;
    Some(Test { left: value(&words[..at])?, comparison, right: value(&words[at + 1..])? })
}

/// Parses an integer expression of literals, `filesize`, `uint32(..)` and most operators.
pub(super) fn value(words: &[Word<'_>]) -> Option<Value> {
    let (value, rest) = binary(words, 0, 0)?;
    rest.is_empty().then_some(value)
}

/// Binary operators, from lowest to highest precedence.
const OPERATORS: [&[(&str, Operator)]; 6] = [
    &[("|", Operator::Or)],
    &[("^", Operator::Xor)],
    &[("&", Operator::And)],
    &[("<<", Operator::ShiftLeft)],
    &[("+", Operator::Add), ("-", Operator::Subtract)],
    &[("*", Operator::Multiply)],
];

/// Maximum nesting depth of parentheses and calls. This also limits the length of an operator chain, because each
/// operator adds a level to the tree.
const MAX_DEPTH: usize = 16;

type Read<'o, 'a, T> = Option<(T, &'o [Word<'a>])>;

fn binary<'o, 'a>(words: &'o [Word<'a>], level: usize, depth: usize) -> Read<'o, 'a, Value> {
    let Some(operators) = OPERATORS.get(level) else { return factor(words, depth) };
    let (mut value, mut rest) = binary(words, level + 1, depth)?;
    let mut length = 0;
    while let Some((operator, after)) = rest.split_first()
        && let Some((_, operator)) = operators.iter().find(|(text, _)| *text == operator.text)
    {
        length += 1;
        if length > MAX_DEPTH {
            return None;
        }
        let (right, after) = binary(after, level + 1, depth)?;
        value = Value::Binary(*operator, Box::new(value), Box::new(right));
        rest = after;
    }
    Some((value, rest))
}

fn factor<'o, 'a>(words: &'o [Word<'a>], depth: usize) -> Read<'o, 'a, Value> {
    if depth > MAX_DEPTH {
        return None;
    }
    let (first, rest) = words.split_first()?;
    match first.kind {
        SyntaxKind::INTEGER_LIT => Some((Value::Number(super::number(first.text)?), rest)),
        SyntaxKind::FILESIZE_KW => Some((Value::FileSize, rest)),
        SyntaxKind::L_PAREN => parenthesized(words, depth),
        SyntaxKind::IDENT if first.text == "pe" => match rest {
            [dot, overlay, other_dot, field, rest @ ..]
                if [dot.text, overlay.text, other_dot.text] == [".", "overlay", "."] =>
            {
                match field.text {
                    "offset" => Some((Value::OverlayOffset, rest)),
                    "size" => Some((Value::OverlaySize, rest)),
                    _ => None,
                }
            }
            _ => None,
        },
        SyntaxKind::IDENT => {
            let (bytes, signed, big_endian) = reader(first.text)?;
            let (at, rest) = parenthesized(rest, depth)?;
            Some((Value::Read { bytes, signed, big_endian, at: Box::new(at) }, rest))
        }
        _ => None,
    }
}

fn parenthesized<'o, 'a>(words: &'o [Word<'a>], depth: usize) -> Read<'o, 'a, Value> {
    let (open, rest) = words.split_first()?;
    let (value, rest) = binary(rest, 0, depth + 1)?;
    let (close, rest) = rest.split_first()?;
    (open.kind == SyntaxKind::L_PAREN && close.kind == SyntaxKind::R_PAREN).then_some((value, rest))
}

/// Parses a function name such as `uint32be` into its width in bytes, whether it is signed, and whether it is
/// big-endian.
pub(super) fn reader(name: &str) -> Option<(usize, bool, bool)> {
    let (signed, name) = name.strip_prefix('u').map_or((true, name), |name| (false, name));
    let (big_endian, name) = name.strip_suffix("be").map_or((false, name), |name| (true, name));
    let bytes = match name {
        "int8" => 1,
        "int16" => 2,
        "int32" => 4,
        _ => return None,
    };
    Some((bytes, signed, big_endian))
}
