//! Opens the rules that a command line names: a file, a directory, a ZIP archive or a public feed.

use std::{
    collections::BTreeMap,
    fs,
    io::Read as _,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, anyhow, bail};
use feeds::PublicFeed;
use rules::{Problem, RuleLoader, Severity, SymlinkPolicy};
use scanner::{
    bundle::Selected,
    document::{File, MAX_DOCUMENT_BYTES},
};

use crate::{
    commands::feeds::public,
    render::{bytes, one_line},
};

pub(in crate::commands) const FEED_PREFIX: &str = "feed:";
const ZIP_SIGNATURE: [u8; 4] = *b"PK\x03\x04";

/// The location of a ruleset.
#[derive(Clone, Debug, PartialEq)]
pub(in crate::commands) enum RuleInput {
    Path(PathBuf),
    Feed(&'static PublicFeed),
}

impl RuleInput {
    /// Parses `feed:NAME` or a path. A path that exists is never taken for a feed.
    pub(in crate::commands) fn parse(argument: &Path) -> Result<Self> {
        if fs::symlink_metadata(argument).is_ok() {
            return Ok(Self::Path(argument.to_owned()));
        }
        let Some(text) = argument.to_str() else { return Ok(Self::Path(argument.to_owned())) };
        if let Some(name) = text.strip_prefix(FEED_PREFIX) {
            let names = public::names(FEED_PREFIX);
            let unknown = || anyhow!("{} is not a public feed; choose one of {names}", one_line(text));
            return Ok(Self::Feed(PublicFeed::find(name).ok_or_else(unknown)?));
        }
        if let Some(feed) = PublicFeed::find(text) {
            bail!("there is no file or directory {text}; for the public feed, write {FEED_PREFIX}{}", feed.name);
        }
        Ok(Self::Path(argument.to_owned()))
    }

    /// Returns the argument that selects this input.
    pub(in crate::commands) fn to_argument(&self) -> PathBuf {
        match self {
            Self::Path(path) => path.clone(),
            Self::Feed(feed) => PathBuf::from(format!("{FEED_PREFIX}{}", feed.name)),
        }
    }
}

/// Rule files that are ready to load.
pub(super) struct RuleFiles {
    pub(super) loader: RuleLoader,
    /// Warnings about files that the loader does not have.
    pub(super) warnings: Vec<Problem>,
}

impl RuleFiles {
    /// Opens a file, a directory or a ZIP archive. An archive is unpacked in memory, in the sandbox.
    pub(super) fn open(path: &Path, links: SymlinkPolicy) -> Result<Self> {
        if let Some(files) = unpack(path).with_context(|| format!("failed to load {}", path.display()))? {
            return Ok(Self::from_memory(path, &files));
        }
        let loader = RuleLoader::open(path, links)?.with_opener(scanner::document::open_list);
        Ok(Self { loader, warnings: Vec::new() })
    }

    /// Wraps the files of the archive or feed `origin`. They can include only each other.
    pub(super) fn from_memory(origin: &Path, files: &Selected) -> Self {
        let contents = |files: &[File]| -> BTreeMap<_, _> {
            files.iter().map(|file| (PathBuf::from(&file.name), file.bytes.clone())).collect()
        };
        let loader = RuleLoader::from_memory(contents(&files.rules)).with_includes(contents(&files.includes));
        let name = origin.display().to_string();
        let warning = |message| Problem::for_file(&name, Severity::Warning, format!("{name}: {message}"));
        Self {
            loader: loader.with_path(origin).with_opener(scanner::document::open_list),
            warnings: files.warnings.iter().map(warning).collect(),
        }
    }
}

/// Returns the files of a ZIP archive of several rule files, or `None` if `path` is something else.
fn unpack(path: &Path) -> Result<Option<Selected>> {
    // Opening a pipe would block or consume it. The loader reports a path that cannot be read.
    if rules::is_stream(path) || !path.is_file() {
        return Ok(None);
    }
    let Ok(mut file) = fs::File::open(path) else { return Ok(None) };
    let mut signature = [0; ZIP_SIGNATURE.len()];
    if file.read_exact(&mut signature).is_err() || signature != ZIP_SIGNATURE {
        return Ok(None);
    }
    let max_bytes = MAX_DOCUMENT_BYTES as u64;
    if file.metadata()?.len() > max_bytes {
        bail!("the ZIP archive is larger than {}; extract it, and pass the directory with the rules", bytes(max_bytes));
    }
    let mut archive = File { name: path.display().to_string(), bytes: signature.to_vec() };
    file.take(max_bytes).read_to_end(&mut archive.bytes)?;
    scanner::bundle::unpack_rules(&archive)?.map_err(|reason| anyhow!(one_line(&reason)))
}
