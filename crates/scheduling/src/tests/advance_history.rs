//! Generates the advances of random histories, and the versions that allow them.

use testkit::Rng;
use types::{CorpusId, Digest, Engine, RulesetId, RulesetVersion};

use crate::{Advance, Command, Ruleset, State};

/// Returns an advance, which may be invalid, or a push that removes no unit. Returns `None` if there are no results.
pub(super) fn advance_command(state: &State, rng: &mut Rng) -> Option<Command> {
    let mut all = Vec::new();
    for (corpus, stored) in state.corpora() {
        for (ruleset, coverage) in state.coverage_of(corpus) {
            let to = state.ruleset(ruleset)?.current().number;
            for (from, _) in coverage.done_by_version() {
                let segments = (0..=stored.next_ordinal().0).filter(|_| !rng.one_in(8)).collect();
                all.push(Advance { corpus, ruleset, from, to, segments });
            }
        }
    }
    let valid: Vec<_> = all.iter().filter(|it| state.unit_delta(it).is_some()).collect();
    let any = rng.try_pick(&Vec::from_iter(&all))?;
    let advance = match (rng.below_u32(12), rng.try_pick(&valid)) {
        (0, _) => any.clone(),
        (1, _) => corrupt(any.clone(), rng),
        (4.., Some(valid)) => valid.clone(),
        _ => return Some(extend(state.ruleset(any.ruleset)?, rng)),
    };
    Some(Command::AdvanceSegments(advance))
}

fn corrupt(advance: Advance, rng: &mut Rng) -> Advance {
    let number = rng.pick(&[0, 1, 2, 3, u32::MAX]);
    match rng.below_u32(4) {
        0 => Advance { corpus: CorpusId(number), ..advance },
        1 => Advance { ruleset: RulesetId(number), ..advance },
        2 => Advance { from: RulesetVersion(number), ..advance },
        _ => Advance { to: RulesetVersion(number), ..advance },
    }
}

/// Returns a push of other sources with the same units, or with one more.
pub(super) fn extend(ruleset: &Ruleset, rng: &mut Rng) -> Command {
    let digest = Digest::of(&rng.next_u64().to_le_bytes());
    let mut units = ruleset.units().to_vec();
    units.extend(rng.one_in(3).then_some(digest));
    units.sort();
    let (key, corpora, priority) = (ruleset.key.clone(), ruleset.corpora.clone(), ruleset.priority);
    Command::PutRuleset {
        key,
        digest,
        units,
        corpora,
        source_bytes: 1,
        priority,
        engine: Engine::Libyara,
        conventions: types::Conventions::Dragnet,
        uses_known_bad: false,
        by: None,
    }
}
