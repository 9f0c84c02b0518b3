//! Scans identical content once, by reusing results within a corpus.
//!
//! ```text
//!  SHA-256 stored:  Round::plan ──► cached result, without reading ──────────────────────────────────► Task
//!  otherwise:       Reuse::prepare ──likely contents──► scanner ──skipped──► Reuse::resolve ─────────► Task
//!                                                          └──────scanned──► Reuse::record ──► cache
//! ```
//!
//! A result is cached only under the SHA-256 of the bytes that were scanned.

mod cache;
mod dependencies;
mod result;
mod round;
mod sizes;

pub(super) use cache::ResultCache;
pub(super) use dependencies::Dependencies;
pub use round::{ReusedFile, Round};
pub(super) use sizes::SizeClaim;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
};

use scanner::wire::{
    Cacheable, Fingerprint, FingerprintKey, HashPolicy, HashedContent, KnownContent, KnownContents, ScanOutcome,
};
use types::{CorpusId, Digest, FileOrdinal, Lock as _};

use super::{Handle, Program, SegmentFiles, TargetRules, plan::PassTarget};
use crate::origin::Origin;
use cache::{Key, MAX_RESULT_BYTES};
use dependencies::Uses;
use result::{CachedResult, FileContext, Matcher, Outputs, estimated_bytes};

/// The access of one pass to the worker's cache.
#[derive(Debug)]
pub struct Reuse {
    cache: Arc<Mutex<ResultCache>>,
    pub(super) corpus: CorpusId,
    pub(super) key: FingerprintKey,
    /// Identifies the corpus, the rules and the settings. A version's digest covers its engine and its defines.
    scope: Digest,
    pub(super) pass_targets: Arc<[PassTarget]>,
    program: Program,
    /// The stored SHA-256 of each file that may be left unread.
    stored: BTreeMap<FileOrdinal, Digest>,
}

/// The state of a file that a scanner hashes for the cache.
#[derive(Debug)]
pub(super) struct Probe {
    context: FileContext,
    /// Whether the job needs the SHA-256 anyway.
    is_hashed: bool,
    /// The results that the file reuses if it has their content.
    guesses: Vec<Arc<CachedResult>>,
}

/// A rule for which a scan contradicts a cached result.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct Mismatch {
    pub(super) part: usize,
    pub(super) unit: Digest,
    pub(super) rule: String,
}

impl Reuse {
    /// Creates the access for the pass with these rulesets. `settings` must cover everything but the rules that two
    /// jobs need to have in common to share results.
    pub fn new(
        pool: &Handle,
        corpus: CorpusId,
        settings: Digest,
        mut pass_targets: Vec<PassTarget>,
        parts: &[TargetRules],
        stored: BTreeMap<FileOrdinal, Digest>,
    ) -> Self {
        let program = Program::of_pass(&mut pass_targets, parts);
        let versions = program.parts.iter().flat_map(|part| [part.from.as_ref(), Some(&part.to)]);
        let digests = versions.chain([Some(&settings)]);
        let scope = Digest::of_parts(digests.map(|digest| digest.map_or(&[][..], |digest| &digest.as_bytes()[..])));
        let cache = Arc::clone(&pool.queue.results);
        Self {
            cache,
            corpus,
            key: FingerprintKey::of(corpus),
            scope,
            pass_targets: pass_targets.into(),
            program,
            stored,
        }
    }

    /// Returns whether the pass runs the job's `target`th ruleset.
    pub fn covers(&self, target: usize) -> bool {
        self.pass_targets.iter().any(|it| it.target == target)
    }

    /// Returns `false` once any self-check has failed for one of the rules, on any worker.
    pub(super) fn is_trusted(&self) -> bool {
        self.program.parts.iter().all(|part| part.units.false_negative_count() == 0)
    }

    /// Prepares the scan of a file. Returns `None` if the cache would not repay computing its SHA-256.
    ///
    /// `is_hashed` is whether the job needs that hash anyway. If not, [`Round`] has already looked for a result.
    pub(super) fn prepare(
        &self,
        files: &SegmentFiles,
        file: FileOrdinal,
        path: &[u8],
        owner: Option<u32>,
        is_hashed: bool,
    ) -> Option<Probe> {
        if !is_hashed {
            let key = self.stored_key(files, file)?;
            // A second download costs much more than a hash.
            let pays = matches!(files.source, Origin::Bucket(_)) || self.cache.locked().expects_copies(key, self.scope);
            return pays.then(|| Probe {
                context: context(files, file, path.to_vec(), owner),
                is_hashed,
                guesses: Vec::new(),
            });
        }
        let context = context(files, file, path.to_vec(), owner);
        let mut guesses = self.cache.locked().guess(self.corpus, self.scope, files.size(file), path);
        let matcher = Matcher::new(&self.program, &context);
        guesses.retain(|guess| matcher.accepts(guess));
        if !guesses.is_empty() && self.cache.locked().is_check_due() {
            guesses.clear();
        }
        Some(Probe { context, is_hashed, guesses })
    }

    pub(super) fn known_contents(&self, probe: &Probe) -> KnownContents {
        let known = |it: &Arc<CachedResult>| KnownContent {
            fingerprint: it.fingerprint,
            per_copy_units: it.per_copy_units.clone(),
        };
        KnownContents { key: self.key, with_results: probe.guesses.iter().map(known).collect(), defers_hashes: false }
    }

    /// Returns the content with the file's stored SHA-256, if the cache has its fingerprint.
    pub(super) fn hashed_content(&self, files: &SegmentFiles, file: FileOrdinal) -> Option<HashedContent> {
        let key = self.stored_key(files, file)?;
        let fingerprint = self.cache.locked().fingerprint(key)?;
        Some(HashedContent { key: self.key, fingerprint, sha256: key.sha256 })
    }

    /// Returns the result for a file that the scanner skipped, or `None` if it was not offered `fingerprint`.
    pub(super) fn resolve(&self, probe: Probe, size: u64, fingerprint: Fingerprint) -> Option<Arc<CachedResult>> {
        let result = probe.guesses.into_iter().find(|guess| guess.fingerprint == fingerprint)?;
        let sha256 = result.hashes.sha256;
        self.cache.locked().visit(Key { corpus: self.corpus, size, sha256 }, self.scope, &probe.context.path);
        Some(result)
    }

    /// Caches the outcome of a scan if copies can reuse it. If the file could itself have reused a result, compares the
    /// two instead, and returns their differences.
    pub(super) fn record(&self, Probe { context, is_hashed, .. }: Probe, outcome: &ScanOutcome) -> Vec<Mismatch> {
        let ScanOutcome::Scanned {
            size,
            hashes: Some(hashes),
            hits,
            rule_failures,
            unpacked,
            signature,
            cacheable: Some(Cacheable { fingerprint, candidates }),
            output: _,
            packed_programs,
        } = outcome
        else {
            return Vec::new();
        };
        let key = Key { corpus: self.corpus, size: *size, sha256: hashes.sha256 };
        let is_complete = rule_failures.is_empty() && unpacked.as_ref().is_none_or(|it| it.report.problems.is_empty());
        let mut cache = self.cache.locked();
        let cached = cache.visit(key, self.scope, &context.path);
        cache.set_fingerprint(key, *fingerprint);
        drop(cache);
        let matcher = Matcher::new(&self.program, &context);
        if let Some(cached) = cached.iter().find(|cached| is_complete && matcher.accepts(cached)) {
            let per_copy = self.digests(&cached.per_copy_units);
            let mismatches = cached.differing_rules(hits).into_iter().filter_map(|rule| self.mismatch(rule));
            return mismatches.filter(|mismatch| !per_copy.contains(&mismatch.unit)).collect();
        }
        // A scanner that runs out of time omits these.
        let has_outputs = (hashes.is_complete() || !context.outputs.all_hashes.applies(!hits.is_empty()))
            && (context.outputs.index_percent.is_none() || !signature.is_empty());
        let Some((per_copy_units, uses)) = self.classify(candidates) else { return Vec::new() };
        let per_copy = self.digests(&per_copy_units);
        let mut matched = hits.iter().filter_map(|hit| self.owner(hit.part, &hit.namespace, &hit.rule));
        // Per-copy units need the copy's bytes, and would also need those of its members.
        let is_plain = unpacked.as_deref().is_none_or(|unpacked| unpacked.report.is_opaque_file());
        let suits_copies =
            per_copy.is_empty() || (is_hashed && is_plain && !matched.any(|unit| per_copy.contains(&unit)));
        let bytes = estimated_bytes(&context.path, hits, unpacked.as_deref(), signature)
            + size_of_val(per_copy_units.as_slice());
        let is_reusable = is_complete && has_outputs && suits_copies && !hits.iter().any(|hit| hit.truncated);
        let result = (is_reusable && bytes <= MAX_RESULT_BYTES).then(|| CachedResult {
            scope: self.scope,
            original: context.clone(),
            per_copy_units,
            uses,
            fingerprint: *fingerprint,
            hashes: *hashes,
            hits: hits.clone(),
            unpacked: unpacked.clone(),
            packed_programs: *packed_programs,
            signature: signature.clone(),
            bytes,
        });
        self.cache.locked().insert(key, self.scope, &context.path, result);
        Vec::new()
    }

    /// Returns the unit that reports a rule, or `None` if the rule is compiled only as a dependency.
    fn owner(&self, part: usize, namespace: &str, rule: &str) -> Option<Digest> {
        self.program.parts.get(part)?.owners.get(namespace, rule)
    }

    fn mismatch(&self, (part, namespace, rule): (usize, &str, &str)) -> Option<Mismatch> {
        Some(Mismatch { part, unit: self.owner(part, namespace, rule)?, rule: rule.to_owned() })
    }

    /// Returns the per-copy units among `units`, and the inputs of the others. Returns `None` if a unit does not exist.
    fn classify(&self, units: &BTreeSet<usize>) -> Option<(Vec<usize>, Uses)> {
        let (mut per_copy, mut others) = (Vec::new(), Uses::default());
        for unit in units.iter().copied() {
            let (part, position) = self.locate(unit)?;
            match part.uses(position) {
                Uses { unique: true, .. } => per_copy.push(unit),
                uses => others = others.union(uses),
            }
        }
        Some((per_copy, others))
    }

    fn digests(&self, units: &[usize]) -> BTreeSet<Digest> {
        units.iter().filter_map(|unit| self.locate(*unit)).map(|(part, position)| part.digest(position)).collect()
    }

    /// Returns a unit's part and its position there. Units are numbered consecutively across the program's parts.
    fn locate(&self, mut unit: usize) -> Option<(&Dependencies, usize)> {
        for part in self.program.parts.iter().map(|part| part.dependencies()) {
            match unit.checked_sub(part.unit_count()) {
                Some(later) => unit = later,
                None => return Some((part, unit)),
            }
        }
        None
    }

    fn stored_key(&self, files: &SegmentFiles, file: FileOrdinal) -> Option<Key> {
        Some(Key { corpus: self.corpus, size: files.size(file), sha256: *self.stored.get(&file)? })
    }
}

fn context(files: &SegmentFiles, file: FileOrdinal, path: Vec<u8>, owner: Option<u32>) -> FileContext {
    let outputs = Outputs {
        all_hashes: files.all_hashes_policy(file),
        list_members: if files.unpack.is_some() { files.list_members_policy(file) } else { HashPolicy::Never },
        index_percent: files.signature_percent(file),
    };
    FileContext { path, owner, outputs }
}

#[cfg(test)]
mod tests;
