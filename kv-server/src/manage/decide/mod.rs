//! Decides which version to serve and the next step towards it, as pure functions.
//!
//! ```text
//!  standalone: announcement, manual switches ─► follow ─┐
//!                                                       ├─► goal ─► next_step ─► download · verify · open · switch
//!  owned:      the owner's desired state ─────► obey ───┘                        cancel · close · remove · discard · idle
//! ```
//!
//! A server's goal has exactly one source, which is fixed at startup. `next_step` works the same way for both.
//!
//! This module uses no clocks, disks or sockets. The caller observes the state again after each step, so a step may
//! safely be lost or repeated.

mod follow;
mod model;
mod obey;
mod steps;
#[cfg(test)]
mod tests;

use dataset::VersionId;

pub use follow::{is_bad, target};
pub use kv_admin::{ManualOverride, Millis, Observed};
pub use model::{Announced, Failure, IdleReason, Local, Policy, Step, SwitchMode};

/// Returns the version manager's next step for one dataset.
///
/// `announced` is the last known announcement, possibly from before a restart. It is `None` if the server has never
/// read an announcement. Without failures, repeatedly applying the steps ends in [`Step::Idle`]. Runs in O(n log n) in
/// the number of local versions.
pub fn decide(observed: &Observed, announced: Option<&Announced>, local: &Local, policy: Policy) -> Step {
    let goal = match observed.owned {
        true => obey::obey(observed, local),
        false => follow::follow(observed, announced, local, policy.switch),
    };
    steps::next_step(&goal, observed, local, policy.keep)
}

/// Returns the dataset version that the server should switch to next. Returns `None` if that version is not open yet or
/// is already being served.
pub fn ready(observed: &Observed, announced: Option<&Announced>) -> Option<VersionId> {
    let next = match observed.owned {
        true => observed.desired.as_ref()?.selection.prepare?,
        false => target(observed, announced)?,
    };
    (observed.serving != Some(next) && observed.opened.contains(&next)).then_some(next)
}
