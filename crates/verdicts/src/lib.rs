//! Derives the verdicts of files from the results of a corpus's gating rulesets, on the leader.
//!
//! [`scheduling::Gate`] has the rules, and this crate reads the objects that they need. A [`Tracker`] finds the
//! verdicts that have changed, and [`Queries`] answers for single files. The `alerts` crate delivers the changes.
//! [`Queries::explain`] applies the same code to all hunts of any corpus.

mod assessment;
mod download;
mod evaluation;
mod explanation;
mod files;
mod footprint;
mod hunt_outcome;
mod kept;
mod key_cache;
mod place_findings;
mod places;
mod query;
mod rule_sources;
mod shared_reads;
mod summaries;
#[cfg(test)]
mod tests;
mod tracker;

use std::time::Duration;

pub use download::files_with_failed_rules;
pub use evaluation::recorded_causes;
pub use files::{FileVersion, SegmentFiles};
pub use hunt_outcome::{Delay, HuntOutcome};
pub use kept::KeptObjects;
pub use key_cache::{KeyStorage, SegmentKeys};
pub use objects::ReadError;
pub use place_findings::{PlaceFinding, PlaceFindings, WantedPlace};
pub use places::PlaceResult;
pub use query::{Answer, Place, Queries, Wanted};
pub use rule_sources::has_enabled_rules;
pub use tracker::Tracker;

const READ_TIMEOUT: Duration = Duration::from_secs(20);

/// Runs work that needs little memory on the pool that decodes objects. A panic in `work` also ends the caller.
async fn on_pool<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    objects::pool::run(0, work).await.expect("work on the replicated state does not panic")
}
