//! Checks that no code embeds the checkout's path at compile time.
//!
//! Checkouts share a build directory. Cargo would recompile such a crate and its dependents for each of them.

use anyhow::Result;

use crate::workspace::Workspace;

/// Split so that this file passes its own check.
const MACRO: &str = concat!("env!(", "\"CARGO_MANIFEST_DIR\")");

pub(super) fn check(workspace: &Workspace) -> Result<Vec<String>> {
    let mut problems = Vec::new();
    for file in workspace.files()?.iter().filter(|file| file.extension().is_some_and(|extension| extension == "rs")) {
        let text = workspace.text(file)?.unwrap_or_default();
        problems.extend(uses(&text).map(|line| format!("{}:{line} uses {MACRO}; read it at run time", file.display())));
    }
    Ok(problems)
}

/// Returns the numbers of the lines that use the macro.
fn uses(text: &str) -> impl Iterator<Item = usize> {
    let is_use = |line: &str| line.contains(MACRO) && !line.trim_start().starts_with("//");
    (1..).zip(text.lines()).filter(move |(_, line)| is_use(line)).map(|(number, _)| number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_macro_is_found() {
        let text = format!("env::var(\"CARGO_MANIFEST_DIR\");\nPath::new({MACRO});\n// Unlike `{MACRO}`.\n");
        assert_eq!(uses(&text).collect::<Vec<_>>(), [2]);
    }
}
