//! Prints why the values of a search that found nothing cannot match.

use client::{
    Cluster,
    hints::{Term, explain},
};

use crate::{render::one_line, report::notify};

/// Prints a note to standard error for each of `terms` that cannot match. Call it only for an empty result.
pub(super) async fn print(cluster: &Cluster, terms: &[Term]) {
    for hint in explain(cluster, cluster, terms).await {
        notify(format!("note: {}", one_line(&hint.message)));
    }
}
