//! Tracks the findings objects that stay valid for later ruleset versions than the one that wrote them.
//!
//! A job that changes no finding writes nothing, so the key and the rows of such an object name an earlier version.
//! Retention may have deleted that version.

use roaring::RoaringBitmap;
use types::{LeaseId, RulesetVersion, SegmentOrdinal};

use super::{Coverage, FindingsObject};
use crate::ScanDone;

impl Coverage {
    /// Returns the latest ruleset version for which a segment's findings object is valid, or `None` if there is no
    /// object. Readers show this version instead of the stored one.
    pub fn findings_version(&self, segment: SegmentOrdinal) -> Option<RulesetVersion> {
        let stored = self.findings_of(segment)?.version;
        let later = self.unchanged.iter().find(|(_, segments)| segments.contains(segment.0));
        Some(later.map_or(stored, |(version, _)| *version))
    }

    /// Returns whether any findings object is valid for a later version than its own, which requires Raft log format
    /// 13.
    pub fn has_unchanged_findings(&self) -> bool {
        !self.unchanged.is_empty()
    }

    /// Returns the [version](Self::findings_version) of every findings object. A version may appear more than once.
    pub(super) fn findings_versions(&self) -> impl Iterator<Item = RulesetVersion> {
        let unchanged = self.unchanged.values().fold(RoaringBitmap::new(), |all, segments| all | segments);
        let others = self.findings().filter(move |(segment, _)| !unchanged.contains(segment.0));
        self.unchanged.keys().copied().chain(others.map(|(_, object)| object.version))
    }

    /// Records the findings of a segment's new result at `version`.
    pub(super) fn record_findings(
        &mut self,
        segment: SegmentOrdinal,
        version: RulesetVersion,
        lease: LeaseId,
        done: &ScanDone,
    ) {
        let object = match self.findings_of(segment) {
            Some(earlier) if done.unchanged => FindingsObject { files: done.matched, ..*earlier },
            _ => FindingsObject { version, lease, files: done.matched, findings: done.findings },
        };
        self.set_findings(segment, (done.findings > 0).then_some((object, version)));
    }

    /// Returns a segment's findings object with its [version](Self::findings_version).
    pub(crate) fn versioned_findings(&self, segment: SegmentOrdinal) -> Option<(FindingsObject, RulesetVersion)> {
        self.findings_of(segment).copied().zip(self.findings_version(segment))
    }

    /// Sets or removes a segment's findings object and its [version](Self::findings_version). Copies the map of objects
    /// only if the object differs.
    pub(super) fn set_findings(&mut self, segment: SegmentOrdinal, found: Option<(FindingsObject, RulesetVersion)>) {
        self.unchanged.retain(|_, segments| !segments.remove(segment.0) || !segments.is_empty());
        if let Some((_, version)) = found.filter(|(object, version)| object.version < *version) {
            self.unchanged.entry(version).or_default().insert(segment.0);
        }
        let object = found.map(|(object, _)| object);
        if self.findings_of(segment) != object.as_ref() {
            match object {
                Some(object) => self.findings.insert(segment, object),
                None => self.findings.remove(segment),
            };
        }
    }

    /// Returns whether each unchanged segment is recorded once, and has an object of an earlier version.
    pub(super) fn are_unchanged_valid(&self) -> bool {
        let mut seen = RoaringBitmap::new();
        self.unchanged.iter().all(|(version, segments)| {
            let is_earlier =
                |segment| self.findings_of(SegmentOrdinal(segment)).is_some_and(|it| it.version < *version);
            !segments.is_empty() && segments.iter().all(|segment| is_earlier(segment) && seen.insert(segment))
        })
    }
}
