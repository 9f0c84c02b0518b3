//! Decides which calls reach a gRPC service. The orchestrator and the router share it, so both enforce the same rules.
//!
//! ```text
//! TCP ──► Authenticator ──► Connection { Caller } ──► authorize (user, role, memory) ──► service ──► admit (tenant)
//! ```
//!
//! A connection from a rejected caller stays open, so that its calls can fail with a helpful error.

mod authenticator;
mod authorization;
mod batch;
mod bounds;
mod caller;
mod connection;
mod forwarding;
mod limits;
mod reservation;
mod roster;
mod tenant;

pub use authenticator::{Authenticator, server};
pub use authorization::{authorize, authorize_with};
pub use batch::{MAX_BATCH_WRITES, admit_write, batch_error, check_batch_size, write_call};
pub use caller::{Caller, caller};
pub use connection::{Connection, RequestContext};
pub use forwarding::{ForwardedCaller, audited_identity};
pub use limits::Handling;
pub use reservation::{busy, reserve};
pub use roster::{Roster, removed_status};
pub use tenant::{TenantScoped, admit};
