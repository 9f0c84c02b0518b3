//! Reads the rules, patterns and atoms of a compiled libyara program.
//!
//! libyara has no API for this, so the layouts and flags here are those of its 4.5 headers. Other versions get no guided
//! scans. A program never changes after compilation, and all its pointers lead into the buffers of its arena.
#![expect(unsafe_code, reason = "reads the data structures of a C library")]

use std::{
    collections::VecDeque,
    ffi::{CStr, c_char},
    slice,
    time::Duration,
};

use yara_sys::{YR_AC_MATCH, YR_RULES, YR_SCAN_CONTEXT, YR_STRING};

use super::bytecode::Code;
use crate::{ScanError, deadline::Deadline};

pub(super) const NO_CASE: u32 = 0x04;
pub(super) const ASCII: u32 = 0x08;
pub(super) const WIDE: u32 = 0x10;
pub(super) const LITERAL: u32 = 0x400;
pub(super) const FITS_IN_ATOM: u32 = 0x800;
pub(super) const FIXED_OFFSET: u32 = 0x8000;
pub(super) const XOR: u32 = 0x8_0000;
pub(super) const BASE64: u32 = 0x20_0000 | 0x40_0000;

pub(super) const MAX_ATOM_LEN: usize = 4;

/// A transition of the Aho-Corasick automaton has the input byte plus 1 in its low bits, and then the next state.
const INPUT_BITS: u32 = 9;

/// Number of bytes searched between checks of the deadline.
const BYTES_PER_CHECK: usize = 64 << 10;

/// `YR_AC_MATCH`, whose fields the bindings omit.
#[repr(C)]
pub(super) struct PoolEntry {
    string: *const YR_STRING,
    forward_code: *const u8,
    backward_code: *const u8,
    next: *const PoolEntry,
    /// Distance from the end of the atom back to the offset at which verification starts.
    pub(super) backtrack: u16,
}

impl PoolEntry {
    /// Returns whether verifying the atom runs a regular expression or hex pattern, which can take 100 ms.
    pub(super) fn runs_code(&self) -> bool {
        !self.forward_code.is_null()
    }

    /// Returns the index in `pool` of the next atom that ends in the same state.
    fn next_in(&self, pool: &[Self]) -> Option<usize> {
        self.next.addr().checked_sub(pool.as_ptr().addr()).map(|at| at / size_of::<Self>())
    }
}

const _: () = assert!(size_of::<PoolEntry>() == size_of::<YR_AC_MATCH>());

/// One atom of a pattern. Patterns with alternatives, wildcards or modifiers have many.
pub(super) struct Atom<'r> {
    /// Index in the match pool.
    pub(super) entry: u32,
    /// The atom's bytes, padded with zeros.
    pub(super) bytes: [u8; MAX_ATOM_LEN],
    pub(super) len: u8,
    pub(super) backtrack: u16,
    pub(super) pattern: &'r YR_STRING,
    /// The pattern's text, if it is a literal.
    pub(super) literal: &'r [u8],
    pub(super) forward: Option<Code<'r>>,
    pub(super) backward: Option<Code<'r>>,
}

/// The tables of a compiled program.
#[derive(Clone, Copy)]
pub(super) struct Tables<'r> {
    rules: &'r YR_RULES,
}

/// Returns whether the linked libyara has the tables that this module expects.
pub(crate) fn is_supported() -> bool {
    crate::engine_version().starts_with("4.5.")
}

/// Returns the libyara scanner that the bindings wrap.
pub(super) fn context_of(scanner: &yara::Scanner<'_>) -> *mut YR_SCAN_CONTEXT {
    const { assert!(size_of::<yara::Scanner<'_>>() == size_of::<*mut YR_SCAN_CONTEXT>()) };
    // SAFETY: the pointer is the wrapper's only field that has a size.
    unsafe { std::mem::transmute_copy(scanner) }
}

/// Sets a scanner's timeout. libyara stores nanoseconds, but its API accepts only whole seconds.
pub(crate) fn set_timeout(scanner: &mut yara::Scanner<'_>, timeout: Duration) {
    // 0 would disable the timeout.
    let nanoseconds = u64::try_from(timeout.as_nanos()).unwrap_or(u64::MAX).max(1);
    // SAFETY: the scanner is alive and not scanning, and the field is declared in libyara's public headers.
    unsafe { (*context_of(scanner)).timeout = nanoseconds };
}

impl<'r> Tables<'r> {
    /// Returns the tables of the scanner's program, or `None` if this version of libyara is not supported.
    pub(super) fn of(scanner: &yara::Scanner<'r>) -> Option<Self> {
        // SAFETY: the scanner is alive, and borrows its program for `'r`.
        let rules = unsafe { &*(*context_of(scanner)).rules };
        is_supported().then_some(Self { rules })
    }

    /// Returns the namespace and name of each rule, in the order of their numbers.
    pub(super) fn rule_names(self) -> impl Iterator<Item = (&'r CStr, &'r CStr)> {
        // SAFETY: every rule has a name and a namespace, which are C strings.
        let text = |text: *const c_char| unsafe { CStr::from_ptr(text) };
        let rules = self.rest_of_buffer(self.rules.get_rules_table()).iter().take(self.rule_count());
        // SAFETY: as above.
        rules.map(move |rule| (text(unsafe { (*rule.get_ns()).get_name() }), text(rule.get_identifier())))
    }

    pub(super) fn rule_count(self) -> usize {
        self.rules.num_rules as usize
    }

    pub(super) fn pool(self) -> &'r [PoolEntry] {
        self.rest_of_buffer(self.rules.ac_match_pool.cast_const().cast())
    }

    /// Runs libyara's automaton over `bytes`, and calls `visit` with each atom that it finds and the offset after it.
    pub(super) fn search(
        self,
        bytes: &[u8],
        deadline: Deadline,
        mut visit: impl FnMut(&PoolEntry, usize) -> Result<(), ScanError>,
    ) -> Result<(), ScanError> {
        let transitions = self.rest_of_buffer(self.rules.ac_transition_table.cast_const());
        let (first_entries, pool) = (self.rest_of_buffer(self.rules.ac_match_table.cast_const()), self.pool());
        let mut state = 0_usize;
        for end in 0..=bytes.len() {
            if end.is_multiple_of(BYTES_PER_CHECK) {
                deadline.remaining()?;
            }
            let mut next = first_entries.get(state).and_then(|first| (*first as usize).checked_sub(1));
            while let Some(entry) = next.and_then(|index| pool.get(index)) {
                visit(entry, end)?;
                next = entry.next_in(pool);
            }
            state = bytes.get(end).map_or(0, |byte| next_state(transitions, state, *byte));
        }
        Ok(())
    }

    /// Returns every atom, or `None` if the automaton is not as expected.
    pub(super) fn atoms(self) -> Option<Vec<Atom<'r>>> {
        let transitions = self.rest_of_buffer(self.rules.ac_transition_table.cast_const());
        let (first_entries, pool) = (self.rest_of_buffer(self.rules.ac_match_table.cast_const()), self.pool());
        let (mut atoms, mut seen) = (Vec::with_capacity(pool.len()), vec![false; pool.len()]);
        // A state lists its own atoms, and then those of its suffixes. Breadth first, those have been seen already.
        let mut states = VecDeque::from([(0, [0; MAX_ATOM_LEN], 0_u8)]);
        while let Some((state, bytes, len)) = states.pop_front() {
            let mut next = (*first_entries.get(state)? as usize).checked_sub(1);
            while let Some(index) = next.filter(|index| seen.get(*index) == Some(&false)) {
                seen[index] = true;
                atoms.push(self.atom(&pool[index], index, bytes, len)?);
                next = pool[index].next_in(pool);
            }
            if usize::from(len) == MAX_ATOM_LEN {
                continue;
            }
            for (transition, byte) in transitions.get(state + 1..state + 257)?.iter().zip(0..=u8::MAX) {
                if transition % (1 << INPUT_BITS) == u32::from(byte) + 1 {
                    let mut longer = bytes;
                    longer[usize::from(len)] = byte;
                    states.push_back(((transition >> INPUT_BITS) as usize, longer, len + 1));
                }
            }
        }
        (atoms.len() == pool.len()).then_some(atoms)
    }

    fn atom(self, entry: &'r PoolEntry, index: usize, bytes: [u8; MAX_ATOM_LEN], len: u8) -> Option<Atom<'r>> {
        let pattern = self.rest_of_buffer(entry.string).first()?;
        let literal = match pattern.flags & LITERAL {
            0 => &[],
            _ => self.rest_of_buffer(pattern.get_string().cast::<u8>()).get(..usize::try_from(pattern.length).ok()?)?,
        };
        let code = |start| self.buffer_of(start).map(|(bytes, start)| Code { bytes, start });
        let (forward, backward) = (code(entry.forward_code), code(entry.backward_code));
        let (entry, backtrack) = (u32::try_from(index).ok()?, entry.backtrack);
        Some(Atom { entry, bytes, len, backtrack, pattern, literal, forward, backward })
    }

    /// Returns the arena buffer that `pointer` points into, and the pointer's offset in it.
    fn buffer_of(self, pointer: *const u8) -> Option<(&'r [u8], usize)> {
        // SAFETY: the arena lives as long as the program.
        let arena = unsafe { &*self.rules.arena };
        arena.buffers.iter().take(arena.num_buffers as usize).find_map(|buffer| {
            let (used, offset) = (usize::try_from(buffer.used).ok()?, pointer.addr().checked_sub(buffer.data.addr())?);
            // SAFETY: the first `used` bytes of a buffer are initialized.
            (offset < used).then(|| (unsafe { slice::from_raw_parts(buffer.data.cast_const(), used) }, offset))
        })
    }

    /// Returns the items from `first` to the end of its buffer, which must be an array of `T`.
    fn rest_of_buffer<T>(self, first: *const T) -> &'r [T] {
        let Some((buffer, offset)) = self.buffer_of(first.cast()) else { return &[] };
        // SAFETY: the items are within the buffer, and libyara aligns them.
        unsafe { slice::from_raw_parts(first, (buffer.len() - offset) / size_of::<T>()) }
    }
}

/// Returns the automaton's state after `byte`. A state's first slot holds its failure link.
fn next_state(transitions: &[u32], mut state: usize, byte: u8) -> usize {
    let slot = |index: usize| transitions.get(index).copied().unwrap_or(0);
    loop {
        let transition = slot(state + usize::from(byte) + 1);
        if transition % (1 << INPUT_BITS) == u32::from(byte) + 1 {
            return (transition >> INPUT_BITS) as usize;
        }
        if state == 0 {
            return 0;
        }
        state = (slot(state) >> INPUT_BITS) as usize;
    }
}
