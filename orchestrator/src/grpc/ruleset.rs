//! Looks up ruleset versions and streams them to clients, together with the cost of each unit (a rule and its
//! dependencies).

use std::collections::BTreeMap;

use bytes::Bytes;
use futures::{
    StreamExt as _, TryStreamExt as _,
    future::try_join,
    stream::{self, BoxStream},
};
use protocol::v1;
use scheduling::{BlockKind, State, Version};
use store::{Store, keys};
use tonic::{Code, Status};
use types::{Digest, Engine, RulesetKey, RulesetVersion, StoredCost, UnitCost, UnitCosts};

use super::findings;

/// The version number of an update that a feed holds. Real versions start at 1.
const HELD: RulesetVersion = RulesetVersion(0);

/// A version of a ruleset, or the update that its feed holds.
pub(super) struct StoredVersion {
    number: RulesetVersion,
    digest: Digest,
    /// The digests of this version's units. Empty unless this is the ruleset's current version.
    units: Vec<Digest>,
}

impl StoredVersion {
    /// Finds a ruleset version by `number`. `None` selects the current version.
    pub(super) fn find(state: &State, key: &RulesetKey, number: Option<RulesetVersion>) -> Result<Self, Status> {
        let ruleset = state.ruleset_id(key).and_then(|id| state.ruleset(id));
        let ruleset = ruleset.ok_or_else(|| Status::not_found(format!("there is no ruleset {key}")))?;
        let current = ruleset.current().number;
        let number = number.unwrap_or(current);
        let Some(&Version { digest, .. }) = ruleset.version(number) else {
            return Err(Status::not_found(if (1..current.0).contains(&number.0) {
                format!("version {number} of ruleset {key} was garbage collected")
            } else {
                format!("ruleset {key} has no version {number}; the current version is {current}")
            }));
        };
        Ok(Self { number, digest, units: if number == current { ruleset.units().to_vec() } else { Vec::new() } })
    }

    /// Finds the update that the ruleset's feed holds. The ruleset need not exist.
    pub(super) fn find_held(state: &State, key: &RulesetKey) -> Result<Self, Status> {
        let held = state.feed(key).and_then(|feed| feed.blocked.as_ref()).filter(|it| it.kind == BlockKind::Held);
        let held = held.ok_or_else(|| Status::not_found(format!("no update of ruleset {key} is held for review")))?;
        let review = held.review.as_ref().ok_or_else(held_sources_missing)?;
        Ok(Self { number: HELD, digest: review.digest, units: Vec::new() })
    }
}

fn held_sources_missing() -> Status {
    Status::not_found(
        "the sources of the held update are not stored; poll the feed again once every member is upgraded",
    )
}

/// Checks that the ruleset is still at version `base`, so that a save cannot overwrite a concurrent change. Also
/// succeeds if the current version has the same sources as `base`, or already has this `digest`, so that a save can be
/// retried.
pub(super) fn check_base_version(state: &State, key: &RulesetKey, base: u32, digest: Digest) -> Result<(), Status> {
    let ruleset = state.ruleset_id(key).and_then(|id| state.ruleset(id));
    let current = ruleset.map(|ruleset| ruleset.current());
    let base_digest = ruleset.and_then(|ruleset| ruleset.version(RulesetVersion(base))).map(|version| version.digest);
    let name = &key.name;
    Err(Status::failed_precondition(match current {
        None if base == 0 => return Ok(()),
        Some(current) if base_digest == Some(current.digest) || current.digest == digest => return Ok(()),
        None => format!("there is no ruleset {name}; use base version 0 to create it"),
        Some(_) if state.query(key).is_some() => scheduling::Rejection::IsQuery { name: name.clone() }.to_string(),
        Some(_) if base == 0 => format!("ruleset {name} already exists; edit it, or choose another name"),
        Some(Version { number, .. }) => {
            format!("ruleset {name} is now at version {number}, not {base}; merge your changes into that version")
        }
    }))
}

/// Returns the engine of the ruleset's current version, if the ruleset exists.
pub(super) fn current_engine(state: &State, key: &RulesetKey) -> Option<Engine> {
    Some(state.ruleset(state.ruleset_id(key)?)?.current().engine)
}

/// Checks that a push for `engine` does not return the ruleset to libyara, as a client that predates engines would.
pub(super) fn check_engine(state: &State, key: &RulesetKey, engine: Engine) -> Result<(), Status> {
    match current_engine(state, key) {
        Some(current) if engine.is_default() && current != engine => Err(Status::failed_precondition(format!(
            "ruleset {} uses {current}, but these rules are for {engine}; choose the engine explicitly, and upgrade \
             the client if it has no such option",
            key.name
        ))),
        Some(_) | None => Ok(()),
    }
}

/// Checks that a push does not return the ruleset to Dragnet's conventions, as a client that predates them would.
pub(super) fn check_conventions(state: &State, key: &RulesetKey, pushed: types::Conventions) -> Result<(), Status> {
    let Some(ruleset) = state.ruleset_id(key).and_then(|id| state.ruleset(id)) else { return Ok(()) };
    let current = ruleset.current().conventions;
    if pushed.is_default() && current != pushed {
        return Err(Status::failed_precondition(format!(
            "ruleset {} has the conventions {current}, but these rules have {pushed}; choose the conventions \
             explicitly, and upgrade the client if it has no such option",
            key.name
        )));
    }
    Ok(())
}

/// Streams a ruleset version: first its metadata and unit costs, then the stored ruleset artifact in chunks.
pub(super) async fn read(
    store: &Store,
    version: StoredVersion,
) -> Result<BoxStream<'static, Result<v1::ReadRulesetResponse, Status>>, Status> {
    let StoredVersion { number, digest, units } = version;
    let costs = Box::pin(findings::with_timeout(keys::UNIT_COSTS, store.get_optional(keys::UNIT_COSTS)));
    let explain = |status: Status| {
        if number == HELD && status.code() == Code::NotFound { held_sources_missing() } else { status }
    };
    let chunks = Box::pin(findings::read(store.clone(), keys::ruleset(&digest)));
    let (costs, chunks) = try_join(costs, chunks).await.map_err(explain)?;
    // The costs are parsed into a map, and copied into the first message.
    admission::reserve(costs.as_ref().map_or(0, |costs| 3 * costs.len() + size_of_val(units.as_slice()))).await?;
    let first = v1::ReadRulesetResponse {
        version: Some(v1::VersionRef { number: number.0, digest: digest.as_bytes().to_vec() }),
        costs: costs.map(|costs| costs_of(&units, &costs)).unwrap_or_default(),
        ..v1::ReadRulesetResponse::default()
    };
    let chunks = chunks.map_ok(|v1::ReadFindingsResponse { chunk, object_bytes, .. }| v1::ReadRulesetResponse {
        chunk,
        object_bytes,
        ..v1::ReadRulesetResponse::default()
    });
    Ok(stream::iter([Ok(first)]).chain(chunks).boxed())
}

/// Extracts the costs of `units` from the stored object `costs`.
///
/// Returns an empty list if the object is corrupt or has a newer format. Workers rebuild such an object.
fn costs_of(units: &[Digest], costs: &Bytes) -> Vec<v1::UnitCost> {
    let known: BTreeMap<Digest, StoredCost> = match serde_json::from_slice::<UnitCosts>(costs) {
        Ok(costs) if costs.format == UnitCosts::FORMAT => costs.units,
        Ok(_) | Err(_) => {
            tracing::warn!(object = keys::UNIT_COSTS, "ignoring unreadable rule costs");
            return Vec::new();
        }
    };
    let cost = |unit: &Digest| {
        let UnitCost { files, ran, time_ns } = known.get(unit)?.cost;
        Some(v1::UnitCost { unit: unit.as_bytes().to_vec(), files, ran, time_ns })
    };
    units.iter().filter_map(cost).collect()
}
