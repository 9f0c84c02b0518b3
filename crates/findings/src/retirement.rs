//! The triage note that marks the findings that were closed when their ruleset was retired.
//!
//! The note is the only record of that change. Stored triage has its text, so the text cannot change.

use types::Name;

const PREFIX: &str = "Closed without review because ruleset ";
const SUFFIX: &str = " was retired.";

/// Returns the note for the findings of `ruleset`.
pub fn note(ruleset: &Name) -> String {
    format!("{PREFIX}{ruleset}{SUFFIX}")
}

/// Returns the ruleset that a [`note`] names, or `None` for any other text.
pub fn ruleset_of(note: &str) -> Option<&str> {
    note.strip_prefix(PREFIX)?.strip_suffix(SUFFIX)
}
