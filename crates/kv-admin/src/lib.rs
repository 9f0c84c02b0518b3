//! Request, status and error types of the key-value server's admin API, shared by the server, the operator and the CLI.
//!
//! | Route | Request | Response |
//! |---|---|---|
//! | `GET /datasets` | | [`DatasetList`] |
//! | `GET /datasets/{name}` | | [`Status`] |
//! | `PUT /datasets/{name}/desired` | [`Desired`] | [`Status`] |
//! | `POST /datasets/{name}/switch` | [`SwitchRequest`] | [`Status`] |
//! | `POST /datasets/{name}/rollback` | | [`Status`] |
//!
//! A failed request returns an [`ErrorResponse`]. Responses of older and newer servers can be parsed too: missing
//! fields have defaults, and unknown fields are ignored. This crate performs no I/O.

mod desired;
mod error;
mod report;
mod status;
mod version;

pub use desired::{Assignment, DESIRED_FILE_ENV, Desired, DesiredFile, SERVER_NAME_ENV, Selection, SwitchRequest};
pub use error::{ErrorCode, ErrorResponse, Kind, LastError};
pub use report::{Announcement, Counters, KeyLoss, Progress, Report, State};
pub use status::{DatasetList, ManualOverride, Observed, Status};
pub use version::{DigestPrefix, VersionId, VersionIdError};

/// Milliseconds since the Unix epoch.
pub type Millis = u64;
