//! Enrichment data attached to findings.

use serde_json::Value;

/// The result of looking up the file in one dataset when the finding was created.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Enrichment {
    pub dataset: String,
    /// The dataset version that was queried, or empty if unknown.
    pub version: String,
    pub result: LookupResult,
    /// The source that answered while the dataset was being migrated: `current` for the existing source, or `candidate`
    /// for its replacement. Empty if the dataset had only one source.
    pub source: String,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum LookupResult {
    /// The value as stored in the dataset.
    Found(Vec<u8>),
    /// The dataset does not contain the file.
    Missing,
    /// The lookup failed or was not attempted. Contains a human-readable reason. The file may or may not be in the
    /// dataset.
    Unavailable(String),
}

impl LookupResult {
    /// Returns the name of the state, as used in stored and printed findings.
    pub fn state(&self) -> &'static str {
        match self {
            Self::Found(_) => "found",
            Self::Missing => "missing",
            Self::Unavailable(_) => "unavailable",
        }
    }
}

impl Enrichment {
    /// Returns whether the result came from the candidate source, which is the source that the dataset is being
    /// migrated to.
    pub fn is_from_candidate(&self) -> bool {
        self.source == "candidate"
    }

    /// Returns the value as JSON, or `None` if the lookup found no value.
    ///
    /// JSON objects and arrays are parsed, and anything else becomes a string. Invalid UTF-8 is replaced, but the
    /// Parquet column keeps the original bytes. Keys are sorted.
    pub fn json(&self) -> Option<Value> {
        let LookupResult::Found(value) = &self.result else { return None };
        match serde_json::from_slice::<Value>(value) {
            Ok(mut parsed @ (Value::Object(_) | Value::Array(_))) => {
                parsed.sort_all_objects();
                Some(parsed)
            }
            _ => Some(Value::String(String::from_utf8_lossy(value).into_owned())),
        }
    }

    /// Returns a short summary of the looked-up value for display. If the value names a package, the summary shows only
    /// the package and its version, if any. Otherwise it shows the value itself, or a placeholder if there is no value.
    ///
    /// The text is untrusted and is not escaped.
    pub fn summary(&self) -> String {
        match &self.result {
            LookupResult::Missing => "-".to_owned(),
            LookupResult::Unavailable(_) => "unavailable".to_owned(),
            LookupResult::Found(value) => package(value).unwrap_or_else(|| String::from_utf8_lossy(value).into_owned()),
        }
    }
}

fn package(value: &[u8]) -> Option<String> {
    let Ok(Value::Object(fields)) = serde_json::from_slice(value) else { return None };
    let text = |name| fields.get(name).and_then(Value::as_str).filter(|text: &&str| !text.is_empty());
    let package = text("package")?;
    Some(match text("package_version").or(text("version")) {
        Some(version) => format!("{package} {version}"),
        None => package.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn found(value: &str) -> Enrichment {
        let result = LookupResult::Found(value.as_bytes().to_vec());
        Enrichment { dataset: "packages".to_owned(), version: String::new(), result, source: String::new() }
    }

    #[test]
    fn summary_shows_package_and_version() {
        let summary = |value| found(value).summary();
        assert_eq!(summary(r#"{"package":"coreutils","version":"9.1-1","known_good":true}"#), "coreutils 9.1-1");
        assert_eq!(summary(r#"{"package":"coreutils","package_version":"9.1-1","version":"x"}"#), "coreutils 9.1-1");
        assert_eq!(summary(r#"{"package":"coreutils"}"#), "coreutils");
        for other in ["seen in 1999", "", "[1]", r#"{"package":7}"#, r#"{"version":"9"}"#] {
            assert_eq!(summary(other), other);
        }
    }

    #[test]
    fn summary_distinguishes_missing_from_unavailable() {
        let with_result = |result| Enrichment { result, ..found("") };
        assert_eq!(with_result(LookupResult::Missing).summary(), "-");
        assert_eq!(with_result(LookupResult::Unavailable("away".to_owned())).summary(), "unavailable");
        assert_eq!(with_result(LookupResult::Missing).json(), None);
    }

    #[test]
    fn only_objects_and_arrays_are_parsed_as_json() {
        assert_eq!(found(r#"{"a":1}"#).json(), Some(json!({"a": 1})));
        assert_eq!(found(r#"[{"b":1,"a":2}]"#).json().unwrap().to_string(), r#"[{"a":2,"b":1}]"#);
        assert_eq!(found("007").json(), Some(json!("007")));
        assert_eq!(found("7").json(), Some(json!("7")));
    }
}
