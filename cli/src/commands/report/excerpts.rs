//! Reads the text around the best hits of an answer, for `--context`.

use std::collections::BTreeMap;

use client::{Cluster, text::error_chain};
use reports::{HitContext, ReportAnswer};

use crate::{render::one_line, report::notify};

/// Maximum number of hits whose file is read.
const MAX_HITS: usize = 20;

/// The text around hits, by the indicator's ID and the position among its places.
pub(super) type Excerpts = BTreeMap<(usize, usize), HitContext>;

/// Reads the hits by grade, and the first of each indicator before any second. A failure is only a warning.
pub(super) async fn read(cluster: &Cluster, answer: &ReportAnswer) -> Excerpts {
    let mut wanted = BTreeMap::new();
    for result in &answer.indicators {
        for (position, place) in result.places.iter().enumerate() {
            wanted.extend(place.context_request().map(|request| ((place.grade, position, result.id), request)));
        }
    }
    if wanted.len() > MAX_HITS {
        notify(format!("note: --context reads only the best {MAX_HITS} hits"));
    }
    let mut excerpts = Excerpts::new();
    for ((_, position, id), request) in wanted.into_iter().take(MAX_HITS) {
        match reports::context(cluster, &request).await {
            Ok(context) => _ = excerpts.insert((id, position), context),
            Err(error) => notify(one_line(&format!("warning: {}: {}", request.path, error_chain(&error)))),
        }
    }
    excerpts
}
