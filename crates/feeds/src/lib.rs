//! Fetches rules from git repositories and URLs, and decides whether to apply an update.
//!
//! ```text
//!  git repository ─┐
//!                  ├──fetch──► Content ──a worker's sandbox──► artifact ──policy──► new version, or held
//!  URL ────────────┘
//! ```
//!
//! This crate neither compiles rules nor opens archives. The orchestrator delegates both tasks to a worker.

mod download;
mod error;
mod fetch;
mod git;
pub mod policy;
mod public;
mod status;
mod token;

pub use error::FetchError;
pub use fetch::{CachedDownload, Content, Fetched, Limits, Request, fetch};
pub use public::{PUBLIC_FEEDS, PublicFeed};
pub use status::{PollOutcome, PollStatus};
pub use token::{check_placement, mask_token};
