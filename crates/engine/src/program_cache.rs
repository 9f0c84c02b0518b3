//! Caches small programs, each for one unit or a few.
//!
//! A loaded libyara program takes about 100 KB, and a serialised one a few KB. The cache therefore holds many programs
//! in serialised form, and also keeps the most recently used programs loaded. Loading is 50 times as fast as compiling.

use std::{cell::RefCell, collections::HashMap, rc::Rc};

use crate::{Compiled, compile::SerializedProgram};

/// Size limit for serialised programs, enough for a few thousand.
const MAX_SERIALIZED_BYTES: usize = 24 << 20;
/// Size limit for loaded programs, enough for a few dozen.
const MAX_LOADED_BYTES: usize = 6 << 20;
/// Overhead of a loaded program: libyara allocates 12 buffers of at least 10 KiB.
const BUFFER_BYTES: usize = 120 << 10;

#[derive(Debug)]
pub(crate) struct UnitProgramCache {
    serialized: RefCell<LruCache<SerializedProgram>>,
    loaded: RefCell<LruCache<Compiled>>,
}

impl Default for UnitProgramCache {
    fn default() -> Self {
        Self { serialized: LruCache::new(MAX_SERIALIZED_BYTES).into(), loaded: LruCache::new(MAX_LOADED_BYTES).into() }
    }
}

impl UnitProgramCache {
    /// Returns the program for `units`, calling `compile` on a cache miss.
    pub(crate) fn get(
        &self,
        units: &[usize],
        compile: impl FnOnce() -> Result<SerializedProgram, String>,
    ) -> Result<Rc<Compiled>, String> {
        self.loaded.borrow_mut().get(units, || {
            let serialized = self
                .serialized
                .borrow_mut()
                .get(units, || compile().map(|serialized| (serialized.bytes(), serialized)))?;
            Ok((BUFFER_BYTES + 2 * serialized.bytes(), serialized.load()?))
        })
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
            let oldest = self.entries.iter().min_by_key(|(_, entry)| entry.last_use).map(|(units, _)| units.clone());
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

    #[test]
    fn evicts_least_recently_used_entries() {
        let mut cache = LruCache::new(10);
        let mut created = Vec::new();
        for (unit, bytes) in [(1, 4), (2, 4), (1, 4), (3, 4), (1, 4), (2, 4), (9, 99), (9, 99), (2, 4)] {
            let make = || {
                created.push(unit);
                Ok((bytes, unit))
            };
            assert_eq!(*cache.get(&[unit], make).unwrap(), unit);
            assert!(cache.bytes <= 10 || cache.entries.len() == 1);
        }
        assert_eq!(created, [1, 2, 3, 2, 9, 2]);
    }
}
