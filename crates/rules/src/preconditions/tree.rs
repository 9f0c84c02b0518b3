//! The expression tree for preconditions. A precondition may accept a file that the rule does not match, but never
//! rejects a file that the rule matches.

use serde::{Deserialize, Serialize};
use types::FileTypeConstraint;

use super::value::{Test, Value};

/// A masked byte string, which matches where `file & mask == bytes`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Hash, Default, Serialize, Deserialize)]
pub struct Literal {
    pub bytes: Vec<u8>,
    pub mask: Vec<u8>,
}

impl Literal {
    pub(super) fn push(&mut self, byte: u8, mask: u8) {
        self.bytes.push(byte & mask);
        self.mask.push(mask);
    }

    #[inline]
    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Returns whether the literal occurs in `file` at offset `at`.
    #[inline]
    pub fn matches_at(&self, file: &[u8], at: usize) -> bool {
        let Some(actual) = file.get(at..).and_then(|rest| rest.get(..self.len())) else { return false };
        let to_u64 = |bytes: &[u8; 8]| u64::from_le_bytes(*bytes);
        let ((actual, actual_rest), (mask, mask_rest), (bytes, bytes_rest)) =
            (actual.as_chunks::<8>(), self.mask.as_chunks::<8>(), self.bytes.as_chunks::<8>());
        actual.iter().zip(mask).zip(bytes).all(|((actual, mask), bytes)| to_u64(actual) & to_u64(mask) == to_u64(bytes))
            && actual_rest.iter().zip(mask_rest).zip(bytes_rest).all(|((actual, mask), byte)| actual & mask == *byte)
    }

    /// Returns the literal without leading and trailing wildcards.
    pub(super) fn trimmed(&self) -> Self {
        let start = self.mask.iter().position(|mask| *mask != 0).unwrap_or(self.len());
        let end = self.mask.iter().rposition(|mask| *mask != 0).map_or(start, |last| last + 1);
        Self { bytes: self.bytes[start..end].to_vec(), mask: self.mask[start..end].to_vec() }
    }

    /// Returns the length of the longest run of bytes that are known, ignoring case.
    pub fn longest_known_run(&self) -> usize {
        self.mask.split(|mask| mask | 0x20 != 0xff).map(<[u8]>::len).max().unwrap_or(0)
    }
}

/// A piece of a pattern, with the minimum and maximum gap to the previous piece.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Piece {
    pub min_gap: usize,
    pub max_gap: usize,
    pub literal: Literal,
}

/// The string variables that preconditions can test. Other variables are treated as unknown.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum TextVariable {
    FileName,
    FilePath,
    Extension,
    Owner,
}

/// A necessary condition for a rule to match. Literals are indexes into a separate table.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum Precondition {
    /// No constraint: any file may match.
    #[default]
    Always,
    Never,
    /// The literal occurs somewhere in the file.
    Contains(u32),
    /// The pieces occur in the file with the given gaps.
    Pieces(Vec<Piece>),
    /// The literal occurs at the given offset.
    At(Box<Value>, u32),
    Test(Box<Test>),
    FileType(FileTypeConstraint),
    /// The literal occurs in or after a PE file's version information.
    VersionInfo(u32),
    /// `pe.imphash()` has this value.
    Imphash([u8; 16]),
    /// A PE file exports a function with exactly this name.
    Exports(u32),
    /// The precondition holds for a string variable, evaluated as if it were the file.
    Text(TextVariable, Box<Precondition>),
    All(Vec<Precondition>),
    AtLeast(usize, Vec<Precondition>),
}

impl Precondition {
    /// Returns the conjunction of `preconditions`. Duplicates are removed only as long as the list is short.
    pub fn all(preconditions: impl IntoIterator<Item = Self>) -> Self {
        const MAX_DEDUPLICATED: usize = 32;
        let add = |operands: &mut Vec<Self>, precondition| {
            if operands.len() > MAX_DEDUPLICATED || !operands.contains(&precondition) {
                operands.push(precondition);
            }
        };
        let mut operands = Vec::new();
        for precondition in preconditions {
            match precondition {
                Self::Never => return Self::Never,
                Self::Always => {}
                Self::All(inner) => inner.into_iter().for_each(|precondition| add(&mut operands, precondition)),
                precondition => add(&mut operands, precondition),
            }
        }
        match operands.len() {
            0 => Self::Always,
            1 => operands.swap_remove(0),
            _ => Self::All(operands),
        }
    }

    /// Returns a precondition that holds if at least `count` of the given preconditions hold. Duplicates count
    /// separately.
    pub fn at_least(count: usize, preconditions: impl IntoIterator<Item = Self>) -> Self {
        let mut operands = Vec::new();
        let mut open = 0;
        for precondition in preconditions {
            match precondition {
                Self::Never => {}
                Self::Always => open += 1,
                Self::AtLeast(1, inner) if count == 1 => operands.extend(inner),
                precondition => operands.push(precondition),
            }
        }
        match count.saturating_sub(open) {
            0 => Self::Always,
            count if operands.len() < count => Self::Never,
            _ if operands.len() == 1 => operands.swap_remove(0),
            count if operands.len() == count => Self::all(operands),
            count => Self::AtLeast(count, operands),
        }
    }

    /// Returns the disjunction of `preconditions`.
    pub(super) fn one_of(preconditions: impl IntoIterator<Item = Self>) -> Self {
        Self::at_least(1, preconditions)
    }

    /// Calls `visit` for each literal that may be searched for in the whole file.
    pub fn for_each_literal(&self, visit: &mut dyn FnMut(u32)) {
        match self {
            Self::Contains(literal) => visit(*literal),
            Self::All(all) | Self::AtLeast(_, all) => {
                all.iter().for_each(|precondition| precondition.for_each_literal(visit))
            }
            Self::Always
            | Self::Never
            | Self::At(..)
            | Self::Test(_)
            | Self::FileType(_)
            | Self::VersionInfo(_)
            | Self::Imphash(_)
            | Self::Exports(_)
            | Self::Pieces(_)
            | Self::Text(..) => {}
        }
    }

    /// Replaces each literal index `i` with `numbers[i]`.
    pub fn renumber(&mut self, numbers: &[u32]) {
        match self {
            Self::Contains(literal) | Self::At(_, literal) | Self::VersionInfo(literal) | Self::Exports(literal) => {
                *literal = numbers[*literal as usize]
            }
            Self::Text(_, precondition) => precondition.renumber(numbers),
            Self::All(all) | Self::AtLeast(_, all) => {
                all.iter_mut().for_each(|precondition| precondition.renumber(numbers))
            }
            Self::Always | Self::Never | Self::Test(_) | Self::FileType(_) | Self::Imphash(_) | Self::Pieces(_) => {}
        }
    }

    /// Returns the number of nodes in the tree.
    pub(super) fn size(&self) -> usize {
        match self {
            Self::Always
            | Self::Never
            | Self::Contains(_)
            | Self::At(..)
            | Self::Test(_)
            | Self::FileType(_)
            | Self::VersionInfo(_)
            | Self::Imphash(_)
            | Self::Exports(_) => 1,
            Self::Pieces(pieces) => 1 + pieces.len(),
            Self::Text(_, precondition) => 1 + precondition.size(),
            Self::All(all) | Self::AtLeast(_, all) => 1 + all.iter().map(Self::size).sum::<usize>(),
        }
    }
}
