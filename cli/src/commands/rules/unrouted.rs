//! Warns about pushed rules whose findings no alert destination would receive.

use authoring::unrouted::{Routes, Unrouted};
use client::{Cluster, text::error_chain};
use types::{Name, RulesetArtifact};

use crate::{render::one_line, report::notify};

/// Returns the warning for a pushed ruleset. A failure to check is only reported, because the push has succeeded.
pub(super) async fn check(
    cluster: &Cluster,
    name: &Name,
    corpora: &[Name],
    artifact: &RulesetArtifact,
) -> Option<Unrouted> {
    match Box::pin(Routes::read(cluster, name, corpora)).await {
        Ok(Some(routes)) => routes.unrouted(artifact),
        Ok(None) => Some(Unrouted::without_destinations()),
        Err(error) => {
            notify(format!("warning: failed to check the alert destinations: {}", one_line(&error_chain(&error))));
            None
        }
    }
}

/// Prints the warning to standard error. A tenant without destinations gets a note, and only for a new version.
pub(super) fn print(unrouted: &Unrouted, is_new_version: bool) {
    if unrouted.has_destinations {
        notify(format!("warning: {}; see `dragnet alerts list`", unrouted.message));
    } else if is_new_version {
        notify(format!("note: {}; see `dragnet alerts add --help`", unrouted.message));
    }
}
