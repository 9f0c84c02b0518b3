//! The `verified.json` marker, which records the verified files of a downloaded dataset version. After a restart, the
//! server need not hash those files again.
//!
//! The marker stores each file's size, modification time and inode. It is a cache, not tamper protection: a change that
//! preserves all three goes undetected.

use std::{collections::BTreeMap, fs, io, os::unix::fs::MetadataExt as _, path::Path};

use serde::{Deserialize, Serialize};
use types::Digest;

use crate::{Manifest, VersionId, manifest::ShardEntry};

pub const FILE: &str = "verified.json";

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Marker {
    version: VersionId,
    /// Digest of the manifest that the files were verified against.
    manifest: Digest,
    /// File metadata, keyed by `<shard directory>/<file name>`.
    files: BTreeMap<String, FileStamp>,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct FileStamp {
    size: u64,
    modified_ns: i128,
    inode: u64,
}

/// Records that the current files of `shards` in the version directory `dir` are verified.
///
/// Replaces any earlier marker. The marker is durable when this returns.
pub fn record<'a>(dir: &Path, manifest: &Manifest, shards: impl IntoIterator<Item = &'a ShardEntry>) -> io::Result<()> {
    let marker = snapshot(dir, manifest, shards)?;
    service::fs::write_atomic_via(&dir.join(format!(".{FILE}")), &dir.join(FILE), &serde_json::to_vec(&marker)?)
}

/// Returns whether the files of `shards` are unchanged since they were verified. Returns `false` if there is no marker.
pub fn is_current<'a>(
    dir: &Path,
    manifest: &Manifest,
    shards: impl IntoIterator<Item = &'a ShardEntry>,
) -> io::Result<bool> {
    let recorded = match fs::read(dir.join(FILE)) {
        Ok(recorded) => recorded,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        Err(error) => return Err(error),
    };
    // Treat a corrupt marker as missing.
    let Ok(recorded) = serde_json::from_slice::<Marker>(&recorded) else { return Ok(false) };
    match snapshot(dir, manifest, shards) {
        Ok(current) => Ok(recorded.version == current.version
            && recorded.manifest == current.manifest
            && current.files.iter().all(|(name, stamp)| recorded.files.get(name) == Some(stamp))),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

fn snapshot<'a>(
    dir: &Path,
    manifest: &Manifest,
    shards: impl IntoIterator<Item = &'a ShardEntry>,
) -> io::Result<Marker> {
    let mut files = BTreeMap::new();
    for shard in shards {
        for file in &shard.files {
            let name = format!("{}/{}", shard.dir_name(), file.name);
            let metadata = fs::symlink_metadata(dir.join(&name))?;
            let modified_ns = i128::from(metadata.mtime()) * 1_000_000_000 + i128::from(metadata.mtime_nsec());
            files.insert(name, FileStamp { size: metadata.len(), modified_ns, inode: metadata.ino() });
        }
    }
    Ok(Marker { version: manifest.version, manifest: Digest::of(&manifest.to_json()), files })
}
