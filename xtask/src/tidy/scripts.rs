//! Checks the syntax of shell scripts. Otherwise a syntax error shows only when execution reaches it.

use std::path::Path;

use anyhow::Result;

use crate::process::program;
use crate::workspace::Workspace;

pub(super) fn check(workspace: &Workspace) -> Result<Vec<String>> {
    let mut problems = Vec::new();
    for file in workspace.files()? {
        let Some(text) = workspace.text(&file)? else { continue };
        if let Some(shell) = shell_of(&file, &text) {
            let failure_output = failure_output(shell, &workspace.workspace_root.join(&file))?;
            problems.extend(
                failure_output
                    .map(|failure_output| format!("{} has a {shell} syntax error: {failure_output}", file.display())),
            );
        }
    }
    Ok(problems)
}

/// Returns the shell named in a script's shebang, or `bash` for an `.sh` file without one.
pub(crate) fn shell_of(file: &Path, text: &str) -> Option<&'static str> {
    let first_line = text.lines().next().unwrap_or_default();
    let interpreter = first_line.strip_prefix("#!").and_then(|line| {
        let mut programs = line.split_whitespace().filter_map(|word| word.rsplit('/').next());
        programs.find(|name| *name != "env" && !name.starts_with('-'))
    });
    match interpreter {
        Some("sh" | "dash") => Some("sh"),
        Some("bash") => Some("bash"),
        Some(_other) => None,
        None => file.extension().is_some_and(|extension| extension == "sh").then_some("bash"),
    }
}

fn failure_output(shell: &str, script: &Path) -> Result<Option<String>> {
    program(shell, &["-n", &script.to_string_lossy()]).failure_output()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_scripts_by_shebang_or_extension() {
        assert_eq!(shell_of(Path::new(".ci/run"), "#!/usr/bin/env bash\n"), Some("bash"));
        assert_eq!(shell_of(Path::new("install"), "#!/bin/sh\n"), Some("sh"));
        assert_eq!(shell_of(Path::new("tools/setup.sh"), "echo"), Some("bash"));
        assert_eq!(shell_of(Path::new("run"), "#!/usr/bin/env -S bash -eo pipefail\n"), Some("bash"));
        assert_eq!(shell_of(Path::new("README.md"), "# Dragnet"), None);
    }

    #[test]
    fn a_script_with_an_open_if_is_found() {
        let dir = tempfile::tempdir().unwrap();
        let script = dir.path().join("broken.sh");
        std::fs::write(&script, "if true; then\n").unwrap();
        assert!(failure_output("bash", &script).unwrap().is_some());

        std::fs::write(&script, "if true; then echo; fi\n").unwrap();
        assert_eq!(failure_output("bash", &script).unwrap(), None);
    }
}
