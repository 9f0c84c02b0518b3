//! `dragnet corpus upload`: copies local files to object storage.
//!
//! Intended for trials, Kubernetes Jobs and pods without other tools. It never deletes objects.

use std::{
    fs,
    io::Read as _,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, bail, ensure};
use store::Store;

use crate::{
    commands::Context,
    render::{bytes, count, plural},
};

/// Chunk size in bytes for comparing a file with an object.
const CHUNK_BYTES: u64 = 8 << 20;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Files keep their relative paths. Objects that already have the same content are skipped, so the command can be \
repeated. Credentials come from the usual variables: AWS_ENDPOINT, AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, ...

Examples:
  dragnet corpus upload ./samples s3://my-bucket/samples
  dragnet corpus upload /samples file:///srv/samples")]
pub struct Args {
    /// Directory to upload; symbolic links to files are followed, links to directories are not
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// Destination: s3://bucket/prefix or file:///absolute/path
    #[arg(value_name = "URL")]
    to: String,
}

#[derive(Debug, Default, PartialEq, Eq, serde::Serialize)]
struct UploadStats {
    files: u64,
    bytes: u64,
    /// Number of files that already existed with the same content.
    unchanged: u64,
}

pub(super) async fn run(args: Args, ctx: &mut Context) -> Result<()> {
    let Args { dir, to } = args;
    ensure!(dir.is_dir(), "{} is not a directory", dir.display());
    let store = Store::open(&to).with_context(|| format!("failed to open {to}"))?;
    let stats = upload_dir(&dir, &store).await?;
    if ctx.out.is_json() {
        return ctx.out.object(&stats);
    }
    let unchanged = match stats.unchanged {
        0 => String::new(),
        some => format!("; {} unchanged", count(some)),
    };
    ctx.out.line(format!("{} copied to {to}, {}{unchanged}", plural(stats.files, "file"), bytes(stats.bytes)))
}

async fn upload_dir(dir: &Path, store: &Store) -> Result<UploadStats> {
    let mut stats = UploadStats::default();
    for path in list_files(dir)? {
        let key = object_key(dir, &path)?;
        if is_unchanged(store, &key, &path).await? {
            stats.unchanged += 1;
            continue;
        }
        let written = store.put_copy(&key, &path).await;
        stats.bytes += written.with_context(|| format!("failed to write {key} to {}", store.url()))?;
        stats.files += 1;
    }
    Ok(stats)
}

/// Returns whether an object has the same content as a file. Compares chunk by chunk to bound memory use.
async fn is_unchanged(store: &Store, key: &str, path: &Path) -> Result<bool> {
    let read_failed = || format!("failed to read {}", path.display());
    let mut file = corpus::atime::open(path).with_context(read_failed)?;
    let size = file.metadata().with_context(read_failed)?.len();
    if store.size(key).await? != Some(size) {
        return Ok(false);
    }
    let mut offset = 0;
    while offset < size {
        let remote = store.get_range(key, offset..(offset + CHUNK_BYTES).min(size)).await?;
        let mut local = vec![0; remote.len()];
        file.read_exact(&mut local).with_context(read_failed)?;
        if remote.is_empty() || remote != local {
            return Ok(false);
        }
        offset += remote.len() as u64;
    }
    Ok(true)
}

/// Returns a file's object key, which is its path relative to `dir`.
fn object_key(dir: &Path, path: &Path) -> Result<String> {
    let relative = path.strip_prefix(dir).context("a file is outside the uploaded directory")?;
    let Some(key) = relative.to_str() else {
        bail!("cannot upload {}: object names must be valid UTF-8", path.display())
    };
    Ok(key.to_owned())
}

/// Returns all regular files and links to regular files below `dir`, sorted.
fn list_files(dir: &Path) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    let mut dirs = vec![dir.to_owned()];
    while let Some(dir) = dirs.pop() {
        for name in corpus::atime::read_dir(&dir).with_context(|| format!("failed to list {}", dir.display()))? {
            let name = name.with_context(|| format!("failed to list {}", dir.display()))?;
            let path = dir.join(&name);
            // Kubernetes stores the versions of a mounted ConfigMap in `..*` directories and links to their files.
            if name.to_string_lossy().starts_with("..") {
                continue;
            }
            let kind = fs::symlink_metadata(&path)
                .with_context(|| format!("failed to read the metadata of {}", path.display()))?;
            if kind.is_dir() {
                dirs.push(path);
            } else if path.is_file() {
                found.push(path);
            }
        }
    }
    found.sort();
    Ok(found)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[tokio::test]
    async fn uploads_only_new_and_changed_files() {
        let dir = tempfile::tempdir().unwrap();
        let (from, to) = (dir.path().join("from"), dir.path().join("to"));
        fs::create_dir_all(from.join("a/b")).unwrap();
        fs::write(from.join("a/b/one"), "1").unwrap();
        fs::write(from.join("two"), "22").unwrap();
        let store = Store::open(&format!("file://{}", to.display())).unwrap();

        assert_eq!(upload_dir(&from, &store).await.unwrap(), UploadStats { files: 2, bytes: 3, unchanged: 0 });
        assert_eq!(fs::read(to.join("a/b/one")).unwrap(), b"1");
        assert_eq!(upload_dir(&from, &store).await.unwrap(), UploadStats { files: 0, bytes: 0, unchanged: 2 });

        fs::write(from.join("two"), "23").unwrap();
        assert_eq!(upload_dir(&from, &store).await.unwrap(), UploadStats { files: 1, bytes: 2, unchanged: 1 });
        assert_eq!(fs::read(to.join("two")).unwrap(), b"23");
    }

    #[test]
    fn mounted_config_map_lists_each_file_once() {
        let dir = tempfile::tempdir().unwrap();
        let version = dir.path().join("..2026_11_22");
        fs::create_dir(&version).unwrap();
        fs::write(version.join("note.txt"), "x").unwrap();
        symlink("..2026_11_22", dir.path().join("..data")).unwrap();
        symlink("..data/note.txt", dir.path().join("note.txt")).unwrap();
        assert_eq!(list_files(dir.path()).unwrap(), [dir.path().join("note.txt")]);
    }
}
