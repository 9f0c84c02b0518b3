//! Wrong proofs: one worker finds out that a unit was left out of a file which it matches, and all have to know.
//!
//! They meet in one object. Each job reads it first, so whatever is granted after it was written runs the unit on every file. Then the leader
//! is asked to hunt anew with each ruleset of the job that has the unit: answers from before may lack what it finds. It ends the scans under way
//! as well, so that none of these hunts passes for caught up. For all other rulesets the leader reads the object itself, some seconds later.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, SystemTime},
};

use protocol::{
    client::{self, LeaderClient},
    v1::{self, scan_client::ScanClient},
};
use serde::{Deserialize, Serialize};
use store::{Store, Swap, keys};
use tonic::Code;
use tracing::{error, info, warn};
use types::{Digest, RulesetKey};

use crate::pool::Part;

/// Other workers write the same object, and seldom.
const ATTEMPTS: u32 = 20;
const DEADLINE: Duration = Duration::from_secs(30);
/// As `answered_before_ms`.
const IN_ANY_CASE: u64 = 0;

/// Units that were left out of a file which they match, as kept in object storage. No worker believes what was proven of them.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct WrongProofs {
    /// Format of this object; 1.
    pub format: u32,
    pub units: BTreeMap<Digest, WrongProof>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct WrongProof {
    /// In milliseconds since the Unix epoch. Answers from before may lack the unit's findings.
    pub found_at_ms: u64,
    /// Rulesets with this unit that were hunted anew since, as `TENANT/NAME`.
    pub hunted_again: BTreeSet<String>,
}

impl Default for WrongProofs {
    fn default() -> Self {
        Self { format: Self::FORMAT, units: BTreeMap::new() }
    }
}

impl WrongProofs {
    pub const FORMAT: u32 = 1;
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("failed to read or write which proofs are wrong")]
    Store(#[from] store::Error),
    #[error("which proofs are wrong was written by a later version of this program, format {0}")]
    Format(u32),
    #[error("other workers write which proofs are wrong, again and again")]
    Busy,
    #[error("the leader does not hunt anew with {ruleset}, though a proof of one of its rules was wrong")]
    Leader { ruleset: RulesetKey, source: client::Error },
}

/// Learns which proofs are wrong, tells of those that were found out here, and has the rulesets hunted anew that have such a unit.
///
/// Cost: one request if no proof was ever wrong.
pub async fn share(store: &Store, leader: &LeaderClient, parts: &[(&RulesetKey, Arc<Part>)]) -> Result<(), Error> {
    let found_here: BTreeSet<Digest> = parts.iter().flat_map(|(_, part)| part.units.wrong()).collect();
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    let found_at_ms = u64::try_from(now.as_millis()).unwrap_or(u64::MAX);
    let known = update(store, |units| {
        for unit in &found_here {
            units.entry(*unit).or_insert_with(|| WrongProof { found_at_ms, hunted_again: BTreeSet::new() });
        }
    });
    let known = known.await?;
    if known.is_empty() {
        return Ok(());
    }
    let all: BTreeSet<Digest> = known.keys().copied().collect();
    let mut owed: BTreeMap<&RulesetKey, BTreeSet<Digest>> = BTreeMap::new();
    for (ruleset, part) in parts {
        part.units.distrust(&all);
        let is_owed = |unit: &Digest| known.get(unit).is_some_and(|of| !of.hunted_again.contains(&ruleset.to_string()));
        owed.entry(ruleset).or_default().extend(part.units.wrong().into_iter().filter(is_owed));
    }
    for (ruleset, units) in owed {
        let Some(last_found_ms) = units.iter().map(|unit| known[unit].found_at_ms).max() else { continue };
        // Who is the first to tell asks in any case: by a clock that is behind, no answer would be old enough.
        let is_first = units.iter().any(|unit| found_here.contains(unit) && known[unit].found_at_ms == found_at_ms);
        let answered_before_ms = if is_first { IN_ANY_CASE } else { last_found_ms };
        let Some(segments) = hunt_again(leader, ruleset, answered_before_ms).await? else { continue };
        warn!(%ruleset, segments, "a proof was wrong, so the ruleset's hunts begin anew");
        let note = |known: &mut BTreeMap<Digest, WrongProof>| {
            let of_units = known.iter_mut().filter(|(unit, _)| units.contains(unit));
            of_units.for_each(|(_, wrong)| wrong.hunted_again.extend([ruleset.to_string()]));
        };
        update(store, note).await?;
    }
    Ok(())
}

/// Returns what is known then. Writes nothing if nothing changes.
async fn update(
    store: &Store,
    change: impl Fn(&mut BTreeMap<Digest, WrongProof>),
) -> Result<BTreeMap<Digest, WrongProof>, Error> {
    for _ in 0..ATTEMPTS {
        let found = store.get_tagged(keys::WRONG_PROOFS).await?;
        let (bytes, tag) = found.map_or((None, None), |(bytes, tag)| (Some(bytes), Some(tag)));
        let before = match bytes.map(|bytes| serde_json::from_slice::<WrongProofs>(&bytes)) {
            None => WrongProofs::default(),
            Some(Ok(proofs)) if proofs.format == WrongProofs::FORMAT => proofs,
            Some(Ok(proofs)) => return Err(Error::Format(proofs.format)),
            Some(Err(error)) => {
                error!(%error, key = keys::WRONG_PROOFS, "which proofs are wrong cannot be read, and is learned anew");
                WrongProofs::default()
            }
        };
        let mut after = before.clone();
        change(&mut after.units);
        if after == before {
            return Ok(after.units);
        }
        let bytes = serde_json::to_vec(&after).expect("texts by digest are JSON");
        if store.compare_and_swap(keys::WRONG_PROOFS, tag.as_ref(), bytes.into()).await? == Swap::Done {
            return Ok(after.units);
        }
    }
    Err(Error::Busy)
}

/// Returns how many segments are owed again. None: not now, as when the ruleset was retired meanwhile; the leader sees to it when it can.
async fn hunt_again(
    leader: &LeaderClient,
    ruleset: &RulesetKey,
    answered_before_ms: u64,
) -> Result<Option<u64>, Error> {
    let request =
        v1::HuntAgainRequest { ruleset: Some(ruleset.into()), answered_before_ms, ..v1::HuntAgainRequest::default() };
    let ask = |channel| {
        let request = request.clone();
        async move { ScanClient::new(channel).hunt_again(request).await.map(tonic::Response::into_inner) }
    };
    match leader.call(DEADLINE, ask).await {
        Ok(answer) => Ok(Some(answer.segments)),
        Err(client::Error::Refused(status)) if matches!(status.code(), Code::FailedPrecondition | Code::NotFound) => {
            info!(%ruleset, reason = status.message(), "a proof was wrong, and the ruleset is not hunted anew now");
            Ok(None)
        }
        Err(source) => Err(Error::Leader { ruleset: ruleset.clone(), source }),
    }
}
