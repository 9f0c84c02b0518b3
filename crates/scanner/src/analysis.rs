//! Splits and analyzes untrusted rules in a sandboxed process, so that no rule can crash or stall a server.
//!
//! The calls block, and start this executable as a [`compiler`] process. Its `main` must call
//! [`run_if_child`](crate::run_if_child).

use rules::{Analyzer, Disabled, Program, Units};
use types::{Engine, RulesetArtifact, RulesetSource, UnitSource};

use crate::compiler::{self, Error, Limits};

pub(crate) const SPLIT: &str = "split";
pub(crate) const PROGRAM: &str = "program";
pub(crate) const UNITS: &str = "units";

/// Maximum number of units in a ruleset. Their digests must fit into one Raft log entry, and take 20 MB at this limit.
/// Splitting yields at most 500,000 units of single rules, so only a huge number of sources can exceed it.
const MAX_UNITS: usize = 600_000;

/// Decodes an artifact from JSON, and recomputes its units with [`rules::recompute_units`].
///
/// Returns the valid artifact, or the reason why it cannot be used.
pub fn split(json: &[u8], limits: Limits) -> Result<Result<RulesetArtifact, String>, Error> {
    match str::from_utf8(json) {
        Ok(json) => compiler::call_limited(SPLIT, &json, limits),
        Err(error) => Ok(Err(unparsable(&error))),
    }
}

/// Runs [`rules::program_without`] on valid artifacts; see also [`engine::with_search_method`].
pub fn program(
    to: &RulesetArtifact,
    from: Option<&RulesetArtifact>,
    disabled: &Disabled,
    limits: Limits,
) -> Result<Program, Error> {
    if to.engine == Engine::Libyara {
        return rules::program_using(to, from, disabled, |new| compiler::call_limited(UNITS, new, limits));
    }
    // YARA-X's search method depends on all sources of a version.
    let from = from.map(|from| {
        let sources = if from.engine == Engine::YaraX { &from.sources[..] } else { &[] };
        (from.engine, sources, &from.units)
    });
    compiler::call_limited(PROGRAM, &(to, from, disabled), limits)
}

pub(crate) fn serve_split(json: String) -> Result<RulesetArtifact, String> {
    let artifact: RulesetArtifact = serde_json::from_str(&json).map_err(|error| unparsable(&error))?;
    drop(json);
    artifact.validate().map_err(|error| error.to_string())?;
    let artifact = rules::recompute_units(artifact);
    artifact.validate().map_err(|error| error.to_string())?;
    if artifact.units.len() > MAX_UNITS {
        return Err(format!("the ruleset has more than {MAX_UNITS} units; divide it into several rulesets"));
    }
    Ok(artifact)
}

pub(crate) fn serve_units(artifact: RulesetArtifact) -> Units {
    Units::new(&Analyzer::default(), &artifact)
}

type OldVersion = (Engine, Vec<RulesetSource>, Vec<UnitSource>);

pub(crate) fn serve_program((to, from, disabled): (RulesetArtifact, Option<OldVersion>, Disabled)) -> Program {
    let from = from.map(|(engine, sources, units)| RulesetArtifact::new(engine, sources, units));
    engine::with_search_method(&to, from, |from| rules::program_without(&to, from, &disabled))
}

fn unparsable(error: &dyn std::error::Error) -> String {
    format!("failed to parse the ruleset artifact: {error}")
}
