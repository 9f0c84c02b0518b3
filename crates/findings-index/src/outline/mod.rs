//! Caches the outlines of findings objects on disk.

mod format;

use std::{fs, path::PathBuf, sync::Mutex};

use client::findings::Outlines;
use findings::Finding;
use protocol::v1;
use types::Lock as _;

use crate::{Result, cache_file, directory::create_private, object::ObjectKey};

/// Change the digits whenever the format changes.
const MAGIC: &[u8; 8] = b"DGOUTL02";

/// The findings of objects without their matches and enrichment, so that a query can skip the objects that it does not
/// need.
///
/// Each ruleset and segment has one file, which is replaced when its object is. Any number of processes, clusters and
/// tenants can share the directory.
#[derive(Debug)]
pub struct OutlineCache {
    dir: PathBuf,
    max_bytes: u64,
    /// The disk space that this instance may still fill. `None` until the first insertion.
    free_bytes: Mutex<Option<u64>>,
}

impl OutlineCache {
    /// Opens or creates the cache in `dir` for one query. Only concurrent queries can fill it beyond `max_bytes`, until
    /// a later one writes to it.
    pub fn open(dir: PathBuf, max_bytes: u64) -> Result<Self> {
        create_private(&dir)?;
        Ok(Self { dir, max_bytes, free_bytes: Mutex::new(None) })
    }

    /// Takes the space for a file of this length, and returns whether there was enough.
    ///
    /// Only the first call evicts files, until an eighth of the cache is free. Otherwise a query over more objects than
    /// fit would evict each outline before its next use.
    fn reserve(&self, length: u64) -> bool {
        let mut guard = self.free_bytes.locked();
        let free = guard.get_or_insert_with(|| {
            cache_file::prune(&self.dir, self.max_bytes / 8 * 7).map_or(0, |used| self.max_bytes - used)
        });
        let Some(rest) = free.checked_sub(cache_file::disk_bytes(length)) else { return false };
        *free = rest;
        true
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
            && self.reserve(cache_file::HEADER_BYTES + body.len() as u64)
        {
            // After a failure, the next query fetches the object again.
            _ = cache_file::write(&self.dir, &path, MAGIC, &body);
        }
    }
}
