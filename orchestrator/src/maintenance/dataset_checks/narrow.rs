//! Finds the segments that new versions of a corpus's datasets cannot affect, so that they need no check.
//!
//! A worker asks the KV servers for the hashes whose values differ, and looks them up in the corpus's hash index, as for
//! the hashes that a ruleset version adds. A segment for which the index cannot rule them out is checked.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, Weak},
    time::Duration,
};

use protocol::v1::{self, OrderKind, scan_done_report::Result as Report, scan_order::Part};
use roaring::RoaringBitmap;
use scheduling::{Corpus, Coverage, State};
use service::budget;
use tokio::sync::OnceCell;
use tonic::Status;
use tracing::info;
use types::{CorpusId, FileHash, Lock as _, SegmentOrdinal, Tenant};

use super::DatasetChecks;
use crate::{
    leader::{job, on_demand::Dispatcher, orders},
    low_priority::run_blocking,
    maintenance::hash_index::{WantedHashes, segments_without},
};

/// Timeout for listing a dataset's changes. It leaves part of the caller's timeout for the hash index.
const CHANGES_TIMEOUT: Duration = Duration::from_secs(45);
/// Approximate memory of a report of 100,000 hashes: 128 bytes for each one's message, copy and key.
const REPORT_BYTES: usize = 100_000 * 128;

/// The changed hashes of a version, or `None` if its servers cannot list them. Set by the first corpus that asks.
type Listing = OnceCell<Result<Option<WantedHashes>, Status>>;

/// The state that the look-ups of all corpora share.
#[derive(Default)]
pub(super) struct Narrowing {
    /// The listings in use, of at most 0.8 MB each, so that corpora with the same dataset cause one comparison.
    listings: Mutex<BTreeMap<ListingKey, Weak<Listing>>>,
    /// Held during a look-up in a hash index, so that users' look-ups find a free slot.
    index_turn: tokio::sync::Mutex<()>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct ListingKey {
    tenant: Tenant,
    dataset: String,
    from: String,
    to: String,
}

impl Narrowing {
    fn listing(&self, tenant: &Tenant, change: &v1::VersionChange) -> Arc<Listing> {
        let v1::VersionChange { dataset, from, to } = change.clone();
        let mut listings = self.listings.locked();
        listings.retain(|_, listing| listing.strong_count() > 0);
        let entry = listings.entry(ListingKey { tenant: tenant.clone(), dataset, from, to }).or_default();
        let listing = entry.upgrade().unwrap_or_default();
        *entry = Arc::downgrade(&listing);
        listing
    }
}

/// Returns the segments of `corpus` whose values cannot differ between the versions of `changes`.
///
/// The answer stays true while the state changes. It has no segment with a running job, and a later job sees the new
/// versions, so that its result is marked in any case.
pub(super) async fn unaffected_segments(
    checks: &DatasetChecks,
    state: &State,
    corpus: CorpusId,
    changes: &[v1::VersionChange],
) -> Result<RoaringBitmap, Status> {
    let Some(stored) = state.corpus(corpus) else { return Ok(RoaringBitmap::new()) };
    if stored.hash_index.runs().is_empty() {
        return Ok(RoaringBitmap::new());
    }
    let tenant = &stored.key.tenant;
    let listings: Vec<_> = changes.iter().map(|change| checks.narrowing.listing(tenant, change)).collect();
    let mut changed = Vec::new();
    for (change, listing) in changes.iter().zip(&listings) {
        match listing.get_or_init(|| list_changes(&checks.dispatcher, tenant, change)).await {
            Ok(Some(hashes)) => changed.push(hashes),
            Ok(None) => return Ok(RoaringBitmap::new()),
            Err(status) => return Err(status.clone()),
        }
    }
    changed.retain(|hashes| !hashes.is_empty());
    if changed.is_empty() {
        return Ok(stored.live());
    }
    let _turn = checks.narrowing.index_turn.lock().await;
    Box::pin(segments_without_changes(checks, corpus, &changed)).await
}

/// Has a worker list the hashes that `change` affects. Returns `None` if the dataset's servers cannot list them.
async fn list_changes(
    dispatcher: &Dispatcher,
    tenant: &Tenant,
    change: &v1::VersionChange,
) -> Result<Option<WantedHashes>, Status> {
    let _memory = budget::process().background().charge(REPORT_BYTES).await;
    let v1::VersionChange { dataset, from, to } = change.clone();
    let order = Part::DatasetChanges(v1::DatasetChangesOrder { dataset, from, to });
    let (worker, report) =
        Box::pin(orders::run(dispatcher, tenant, OrderKind::DatasetChanges, order, CHANGES_TIMEOUT)).await?;
    let Report::DatasetChanges(report) = report else { return Err(orders::unexpected_result(&worker)) };
    if !report.unknown_reason.is_empty() {
        let reason = report.unknown_reason;
        info!(%tenant, dataset = change.dataset, reason, "changed keys are unknown; checking every segment");
        return Ok(None);
    }
    let hashes: Option<Vec<_>> = report.hashes.iter().map(|bytes| FileHash::from_slice(bytes)).collect();
    let hashes = hashes.ok_or_else(|| orders::unexpected_result(&worker))?;
    Ok(Some(run_blocking(|| WantedHashes::new(&hashes))))
}

/// Returns the segments in which the hash index rules out all `changed` hashes.
async fn segments_without_changes(
    checks: &DatasetChecks,
    id: CorpusId,
    changed: &[&WantedHashes],
) -> Result<RoaringBitmap, Status> {
    // The index's runs may have been merged while the changes were listed.
    let (_, state) = checks.storage.replica.view.clone_state();
    let Some((corpus, reference)) = state.corpus(id).zip(job::corpus_ref(&state, id)) else {
        return Ok(RoaringBitmap::new());
    };
    let mut segments = run_blocking(|| with_known_hashes(&state, id, corpus, changed));
    let DatasetChecks { storage, proposer, dispatcher, .. } = checks;
    for hashes in changed {
        segments =
            segments_without(&storage.store, proposer, dispatcher, corpus, reference.clone(), hashes, segments).await?;
    }
    Ok(segments)
}

/// Returns the idle segments for which the index has the changed kinds of hashes of every file and member that any hunt
/// has scanned.
fn with_known_hashes(state: &State, id: CorpusId, corpus: &Corpus, changed: &[&WantedHashes]) -> RoaringBitmap {
    let hunts: Vec<_> = state.coverage_of(id).map(|(_, coverage)| coverage).collect();
    let is_known = |ordinal: &u32| {
        let segment = SegmentOrdinal(*ordinal);
        let Some(record) = corpus.hash_index.segment(segment) else { return false };
        let is_known_with = |excepted: &[_]| changed.iter().all(|hashes| hashes.can_rule_out(record, excepted));
        let is_known_in = |hunt: &&Coverage| {
            let excepted: Vec<_> = hunt.excepted_of(segment).map(|(file, _)| file).collect();
            hunt.done_version(segment).is_none() || is_known_with(&excepted)
        };
        is_known_with(&[]) || hunts.iter().all(is_known_in)
    };
    corpus.stably_covered().into_iter().filter(is_known).collect()
}

#[cfg(test)]
mod tests {
    use scheduling::{Command, HashIndexCommand, IndexedSegment, Lacking, RescanScope, SegmentGrant};
    use types::{Digest, FileOrdinal, IdentityLevel, RulesetId, Timestamp};

    use super::*;
    use crate::{
        leader::hash_index::INCOMPLETE_ARCHIVES,
        testing::fixtures::{SESSION, commit, scan_segment, state_with},
    };

    #[test]
    fn index_rules_out_no_segment_that_is_uncovered_busy_or_lacks_a_hash() {
        let mut state = state_with(&[("red", 6)]);
        let corpus = CorpusId(1);
        let level = state.corpus(corpus).unwrap().spec.identity_level();
        for (segment, level) in (0..).zip([level, level, level, level, level, IdentityLevel::NONE]) {
            scan_segment(&mut state, 100 + 2 * u64::from(segment), SegmentOrdinal(segment), Some(level));
        }
        let record = |counts, lacking| IndexedSegment { pack: 1, start: 0, rows: 1, counts, lacking };
        let gaps = vec![v1::CoverageGap::new(v1::CoverageGapKind::NotHashed, "things", 1)];
        let gaps = v1::AnswerCoverage { gaps, skipped: None };
        let not_hashed = crate::maintenance::hash_index::counts::encode(&v1::HashCoverage::default(), &gaps);
        // Segment 4 is not covered, and the identities of segment 5 are incomplete.
        let records = [
            (0, record(Vec::new(), Lacking::Nothing)),
            (1, record(Vec::new(), Lacking::Nothing)),
            (2, record(not_hashed, Lacking::Files(vec![FileOrdinal(0)]))),
            (3, record(vec![(INCOMPLETE_ARCHIVES, 1)], Lacking::Nothing)),
            (5, record(Vec::new(), Lacking::Nothing)),
        ];
        let records = records.map(|(segment, record)| (SegmentOrdinal(segment), record));
        let segments = records.iter().map(|(segment, _)| *segment).collect();
        let begin = HashIndexCommand::BeginBuild { id: 1, segments };
        commit(&mut state, 200, Command::HashIndex { corpus, command: begin });
        let finish = HashIndexCommand::FinishBuild { id: 1, buckets: 1, segments: records.into() };
        commit(&mut state, 201, Command::HashIndex { corpus, command: finish });

        let changed = WantedHashes::new(&[FileHash::from_slice(Digest::of(b"changed").as_bytes()).unwrap()]);
        let candidates = |state: &State| {
            Vec::from_iter(with_known_hashes(state, corpus, state.corpus(corpus).unwrap(), &[&changed]))
        };
        assert_eq!(candidates(&state), [0, 1]);

        let rulesets = vec![RulesetId(1)];
        let scope = RescanScope::Everything { before: Timestamp(u64::MAX) };
        commit(&mut state, 202, Command::Rescan { hunts: vec![(corpus, rulesets[0])], scope });
        let grant = SegmentGrant { session: SESSION, corpus, segment: SegmentOrdinal(1), rulesets };
        commit(&mut state, 203, Command::GrantSegments { grants: vec![grant] });
        let after_grant = candidates(&state);
        assert!(after_grant.contains(&0) && !after_grant.contains(&1), "{after_grant:?}");
    }

    #[test]
    fn corpora_share_a_listing_only_for_the_same_change_and_while_it_is_in_use() {
        let narrowing = Narrowing::default();
        let listing = |tenant: &str, from: &str, to: &str| {
            let change = v1::VersionChange { dataset: "bad".to_owned(), from: from.to_owned(), to: to.to_owned() };
            narrowing.listing(&tenant.parse().unwrap(), &change)
        };
        let first = listing("red", "1", "2");
        first.set(Ok(None)).unwrap();
        let others = [listing("red", "1", "2"), listing("blue", "1", "2"), listing("red", "0", "2")];
        assert_eq!(others.map(|other| other.initialized()), [true, false, false]);
        drop(first);
        assert!(!listing("red", "1", "2").initialized());
        assert_eq!(narrowing.listings.locked().len(), 1);
    }
}
