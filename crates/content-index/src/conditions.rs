//! Evaluates rule preconditions against a file's name and the facts that the index stores, such as the file's first
//! bytes. Does not use the 4-gram bitmap.

use prefilter::{TextVariables, integers};
use rules::{Comparison, Literal, Precondition, Test, TextVariable, Value};
use types::FileKind;

use crate::{
    facts::{Facts, POINTER_OFFSET},
    members::{Content, HEAD_BYTES, Pool},
};

/// Returns `false` if the file, or each member of the pool, certainly does not satisfy `precondition`.
///
/// `texts` holds the file's string variables, if they are known.
pub(crate) fn may_satisfy(
    content: &Content,
    precondition: &Precondition,
    literals: &[Literal],
    texts: Option<&TextVariables<'_>>,
) -> bool {
    match content {
        Content::File { facts, size } => {
            Subject::File { facts, size: *size }.may_satisfy(precondition, literals, texts)
        }
        Content::Pool(pool) => {
            pool.heads().iter().any(|head| Subject::Pooled { head, pool }.may_satisfy(precondition, literals, None))
        }
    }
}

/// The data that a precondition is evaluated against: a file's stored facts, the members of a pool that start with the
/// same bytes, or the value of a string variable.
#[derive(Clone, Copy)]
enum Subject<'s> {
    File { facts: &'s Facts, size: u64 },
    Pooled { head: &'s [u8; HEAD_BYTES], pool: &'s Pool },
    Text(&'s [u8]),
}

/// The reason why an expression has no integer value.
enum NoValue {
    /// The expression is undefined in YARA. Any comparison with an undefined value is false.
    Undefined,
    /// The index does not store enough about the file to compute the value.
    Unknown,
}

impl<'s> Subject<'s> {
    /// Returns `false` if this file or string certainly does not satisfy `precondition`.
    fn may_satisfy(self, precondition: &Precondition, literals: &[Literal], texts: Option<&TextVariables<'_>>) -> bool {
        let may_satisfy = |operand: &Precondition| self.may_satisfy(operand, literals, texts);
        match (precondition, self) {
            (Precondition::Never, _) => false,
            (Precondition::At(at, literal), _) => self.may_match_at(at, &literals[*literal as usize]),
            (Precondition::Test(test), _) => self.may_pass(test),
            (Precondition::All(all), _) => all.iter().all(may_satisfy),
            (Precondition::AtLeast(count, all), _) => all.iter().filter(|it| may_satisfy(it)).count() >= *count,
            (Precondition::Contains(literal), Self::Text(text)) => {
                (0..=text.len()).any(|at| literals[*literal as usize].matches_at(text, at))
            }
            // The zero padding of a short file cannot be mistaken for part of the PE or ELF magic number.
            (Precondition::FileType(types), Self::File { facts, .. }) => types.allows(FileKind::detect(&facts.head)),
            (Precondition::Imphash(imphash), Self::File { facts, .. }) => facts.may_have_imphash(imphash),
            (Precondition::FileType(types), Self::Pooled { head, .. }) => {
                types.allows(FileKind::Other) || (head == b"\x7fE" && types.allows(FileKind::Elf))
            }
            (Precondition::Imphash(_), Self::Pooled { .. }) => false,
            (Precondition::Text(variable, inner), Self::File { .. }) => texts
                .and_then(|texts| text_of(*variable, texts))
                .is_none_or(|text| Subject::Text(text).may_satisfy(inner, literals, None)),
            (Precondition::Contains(_), Self::File { .. })
            | (Precondition::Contains(_) | Precondition::Text(..), Self::Pooled { .. })
            | (Precondition::FileType(_) | Precondition::Imphash(_) | Precondition::Text(..), Self::Text(_))
            | (Precondition::Always | Precondition::Pieces(_) | Precondition::FileHash(_), _)
            | (Precondition::VersionInfo(_) | Precondition::Exports(_) | Precondition::SignerName(_), _) => true,
        }
    }

    fn may_match_at(self, at: &Value, literal: &Literal) -> bool {
        match self.offset(at, literal.len()) {
            Ok(at) => {
                let expected = literal.bytes.iter().zip(&literal.mask);
                self.known_from(at).iter().zip(expected).all(|(actual, (byte, mask))| actual & mask == *byte)
            }
            Err(NoValue::Undefined) => false,
            Err(NoValue::Unknown) => true,
        }
    }

    fn may_pass(self, Test { left, comparison, right }: &Test) -> bool {
        match (self.value(left), self.value(right)) {
            (Ok(left), Ok(right)) => integers::compare(left, *comparison, right),
            (Err(NoValue::Undefined), _) | (_, Err(NoValue::Undefined)) => false,
            (Err(NoValue::Unknown), Ok(right)) => self.may_compare(left, right, *comparison, false),
            (Ok(left), Err(NoValue::Unknown)) => self.may_compare(right, left, *comparison, true),
            (Err(NoValue::Unknown), Err(NoValue::Unknown)) => true,
        }
    }

    /// Returns `false` if the little that is known about a pooled member's `value` rules out its `comparison` with
    /// `number`. The number is the right operand unless `is_swapped`.
    fn may_compare(self, value: &Value, number: i64, comparison: Comparison, is_swapped: bool) -> bool {
        let Self::Pooled { head, pool } = self else { return true };
        match value {
            Value::FileSize => {
                let (min, max) = (i64::from(pool.min_size), i64::from(pool.max_size));
                [min, max, number.clamp(min, max)].into_iter().any(|size| match is_swapped {
                    false => integers::compare(size, comparison, number),
                    true => integers::compare(number, comparison, size),
                })
            }
            Value::Read { bytes: 4, big_endian, at, .. }
                if comparison == Comparison::Equal && **at == Value::Number(0) =>
            {
                let [a, b, c, d, ..] = number.to_le_bytes();
                *head == if *big_endian { [d, c] } else { [a, b] }
            }
            _ => true,
        }
    }

    fn value(self, value: &Value) -> Result<i64, NoValue> {
        let signed = |value: u64| i64::try_from(value).map_err(|_| NoValue::Unknown);
        let overlay = || self.facts()?.overlay(self.size()).ok_or(NoValue::Undefined);
        match value {
            Value::Number(number) => Ok(*number),
            Value::FileSize if matches!(self, Self::Pooled { .. }) => Err(NoValue::Unknown),
            Value::FileSize => signed(self.size()),
            Value::OverlayOffset => signed(overlay()?.0),
            Value::OverlaySize => signed(overlay()?.1),
            Value::Certificates => self.facts()?.certificates().map(i64::from).ok_or(NoValue::Undefined),
            Value::Read { bytes, signed, big_endian, at } => {
                let bytes = self.known_from(self.offset(at, *bytes)?).get(..*bytes).ok_or(NoValue::Unknown)?;
                integers::read(bytes, *signed, *big_endian).ok_or(NoValue::Unknown)
            }
            Value::Binary(operator, left, right) => {
                integers::apply(self.value(left)?, *operator, self.value(right)?).ok_or(NoValue::Undefined)
            }
        }
    }

    /// Evaluates the offset expression `at`. Returns `NoValue::Undefined` if reading `len` bytes there would be out of
    /// bounds.
    fn offset(self, at: &Value, len: usize) -> Result<u64, NoValue> {
        let at = u64::try_from(self.value(at)?).ok();
        at.filter(|at| at.saturating_add(len as u64) <= self.size()).ok_or(NoValue::Undefined)
    }

    /// Returns the bytes at `offset` that are known without reading the file, such as the first bytes that the index
    /// stores. They may include padding past the end of the file.
    fn known_from(self, offset: u64) -> &'s [u8] {
        let within = |start: u64, bytes: &'s [u8]| bytes.get(usize::try_from(offset.checked_sub(start)?).ok()?..);
        match self {
            Self::Text(text) => within(0, text).unwrap_or_default(),
            Self::Pooled { head, .. } => within(0, head).unwrap_or_default(),
            Self::File { facts, .. } => {
                let pointee = within(u32::from_le_bytes(facts.pointer).into(), &facts.pointee);
                let known = [within(0, &facts.head), within(POINTER_OFFSET, &facts.pointer), pointee];
                known.into_iter().flatten().max_by_key(|bytes| bytes.len()).unwrap_or_default()
            }
        }
    }

    /// Returns the size, or its upper bound for pooled members.
    fn size(self) -> u64 {
        match self {
            Self::Pooled { pool, .. } => pool.max_size.into(),
            Self::File { size, .. } => size,
            Self::Text(text) => text.len() as u64,
        }
    }

    /// Returns the facts from which the values of the PE module are computed.
    fn facts(self) -> Result<&'s Facts, NoValue> {
        match self {
            Self::File { facts, .. } => Ok(facts),
            Self::Pooled { .. } => Err(NoValue::Undefined),
            Self::Text(_) => Err(NoValue::Unknown),
        }
    }
}

/// Returns the value of a string variable, or `None` if it must be treated as unknown. `owner` is always unknown,
/// because it can change while the file stays the same.
fn text_of<'t>(variable: TextVariable, texts: &TextVariables<'t>) -> Option<&'t [u8]> {
    match variable {
        TextVariable::FileName => Some(texts.file_name),
        TextVariable::FilePath => Some(texts.file_path),
        TextVariable::Extension => Some(texts.extension),
        TextVariable::Owner => None,
    }
}
