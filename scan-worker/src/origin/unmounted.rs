//! Reports corpus directories that appear to be unmounted.

use corpus::{FileEntry, Presence, display_key};
use protocol::causes::SEEMS_UNMOUNTED;
use types::Mount;

use super::Origin;
use crate::stall;

/// Error for a directory that appears to be unmounted.
///
/// Keep the message short: the leader truncates it at 500 characters, which currently leaves 180 for the path.
#[derive(Debug, thiserror::Error)]
#[error(
    "{path}{SEEMS_UNMOUNTED}; mount its volume on this worker. If the files were really deleted, create any file in \
     it, or remove the corpus and add it again"
)]
pub(crate) struct Unmounted {
    path: String,
}

impl Unmounted {
    pub(crate) fn at(origin: &Origin, key: &[u8]) -> Self {
        let path = origin.path_of(&FileEntry { key: key.to_vec(), size: 0, etag: String::new() });
        Self { path: display_key(&path) }
    }
}

/// Fails if the corpus root appears to be unmounted. Call this before a scan, so that the scan does not report every
/// file as missing.
///
/// `mounts` comes from the last complete listing. Its first entry is the root.
pub(crate) async fn check_root(mounts: &[Mount], origin: &Origin) -> Result<(), Unmounted> {
    let (Origin::Directory(source), Some(root)) = (origin, mounts.first()) else { return Ok(()) };
    let (source, root) = (source.clone(), root.clone());
    match stall::blocking(move || source.seems_unmounted(&root)).await {
        Ok(true) => Err(Unmounted::at(origin, b"")),
        Ok(false) | Err(_) => Ok(()),
    }
}

/// Like [`check_root`], but also fails if a volume below the root appears to be unmounted.
pub(crate) async fn check_all(mounts: &[Mount], origin: &Origin) -> Result<(), Unmounted> {
    check_root(mounts, origin).await?;
    let below = mounts.get(1..).unwrap_or_default();
    // The presence of any key on an unmounted volume is unknown.
    let keys = below.iter().map(|mount| [mount.key.as_slice(), b"/file"].concat()).collect();
    let presences = origin.look_up(keys, mounts.to_vec()).await.unwrap_or_default();
    let unmounted = below.iter().zip(presences).find(|(_, presence)| *presence == Presence::Unknown);
    unmounted.map_or(Ok(()), |(mount, _)| Err(Unmounted::at(origin, &mount.key)))
}
