//! Requests and responses for the audit log.

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::{Time, UserRole};

#[derive(Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct AuditQuery {
    /// Return only the records of the user with this name.
    pub(crate) user: Option<String>,
    /// Return only the records of this call, such as `Scan/PutCorpus`.
    pub(crate) call: Option<String>,
    /// Text that the caller, call, object, change or reason must contain. ASCII case is ignored.
    pub(crate) q: Option<String>,
    /// Return only refused calls if true, and only successful calls if false.
    pub(crate) refused: Option<bool>,
    /// The `next_cursor` of the previous page.
    pub(crate) cursor: Option<String>,
    /// The maximum number of items. Default: 100.
    #[param(minimum = 1, maximum = 1000)]
    pub(crate) limit: Option<u32>,
}

/// A change, a read of findings or files, a refused call, or a gap in the log.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct AuditRecord {
    /// Identifies the record within the tenant's log.
    pub(crate) id: String,
    /// The record's index in the Raft log. Several records may have the same index.
    pub(crate) index: u64,
    pub(crate) time: Time,
    /// The user's name. If `caller` contains no user name, this is the full value of `caller`.
    pub(crate) user: String,
    /// The caller's role. Null unless the caller is a user with a role.
    #[schema(required)]
    pub(crate) role: Option<UserRole>,
    /// The caller's full identity, and the programs that forwarded the call.
    pub(crate) caller: String,
    /// The gRPC call, such as `Scan/PutCorpus`, or `Audit/Gap`.
    pub(crate) call: String,
    /// The affected corpus, ruleset or file, or the description of a gap. It may be empty.
    pub(crate) object: String,
    /// The SHA-256 of the pushed sources or of the file.
    #[schema(required)]
    pub(crate) digest: Option<String>,
    /// A description of the change. Its wording may change between releases.
    #[schema(required)]
    pub(crate) change: Option<String>,
    /// The reason why the call was refused, or null if it succeeded.
    #[schema(required)]
    pub(crate) refused: Option<String>,
    /// The number of denied calls that the record summarizes, or 0 for a single call.
    pub(crate) folded: u64,
    /// Whether the record reports that other records are missing. Filters never hide a gap.
    pub(crate) gap: bool,
}
