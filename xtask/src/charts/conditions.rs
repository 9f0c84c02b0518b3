//! Generates the "Conditions" and "Reasons" sections of the CRD reference from `crates/crd/src/conditions.rs`.
//!
//! That file is parsed as text so that xtask does not depend on a Kubernetes client.

use std::fmt::Write as _;

use anyhow::{Result, ensure};

/// Renders the sections from the source text of `conditions.rs`.
pub(super) fn sections(source: &str) -> Result<String> {
    let (conditions, reasons) = (meanings(source), reasons(source));
    ensure!(!conditions.is_empty(), "found no condition descriptions in conditions.rs");
    ensure!(!reasons.is_empty(), "found no reason constants in conditions.rs");
    let mut text = "\n## Conditions\n\n| condition | meaning when true |\n|---|---|\n".to_owned();
    for (name, meaning) in conditions {
        writeln!(text, "| `{name}` | {meaning} |")?;
    }
    text.push_str("\n## Reasons\n\nReasons are stable identifiers for programs. The accompanying messages are for people and may change.\n\n");
    text.push_str("| reason | meaning |\n|---|---|\n");
    for (name, meaning) in reasons {
        writeln!(text, "| `{name}` | {meaning} |")?;
    }
    Ok(text)
}

/// Extracts the `Name => "meaning",` arms of the function `meaning`, including arms that rustfmt wrapped in a block.
fn meanings(source: &str) -> Vec<(&str, &str)> {
    let body = source.split_once("fn meaning(").map_or("", |(_, rest)| rest);
    let body = body.split_once("\n    }\n").map_or(body, |(body, _)| body);
    let mut arms = Vec::new();
    let mut open_arm = None;
    for line in body.lines().map(str::trim) {
        let string_literal = || line.strip_prefix('"')?.strip_suffix('"');
        if let Some(arm) = line.strip_suffix("\",").and_then(|line| line.split_once(" => \"")) {
            arms.push(arm);
        } else if let Some(name) = line.strip_suffix(" => {") {
            open_arm = Some(name);
        } else if let Some(arm) = open_arm.zip(string_literal()) {
            arms.push(arm);
        }
    }
    arms
}

/// Extracts the constants of `mod reason` with their doc comments.
fn reasons(source: &str) -> Vec<(&str, String)> {
    let body = source.split_once("mod reason {").map_or("", |(_, rest)| rest);
    let body = body.split_once("\n}\n").map_or(body, |(body, _)| body);
    let mut reasons = Vec::new();
    let mut description: Vec<&str> = Vec::new();
    for line in body.lines().map(str::trim) {
        if let Some(text) = line.strip_prefix("/// ") {
            description.push(text);
        } else if let Some(name) = line.strip_suffix("\";").and_then(|line| line.rsplit('"').next()) {
            reasons.push((name, std::mem::take(&mut description).join(" ")));
        }
    }
    reasons
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOURCE: &str = r#"
    pub fn meaning(self) -> &'static str {
        match self {
            Ready => "it does",
            Degraded => {
                "it does not"
            }
        }
    }
pub mod reason {
    /// All is
    /// well.
    pub const AS_EXPECTED: &str = "AsExpected";
}
"#;

    #[test]
    fn every_condition_and_reason_has_a_line() {
        let text = sections(SOURCE).unwrap();
        assert!(text.contains("| `Ready` | it does |\n| `Degraded` | it does not |\n"), "{text}");
        assert!(text.contains("| `AsExpected` | All is well. |\n"), "{text}");
    }

    #[test]
    fn rejects_unrecognized_source() {
        assert!(sections("fn main() {}").is_err());
    }
}
