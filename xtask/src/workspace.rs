//! Queries cargo and git for the repository's packages, dependencies and files.

use std::env;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use serde::Deserialize;

use crate::process::{cargo, program};

/// The output of `cargo metadata`. Field names match its JSON.
#[derive(Debug, Deserialize)]
pub(crate) struct Workspace {
    /// Workspace members and their dependencies for all platforms.
    pub(crate) packages: Vec<Package>,
    pub(crate) workspace_root: PathBuf,
}

#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Package {
    pub(crate) name: String,
    /// The source of a third-party package, or `None` for a workspace member.
    pub(crate) source: Option<String>,
    pub(crate) manifest_path: PathBuf,
    pub(crate) dependencies: Vec<Dependency>,
    pub(crate) targets: Vec<Target>,
}

#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Dependency {
    pub(crate) name: String,
    /// The kind of dependency: `dev`, `build`, or `None` for a normal dependency.
    pub(crate) kind: Option<String>,
}

#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Target {
    pub(crate) name: String,
    /// `lib`, `bin`, `test` and so on.
    pub(crate) kind: Vec<String>,
    /// Whether `cargo test` builds the target.
    pub(crate) test: bool,
    /// Whether the examples in the target's documentation are run.
    pub(crate) doctest: bool,
    /// The root file of a library, binary, test or build script.
    pub(crate) src_path: PathBuf,
}

impl Package {
    pub(crate) fn library(&self) -> Option<&Target> {
        self.targets.iter().find(|target| target.kind == ["lib"])
    }

    /// Returns whether the package depends on `name` outside its tests.
    pub(crate) fn depends_on(&self, name: &str) -> bool {
        self.dependencies.iter().any(|dependency| dependency.name == name && dependency.kind.as_deref() != Some("dev"))
    }

    /// Returns whether the package has a library without `doctest = false`.
    pub(crate) fn has_doc_tests(&self) -> bool {
        self.library().is_some_and(|library| library.doctest)
    }
}

impl Workspace {
    pub(crate) fn load() -> Result<Self> {
        let json = cargo(&["metadata", "--locked", "--format-version", "1"]).output()?;
        serde_json::from_slice(&json).context("failed to read the output of cargo metadata")
    }

    /// Loads a separate workspace in this repository, without its dependencies.
    pub(crate) fn load_separate(manifest: &str) -> Result<Self> {
        let json = cargo(&["metadata", "--locked", "--no-deps", "--format-version", "1", "--manifest-path", manifest])
            .output()?;
        serde_json::from_slice(&json)
            .with_context(|| format!("failed to read the output of cargo metadata for {manifest}"))
    }

    /// Returns the workspace members.
    pub(crate) fn members(&self) -> impl Iterator<Item = &Package> {
        self.packages.iter().filter(|package| package.source.is_none())
    }

    /// Returns the sorted paths of all files that git does not ignore, relative to the repository root. Untracked files
    /// are included, so that new files are checked before they are committed.
    pub(crate) fn files(&self) -> Result<Vec<PathBuf>> {
        let root = self.workspace_root.to_str().context("the workspace's path is not UTF-8")?;
        let listing =
            program("git", &["-C", root, "ls-files", "-z", "--cached", "--others", "--exclude-standard"]).output()?;
        let listing = String::from_utf8(listing).context("a file name is not UTF-8")?;
        let mut files: Vec<PathBuf> = listing.split_terminator('\0').map(PathBuf::from).collect();
        files.retain(|file| self.workspace_root.join(file).is_file()); // deleted but not yet committed
        files.sort();
        files.dedup();
        Ok(files)
    }

    /// Returns the Rust sources among [`files`](Self::files).
    pub(crate) fn rust_files(&self) -> Result<Vec<PathBuf>> {
        let mut files = self.files()?;
        files.retain(|file| file.extension().is_some_and(|extension| extension == "rs"));
        Ok(files)
    }

    /// Returns a file's contents, or `None` if they are not UTF-8.
    pub(crate) fn text(&self, file: &Path) -> Result<Option<String>> {
        let bytes =
            fs::read(self.workspace_root.join(file)).with_context(|| format!("failed to read {}", file.display()))?;
        Ok(String::from_utf8(bytes).ok())
    }

    /// Returns a package's directory relative to the root, such as `crates/types`.
    pub(crate) fn dir<'a>(&self, package: &'a Package) -> &'a Path {
        let dir = package.manifest_path.parent().unwrap_or(&package.manifest_path);
        dir.strip_prefix(&self.workspace_root).unwrap_or(dir)
    }
}

/// Returns the cache directory, which the `Makefile` and the setup script also use.
pub(crate) fn cache() -> Result<PathBuf> {
    let cache = env::var_os("XDG_CACHE_HOME").map(PathBuf::from).or_else(|| Some(env::home_dir()?.join(".cache")));
    Ok(cache.context("failed to find the home directory; set XDG_CACHE_HOME")?.join("dragnet"))
}

/// Returns the directory of Cargo's output, which contains this program.
pub(crate) fn target_dir() -> Result<PathBuf> {
    let program = env::current_exe().context("failed to find the xtask executable")?;
    program.ancestors().nth(2).map(Path::to_owned).context("the xtask executable is not in a target directory")
}

/// Returns the path of a program that the setup script installs.
pub(crate) fn tool(name: &str) -> Result<String> {
    let tool = cache()?.join("tools").join(name);
    let remedy = if name == "cargo-nextest" { "tools/setup.sh test" } else { "make setup" };
    ensure!(tool.is_file(), "{name} is not installed: run `{remedy}`");
    path(&tool)
}

pub(crate) fn path(path: &Path) -> Result<String> {
    Ok(path.to_str().context("a path is not UTF-8")?.to_owned())
}
