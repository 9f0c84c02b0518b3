//! Simplifies preconditions for a known file kind, which fixes the file's first bytes.

use rules::{Comparison, Literal, Precondition, Test, Value};
use types::FileKind;

/// Returns `precondition` simplified for files of the given kind.
pub(super) fn assume(precondition: &Precondition, kind: FileKind, literals: &[Literal]) -> Precondition {
    let resolved = |holds: Option<bool>| match holds {
        Some(true) => Precondition::Always,
        Some(false) => Precondition::Never,
        None => precondition.clone(),
    };
    match precondition {
        Precondition::FileType(gate) => resolved(Some(gate.allows(kind))),
        Precondition::Test(test) => resolved(evaluate_for_kind(test, kind)),
        Precondition::At(at, literal) if **at == Value::Number(0) => {
            let literal = &literals[*literal as usize];
            let exact = literal.mask.iter().take_while(|mask| **mask == 0xff).count();
            match starts_with(kind, &literal.bytes[..exact]) {
                Some(true) if exact < literal.len() => precondition.clone(),
                starts => resolved(starts),
            }
        }
        Precondition::All(all) => {
            Precondition::all(all.iter().map(|precondition| assume(precondition, kind, literals)))
        }
        Precondition::AtLeast(count, all) => {
            Precondition::at_least(*count, all.iter().map(|precondition| assume(precondition, kind, literals)))
        }
        Precondition::Always
        | Precondition::Never
        | Precondition::Contains(_)
        | Precondition::VersionInfo(_)
        | Precondition::At(..)
        | Precondition::Text(..)
        | Precondition::Imphash(_)
        | Precondition::Exports(_)
        | Precondition::Pieces(_) => precondition.clone(),
    }
}

/// Evaluates a comparison with the file's first bytes, such as `uint16(0) == 0x5a4d`, if the kind decides it.
fn evaluate_for_kind(test: &Test, kind: FileKind) -> Option<bool> {
    let Test { left: Value::Read { bytes, signed: _, big_endian, at }, comparison, right: Value::Number(number) } =
        test
    else {
        return None;
    };
    if **at != Value::Number(0) {
        return None;
    }
    let mut wanted = number.to_le_bytes()[..*bytes].to_vec();
    // Leave out-of-range constants to libyara.
    if i64::from_le_bytes(std::array::from_fn(|at| wanted.get(at).copied().unwrap_or(0))) != *number {
        return None;
    }
    if *big_endian {
        wanted.reverse();
    }
    match (comparison, starts_with(kind, &wanted)) {
        (Comparison::Equal, starts) => starts,
        // The opposite case is undecided, because the value is undefined in a file that is too short.
        (Comparison::NotEqual, Some(true)) => Some(false),
        _ => None,
    }
}

/// Returns whether files of this kind start with `bytes`, or `None` if that depends on the file.
fn starts_with(kind: FileKind, bytes: &[u8]) -> Option<bool> {
    let known: &[u8] = match kind {
        FileKind::Other => {
            let is_other = FileKind::detect(bytes) == FileKind::Other;
            return if is_other { None } else { Some(false) };
        }
        FileKind::Elf => b"\x7fELF",
        FileKind::Pe => b"MZ",
    };
    let both = known.len().min(bytes.len());
    if known[..both] != bytes[..both] {
        Some(false)
    } else if bytes.len() <= known.len() {
        Some(true)
    } else {
        None
    }
}
