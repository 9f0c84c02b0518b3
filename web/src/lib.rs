//! `dragnet web`, which serves the HTTP API and the web UI.
//!
//! ```text
//! request ──► http: limits, Host, Origin ──► login: the user ──► Scope: the tenant ──► api ──► clusters ──► gRPC
//!                      └──► ui: the embedded bundle
//! ```
//!
//! The server authenticates users and makes every call on their behalf. The cluster enforces roles and tenants, and
//! writes the audit log.

mod api;
mod clusters;
pub mod config;
mod error;
mod extract;
mod http;
mod login;
pub mod login_command;
mod memory;
mod metrics;
pub mod program;
mod refusals;
mod scope;
mod state;
mod state_dir;
mod ui;

use api::common::{Page, Time, UserRole};
use error::{ApiError, ErrorCode};
use extract::{Json, LimitedBody, Path, Query, json_limit};
pub use login::KeyError;
use scope::Scope;
use state::AppState;
pub use state_dir::StateDir;
