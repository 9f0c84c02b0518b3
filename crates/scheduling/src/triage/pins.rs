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

use crate::{ScanAttempt, cell::MAX_LEASE_FLOOR, paged::PagedMap};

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
type Objects = BTreeMap<Arc<Pin>, Arc<BTreeSet<u128>>>;

/// A tenant's pins. Only `objects` is serialized.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "Objects", into = "Objects")]
pub(super) struct Pins {
    objects: Objects,
    /// The inverse of `objects`.
    by_finding: PagedMap<u128, Arc<Pin>>,
}

impl From<Objects> for Pins {
    fn from(objects: Objects) -> Self {
        let mut by_finding = PagedMap::new();
        for (pin, findings) in &objects {
            for &finding in &**findings {
                by_finding.insert(finding, Arc::clone(pin));
            }
        }
        Self { objects, by_finding }
    }
}

impl From<Pins> for Objects {
    fn from(pins: Pins) -> Self {
        pins.objects
    }
}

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
}

impl Pins {
    pub(super) fn is_empty(&self) -> bool {
        self.objects.is_empty()
    }

    pub(super) fn contains(&self, pin: &Pin) -> bool {
        self.objects.contains_key(pin)
    }

    pub(super) fn finding_count(&self) -> usize {
        self.by_finding.len()
    }

    pub(super) fn of(&self, finding: u128) -> Option<&Pin> {
        self.by_finding.get(finding).map(AsRef::as_ref)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Pin, &BTreeSet<u128>)> {
        self.objects.iter().map(|(pin, findings)| (&**pin, &**findings))
    }

    /// Pins a finding, and replaces its earlier pin.
    pub(super) fn insert(&mut self, finding: u128, pin: &Pin) {
        self.remove(finding);
        let entry = self.objects.entry(Arc::new(pin.clone()));
        self.by_finding.insert(finding, Arc::clone(entry.key()));
        Arc::make_mut(entry.or_default()).insert(finding);
    }

    /// Unpins a finding.
    pub(super) fn remove(&mut self, finding: u128) {
        // Check first, because a removal copies a shared page even if the finding is not in it.
        let Some(pin) = self.by_finding.get(finding).cloned() else { return };
        self.by_finding.remove(finding);
        let Some(findings) = self.objects.get_mut(&pin).map(Arc::make_mut) else { return };
        findings.remove(&finding);
        if findings.is_empty() {
            self.objects.remove(&pin);
        }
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
