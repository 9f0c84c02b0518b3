//! User-defined variables, equivalent to `yara -d`.
//!
//! Values are substituted into the sources as constants. Scanners thus need not know about the variables, and changing
//! a value changes the digests of only the units that use it. Substitution is safe because libyara accepts a constant
//! wherever it accepts a variable, and evaluates both at compile time.

use std::{
    collections::BTreeSet,
    fmt::{self, Write as _},
    str::FromStr,
};

use serde::{Deserialize, Serialize};
use types::RulesetSource;

use crate::{Replaced, replace_variables};

/// Maximum length of an identifier in libyara.
const MAX_NAME_BYTES: usize = 128;
/// Maximum length of a string value. Even with every byte escaped as `\xNN`, it fits in libyara's 8 KiB buffer.
const MAX_TEXT_BYTES: usize = 2000;

const KEYWORDS: &str = "all and any ascii at base64 base64wide condition contains defined endswith entrypoint false filesize for \
    fullword global icontains iendswith iequals import in include int16 int16be int32 int32be int8 int8be istartswith matches meta \
    nocase none not of or private rule startswith strings them true uint16 uint16be uint32 uint32be uint8 uint8be wide xor";

/// A variable and its value.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Definition {
    name: String,
    value: DefinedValue,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum DefinedValue {
    Text(String),
    Integer(i64),
    Float(f64),
    /// Represented as 0 or 1 in libyara.
    Boolean(bool),
}

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum DefinitionError {
    #[error("expected NAME=VALUE, for example environment=production")]
    NoValue,
    #[error(
        "{name:?} is not a valid variable name: use only letters, digits and underscores, and do not start with a digit"
    )]
    Name { name: String },
    #[error("{name:?} is a YARA keyword; choose another name for the variable")]
    Keyword { name: String },
    #[error("the value of {name} is too large for a number")]
    Number { name: String },
    #[error("the value of {name} must be at most {MAX_TEXT_BYTES} bytes long and contain no NUL byte")]
    Text { name: String },
}

impl Definition {
    /// Creates a definition, inferring the type as `yara -d` does: `5` and `-5` are integers, `0.5` is a float, `true`
    /// and `false` are booleans, and anything else is a string.
    pub fn new(name: &str, value: &str) -> Result<Self, DefinitionError> {
        let is_letter = |byte: u8| byte.is_ascii_alphabetic() || byte == b'_';
        let is_valid =
            name.bytes().all(|byte| is_letter(byte) || byte.is_ascii_digit()) && name.len() <= MAX_NAME_BYTES;
        let name = name.to_owned();
        if !is_valid || !name.bytes().next().is_some_and(is_letter) {
            return Err(DefinitionError::Name { name });
        }
        if KEYWORDS.split_ascii_whitespace().any(|keyword| keyword == name) {
            return Err(DefinitionError::Keyword { name });
        }
        let value = match value {
            "true" => DefinedValue::Boolean(true),
            "false" => DefinedValue::Boolean(false),
            number if is_integer(number) => match number.parse() {
                Ok(number) => DefinedValue::Integer(number),
                Err(_) => return Err(DefinitionError::Number { name }),
            },
            number if is_float(number) => match number.parse::<f64>() {
                Ok(number) if number.is_finite() => DefinedValue::Float(number),
                Ok(_) | Err(_) => return Err(DefinitionError::Number { name }),
            },
            text if text.len() > MAX_TEXT_BYTES || text.contains('\0') => return Err(DefinitionError::Text { name }),
            text => DefinedValue::Text(text.to_owned()),
        };
        Ok(Self { name, value })
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn value(&self) -> &DefinedValue {
        &self.value
    }

    /// Returns the value as a YARA literal.
    fn constant(&self) -> String {
        match &self.value {
            // Escape `import`, because `unsafe_syntax` applies extra checks to quotes that follow it.
            DefinedValue::Text(text) => quoted(text).replace("import", "\\x69mport"),
            // `i64::MIN` cannot be written as a negated literal, because its absolute value overflows.
            DefinedValue::Integer(i64::MIN) => format!("({} - 1)", i64::MIN + 1),
            DefinedValue::Integer(number) if *number < 0 => format!("({number})"),
            DefinedValue::Integer(number) => number.to_string(),
            DefinedValue::Float(number) if number.is_sign_negative() => format!("({})", format_float(*number)),
            DefinedValue::Float(number) => format_float(*number),
            DefinedValue::Boolean(value) => u8::from(*value).to_string(),
        }
    }
}

/// Parses `NAME=VALUE`. The value may be empty or contain more equals signs.
impl FromStr for Definition {
    type Err = DefinitionError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (name, value) = text.split_once('=').ok_or(DefinitionError::NoValue)?;
        Self::new(name, value)
    }
}

/// Formats the definition as `NAME=VALUE`.
impl fmt::Display for Definition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, value } = self;
        match value {
            DefinedValue::Text(text) => write!(f, "{name}={text}"),
            DefinedValue::Integer(number) => write!(f, "{name}={number}"),
            DefinedValue::Float(number) => write!(f, "{name}={}", format_float(*number)),
            DefinedValue::Boolean(value) => write!(f, "{name}={value}"),
        }
    }
}

/// Replaces each variable in the sources with its value. Returns the names of unused variables.
///
/// The caller must first check that the sources compile with `definitions`. That check guarantees that they also
/// compile after the substitution.
pub fn substitute_variables<'d>(sources: &mut [RulesetSource], definitions: &'d [Definition]) -> Vec<&'d str> {
    let constants: Vec<_> = definitions.iter().map(|it| (it.name(), it.constant())).collect();
    let constants: Vec<_> = constants.iter().map(|(name, constant)| (*name, constant.as_str())).collect();
    let mut used = BTreeSet::new();
    for source in sources {
        if let Some(Replaced { text, names }) = replace_variables(&source.text, &constants) {
            source.text = text;
            used.extend(names);
        }
    }
    definitions.iter().map(Definition::name).filter(|name| !used.contains(name)).collect()
}

/// Formats a float with a decimal point, so that it is not parsed as an integer.
fn format_float(number: f64) -> String {
    let digits = number.to_string();
    if digits.contains('.') { digits } else { digits + ".0" }
}

fn is_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

fn is_integer(text: &str) -> bool {
    let digits = text.strip_prefix('-').unwrap_or(text);
    !digits.is_empty() && is_digits(digits)
}

fn is_float(text: &str) -> bool {
    let number = text.strip_prefix('-').unwrap_or(text);
    number.split_once('.').is_some_and(|(whole, fraction)| !whole.is_empty() && is_digits(whole) && is_digits(fraction))
}

fn quoted(text: &str) -> String {
    let mut quoted = String::from('"');
    for byte in text.bytes() {
        match byte {
            b'"' | b'\\' => quoted.extend(['\\', char::from(byte)]),
            b' '..=b'~' => quoted.push(char::from(byte)),
            _ => write!(quoted, "\\x{byte:02x}").expect("writing to a String cannot fail"),
        }
    }
    quoted.push('"');
    quoted
}
