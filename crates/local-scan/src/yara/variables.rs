//! External variables, defined with `-d NAME=VALUE`.
//!
//! Scanners and the prefilter support only Dragnet's built-in variables. User variables are therefore substituted into
//! conditions as constants.

use std::{collections::BTreeMap, ffi::CString, fmt::Write as _, mem::discriminant};

use engine::Variable;

/// Variables in the order given.
#[derive(Debug, Default)]
pub struct Variables(pub Vec<(String, Variable)>);

/// An error in a variable definition.
#[derive(Debug, PartialEq, Eq)]
pub enum DefineError {
    /// The definition has no `=`. `yara` reports the error and continues, but ignores this definition and all later
    /// definitions.
    NoValue,
    Repeated,
}

impl Variables {
    pub fn read(defines: &[Vec<u8>]) -> (Self, Option<DefineError>) {
        let mut variables: Vec<(String, Variable)> = Vec::new();
        for define in defines {
            let Some(equals) = define.iter().position(|byte| *byte == b'=') else {
                return (Self(variables), Some(DefineError::NoValue));
            };
            let name = String::from_utf8_lossy(&define[..equals]).into_owned();
            if variables.iter().any(|(existing, _)| *existing == name) {
                return (Self(variables), Some(DefineError::Repeated));
            }
            variables.push((name, value(&define[equals + 1..])));
        }
        (Self(variables), None)
    }

    /// Overrides the variable values that were stored with compiled rules. Each given variable must already be defined,
    /// with the same type.
    pub fn update(&mut self, given: Self) -> Result<(), String> {
        for (name, value) in given.0 {
            let Some((_, stored)) = self.0.iter_mut().find(|(existing, _)| *existing == name) else {
                return Err(format!("error: the rules were compiled without the variable {name:?}"));
            };
            if discriminant(stored) != discriminant(&value) {
                return Err("invalid type for external variable".to_owned());
            }
            *stored = value;
        }
        Ok(())
    }

    /// Returns the constant expression to substitute for each name.
    pub fn constants(&self) -> BTreeMap<String, String> {
        self.0.iter().map(|(name, value)| (name.clone(), constant(value))).collect()
    }
}

/// Parses a value, inferring its type from its syntax as `yara` does.
fn value(text: &[u8]) -> Variable {
    let as_text = || Variable::Text(CString::new(text).unwrap_or_default());
    let Ok(word) = std::str::from_utf8(text) else { return as_text() };
    let digits = word.strip_prefix('-').unwrap_or(word);
    let is_number = |digits: &str| digits.bytes().all(|byte| byte.is_ascii_digit());
    match digits.split_once('.') {
        Some((integer, rest)) if !integer.is_empty() && is_number(integer) && is_number(rest) => {
            word.parse().map_or_else(|_| as_text(), Variable::Float)
        }
        None if !digits.is_empty() && is_number(digits) => word.parse().map_or_else(|_| as_text(), Variable::Integer),
        Some(_) | None => match word {
            "true" | "false" => Variable::Boolean(word == "true"),
            _ => as_text(),
        },
    }
}

fn constant(value: &Variable) -> String {
    match value {
        // Parentheses keep a sign with its number. YARA has no exponent syntax, and a float needs a decimal point.
        Variable::Float(value) if value.fract() == 0.0 => format!("({value}.0)"),
        Variable::Float(value) => format!("({value})"),
        Variable::Integer(i64::MIN) => format!("({} - 1)", i64::MIN + 1),
        Variable::Integer(value) => format!("({value})"),
        // libyara treats a Boolean variable as an integer, so `flag == 1` is valid.
        Variable::Boolean(value) => u8::from(*value).to_string(),
        Variable::Text(text) => {
            let mut quoted = String::from("\"");
            for byte in text.as_bytes() {
                match byte {
                    b'"' | b'\\' => quoted.extend(['\\', char::from(*byte)]),
                    b' '..=b'~' => quoted.push(char::from(*byte)),
                    other => {
                        let _ = write!(quoted, "\\x{other:02x}");
                    }
                }
            }
            quoted + "\""
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_types_are_inferred_from_syntax() {
        let given = ["a=-5", "b=1.5", "c=true", "d=1.2.3", "e=", "f=a \"b\"\n\u{e9}", "g=.5", "h=2."];
        let (variables, error) = Variables::read(&given.map(|define| define.as_bytes().to_vec()));
        assert_eq!(error, None);
        let constants: Vec<_> = variables.constants().into_values().collect();
        let expected = ["(-5)", "(1.5)", "1", "\"1.2.3\"", "\"\"", "\"a \\\"b\\\"\\x0a\\xc3\\xa9\"", "\".5\"", "(2.0)"];
        assert_eq!(constants, expected);
    }

    #[test]
    fn parsing_stops_at_first_error() {
        let read = |given: &[&str]| {
            let given: Vec<_> = given.iter().map(|define| define.as_bytes().to_vec()).collect();
            let (variables, error) = Variables::read(&given);
            (variables.0.len(), error)
        };
        assert_eq!(read(&["a=1", "b", "c=1"]), (1, Some(DefineError::NoValue)));
        assert_eq!(read(&["a=1", "a=2"]), (1, Some(DefineError::Repeated)));
    }
}
