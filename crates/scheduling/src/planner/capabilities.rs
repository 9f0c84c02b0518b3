//! Tracks which kinds of job each session's worker can run.

use std::collections::BTreeMap;

use types::{RuleSupport, SessionId};

use crate::{Corpus, LARGE_MERGES_FORMAT, SCALE_FORMAT, Work};

/// The optional features of a worker. The default has none, like a worker of an older release.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Capabilities {
    /// Whether the worker supports key range listings, look-ups and compactions. If so, it also supports listing a
    /// corpus after some of its segments have been dropped.
    pub incremental: bool,
    /// The content index format that the worker writes, or 0 for none.
    pub index_format: u32,
    /// Whether the worker can read and run ruleset versions whose engine is YARA-X.
    pub yara_x: bool,
    /// Whether the worker maintains identities objects in scans and compactions.
    pub identities: bool,
    /// Whether the worker completes identities objects in index jobs, also for files that were never scanned.
    pub backfills: bool,
    /// Whether the worker prepares large merges, and raises its limits for large segments.
    pub large_segments: bool,
    /// Whether the worker records and keeps the version IDs of objects, which a gated corpus needs.
    pub object_versions: bool,
    /// Whether the worker compares findings with earlier ones, and so detects that a resolved file has returned.
    pub compares: bool,
    /// Whether the worker honors the container size limit.
    pub containers: bool,
    /// Whether the worker scans large files in a corpus that asks for it.
    pub large_files: bool,
    /// Whether the worker can read and run ruleset versions with THOR's conventions.
    pub conventions: bool,
    /// Whether the worker knows `known_bad` and the roles of datasets, and records the values that rules saw.
    pub dataset_values: bool,
}

impl Capabilities {
    pub(super) fn rule_support(&self) -> RuleSupport {
        match (self.yara_x, self.conventions) {
            (true, true) if self.dataset_values => RuleSupport::KnownBad,
            (true, true) => RuleSupport::Conventions,
            (true, false) => RuleSupport::YaraX,
            (false, _) => RuleSupport::Libyara,
        }
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Fleet {
    /// The newest log format that every member reads.
    pub(super) format: u32,
    pub(super) sessions: BTreeMap<SessionId, Capabilities>,
}

impl Fleet {
    /// Returns whether the cluster supports the job kinds added in log format 11: range listings, look-ups, compactions
    /// and index jobs.
    pub(super) fn supports_scale(&self) -> bool {
        self.format >= SCALE_FORMAT
    }

    /// Returns the workers' content index format if segments may be merged into large ones. Every member and every
    /// worker must support that, and the workers' formats must be equal.
    pub(super) fn large_merge_index_format(&self) -> Option<u32> {
        let format = self.sessions.values().next()?.index_format;
        let is_capable = |worker: &Capabilities| worker.large_segments && worker.index_format == format;
        (self.format >= LARGE_MERGES_FORMAT && self.sessions.values().all(is_capable)).then_some(format)
    }

    pub(super) fn of(&self, session: SessionId) -> Capabilities {
        self.sessions.get(&session).copied().unwrap_or_default()
    }

    /// Returns whether a session could miss a returned file in `corpus` that another one would detect.
    pub(super) fn leaves_scans(
        &self,
        session: SessionId,
        corpus: &Corpus,
        can_scan: impl Fn(SessionId) -> bool,
    ) -> bool {
        !corpus.entries.arrivals.is_empty()
            && !self.of(session).compares
            && self.sessions.iter().any(|(other, worker)| worker.compares && can_scan(*other))
    }

    /// Returns whether `work` would treat the corpus's large containers or files as too large, and so drop their
    /// findings or members. `None` stands for any scan.
    pub(super) fn misses_containers(&self, session: SessionId, corpus: &Corpus, work: Option<&Work>) -> bool {
        corpus.spec.max_container_bytes() > 0
            && matches!(work, None | Some(Work::Scan { .. } | Work::Index { .. } | Work::Compact { .. }))
            && (!self.of(session).containers || (corpus.spec.scans_large_files() && !self.of(session).large_files))
    }

    pub(super) fn can_run(&self, session: SessionId, corpus: &Corpus, work: &Work) -> bool {
        match work {
            Work::Scan { .. } => true,
            // Dropped segments leave gaps in the ordinals. A worker of an older release would misnumber the segments
            // after a gap.
            Work::List { .. } => corpus.dropped().is_empty() || self.of(session).incremental,
            Work::ListRange { .. } | Work::LookUp { .. } => self.of(session).incremental,
            // A worker without identities would lose the sources' first-seen times.
            Work::Compact { .. } => {
                self.of(session).incremental && (corpus.identities.is_empty() || self.of(session).identities)
            }
            Work::Index { .. } => self.of(session).index_format > 0 || self.of(session).backfills,
        }
    }
}
