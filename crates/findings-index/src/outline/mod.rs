//! Caches the outlines of findings objects on disk.

mod format;

use std::{fs, path::PathBuf, time::Duration};

use client::findings::Outlines;
use findings::Finding;
use protocol::v1;

use crate::{Error, Result, cache_file, directory::create_private, object::ObjectKey};

/// Change the digits whenever the format changes.
const MAGIC: &[u8; 8] = b"DGOUTL01";
const EXPIRY_INTERVAL: Duration = Duration::from_hours(24);

/// The findings of objects without their matches and enrichment, so that a query can skip the objects that it does not
/// need.
///
/// Each ruleset and segment has one file, which is replaced when its object is. Any number of processes, clusters and
/// tenants can share the directory.
#[derive(Debug)]
pub struct OutlineCache {
    dir: PathBuf,
}

impl OutlineCache {
    /// Opens or creates the cache in `dir`. Once a day, deletes the files that are older than 30 days.
    pub fn open(dir: PathBuf) -> Result<Self> {
        create_private(&dir)?;
        let marker = dir.join("last-expiry");
        if cache_file::age(&marker).is_none_or(|age| age > EXPIRY_INTERVAL) {
            cache_file::remove_expired(&dir).map_err(Error::io(&dir))?;
            fs::write(&marker, "\n").map_err(Error::io(&marker))?;
        }
        Ok(Self { dir })
    }

    /// Returns an object's key and file. A kept object has none: without a manifest, its key is not unique.
    fn locate(&self, object: &v1::FindingsObject) -> Option<(ObjectKey, PathBuf)> {
        let key = object.kept.is_empty().then(|| ObjectKey::of(object))?;
        Some((key, self.dir.join(key.slot.to_string())))
    }
}

impl Outlines for OutlineCache {
    fn get(&self, object: &v1::FindingsObject) -> Option<Vec<Finding>> {
        let (key, path) = self.locate(object)?;
        let content = fs::read(path).ok()?;
        format::decode(cache_file::body(&content, MAGIC)?, key, object.version.as_ref()?.number)
    }

    fn insert(&self, object: &v1::FindingsObject, findings: &[Finding]) {
        if let Some((key, path)) = self.locate(object)
            && let Some(body) = format::encode(key, findings)
        {
            // After a failure, the next query fetches the object again.
            _ = cache_file::write(&self.dir, &path, MAGIC, &body);
        }
    }
}
