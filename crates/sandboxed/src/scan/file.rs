//! Scans one file and its archive members, after reading or memory-mapping the file. Also hashes and indexes the file
//! if requested.

use std::{borrow::Cow, cell::RefCell, fs::File, os::unix::fs::FileExt as _, rc::Rc};

use archive::upx;
use content_index::Builder;
use engine::{CpuInstant, FileVars, ProgramScanner, ReadBuffer, ScanError, TimeLimit};
use scanner::{
    Passwords, content,
    one_pass::OnePass,
    wire::{Cacheable, FileToScan, Fingerprint, Hit, RuleFailure, ScanOutcome, Unpacked},
};
use types::{ContentHashes, Digest, FileHash};

use super::{
    clock::Clock,
    estimated_results_size,
    hashes::{Hasher, sha256_of_file},
    known_content::Fingerprinted,
    large::{self, Scope},
    member_lanes::MemberLanes,
    members::{Container, Results},
    signature::Indexer,
};

/// Largest file that is read instead of mapped. Up to this size, one `read` into a warm buffer is faster.
const MAX_READ_BYTES: u64 = 64 << 10;
/// Maximum size of a buffer that is reused for the next file. Larger buffers are freed. It fits every file that
/// [`engine::with_contents`] reads instead of mapping.
const MAX_RETAINED_BUFFER_BYTES: usize = 4 << 20;
/// Maximum size of the hits and members of a result that waits for its hashes. The supervisor's budget for findings
/// applies only afterwards.
const MAX_DEFERRED_RESULT_BYTES: usize = 256 << 10;
/// The per-copy units of a known content get 1/10 of the timeout, because a scan with all units may have to follow.
const PER_COPY_TIME_RATIO: u32 = 10;

/// The scan of one open file.
pub(super) struct FileScan<'a> {
    pub(super) file: &'a File,
    pub(super) request: &'a FileToScan,
    pub(super) owner: &'a str,
    pub(super) passwords: &'a Passwords,
    pub(super) limit: &'a TimeLimit,
    pub(super) spill: Option<&'a Rc<File>>,
    /// `None` if each member is hashed by itself.
    pub(super) lanes: Option<&'a RefCell<MemberLanes>>,
    /// Reports an offset in a large archive to the supervisor.
    pub(super) send_position: &'a dyn Fn(u64),
}

impl FileScan<'_> {
    /// Scans the file and returns its outcome. `buffer` is reusable scratch space.
    pub(super) fn run(
        &self,
        scanner: &mut ProgramScanner<'_>,
        buffer: &mut ReadBuffer,
        builder: &mut Builder,
    ) -> ScanOutcome {
        if buffer.capacity() > MAX_RETAINED_BUFFER_BYTES {
            *buffer = ReadBuffer::default();
        }
        let path = &self.request.path[..];
        let size = self.request.size;
        let deadline = CpuInstant::now() + self.limit.timeout();
        let indexer =
            self.request.index_percent.map(|percent| Indexer { builder, percent, path, size, deadline, members: None });
        // If probing fails, fall through to the read path, which reports the error.
        let is_large = size > MAX_READ_BYTES && matches!(content::has_wrong_size(self.file, size), Ok(false));
        if is_large { self.scan_large(scanner, buffer, indexer) } else { self.scan_small(scanner, buffer, indexer) }
            .unwrap_or_else(failed)
    }

    fn scan_small(
        &self,
        scanner: &mut ProgramScanner<'_>,
        buffer: &mut ReadBuffer,
        indexer: Option<Indexer<'_>>,
    ) -> Result<ScanOutcome, ScanError> {
        let bytes = content::read_to_end(self.file, self.request.size, buffer).map_err(|_| ScanError::Unreadable)?;
        self.scan_content(scanner, bytes, bytes.len() as u64, indexer)
    }

    fn scan_large(
        &self,
        scanner: &mut ProgramScanner<'_>,
        buffer: &mut ReadBuffer,
        indexer: Option<Indexer<'_>>,
    ) -> Result<ScanOutcome, ScanError> {
        let size = self.request.size;
        if self.request.unpack.is_some() || self.request.known_contents.is_some() {
            // Detecting archives needs the whole content, and a cached result needs the hash of the scanned bytes.
            return engine::with_contents(self.file, buffer, |bytes| self.scan_content(scanner, bytes, size, indexer))?;
        }
        let hasher = Hasher::new(self.request.all_hashes, self.limit);
        let hits = scanner.scan_fd_within(self.file, &self.vars(size), self.limit)?;
        let mut results = self.results(scanner, hits);
        let mut known = scanner.take_hashes();
        results.packed_programs = u32::from(is_packed_file(self.file, size));
        // The scan's result stands even if the file cannot be indexed.
        let index = |indexer: Indexer<'_>| {
            engine::with_contents(self.file, buffer, |bytes| indexer.run(bytes, &known, None)).ok()?
        };
        let (indexed_hash, signature) = indexer.and_then(index).unzip();
        known.extend(indexed_hash.map(FileHash::Sha256));
        let is_matched = !results.hits.is_empty();
        let hashes = if self.request.all_hashes.applies(is_matched) {
            engine::with_contents(self.file, buffer, |bytes| self.hashes(hasher, bytes, &known, is_matched))?
        } else if self.request.hash.applies(is_matched) {
            let mut sha256 = indexed_hash;
            if let (None, Some(hashed)) = (sha256, &self.request.hashed_content) {
                sha256 = engine::with_contents(self.file, buffer, |bytes| hashed.sha256_of(bytes))?;
            }
            let sha256 = sha256.map_or_else(|| sha256_of_file(self.file, buffer), Ok);
            Some(ContentHashes::new(sha256.map_err(|_| ScanError::Unreadable)?))
        } else {
            None
        };
        Ok(scanned(size, hashes, results, None, signature, None))
    }

    /// Scans, unpacks, indexes and hashes a file that is in memory. `size` is the size to report.
    fn scan_content(
        &self,
        scanner: &mut ProgramScanner<'_>,
        bytes: &[u8],
        size: u64,
        mut indexer: Option<Indexer<'_>>,
    ) -> Result<ScanOutcome, ScanError> {
        let hasher = Hasher::new(self.request.all_hashes, self.limit);
        if self.request.unpack.as_ref().is_some_and(|unpack| unpack.is_oversized(bytes.len() as u64)) {
            return self.scan_oversized(scanner, bytes, size, hasher);
        }
        let content = self.request.known_contents.as_ref().map(|known| Fingerprinted::new(known, bytes));
        if let Some(known) = content.as_ref().and_then(Fingerprinted::cached_result) {
            let (units, limit) = (&known.per_copy_units, TimeLimit::strict(self.limit.timeout() / PER_COPY_TIME_RATIO));
            if units.is_empty() || scanner.matches_none(units, bytes, &self.vars(size), &limit) {
                return Ok(ScanOutcome::Skipped { fingerprint: known.fingerprint });
            }
        }
        let container = self.container(hasher);
        let hits = scanner.scan_mem_within(bytes, &self.vars(size), self.limit)?;
        let (mut results, mut known) = (self.results(scanner, hits), scanner.take_hashes());
        results.packed_programs = u32::from(upx::is_packed(bytes));
        let unpacked = container.and_then(|it| it.scan_members(scanner, bytes, &mut results, indexer.as_mut()));
        if self.request.hash.applies(!results.hits.is_empty()) {
            known.extend(self.earlier_hash(bytes, content.as_ref()).map(FileHash::Sha256));
        }
        let is_archive = self.request.unpack.is_some().then_some(unpacked.as_deref().is_some_and(Unpacked::is_archive));
        let (indexed_hash, signature) = indexer.and_then(|indexer| indexer.run(bytes, &known, is_archive)).unzip();
        known.extend(indexed_hash.map(FileHash::Sha256));
        let result_bytes = estimated_results_size(&results.hits, unpacked.as_deref());
        if let Some(fingerprint) = content.as_ref().and_then(Fingerprinted::deferred)
            && results.candidates.is_some()
            && bytes.len() as u64 == self.request.size
            && result_bytes <= MAX_DEFERRED_RESULT_BYTES
        {
            return Ok(scanned(size, None, results, unpacked, signature, Some(fingerprint)));
        }
        let hashes = self.hashes(hasher, bytes, &known, !results.hits.is_empty());
        Ok(scanned(size, hashes, results, unpacked, signature, content.and_then(Fingerprinted::confirm)))
    }

    /// Scans a file above the size limit: its members, its own bytes, or both. It is neither indexed nor cached.
    fn scan_oversized(
        &self,
        scanner: &mut ProgramScanner<'_>,
        bytes: &[u8],
        size: u64,
        hasher: Hasher<'_>,
    ) -> Result<ScanOutcome, ScanError> {
        (self.send_position)(0);
        let mut results = Results { hits: Vec::new(), rule_failures: Vec::new(), candidates: None, packed_programs: 0 };
        let is_whole = self.container(hasher).is_some_and(|container| container.is_scanned_whole(bytes));
        let listing = if is_whole { Vec::new() } else { self.units_listing(scanner, bytes) };
        if is_whole || !listing.is_empty() {
            let scope = if is_whole { Scope::All } else { Scope::Units(&listing) };
            let vars = self.vars(size);
            let hits = large::scan(scanner, scope, bytes, &vars, self.limit, |offset| offset, self.send_position)?;
            results = Results { candidates: None, ..self.results(scanner, hits) };
        }
        results.packed_programs = u32::from(upx::is_packed(bytes));
        let unpacked = self.container(hasher).and_then(|it| it.scan_members(scanner, bytes, &mut results, None));
        (self.send_position)(size);
        // The driver hashes the file, unless it was smaller when it was sent.
        let is_hashed = self.request.unpack.as_ref().is_some_and(|unpack| unpack.is_oversized(self.request.size));
        let hashes = if is_hashed { None } else { self.hashes(hasher, bytes, &[], !results.hits.is_empty()) };
        Ok(scanned(size, hashes, results, unpacked, None, None))
    }

    /// Returns the hash rules that may match the container in `bytes`. Hashes it only if the rules list any hashes.
    fn units_listing(&self, scanner: &ProgramScanner<'_>, bytes: &[u8]) -> Vec<usize> {
        let triggers = scanner.hash_triggers();
        if triggers.is_empty() {
            return scanner.hash_rules_for(None);
        }
        let hashes = OnePass::hash(bytes, triggers.needs_all_hashes(), &|| (self.send_position)(0));
        self.limit.restart();
        scanner.hash_rules_for(Some(hashes))
    }

    fn vars(&self, size: u64) -> FileVars {
        let vars = FileVars::new(&self.request.path, size).with_owner(self.owner);
        match &self.request.enrichment {
            Some(enrichment) => vars.with_enrichment(enrichment.into()),
            None => vars,
        }
    }

    /// Prepares to scan the file's archive members. Returns `None` if unpacking is disabled.
    fn container<'c>(&'c self, hasher: Hasher<'c>) -> Option<Container<'c>> {
        let Self { request, owner, passwords, limit, spill, lanes, send_position, file: _ } = *self;
        let unpack = request.unpack.as_ref()?;
        let clock = Clock::new(limit, unpack.extra_time(request.size, limit.timeout()), send_position);
        Some(Container { path: &request.path, owner, unpack, passwords, hasher, limit, clock, spill, lanes })
    }

    /// Returns the SHA-256 from an earlier scan, if the fingerprint of `bytes` proves that it still holds.
    fn earlier_hash(&self, bytes: &[u8], content: Option<&Fingerprinted<'_>>) -> Option<Digest> {
        let hashed = self.request.hashed_content.as_ref()?;
        content.map_or_else(|| hashed.sha256_of(bytes), |content| content.cached_hash(hashed))
    }

    /// Computes the requested hashes of the file. `known` has those that scanning or indexing computed.
    fn hashes(&self, hasher: Hasher<'_>, bytes: &[u8], known: &[FileHash], is_matched: bool) -> Option<ContentHashes> {
        let is_requested = self.request.hash.applies(is_matched) || self.request.all_hashes.applies(is_matched);
        is_requested.then(|| hasher.hashes(bytes, known, is_matched))
    }

    fn results(&self, scanner: &mut ProgramScanner<'_>, hits: Vec<Hit>) -> Results {
        let rule_failures = scanner.take_rule_failures().into_iter().map(RuleFailure::from).collect();
        let is_cached = self.request.known_contents.is_some();
        let candidates = is_cached.then(|| scanner.last_candidates().iter().copied().collect());
        Results { hits, rule_failures, candidates, packed_programs: 0 }
    }
}

/// Returns whether UPX has packed a file, without reading all of it. A part that cannot be read counts as empty.
fn is_packed_file(file: &File, size: u64) -> bool {
    let read = |offset: u64, length: usize| {
        let mut bytes = vec![0; length];
        let filled = file.read_at(&mut bytes, offset).unwrap_or(0);
        bytes.truncate(filled);
        Cow::<[u8]>::Owned(bytes)
    };
    upx::is_packed_with(size, &read)
}

fn scanned(
    size: u64,
    hashes: Option<ContentHashes>,
    results: Results,
    unpacked: Option<Box<Unpacked>>,
    signature: Option<Vec<u8>>,
    fingerprint: Option<Fingerprint>,
) -> ScanOutcome {
    let Results { hits, rule_failures, candidates, packed_programs } = results;
    let signature = signature.unwrap_or_default();
    let cacheable = fingerprint.zip(candidates).map(|(fingerprint, candidates)| Cacheable { fingerprint, candidates });
    ScanOutcome::Scanned {
        size,
        hashes,
        hits,
        rule_failures,
        unpacked,
        output: Vec::new(),
        signature,
        cacheable,
        packed_programs,
    }
}

pub(super) fn failed(error: ScanError) -> ScanOutcome {
    match error {
        ScanError::TimedOut | ScanError::TooManyMatches => ScanOutcome::TimedOut,
        ScanError::Unreadable => ScanOutcome::Unreadable,
        ScanError::Engine { message } => ScanOutcome::Failed { message },
    }
}
