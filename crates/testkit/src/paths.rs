//! Locates files of the checkout at run time.

use std::env;
use std::path::{Path, PathBuf};

/// Returns the absolute path of `relative`, which starts at the directory of the package under test.
///
/// Checkouts share a build directory, so a path that is fixed at compile time may belong to another checkout.
///
/// # Panics
/// If the test was not started by Cargo or cargo-nextest, and the working directory does not exist.
#[must_use]
pub fn package_path(relative: impl AsRef<Path>) -> PathBuf {
    let package = env::var_os("CARGO_MANIFEST_DIR").map_or_else(env::current_dir, |package| Ok(package.into()));
    package.expect("the working directory exists").join(relative)
}
