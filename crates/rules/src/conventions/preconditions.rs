//! Adapts preconditions, which test the usual values of the variables, to THOR's conventions.

use crate::preconditions::{Literal, LiteralTable, Precondition, TextVariable};

/// Returns a precondition that passes every file for which the rule can match under THOR's conventions.
pub(crate) fn relax_for_thor(precondition: Precondition, literals: &mut LiteralTable) -> Precondition {
    let mut relax_all = |operands: Vec<Precondition>| -> Vec<Precondition> {
        operands.into_iter().map(|operand| relax_for_thor(operand, literals)).collect()
    };
    match precondition {
        Precondition::All(operands) => Precondition::all(relax_all(operands)),
        Precondition::AtLeast(count, operands) => Precondition::at_least(count, relax_all(operands)),
        Precondition::Text(TextVariable::FilePath, _) => Precondition::Always,
        // A name differs on its host only if a collector escaped it.
        Precondition::Text(TextVariable::FileName | TextVariable::Extension, _) => {
            Precondition::at_least(1, [precondition, contains(TextVariable::FileName, "%", literals)])
        }
        // An owner differs only if an archive records it.
        Precondition::Text(TextVariable::Owner, _) => {
            let is_member = contains(TextVariable::FilePath, types::MEMBER_SEPARATOR, literals);
            Precondition::at_least(1, [precondition, is_member])
        }
        Precondition::Always
        | Precondition::Never
        | Precondition::Contains(_)
        | Precondition::Pieces(_)
        | Precondition::At(..)
        | Precondition::Test(_)
        | Precondition::FileType(_)
        | Precondition::VersionInfo(_)
        | Precondition::Imphash(_)
        | Precondition::Exports(_)
        | Precondition::SignerName(_)
        | Precondition::FileHash(_) => precondition,
    }
}

fn contains(variable: TextVariable, text: &str, literals: &mut LiteralTable) -> Precondition {
    let literal = literals.intern(Literal { bytes: text.as_bytes().to_vec(), mask: vec![0xff; text.len()] });
    Precondition::Text(variable, Box::new(Precondition::Contains(literal)))
}
