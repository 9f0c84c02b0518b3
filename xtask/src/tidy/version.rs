//! Checks that the changelog, the charts, the examples and the documentation name the version in `Cargo.toml`.

use std::path::Path;

use anyhow::Result;

use crate::workspace::Workspace;

/// Files and directories in which image tags and package names must have the current version.
const CHECKED: &[&str] = &["Containerfile", "README.md", "docs", "examples"];
/// The text before the version in an image tag or a package name.
const PREFIXES: &[&str] = &["dragnet:", "dragnet-", "dragnet_"];

pub(super) fn check(workspace: &Workspace) -> Result<Vec<String>> {
    let mut problems = Vec::new();
    for file in workspace.files()? {
        let Some(text) = workspace.text(&file)? else { continue };
        problems.extend(problem(&file, &text, env!("CARGO_PKG_VERSION")));
    }
    Ok(problems)
}

fn problem(file: &Path, text: &str, current: &str) -> Option<String> {
    let other = versions(file, text).into_iter().find(|version| *version != current)?;
    Some(format!("{} has version {other:?}, but Cargo.toml has {current}", file.display()))
}

/// Returns the versions of Dragnet that a file names as current.
fn versions<'a>(file: &Path, text: &'a str) -> Vec<&'a str> {
    if file == Path::new("CHANGELOG.md") {
        let heading = text.lines().find_map(|line| line.strip_prefix("## ")).unwrap_or_default();
        vec![heading.trim_end_matches(" (unreleased)")]
    } else if file.ends_with("Chart.yaml") {
        // The annotations, which come last, have the API versions of the CRDs.
        let lines = text.lines().take_while(|line| *line != "annotations:");
        let fields = lines.filter_map(|line| line.trim_start().split_once(": "));
        fields.filter(|(key, _)| ["version", "appVersion"].contains(key)).map(|(_, value)| value).collect()
    } else if CHECKED.iter().any(|path| file.starts_with(path)) {
        PREFIXES.iter().flat_map(|prefix| text.split(*prefix).skip(1)).filter_map(leading_version).collect()
    } else {
        Vec::new()
    }
}

/// Returns the `MAJOR.MINOR.PATCH` at the start of `text`.
fn leading_version(text: &str) -> Option<&str> {
    let version = text.split(|c: char| !c.is_ascii_digit() && c != '.').next()?.trim_end_matches('.');
    (version.split('.').count() == 3).then_some(version)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_another_version_is_reported() {
        for (file, text) in [
            ("CHANGELOG.md", "# Changelog\n\n## 1.2.3 (unreleased)\n\n## 1.1.0\n"),
            ("charts/a/Chart.yaml", "version: 2.0.0\nappVersion: 1.2.3\n"),
            ("charts/a/Chart.yaml", "dependencies:\n  - name: b\n    version: 1.2.3\nannotations:\n  version: v1\n"),
            ("examples/job.yaml", "namespace: dragnet-system\nimage: dragnet:1.2.3\n"),
            ("docs/install.md", "dragnet-1.2.3.tgz, dragnet:7601"),
        ] {
            let expected = format!("{file} has version \"1.2.3\", but Cargo.toml has 2.0.0");
            assert_eq!(problem(Path::new(file), text, "2.0.0"), Some(expected));
            assert_eq!(problem(Path::new(file), &text.replace("1.2.3", "2.0.0"), "2.0.0"), None);
        }
    }
}
