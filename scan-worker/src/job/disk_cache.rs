//! On-disk cache of analyzed rulesets, which speeds up restarts.
//!
//! Only workers write entries; nothing here is supplied by clients. A file that is corrupt or was written by another
//! version is a cache miss.

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::SystemTime,
};

use rules::{ANALYZER_VERSION, Program, content_key};
use tracing::{debug, info};
use types::{Digest, Tenant};

/// Maximum number of cache files.
const MAX_FILES: usize = 32;
/// Maximum total size of the cache files. Each is a little larger than its ruleset.
const MAX_BYTES: u64 = 512 << 20;
const DIGEST_BYTES: usize = 32;

#[derive(Clone, Debug, Default)]
pub struct RulesetDiskCache {
    /// `None` disables the cache.
    dir: Option<PathBuf>,
    tenant: Tenant,
}

impl RulesetDiskCache {
    /// Creates the default tenant's cache.
    pub fn new(dir: Option<PathBuf>) -> Self {
        Self { dir, tenant: Tenant::default() }
    }

    /// Returns the cache of `tenant`. Tenants share the directory and its limits, but no entries.
    pub(super) fn of(&self, tenant: &Tenant) -> Self {
        Self { dir: self.dir.clone(), tenant: tenant.clone() }
    }

    /// Returns the cached analysis of the rules that must run when a ruleset changes from version `from` to version
    /// `to`.
    pub fn get(&self, from: Option<Digest>, to: Digest) -> Option<Program> {
        let file = self.file(self.dir.as_ref()?, from, to);
        let program = read(&file);
        debug!(file = %file.display(), hit = program.is_some(), "ruleset cache lookup");
        program
    }

    /// Caches an analyzed ruleset. A write failure is only logged, because a missing entry merely slows the worker's
    /// next start.
    pub fn insert(&self, from: Option<Digest>, to: Digest, program: &Program) {
        let Some(dir) = &self.dir else { return };
        if let Err(error) = write(dir, &self.file(dir, from, to), program) {
            info!(%error, dir = %dir.display(), "failed to cache analyzed ruleset");
        }
    }

    /// Deletes an entry, so that it does not push out those of other rulesets.
    pub(super) fn remove(&self, from: Option<Digest>, to: Digest) {
        if let Some(dir) = &self.dir {
            let _ = fs::remove_file(self.file(dir, from, to)); // another process may have deleted it
        }
    }

    fn file(&self, dir: &Path, from: Option<Digest>, to: Digest) -> PathBuf {
        let tenant = Digest::of(self.tenant.0.as_str().as_bytes());
        dir.join(format!("{to}-{}-{tenant}.program", from.map(|from| from.to_string()).unwrap_or_default()))
    }
}

/// Reads a cache file, which holds a checksum, the analyzer version and the program.
fn read(file: &Path) -> Option<Program> {
    let bytes = fs::read(file).ok()?;
    let (digest, body) = bytes.split_at_checked(DIGEST_BYTES)?;
    if content_key(body).as_bytes() != digest {
        return None;
    }
    let (analyzer, mut program): (String, Program) = rmp_serde::from_slice(body).ok()?;
    // The analyzer version does not cover libyara, which may have been replaced since.
    program.units.set_checked(false);
    (analyzer == ANALYZER_VERSION).then_some(program)
}

fn write(dir: &Path, file: &Path, program: &Program) -> io::Result<()> {
    fs::create_dir_all(dir)?;
    let mut content = Vec::<u8>::with_capacity(2 * program.units.bytes());
    content.extend_from_slice(&[0; DIGEST_BYTES]);
    rmp_serde::encode::write(&mut content, &(ANALYZER_VERSION, program)).map_err(io::Error::other)?;
    let (digest, body) = content.split_at_mut(DIGEST_BYTES);
    digest.copy_from_slice(content_key(body).as_bytes());
    let unfinished = file.with_extension(format!("{}.unfinished", std::process::id()));
    service::fs::write_atomic_unsynced(&unfinished, file, &content)?;
    evict_oldest(dir)
}

fn evict_oldest(dir: &Path) -> io::Result<()> {
    let mut files: Vec<(SystemTime, u64, PathBuf)> = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if is_cache_file(&entry.path()) {
            let metadata = entry.metadata()?;
            files.push((metadata.modified()?, metadata.len(), entry.path()));
        }
    }
    files.sort();
    let mut total_bytes = 0;
    for (newer, (_, bytes, file)) in files.iter().rev().enumerate() {
        total_bytes += bytes;
        if newer >= MAX_FILES || total_bytes > MAX_BYTES {
            fs::remove_file(file)?;
        }
    }
    Ok(())
}

/// Returns whether `file` is a cache file. The directory may contain other files too.
fn is_cache_file(file: &Path) -> bool {
    let digest = file.file_name().and_then(|name| name.to_str()?.split_once('-')).map(|(digest, _)| digest);
    digest.is_some_and(|digest| digest.parse::<Digest>().is_ok())
        && file.extension().is_some_and(|extension| extension == "program" || extension == "unfinished")
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use types::RulesetSource;

    use super::*;

    fn program(text: &str) -> Program {
        let source = RulesetSource { namespace: "n".to_owned(), text: text.to_owned() };
        rules::program(&rules::split(vec![source]), None)
    }

    #[test]
    fn corrupt_or_outdated_entry_is_a_cache_miss() {
        let dir = tempfile::tempdir().unwrap();
        let cache = RulesetDiskCache::new(Some(dir.path().join("kept")));
        let (to, expected_program) = (Digest::of(b"to"), program("rule r { strings: $a = \"needle\" condition: $a }"));
        let builds = Cell::new(0);
        let get = |from| {
            match cache.get(from, to) {
                Some(program) => assert_eq!(program, expected_program),
                None => {
                    builds.set(builds.get() + 1);
                    cache.insert(from, to, &expected_program);
                }
            }
            builds.get()
        };
        assert_eq!([get(None), get(None), get(Some(to)), get(Some(to)), get(None)], [1, 1, 2, 2, 2]);

        let file = cache.file(&dir.path().join("kept"), None, to);
        let intact = fs::read(&file).unwrap();
        let other_analyzer = rmp_serde::to_vec(&("another", &expected_program)).unwrap();
        let other_analyzer = [content_key(&other_analyzer).as_bytes(), &other_analyzer[..]].concat();
        let mut flipped = intact.clone();
        *flipped.last_mut().unwrap() ^= 1;
        for (corrupt, expected) in [(&flipped[..], 3), (&intact[..40], 4), (&b""[..], 5), (&other_analyzer[..], 6)] {
            fs::write(&file, corrupt).unwrap();
            assert_eq!([get(None), get(None)], [expected; 2]);
            assert_eq!(fs::read(&file).unwrap(), intact);
        }
    }

    #[test]
    fn stored_rules_are_not_known_to_compile() {
        let dir = tempfile::tempdir().unwrap();
        let (cache, to) = (RulesetDiskCache::new(Some(dir.path().to_owned())), Digest::of(b"to"));
        let mut program = program("rule r { condition: true }");
        program.units.set_checked(true);
        cache.insert(None, to, &program);
        assert!(!cache.get(None, to).unwrap().units.is_checked());
    }

    #[test]
    fn evicts_oldest_entries_and_tolerates_unwritable_directory() {
        let dir = tempfile::tempdir().unwrap();
        let program = program("rule r { condition: true }");
        let cache = RulesetDiskCache::new(Some(dir.path().to_owned()));
        let file = dir.path().join("my-own.program");
        fs::write(&file, "unrelated").unwrap();
        fs::create_dir(dir.path().join("folder")).unwrap();
        for number in 0..MAX_FILES + 3 {
            cache.insert(None, Digest::of(&number.to_le_bytes()), &program);
        }
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), MAX_FILES + 2);
        assert_eq!(fs::read(&file).unwrap(), b"unrelated");
        let cache = RulesetDiskCache::new(Some(file));
        cache.insert(None, Digest::of(b""), &program);
        assert_eq!(cache.get(None, Digest::of(b"")), None);
    }
}
