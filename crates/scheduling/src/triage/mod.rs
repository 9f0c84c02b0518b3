//! Triage: the states, notes and assignees that analysts give to findings.
//!
//! Triage refers to a finding only by its ID, a hash stored as a big-endian number. Triage is therefore independent of
//! corpora and ruleset versions, and survives their deletion.

mod handover;
pub(crate) mod history;
mod pins;
mod table;

use std::fmt;

use serde::{Deserialize, Serialize};
use types::{Tenant, Timestamp};

pub(crate) use handover::{Handover, SYSTEM_USER};
pub use pins::{MAX_PINS_PER_COMMAND, PINS_FORMAT, Pin, PinFindings};
pub use table::Triage;

/// The Raft log format version that introduced triage and API tokens.
pub const TRIAGE_FORMAT: u32 = 9;
/// The log format that introduced assignees and the history of notes.
pub const ASSIGNEES_FORMAT: u32 = 12;
/// Maximum number of findings in one command.
pub(crate) const MAX_TRIAGE_BATCH: usize = 10_000;
/// Maximum length of a note.
const MAX_NOTE_CHARS: usize = 2_000;
/// Maximum length of a user's name.
const MAX_USER_BYTES: usize = 512;
/// Maximum number of triaged findings per tenant. This crate's tests use a small value, so that random command
/// sequences reach the limit.
pub(crate) const MAX_TRIAGED_FINDINGS: usize = if cfg!(test) { 10 } else { 1_000_000 };
/// Maximum total size of the notes and names in a tenant's triage decisions. This crate's tests use a small value.
pub(crate) const MAX_TRIAGE_TEXT_BYTES: usize = if cfg!(test) { 100 } else { 64 << 20 };

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum TriageState {
    New,
    InProgress,
    Resolved,
    FalsePositive,
}

/// Atomically sets the triage state and the note of several findings. They keep their assignees.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetTriage {
    pub tenant: Tenant,
    pub findings: Vec<u128>,
    pub state: TriageState,
    /// The new note. With `None`, each finding keeps its current note.
    pub note: Option<String>,
    pub user: String,
}

/// Atomically changes the triage of several findings. If a field is `None`, each finding keeps its current value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateTriage {
    pub tenant: Tenant,
    pub findings: Vec<u128>,
    pub state: Option<TriageState>,
    pub note: Option<String>,
    /// The new assignee. An empty name removes the assignee.
    pub assignee: Option<String>,
    /// Resets the findings to untriaged, and deletes their history. Excludes the three fields above.
    pub forget: bool,
    pub user: String,
}

/// A state, a note and an assignee that a user gave to one or more findings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Decision {
    pub state: TriageState,
    pub note: String,
    pub user: String,
    pub at: Timestamp,
    /// The name of the person who handles the findings, or empty. Added in log format 12.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub assignee: String,
    /// Whether the state was set while archive members of the same name had distinct IDs. Otherwise it may concern
    /// any of them. Added in log format 14.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_exact: bool,
    /// The time at which the findings became resolved, if an earlier decision resolved them. Added in log format 14.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resolved_since: Option<Timestamp>,
}

/// A decision with the findings that it was made for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TriageChange {
    /// The decision's number. A tenant's later decisions have higher ones.
    pub revision: u64,
    pub decision: Decision,
    /// The IDs of the findings, sorted.
    pub findings: Vec<u128>,
    /// The findings whose latest alert has another ID, sorted, each with that ID. Added in log format 14.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub alerts: Vec<(u128, u128)>,
}

impl TriageChange {
    /// Estimates the encoded size in bytes.
    ///
    /// Do not change the formula: replicas derive the weight of an outbox entry from it.
    pub(crate) fn estimated_size(&self) -> usize {
        100 + self.decision.text_bytes() + self.findings.len() * 18 + self.alerts.len() * 37
    }
}

impl SetTriage {
    /// Checks the sizes of the command's fields.
    pub fn check(&self) -> Result<(), String> {
        check_sizes(&self.findings, self.note.as_deref(), &self.user)
    }
}

impl UpdateTriage {
    /// Checks that the command changes something, and checks the sizes of its fields.
    pub fn check(&self) -> Result<(), String> {
        check_sizes(&self.findings, self.note.as_deref(), &self.user)?;
        if self.assignee.as_ref().is_some_and(|name| name.len() > MAX_USER_BYTES || name.contains(char::is_control)) {
            return Err(format!("an assignee's name has at most {MAX_USER_BYTES} bytes and no control characters"));
        }
        match (self.forget, self.state.is_some() || self.note.is_some() || self.assignee.is_some()) {
            (false, false) => Err("the request changes nothing; set a state, a note or an assignee".to_owned()),
            (true, true) => Err("a request that forgets findings cannot also set a state, note or assignee".to_owned()),
            (true, false) | (false, true) => Ok(()),
        }
    }
}

impl From<SetTriage> for UpdateTriage {
    fn from(SetTriage { tenant, findings, state, note, user }: SetTriage) -> Self {
        Self { tenant, findings, state: Some(state), note, assignee: None, forget: false, user }
    }
}

impl Decision {
    /// Returns the time at which the findings became resolved, or `None` if they have another state.
    pub fn resolved_at(&self) -> Option<Timestamp> {
        (self.state == TriageState::Resolved).then_some(self.resolved_since.unwrap_or(self.at))
    }

    pub(crate) fn times(&mut self) -> impl Iterator<Item = &mut Timestamp> {
        self.resolved_since.iter_mut().chain([&mut self.at])
    }

    pub(crate) fn needs_lifecycle_format(&self) -> bool {
        self.is_exact || self.resolved_since.is_some()
    }

    /// Returns whether the decision resets its findings to the untriaged state: `New`, with no note and no assignee.
    pub(crate) fn is_reset(&self) -> bool {
        self.state == TriageState::New && self.note.is_empty() && self.assignee.is_empty()
    }

    /// Returns whether work on the findings has started and not ended: they are in progress, or they are new and have a
    /// note or an assignee.
    pub fn is_started(&self) -> bool {
        matches!(self.state, TriageState::New | TriageState::InProgress) && !self.is_reset()
    }

    pub(crate) fn is_closed(&self) -> bool {
        matches!(self.state, TriageState::Resolved | TriageState::FalsePositive)
    }

    fn text_bytes(&self) -> usize {
        self.note.len() + self.user.len() + self.assignee.len()
    }

    /// Returns whether the decision enters the history when `next` replaces it. That preserves every note together with
    /// its author, but not the repetitions that retries cause.
    fn is_kept_before(&self, next: &Self) -> bool {
        !self.note.is_empty() && !self.is_repeated_by(next)
    }

    /// Returns whether `next` differs in nothing but its time.
    fn is_repeated_by(&self, next: &Self) -> bool {
        (self.state, &self.note, &self.assignee, &self.user) == (next.state, &next.note, &next.assignee, &next.user)
            && self.is_exact == next.is_exact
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

fn check_sizes(findings: &[u128], note: Option<&str>, user: &str) -> Result<(), String> {
    if !(1..=MAX_TRIAGE_BATCH).contains(&findings.len()) {
        return Err(format!("a triage request must contain 1 to {MAX_TRIAGE_BATCH} findings"));
    }
    if note.is_some_and(|note| note.chars().nth(MAX_NOTE_CHARS).is_some()) {
        return Err(format!("the note is too long; use at most {MAX_NOTE_CHARS} characters"));
    }
    check_user(user)
}

pub(crate) fn check_user(user: &str) -> Result<(), String> {
    match (1..=MAX_USER_BYTES).contains(&user.len()) {
        true => Ok(()),
        false => Err(format!("a user's name has 1 to {MAX_USER_BYTES} bytes")),
    }
}
