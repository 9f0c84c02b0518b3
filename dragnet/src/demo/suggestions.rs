//! Suggests commands that continue the story, in a form that works in another terminal.

use std::{env, path::Path};

use anyhow::{Context as _, Result};
use cli::{args::DEFAULT_CLUSTER, render::shell_quote};

use super::story::{self, Story};

/// Returns the lines to paste into a shell: any settings that it needs, and 3 commands with comments.
pub(super) fn lines(story: &Story, addresses: &[String]) -> Result<Vec<String>> {
    let mut lines = Vec::new();
    let program = env::current_exe().context("failed to find this program")?;
    lines.extend(path_setting(&program, &env::var_os("PATH").unwrap_or_default()));
    let addresses = addresses.join(",");
    if addresses != DEFAULT_CLUSTER || env::var_os("DRAGNET_CLUSTER").is_some() {
        lines.push(format!("export DRAGNET_CLUSTER={addresses}"));
    }
    let host = story::EMAIL.split('/').next().unwrap_or_default();
    // The comments have no quotes, because an interactive zsh reads them as commands.
    lines.extend([
        "# Find the variants of the web shell, including one that no rule matches.".to_owned(),
        format!("dragnet file similar {}", story.sha256(story::WEB_SHELL)?),
        "# See where the address of the intruder appears.".to_owned(),
        format!("dragnet search {} --corpus {}", story::INTRUDER_ADDRESS, story::CORPUS),
        "# Review the workstation that received the e-mail.".to_owned(),
        format!("dragnet host show {host}"),
    ]);
    Ok(lines)
}

/// Returns the command that puts `program` on the search path, unless `dragnet` already runs it. After `make demo`, the
/// program is only in the build directory.
fn path_setting(program: &Path, search_path: &std::ffi::OsStr) -> Option<String> {
    let found = env::split_paths(search_path).find_map(|dir| dir.join("dragnet").canonicalize().ok());
    if found.as_deref() == Some(program) {
        return None;
    }
    let dir = shell_quote(program.parent()?.to_str()?)?;
    Some(format!("export PATH={dir}:\"$PATH\""))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn path_is_set_unless_it_leads_to_this_program_first() {
        let root = tempfile::tempdir().unwrap();
        let root = root.path().canonicalize().unwrap();
        let (own, other) = (root.join("my build"), root.join("other"));
        for dir in [&own, &other] {
            fs::create_dir(dir).unwrap();
            fs::write(dir.join("dragnet"), "").unwrap();
        }
        let setting = |dirs: &[&Path]| path_setting(&own.join("dragnet"), &env::join_paths(dirs).unwrap());
        let expected = Some(format!("export PATH='{}':\"$PATH\"", own.display()));
        assert_eq!(setting(&[&root, &own, &other]), None);
        assert_eq!(setting(&[&other, &own]), expected);
        assert_eq!(setting(&[&root]), expected);
    }
}
