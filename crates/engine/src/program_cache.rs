//! Caches small programs, each for one unit or a few.
//!
//! A loaded libyara program takes about 100 KB, and a serialised one a few KB. The cache therefore holds many programs
//! in serialised form, and also keeps the most recently used programs loaded. Loading is 50 times as fast as compiling.
//!
//! YARA-X programs are only kept loaded, because loading one takes half as long as compiling it.

use std::{
    cell::{OnceCell, RefCell},
    collections::HashMap,
    rc::Rc,
};

use types::RulesetSource;

use crate::{
    Compiled,
    compile::SerializedProgram,
    guide::{Patterns, Selection},
    module_fields::ModuleUsage,
    yara_x,
};

/// Size limit for serialised programs, enough for a few thousand.
const MAX_SERIALIZED_BYTES: usize = 24 << 20;
/// Size limit for loaded programs, enough for 200 small ones or a few merged ones.
const MAX_LOADED_BYTES: usize = 32 << 20;
/// Size limit for YARA-X programs, enough for 100 small ones or a dozen merged ones.
const MAX_YARA_X_BYTES: usize = 128 << 20;
/// The programs of this many latest lookups may exceed a limit by `MAX_EXCESS` times. If the programs that every file
/// needs did not fit, each would evict the next one.
const RECENT_USES: u64 = 32;
const MAX_EXCESS: usize = 4;
/// Overhead of a loaded program: libyara allocates 12 buffers of at least 10 KiB.
const BUFFER_BYTES: usize = 120 << 10;

/// A program that is ready to scan.
#[derive(Debug)]
pub(crate) struct Loaded {
    pub(crate) compiled: Compiled,
    patterns: OnceCell<Option<Patterns>>,
    /// The rules in each unit that has been selected so far, including its dependencies.
    rules: RefCell<HashMap<usize, Selection>>,
}

impl Loaded {
    /// Returns the program's patterns, and the sorted rules that `units` consist of. Returns `None` if
    /// the program cannot be guided.
    pub(crate) fn select(
        &self,
        units: &[usize],
        source_of: impl Fn(usize) -> RulesetSource,
    ) -> Option<(&Patterns, Selection)> {
        let patterns = self.patterns.get_or_init(|| Patterns::new(&self.compiled)).as_ref()?;
        let look_up = |unit| {
            let RulesetSource { namespace, text } = source_of(unit);
            let rules =
                rules::rule_names(&text).iter().filter_map(|name| patterns.rule_number(&namespace, name)).collect();
            Selection { rules, usage: ModuleUsage::of(&text) }
        };
        let (mut known, mut selected) = (self.rules.borrow_mut(), Selection::default());
        for unit in units {
            let Selection { rules, usage } = known.entry(*unit).or_insert_with(|| look_up(*unit));
            selected.rules.extend_from_slice(rules);
            selected.usage = selected.usage.union(*usage);
        }
        selected.rules.sort_unstable();
        selected.rules.dedup();
        Some((patterns, selected))
    }
}

#[derive(Debug)]
pub(crate) struct UnitProgramCache {
    serialized: RefCell<LruCache<SerializedProgram>>,
    loaded: RefCell<LruCache<Loaded>>,
    yara_x: RefCell<LruCache<yara_x::Compiled>>,
}

impl Default for UnitProgramCache {
    fn default() -> Self {
        Self {
            serialized: LruCache::new(MAX_SERIALIZED_BYTES).into(),
            loaded: LruCache::new(MAX_LOADED_BYTES).into(),
            yara_x: LruCache::new(MAX_YARA_X_BYTES).into(),
        }
    }
}

impl UnitProgramCache {
    /// Returns the program for `units`, calling `compile` on a cache miss.
    pub(crate) fn get(
        &self,
        units: &[usize],
        compile: impl FnOnce() -> Result<SerializedProgram, String>,
    ) -> Result<Rc<Loaded>, String> {
        self.loaded.borrow_mut().get(units, || {
            let serialized = self
                .serialized
                .borrow_mut()
                .get(units, || compile().map(|serialized| (serialized.bytes(), serialized)))?;
            let loaded = Loaded { compiled: serialized.load()?, patterns: OnceCell::new(), rules: RefCell::default() };
            Ok((BUFFER_BYTES + 3 * serialized.bytes(), loaded))
        })
    }

    /// Returns the YARA-X program for `units`, calling `compile` on a cache miss.
    pub(crate) fn get_yara_x(
        &self,
        units: &[usize],
        compile: impl FnOnce() -> Result<yara_x::Compiled, String>,
    ) -> Result<Rc<yara_x::Compiled>, String> {
        self.yara_x.borrow_mut().get(units, || compile().map(|compiled| (compiled.bytes(), compiled)))
    }
}

/// A size-limited LRU cache, keyed by sorted unit numbers.
#[derive(Debug)]
struct LruCache<T> {
    entries: HashMap<Box<[usize]>, Entry<T>>,
    max_bytes: usize,
    bytes: usize,
    uses: u64,
}

#[derive(Debug)]
struct Entry<T> {
    value: Rc<T>,
    bytes: usize,
    last_use: u64,
}

impl<T> LruCache<T> {
    fn new(max_bytes: usize) -> Self {
        Self { entries: HashMap::new(), max_bytes, bytes: 0, uses: 0 }
    }

    /// Returns the cached value for `units`. On a miss, calls `make` to get the value and its size, and caches the
    /// value. The newest entry is kept even if it exceeds the cache's size limit.
    fn get(&mut self, units: &[usize], make: impl FnOnce() -> Result<(usize, T), String>) -> Result<Rc<T>, String> {
        self.uses += 1;
        if let Some(entry) = self.entries.get_mut(units) {
            entry.last_use = self.uses;
            return Ok(Rc::clone(&entry.value));
        }
        let (bytes, value) = make()?;
        while self.bytes + bytes > self.max_bytes {
            let must_evict = self.bytes + bytes > MAX_EXCESS * self.max_bytes;
            let oldest = self.entries.iter().min_by_key(|(_, entry)| entry.last_use);
            let oldest = oldest.filter(|(_, entry)| must_evict || self.uses - entry.last_use > RECENT_USES);
            let oldest = oldest.map(|(units, _)| units.clone());
            let Some(evicted) = oldest.and_then(|oldest| self.entries.remove(&oldest)) else { break };
            self.bytes -= evicted.bytes;
        }
        let value = Rc::new(value);
        self.bytes += bytes;
        self.entries.insert(units.into(), Entry { value: Rc::clone(&value), bytes, last_use: self.uses });
        Ok(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Looks up units with the given sizes in a cache of 10 bytes, and returns those that had to be created.
    fn created(lookups: impl IntoIterator<Item = (usize, usize)>) -> Vec<usize> {
        let (mut cache, mut created) = (LruCache::new(10), Vec::new());
        for (unit, bytes) in lookups {
            let make = || {
                created.push(unit);
                Ok((bytes, unit))
            };
            assert_eq!(*cache.get(&[unit], make).unwrap(), unit);
            assert!(cache.bytes <= MAX_EXCESS * 10 || cache.entries.len() == 1);
        }
        created
    }

    #[test]
    fn evicts_least_recently_used_entries() {
        let lookups =
            [(2, 4)].into_iter().chain([(1, 4); 40]).chain([(3, 4), (1, 4), (2, 4), (9, 99), (9, 99), (2, 4)]);
        assert_eq!(created(lookups), [2, 1, 3, 2, 9, 2]);
    }

    #[test]
    fn programs_that_every_file_needs_stay_beyond_the_limit() {
        assert_eq!(created([(1, 8), (2, 8), (3, 8)].repeat(50)), [1, 2, 3]);
    }
}
