//! Records reads of findings in the audit log. One query fetches hundreds of stored objects, so related reads share one
//! audit record.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use scheduling::AuditAction;
use tokio::time::Instant;
use tonic::Status;
use types::{Digest, Lock as _, Name, Tenant};

use super::AuditLog;

/// Time during which repeated reads share one audit record. A read that continues for longer is recorded again.
const DEDUP_WINDOW: Duration = Duration::from_secs(600);
/// Maximum number of cached reads. The cache is cleared when it is full.
const MAX_ENTRIES: usize = 10_000;

/// A cache of recently audited reads.
#[derive(Debug, Default)]
struct RecentReads(Mutex<BTreeMap<Digest, Instant>>);

impl RecentReads {
    fn is_recent(&self, key: Digest) -> bool {
        self.0.locked().get(&key).is_some_and(|at| at.elapsed() < DEDUP_WINDOW)
    }

    /// Returns whether the cache has an entry for `key`, even an expired one.
    fn contains(&self, key: Digest) -> bool {
        self.0.locked().contains_key(&key)
    }

    fn insert(&self, key: Digest) {
        let mut entries = self.0.locked();
        if entries.len() >= MAX_ENTRIES {
            entries.clear();
        }
        entries.insert(key, Instant::now());
    }
}

/// Names of the audited calls that return a list of findings objects.
const LISTINGS: [&str; 2] = ["Scan/ListFindings", "Tables/ReadTables"];

/// Records reads of findings in the audit log.
pub(crate) struct ReadAudit {
    audit: Arc<AuditLog>,
    recent: RecentReads,
    /// Striped locks that make concurrent reads wait for the record of the first, instead of each writing its own.
    /// Indexed by the cache key.
    recording: [tokio::sync::Mutex<()>; 16],
}

impl ReadAudit {
    pub(crate) fn new(audit: Arc<AuditLog>) -> Self {
        Self { audit, recent: RecentReads::default(), recording: Default::default() }
    }

    /// Audits a read of findings. Must be called before any data is returned.
    ///
    /// `tenant`, `ruleset` and `corpus` are the read's filters. An empty string means no filter.
    pub(crate) async fn record_read(
        &self,
        action: AuditAction,
        tenant: &str,
        ruleset: &str,
        corpus: &str,
    ) -> Result<(), Status> {
        let about = describe(ruleset, corpus);
        self.record_once(cache_key(&action.caller, &action.call, tenant, &about), action, tenant, about).await
    }

    /// Audits a read of one findings object. Must be called before any data is returned.
    ///
    /// If the caller listed the object within `DEDUP_WINDOW`, the audit record of that listing also covers this read.
    /// Reading 100 hunts therefore does not create 100 records.
    pub(crate) async fn record_object_read(
        &self,
        action: AuditAction,
        tenant: &str,
        ruleset: &str,
        corpus: &str,
    ) -> Result<(), Status> {
        for (call, wildcards) in LISTINGS.into_iter().flat_map(|call| (0_u8..8).map(move |wildcards| (call, wildcards)))
        {
            let pattern = |bit: u8, name| if wildcards & bit == 0 { name } else { "" };
            let (tenant, about) = (pattern(1, tenant), describe(pattern(2, ruleset), pattern(4, corpus)));
            let listing = cache_key(&action.caller, call, tenant, &about);
            if self.recent.contains(listing) {
                return self.record_once(listing, action, tenant, about).await;
            }
        }
        self.record_read(action, tenant, ruleset, corpus).await
    }

    /// Audits the inspection, search or look-up that `action` describes. Call it before returning any data.
    pub(crate) async fn record_inspection(&self, action: AuditAction) -> Result<(), Status> {
        let (tenant, about) = (action.tenant.as_ref().map(Tenant::to_string).unwrap_or_default(), action.about.clone());
        let sha256 = action.digest.as_ref().map(Digest::to_string).unwrap_or_default();
        let key = cache_key(&action.caller, &action.call, &tenant, &format!("{sha256} {about}"));
        self.record_once(key, action, &tenant, about).await
    }

    async fn record_once(&self, key: Digest, action: AuditAction, tenant: &str, about: String) -> Result<(), Status> {
        if self.recent.is_recent(key) {
            return Ok(());
        }
        let _guard = self.recording[usize::from(key.as_bytes()[0]) % self.recording.len()].lock().await;
        if self.recent.is_recent(key) {
            return Ok(());
        }
        let tenant = Name::new(tenant).ok().map(Tenant);
        self.audit.record(AuditAction { tenant, ..action.about_cluster(about) }).await?;
        self.recent.insert(key);
        Ok(())
    }
}

fn describe(ruleset: &str, corpus: &str) -> String {
    let ruleset = if ruleset.is_empty() { "all rulesets".to_owned() } else { format!("ruleset {ruleset}") };
    let corpus = if corpus.is_empty() { "all corpora".to_owned() } else { format!("corpus {corpus}") };
    format!("{ruleset}, {corpus}")
}

/// Returns the cache key of a read. The key is a hash, because callers can send names of any length.
fn cache_key(caller: &str, call: &str, tenant: &str, about: &str) -> Digest {
    Digest::of(format!("{caller} {call} {tenant} {about}").as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_filter_reads_as_all() {
        assert_eq!(describe("", "mail"), "all rulesets, corpus mail");
        assert_eq!(describe("every", ""), "ruleset every, all corpora");
    }
}
