//! Decides which dataset versions to serve and prepare on a server that has an owner, such as the operator.
//!
//! The server follows the owner's desired state and ignores the announcement in object storage.

use dataset::VersionId;
use kv_admin::{Observed, Selection};

use super::model::{Goal, Local};

/// Returns the dataset versions to serve and prepare, as requested by the server's owner (such as the operator).
/// Returns an empty goal, which changes nothing, if the owner has not sent a desired state.
pub(super) fn obey(observed: &Observed, local: &Local) -> Goal {
    let Some(desired) = &observed.desired else { return Goal::default() };
    let Selection { serve, prepare, fallback } = desired.selection;
    let is_available = |version: &VersionId| local.has(*version) && local.retry_at(*version, observed).is_none();
    let needs_fallback = observed.serving.is_none() && serve.is_some_and(|serve| !is_available(&serve));
    Goal {
        serve: fallback.filter(|fallback| needs_fallback && is_available(fallback)).or(serve),
        prepare: observed.serving.or(serve).and(prepare),
        // Keep the previous version on standby only if it is older than the current one. A newer one was rolled back by
        // the owner, possibly because opening it failed.
        standby: observed.previous.filter(|previous| Some(*previous) < observed.serving),
        resumable: Some(serve.into_iter().chain(prepare).collect()),
        may_download: local.reachable || local.announcement_rejected,
    }
}
