//! The wire: `.proto` files, the code made from them, conversion to and from `types`, and the client
//! that finds and follows the leader.
//!
//! Rules of the wire: packages are versioned, fields are never renumbered, unknown fields are ignored,
//! and a missing message field is an error that names it.

pub mod client;
mod codec;
mod convert;
pub mod dialer;

pub use convert::{ConvertError, names};

/// Metadata key under which a node that does not lead names the leader's address.
pub const LEADER_METADATA: &str = "dragnet-leader";

/// Metadata key of a status by which a leader says that it leads, and that something it needs fails.
pub const FAILING_METADATA: &str = "dragnet-failing";

/// The value under [`FAILING_METADATA`] if the failure lasts until somebody mends it. Callers that do not know it go on trying.
pub const FAILING_UNTIL_MENDED: &str = "until-mended";

/// Metadata key under which a caller that reaches many clusters says whom it means: how the address ends that a member of that one
/// advertises. Names and addresses may lead elsewhere by the time of the call, and whoever answers there is to do nothing.
pub const ADDRESSEE_METADATA: &str = "dragnet-addressee";

/// Metadata key of a status by which a member that wants a certificate says of which domain its cluster is.
pub const DOMAIN_METADATA: &str = "dragnet-domain";

/// Metadata keys under which a node that has an identity already names it, when it is told to take another.
pub const CLUSTER_ID_METADATA: &str = "dragnet-cluster-id";
pub const NODE_ID_METADATA: &str = "dragnet-node-id";

/// Largest message either side accepts, in bytes: a ruleset's sources at their limit, with room for its units.
pub const MAX_MESSAGE_BYTES: usize = 64 << 20;

/// The most that a piece of a job may take, and the answers about it. The leader holds one of them for each borrower.
pub const MAX_PIECE_BYTES: usize = 4 << 20;

/// Generated from `proto/dragnet/v1`.
pub mod v1 {
    #![allow(clippy::all, clippy::cast_possible_truncation, unreachable_pub, clippy::allow_attributes)]
    tonic::include_proto!("dragnet.v1");
}
