//! Triage: the states and notes that analysts give to findings.
//!
//! Triage refers to a finding only by its ID, a hash stored as a big-endian number. Triage is therefore independent of
//! corpora and ruleset versions, and survives their deletion.

mod table;

use std::fmt;

use serde::{Deserialize, Serialize};
use types::{Tenant, Timestamp};

pub use table::Triage;

/// The Raft log format version that introduced triage and API tokens.
pub const TRIAGE_FORMAT: u32 = 9;
/// Maximum number of findings in one command.
const MAX_TRIAGE_BATCH: usize = 10_000;
/// Maximum length of a note.
const MAX_NOTE_CHARS: usize = 2_000;
/// Maximum length of a user's name.
const MAX_USER_BYTES: usize = 512;
/// Maximum number of triaged findings per tenant. This crate's tests use a small value, so that random command
/// sequences reach the limit.
pub(crate) const MAX_TRIAGED_FINDINGS: usize = if cfg!(test) { 10 } else { 1_000_000 };
/// Maximum total size of the notes and user names in a tenant's triage decisions. This crate's tests use a small value.
pub(crate) const MAX_TRIAGE_TEXT_BYTES: usize = if cfg!(test) { 100 } else { 64 << 20 };

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TriageState {
    New,
    InProgress,
    Resolved,
    FalsePositive,
}

/// Atomically sets the triage state and the note of several findings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetTriage {
    pub tenant: Tenant,
    pub findings: Vec<u128>,
    pub state: TriageState,
    /// The new note. With `None`, each finding keeps its current note.
    pub note: Option<String>,
    pub user: String,
}

/// A state and a note that a user gave to one or more findings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Decision {
    pub state: TriageState,
    pub note: String,
    pub user: String,
    pub at: Timestamp,
}

impl SetTriage {
    /// Checks the sizes of the command's fields.
    pub fn check(&self) -> Result<(), String> {
        if !(1..=MAX_TRIAGE_BATCH).contains(&self.findings.len()) {
            return Err(format!("a triage request must contain 1 to {MAX_TRIAGE_BATCH} findings"));
        }
        if self.note.as_ref().is_some_and(|note| note.chars().nth(MAX_NOTE_CHARS).is_some()) {
            return Err(format!("the note is too long; use at most {MAX_NOTE_CHARS} characters"));
        }
        check_user(&self.user)
    }

    /// Estimates the encoded size of the command's variable-length fields, in bytes.
    pub(crate) fn estimated_size(&self) -> usize {
        self.findings.len() * 18 + self.note.as_ref().map_or(0, String::len) + self.user.len()
    }
}

impl Decision {
    /// Returns whether the decision resets its findings to the untriaged state: `New`, with no note.
    fn is_reset(&self) -> bool {
        self.state == TriageState::New && self.note.is_empty()
    }

    fn text_bytes(&self) -> usize {
        self.note.len() + self.user.len()
    }
}

impl fmt::Display for TriageState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::New => "new",
            Self::InProgress => "in_progress",
            Self::Resolved => "resolved",
            Self::FalsePositive => "false_positive",
        })
    }
}

pub(crate) fn check_user(user: &str) -> Result<(), String> {
    match (1..=MAX_USER_BYTES).contains(&user.len()) {
        true => Ok(()),
        false => Err(format!("a user's name has 1 to {MAX_USER_BYTES} bytes")),
    }
}
