//! Checks that no file contains machine-specific paths or package registry hosts, which would not work for other
//! developers.

use anyhow::Result;

use crate::workspace::Workspace;

/// Directories whose contents vary by machine. The strings are split so that this file passes its own check.
const DIRS: &[&str] = &[concat!("/", "work/"), concat!("/", "root/"), concat!("/", "home/")];

/// Host names of package registries, which belong only in a package manager's configuration. Each name is split at its
/// first dot so that this file passes its own check.
const HOSTS: &[(&str, &str)] = &[
    ("index", "crates.io"),
    ("static", "crates.io"),
    ("deb", "debian.org"),
    ("security", "debian.org"),
    ("registry", "npmjs.org"),
    ("files", "pythonhosted.org"),
    ("proxy", "golang.org"),
    ("repo", "maven.apache.org"),
    ("repo1", "maven.org"),
];

pub(super) fn check(workspace: &Workspace) -> Result<Vec<String>> {
    let mut problems = Vec::new();
    for file in workspace.files()? {
        let Some(text) = workspace.text(&file)? else { continue };
        for (number, line) in (1..).zip(text.lines()) {
            problems
                .extend(machine_specific_text(line).map(|word| format!("{}:{number} contains {word}", file.display())));
        }
    }
    Ok(problems)
}

fn machine_specific_text(line: &str) -> Option<String> {
    let dir = DIRS.iter().find(|dir| has_absolute_path(line, dir)).map(|dir| (*dir).to_owned());
    dir.or_else(|| HOSTS.iter().map(|(label, domain)| format!("{label}.{domain}")).find(|host| line.contains(host)))
}

/// Returns whether a path in `line` starts with `dir`. A match inside a path, as in `$TMP/work/`, does not count.
fn has_absolute_path(line: &str, dir: &str) -> bool {
    line.match_indices(dir).any(|(at, _)| {
        let before = line[..at].chars().next_back();
        !before.is_some_and(|c| c.is_alphanumeric() || "._-~*?})]>".contains(c))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_absolute_path_of_a_machine_is_found() {
        for dir in DIRS {
            for line in [format!("cd {dir}x"), format!("\"{dir}x\""), format!("file://{dir}x")] {
                assert_eq!(machine_specific_text(&line).as_deref(), Some(*dir), "{line}");
            }
        }
    }

    #[test]
    fn a_package_host_is_found() {
        let line = format!("registry = \"sparse+https://{}.{}/\"", HOSTS[0].0, HOSTS[0].1);
        assert!(machine_specific_text(&line).is_some());
    }

    #[test]
    fn ignores_a_match_inside_a_path() {
        for line in ["${TMP}/work/x", "target/work/x", "~/work/x", "<dir>/home/x", "work/x"] {
            assert_eq!(machine_specific_text(line), None, "{line}");
        }
    }
}
