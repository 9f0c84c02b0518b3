//! Checks deployed rulesets for rules that reach no destination, or that need other conventions, and for
//! findings that a retirement left closed.
//!
//! A push checks the rules that it sends. These functions read the rules from the cluster instead, for feeds and
//! destinations.

use client::{Cluster, names::key_name};
use protocol::v1;
use serde::Serialize;
use service::task::blocking;
use types::Name;
use utoipa::ToSchema;

use crate::{
    retire::ClosedFindings,
    unrouted::{Routing, Unrouted},
};

/// Maximum number of rulesets that are read for one destination.
const MAX_CHECKED_RULESETS: usize = 50;

/// The warnings about the current version of a ruleset.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, ToSchema)]
pub struct RulesetWarnings {
    /// Null if the findings of every rule reach a destination.
    #[schema(required)]
    pub unrouted: Option<Unrouted>,
    /// Names the rules that need the conventions `thor`. Null if there are none, or if the ruleset has them.
    #[schema(required)]
    pub conventions: Option<String>,
    /// Number of findings that were closed when the ruleset was retired, and have not been reopened. Resuming the
    /// ruleset reopens them.
    pub closed_findings: u64,
}

/// The warnings about the rulesets that a destination selects.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, ToSchema)]
pub struct DestinationWarnings {
    /// The rulesets with rules that neither this destination nor another one receives, sorted by name.
    pub unrouted: Vec<UnroutedRuleset>,
    /// The rulesets that were not checked, because they could not be read or follow the first 50.
    #[schema(value_type = Vec<String>)]
    pub unchecked: Vec<Name>,
}

/// A ruleset with rules that reach no destination.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct UnroutedRuleset {
    #[schema(value_type = String)]
    pub ruleset: Name,
    pub warning: Unrouted,
}

/// Checks the current version of a ruleset. A retired or missing ruleset has no warnings.
pub async fn of_ruleset(cluster: &Cluster, name: &Name) -> client::Result<RulesetWarnings> {
    let Some((_, corpora)) = deployed(cluster).await?.into_iter().find(|(other, _)| other == name) else {
        return Ok(RulesetWarnings::default());
    };
    let routes = Routing::read(cluster).await?.map(|routing| routing.routes(name, &corpora));
    let closed_findings = ClosedFindings::read(cluster, name).await?.count();
    let (_, artifact) = cluster.read_artifact(name, None).await?;
    let check = move || RulesetWarnings {
        unrouted: routes.map_or_else(|| Some(Unrouted::without_destinations()), |routes| routes.unrouted(&artifact)),
        conventions: rules::thor_warning(&artifact),
        closed_findings,
    };
    Ok(blocking(check).await)
}

/// Checks the rulesets that a destination selects, one at a time. A destination that is paused or not approved selects
/// none.
pub async fn of_destination(cluster: &Cluster, destination: &Name) -> client::Result<DestinationWarnings> {
    let mut warnings = DestinationWarnings::default();
    let Some(routing) = Routing::read(cluster).await? else { return Ok(warnings) };
    let rulesets = deployed(cluster).await?.into_iter();
    let with_routes = rulesets.map(|(name, corpora)| (routing.routes(&name, &corpora), name));
    let selected: Vec<_> = with_routes.filter(|(routes, _)| routes.includes(destination)).collect();
    let mut room = MAX_CHECKED_RULESETS;
    for (routes, ruleset) in selected {
        if routes.selects_every_rule() {
            continue;
        }
        let artifact = if room > 0 { cluster.read_artifact(&ruleset, None).await.ok() } else { None };
        room = room.saturating_sub(1);
        let Some((_, artifact)) = artifact else {
            warnings.unchecked.push(ruleset);
            continue;
        };
        if let Some(warning) = blocking(move || routes.unrouted(&artifact)).await {
            warnings.unrouted.push(UnroutedRuleset { ruleset, warning });
        }
    }
    Ok(warnings)
}

/// Returns the name and the corpora of each ruleset that is not retired, sorted by name.
async fn deployed(cluster: &Cluster) -> client::Result<Vec<(Name, Vec<Name>)>> {
    let mut deployed = Vec::new();
    for ruleset in cluster.rulesets().await? {
        if ruleset.state() != v1::RulesetState::Retired
            && let Ok(name) = key_name(ruleset.key.as_ref()).parse()
        {
            deployed.push((name, protocol::names("corpora", ruleset.corpora)?));
        }
    }
    deployed.sort();
    Ok(deployed)
}
