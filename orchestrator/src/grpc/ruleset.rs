//! Streams a ruleset and the costs of its units, for clients that diagnose slow rules.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures::{
    StreamExt as _, TryStreamExt as _,
    stream::{self, BoxStream},
};
use protocol::v1;
use scheduling::{State, Version};
use store::{Store, keys};
use tonic::Status;
use types::{Digest, RulesetKey, RulesetVersion, StoredCost, UnitCost, UnitCosts};

use super::findings;

/// The current version of a ruleset.
pub(super) struct CurrentVersion {
    number: RulesetVersion,
    digest: Digest,
    units: Vec<Digest>,
}

impl CurrentVersion {
    pub(super) fn find(state: &State, key: &RulesetKey) -> Option<Self> {
        let (_, ruleset) = state.rulesets().find(|(_, ruleset)| ruleset.key == *key)?;
        let Version { number, digest, .. } = *ruleset.current();
        Some(Self { number, digest, units: ruleset.units().to_vec() })
    }
}

/// Streams the version and its costs, followed by the artifact in chunks.
pub(super) async fn read(
    store: &Store,
    current: CurrentVersion,
) -> Result<BoxStream<'static, Result<v1::ReadRulesetResponse, Status>>, Status> {
    let CurrentVersion { number, digest, units } = current;
    let costs = findings::with_timeout(keys::UNIT_COSTS, store.get_optional(keys::UNIT_COSTS)).await?;
    let first = v1::ReadRulesetResponse {
        version: Some(v1::VersionRef { number: number.0, digest: digest.as_bytes().to_vec() }),
        costs: costs.map(|costs| costs_of(&units, &costs)).unwrap_or_default(),
        ..v1::ReadRulesetResponse::default()
    };
    let chunks = findings::read(store.clone(), keys::ruleset(&digest)).await?;
    let chunks = chunks.map_ok(|v1::ReadFindingsResponse { chunk, object_bytes }| v1::ReadRulesetResponse {
        chunk,
        object_bytes,
        ..v1::ReadRulesetResponse::default()
    });
    Ok(stream::iter([Ok(first)]).chain(chunks).boxed())
}

/// Returns the costs of `units`. Returns an empty list if the stored object `costs` is corrupt or has a newer format,
/// in which case workers rebuild that object.
fn costs_of(units: &[Digest], costs: &Bytes) -> Vec<v1::UnitCost> {
    let known: BTreeMap<Digest, StoredCost> = match serde_json::from_slice::<UnitCosts>(costs) {
        Ok(costs) if costs.format == UnitCosts::FORMAT => costs.units,
        Ok(_) | Err(_) => {
            tracing::warn!(object = keys::UNIT_COSTS, "ignoring unreadable unit costs");
            return Vec::new();
        }
    };
    let cost = |unit: &Digest| {
        let UnitCost { files, ran, time_ns } = known.get(unit)?.cost;
        Some(v1::UnitCost { unit: unit.as_bytes().to_vec(), files, ran, time_ns })
    };
    units.iter().filter_map(cost).collect()
}
