//! Lists the first levels of a location, so that a user can try host patterns before adding a corpus.

use std::{path::PathBuf, time::Duration};

use protocol::v1::{self, scan_done_report::Result as Outcome};
use telemetry::chain;
use tokio::time::timeout;

use crate::job::{Corpus, Runner};

const LEVELS: usize = 3;
const MAX_KEYS: usize = 2_000;
const TIME_LIMIT: Duration = Duration::from_secs(5);

/// Lists the order's location. One that cannot be read is reported as missing, because a retry would not help.
pub(super) async fn execute(
    runner: &Runner,
    mut excluded_dirs: Vec<PathBuf>,
    order: v1::PreviewOrder,
) -> Result<Outcome, String> {
    let v1::PreviewOrder { storage_url, storage_marker: _, corpus } = order;
    let corpus = Corpus::from_wire(corpus.unwrap_or_default()).map_err(|error| chain(&error))?;
    excluded_dirs.extend(runner.inputs.store().local_root());
    let mut keys: Vec<Vec<u8>> = Vec::new();
    let list = Box::pin(async {
        let origin = runner.buckets.open_corpus(&corpus).await?.exclude(excluded_dirs, &storage_url);
        origin.list_levels(LEVELS, MAX_KEYS, &mut keys).await
    });
    let failure = match timeout(TIME_LIMIT, list).await {
        Ok(listed) => listed.err().map(|error| chain(&error)),
        Err(_) => Some(format!("the location did not respond within {TIME_LIMIT:?}")),
    };
    let has_deeper_levels = keys.iter().any(|key| key.split(|byte| *byte == b'/').count() > LEVELS);
    let is_truncated = failure.is_some() || keys.len() == MAX_KEYS || has_deeper_levels;
    Ok(match failure.filter(|_| keys.is_empty()) {
        Some(reason) => Outcome::Missing(reason),
        None => Outcome::Previewed(v1::PreviewHostsResponse { keys, is_truncated }),
    })
}
