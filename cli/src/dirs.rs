//! Locates Dragnet's per-user directories according to the XDG Base Directory specification.

use std::{path::PathBuf, sync::Arc};

use anyhow::{Context as _, Result};
use client::findings::Outlines;
use findings_index::OutlineCache;
use local_scan::{FeedCache, ProgramCache, RuleCache};
use rules::EncodedUnits;
use types::Engine;

const MAX_OUTLINE_BYTES: u64 = 2 << 30;

/// Returns `$XDG_DATA_HOME/dragnet`, or else `~/.local/share/dragnet`.
pub fn data_dir() -> Result<PathBuf> {
    xdg_dir("XDG_DATA_HOME", ".local/share")
}

/// Returns `$XDG_CACHE_HOME/dragnet`, or else `~/.cache/dragnet`.
pub fn cache_dir() -> Result<PathBuf> {
    xdg_dir("XDG_CACHE_HOME", ".cache")
}

/// Opens this user's cache of analyzed rules. Returns an in-memory cache if `no_cache` is set or there is no cache
/// directory.
pub(crate) fn rule_cache(no_cache: bool) -> RuleCache {
    cache_dir().ok().filter(|_| !no_cache).map_or_else(RuleCache::default, |dir| RuleCache::open(&dir.join("rules")))
}

/// Opens the cache of compiled programs for `units`, unless `no_cache` is set. Only YARA-X has one.
pub(crate) fn program_cache(units: &EncodedUnits, no_cache: bool) -> Option<ProgramCache> {
    let dir = cache_dir().ok().filter(|_| !no_cache && units.engine() == Engine::YaraX)?;
    Some(ProgramCache::new(RuleCache::open(&dir.join("programs")), units))
}

/// Opens this user's cache entry for the public feed `name`, or returns `None` if there is no private cache directory.
pub(crate) fn feed_cache(name: &str) -> Option<FeedCache> {
    FeedCache::open(&cache_dir().ok()?.join("feeds"), name)
}

/// Opens this user's cache of findings outlines, unless `no_cache` is set or its directory cannot be created.
pub(crate) fn outlines(no_cache: bool) -> Option<Arc<dyn Outlines>> {
    let dir = cache_dir().ok().filter(|_| !no_cache)?;
    let cache = OutlineCache::open(dir.join("outlines"), MAX_OUTLINE_BYTES).ok()?;
    Some(Arc::new(cache))
}

fn xdg_dir(variable: &str, below_home: &str) -> Result<PathBuf> {
    let base = std::env::var_os(variable).map(PathBuf::from).filter(|path| path.is_absolute());
    let base = base.or_else(|| Some(std::env::home_dir()?.join(below_home)));
    Ok(base.context("failed to find the home directory; set HOME")?.join("dragnet"))
}
