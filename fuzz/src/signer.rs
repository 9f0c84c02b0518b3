//! Fuzzes the reader of Authenticode signatures. It must not panic, and its output is bounded, printable text.

pub(crate) fn check(data: &[u8]) {
    if let Some(names) = prefilter::signer::names_in(data) {
        assert!(names.len() <= 4 * data.len());
        assert!(names.iter().all(|byte| (b' '..=b'~').contains(byte)));
    }
}
