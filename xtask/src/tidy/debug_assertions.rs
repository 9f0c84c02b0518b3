//! Checks that only crates with debug assertions use them.
//!
//! The `dev` profile disables them except for the crates that it lists. In any other crate, no test would run them.

use std::path::Path;

use anyhow::{Context, Result};

use crate::tidy::code::{tokens, without_comments_and_literals};
use crate::workspace::Workspace;

pub(super) fn check(workspace: &Workspace) -> Result<Vec<String>> {
    let manifest = workspace.text(Path::new("Cargo.toml"))?.context("the root manifest is not UTF-8")?;
    let sources = workspace.rust_files()?;
    let mut problems = Vec::new();
    for member in workspace.members().filter(|member| !are_enabled(&manifest, &member.name)) {
        for file in sources.iter().filter(|file| file.starts_with(workspace.dir(member))) {
            if are_used(&workspace.text(file)?.unwrap_or_default()) {
                problems.push(format!(
                    "{} has a debug assertion that never runs; write a test, or add `{}.debug-assertions = true` \
                     under `[profile.dev.package]`",
                    file.display(),
                    member.name
                ));
            }
        }
    }
    Ok(problems)
}

/// Returns whether the root manifest enables debug assertions in the tests' build of `package`.
fn are_enabled(manifest: &str, package: &str) -> bool {
    let setting = format!("{package}.debug-assertions = true");
    let table = manifest.lines().skip_while(|line| *line != "[profile.dev.package]").skip(1);
    table.take_while(|line| !line.starts_with('[')).any(|line| line.starts_with(&setting))
}

/// Returns whether `source` has code that depends on debug assertions.
fn are_used(source: &str) -> bool {
    let code = without_comments_and_literals(source);
    tokens(&code).windows(2).any(|pair| {
        matches!(pair, ["debug_assert" | "debug_assert_eq" | "debug_assert_ne", "!"] | ["debug_assertions", ")" | ","])
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_macros_and_conditional_code() {
        for source in [
            "debug_assert!(a);",
            "debug_assert_eq!(a, b);",
            "debug_assert_ne!(a, b);",
            "#[cfg(debug_assertions)] fn f() {}",
            "if cfg!(all(debug_assertions, unix)) {}",
        ] {
            assert!(are_used(source), "{source}");
        }
        assert!(!are_used("assert!(a); command.debug_assert(); // debug_assert!(a)"));
    }

    #[test]
    fn only_the_dev_profile_enables_them() {
        let manifest = "[profile.dev.package]\na.debug-assertions = true\nb.debug-assertions = false\n\
            # c.debug-assertions = true\n[profile.release.package]\nd.debug-assertions = true\n";
        assert_eq!(["a", "b", "c", "d"].map(|package| are_enabled(manifest, package)), [true, false, false, false]);
    }
}
