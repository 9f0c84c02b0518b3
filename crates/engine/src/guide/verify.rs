//! Runs a libyara scan that verifies a guide's atoms instead of searching the file.
//!
//! libyara takes its input from an iterator, once to search for patterns and again whenever a condition or a module
//! reads the file. The iterator here uses the first call to verify the atoms, and then returns nothing to search.
#![expect(unsafe_code, reason = "calls a C library")]

use std::ffi::{c_int, c_ulong};

use yara::{CallbackMsg, CallbackReturn, MemoryBlock, MemoryBlockIterator, MemoryBlockIteratorSized};
use yara_sys::YR_SCAN_CONTEXT;

use super::{
    Guide,
    tables::{PoolEntry, Tables, context_of},
};
use crate::{ScanError, deadline::Deadline, scan::scan_error};

// libyara is linked statically, so its internal functions are available.
unsafe extern "C" {
    fn yr_scan_verify_match(
        context: *mut YR_SCAN_CONTEXT,
        entry: *const PoolEntry,
        data: *const u8,
        size: usize,
        base: u64,
        offset: usize,
    ) -> c_int;
    fn yr_get_entry_point_offset(data: *const u8, size: usize) -> u64;
}

/// Number of verifications of literals between checks of the deadline.
const VERIFICATIONS_PER_CHECK: usize = 64;

/// Scans `bytes`, which must not be empty, as the guide directs. Rules that the guide omits do not match.
pub(crate) fn scan(
    scanner: &mut yara::Scanner<'_>,
    guide: &Guide,
    bytes: &[u8],
    deadline: Deadline,
    callback: impl FnMut(CallbackMsg<'_>) -> CallbackReturn,
) -> Result<(), ScanError> {
    let tables = Tables::of(scanner).ok_or_else(mismatch)?;
    let mut input = Input { context: context_of(scanner), tables, guide, bytes, deadline, verified: None };
    let scanned = scanner.scan_mem_blocks_sized_callback(&mut input, callback);
    input.verified.transpose()?;
    scanned.map_err(|error| match error {
        yara::Error::Yara(error) => scan_error(error.kind),
        yara::Error::Io(_) | yara::Error::Compile(_) => ScanError::Engine { message: error.to_string() },
    })
}

fn mismatch() -> ScanError {
    ScanError::Engine { message: "the guide does not belong to this program and file".to_owned() }
}

/// The input of one scan. Its methods are called from C, so they must not panic.
struct Input<'i> {
    /// The scanner, which is in the middle of a scan whenever a method is called.
    context: *mut YR_SCAN_CONTEXT,
    tables: Tables<'i>,
    guide: &'i Guide,
    bytes: &'i [u8],
    deadline: Deadline,
    /// The result of the verifications, once they have run.
    verified: Option<Result<(), ScanError>>,
}

impl Input<'_> {
    fn verify(&mut self) -> Result<(), ScanError> {
        let (pool, data, size) = (self.tables.pool(), self.bytes.as_ptr(), self.bytes.len());
        // SAFETY: the function only reads the bytes. libyara would set this field before searching.
        unsafe { (*self.context).entry_point = yr_get_entry_point_offset(data, size) };
        let (context, deadline, mut count) = (self.context, self.deadline, 0_usize);
        let mut verify = |entry: &PoolEntry, end: usize| {
            if entry.runs_code() || count.is_multiple_of(VERIFICATIONS_PER_CHECK) {
                deadline.remaining()?;
            }
            count += 1;
            let Some(offset) = end.checked_sub(entry.backtrack.into()) else { return Ok(()) };
            // SAFETY: these are the arguments that libyara's own search passes for an atom that ends in the file.
            let code = unsafe { yr_scan_verify_match(context, entry, data, size, 0, offset) };
            yara_sys::Error::from_code(code).map_err(scan_error)
        };
        if self.guide.is_exhaustive {
            return self.tables.search(self.bytes, deadline, verify);
        }
        self.guide.occurrences.iter().try_for_each(|occurrence| {
            let entry =
                pool.get(occurrence.entry.0 as usize).filter(|_| occurrence.end <= size).ok_or_else(mismatch)?;
            verify(entry, occurrence.end)
        })
    }

    /// Makes libyara skip the conditions of all rules except `rules`, which must be sorted.
    fn evaluate_only(&mut self, rules: &[u32]) {
        const BITS: u32 = c_ulong::BITS;
        let words = self.tables.rule_count().div_ceil(BITS as usize);
        // SAFETY: the scanner has one bit per rule, and libyara is waiting for this call to return.
        let required = unsafe { std::slice::from_raw_parts_mut((*self.context).required_eval, words) };
        let mut rules = rules.iter().peekable();
        for (word, index) in required.iter_mut().zip(0..) {
            let in_word = std::iter::from_fn(|| rules.next_if(|rule| **rule / BITS == index));
            *word &= in_word.fold(0, |bits, rule| bits | 1 << (rule % BITS));
        }
    }
}

impl MemoryBlockIterator for Input<'_> {
    fn first(&mut self) -> Option<MemoryBlock<'_>> {
        if self.verified.is_some() {
            return Some(MemoryBlock::new(0, self.bytes));
        }
        let verified = self.verify();
        if verified.is_err() {
            self.evaluate_only(&[]);
        } else if !self.guide.is_exhaustive {
            self.evaluate_only(&self.guide.rules);
        }
        self.verified = Some(verified);
        None
    }

    fn next(&mut self) -> Option<MemoryBlock<'_>> {
        None
    }
}

impl MemoryBlockIteratorSized for Input<'_> {
    fn file_size(&mut self) -> u64 {
        self.bytes.len() as u64
    }
}
