//! Remembers the matches of recent tests, so that analysts may read the bytes around them as they may for findings.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Mutex,
    time::Duration,
};

use protocol::v1;
use tokio::time::Instant;
use types::{Digest, Lock as _, Tenant};

const LIFETIME: Duration = Duration::from_secs(60 * 60);
/// Maximum number of matches per tenant, which take 3 MB. One test lists at most 27,000, and usually under 1,000.
const MAX_WINDOWS: usize = 30_000;

/// The matches that this leader has reported in the last hour, oldest first.
#[derive(Default)]
pub(crate) struct TestMatches(Mutex<BTreeMap<Tenant, VecDeque<Window>>>);

/// The bytes around one match.
struct Window {
    /// The hash of the file or member that matched.
    content: Digest,
    range: v1::ByteRange,
    expires_at: Instant,
}

impl TestMatches {
    pub(crate) fn record<'a>(&self, tenant: &Tenant, matches: impl Iterator<Item = &'a v1::SampleMatch>) {
        let now = Instant::now();
        let mut tenants = self.0.locked();
        let windows = tenants.entry(tenant.clone()).or_default();
        for found in matches {
            let sha256 = if found.member.is_empty() { &found.sha256 } else { &found.member_sha256 };
            let Ok(content) = Digest::try_from(sha256.as_slice()) else { continue };
            for pattern in &found.patterns {
                let range = v1::ByteRange::around_match(pattern.offset, pattern.length);
                windows.push_back(Window { content, range, expires_at: now + LIFETIME });
            }
        }
        windows.drain(..windows.len().saturating_sub(MAX_WINDOWS));
        tenants.retain(|_, windows| windows.back().is_some_and(|newest| newest.expires_at > now));
    }

    /// Removes the `ranges` that are around a recent match in the file or member with the hash `content`.
    pub(crate) fn remove_matched(&self, tenant: &Tenant, content: Digest, ranges: &mut Vec<v1::ByteRange>) {
        let now = Instant::now();
        for window in self.0.locked().get(tenant).into_iter().flatten() {
            if window.content == content && window.expires_at > now {
                ranges.retain(|range| !window.range.contains(range));
            }
        }
    }
}
