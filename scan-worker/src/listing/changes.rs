//! Decides whether a listing stores the new version of a changed file, and reports those decisions to the leader.
//!
//! The leader uses the reports to back off files that keep changing, to avoid repeating their alerts, and to have
//! files checked again that may have changed during a scan.

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    sync::Mutex,
};

use corpus::{Manifest, ended};
use protocol::v1;
use types::{Digest, FileOrdinal, Lock as _, SegmentOrdinal, lifecycle::Ended};

/// Maximum total length of the stored keys that one job reports, and of the unverified ones. Stored files beyond it are
/// not backed off.
const MAX_REPORTED_BYTES: usize = 1 << 20;

/// The position of a stored file.
pub(super) type Position = (SegmentOrdinal, FileOrdinal);

/// The fate of a changed file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    /// The new version is stored, and the old one is gone.
    Replace,
    /// The old version is gone. The new one is left to the next listing.
    Remove,
    /// The old version stays for now.
    Keep,
}

/// The old versions of the files in a new segment.
pub(super) struct Replaced {
    pub(super) positions: v1::Replacements,
    pub(super) ended: Vec<Ended>,
}

/// The changed files of one listing or look-up.
#[derive(Debug, Default)]
pub(super) struct Changes {
    confirm_only: bool,
    /// The files that are backed off, each with the only version that may be stored.
    backed_off: HashMap<Vec<u8>, String>,
    /// The files that a scan did not find. `None` if the leader did not name them.
    missing: Option<HashSet<Position>>,
    unreported: Mutex<Unreported>,
}

#[derive(Debug, Default)]
struct Unreported {
    /// The old version of each replaced file, by key.
    replaced: HashMap<Vec<u8>, Position>,
    stored: Vec<Vec<u8>>,
    stored_bytes: usize,
    postponed: Vec<v1::FileVersion>,
    lost: BTreeSet<u32>,
    unverified: Vec<v1::UnverifiedFiles>,
    unverified_bytes: usize,
}

impl Unreported {
    fn record_replaced(&mut self, key: &[u8], old: Position) {
        self.replaced.insert(key.to_vec(), old);
        self.stored_bytes += key.len();
        if self.stored_bytes <= MAX_REPORTED_BYTES {
            self.stored.push(key.to_vec());
        }
    }
}

impl Changes {
    pub(super) fn new(backoff: Option<v1::RescanBackoff>, confirm_only: bool) -> Self {
        let Some(v1::RescanBackoff { files, missing }) = backoff else {
            return Self { confirm_only, ..Self::default() };
        };
        let missing = missing.into_iter().flat_map(|v1::SegmentFiles { ordinal, files }| {
            files.into_iter().map(move |file| (SegmentOrdinal(ordinal), FileOrdinal(file)))
        });
        let backed_off = files.into_iter().map(|file| (file.key, file.version)).collect();
        Self { confirm_only, backed_off, missing: Some(missing.collect()), unreported: Mutex::default() }
    }

    /// Returns the files that the leader named because a scan did not find their listed content.
    pub(super) fn missing(&self) -> impl Iterator<Item = Position> {
        self.missing.iter().flatten().copied()
    }

    /// Decides the fate of a file that was stored at `old` and now has another `version`.
    pub(super) fn decide(&self, key: &[u8], version: &str, old: Position) -> Decision {
        let is_awaited = self.missing.as_ref().is_none_or(|missing| missing.contains(&old));
        if self.confirm_only {
            return if is_awaited { Decision::Remove } else { Decision::Keep };
        }
        let mut unreported = self.unreported.locked();
        if !is_awaited && self.backed_off.get(key).is_some_and(|allowed| allowed != version) {
            unreported.postponed.push(v1::FileVersion { key: key.to_vec(), version: version.to_owned() });
            return Decision::Keep;
        }
        unreported.record_replaced(key, old);
        Decision::Replace
    }

    /// Like [`Self::decide`], for a changed file that is listed exactly as before. Never returns [`Decision::Remove`].
    ///
    /// A later listing would take the file for a new one. It could then repeat the manifest of a segment that has been
    /// merged or dropped, and inherit the hashes of the old content.
    pub(super) fn decide_unchanged_entry(&self, key: &[u8], version: &str, old: Position) -> Decision {
        let decision = self.decide(key, version, old);
        if decision != Decision::Remove {
            return decision;
        }
        self.unreported.locked().record_replaced(key, old);
        Decision::Replace
    }

    /// Records that the job's new segments may hold the files of these `segments`, whose manifests are lost.
    pub(super) fn record_lost(&self, segments: impl Iterator<Item = SegmentOrdinal>) {
        self.unreported.locked().lost.extend(segments.map(|segment| segment.0));
    }

    /// Records files that must be checked again once the jobs that read their `segment` have ended.
    pub(super) fn record_unverified(&self, segment: SegmentOrdinal, keys: Vec<Vec<u8>>) {
        self.push_unverified(v1::UnverifiedFiles { segment: segment.0, keys, has_event: false });
    }

    /// Records files whose events must be repeated once the jobs that read their `segment` have ended.
    pub(super) fn record_deferred_events(&self, segment: SegmentOrdinal, keys: Vec<Vec<u8>>) {
        self.push_unverified(v1::UnverifiedFiles { segment: segment.0, keys, has_event: true });
    }

    fn push_unverified(&self, mut files: v1::UnverifiedFiles) {
        let mut unreported = self.unreported.locked();
        unreported.unverified_bytes += files.keys.iter().map(Vec::len).sum::<usize>();
        if unreported.unverified_bytes > MAX_REPORTED_BYTES {
            files.keys = Vec::new();
        }
        unreported.unverified.push(files);
    }

    /// Returns the old versions of the files in a new segment, or `None` if all its files are new.
    pub(super) fn replacements(&self, digest: &Digest, manifest: &Manifest) -> Option<Replaced> {
        let unreported = self.unreported.locked();
        let mut found = v1::Replacements { manifest: digest.as_bytes().to_vec(), ..v1::Replacements::default() };
        let mut ended = Vec::new();
        for (file, entry) in (0..).zip(&manifest.files) {
            let Some((segment, old)) = unreported.replaced.get(&entry.key) else { continue };
            found.files.push(file);
            found.old_segments.push(segment.0);
            found.old_files.push(old.0);
            ended.push(ended::replaced(&entry.key, *segment, *old));
        }
        (!found.files.is_empty()).then_some(Replaced { positions: found, ended })
    }

    /// Returns the old versions of all files that the job has replaced.
    pub(super) fn replaced(&self) -> HashSet<Position> {
        self.unreported.locked().replaced.values().copied().collect()
    }

    /// Returns the decisions since the last call, together with `replacements`. Returns `None` if there are neither.
    pub(super) fn take_report(&self, replacements: Vec<v1::Replacements>) -> Option<v1::FileChanges> {
        let Unreported { stored, postponed, lost, unverified, .. } = &mut *self.unreported.locked();
        let report = v1::FileChanges {
            replacements,
            stored: std::mem::take(stored),
            postponed: std::mem::take(postponed),
            lost_segments: std::mem::take(lost).into_iter().collect(),
            unverified: std::mem::take(unverified),
        };
        (report != v1::FileChanges::default()).then_some(report)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MISSING: Position = (SegmentOrdinal(3), FileOrdinal(1));
    const SCANNED: Position = (SegmentOrdinal(3), FileOrdinal(2));

    fn changes(confirm_only: bool) -> Changes {
        let files = vec![v1::FileVersion { key: b"log".to_vec(), version: "settled".to_owned() }];
        let missing = vec![v1::SegmentFiles { ordinal: 3, files: vec![1] }];
        Changes::new(Some(v1::RescanBackoff { files, missing }), confirm_only)
    }

    #[test]
    fn backed_off_file_is_stored_only_once_it_has_settled_or_a_hunt_waits_for_it() {
        let changes = changes(false);
        assert_eq!(changes.decide(b"log", "newer", SCANNED), Decision::Keep);
        assert_eq!(changes.decide(b"log", "settled", SCANNED), Decision::Replace);
        assert_eq!(changes.decide(b"log", "newer", MISSING), Decision::Replace);
        assert_eq!(changes.decide(b"other", "newer", SCANNED), Decision::Replace);
        let report = changes.take_report(Vec::new()).unwrap();
        assert_eq!(report.postponed, [v1::FileVersion { key: b"log".to_vec(), version: "newer".to_owned() }]);
        assert_eq!(report.stored, [&b"log"[..], b"log", b"other"]);
        assert_eq!(changes.take_report(Vec::new()), None);
    }

    #[test]
    fn confirm_only_listing_removes_only_missing_files() {
        assert_eq!(changes(true).decide(b"other", "newer", MISSING), Decision::Remove);
        assert_eq!(changes(true).decide(b"other", "newer", SCANNED), Decision::Keep);
        assert_eq!(Changes::new(None, true).decide(b"other", "newer", SCANNED), Decision::Remove, "an older leader");
    }
}
