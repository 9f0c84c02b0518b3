//! Runs `buf breaking` to check that clients generated from any release's protobuf definitions keep working.

use std::fs;

use anyhow::{Context, Result};

use crate::process::program;
use crate::upgrade;
use crate::workspace::{Workspace, path, tool};

const PROTO_DIR: &str = "crates/protocol/proto";

/// The configuration for `buf breaking`. The `PACKAGE` rules reject every change that breaks the wire format or
/// generated code, but allow definitions to move between files.
const CONFIG: &str = r#"{"version":"v2","breaking":{"use":["PACKAGE"]}}"#;

pub(crate) fn check(workspace: &Workspace) -> Result<()> {
    let root = path(&workspace.workspace_root)?;
    let buf = tool("buf/node_modules/.bin/buf")?;
    let current = format!("{root}/{PROTO_DIR}");
    let archives = workspace.workspace_root.join("target");
    fs::create_dir_all(&archives).context("failed to create the target directory")?;
    for release in upgrade::releases() {
        let archive = path(&archives.join(format!("proto-{release}.tar")))?;
        let extract =
            program("git", &["-C", &root, "archive", "--output", &archive, &format!("{release}:{PROTO_DIR}")]);
        extract.run().context("in a shallow clone, run `git fetch --unshallow`")?;
        program(&buf, &["breaking", &current, "--against", &archive, "--config", CONFIG]).run()?;
    }
    Ok(())
}
