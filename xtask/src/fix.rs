//! `cargo xtask fix`: formats code, applies clippy's fixes and regenerates files. No other command modifies the source
//! tree.

use std::env;

use anyhow::{Context, Result};

use crate::process::{cargo, program};
use crate::workspace::Workspace;
use crate::{charts, fuzz, python, ui};

/// Runs the command. With `only_generated`, only regenerates files.
pub(crate) fn run(only_generated: bool) -> Result<()> {
    if !only_generated {
        fix_code()?;
    }
    regenerate()
}

fn fix_code() -> Result<()> {
    // Run clippy first, because its fixes may need formatting. The working tree usually has uncommitted changes, so
    // allow them.
    let clippy = ["clippy", "--fix", "--allow-dirty", "--allow-staged", "--workspace", "--all-targets"];
    cargo(&clippy).run()?;
    cargo(&["fmt", "--all"]).run()?;
    cargo(&["fmt", "--manifest-path", fuzz::MANIFEST]).run()?;
    python::fix()?;
    ui::fix()
}

/// Regenerates files. CRDs come first because the charts are generated from them.
fn regenerate() -> Result<()> {
    let root = Workspace::load()?.workspace_root;
    // Build with `--workspace`, as everywhere else, so that features match and nothing is compiled twice.
    cargo(&["build", "--workspace", "--bin", "crds"]).run()?;
    let crds = env::current_exe().context("failed to find the xtask executable")?.with_file_name("crds");
    program(&crds.to_string_lossy(), &[&root.join("crds").to_string_lossy()]).run()?;
    charts::write(&root)
}
