//! Names, lists, reads and writes the backups at a storage location.

use std::{cmp::Reverse, collections::BTreeMap};

use bytes::Bytes;
use jiff::{Timestamp, civil::DateTime, tz::TimeZone};
use protocol::v1;
use store::{ListedObject, Store, keys::BACKUP_SUFFIX};

use super::{
    Error,
    file::{self, Header},
};

/// Timestamp format in backup names. Avoids colons, which cause problems in some object stores and shells.
const TIME_FORMAT: &str = "%Y%m%dT%H%M%SZ";

/// Number of bytes that are read to get a backup's header, which has about 400 plus a URL of at most 1,024.
const HEADER_BYTES: u64 = 8192;

/// Metadata of a backup, parsed from its name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Backup {
    name: String,
    pub(crate) url: String,
    pub(crate) cluster_id: String,
    pub(crate) index: u64,
    pub(crate) taken_at: Timestamp,
    pub(crate) bytes: u64,
}

impl Backup {
    /// Returns the key relative to the backup location.
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn to_wire(&self) -> v1::BackupInfo {
        v1::BackupInfo {
            url: self.url.clone(),
            cluster_id: self.cluster_id.clone(),
            index: self.index,
            taken_at_ms: self.taken_at_ms(),
            bytes: self.bytes,
        }
    }

    pub(crate) fn taken_at_ms(&self) -> u64 {
        u64::try_from(self.taken_at.as_millisecond()).unwrap_or(0)
    }
}

/// Prefix of the environment variables for backup storage. They let backups use separate storage or credentials.
///
/// To form a name, add this prefix to a variable that configures `--storage`, as in
/// `DRAGNET_BACKUP_STORAGE_AWS_ACCESS_KEY_ID`.
const ENV_PREFIX: &str = "DRAGNET_BACKUP_STORAGE_";

/// A directory or bucket prefix that holds backups.
#[derive(Clone, Debug)]
pub(crate) struct BackupLocation {
    url: String,
    store: Store,
}

impl BackupLocation {
    pub(crate) fn open(url: &str) -> Result<Self, Error> {
        let store = Store::open_with_env_prefix(url, ENV_PREFIX)
            .map_err(|source| Error::Open { url: url.to_owned(), source })?;
        Ok(Self { url: url.trim_end_matches('/').to_owned(), store })
    }

    /// Splits the URL of a backup into its location and name.
    pub(crate) fn split_backup_url(url: &str) -> Result<(Self, String), Error> {
        let missing = || Error::Missing { url: url.to_owned() };
        let (dir, name) = url.rsplit_once('/').filter(|(_, name)| name.ends_with(BACKUP_SUFFIX)).ok_or_else(missing)?;
        Ok((Self::open(dir)?, name.to_owned()))
    }

    /// Returns true if the URL refers to a single backup.
    pub(crate) fn is_backup_url(url: &str) -> bool {
        url.ends_with(BACKUP_SUFFIX)
    }

    /// Lists backups grouped by cluster, newest first, and ignores other objects. Within a cluster the order is by log
    /// index, because leaders' clocks may differ. Clusters are ordered by the time of their newest backup.
    pub(crate) async fn list(&self) -> Result<Vec<Backup>, Error> {
        let listed = self.store.list_root().await.map_err(|source| self.storage_error(source))?;
        let mut backups: Vec<_> = listed.iter().filter_map(|listed| self.parse_backup(listed)).collect();
        let mut newest = BTreeMap::new();
        for Backup { cluster_id, index, taken_at, .. } in &backups {
            let newest = newest.entry(cluster_id.clone()).or_insert((*index, *taken_at));
            *newest = (*newest).max((*index, *taken_at));
        }
        backups.sort_by_cached_key(|Backup { cluster_id, index, name, .. }| {
            let (_, newest_time) = newest[cluster_id];
            Reverse((newest_time, cluster_id.clone(), *index, name.clone()))
        });
        Ok(backups)
    }

    pub(crate) async fn put(
        &self,
        cluster_id: &str,
        index: u64,
        taken_at: Timestamp,
        bytes: Bytes,
    ) -> Result<Backup, Error> {
        let name = name(cluster_id, index, taken_at);
        let size = bytes.len() as u64;
        self.store.put(&name, bytes).await.map_err(|source| self.storage_error(source))?;
        let listed = ListedObject { key: name, bytes: size };
        self.parse_backup(&listed).ok_or_else(|| Error::Missing { url: self.url.clone() })
    }

    pub(crate) async fn get(&self, name: &str) -> Result<Bytes, Error> {
        let found = self.store.get_optional(name).await.map_err(|source| self.storage_error(source))?;
        found.ok_or_else(|| Error::Missing { url: format!("{}/{name}", self.url) })
    }

    /// Reads only the header of a backup. Returns `None` if the backup is damaged or has been deleted.
    pub(super) async fn header(&self, backup: &Backup) -> Result<Option<Header>, Error> {
        let found = self.store.get_start(&backup.name, HEADER_BYTES).await;
        let found = found.map_err(|source| self.storage_error(source))?;
        Ok(found.and_then(|(start, _)| file::peek_header(&start)))
    }

    pub(crate) async fn remove(&self, backup: &Backup) -> Result<(), Error> {
        self.store.remove(&backup.name).await.map_err(|source| self.storage_error(source))
    }

    fn storage_error(&self, source: store::Error) -> Error {
        Error::Storage { url: self.url.clone(), source }
    }

    fn parse_backup(&self, listed: &ListedObject) -> Option<Backup> {
        let (time, rest) = listed.key.strip_suffix(BACKUP_SUFFIX)?.split_once('-')?;
        let (cluster_id, index) = rest.rsplit_once('-')?;
        let taken_at = DateTime::strptime(TIME_FORMAT, time).ok()?.to_zoned(TimeZone::UTC).ok()?.timestamp();
        Some(Backup {
            name: listed.key.clone(),
            url: format!("{}/{}", self.url, listed.key),
            cluster_id: cluster_id.to_owned(),
            index: index.parse().ok()?,
            taken_at,
            bytes: listed.bytes,
        })
    }
}

fn name(cluster_id: &str, index: u64, taken_at: Timestamp) -> String {
    format!("{}-{cluster_id}-{index}{BACKUP_SUFFIX}", taken_at.strftime(TIME_FORMAT))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    #[tokio::test]
    async fn lists_backups_newest_first_and_ignores_other_objects() {
        let dir = tempfile::tempdir().unwrap();
        let url = format!("file://{}/", dir.path().display());
        let location = BackupLocation::open(&url).unwrap();
        for (cluster, index, second) in [("blue-1", 9, 1_000_000), ("00ff", 3, 3_000_000), ("blue-1", 12, 2_000_000)] {
            location.put(cluster, index, at(second), Bytes::from_static(b"x")).await.unwrap();
        }
        std::fs::write(dir.path().join("README.md"), "hello").unwrap();
        std::fs::write(dir.path().join("20261122T201500Z-blue-x.backup"), "hello").unwrap();

        let listed = location.list().await.unwrap();

        let actual: Vec<_> = listed.iter().map(|backup| (backup.cluster_id.as_str(), backup.index)).collect();
        assert_eq!(actual, [("00ff", 3), ("blue-1", 12), ("blue-1", 9)]);
        assert_eq!(listed[1].taken_at, at(2_000_000));
        assert_eq!(listed[1].bytes, 1);
        let (location, name) = BackupLocation::split_backup_url(&listed[1].url).unwrap();
        assert_eq!(location.get(&name).await.unwrap(), "x");
        location.remove(&listed[1]).await.unwrap();
        assert!(matches!(location.get(&name).await, Err(Error::Missing { .. })));
        location.remove(&listed[1]).await.expect("removal is idempotent");
    }

    #[tokio::test]
    async fn orders_backups_of_a_cluster_by_index_not_time() {
        let dir = tempfile::tempdir().unwrap();
        let location = BackupLocation::open(&format!("file://{}", dir.path().display())).unwrap();
        let hour = 3600;
        for (cluster, index, second) in
            [("blue", 100, hour), ("green", 7, 900), ("blue", 200, 600), ("blue", 300, 1200), ("red", 1, 1500)]
        {
            location.put(cluster, index, at(second), Bytes::from_static(b"x")).await.unwrap();
        }

        let listed = location.list().await.unwrap();

        let actual: Vec<_> = listed.iter().map(|backup| (backup.cluster_id.as_str(), backup.index)).collect();
        assert_eq!(actual, [("red", 1), ("blue", 300), ("blue", 200), ("blue", 100), ("green", 7)]);
    }

    #[test]
    fn rejects_a_url_that_is_not_a_backup() {
        assert!(matches!(BackupLocation::split_backup_url("file:///tmp/x.parquet"), Err(Error::Missing { .. })));
    }
}
