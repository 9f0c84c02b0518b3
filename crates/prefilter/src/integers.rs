//! Evaluates integer operations in preconditions the same way as libyara. `None` represents YARA's `undefined`.

use rules::{Comparison, Operator};

#[inline]
pub fn compare(left: i64, comparison: Comparison, right: i64) -> bool {
    match comparison {
        Comparison::Equal => left == right,
        Comparison::NotEqual => left != right,
        Comparison::Less => left < right,
        Comparison::LessOrEqual => left <= right,
        Comparison::Greater => left > right,
        Comparison::GreaterOrEqual => left >= right,
    }
}

#[inline]
pub fn apply(left: i64, operator: Operator, right: i64) -> Option<i64> {
    Some(match operator {
        Operator::Or => left | right,
        Operator::Xor => left ^ right,
        Operator::And => left & right,
        Operator::Add => left.wrapping_add(right),
        Operator::Subtract => left.wrapping_sub(right),
        Operator::Multiply => left.wrapping_mul(right),
        Operator::ShiftLeft => match right {
            ..0 => return None,
            0..64 => left << right,
            64.. => 0,
        },
    })
}

/// Decodes an integer of 1, 2 or 4 bytes.
#[inline]
pub fn read(bytes: &[u8], signed: bool, big_endian: bool) -> Option<i64> {
    let add = |sum: i64, byte: &u8| sum << 8 | i64::from(*byte);
    let value = if big_endian { bytes.iter().fold(0, add) } else { bytes.iter().rev().fold(0, add) };
    let unused = 64 - 8 * u32::try_from(bytes.len()).ok()?;
    Some(if signed { value << unused >> unused } else { value })
}
