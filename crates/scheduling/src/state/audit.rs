//! Adds audit records to the state and reads them back.

use super::{State, truncate_error};
use crate::{AUDIT_ARCHIVE_FORMAT, AuditAction, AuditArchive, AuditEntry, AuditRecord, Event, Stamp, audit::redact};

impl State {
    /// Adds an audit record for `action`. `events` are the events of the audited command, and show whether the command
    /// was rejected.
    pub fn record(&mut self, stamp: Stamp, mut action: AuditAction, events: &[Event]) {
        self.now = self.now.max(stamp.at);
        if action.format() >= AUDIT_ARCHIVE_FORMAT {
            self.format = self.format.max(action.format());
        }
        // Until the log reaches the archive's format, record actions exactly as older releases do, so that replicas do
        // not diverge.
        let has_archive = self.format >= AUDIT_ARCHIVE_FORMAT;
        let rejection = events.iter().find_map(|event| match event {
            Event::Rejected { rejection } if has_archive => Some(truncate_error(&redact(&rejection.to_string()))),
            Event::Rejected { rejection } => Some(truncate_error(&rejection.to_string())),
            _ => None,
        });
        let refused = action.denied.take().or(rejection);
        let archived_through = std::mem::take(&mut action.archived_through);
        let record = AuditRecord { index: stamp.index, at: self.now, action, refused };
        if has_archive {
            let archive = self.audit_archive.get_or_insert_with(|| AuditArchive::new(&self.audit, &record));
            archive.archived_through = archive.archived_through.max(archived_through);
        }
        self.audit.add(record, self.audit_archive.as_mut());
    }

    /// Returns whether the state contains any audit records. A result of `true` implies that every member supports
    /// [`crate::AUDIT_FORMAT`].
    pub fn has_audit(&self) -> bool {
        !self.audit.is_empty()
    }

    /// Returns the audit records after log index `index`, in log order. Records that were evicted from the state are
    /// not included.
    pub fn audit_after(&self, index: u64) -> impl ExactSizeIterator<Item = &AuditRecord> {
        self.audit.after(index)
    }

    /// Returns the same records as [`State::audit_after`], each with a link to its predecessor.
    pub fn audit_entries_after(&self, index: u64) -> impl Iterator<Item = AuditEntry> {
        self.audit.entries_after(index, self.audit_archive.as_ref())
    }

    pub fn audit_archive(&self) -> Option<&AuditArchive> {
        self.audit_archive.as_ref()
    }

    /// Returns the log index up to which audit records may be missing, or 0 if none are missing. Records are missing if
    /// they were evicted from the state before archiving began.
    pub fn audit_dropped_through(&self) -> u64 {
        self.audit_archive.as_ref().map_or_else(|| self.audit.dropped_through(), |archive| archive.dropped_through)
    }
}
