//! Serializes a tenant's state for a move between cells.
//!
//! ```text
//! State::export ─► TenantState ─► chunks and manifest ─► Staging ─► TenantState ─► the target's State
//! ```

mod check;
mod chunks;
mod objects;
mod staging;

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};
use types::{Digest, Engine, FindingPolicy, Name, Tenant, Timestamp};

use crate::{
    ALERTS_FORMAT, ASSIGNEES_FORMAT, AUTHORS_FORMAT, Alerts, Approval, BUCKET_READS_FORMAT, CELLS_FORMAT, Clearance,
    Corpus, Coverage, DELIVERY_FORMAT, FORMATS_RESCAN_FORMAT, HELD_REVIEW_FORMAT, HeldReview, HuntView,
    IDENTITIES_FORMAT, INGEST_FORMAT, Lane, PARTLY_SCANNED_FORMAT, PINS_FORMAT, POLICY_FORMAT, PREDECESSORS_FORMAT,
    Pin, Ruleset, SCALE_FORMAT, Share, State, TRIAGE_FORMAT, Triage, YARA_X_FORMAT, feed::Feeds, lifecycle::Chains,
    token::Tokens,
};
pub use chunks::{Chunk, MAX_CHUNK_BYTES, MAX_MANIFEST_CHUNKS, StateManifest};
pub use objects::{ScanAttempt, TenantObject};
pub(crate) use staging::StagingLimits;
pub use staging::{LARGE_MOVES_FORMAT, MAX_STAGE_COMMAND_BYTES, MAX_STAGED_BYTES, Staging};

/// Maximum nesting of an encoded state, which bounds the decoder's recursion.
const MAX_DEPTH: usize = 32;

/// Everything that a cell stores about one tenant, except its leases and audit records.
///
/// It refers to corpora and rulesets by name, because IDs are local to a cell.
#[derive(Clone, Debug, PartialEq)]
pub struct TenantState(pub(crate) Contents);

/// The serialized part of a [`TenantState`]. This type is private, so that other crates cannot decode a state without
/// validating it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Contents {
    /// The log format that a cell must support to import the state.
    pub(crate) format: u32,
    pub(crate) tenant: Tenant,
    pub(crate) share: Share,
    pub(crate) allowed_prefixes: Option<Vec<String>>,
    /// The tenant's approved locations, keyed by `(location, corpus name)`. The name is `None` unless the location was
    /// approved as part of adding a corpus.
    pub(crate) approvals: BTreeMap<(String, Option<Name>), Approval>,
    /// The tenant's rulesets, in order of creation.
    pub(crate) rulesets: Vec<Arc<Ruleset>>,
    /// The tenant's corpora, in order of creation.
    pub(crate) corpora: Vec<TenantCorpus>,
    /// The tenant's triage decisions. Added in log format 9.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) triage: Option<Arc<Triage>>,
    /// The tenant's API tokens. Added in log format 9.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) tokens: Option<Arc<Tokens>>,
    /// The tenant's alert destinations and outbox. Added in log format 10.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) alerts: Option<Arc<Alerts>>,
    /// The tenant's rule feeds. Added in log format 10.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) feeds: Option<Arc<Feeds>>,
    /// The tenant's suppressions and rule overrides. Added in log format 12.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) policy: Option<Arc<FindingPolicy>>,
    /// The chains of the tenant's findings. Added in log format 14.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) chains: Option<Arc<Chains>>,
    /// The effects of the tenant's versions and results. Added in log format 15.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) effects: Option<Arc<crate::Effects>>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct TenantCorpus {
    /// The corpus, as returned by [`Corpus::exported`].
    pub(crate) corpus: Corpus,
    pub(crate) clearance: Option<Clearance>,
    /// The hunts in the corpus, by ruleset name.
    pub(crate) hunts: BTreeMap<Name, TenantHunt>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct TenantHunt {
    pub(crate) coverage: Arc<Coverage>,
    pub(crate) ended_at: Option<Timestamp>,
}

/// An error in assembling a tenant's state from chunks.
///
/// The messages are stored in replicated audit records, so they must be the same on all members. They omit the
/// decoder's own message, which may differ between releases.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ImportError {
    #[error("the tenant's state has no manifest yet")]
    NoManifest,
    #[error("chunk {digest} of the tenant's state is missing")]
    MissingChunk { digest: Digest },
    #[error("the tenant's state is larger than {limit} bytes")]
    TooLarge { limit: usize },
    #[error("the tenant's state cannot be decoded without loss; run the same release in both cells")]
    Undecodable,
    #[error("the tenant's state is inconsistent: {what}")]
    Inconsistent { what: String },
}

impl TenantState {
    pub fn tenant(&self) -> &Tenant {
        &self.0.tenant
    }

    /// Encodes the state and cuts it into chunks. Similar states have most of their chunks in common.
    pub fn to_chunks(&self) -> Vec<Chunk> {
        chunks::cut(&self.0.encode())
    }

    /// Returns the total size of [`Self::to_chunks`], without keeping the encoding in memory.
    pub(crate) fn encoded_len(&self) -> usize {
        crate::encoding::encoded_size(&self.0)
    }

    /// Decodes and validates the state that `manifest` describes. The callback `chunk` looks up a chunk by its digest.
    pub fn assemble<'a>(
        manifest: &StateManifest,
        chunk: impl Fn(&Digest) -> Option<&'a Chunk>,
    ) -> Result<Self, ImportError> {
        let find = |digest: &Digest| {
            let found = chunk(digest).filter(|chunk| chunk.digest() == *digest);
            found.map(Chunk::bytes).ok_or(ImportError::MissingChunk { digest: *digest })
        };
        let parts = manifest.chunks.iter().map(find).collect::<Result<Vec<_>, _>>()?;
        if parts.iter().map(|part| part.len()).sum::<usize>() > MAX_STAGED_BYTES {
            return Err(ImportError::TooLarge { limit: MAX_STAGED_BYTES });
        }
        let mut contents = Contents::decode(&parts.concat()).ok_or(ImportError::Undecodable)?;
        contents.check().map_err(|what| ImportError::Inconsistent { what })?;
        for TenantCorpus { corpus, hunts, .. } in &mut contents.corpora {
            hunts.values_mut().for_each(|hunt| Arc::make_mut(&mut hunt.coverage).count_all_missing(corpus));
        }
        Ok(Self(contents))
    }

    /// Returns a standalone state that holds only this tenant.
    pub fn to_scratch_state(&self) -> State {
        State::with_tenant(self, 0, 0)
    }

    /// Returns the tenant's hunts with their receipts. The corpus and ruleset IDs in the result do not depend on the
    /// cell, so equal states give equal results.
    pub fn receipts(&self) -> Vec<HuntView> {
        self.to_scratch_state().hunts().collect()
    }
}

impl TenantCorpus {
    fn needs_scale_format(&self) -> bool {
        self.corpus.needs_scale_format() || self.hunts.values().any(|hunt| hunt.coverage.needs_scale_format())
    }

    fn has_archive_formats(&self) -> bool {
        self.corpus.archive_formats > 0 || self.hunts.values().any(|hunt| hunt.coverage.has_archive_formats())
    }
}

impl Contents {
    /// Returns the oldest log format that can represent the state.
    pub(crate) fn required_format(&self) -> u32 {
        if self.has_returned_attempts() {
            return crate::RETURNS_FORMAT;
        }
        if self.effects.is_some() {
            return crate::EFFECTS_FORMAT;
        }
        let mut versions = self.rulesets.iter().flat_map(|ruleset| &ruleset.versions);
        let mut hunts = self.corpora.iter().flat_map(|corpus| corpus.hunts.values());
        if self.rulesets.iter().any(|ruleset| ruleset.is_query() || ruleset.quiet_deployment.is_some()) {
            crate::QUERIES_FORMAT
        } else if self.policy.as_ref().is_some_and(|policy| !policy.default_severities.is_empty()) {
            crate::DEFAULT_SEVERITY_FORMAT
        } else if self.feeds.iter().flat_map(|feeds| feeds.values()).any(crate::Feed::needs_options_format) {
            crate::FEED_OPTIONS_FORMAT
        } else if versions.clone().any(|version| !version.conventions.is_default()) {
            crate::CONVENTIONS_FORMAT
        } else if self.has_tally_authors() {
            crate::TALLY_AUTHORS_FORMAT
        } else if hunts.clone().any(|hunt| hunt.coverage.has_evidence()) {
            crate::EVIDENCE_FORMAT
        } else if hunts.clone().any(|hunt| hunt.coverage.has_packed()) {
            crate::PACKED_FORMAT
        } else if self.uses_large_files() {
            crate::LARGE_FILES_FORMAT
        } else if self.uses_lifecycle() {
            crate::LIFECYCLE_FORMAT
        } else if self.needs_gates_format() {
            crate::GATES_FORMAT
        } else if hunts.clone().any(|hunt| hunt.coverage.has_reused_files()) {
            crate::REUSED_FILES_FORMAT
        } else if self.needs_containers_format() {
            crate::CONTAINERS_FORMAT
        } else if self.rulesets.iter().any(|ruleset| ruleset.report.as_ref().is_some_and(|it| it.record.is_some())) {
            crate::RECORDS_FORMAT
        } else if self.rulesets.iter().any(|ruleset| ruleset.report.is_some()) {
            crate::REPORTS_FORMAT
        } else if self.corpora.iter().any(|it| it.corpus.spec.is_gated())
            || self.alerts.as_deref().is_some_and(Alerts::uses_verdicts)
            || self.tokens.iter().flat_map(|tokens| tokens.values()).any(|token| token.verdict_only)
        {
            crate::VERDICTS_FORMAT
        } else if self.rulesets.iter().any(|ruleset| !ruleset.disabled.is_empty()) {
            crate::DISABLED_RULES_FORMAT
        } else if self.alerts.as_deref().is_some_and(Alerts::uses_live_lane)
            || self.corpora.iter().any(|it| it.corpus.discovery.tracks_first_listing())
        {
            crate::LIVE_LANE_FORMAT
        } else if self.alerts.as_deref().is_some_and(Alerts::uses_triage_events) {
            crate::TRIAGE_EVENTS_FORMAT
        } else if self
            .corpora
            .iter()
            .any(|it| it.corpus.spec.host_pattern.is_some() || !it.corpus.gone_times.is_empty())
            || self.triage.as_deref().is_some_and(|triage| !triage.removed_patterns().is_empty())
        {
            crate::HOSTS_FORMAT
        } else if self.uses_read_budgets() {
            crate::READ_BUDGET_FORMAT
        } else if self.has_feed_details() {
            crate::FEED_DETAILS_FORMAT
        } else if self.pins().next().is_some() {
            PINS_FORMAT
        } else if hunts.clone().any(|hunt| hunt.coverage.has_partly_scanned()) {
            PARTLY_SCANNED_FORMAT
        } else if hunts.clone().any(|hunt| hunt.coverage.has_unchanged_findings()) {
            crate::UNCHANGED_FORMAT
        } else if self.corpora.iter().any(|it| !it.corpus.predecessors.is_empty()) {
            PREDECESSORS_FORMAT
        } else if self.uses_yara_x() {
            YARA_X_FORMAT
        } else if self.policy.is_some() {
            POLICY_FORMAT
        } else if self.tokens.iter().flat_map(|tokens| tokens.values()).any(|token| token.ingest_only) {
            INGEST_FORMAT
        } else if self.alerts.iter().flat_map(|alerts| alerts.destinations()).any(|(_, it)| it.needs_delivery_format())
        {
            DELIVERY_FORMAT
        } else if self.triage.as_deref().is_some_and(Triage::needs_assignees_format) {
            ASSIGNEES_FORMAT
        } else if versions.clone().any(|version| version.by.is_some()) {
            AUTHORS_FORMAT
        } else if self.reviews().next().is_some() {
            HELD_REVIEW_FORMAT
        } else if self.corpora.iter().any(|it| it.corpus.spec.all_hashes || !it.corpus.identities.is_empty()) {
            IDENTITIES_FORMAT
        } else if hunts.any(|hunt| hunt.coverage.has_bucket_reads()) {
            BUCKET_READS_FORMAT
        } else if self.corpora.iter().any(TenantCorpus::has_archive_formats) {
            FORMATS_RESCAN_FORMAT
        } else if self.corpora.iter().any(TenantCorpus::needs_scale_format) {
            SCALE_FORMAT
        } else if self.alerts.is_some() || self.feeds.is_some() || versions.any(|version| version.feed.is_some()) {
            ALERTS_FORMAT
        } else if self.triage.is_some() || self.tokens.is_some() {
            TRIAGE_FORMAT
        } else {
            CELLS_FORMAT
        }
    }

    pub(crate) fn pins(&self) -> impl Iterator<Item = &Pin> {
        self.triage.iter().flat_map(|triage| triage.pins()).map(|(pin, _)| pin)
    }

    /// Returns the findings objects that comparisons and their events need, possibly with duplicates.
    pub(crate) fn objects_of_effects(&self) -> impl Iterator<Item = &Pin> {
        let announced = self.alerts.iter().flat_map(|alerts| alerts.event_objects());
        self.effects.iter().flat_map(|effects| effects.objects()).chain(announced)
    }

    fn reviews(&self) -> impl Iterator<Item = &HeldReview> {
        self.feeds.iter().flat_map(|feeds| feeds.values()).filter_map(|feed| feed.review())
    }

    fn has_returned_attempts(&self) -> bool {
        let mut hunts = self.corpora.iter().flat_map(|corpus| corpus.hunts.values());
        hunts.any(|hunt| hunt.coverage.attempts.returned().next().is_some())
    }

    fn uses_lifecycle(&self) -> bool {
        let has_endings = |corpus: &TenantCorpus| corpus.hunts.values().any(|hunt| !hunt.coverage.ended.is_unused());
        let is_queued = |alerts: &Alerts| Lane::ALL.into_iter().any(|it| alerts.outbox_of(it).needs_lifecycle_format());
        self.chains.is_some()
            || self.corpora.iter().any(|it| !it.corpus.entries.is_empty() || has_endings(it))
            || self.rulesets.iter().any(|ruleset| !ruleset.namespaces.is_empty())
            || self.triage.as_deref().is_some_and(Triage::needs_lifecycle_format)
            || self.alerts.as_deref().is_some_and(is_queued)
    }

    fn uses_large_files(&self) -> bool {
        let has_results = |corpus: &TenantCorpus| corpus.hunts.values().any(|hunt| hunt.coverage.uses_large_files());
        self.corpora.iter().any(|moved| moved.corpus.spec.scans_large_files() || has_results(moved))
    }

    fn needs_containers_format(&self) -> bool {
        let has_results = |corpus: &TenantCorpus| corpus.hunts.values().any(|hunt| hunt.coverage.uses_containers());
        self.corpora.iter().any(|it| it.corpus.spec.has_collection_settings() || has_results(it))
            || self.triage.iter().flat_map(|triage| triage.removed_patterns().values()).any(|it| it.has_several())
    }

    fn needs_gates_format(&self) -> bool {
        self.corpora.iter().any(|it| it.corpus.verdicts.needs_gates_format())
            || self.alerts.iter().flat_map(|alerts| alerts.destinations()).any(|(_, it)| it.spec.role_arn.is_some())
    }

    fn uses_read_budgets(&self) -> bool {
        let has_plans = |corpus: &TenantCorpus| corpus.hunts.values().any(|hunt| hunt.coverage.has_read_plans());
        self.corpora.iter().any(|it| it.corpus.spec.read_budget.is_some() || has_plans(it))
            || self.feeds.iter().flat_map(|feeds| feeds.values()).any(|feed| feed.spec.plans_reads())
    }

    fn has_feed_details(&self) -> bool {
        let mut feeds = self.feeds.iter().flat_map(|feeds| feeds.values());
        feeds.any(|feed| feed.spec.has_header_or_query() || feed.report().is_some())
    }

    fn has_tally_authors(&self) -> bool {
        let mut destinations = self.alerts.iter().flat_map(|alerts| alerts.destinations());
        destinations.any(|(_, destination)| {
            crate::Lane::ALL.iter().any(|lane| !destination.tallies_in(*lane).authors.is_empty())
        })
    }

    fn uses_yara_x(&self) -> bool {
        let versions = self.rulesets.iter().flat_map(|ruleset| &ruleset.versions).map(|version| version.engine);
        let feeds = self.feeds.iter().flat_map(|feeds| feeds.values()).map(|feed| feed.spec.engine);
        versions.chain(feeds).any(|engine| engine == Engine::YaraX)
    }

    fn encode(&self) -> Vec<u8> {
        rmp_serde::to_vec_named(self).expect("a state can be encoded in memory")
    }

    /// Decodes a state. Accepts only the canonical encoding, so that a field from a newer release is never dropped
    /// silently.
    fn decode(bytes: &[u8]) -> Option<Self> {
        let mut decoder = rmp_serde::Deserializer::from_read_ref(bytes);
        decoder.set_max_depth(MAX_DEPTH);
        let contents = Self::deserialize(&mut decoder).ok()?;
        (contents.format == contents.required_format() && contents.encode() == bytes).then_some(contents)
    }

    /// Reads the required log format from the first bytes of an encoded state, without decoding the rest. The encoding
    /// is a map that starts with the one-byte `format` field.
    fn peek_format(bytes: &[u8]) -> Option<u32> {
        bytes.get(1..)?.strip_prefix(b"\xa6format")?.first().copied().map(u32::from)
    }
}
