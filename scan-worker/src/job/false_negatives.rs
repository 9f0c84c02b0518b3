//! Shares prefilter false negatives ("wrong proofs") across the cluster.
//!
//! A false negative occurs when the prefilter skips a rule unit that would have matched. To protect future scans, the
//! worker that detects one lists the unit in a shared storage object. Every job loads that list first, through
//! a [`Cache`], and runs the listed units on every file.
//!
//! To correct past scans, every ruleset that contains the unit is rescanned. The worker requests this for the rulesets
//! in its own job, and the leader cancels their running scans so that their hunts do not wrongly appear caught up. The
//! remaining rulesets follow a few seconds later, when the leader reads the list.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
    time::Duration,
};

use protocol::{
    client::{self, LeaderClient},
    v1,
};
use serde::{Deserialize, Serialize};
use store::{CasResult, Store, keys};
use tokio::{sync::OnceCell, time::Instant};
use tonic::Code;
use tracing::{error, info, warn};
use types::{Digest, Lock as _, RulesetKey};

use crate::pool::AnalyzedRules;

/// Maximum compare-and-swap attempts. Other workers write the same object, but rarely.
const MAX_ATTEMPTS: u32 = 20;
const RESCAN_TIMEOUT: Duration = Duration::from_secs(30);
/// Value of `answered_before_ms` that rescans all results, regardless of age.
const RESCAN_ALL: u64 = 0;
/// Time for which jobs share one read of the list.
const CACHE_TTL: Duration = Duration::from_secs(10);

/// The listed units, by digest.
pub(super) type KnownUnits = BTreeMap<Digest, FalseNegative>;

/// The stored set of rule units for which the prefilter has missed a match. Workers bypass the prefilter and run these
/// units on every file.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FalseNegatives {
    /// Format version. Currently 1.
    pub format: u32,
    pub units: BTreeMap<Digest, FalseNegative>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FalseNegative {
    /// The time when the false negative was detected, in milliseconds since the Unix epoch. Scans before this time may
    /// have missed matches of the unit.
    pub found_at_ms: u64,
    /// The rulesets that contain this unit and were rescanned after the false negative was found. Each is named
    /// `TENANT/NAME`.
    #[serde(rename = "hunted_again")]
    pub rescanned: BTreeSet<String>,
}

impl Default for FalseNegatives {
    fn default() -> Self {
        Self { format: Self::FORMAT, units: BTreeMap::new() }
    }
}

impl FalseNegatives {
    pub const FORMAT: u32 = 1;
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("failed to read or write proofs/wrong.json")]
    Store(#[from] store::Error),
    #[error("proofs/wrong.json has unsupported format {0}; upgrade this worker")]
    Format(u32),
    #[error("failed to update proofs/wrong.json: too many concurrent writes")]
    Contention,
    #[error("failed to request a rescan with ruleset {ruleset} after a prefilter false negative")]
    Leader { ruleset: RulesetKey, source: client::Error },
}

/// Loads the cluster's known prefilter false negatives, and adds any that this worker detected. Then requests rescans
/// of the affected rulesets.
///
/// Costs one storage request if there has never been a false negative.
pub async fn sync(
    store: &Store,
    leader: &LeaderClient,
    parts: &[(&RulesetKey, Arc<AnalyzedRules>)],
) -> Result<(), Error> {
    let detected_locally: BTreeSet<Digest> = parts.iter().flat_map(|(_, part)| part.units.false_negatives()).collect();
    let found_at_ms = crate::leader::cluster_time().0;
    let stored = update(store, |units| {
        for unit in &detected_locally {
            units.entry(*unit).or_insert_with(|| FalseNegative { found_at_ms, rescanned: BTreeSet::new() });
        }
    });
    let stored = stored.await?;
    if stored.is_empty() {
        return Ok(());
    }
    for (ruleset, units) in disable_prefilter(&stored, parts) {
        let Some(last_found_ms) = units.iter().map(|unit| stored[unit].found_at_ms).max() else { continue };
        // The worker that first reports a false negative rescans all results instead of using a cutoff time. If its
        // clock were behind, the cutoff would miss the affected results.
        let is_first =
            units.iter().any(|unit| detected_locally.contains(unit) && stored[unit].found_at_ms == found_at_ms);
        let answered_before_ms = if is_first { RESCAN_ALL } else { last_found_ms };
        let Some(segments) = request_rescan(leader, ruleset, answered_before_ms).await? else { continue };
        warn!(%ruleset, segments, "rescanning after a prefilter false negative");
        let mark_rescanned = |stored: &mut BTreeMap<Digest, FalseNegative>| {
            let entries = stored.iter_mut().filter(|(unit, _)| units.contains(unit));
            entries.for_each(|(_, record)| record.rescanned.extend([ruleset.to_string()]));
        };
        update(store, mark_rescanned).await?;
    }
    Ok(())
}

/// Disables the prefilter for the `known` units. Returns whether [`sync`] would do nothing else, because this worker
/// has detected no other unit and no rescan is due.
pub(super) fn apply(known: &KnownUnits, parts: &[(&RulesetKey, Arc<AnalyzedRules>)]) -> bool {
    let mut detected = parts.iter().flat_map(|(_, part)| part.units.false_negatives());
    detected.all(|unit| known.contains_key(&unit))
        && (known.is_empty() || disable_prefilter(known, parts).values().all(BTreeSet::is_empty))
}

/// Disables the prefilter for the `known` units. Returns those for which each ruleset has yet to be rescanned.
fn disable_prefilter<'k>(
    known: &KnownUnits,
    parts: &[(&'k RulesetKey, Arc<AnalyzedRules>)],
) -> BTreeMap<&'k RulesetKey, BTreeSet<Digest>> {
    let all: BTreeSet<Digest> = known.keys().copied().collect();
    let mut pending: BTreeMap<&RulesetKey, BTreeSet<Digest>> = BTreeMap::new();
    for (ruleset, part) in parts {
        part.units.disable_prefilter(&all);
        let is_pending = |unit: &Digest| known.get(unit).is_some_and(|it| !it.rescanned.contains(&ruleset.to_string()));
        // Reused units do not run in this job, but their earlier results may lack findings too.
        let units = part.units.false_negatives().into_iter().chain(part.reused_units.iter().copied());
        pending.entry(*ruleset).or_default().extend(units.filter(is_pending));
    }
    pending
}

/// Lets jobs share a read of the list, whose single key would otherwise limit the cluster's rate of jobs.
///
/// Only jobs with the same [`v1::ScanJob::results_epoch`] share a read. A job that misses a new entry therefore has an
/// epoch from before that entry was stored, and the rescan that follows the entry discards its results.
#[derive(Debug, Default)]
pub struct Cache(Mutex<BTreeMap<Vec<u8>, Arc<SharedRead>>>);

#[derive(Debug)]
struct SharedRead {
    expires_at: Instant,
    units: OnceCell<Arc<KnownUnits>>,
}

impl Cache {
    /// Returns the list, or `None` if it cannot be read. Always reads it if `epoch` is empty.
    pub(super) async fn load(&self, store: &Store, epoch: &[u8]) -> Option<Arc<KnownUnits>> {
        let read = || async { update(store, |_| {}).await.map(Arc::new) };
        if epoch.is_empty() {
            return read().await.ok();
        }
        let shared = self.entry(epoch);
        shared.units.get_or_try_init(read).await.ok().cloned()
    }

    /// Forgets all reads. Call this after changing the list.
    pub(super) fn clear(&self) {
        self.0.locked().clear();
    }

    fn entry(&self, epoch: &[u8]) -> Arc<SharedRead> {
        let (mut reads, now) = (self.0.locked(), Instant::now());
        reads.retain(|_, read| now < read.expires_at);
        let new = || Arc::new(SharedRead { expires_at: now + CACHE_TTL, units: OnceCell::new() });
        Arc::clone(reads.entry(epoch.to_vec()).or_insert_with(new))
    }
}

/// Applies `change` to the stored object and returns the result. Skips the write if nothing changed.
async fn update(
    store: &Store,
    change: impl Fn(&mut BTreeMap<Digest, FalseNegative>),
) -> Result<BTreeMap<Digest, FalseNegative>, Error> {
    for _ in 0..MAX_ATTEMPTS {
        let found = store.get_versioned(keys::PREFILTER_MISSES).await?;
        let (bytes, version) = found.map_or((None, None), |(bytes, version)| (Some(bytes), Some(version)));
        let before = match bytes.map(|bytes| serde_json::from_slice::<FalseNegatives>(&bytes)) {
            None => FalseNegatives::default(),
            Some(Ok(object)) if object.format == FalseNegatives::FORMAT => object,
            Some(Ok(object)) => return Err(Error::Format(object.format)),
            Some(Err(error)) => {
                error!(%error, key = keys::PREFILTER_MISSES, "list of prefilter false negatives is corrupt; resetting it");
                FalseNegatives::default()
            }
        };
        let mut after = before.clone();
        change(&mut after.units);
        if after == before {
            return Ok(after.units);
        }
        let bytes = serde_json::to_vec(&after).expect("a map with digest keys serializes to JSON");
        if store.compare_and_swap(keys::PREFILTER_MISSES, version.as_ref(), bytes.into()).await? == CasResult::Done {
            return Ok(after.units);
        }
    }
    Err(Error::Contention)
}

/// Requests a rescan and returns the number of requeued segments.
///
/// Returns `None` if a rescan is not possible now, for example because the ruleset was retired. The caller need not
/// retry, because the leader starts the rescan once it becomes possible.
async fn request_rescan(
    leader: &LeaderClient,
    ruleset: &RulesetKey,
    answered_before_ms: u64,
) -> Result<Option<u64>, Error> {
    let request =
        v1::HuntAgainRequest { ruleset: Some(ruleset.into()), answered_before_ms, ..v1::HuntAgainRequest::default() };
    match leader.send(RESCAN_TIMEOUT, request).await {
        Ok(response) => Ok(Some(response.into_inner().segments)),
        Err(client::Error::Rejected(status)) if matches!(status.code(), Code::FailedPrecondition | Code::NotFound) => {
            info!(%ruleset, reason = status.message(), "rescan after a prefilter false negative is deferred");
            Ok(None)
        }
        Err(source) => Err(Error::Leader { ruleset: ruleset.clone(), source }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn list_is_read_once_per_epoch() {
        let bucket = testbucket::Bucket::in_memory();
        let (store, cache) = (bucket.store(), Cache::default());
        let listed = async |epoch: &[u8]| cache.load(&store, epoch).await.unwrap().len();
        assert_eq!([listed(b"first").await, listed(b"").await], [0, 0]);
        let unit = FalseNegative { found_at_ms: 7, rescanned: BTreeSet::new() };
        update(&store, |units| _ = units.insert(Digest::of(b"unit"), unit.clone())).await.unwrap();
        assert_eq!([listed(b"first").await, listed(b"rescan").await, listed(b"").await], [0, 1, 1]);
    }
}
