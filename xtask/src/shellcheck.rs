//! Runs ShellCheck on the repository's shell scripts.

use std::path::Path;

use anyhow::Result;

use crate::process::program;
use crate::tidy::shell_of;
use crate::workspace::{Workspace, path};

/// Scripts that ShellCheck skips because they have known warnings. `tidy` still checks their syntax. Do not add to this
/// list.
const EXEMPT: &[&str] = &[
    "e2e/cluster/api-server.sh",
    "e2e/cluster/cluster.sh",
    "e2e/cluster/keys.sh",
    "e2e/cluster/node.sh",
    "e2e/cluster/paths.sh",
    "e2e/cluster/play.sh",
    "tools/rocksdb.sh",
    "tools/setup.sh",
];

pub(crate) fn check(workspace: &Workspace) -> Result<()> {
    let mut scripts = Vec::new();
    for file in workspace.files()? {
        let is_script = workspace.text(&file)?.is_some_and(|text| shell_of(&file, &text).is_some());
        if is_script && !EXEMPT.iter().any(|exempt| file == Path::new(exempt)) {
            scripts.push(path(&workspace.workspace_root.join(file))?);
        }
    }
    program("shellcheck", &scripts.iter().map(String::as_str).collect::<Vec<_>>()).run()
}
