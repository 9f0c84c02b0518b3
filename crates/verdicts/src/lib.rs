//! Derives the verdicts of files from the results of a corpus's gating rulesets, on the leader.
//!
//! [`scheduling::Gate`] has the rules, and this crate reads the objects that they need. A [`Tracker`] finds the
//! verdicts that have changed, and [`Queries`] answers for single files. The `alerts` crate delivers the changes.

mod evaluation;
mod files;
mod key_cache;
mod query;
mod rule_sources;
mod tracker;

use std::time::Duration;

pub use evaluation::{files_with_failed_rules, recorded_causes};
pub use files::{FileVersion, SegmentFiles};
pub use objects::ReadError;
pub use query::{Answer, Place, Queries, Wanted};
pub use rule_sources::has_enabled_rules;
use service::task::blocking;
pub use tracker::Tracker;

const READ_TIMEOUT: Duration = Duration::from_secs(20);
