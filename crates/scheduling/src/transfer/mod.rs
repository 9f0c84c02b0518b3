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
use types::{Digest, FindingPolicy, Name, Tenant, Timestamp};

use crate::{
    Alerts, Approval, Clearance, Corpus, Coverage, HeldReview, HuntView, Pin, Ruleset, Share, State, Triage,
    feed::Feeds, lifecycle::Chains, token::Tokens,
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
    /// The tenant's deleted corpora whose results are kept, sorted by name and URL. Added in log format 16.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) deleted: Vec<Arc<crate::DeletedCorpus>>,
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
        contents.corpora.iter_mut().for_each(TenantCorpus::count_all_missing);
        for deleted in &mut contents.deleted {
            Arc::make_mut(deleted).stored.count_all_missing();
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
    /// Rebuilds the counts of missing files, which are not serialized.
    pub(crate) fn count_all_missing(&mut self) {
        for hunt in self.hunts.values_mut() {
            Arc::make_mut(&mut hunt.coverage).count_all_missing(&self.corpus);
        }
    }
}

impl Contents {
    /// Returns the live corpora, and then the deleted ones.
    pub(crate) fn all_corpora(&self) -> impl Iterator<Item = &TenantCorpus> {
        self.corpora.iter().chain(self.deleted.iter().map(|deleted| &deleted.stored))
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
