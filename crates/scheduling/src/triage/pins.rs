//! Pins: the findings objects that hold the findings on which work has started.
//!
//! A rule change, retention or the removal of a corpus takes a finding out of the results. Its pinned object stays in
//! storage and moves with the tenant, so the inbox can list the finding until it is closed. Scans, receipts and alerts
//! ignore pins.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use serde::{Deserialize, Serialize};
use types::{CorpusKey, LeaseId, Name, RulesetKey, RulesetVersion, SegmentOrdinal, Tenant};

use crate::{ScanAttempt, cell::MAX_LEASE_FLOOR};

/// The log format that introduced pins.
pub const PINS_FORMAT: u32 = 13;
/// Maximum number of findings in one [`PinFindings`] command. If each has its own object, it takes under 1 MB.
pub const MAX_PINS_PER_COMMAND: usize = 2_000;

/// A findings object of a tenant. It is identified by names, because it can outlive its corpus.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Pin {
    pub corpus: Name,
    pub segment: SegmentOrdinal,
    pub ruleset: Name,
    pub version: RulesetVersion,
    pub lease: LeaseId,
}

/// Records which objects hold findings. It replaces their earlier pins, and ignores the findings that are not
/// [started](super::Decision::is_started).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PinFindings {
    pub tenant: Tenant,
    /// If a finding is repeated, its last object wins.
    pub findings: Vec<(u128, Pin)>,
}

/// The findings of each pinned object. No set is empty, and no finding is in two.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Pins(BTreeMap<Pin, Arc<BTreeSet<u128>>>);

impl Pin {
    /// Returns the scan that wrote the object.
    pub fn attempt(&self, tenant: &Tenant) -> ScanAttempt {
        let ruleset = RulesetKey { tenant: tenant.clone(), name: self.ruleset.clone() };
        let corpus = CorpusKey { tenant: tenant.clone(), name: self.corpus.clone() };
        ScanAttempt { ruleset, version: self.version, corpus, segment: self.segment, lease: self.lease }
    }
}

impl PinFindings {
    pub(crate) fn check(&self) -> Result<(), String> {
        if !(1..=MAX_PINS_PER_COMMAND).contains(&self.findings.len()) {
            return Err(format!("a command pins 1 to {MAX_PINS_PER_COMMAND} findings"));
        }
        if self.findings.iter().any(|(_, pin)| pin.lease.index >= MAX_LEASE_FLOOR) {
            return Err("the lease of a pinned object is out of range".to_owned());
        }
        Ok(())
    }

    /// Estimates the encoded size of the command's variable-length fields, in bytes.
    pub(crate) fn estimated_size(&self) -> usize {
        self.findings.iter().map(|(_, pin)| 20 + estimated_size(pin)).sum()
    }
}

impl Pins {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn contains(&self, pin: &Pin) -> bool {
        self.0.contains_key(pin)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Pin, &BTreeSet<u128>)> {
        self.0.iter().map(|(pin, findings)| (pin, &**findings))
    }

    pub(super) fn insert(&mut self, findings: &BTreeMap<u128, &Pin>) {
        self.remove(&findings.keys().copied().collect());
        for (finding, pin) in findings {
            Arc::make_mut(self.0.entry(Pin::clone(pin)).or_default()).insert(*finding);
        }
    }

    /// Unpins findings. Takes one pass over the pinned ones.
    pub(super) fn remove(&mut self, findings: &BTreeSet<u128>) {
        self.0.retain(|_, pinned| {
            if !pinned.is_disjoint(findings) {
                Arc::make_mut(pinned).retain(|finding| !findings.contains(finding));
            }
            !pinned.is_empty()
        });
    }

    /// Estimates the encoded size in bytes.
    pub(super) fn estimated_size(&self) -> usize {
        self.iter().map(|(pin, findings)| estimated_size(pin) + findings.len() * 18).sum()
    }

    /// Returns whether the pins from another cell are consistent.
    pub(super) fn is_valid(&self, is_started: impl Fn(u128) -> bool) -> bool {
        let mut seen = BTreeSet::new();
        self.iter().all(|(pin, findings)| {
            pin.lease.index < MAX_LEASE_FLOOR
                && !findings.is_empty()
                && findings.iter().all(|finding| is_started(*finding) && seen.insert(*finding))
        })
    }
}

fn estimated_size(pin: &Pin) -> usize {
    90 + pin.corpus.as_str().len() + pin.ruleset.as_str().len()
}
