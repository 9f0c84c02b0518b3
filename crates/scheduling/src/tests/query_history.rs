//! Generates the commands about queries in random histories. All need log format 15.

use testkit::Rng;
use types::{Conventions, CorpusSelection, Digest, Engine, Name, Timestamp};

use super::harness::ruleset_key;
use crate::{Command, ExistingMatches, NewQuery, QueryChange, QueryCommand, State};

/// The names of queries. Rulesets and feeds also use the last two.
const NAMES: [&str; 7] = ["a/q1", "a/q2", "a/q3", "a/q4", "b/q1", "a/t", "b/r"];

/// Returns a command about a query. Most concern one that exists.
pub(super) fn query_command(state: &State, rng: &mut Rng) -> Command {
    let existing: Vec<_> =
        state.rulesets().filter_map(|(_, ruleset)| Some((ruleset, ruleset.query.as_ref()?))).collect();
    let Some((ruleset, query)) = rng.try_pick(&existing).filter(|_| !rng.one_in(4)) else {
        let key = ruleset_key(rng.pick(&NAMES));
        let change = match rng.below_u32(12) {
            0 => QueryChange::Refresh,
            1 => QueryChange::Expire,
            _ => start(rng),
        };
        return Command::Query(Box::new(QueryCommand { key, change }));
    };
    let change = match rng.below_u32(14) {
        0..2 => start(rng),
        2..4 => QueryChange::Refresh,
        4..6 => QueryChange::Cancel,
        6..9 => QueryChange::Finish { created_at: if rng.one_in(8) { Timestamp(0) } else { query.created_at } },
        9..12 => {
            let digest = if rng.one_in(8) { Digest::of(b"replaced") } else { ruleset.current().digest };
            let quiet = ExistingMatches::Quiet { rules: ["x".to_owned()].into() };
            QueryChange::Deploy { digest, existing: rng.pick(&[ExistingMatches::Alert, quiet]) }
        }
        12 => QueryChange::Delete,
        _ => QueryChange::Expire,
    };
    Command::Query(Box::new(QueryCommand { key: ruleset.key.clone(), change }))
}

/// Returns the leader's command for a query that has expired, if there is one.
pub(super) fn expire_query(state: &State, now: Timestamp, rng: &mut Rng) -> Option<Command> {
    let key = rng.try_pick(&state.expired_queries(now))?;
    Some(Command::Query(Box::new(QueryCommand { key, change: QueryChange::Expire })))
}

/// Picks the rules from a small set, so that queries are repeated.
fn start(rng: &mut Rng) -> QueryChange {
    let digest = Digest::of(&[rng.byte() % 2]);
    let units = if rng.one_in(15) { Vec::new() } else { vec![digest] };
    let named = CorpusSelection::Named([Name::new("x").unwrap()].into());
    let corpora = if rng.one_in(5) { named } else { CorpusSelection::All };
    let query = NewQuery {
        digest,
        units,
        source_bytes: 1,
        engine: Engine::Libyara,
        conventions: Conventions::Dragnet,
        uses_known_bad: false,
        rules: 1,
        corpora,
        by: "ada".to_owned(),
    };
    QueryChange::Start { query, replace: rng.one_in(2) }
}
