//! Evaluates preconditions against a file's size and name alone, so that the caller need not read the file.
//!
//! A precondition has no negation above its leaves. Assuming that every unknown leaf holds therefore never excludes a
//! file that matches.

use rules::{Literal, Precondition, TextVariable, Units, Value};

use crate::{TextVariables, integers};

/// Returns `false` if no unit can report a match in a file with this size and name, whatever its content and owner.
pub fn metadata_may_match(units: &Units, size: i64, texts: TextVariables<'_>) -> bool {
    let file = Subject { literals: units.literals(), texts, size, bytes: None };
    // A private unit reports nothing, and the units that use it include its precondition.
    units.iter().any(|unit| !unit.is_private && file.may_hold(&unit.precondition))
}

impl TextVariables<'_> {
    /// Returns whether `variable` may satisfy `test`, the operand of a [`Precondition::Text`]. Returns `None` for the
    /// owner.
    pub fn may_satisfy(self, variable: TextVariable, test: &Precondition, literals: &[Literal]) -> Option<bool> {
        let file = Subject { literals, texts: self, size: 0, bytes: None };
        Some(file.variable(variable)?.may_hold(test))
    }
}

/// The file or string variable that a precondition applies to.
#[derive(Clone, Copy)]
struct Subject<'a> {
    literals: &'a [Literal],
    texts: TextVariables<'a>,
    size: i64,
    /// The value of a string variable. `None` for the file, whose content is unknown.
    bytes: Option<&'a [u8]>,
}

impl Subject<'_> {
    fn may_hold(&self, precondition: &Precondition) -> bool {
        match precondition {
            Precondition::Never => false,
            Precondition::Test(test) => (self.value(&test.left).zip(self.value(&test.right)))
                .is_none_or(|(left, right)| integers::compare(left, test.comparison, right)),
            Precondition::Contains(literal) => self
                .bytes
                .is_none_or(|bytes| (0..=bytes.len()).any(|at| self.literals[*literal as usize].matches_at(bytes, at))),
            Precondition::At(at, literal) => self.bytes.zip(self.value(at)).is_none_or(|(bytes, at)| {
                usize::try_from(at).is_ok_and(|at| self.literals[*literal as usize].matches_at(bytes, at))
            }),
            Precondition::Text(variable, inner) => self.variable(*variable).is_none_or(|text| text.may_hold(inner)),
            Precondition::All(all) => all.iter().all(|operand| self.may_hold(operand)),
            Precondition::AtLeast(count, all) => {
                all.iter().filter(|operand| self.may_hold(operand)).take(*count).count() == *count
            }
            Precondition::Always
            | Precondition::Pieces(_)
            | Precondition::FileType(_)
            | Precondition::VersionInfo(_)
            | Precondition::Imphash(_)
            | Precondition::FileHash(_)
            | Precondition::Exports(_)
            | Precondition::SignerName(_) => true,
        }
    }

    /// Returns a string variable as a subject, or `None` if its value is unknown.
    fn variable(&self, variable: TextVariable) -> Option<Self> {
        let bytes = match variable {
            TextVariable::FileName => self.texts.file_name,
            TextVariable::FilePath => self.texts.file_path,
            TextVariable::Extension => self.texts.extension,
            TextVariable::Owner => return None,
        };
        Some(Self { size: i64::try_from(bytes.len()).ok()?, bytes: Some(bytes), ..*self })
    }

    /// Evaluates `value`. Returns `None` if it depends on the content or is undefined.
    fn value(&self, value: &Value) -> Option<i64> {
        match value {
            Value::Number(number) => Some(*number),
            Value::FileSize => Some(self.size),
            Value::Binary(operator, left, right) => integers::apply(self.value(left)?, *operator, self.value(right)?),
            Value::OverlayOffset | Value::OverlaySize | Value::Certificates | Value::Read { .. } => None,
        }
    }
}
