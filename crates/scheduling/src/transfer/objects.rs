//! Lists the stored objects that a tenant's state refers to.

use std::collections::{BTreeMap, BTreeSet};

use roaring::RoaringBitmap;
use types::{CorpusKey, Digest, LeaseId, Name, RulesetKey, RulesetVersion, SegmentOrdinal, Tenant};

use super::{Contents, TenantCorpus, TenantState};
use crate::{Alerts, Coverage, FindingsObject, Lane, ValuesRef};

/// A storage object that must be copied when its tenant moves to another cell. The object need not exist. For example,
/// a segment that was never scanned has no file hashes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TenantObject {
    /// The sources of a ruleset version, or of a feed's held revision.
    Ruleset(Digest),
    Manifest(Digest),
    /// The hashes of the files in this manifest.
    Hashes(Digest),
    /// The change times of the files in this manifest.
    Ctimes(Digest),
    Findings(ScanAttempt),
    /// The list of rules that failed in a scan.
    ///
    /// It is copied only for scans with findings. For other scans, the state does not keep the lease ID that is part of
    /// the list's storage key.
    RuleFailures(ScanAttempt),
    /// The catalog of a key range.
    Catalog(Digest),
    /// A segment's content index, identified by the index format and the manifest's digest.
    Index(u32, Digest),
    /// The identities of the files in this manifest. Each tenant has its own.
    Identities(Tenant, Digest),
    /// The recorded hits of a report.
    ReportRecord(Tenant, Digest),
    /// The dataset values that the rules of a scan saw.
    DatasetValues(ScanAttempt),
}

/// A committed scan of one segment with one ruleset version.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ScanAttempt {
    pub ruleset: RulesetKey,
    pub version: RulesetVersion,
    pub corpus: CorpusKey,
    pub segment: SegmentOrdinal,
    pub lease: LeaseId,
}

impl TenantObject {
    /// Returns whether workers rewrite the object under the same key.
    pub fn is_mutable(&self) -> bool {
        matches!(self, Self::Hashes(_) | Self::Ctimes(_) | Self::Identities(..))
    }
}

impl TenantState {
    /// Returns the objects that the state refers to, sorted and without duplicates.
    pub fn objects(&self) -> Vec<TenantObject> {
        self.0.objects_since(None)
    }

    /// Returns the objects that are new or may have changed since the `earlier` copy of the state, sorted and without
    /// duplicates.
    ///
    /// Some objects are rewritten under the same key, which is inferred from a change in their segment's scan results
    /// or identity level. A rewrite by a rescan with identical results is therefore missed.
    pub fn objects_since(&self, earlier: &Self) -> Vec<TenantObject> {
        self.0.objects_since(Some(&earlier.0))
    }
}

impl Contents {
    fn objects_since(&self, earlier: Option<&Self>) -> Vec<TenantObject> {
        let known = earlier.map(Self::sources).unwrap_or_default();
        let mut objects: Vec<_> = self.sources().difference(&known).copied().map(TenantObject::Ruleset).collect();
        let records = &self.report_records() - &earlier.map(Self::report_records).unwrap_or_default();
        objects.extend(records.into_iter().map(|digest| TenantObject::ReportRecord(self.tenant.clone(), digest)));
        let corpora: BTreeMap<_, _> =
            earlier.into_iter().flat_map(|it| &it.corpora).map(|entry| (&entry.corpus.key, entry)).collect();
        for entry in &self.corpora {
            entry.add_objects(corpora.get(&entry.corpus.key).copied(), &mut objects);
        }
        self.add_deleted_objects(earlier, &mut objects);
        self.add_alert_objects(earlier.and_then(|it| it.alerts.as_deref()), &mut objects);
        let earlier_triage = earlier.and_then(|it| it.triage.as_deref());
        let pins = self.pins().filter(|pin| !earlier_triage.is_some_and(|triage| triage.has_pin(pin)));
        objects.extend(pins.map(|pin| TenantObject::Findings(pin.attempt(&self.tenant))));
        let copied: BTreeSet<_> = earlier.into_iter().flat_map(Self::objects_of_effects).collect();
        let compared = self.objects_of_effects().filter(|object| !copied.contains(object));
        objects.extend(compared.map(|object| TenantObject::Findings(object.attempt(&self.tenant))));
        objects.sort_unstable();
        objects.dedup();
        objects
    }

    /// Adds the objects of the deleted corpora that `earlier` lacks, or has in another state.
    fn add_deleted_objects(&self, earlier: Option<&Self>, objects: &mut Vec<TenantObject>) {
        for deleted in &self.deleted {
            if earlier.is_some_and(|earlier| earlier.deleted.contains(deleted)) {
                continue;
            }
            deleted.stored.add_objects(None, objects);
            for (name, segment, FindingsObject { version, lease, .. }) in deleted.alerted_objects() {
                let ruleset = RulesetKey { tenant: self.tenant.clone(), name: name.clone() };
                let corpus = deleted.corpus().key.clone();
                objects.push(TenantObject::Findings(ScanAttempt { ruleset, version, corpus, segment, lease }));
            }
        }
    }

    /// Adds the storage objects that alerts refer to. They need a separate pass because alerts can outlive the scan
    /// result or corpus that an object belongs to.
    fn add_alert_objects(&self, earlier: Option<&Alerts>, objects: &mut Vec<TenantObject>) {
        let Some(alerts) = &self.alerts else { return };
        let findings = |ruleset: &Name, corpus: &Name, segment, FindingsObject { version, lease, .. }| {
            let ruleset = RulesetKey { tenant: self.tenant.clone(), name: ruleset.clone() };
            let corpus = CorpusKey { tenant: self.tenant.clone(), name: corpus.clone() };
            TenantObject::Findings(ScanAttempt { ruleset, version, corpus, segment, lease })
        };
        let entries = Lane::ALL.into_iter().flat_map(|lane| alerts.outbox_of(lane).entries().map(move |it| (lane, it)));
        for (lane, entry) in entries {
            if earlier.and_then(|it| it.outbox_of(lane).get(entry.sequence)) != Some(entry) {
                objects.extend(entry.objects().map(|it| findings(&entry.ruleset, &entry.corpus, entry.segment, *it)));
                objects.extend(entry.needed_manifest().map(TenantObject::Manifest));
            }
        }
        for (hunt, segment, history) in alerts.histories() {
            if earlier.and_then(|it| it.history(hunt, segment)) != Some(history) {
                objects.extend(history.objects().map(|it| findings(&hunt.ruleset, &hunt.corpus, segment, it)));
            }
        }
    }

    fn report_records(&self) -> BTreeSet<Digest> {
        self.rulesets.iter().filter_map(|ruleset| Some(ruleset.report.as_ref()?.record?.digest)).collect()
    }

    fn sources(&self) -> BTreeSet<Digest> {
        let versions = self.rulesets.iter().flat_map(|ruleset| &ruleset.versions).map(|version| version.digest);
        versions.chain(self.reviews().map(|review| review.digest)).collect()
    }
}

impl TenantCorpus {
    fn add_objects(&self, earlier: Option<&Self>, objects: &mut Vec<TenantObject>) {
        let (corpus, empty) = (&self.corpus, Coverage::default());
        let mut changed = RoaringBitmap::new();
        for (name, hunt) in &self.hunts {
            let before = earlier.and_then(|it| it.hunts.get(name)).map_or(&empty, |hunt| &*hunt.coverage);
            let segments = hunt.coverage.changed_since(before);
            let ruleset = RulesetKey { tenant: corpus.key.tenant.clone(), name: name.clone() };
            for segment in segments.iter().map(SegmentOrdinal) {
                let values = hunt.coverage.values_of(segment);
                if let Some(ValuesRef { version, lease }) = values
                    && values != before.values_of(segment)
                {
                    let attempt =
                        ScanAttempt { ruleset: ruleset.clone(), version, corpus: corpus.key.clone(), segment, lease };
                    objects.push(TenantObject::DatasetValues(attempt));
                }
                let stored = |it: &Coverage| (it.findings_of(segment).copied(), it.rule_failures_of(segment) > 0);
                let found = hunt.coverage.findings_of(segment);
                let Some(found) = found.filter(|_| stored(&hunt.coverage) != stored(before)) else { continue };
                let (version, lease) = (found.version, found.lease);
                let attempt =
                    ScanAttempt { ruleset: ruleset.clone(), version, corpus: corpus.key.clone(), segment, lease };
                if hunt.coverage.rule_failures_of(segment) > 0 {
                    objects.push(TenantObject::RuleFailures(attempt.clone()));
                }
                objects.push(TenantObject::Findings(attempt));
            }
            changed |= segments;
        }
        let known: BTreeSet<_> = earlier.into_iter().flat_map(|it| it.corpus.discovery.catalogs()).collect();
        objects.extend(corpus.discovery.catalogs().filter(|it| !known.contains(it)).map(TenantObject::Catalog));
        for (ordinal, segment) in corpus.segments() {
            // The corpus may have been deleted and added again.
            let is_new = earlier.and_then(|it| it.corpus.segment(ordinal)) != Some(segment);
            if is_new {
                objects.push(TenantObject::Manifest(segment.manifest));
            }
            if let Some(format) = corpus.index.format_of(ordinal)
                && (is_new || earlier.and_then(|it| it.corpus.index.format_of(ordinal)) != Some(format))
            {
                objects.push(TenantObject::Index(format, segment.manifest));
            }
            // A backfill adds hashes too.
            let level = corpus.identities.get(ordinal);
            let is_changed = is_new
                || changed.contains(ordinal.0)
                || earlier.and_then(|it| it.corpus.identities.get(ordinal)) != level;
            if is_changed {
                objects.extend([TenantObject::Hashes(segment.manifest), TenantObject::Ctimes(segment.manifest)]);
            }
            if is_changed && level.is_some() {
                objects.push(TenantObject::Identities(corpus.key.tenant.clone(), segment.manifest));
            }
        }
    }
}
