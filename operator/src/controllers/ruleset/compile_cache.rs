//! Caches compile results, so that a status update does not compile the rules again.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
};

use types::{Digest, Lock as _};

use super::{compiler::CompileReport, sources::Rejection};

type Name = (String, String);

/// UID and generation of a spec. The UID is needed because a recreated resource starts at generation 1 again.
pub(crate) type SpecVersion = (Option<String>, Option<i64>);

/// The compile result for one spec.
#[derive(Clone, Debug)]
pub(crate) struct Checked {
    /// The version of the spec that was compiled, or `None` if the result may be stale.
    pub(crate) spec_version: Option<SpecVersion>,
    pub(crate) rules: Result<CompiledEntry, Rejection>,
}

/// Rules that were read successfully, with the compiler's result.
#[derive(Clone, Debug)]
pub(crate) struct CompiledEntry {
    /// Digest of the sources and options; see [`super::CompileOptions::cache_key`].
    pub(crate) cache_key: Digest,
    pub(crate) report: Arc<CompileReport>,
    pub(crate) locations: Arc<BTreeMap<String, String>>,
    /// Warnings about hash lists and overrides. Unlike `report`, they can change while `cache_key` stays the same.
    pub(crate) warnings: Arc<[String]>,
    /// Warnings about the keys of ConfigMaps that are not read.
    pub(crate) ignored: Arc<[specs::ignored::Warning]>,
}

/// A cache of compilation results. Also tracks which rulesets to reconcile when a ConfigMap changes.
#[derive(Debug, Default)]
pub(crate) struct CompileCache {
    checked: Mutex<BTreeMap<Name, Checked>>,
    /// For each ConfigMap, the names of the rulesets that refer to it.
    readers: Mutex<BTreeMap<Name, BTreeSet<String>>>,
    changes: AtomicU64,
}

/// A snapshot of the number of ConfigMap changes. Used to detect whether a ConfigMap changed while rules were
/// compiling.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ChangeCount(u64);

impl CompileCache {
    pub(crate) fn change_count(&self) -> ChangeCount {
        ChangeCount(self.changes.load(Ordering::Acquire))
    }

    pub(crate) fn checked(&self, name: &Name, spec_version: &SpecVersion) -> Option<Checked> {
        self.checked.locked().get(name).filter(|checked| checked.spec_version.as_ref() == Some(spec_version)).cloned()
    }

    /// Returns the cached compiler report if the sources and options, as identified by `cache_key`, are unchanged.
    /// Other edits to the spec do not cause a cache miss.
    pub(crate) fn report(&self, name: &Name, cache_key: Digest) -> Option<Arc<CompileReport>> {
        let checked = self.checked.locked();
        let entry = checked.get(name)?.rules.as_ref().ok()?;
        (entry.cache_key == cache_key).then(|| Arc::clone(&entry.report))
    }

    /// Caches a result, unless a referenced ConfigMap changed during compilation. Obtain `since` from `change_count`
    /// before compiling.
    pub(crate) fn insert(&self, name: &Name, since: ChangeCount, checked: Checked) {
        let mut entries = self.checked.locked();
        if self.change_count() == since {
            entries.insert(name.clone(), checked);
        }
    }

    /// Sets the ConfigMaps that a ruleset refers to.
    pub(crate) fn set_config_maps(&self, (namespace, name): &Name, maps: &BTreeSet<&str>) {
        let mut readers = self.readers.locked();
        for ((_, map), names) in readers.iter_mut().filter(|((map_namespace, _), _)| map_namespace == namespace) {
            if !maps.contains(map.as_str()) {
                names.remove(name);
            }
        }
        for map in maps {
            readers.entry((namespace.clone(), (*map).to_owned())).or_default().insert(name.clone());
        }
        readers.retain(|_, names| !names.is_empty());
    }

    /// Invalidates the cached results of the rulesets that refer to a changed ConfigMap, and returns their names.
    pub(crate) fn invalidate(&self, map: &Name) -> Vec<String> {
        let names: Vec<_> = self.readers.locked().get(map).into_iter().flatten().cloned().collect();
        if names.is_empty() {
            return names; // Most ConfigMaps hold no rules, and some change every second.
        }
        let mut checked = self.checked.locked();
        self.changes.fetch_add(1, Ordering::AcqRel);
        for name in &names {
            // Keep the compiler's result, because often only metadata changed.
            if let Some(checked) = checked.get_mut(&(map.0.clone(), name.clone())) {
                checked.spec_version = None;
            }
        }
        names
    }

    /// Invalidates the cached results of all rulesets that use any ConfigMap, and returns those rulesets. Call this
    /// after the ConfigMap watch relists, because a relist does not report deleted ConfigMaps.
    pub(crate) fn invalidate_all(&self) -> BTreeSet<Name> {
        let maps: Vec<Name> = self.readers.locked().keys().cloned().collect();
        let readers =
            |map: &Name| self.invalidate(map).into_iter().map(|name| (map.0.clone(), name)).collect::<Vec<_>>();
        maps.iter().flat_map(readers).collect()
    }

    pub(crate) fn remove(&self, name: &Name) {
        self.checked.locked().remove(name);
        self.set_config_maps(name, &BTreeSet::new());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(name: &str) -> Name {
        ("team".to_owned(), name.to_owned())
    }

    fn spec_version(uid: &str, generation: i64) -> SpecVersion {
        (Some(uid.to_owned()), Some(generation))
    }

    fn compiled(text: &[u8]) -> Checked {
        let (digest, report, locations) = (Digest::of(text), Arc::default(), Arc::default());
        Checked {
            spec_version: Some(spec_version("a", 1)),
            rules: Ok(CompiledEntry {
                cache_key: digest,
                report,
                locations,
                warnings: Arc::default(),
                ignored: Arc::default(),
            }),
        }
    }

    #[test]
    fn result_is_cached_until_the_spec_or_a_config_map_changes() {
        let cache = CompileCache::default();
        cache.insert(&name("web"), cache.change_count(), compiled(b"a"));
        cache.set_config_maps(&name("web"), &["rules"].into());
        let is_cached = |uid, generation| cache.checked(&name("web"), &spec_version(uid, generation)).is_some();
        assert!(is_cached("a", 1) && !is_cached("a", 2));
        assert!(!is_cached("b", 1), "the resource was recreated");
        assert_eq!(cache.invalidate(&name("others")), [""; 0]);
        assert!(is_cached("a", 1));
        assert_eq!(cache.invalidate(&name("rules")), ["web"]);
        assert!(!is_cached("a", 1));
        cache.insert(&name("web"), cache.change_count(), compiled(b"a"));
        assert_eq!(cache.invalidate_all(), [name("web")].into());
        assert!(!is_cached("a", 1));
        assert!(cache.report(&name("web"), Digest::of(b"a")).is_some(), "unchanged sources are not recompiled");
        assert!(cache.report(&name("web"), Digest::of(b"b")).is_none());
    }

    #[test]
    fn result_read_before_a_change_is_not_cached() {
        let cache = CompileCache::default();
        cache.set_config_maps(&name("web"), &["rules"].into());
        let since = cache.change_count();
        cache.invalidate(&name("rules"));
        cache.insert(&name("web"), since, compiled(b"a"));
        assert!(cache.checked(&name("web"), &spec_version("a", 1)).is_none());
        let since = cache.change_count();
        cache.invalidate(&name("others"));
        cache.insert(&name("web"), since, compiled(b"a"));
        assert!(cache.checked(&name("web"), &spec_version("a", 1)).is_some(), "an unrelated ConfigMap changed");
    }

    #[test]
    fn former_reader_is_not_triggered() {
        let cache = CompileCache::default();
        cache.set_config_maps(&name("web"), &["a", "b"].into());
        cache.set_config_maps(&name("web"), &["b"].into());
        assert_eq!((cache.invalidate(&name("a")), cache.invalidate(&name("b"))), (vec![], vec!["web".to_owned()]));
        cache.remove(&name("web"));
        assert_eq!(cache.invalidate(&name("b")), [""; 0]);
    }
}
