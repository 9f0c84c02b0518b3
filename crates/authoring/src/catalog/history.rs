//! Finds the version in which each rule last changed.
//!
//! The current rules are compared with the stored versions, newest first, until every rule differs or a version is
//! missing. The result for an earlier version takes the place of that version and all before it, so a push costs no
//! further reads.

use std::sync::Arc;

use protocol::v1;
use rules::Fingerprints;
use serde::Serialize;
use types::RulesetArtifact;
use utoipa::ToSchema;

use super::RuleIndex;

/// The version that added a rule or last changed its own text. Comments, layout and moves to another file do not count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = RuleLastChange)]
pub struct LastChange {
    pub version: u32,
    /// The time of that version, in milliseconds since the Unix epoch.
    pub at_ms: u64,
    /// False if the change may be older, because the version before this one was deleted or has not been read.
    pub exact: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Version {
    number: u32,
    at_ms: u64,
    digest: Vec<u8>,
}

/// The last changes of the rules of one [`RuleIndex`], as far as they are known.
#[derive(Clone, Debug)]
pub struct History {
    current: Version,
    fingerprints: Arc<Fingerprints>,
    /// By position. `None` for a rule that is the same in all versions from `oldest` on.
    changes: Vec<Option<LastChange>>,
    /// The oldest version that has been compared.
    oldest: Version,
    /// The stored versions that remain to be compared, oldest first.
    remaining: Vec<Version>,
    /// The history of one of the remaining versions.
    known: Option<Arc<History>>,
}

impl History {
    /// Starts the history of the current version of `ruleset`. Reuses `known` if it belongs to one of its versions.
    pub fn new(index: &RuleIndex, ruleset: &v1::Ruleset, known: Option<&Self>) -> Self {
        let remaining: Vec<_> = ruleset.versions.iter().map(Version::from).collect();
        let current = remaining.last().cloned().unwrap_or_default();
        let known = known.filter(|known| remaining.contains(&known.current));
        let mut history = Self {
            oldest: current.clone(),
            current,
            fingerprints: Arc::clone(&index.fingerprints),
            changes: vec![None; index.rule_count()],
            known: known.map(|known| Arc::new(Self { known: None, ..known.clone() })),
            remaining,
        };
        history.skip_known_versions();
        history
    }

    /// Returns whether this is the history of the current version of `ruleset`.
    pub fn is_current(&self, ruleset: &v1::Ruleset) -> bool {
        ruleset.versions.last().is_some_and(|current| Version::from(current) == self.current)
    }

    /// Returns whether the current version of `ruleset` has the sources of this history's version.
    pub fn has_same_sources(&self, ruleset: &v1::Ruleset) -> bool {
        ruleset.versions.last().is_some_and(|current| Version::from(current).digest == self.current.digest)
    }

    /// Returns the number of the version to pass to [`History::compare`], or `None` if there is no more to learn.
    pub fn next_version(&self) -> Option<u32> {
        self.remaining.last().map(|version| version.number)
    }

    /// Compares the rules with the artifact of [`History::next_version`].
    pub fn compare(&mut self, artifact: &RulesetArtifact) {
        let Some(version) = self.remaining.pop() else { return };
        self.record(&Fingerprints::new(artifact), |_| None);
        self.oldest = version;
        self.skip_known_versions();
    }

    pub(super) fn last_change(&self, position: usize) -> LastChange {
        self.changes[position].unwrap_or(self.change_in_oldest(self.oldest.number == 1))
    }

    pub(super) fn heap_bytes(&self) -> usize {
        let known = self.known.as_ref().map_or(0, |known| known.heap_bytes() + known.fingerprints.heap_bytes());
        self.changes.len() * size_of::<Option<LastChange>>() + known
    }

    fn change_in_oldest(&self, exact: bool) -> LastChange {
        LastChange { version: self.oldest.number, at_ms: self.oldest.at_ms, exact }
    }

    /// Dates the rules that `older` lacks. `inherited` returns the last change of a rule in `older`, if it is known.
    fn record(&mut self, older: &Fingerprints, inherited: impl Fn(usize) -> Option<LastChange>) {
        let changed = Some(self.change_in_oldest(true));
        for (change, position) in self.changes.iter_mut().zip(self.fingerprints.positions_in(older)) {
            if change.is_none() {
                *change = position.map_or(changed, &inherited);
            }
        }
    }

    /// Compares the versions that need not be read, up to the first that must be.
    fn skip_known_versions(&mut self) {
        while let Some(version) = self.remaining.pop() {
            // A rule may have changed in a deleted version and changed back, so the search ends at a gap.
            if version.number + 1 < self.oldest.number || self.changes.iter().all(Option::is_some) {
                break;
            }
            if let Some(known) = self.known.take_if(|known| known.current == version) {
                self.record(&known.fingerprints, |position| known.changes[position]);
                self.oldest = known.oldest.clone();
                self.remaining.retain(|older| older.number < known.oldest.number);
            } else if version.digest == self.oldest.digest {
                self.oldest = version;
            } else {
                self.remaining.push(version);
                return;
            }
        }
        self.remaining.clear();
        self.known = None;
    }
}

impl From<&v1::RulesetVersion> for Version {
    fn from(version: &v1::RulesetVersion) -> Self {
        let v1::VersionRef { number, digest } = version.version.clone().unwrap_or_default();
        Self { number, at_ms: version.put_at_ms, digest }
    }
}
