//! Durations in specs.

use std::{fmt, str::FromStr, time::Duration};

use kube_core::Rule;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

/// CEL expression for the number of seconds in a span. CEL's `duration` has no unit for days, so each day is parsed as
/// 1 hour, and the other 23 hours are added.
const SECONDS: &str =
    "(self.contains('d') ? int(self.split('d')[0]) * 82800 : 0) + duration(self.replace('d', 'h')).getSeconds()";

/// A duration such as `30s`, `5m`, `1h30m` or `30d`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Span(pub String);

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not a duration; use a value such as 30s, 5m, 1h30m or 30d")]
pub struct SpanError {
    text: String,
}

impl Span {
    /// Parses the duration.
    ///
    /// The current schema allows only whole days, hours, minutes and seconds, which the parser accepts. A value stored
    /// under an earlier, less strict schema may fail to parse.
    pub fn duration(&self) -> Result<Duration, SpanError> {
        types::parse::duration(&self.0).map_err(|_| SpanError { text: self.0.clone() })
    }

    /// Returns a CEL rule that accepts the spans from `min` to `max`, inclusive. At least one bound must be given.
    pub(crate) fn range(min: Option<&str>, max: Option<&str>, message: &str) -> Rule {
        let compare = |operator: &str, bound: &str| {
            let bound = types::parse::duration(bound).expect("the bounds in the schemas are durations");
            format!("{SECONDS} {operator} {}", bound.as_secs())
        };
        let comparisons = [min.map(|min| compare(">=", min)), max.map(|max| compare("<=", max))];
        let rule = comparisons.into_iter().flatten().collect::<Vec<_>>().join(" && ");
        Rule::from((rule.as_str(), message))
    }

    /// Returns a CEL rule that limits the optional field `part` to half of the field `whole`, which needs a default.
    pub(crate) fn at_most_half(part: &str, whole: &str, message: &str) -> Rule {
        let seconds = |field: &str| SECONDS.replace("self", &format!("self.{field}"));
        let rule = format!("!has(self.{part}) || 2 * ({}) <= {}", seconds(part), seconds(whole));
        Rule::from((rule.as_str(), message))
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
                "rule": "self.matches('^([0-9]{1,4}d)?([0-9]{1,6}h)?([0-9]{1,6}m)?([0-9]{1,6}s)?$')",
                "message": "must be a duration such as 30s, 5m, 1h30m or 30d"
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
        assert_eq!([seconds("30d"), seconds("1d12h")], [2_592_000, 129_600]);
        // The extremes of what the schema accepts.
        assert_eq!([seconds("0s"), seconds("007m"), seconds("999999h999999m1s")], [0, 420, 999_999 * 3660 + 1]);
    }

    #[test]
    fn invalid_duration_is_quoted_in_the_error() {
        for text in ["", "5", "m", "5w", "-5m", "99999999999999999999h"] {
            let error = text.parse::<Span>().unwrap_err();
            assert!(error.to_string().contains(&format!("{text:?}")), "{error}");
        }
    }
}
