//! Exchanges prefilter false negatives between the source and target cells of a move.
//!
//! The target must bypass the prefilter for every unit for which the source bypasses it. The target must also rescan
//! the tenant's results that predate the source's detection of a false negative, even if the target detected the same
//! false negative earlier.

use std::collections::{BTreeMap, BTreeSet};

use protocol::client;
use scheduling::State;
use serde::{Deserialize, Serialize};
use store::{CasResult, Store, keys};
use tonic::Status;
use types::{Digest, Timestamp};

use super::{Detection, Error, MissTracker};

const FORMAT: u32 = 1;
/// Maximum compare-and-swap attempts. Workers write the same object, but rarely.
const MAX_ATTEMPTS: u32 = 20;

/// The content of [`keys::PREFILTER_MISSES`].
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Misses {
    format: u32,
    units: BTreeMap<Digest, Miss>,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Miss {
    found_at_ms: u64,
    /// Rulesets for which a worker has already requested a rescan, as `TENANT/NAME`.
    #[serde(rename = "hunted_again")]
    rescanned: BTreeSet<String>,
    /// The sending cell's results from before this time may lack the unit's findings. Never stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    noticed_at: Option<Timestamp>,
}

impl Misses {
    fn parse(json: &[u8]) -> Result<Self, String> {
        if json.is_empty() {
            return Ok(Self { format: FORMAT, units: BTreeMap::new() });
        }
        match serde_json::from_slice::<Self>(json).map_err(|error| error.to_string())? {
            misses if misses.format == FORMAT => Ok(misses),
            Self { format, .. } => Err(format!("its format {format} is not supported by this release")),
        }
    }

    /// Adds the units of `other`. A known unit keeps its time, because a new time would cause another rescan.
    fn extend(&mut self, other: &Self) {
        for (unit, miss) in &other.units {
            let own = self.units.entry(*unit).or_insert_with(|| Miss { noticed_at: None, ..miss.clone() });
            own.rescanned.extend(miss.rescanned.iter().cloned());
        }
    }
}

impl MissTracker {
    /// Adds the false negatives of another cell, and commits the rescans that they require. Returns all false
    /// negatives in the same form, or nothing if there are none.
    pub(crate) async fn merge(&self, json: &[u8]) -> Result<Vec<u8>, Status> {
        let arriving = Misses::parse(json)
            .map_err(|reason| Status::invalid_argument(format!("failed to parse the false negatives: {reason}")))?;
        let mut all = store_union(&self.store, &arriving).await?;
        if all.units.is_empty() {
            return Ok(Vec::new());
        }
        let elsewhere = arriving.units.iter().filter_map(|(unit, miss)| Some((*unit, miss.noticed_at?))).collect();
        let detections = self.poll(&elsewhere).await?;
        self.replica.view.read(|state| {
            for (unit, miss) in &mut all.units {
                miss.noticed_at = detections.get(unit).map(|detection| for_departing_tenants(state, detection));
            }
        });
        Ok(serde_json::to_vec(&all).map_err(Error::from)?)
    }
}

/// Returns the detection time to send to the target cell: the latest of this cell's own time and the times recorded for
/// departing tenants.
fn for_departing_tenants(state: &State, detection: &Detection) -> Timestamp {
    let departing = state.tenancies().filter(|(_, tenancy)| tenancy.phase.is_owner() && tenancy.move_epoch > 0);
    departing.map(|(tenant, _)| detection.noticed_for(tenant)).fold(detection.noticed_at, Timestamp::max)
}

async fn store_union(store: &Store, arriving: &Misses) -> Result<Misses, Status> {
    for _ in 0..MAX_ATTEMPTS {
        let (json, version) = store.get_versioned(keys::PREFILTER_MISSES).await.map_err(Error::from)?.unzip();
        let stored = Misses::parse(&json.unwrap_or_default()).map_err(|reason| {
            client::failing_persistently(format!("failed to parse the object {}: {reason}", keys::PREFILTER_MISSES))
        })?;
        let mut all = stored.clone();
        all.extend(arriving);
        if all == stored {
            return Ok(all);
        }
        let json = serde_json::to_vec(&all).map_err(Error::from)?;
        let swapped = store.compare_and_swap(keys::PREFILTER_MISSES, version.as_ref(), json.into()).await;
        if swapped.map_err(Error::from)? == CasResult::Done {
            return Ok(all);
        }
    }
    Err(client::failing(format!("failed to update {}: too many concurrent writes", keys::PREFILTER_MISSES)))
}

impl From<Error> for Status {
    fn from(error: Error) -> Self {
        match error {
            Error::Log(status) => *status,
            Error::Store(ref source) => client::failing(format!("{error}: {}", source.summary())),
            Error::Format(_) => client::failing_persistently(telemetry::chain(&error)),
        }
    }
}
