//! Detects missing audit records. Each gap is reported as a synthetic audit record with the call name `Audit/Gap`.

use std::collections::BTreeMap;

use protocol::v1;
use scheduling::{AuditAction, AuditPosition};
use types::{Tenant, Timestamp};

/// Detects missing records during one read of the audit log. Each record links to its tenant's previous record, so a
/// broken link reveals a gap.
pub(super) struct GapDetector {
    /// The reader asked for records after this log index.
    after: u64,
    now: Timestamp,
    /// Gaps up to this log index have already been reported.
    reported_through: u64,
    last_seen: BTreeMap<Option<Tenant>, AuditPosition>,
}

impl GapDetector {
    pub(super) fn new(after: u64, now: Timestamp) -> Self {
        Self { after, now, reported_through: 0, last_seen: BTreeMap::new() }
    }

    pub(super) fn ignore_through(&mut self, index: u64) {
        self.reported_through = index;
    }

    pub(super) fn observe(&mut self, tenant: Option<Tenant>, position: AuditPosition) {
        self.last_seen.insert(tenant, position);
    }

    /// Checks that the tenant's audit record at `expected` has been seen, unless it is outside the requested range. If
    /// it is missing, returns a gap record with the log index `index`.
    pub(super) fn check(
        &self,
        tenant: &Option<Tenant>,
        expected: AuditPosition,
        index: u64,
    ) -> Option<v1::AuditRecord> {
        let seen = self.last_seen.get(tenant).copied();
        let after_index = seen.map_or(self.after, |seen| seen.index);
        // Record numbers alone are not enough: a restored cluster continues numbering from its backup.
        let is_missing = expected.index > after_index
            || seen.is_some_and(|seen| expected.index == seen.index && expected.number > seen.number);
        if !is_missing || expected.index <= self.reported_through {
            return None;
        }
        let seen = seen.or((self.after == 0).then(AuditPosition::default));
        let records = seen.map_or(0, |seen| expected.number.saturating_sub(seen.number));
        let subject = match records {
            0 => "records are".to_owned(),
            1 => "1 record is".to_owned(),
            _ => format!("{records} records are"),
        };
        let text =
            format!("{subject} missing from the archive between log indexes {after_index} and {}", expected.index);
        let gap = v1::AuditGap { after_index, through_index: expected.index, records, retryable: false };
        let tenant = tenant.as_ref().map(ToString::to_string).unwrap_or_default();
        Some(v1::AuditRecord { tenant, ..self.record(index, text, gap) })
    }

    /// Returns a notice that audit records may have been dropped before archiving began.
    ///
    /// The notice covers the log up to `through_index`. Returns `None` if the request excludes that range.
    pub(super) fn dropped(&self, through_index: u64) -> Option<v1::AuditRecord> {
        let text = format!("records up to log index {through_index} may have been dropped before archiving began");
        let gap = v1::AuditGap { after_index: self.after, through_index, records: 0, retryable: false };
        (through_index > self.after).then(|| self.record(through_index, text, gap))
    }

    /// Returns a gap report for records that are unavailable because reading the archive failed.
    pub(super) fn unreadable(&self, after_index: u64, through_index: u64, error: &store::Error) -> v1::AuditRecord {
        let text = format!(
            "records between log indexes {after_index} and {through_index} may be missing because the archive cannot \
             be read: {}",
            error.summary()
        );
        self.record(after_index, text, v1::AuditGap { after_index, through_index, records: 0, retryable: true })
    }

    /// Wraps a gap report in an audit record, so that even clients without support for gaps display the report.
    fn record(&self, index: u64, text: String, gap: v1::AuditGap) -> v1::AuditRecord {
        let AuditAction { caller, call, about, .. } = AuditAction::automatic("Audit/Gap").about_cluster(text);
        v1::AuditRecord { index, at_ms: self.now.0, caller, call, about, gap: Some(gap), ..v1::AuditRecord::default() }
    }
}
