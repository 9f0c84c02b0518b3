//! Stores snapshots on disk. Each is one atomically written file, and the newest intact one is used.
//!
//! ```text
//! magic "DRAGSNP1" | meta length u32 | meta (MessagePack) | state (zstd of MessagePack) | CRC-32 of preceding bytes
//! ```

use std::{
    fs::{self, File},
    io::{self, Write},
    path::{Path, PathBuf},
};

use bytes::Bytes;
use scheduling::State;

use super::{Snapshot, SnapshotMeta, codec};

const MAGIC: &[u8; 8] = b"DRAGSNP1";
const EXTENSION: &str = "snapshot";
/// Compression level. It is fast and compresses about 5:1. Higher levels gain little on bitmaps and digests.
const ZSTD_LEVEL: i32 = 3;
/// Bytes written between two syncs.
const SYNC_BYTES: usize = 2 << 20;
/// Maximum uncompressed size of a state in bytes. Larger ones are rejected as corrupt.
const MAX_STATE_BYTES: usize = 16 << 30;

/// The directory that holds this node's snapshots.
#[derive(Clone, Debug)]
pub struct SnapshotDir {
    dir: PathBuf,
    #[cfg(test)]
    faults: Option<std::sync::Arc<dyn Faults>>,
}

/// Lets the simulator inject failures into [`SnapshotDir::save`].
#[cfg(test)]
pub(crate) trait Faults: std::fmt::Debug + Send + Sync {
    fn before_rename(&self, temporary: &Path) -> io::Result<()>;
    fn after_rename(&self) -> io::Result<()>;
}

impl SnapshotDir {
    pub fn open(dir: PathBuf) -> io::Result<Self> {
        fs::create_dir_all(&dir)?;
        for entry in fs::read_dir(&dir)? {
            let path = entry?.path();
            if path.extension().is_some_and(|extension| extension == "tmp") {
                fs::remove_file(path)?; // left by a process that was killed
            }
        }
        Ok(Self {
            dir,
            #[cfg(test)]
            faults: None,
        })
    }

    #[cfg(test)]
    pub(crate) fn with_faults(self, faults: std::sync::Arc<dyn Faults>) -> Self {
        Self { faults: Some(faults), ..self }
    }

    /// Durably writes the snapshot, then deletes older ones.
    pub(crate) fn save(&self, meta: &SnapshotMeta, body: &[u8]) -> io::Result<()> {
        let name = file_name(meta);
        let temporary = self.dir.join(format!("{name}.tmp"));
        let written = (|| {
            let mut file = File::create(&temporary)?;
            // Sync in small pieces. One large sync would delay the log's syncs, and therefore grants.
            for chunk in frame(meta, body)?.chunks(SYNC_BYTES) {
                file.write_all(chunk)?;
                file.sync_data()?;
            }
            file.sync_all()?;
            #[cfg(test)]
            if let Some(faults) = &self.faults {
                faults.before_rename(&temporary)?;
            }
            fs::rename(&temporary, self.dir.join(&name))
        })();
        if written.is_err() {
            // Free the space, because the log needs it if the disk is full.
            let _ = fs::remove_file(&temporary);
        }
        written?;
        File::open(&self.dir)?.sync_all()?; // makes the rename survive a power failure
        #[cfg(test)]
        if let Some(faults) = &self.faults {
            faults.after_rename()?;
        }
        for path in self.paths()? {
            if path.file_name().is_some_and(|other| *other.to_string_lossy() < name[..]) {
                fs::remove_file(path)?;
            }
        }
        Ok(())
    }

    /// Deletes all snapshots. Other files stay, because a user may keep backups in a directory of this name.
    pub(crate) fn clear(&self) -> io::Result<()> {
        self.paths()?.into_iter().try_for_each(fs::remove_file)
    }

    /// Returns the newest intact snapshot. Logs and skips corrupt ones.
    pub(crate) fn newest(&self) -> io::Result<Option<Snapshot>> {
        for path in self.paths()? {
            match read(&path) {
                Ok(snapshot) => return Ok(Some(snapshot)),
                Err(error) => tracing::error!(path = %path.display(), %error, "skipping corrupt snapshot"),
            }
        }
        Ok(None)
    }

    /// Returns the snapshot files, newest first.
    fn paths(&self) -> io::Result<Vec<PathBuf>> {
        let mut paths = Vec::new();
        for entry in fs::read_dir(&self.dir)? {
            let path = entry?.path();
            if path.extension().is_some_and(|extension| extension == EXTENSION) {
                paths.push(path);
            }
        }
        paths.sort_by(|a, b| b.cmp(a));
        Ok(paths)
    }
}

/// Returns a file name that sorts by log index, then by term.
fn file_name(meta: &SnapshotMeta) -> String {
    let (index, term) = meta.last_log_id.map_or((0, 0), |id| (id.index, id.leader_id.term));
    format!("{index:020}-{term:020}.{EXTENSION}")
}

fn frame(meta: &SnapshotMeta, body: &[u8]) -> io::Result<Vec<u8>> {
    let meta = codec::encode(meta)?;
    let meta_length = u32::try_from(meta.len()).map_err(io::Error::other)?;
    let mut bytes = Vec::with_capacity(MAGIC.len() + 8 + meta.len() + body.len());
    bytes.extend_from_slice(MAGIC);
    bytes.extend_from_slice(&meta_length.to_be_bytes());
    bytes.extend_from_slice(&meta);
    bytes.extend_from_slice(body);
    let checksum = crc32fast::hash(&bytes);
    bytes.extend_from_slice(&checksum.to_be_bytes());
    Ok(bytes)
}

fn read(path: &Path) -> io::Result<Snapshot> {
    let bytes = Bytes::from(fs::read(path)?);
    let corrupt = |reason: &str| io::Error::new(io::ErrorKind::InvalidData, reason.to_owned());
    let body_end = bytes.len().checked_sub(4).ok_or_else(|| corrupt("too short"))?;
    let checksum = u32::from_be_bytes(bytes[body_end..].try_into().map_err(io::Error::other)?);
    if crc32fast::hash(&bytes[..body_end]) != checksum {
        return Err(corrupt("checksum mismatch"));
    }
    if bytes.get(..8) != Some(MAGIC) {
        return Err(corrupt("unknown format"));
    }
    let length = bytes.get(8..12).ok_or_else(|| corrupt("too short"))?;
    let meta_end = 12 + u32::from_be_bytes(length.try_into().map_err(io::Error::other)?) as usize;
    let meta = bytes.get(12..meta_end).ok_or_else(|| corrupt("too short"))?;
    Ok(Snapshot { meta: codec::decode(meta)?, snapshot: bytes.slice(meta_end..body_end) })
}

/// Encodes and compresses a state for storage or transfer.
pub(crate) fn pack(state: &State) -> io::Result<Bytes> {
    Ok(zstd::bulk::compress(&state.encode(), ZSTD_LEVEL)?.into())
}

pub(crate) fn unpack(body: &[u8]) -> io::Result<State> {
    let mut decoder = zstd::stream::Decoder::new(body)?;
    let mut bytes = Vec::new();
    let read = io::Read::read_to_end(&mut io::Read::take(&mut decoder, MAX_STATE_BYTES as u64), &mut bytes)?;
    if read == MAX_STATE_BYTES {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "the state exceeds the size limit"));
    }
    State::decode(&bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skips_a_corrupt_snapshot_for_an_older_intact_one() {
        let dir = tempfile::tempdir().unwrap();
        let snapshots = SnapshotDir::open(dir.path().to_owned()).unwrap();
        let meta = SnapshotMeta::default();
        snapshots.save(&meta, &pack(&State::default()).unwrap()).unwrap();
        fs::write(dir.path().join("00000000000000000009-00000000000000000001.snapshot"), b"DRAGSNP1 torn").unwrap();

        let newest = snapshots.newest().unwrap().expect("the intact snapshot");

        assert_eq!(newest.meta, meta);
        assert_eq!(unpack(&newest.snapshot).unwrap(), State::default());
    }

    #[test]
    fn failed_write_leaves_no_temporary_file() {
        let dir = tempfile::tempdir().unwrap();
        let partial = dir.path().join("00000000000000000009-00000000000000000001.snapshot.tmp");
        fs::write(&partial, b"partial write").unwrap();
        let snapshots = SnapshotDir::open(dir.path().to_owned()).unwrap();
        assert!(!partial.exists());
        // A directory at the target path makes the rename fail.
        let target = dir.path().join(file_name(&SnapshotMeta::default()));
        fs::create_dir_all(target.join("x")).unwrap();
        snapshots.save(&SnapshotMeta::default(), b"body").unwrap_err();
        let left: Vec<_> = fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap().path()).collect();
        assert_eq!(left, [target]);
    }

    #[test]
    fn detects_a_flipped_bit() {
        let mut bytes = frame(&SnapshotMeta::default(), b"body").unwrap();
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("x.snapshot");
        fs::write(&path, &bytes).unwrap();
        assert!(read(&path).is_ok());
        let last_of_body = bytes.len() - 5;
        for target in [14, last_of_body] {
            bytes[target] ^= 1;
            fs::write(&path, &bytes).unwrap();
            assert!(read(&path).is_err());
            bytes[target] ^= 1;
        }
    }
}
