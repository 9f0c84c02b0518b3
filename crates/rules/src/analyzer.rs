//! Analyses a ruleset once, and reuses the results to check it, split it into units and prepare it for scanning. An
//! optional cache also keeps the results between runs.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
};

use serde::{Serialize, de::DeserializeOwned};
use types::{Conventions, Digest, Engine, Lock as _, RulesetSource};

use crate::{ANALYZER_VERSION, index::SourceIndex, parallel};

/// Storage for the results of analysing rules.
///
/// Each key is a digest of all inputs of the cached result, so entries never become stale. An implementation may lose
/// entries but must never alter them, because a wrong value can hide matches.
pub trait Cache: Sync {
    fn get(&self, key: &Digest) -> Option<&[u8]>;
    fn insert(&self, key: Digest, value: Vec<u8>);
}

/// Analyses rules on all cores. Each source is indexed only once, and all methods share that index.
///
/// With a cache, each method first looks for a cached result for its whole input, and then for cached results of
/// individual rules. The default analyzer has no cache, and analyses rules for libyara.
#[derive(Default)]
pub struct Analyzer<'c> {
    pub(crate) memo: Memo<'c>,
    conventions: Conventions,
    /// The index of each source's statements, keyed by the engine and the digest of the source text.
    indexes: Mutex<HashMap<(Engine, Digest), SharedIndex>>,
}

/// A source's index, or `None` if the source cannot be analysed.
pub(crate) type SharedIndex = Option<Arc<SourceIndex>>;

impl<'c> Analyzer<'c> {
    /// Creates an analyzer that reuses results from `cache` and stores new results there.
    pub fn with_cache(cache: &'c dyn Cache) -> Self {
        Self { memo: Memo { cache: Some(cache), engine: Engine::default() }, ..Self::default() }
    }

    /// Sets the engine for [`Self::split`] and [`Self::check`]. Methods that take an artifact use its engine instead.
    #[must_use]
    pub fn with_engine(self, engine: Engine) -> Self {
        Self { memo: self.memo.for_engine(engine), ..self }
    }

    /// Sets the conventions of the artifacts that [`Self::split`] and [`Self::split_loaded`] return.
    #[must_use]
    pub fn with_conventions(self, conventions: Conventions) -> Self {
        Self { conventions, ..self }
    }

    pub fn conventions(&self) -> Conventions {
        self.conventions
    }

    /// Returns the index of each text.
    pub(crate) fn index(&self, engine: Engine, texts: &[Text<'_>]) -> Vec<SharedIndex> {
        let mut indexes = self.indexes.locked();
        let known: Vec<_> = texts.iter().map(|text| indexes.get(&(engine, text.digest)).cloned()).collect();
        let new: Vec<_> = texts.iter().zip(&known).filter(|(_, it)| it.is_none()).map(|(text, _)| text).collect();
        let memo = self.memo.for_engine(engine);
        let built = SourceIndex::build_all(&new.iter().map(|new| new.text).collect::<Vec<_>>(), memo);
        let mut built = built.into_iter().zip(new).map(|(index, text)| {
            let index = index.map(Arc::new);
            indexes.insert((engine, text.digest), index.clone());
            index
        });
        known.into_iter().map(|index| index.or_else(|| built.next())?).collect()
    }
}

/// Returns a collision-resistant hash of `bytes` for use in cache keys. It is not their SHA-256.
pub fn content_key(bytes: &[u8]) -> Digest {
    Digest::from_bytes(blake3::hash(bytes).into())
}

/// Like [`content_key`], for a sequence of parts. Each is prefixed with its length, so that different sequences cannot
/// collide. On a CPU without SHA instructions, this is several times as fast as [`Digest::of_parts`].
pub(crate) fn key_of_parts<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> Digest {
    let mut hasher = blake3::Hasher::new();
    for part in parts {
        hasher.update(&(part.len() as u64).to_le_bytes());
        hasher.update(part);
    }
    Digest::from_bytes(hasher.finalize().into())
}

/// The text of a source, and its [`content_key`].
#[derive(Clone, Copy)]
pub(crate) struct Text<'a> {
    pub(crate) text: &'a str,
    pub(crate) digest: Digest,
}

impl<'a> Text<'a> {
    pub(crate) fn all(texts: impl Iterator<Item = &'a str>) -> Vec<Self> {
        let texts: Vec<&'a str> = texts.collect();
        parallel::map(&texts, |&text| Self { text, digest: content_key(text.as_bytes()) })
    }

    /// Returns the texts of `sources`, and a digest of those texts and their namespaces.
    pub(crate) fn of_sources(sources: &'a [RulesetSource]) -> (Vec<Self>, Digest) {
        let texts = Self::all(sources.iter().map(|source| source.text.as_str()));
        let parts =
            sources.iter().zip(&texts).flat_map(|(source, text)| [source.namespace.as_bytes(), text.digest.as_bytes()]);
        let digest = key_of_parts(parts);
        (texts, digest)
    }
}

/// A typed wrapper around an optional [`Cache`]. Entries are keyed by the engine, the name of a computation (`kind`)
/// and the digest of its input (`input`).
#[derive(Clone, Copy, Default)]
pub(crate) struct Memo<'c> {
    cache: Option<&'c dyn Cache>,
    pub(crate) engine: Engine,
}

impl<'c> Memo<'c> {
    pub(crate) fn for_engine(self, engine: Engine) -> Self {
        Self { engine, ..self }
    }

    pub(crate) fn get<T: DeserializeOwned>(self, kind: &[u8], input: &Digest) -> Option<T> {
        rmp_serde::from_slice(self.get_encoded(kind, input)?).ok()
    }

    pub(crate) fn get_encoded(self, kind: &[u8], input: &Digest) -> Option<&'c [u8]> {
        self.cache?.get(&self.key(kind, input))
    }

    pub(crate) fn insert_encoded(self, kind: &[u8], input: &Digest, value: Vec<u8>) {
        if let Some(cache) = self.cache {
            cache.insert(self.key(kind, input), value);
        }
    }

    pub(crate) fn insert<T: Serialize>(self, kind: &[u8], input: &Digest, value: &T) {
        if let Some(cache) = self.cache
            && let Ok(bytes) = rmp_serde::to_vec(value)
        {
            cache.insert(self.key(kind, input), bytes);
        }
    }

    pub(crate) fn get_or_compute<T: Serialize + DeserializeOwned>(
        self,
        kind: &[u8],
        input: &Digest,
        compute: impl FnOnce() -> Option<T>,
    ) -> Option<T> {
        self.get(kind, input).or_else(|| compute().inspect(|value| self.insert(kind, input, value)))
    }

    fn key(self, kind: &[u8], input: &Digest) -> Digest {
        key_of_parts([ANALYZER_VERSION.as_bytes(), self.engine.name().as_bytes(), kind, input.as_bytes()])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_depends_on_where_its_parts_end() {
        let key = |parts: &[&str]| key_of_parts(parts.iter().map(|part| part.as_bytes()));
        assert_ne!(key(&["ab", "c"]), key(&["a", "bc"]));
        assert_ne!(key(&["a"]), key(&["a", ""]));
    }
}
