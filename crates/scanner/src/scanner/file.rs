//! Reads or maps one file, scans it, and hashes it if requested.

use std::{fs::File, os::unix::fs::FileExt, time::Duration};

use engine::{FileVars, ProgramScanner, ScanError};
use sha2::{Digest as _, Sha256};

use crate::{
    content,
    wire::{FileToScan, HashPolicy, Hit, RuleFailure, ScanOutcome},
};

/// Largest file that is read instead of mapped. Up to this size, one `read` into a warm buffer is faster.
const MAX_READ_BYTES: u64 = 64 << 10;
const HASH_CHUNK_BYTES: usize = 256 << 10;
/// A buffer that grew beyond this size for one file is released.
const MAX_RETAINED_BUFFER_BYTES: usize = 1 << 20;

/// Scans one open file and computes its hash if requested.
pub(super) fn scan(
    scanner: &mut ProgramScanner<'_>,
    file: &File,
    request: &FileToScan,
    owner: &str,
    timeout: Duration,
    buffer: &mut Vec<u8>,
) -> ScanOutcome {
    let vars = |size| {
        let vars = FileVars::new(&request.path, size).with_owner(owner);
        match &request.enrichment {
            Some(enrichment) => vars.with_enrichment(enrichment.into()),
            None => vars,
        }
    };
    if buffer.len() > MAX_RETAINED_BUFFER_BYTES {
        *buffer = Vec::new();
    }
    // If probing fails, fall through to the read path, which reports the error.
    if request.size > MAX_READ_BYTES && matches!(content::has_wrong_size(file, request.size), Ok(false)) {
        let hits = match scanner.scan_fd(file, &vars(request.size), timeout) {
            Ok(hits) => hits,
            Err(error) => return failed(error),
        };
        return match should_hash(request.hash, &hits).then(|| hash_file(file, buffer)).transpose() {
            Ok(sha256) => scanned(scanner, request.size, sha256, hits),
            Err(_) => ScanOutcome::Unreadable,
        };
    }
    let Ok(bytes) = content::read_to_end(file, request.size, buffer) else { return ScanOutcome::Unreadable };
    let size = bytes.len() as u64;
    match scanner.scan_mem(bytes, &vars(size), timeout) {
        Ok(hits) => {
            let sha256 = should_hash(request.hash, &hits).then(|| Sha256::digest(bytes).into());
            scanned(scanner, size, sha256, hits)
        }
        Err(error) => failed(error),
    }
}

fn should_hash(policy: HashPolicy, hits: &[Hit]) -> bool {
    match policy {
        HashPolicy::Always => true,
        HashPolicy::IfMatched => !hits.is_empty(),
        HashPolicy::Never => false,
    }
}

fn scanned(scanner: &mut ProgramScanner<'_>, size: u64, sha256: Option<[u8; 32]>, hits: Vec<Hit>) -> ScanOutcome {
    let rule_failures = scanner.take_rule_failures().into_iter().map(RuleFailure::from).collect();
    ScanOutcome::Scanned { size, sha256, hits, rule_failures, unpacked: None, output: Vec::new() }
}

pub(super) fn failed(error: ScanError) -> ScanOutcome {
    match error {
        ScanError::TimedOut | ScanError::TooManyMatches => ScanOutcome::TimedOut,
        ScanError::Unreadable => ScanOutcome::Unreadable,
        ScanError::Engine { message } => ScanOutcome::Failed { message },
    }
}

fn hash_file(file: &File, buffer: &mut Vec<u8>) -> std::io::Result<[u8; 32]> {
    buffer.resize(HASH_CHUNK_BYTES.max(buffer.len()), 0);
    let mut hasher = Sha256::new();
    let mut offset = 0;
    loop {
        match file.read_at(&mut buffer[..HASH_CHUNK_BYTES], offset) {
            Ok(0) => return Ok(hasher.finalize().into()),
            Ok(read) => {
                hasher.update(&buffer[..read]);
                offset += read as u64;
            }
            Err(error) if error.kind() == std::io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}
