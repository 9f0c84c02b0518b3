//! A small index of the rules that have findings in each object.

use std::{
    collections::BTreeSet,
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use client::findings::{Glob, RuleNames};
use protocol::v1;
use serde::{Deserialize, Serialize};
use types::{Digest, Tenant};

use crate::{Error, HashMap, Result, cache_file, directory::create_private, object::ObjectKey};

/// The first bytes of the file, before its checksum. Change the digits whenever the format changes.
const MAGIC: &[u8; 8] = b"DGRIDX01";

/// Records which rules have findings in each findings object, so that a search by rule can skip the other objects.
///
/// The index is filled from the objects that searches read anyway, so it costs no extra reads. The index file is
/// replaced atomically. If several processes save at once, the last write wins. A later search then rereads the objects
/// whose entries were lost.
#[derive(Debug)]
pub struct RuleIndex {
    dir: PathBuf,
    path: PathBuf,
    /// The indexed findings objects, keyed by a digest of the ruleset and segment. A new object for the same ruleset
    /// and segment therefore replaces the old object.
    objects: HashMap<Digest, Object>,
    has_changed: bool,
}

#[derive(Debug)]
struct Object {
    attempt: Digest,
    rules: Vec<Arc<str>>,
    /// Whether this object has appeared in the leader's list of findings objects since the index was opened.
    is_listed: bool,
}

#[derive(Serialize, Deserialize)]
struct Stored {
    names: Vec<Arc<str>>,
    /// Each object's key, with its rules as indexes into the list of rule names.
    objects: Vec<(ObjectKey, Vec<usize>)>,
}

impl RuleIndex {
    /// Opens the index in `dir` for a tenant of the cluster at `addresses`. Returns an empty index if the index file is
    /// missing, damaged or in another format version.
    pub fn open(dir: &Path, addresses: &[String], tenant: &Tenant) -> Self {
        let tenant = tenant.to_string();
        let addresses = addresses.iter().collect::<BTreeSet<_>>();
        let name = Digest::of_parts(addresses.into_iter().chain([&tenant]).map(String::as_bytes));
        let path = dir.join(name.short());
        Self { dir: dir.to_owned(), objects: load(&path).unwrap_or_default(), path, has_changed: false }
    }

    /// Removes the findings objects that no search has seen since the index was opened.
    ///
    /// Call this only after a complete search of all rulesets and corpora, or it will remove objects that still exist.
    pub fn remove_unlisted(&mut self) {
        let known = self.objects.len();
        self.objects.retain(|_, object| object.is_listed);
        self.has_changed |= self.objects.len() != known;
    }

    /// Writes the index if it has changed. After writing, deletes files older than 30 days from the index's directory.
    pub fn save(&self) -> Result<()> {
        if !self.has_changed {
            return Ok(());
        }
        create_private(&self.dir)?;
        self.write().map_err(Error::io(&self.path))?;
        cache_file::prune(&self.dir, u64::MAX).map(drop).map_err(Error::io(&self.dir))
    }

    fn write(&self) -> io::Result<()> {
        let mut stored = Stored { names: Vec::new(), objects: Vec::new() };
        let mut numbers = HashMap::default();
        for (&slot, Object { attempt, rules, .. }) in &self.objects {
            let rules = rules.iter().map(|name| {
                *numbers.entry(name).or_insert_with(|| {
                    stored.names.push(name.clone());
                    stored.names.len() - 1
                })
            });
            let rules = rules.collect();
            stored.objects.push((ObjectKey { slot, attempt: *attempt }, rules));
        }
        let body = rmp_serde::to_vec(&stored).map_err(io::Error::other)?;
        cache_file::write(&self.dir, &self.path, MAGIC, &body)
    }
}

impl RuleNames for RuleIndex {
    fn excludes(&mut self, object: &v1::FindingsObject, rule: &Glob) -> bool {
        let key = ObjectKey::of(object);
        let Some(known) = self.objects.get_mut(&key.slot).filter(|known| known.attempt == key.attempt) else {
            return false;
        };
        known.is_listed = true;
        !known.rules.iter().any(|name| rule.matches(name))
    }

    fn insert(&mut self, object: &v1::FindingsObject, rules: BTreeSet<String>) {
        let ObjectKey { slot, attempt } = ObjectKey::of(object);
        if self.objects.get(&slot).is_none_or(|known| known.attempt != attempt) {
            let rules = rules.into_iter().map(Arc::from).collect();
            self.objects.insert(slot, Object { attempt, rules, is_listed: true });
            self.has_changed = true;
        }
    }
}

fn load(path: &Path) -> Option<HashMap<Digest, Object>> {
    let bytes = fs::read(path).ok()?;
    let body = cache_file::body(&bytes, MAGIC)?;
    let Stored { names, objects } = rmp_serde::from_slice(body).ok()?;
    let objects = objects.into_iter().map(|(ObjectKey { slot, attempt }, rules)| {
        let rules = rules.into_iter().map(|number| names.get(number).cloned()).collect::<Option<_>>()?;
        Some((slot, Object { attempt, rules, is_listed: false }))
    });
    objects.collect()
}
