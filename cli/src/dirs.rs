//! Locates Dragnet's per-user directories according to the XDG Base Directory specification.

use std::path::PathBuf;

use anyhow::{Context as _, Result};

/// Returns `$XDG_DATA_HOME/dragnet`, or else `~/.local/share/dragnet`.
pub fn data_dir() -> Result<PathBuf> {
    xdg_dir("XDG_DATA_HOME", ".local/share")
}

/// Returns `$XDG_CACHE_HOME/dragnet`, or else `~/.cache/dragnet`.
pub fn cache_dir() -> Result<PathBuf> {
    xdg_dir("XDG_CACHE_HOME", ".cache")
}

fn xdg_dir(variable: &str, below_home: &str) -> Result<PathBuf> {
    let base = std::env::var_os(variable).map(PathBuf::from).filter(|path| path.is_absolute());
    let base = base.or_else(|| Some(std::env::home_dir()?.join(below_home)));
    Ok(base.context("failed to find the home directory; set HOME")?.join("dragnet"))
}
