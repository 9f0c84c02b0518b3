//! Splits and analyzes rules for [`scanner::analysis`].

mod json;

use rules::{Disabled, Program, Units};
use scanner::analysis::{InvalidArtifact, Memo, Split, SplitParts};
use types::{Engine, RulesetArtifact, RulesetSource, UnitSource};

use self::json::JsonArtifact;

/// Maximum number of units in a ruleset. Their digests must fit into one Raft log entry, and take 20 MB at this limit.
/// Splitting yields at most 500,000 units of single rules, so only a huge number of sources can exceed it.
const MAX_UNITS: usize = 600_000;

pub(crate) fn serve_split((JsonArtifact(artifact), memo): (JsonArtifact, Memo)) -> Split<SplitParts> {
    let (artifact, memo) = recompute(artifact.map_err(|error| InvalidArtifact::unparsable(&error))?, &memo)?;
    Ok(((artifact.units, artifact.extensions), memo))
}

pub(crate) fn serve_recompute((artifact, memo): (RulesetArtifact, Memo)) -> Split<Vec<UnitSource>> {
    recompute(artifact, &memo).map(|(artifact, memo)| (artifact.units, memo))
}

fn recompute(artifact: RulesetArtifact, memo: &Memo) -> Split<RulesetArtifact> {
    artifact.validate()?;
    let (artifact, memo) = memo.run(|analyzer| rules::recompute_units_with(analyzer, artifact));
    artifact.validate()?;
    if artifact.units.len() > MAX_UNITS {
        return Err(InvalidArtifact::TooManyRules { limit: MAX_UNITS });
    }
    Ok((artifact, memo))
}

pub(crate) fn serve_units((artifact, memo): (RulesetArtifact, Memo)) -> Units {
    memo.run(|analyzer| Units::with_uncached_preconditions(analyzer, &artifact)).0
}

pub(crate) fn serve_check_units(artifact: RulesetArtifact) -> bool {
    engine::check_units(&Units::unanalyzed(artifact))
}

type OldVersion = (Engine, Vec<RulesetSource>, Vec<UnitSource>);

pub(crate) fn serve_program((to, from, disabled): (RulesetArtifact, Option<OldVersion>, Disabled)) -> Program {
    let from = from.map(|(engine, sources, units)| RulesetArtifact::new(engine, sources, units));
    engine::with_search_method(&to, from, |from| rules::program_without(&to, from, &disabled))
}
