//! Scans a file or member above the size limit in one piece, so that sizes, counts and offsets are those of `yara`.
//!
//! A container that is read member by member is scanned only with the units that list one of its hashes.

use engine::{FileVars, ProgramScanner, ScanError, TimeLimit};
use scanner::wire::{Hit, SILENT_STEP, Unpack};

/// The units that run on a file or member above the size limit.
#[derive(Clone, Copy)]
pub(super) enum Scope<'a> {
    /// The units that pass the prefilter.
    All,
    /// Only these units, in ascending order.
    Units(&'a [usize]),
}

/// Scans `bytes` with a timeout of its own, which grows with its size. Restarts `limit` afterwards.
///
/// `position` converts an offset in `bytes` to one in the stored file, which `send_position` reports to the supervisor.
pub(super) fn scan(
    scanner: &mut ProgramScanner<'_>,
    scope: Scope<'_>,
    bytes: &[u8],
    vars: &FileVars,
    limit: &TimeLimit,
    position: impl Fn(u64) -> u64,
    send_position: &dyn Fn(u64),
) -> Result<Vec<Hit>, ScanError> {
    let own_limit = limit.with_timeout(Unpack::large_file_timeout(bytes.len() as u64, limit.timeout()));
    let progress = |offset: usize| {
        let step = if offset == bytes.len() { SILENT_STEP } else { 0 };
        send_position(position(offset as u64) | step);
    };
    let scanned = match scope {
        Scope::All => scanner.scan_large(bytes, vars, &own_limit, &progress),
        Scope::Units(units) => {
            progress(bytes.len());
            scanner.scan_units(units, bytes, vars, &own_limit)
        }
    };
    // End the silent step.
    send_position(position(bytes.len() as u64));
    limit.restart();
    scanned
}
