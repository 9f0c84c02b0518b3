//! Waits for the scans that were running when a ruleset was retired.
//!
//! The leader grants no further scans for a retired ruleset, but accepts the results of those that run. It does not
//! report which rulesets a scan runs, so every scan of a corpus in which the ruleset has pending files counts.

use std::{collections::BTreeMap, time::Duration};

use client::{
    Cluster, Result,
    names::{has_name, key_name},
};
use protocol::v1;
use tokio::time::{Instant, sleep};
use types::Name;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Waits up to `time_limit` for the scans that are running now. Returns whether any may still add findings.
pub(super) async fn wait(cluster: &Cluster, ruleset: &Name, time_limit: Duration) -> Result<bool> {
    let deadline = Instant::now() + time_limit;
    let mut candidates = segments_of_unfinished_hunts(cluster, ruleset).await?;
    loop {
        // A segment that was idle once is dropped, because any later scan of it belongs to other rulesets.
        for (corpus, segments) in &mut candidates {
            *segments = cluster.segments_being_read(corpus, std::mem::take(segments)).await?;
        }
        candidates.retain(|_, segments| !segments.is_empty());
        if candidates.is_empty() || Instant::now() >= deadline {
            return Ok(!candidates.is_empty());
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Returns the ordinals of all segments of each corpus in which a retired hunt of the ruleset has pending files.
async fn segments_of_unfinished_hunts(cluster: &Cluster, ruleset: &Name) -> Result<BTreeMap<String, Vec<u32>>> {
    let mut hunts = cluster.hunts(false).await?;
    hunts.retain(|hunt| {
        has_name(hunt.ruleset.as_ref(), ruleset.as_str())
            && hunt.state() == v1::HuntState::Retired
            && hunt.pending_files > 0
    });
    let mut segments = BTreeMap::new();
    if hunts.is_empty() {
        return Ok(segments);
    }
    for corpus in cluster.corpora().await? {
        if hunts.iter().any(|hunt| hunt.corpus == corpus.key) {
            let end = corpus.segments.saturating_add(corpus.dropped_segments);
            segments.insert(key_name(corpus.key.as_ref()).to_owned(), (0..end).collect());
        }
    }
    Ok(segments)
}
