//! The node's persistent identity: its node ID and cluster ID.
//!
//! If a node kept its ID but lost its Raft log, two majorities could form. The identity is therefore stored on the same
//! volume as the log. A node that loses the volume also loses its ID, and rejoins as a new member.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};

const FILE: &str = "identity.json";
const FORMAT: u32 = 1;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Identity {
    format: u32,
    pub(crate) cluster_id: String,
    pub(crate) node_id: u64,
    /// The operation that created the identity. Used to recognise a retry of that operation.
    #[serde(default)]
    pub(crate) origin: Origin,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Origin {
    /// The identity was written by a release that did not record the origin.
    #[default]
    Unknown,
    #[serde(rename = "founded")]
    Bootstrapped,
    Joined,
    Restored,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("failed to read {path}")]
    Read { path: PathBuf, source: io::Error },
    #[error("{path} is corrupt; restore it, or empty the directory to rejoin as a new member")]
    Damaged { path: PathBuf, source: serde_json::Error },
    #[error("{path} has unsupported format {format}; this release reads format {FORMAT}")]
    Format { path: PathBuf, format: u32 },
    #[error("failed to write {path}")]
    Write { path: PathBuf, source: io::Error },
    #[error("{dir} has a node identity but no Raft log; empty the directory to rejoin as a new member")]
    LogLost { dir: PathBuf },
    #[error("failed to generate a cluster ID")]
    Random { source: io::Error },
    #[error("invalid cluster name {cluster_id:?}: expected 1 to 63 characters of a-z, 0-9 and '-'")]
    ClusterId { cluster_id: String },
}

impl Identity {
    pub(crate) fn new(cluster_id: String, node_id: u64, origin: Origin) -> Self {
        Self { format: FORMAT, cluster_id, node_id, origin }
    }

    /// Loads the identity from `dir`, or returns `None` if there is none.
    pub(crate) fn load(dir: &Path) -> Result<Option<Self>, Error> {
        let path = dir.join(FILE);
        let bytes = match fs::read(&path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(source) => return Err(Error::Read { path, source }),
        };
        let identity: Self =
            serde_json::from_slice(&bytes).map_err(|source| Error::Damaged { path: path.clone(), source })?;
        if identity.format != FORMAT {
            return Err(Error::Format { path, format: identity.format });
        }
        if !log_dir(dir).is_dir() {
            return Err(Error::LogLost { dir: dir.to_owned() });
        }
        Ok(Some(identity))
    }

    /// Durably writes the identity, and creates the log directory.
    pub(crate) fn save(&self, dir: &Path) -> Result<(), Error> {
        let path = dir.join(FILE);
        let write = || {
            fs::create_dir_all(log_dir(dir))?;
            service::fs::write_atomic(&path, &serde_json::to_vec_pretty(self).map_err(io::Error::other)?)
        };
        write().map_err(|source| Error::Write { path: path.clone(), source })
    }
}

/// Generates a cluster ID of 16 random hex digits.
pub(crate) fn random_cluster_id() -> Result<String, Error> {
    let mut bytes = [0; 8];
    let read = File::open("/dev/urandom").and_then(|mut random| io::Read::read_exact(&mut random, &mut bytes));
    read.map_err(|source| Error::Random { source })?;
    Ok(format!("{:016x}", u64::from_be_bytes(bytes)))
}

/// Validates and returns the cluster ID `requested`. Generates a random ID if `requested` is empty.
pub(crate) fn cluster_id_or_random(requested: &str) -> Result<String, Error> {
    if requested.is_empty() {
        return random_cluster_id();
    }
    let allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    if requested.len() > 63 || !requested.bytes().all(allowed) {
        return Err(Error::ClusterId { cluster_id: requested.to_owned() });
    }
    Ok(requested.to_owned())
}

pub(crate) fn log_dir(dir: &Path) -> PathBuf {
    dir.join("raft-log")
}

pub(crate) fn snapshot_dir(dir: &Path) -> PathBuf {
    dir.join("snapshots")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_identity_without_a_log() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(Identity::load(dir.path()).unwrap(), None);
        let identity = Identity::new(random_cluster_id().unwrap(), 7, Origin::Bootstrapped);
        identity.save(dir.path()).unwrap();
        assert_eq!(Identity::load(dir.path()).unwrap(), Some(identity));

        fs::remove_dir_all(log_dir(dir.path())).unwrap();

        assert!(matches!(Identity::load(dir.path()), Err(Error::LogLost { .. })));
    }

    #[test]
    fn loads_identity_without_an_origin() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(log_dir(dir.path())).unwrap();
        let old = r#"{"format": 1, "cluster_id": "00c0ffee00c0ffee", "node_id": 3}"#;
        fs::write(dir.path().join(FILE), old).unwrap();

        let identity = Identity::load(dir.path()).unwrap().unwrap();

        assert_eq!(identity, Identity::new("00c0ffee00c0ffee".to_owned(), 3, Origin::Unknown));
    }

    #[test]
    fn origins_keep_their_stored_names() {
        let names = serde_json::to_string(&[Origin::Bootstrapped, Origin::Joined, Origin::Restored]).unwrap();
        assert_eq!(names, r#"["founded","joined","restored"]"#);
    }

    #[test]
    fn validates_or_generates_the_cluster_id() {
        assert_eq!(cluster_id_or_random("blue-7").unwrap(), "blue-7");
        assert_eq!(cluster_id_or_random("").unwrap().len(), 16);
        for bad in ["Blue", "a_b", "a/b", &"a".repeat(64)] {
            assert!(matches!(cluster_id_or_random(bad), Err(Error::ClusterId { .. })), "{bad}");
        }
    }
}
