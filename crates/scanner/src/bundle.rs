//! The request and the result of [`compile_bundle`](crate::compiler::compile_bundle), which turns downloaded rule files
//! into a ruleset artifact.

use std::{collections::BTreeMap, path::PathBuf};

use serde::{Deserialize, Serialize};
use types::{Engine, FeedReport};

/// The content of files, by relative path.
pub type Contents = BTreeMap<PathBuf, Vec<u8>>;

/// Untrusted rule files, and the options for compiling them.
#[derive(Debug, Serialize, Deserialize)]
pub struct Bundle {
    pub files: Files,
    /// External variables, as `NAME=VALUE`.
    pub definitions: Vec<String>,
    /// Whether to skip files that cannot be loaded and rules that do not compile. Rules that depend on them are skipped
    /// too.
    pub skip_invalid: bool,
    /// Whether to load the hash lists beside the rule files too.
    pub hash_lists: bool,
    pub engine: Engine,
    /// The artifact that the files replace, as JSON. Rules that they break keep the form that it has. May be empty.
    pub running: String,
}

/// The rules of a [`Bundle`] that can be used.
#[derive(Debug, Serialize, Deserialize)]
pub struct Compiled {
    /// The ruleset artifact, as JSON.
    pub artifact: String,
    pub report: FeedReport,
    /// Names some broken rules whose last valid form cannot run. `None` if [`Bundle::running`] is not an artifact.
    pub lost_rules: Option<String>,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Files {
    /// Individual files. The files in `includes` are loaded only through an `include` directive.
    Plain { rules: Contents, includes: Contents },
    /// A ZIP archive.
    Zip(Vec<u8>),
}
