//! Audit records of changes, of denied calls, and of calls that read findings. Every member holds the same recent
//! records.
//!
//! The leader archives records in object storage. This module only tracks the archive's progress.

mod log;
mod redact;

use serde::{Deserialize, Serialize};
use types::{Digest, Name, Tenant, Timestamp};

pub(crate) use log::AuditLog;
pub use log::{AuditArchive, AuditEntry, AuditPosition};
pub use redact::redact;

/// The first log format with audit records.
pub const AUDIT_FORMAT: u32 = 2;
/// The first log format that supports the audit archive, change descriptions and records of denied calls.
pub const AUDIT_ARCHIVE_FORMAT: u32 = 6;
const MAX_TEXT_CHARS: usize = 300;
const MAX_CHANGE_CHARS: usize = 1_000;

/// A caller's action, as recorded in the audit log. The record never holds rule text, file contents or the secret parts
/// of URLs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditAction {
    /// The caller's certificate identity or local account name. The value is `anyone` if callers are not authenticated.
    pub caller: String,
    /// The tenant that the record belongs to, or `None` for cluster-wide actions.
    pub tenant: Option<Tenant>,
    /// The name of the call, such as `Scan/PutRuleset`.
    pub call: String,
    /// The name of the corpus, ruleset or cluster member that the action applies to.
    pub about: String,
    /// The digest of the ruleset's sources.
    pub digest: Option<Digest>,
    /// A human-readable description of the change. Added in log format 6.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub change: String,
    /// The number of denied calls that this record summarizes; 0 for a record of a single call. Added in log format 6.
    #[serde(rename = "folded", default, skip_serializing_if = "is_zero")]
    pub coalesced: u64,
    /// The reason for denying the call, if it was denied before a command was proposed. Recording the action moves this
    /// value to [`AuditRecord::refused`]. Added in log format 6.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub denied: Option<String>,
    /// The log index up to which the leader had archived audit records when it proposed this action.
    ///
    /// The value piggybacks on the action so that replicating it needs no extra log entry. It moves to [`AuditArchive`]
    /// when the action is recorded. Added in log format 6.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub archived_through: u64,
}

/// An audited action with its position in the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditRecord {
    /// The index of the log entry.
    pub index: u64,
    pub at: Timestamp,
    #[serde(rename = "deed")]
    pub action: AuditAction,
    /// The reason why the call was refused, or `None` if it succeeded.
    pub refused: Option<String>,
}

impl AuditAction {
    pub fn new(caller: String, call: &str) -> Self {
        Self {
            caller: sanitize(caller, MAX_TEXT_CHARS),
            tenant: None,
            call: call.to_owned(),
            about: String::new(),
            digest: None,
            change: String::new(),
            coalesced: 0,
            denied: None,
            archived_through: 0,
        }
    }

    /// Returns an action that the cluster takes by itself, such as a scheduled deletion.
    pub fn automatic(call: &str) -> Self {
        Self::new("dragnet".to_owned(), call)
    }

    #[must_use]
    pub fn about(self, tenant: &Tenant, name: &Name) -> Self {
        Self { tenant: Some(tenant.clone()), about: name.to_string(), ..self }
    }

    #[must_use]
    pub fn about_cluster(self, subject: impl Into<String>) -> Self {
        Self { tenant: None, about: sanitize(subject.into(), MAX_TEXT_CHARS), ..self }
    }

    #[must_use]
    pub fn with_digest(self, digest: Digest) -> Self {
        Self { digest: Some(digest), ..self }
    }

    #[must_use]
    pub fn with_change(self, change: impl Into<String>) -> Self {
        Self { change: sanitize(change.into(), MAX_CHANGE_CHARS), ..self }
    }

    #[must_use]
    pub fn with_denial(self, reason: impl Into<String>) -> Self {
        Self { denied: Some(sanitize(reason.into(), MAX_TEXT_CHARS)), ..self }
    }

    /// Returns the log format that a member must support to store all fields. An older member would silently drop the
    /// newer fields, and its state would diverge.
    pub fn format(&self) -> u32 {
        let is_plain =
            self.change.is_empty() && self.denied.is_none() && self.coalesced == 0 && self.archived_through == 0;
        if is_plain { AUDIT_FORMAT } else { AUDIT_ARCHIVE_FORMAT }
    }

    /// Converts this action to the original audit format, [`AUDIT_FORMAT`], by clearing the fields added since.
    ///
    /// Returns `None` for a denied action, which would look successful in that format.
    pub fn into_plain(self) -> Option<Self> {
        self.denied.is_none().then(|| Self { change: String::new(), coalesced: 0, archived_through: 0, ..self })
    }
}

/// Removes secrets from URLs, and shortens the text to `max_chars` characters.
fn sanitize(text: String, max_chars: usize) -> String {
    let text = if text.contains("://") { redact(&text) } else { text };
    if text.chars().nth(max_chars).is_none() {
        return text;
    }
    text.chars().take(max_chars - 1).chain(['…']).collect()
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_text_is_redacted_and_bounded() {
        let url = "s3://key:hunter2@bucket/x?signature=hunter2";
        let action = AuditAction::automatic("Cluster/Backup").about_cluster(url).with_change(url).with_denial(url);
        assert!(!format!("{action:?}").contains("hunter2"), "{action:?}");
        let change = action.with_change("é".repeat(5_000)).change;
        assert_eq!((change.chars().count(), change.chars().last()), (MAX_CHANGE_CHARS, Some('…')));
    }

    #[test]
    fn each_new_field_needs_the_new_format() {
        let plain = AuditAction::automatic("Retention/Forget");
        assert_eq!(plain.format(), AUDIT_FORMAT);
        let denied = plain.clone().with_denial("no");
        assert_eq!((denied.format(), denied.into_plain()), (AUDIT_ARCHIVE_FORMAT, None));
        for action in [
            plain.clone().with_change("deleted"),
            AuditAction { coalesced: 2, ..plain.clone() },
            AuditAction { archived_through: 7, ..plain.clone() },
        ] {
            assert_eq!((action.format(), action.into_plain()), (AUDIT_ARCHIVE_FORMAT, Some(plain.clone())));
        }
    }
}
