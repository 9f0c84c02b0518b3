//! A YARA-X scanner that keeps its rules alive, so that both can be cached together.
//!
//! Creating a scanner instantiates a WebAssembly module, which takes longer than scanning a small file.
#![expect(unsafe_code, reason = "a scanner borrows its rules, and safe code cannot store both in one value")]

use std::rc::Rc;

use ::yara_x::{Rules, Scanner};

pub(super) struct OwnedScanner {
    /// Borrows from `_rules`, so it must be declared first to be dropped first.
    scanner: Scanner<'static>,
    _rules: Rc<Rules>,
}

impl OwnedScanner {
    pub(super) fn new(rules: Rc<Rules>) -> Self {
        // SAFETY: `_rules` keeps the rules at this address, unchanged, until after the scanner is dropped. `with` hides
        // the lifetime, so no reference to the rules outlives `self`.
        let borrowed: &'static Rules = unsafe { &*Rc::as_ptr(&rules) };
        Self { scanner: Scanner::new(borrowed), _rules: rules }
    }

    /// Calls `action` with the scanner. The result cannot borrow from the scanner or the rules.
    pub(super) fn with<T>(&mut self, action: impl FnOnce(&mut Scanner<'_>) -> T) -> T {
        action(&mut self.scanner)
    }
}
