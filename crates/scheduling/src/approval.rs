//! Approvals: the locations in which a tenant's analysts may add corpora.
//!
//! An analyst's corpus is *suspended* while it is outside all approved locations. A suspended corpus is neither listed
//! nor scanned.

use serde::{Deserialize, Serialize};
use types::{CorpusId, CorpusKey, CorpusSpec, Tenant, Timestamp};

/// The log format that introduced [`ApprovalCommand`].
pub const APPROVALS_FORMAT: u32 = 6;

/// The listing error shown for a suspended corpus. This text and [`RESUMED`] are stored in the replicated state, so
/// they must not change.
pub(crate) const SUSPENDED: &str =
    "suspended because its location is no longer approved; a curator can approve it with `dragnet approval add`";
/// The listing error shown if a corpus is outside its tenant's allowed URL prefixes.
pub(crate) const OUTSIDE_PREFIXES: &str = "suspended because its location is outside the tenant's allowed prefixes; an \
                                           administrator can change them with `dragnet tenant restrict`";
/// The listing error of a resumed corpus. This error keeps the corpus's hunts from counting as caught up until the
/// corpus is listed again.
pub(crate) const RESUMED: &str = "approved again, and not listed since";

/// A command that changes approvals or depends on them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::large_enum_variant, reason = "it is part of `Command`, which holds a `CorpusSpec` anyway")]
pub enum ApprovalCommand {
    /// Adds or updates a corpus. When a curator adds a new corpus, its location becomes approved for as long as the
    /// corpus exists.
    PutCorpus { key: CorpusKey, spec: CorpusSpec, by: Author },
    /// Deletes a corpus, provided that an analyst added it.
    DeleteAnalystCorpus { key: CorpusKey },
    /// Approves a location until the approval is revoked.
    Approve { tenant: Tenant, url: String, by: String },
    /// Removes every approval of exactly this location.
    Revoke { tenant: Tenant, url: String },
    /// Records who added each corpus. Applies only to corpora added by [`crate::Command::PutCorpus`], and skips the
    /// others.
    Adopt { corpora: Vec<(CorpusId, Author)> },
}

/// The kind of caller that adds a corpus.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Author {
    /// A caller that may approve locations.
    Curator {
        name: String,
    },
    Analyst,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ApprovalKey {
    pub tenant: Tenant,
    /// The location, normalized.
    pub url: String,
    /// The corpus that this approval is tied to, or `None` for a standalone approval. When a curator adds a corpus, its
    /// location is approved until the corpus is deleted.
    pub corpus: Option<CorpusId>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Approval {
    /// The caller's name, as it appears in the audit log.
    pub by: String,
    pub at: Timestamp,
}

/// The permission that workers have to read a corpus's files. It may be limited to one location.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Clearance {
    /// A curator added the corpus, so it needs no approval.
    Curated,
    /// An analyst added the corpus. Workers may read files only under the approved location `url`.
    Within { url: String },
    /// An analyst added the corpus, and the corpus is outside all approved locations.
    Suspended,
}
