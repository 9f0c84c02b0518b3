//! Durations in specs.

use std::{fmt, str::FromStr, time::Duration};

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

/// A duration such as `30s`, `5m` or `1h30m`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Span(pub String);

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not a duration; use a value such as 30s, 5m or 1h30m")]
pub struct SpanError {
    text: String,
}

impl Span {
    /// Parses the duration. This can fail for a value that was stored under an earlier, less strict schema.
    pub fn duration(&self) -> Result<Duration, SpanError> {
        let invalid = || SpanError { text: self.0.clone() };
        let mut total = Duration::ZERO;
        let mut rest = self.0.as_str();
        if rest.is_empty() {
            return Err(invalid());
        }
        while !rest.is_empty() {
            let digits = rest.bytes().take_while(u8::is_ascii_digit).count();
            let number: u64 = rest[..digits].parse().map_err(|_| invalid())?;
            let seconds = match rest.as_bytes().get(digits) {
                Some(b's') => 1,
                Some(b'm') => 60,
                Some(b'h') => 3600,
                _other => return Err(invalid()),
            };
            let part = number.checked_mul(seconds).ok_or_else(invalid)?;
            total = total.checked_add(Duration::from_secs(part)).ok_or_else(invalid)?;
            rest = &rest[digits + 1..];
        }
        Ok(total)
    }
}

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl FromStr for Span {
    type Err = SpanError;

    fn from_str(text: &str) -> Result<Self, SpanError> {
        let span = Self(text.to_owned());
        span.duration().map(|_| span)
    }
}

impl JsonSchema for Span {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> std::borrow::Cow<'static, str> {
        "Span".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        // A CEL rule instead of a pattern, so that users see a readable message and not a regular expression.
        json_schema!({
            "type": "string",
            "maxLength": 16,
            "minLength": 2,
            "x-kubernetes-validations": [{
                "rule": "self.matches('^([0-9]{1,6}h)?([0-9]{1,6}m)?([0-9]{1,6}s)?$')",
                "message": "must be a duration such as 30s, 5m or 1h30m"
            }]
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_compound_durations() {
        let seconds = |text: &str| text.parse::<Span>().unwrap().duration().unwrap().as_secs();
        assert_eq!([seconds("30s"), seconds("5m"), seconds("1h30m"), seconds("24h")], [30, 300, 5400, 86_400]);
    }

    #[test]
    fn invalid_duration_is_quoted_in_the_error() {
        for text in ["", "5", "m", "5d", "-5m", "5m 3s", "99999999999999999999h"] {
            let error = text.parse::<Span>().unwrap_err();
            assert!(error.to_string().contains(&format!("{text:?}")), "{error}");
        }
    }
}
