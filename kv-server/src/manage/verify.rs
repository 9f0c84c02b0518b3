//! Verifies downloaded dataset versions against their manifests. The first check reads all data. Later checks compare
//! only file metadata, such as size and modification time.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use dataset::{Manifest, VersionId, manifest::ShardEntry, verified_marker, verify};
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::{disk, error::Error, open_versions::read_manifest, throttle::Throttle};
use crate::catalog::ShardSelection;

/// Returns the shards in a manifest that this server is configured to hold.
pub(crate) fn selected_shards<'a>(
    manifest: &'a Manifest,
    selection: &'a ShardSelection,
) -> impl Iterator<Item = &'a ShardEntry> {
    manifest.shards.iter().filter(|shard| selection.contains(shard.index.into(), shard.slots))
}

/// Verifies every file and record in a dataset version's directory. On success, tries to mark the version as verified
/// on disk.
pub(crate) async fn files_and_records(
    dir: PathBuf,
    version: VersionId,
    selection: ShardSelection,
    cancel: CancellationToken,
    throttle: Throttle,
) -> Result<(), Error> {
    let check = |dir: &Path, manifest: &Manifest, shard: &ShardEntry, watch: verify::OnProgress<'_>| {
        verify::shard(dir, manifest, shard, watch)
    };
    in_background(dir, version, selection, cancel, throttle, check).await
}

/// Like [`files_and_records`], but verifies only the records. Use it for files whose checksums were checked during the
/// download.
pub(crate) async fn records(
    dir: PathBuf,
    version: VersionId,
    selection: ShardSelection,
    cancel: CancellationToken,
    throttle: Throttle,
) -> Result<(), Error> {
    let check = |dir: &Path, manifest: &Manifest, shard: &ShardEntry, watch: verify::OnProgress<'_>| {
        verify::content(dir, &manifest.key_prefix, shard, watch)
    };
    in_background(dir, version, selection, cancel, throttle, check).await
}

type Check = fn(&Path, &Manifest, &ShardEntry, verify::OnProgress<'_>) -> Result<(), verify::Error>;

async fn in_background(
    dir: PathBuf,
    version: VersionId,
    selection: ShardSelection,
    cancel: CancellationToken,
    throttle: Throttle,
    check: Check,
) -> Result<(), Error> {
    let task_throttle = throttle.clone();
    let checking = throttle.run("kv-verify", move || {
        let manifest = read_manifest(&dir, version).map_err(|reason| Error::LocalManifest { version, reason })?;
        let mut watch = |bytes| task_throttle.wait_after(bytes, || cancel.is_cancelled());
        for shard in selected_shards(&manifest, &selection) {
            let checked = check(&dir.join(shard.dir_name()), &manifest, shard, &mut watch);
            checked.map_err(|source| Error::Verify { version, dir: dir.clone(), source: Box::new(source) })?;
        }
        if let Err(error) = verified_marker::record(&dir, &manifest, selected_shards(&manifest, &selection)) {
            warn!(%version, %error, "failed to write the verification marker; a restart will verify the version again");
        }
        Ok(())
    });
    checking.await.unwrap_or_else(|panic| Err(Error::Panicked { reason: panic.to_string() }))
}

/// Returns whether the files are unchanged since verification. Returns `false` if they cannot be read.
pub(crate) fn is_verified(dir: &Path, version: VersionId, selection: &ShardSelection) -> bool {
    let Ok(manifest) = read_manifest(dir, version) else { return false };
    verified_marker::is_current(dir, &manifest, selected_shards(&manifest, selection)).unwrap_or(false)
}

/// Deletes a dataset version's `verified.json` marker, which forces a new verification before the version is next
/// opened.
pub(crate) fn remove_marker(dir: &Path) -> Result<(), Error> {
    let marker = dir.join(verified_marker::FILE);
    match fs::remove_file(&marker) {
        Err(source) if source.kind() != io::ErrorKind::NotFound => {
            Err(disk::Error::Io { operation: "delete", path: marker, source }.into())
        }
        _ => Ok(()),
    }
}
