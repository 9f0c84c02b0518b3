//! `dragnet file show PATH`: finds the answer for a path, which need not have a stored file.

use std::{
    ffi::OsString,
    fs,
    os::unix::ffi::OsStrExt as _,
    path::{self, Path, PathBuf},
};

use anyhow::{Context as _, Result, bail};
use client::{
    Cluster,
    answer::{FileResult, PathAnswer},
};
use serde_json::json;
use types::FileHash;

use super::{answer, is_absence, parse_hash, show};
use crate::{
    commands::{Context, lookup},
    render::{coverage::EXIT_UNKNOWN, one_line},
    report::{CheckFailed, notify},
};

/// The argument of `file show`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HashOrPath {
    Hash(FileHash),
    /// A path or a URL, as it was typed.
    Path(PathBuf),
}

pub(super) fn parse(argument: OsString) -> Result<HashOrPath> {
    let text = argument.to_string_lossy();
    let error = match parse_hash(&text) {
        Ok(hash) => return Ok(HashOrPath::Hash(hash)),
        Err(error) => error,
    };
    // A deleted file's name no longer exists, but a word that resembles a hash is more likely a damaged one.
    let is_name = text.contains('.') && client::hints::hash_problem(&text).is_none();
    if text.contains('/') || is_name || fs::symlink_metadata(&argument).is_ok() {
        return Ok(HashOrPath::Path(PathBuf::from(&argument)));
    }
    bail!("{error}; write a path with a slash, as in ./NAME")
}

pub(super) async fn run(path: &Path, ctx: &mut Context) -> Result<()> {
    let PathAnswer { places, answer } = Box::pin(find(&ctx.cluster, path)).await?;
    if let Some(sha256) = places.first().and_then(|place| place.sha256) {
        match ctx.cluster.locate(FileHash::Sha256(sha256)).await {
            Ok(file) => return Box::pin(show::run(&file, answer, ctx)).await,
            // Retention may have dropped the place since. Its answer is still worth printing.
            Err(error) if is_absence(&error) => {}
            Err(error) => return Err(error.into()),
        }
    }
    if ctx.out.is_json() {
        ctx.out.value(&json!({ "sha256": null, "answer": answer, "places": places }))?;
    } else {
        for line in answer::describe(&answer, answer::Detail::Full) {
            ctx.out.styled(line)?;
        }
        for place in &places {
            ctx.out.line(format!("{:<12} {}", "place", lookup::describe_place(place)))?;
        }
    }
    if !places.is_empty() {
        return Ok(());
    }
    ctx.out.flush()?;
    note_local_kind(path);
    if matches!(answer.result, FileResult::Incomplete | FileResult::Pending) {
        let message = "it is unknown whether there is a file at this path".to_owned();
        return Err(CheckFailed { exit_code: EXIT_UNKNOWN, message }.into());
    }
    bail!("no corpus has listed a file at this path")
}

async fn find(cluster: &Cluster, path: &Path) -> Result<PathAnswer> {
    if let Some(url) = path.to_str().filter(|text| text.contains("://")) {
        return Ok(cluster.answer_path(url).await?);
    }
    let absolute = path::absolute(path).with_context(|| format!("failed to resolve {}", path.display()))?;
    let literal = cluster.answer_path(&to_text(&absolute)).await?;
    // The cluster may run on other machines, so this one's links matter only if the path as typed leads nowhere.
    let resolved = resolve_directories(&absolute);
    if !literal.places.is_empty() || resolved == absolute {
        return Ok(literal);
    }
    let other = cluster.answer_path(&to_text(&resolved)).await?;
    if other.places.is_empty() && literal.answer.result != FileResult::Excluded {
        return Ok(literal);
    }
    notify(one_line(&format!("note: on this machine, the path leads to {}", to_text(&resolved))));
    Ok(other)
}

/// Resolves the links and `..` in the directories of a path, as far as they exist and may be entered.
fn resolve_directories(path: &Path) -> PathBuf {
    for directory in path.ancestors().skip(1) {
        if let (Ok(resolved), Ok(rest)) = (fs::canonicalize(directory), path.strip_prefix(directory)) {
            return resolved.join(rest);
        }
    }
    path.to_owned()
}

/// Returns a path as look-ups take it. Valid UTF-8 is unchanged, because it may have been copied with its escapes.
fn to_text(path: &Path) -> String {
    path.to_str().map_or_else(|| corpus::display_key(path.as_os_str().as_bytes()), str::to_owned)
}

/// Says why a listing skips the path, if this machine has it. Listings count such entries, but do not name them.
fn note_local_kind(path: &Path) {
    let Ok(metadata) = fs::symlink_metadata(path) else { return };
    if metadata.is_symlink() {
        notify("note: on this machine, the path is a symbolic link; links are not followed, so name its target");
    } else if metadata.is_dir() {
        notify("note: on this machine, the path is a directory; `dragnet lookup --path TEXT` lists the files in one");
    } else if !metadata.is_file() {
        notify("note: on this machine, the path is a FIFO, a socket or a device, which is never scanned");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damaged_hash_is_not_taken_for_a_path() {
        let is_path = |text: &str| matches!(parse(text.into()), Ok(HashOrPath::Path(_)));
        assert!(["/a", "s3://b/c", "./cafe", "deleted.txt"].into_iter().all(is_path));
        assert_eq!(parse("ab".repeat(16).into()).unwrap(), HashOrPath::Hash(FileHash::Md5([0xab; 16])));
        for text in ["ab".repeat(15), "31dfee7bc580...".to_owned(), String::new()] {
            assert!(parse(text.clone().into()).is_err(), "{text}");
        }
    }
}
