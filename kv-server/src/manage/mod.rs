//! The version lifecycle on a server: download, verify, open, switch, retain for rollback, and delete.
//!
//! ```text
//! object storage ──announcement, files──► reconciler ──► data-dir      one per dataset
//!                                           │ decide (pure)
//!                                           ▼ open · switch · close · report
//! admins ── switch · rollback ───────────► open versions ───► catalog ──► event loops
//! or an owner ── desired state ──────────►
//! ```
//!
//! Each dataset has a reconcile loop, which controls its [`OpenVersions`]. The same loop runs in the server's process
//! or in the `kv-server manage` sidecar, which reaches the server over HTTP. No failure interrupts the version being
//! served.
//!
//! Reads and key routing are in [`crate::catalog`]. Announcements are defined in [`dataset`].

mod args;
mod datasets;
pub mod decide;
mod desired_file;
mod disk;
mod download;
mod error;
mod job;
mod metrics;
mod open_versions;
mod persisted;
mod reconciler;
mod retry;
mod run;
mod server;
mod sidecar_client;
mod storage;
mod throttle;
mod verify;

pub use args::{Switch, VersionArgs};
pub use datasets::Datasets;
pub use desired_file::{DesiredFileReader, OwnerConfig};
pub use disk::{Error as DiskError, Lock};
pub use error::Error;
pub use metrics::register;
pub use open_versions::{Instruction, OpenVersions, VersionError, WarmUp};
pub use reconciler::Config;
pub use retry::BackoffPolicy;
pub use run::{Manager, run, start_without_manager};
