//! Generates the commands about destinations and feeds in random histories.

use testkit::Rng;
use types::{
    AlertFilter, AlertFormat, DestinationKey, DestinationSpec, FeedSource, FeedSpec, Name, RulesetVersion, Sealed,
    Severity, Timestamp,
};

use super::{
    harness::{destination_key, ruleset_key},
    history::push,
};
use crate::{
    AlertCommand, BlockKind, CapWindow, Command, Cursor, Destination, FeedCommand, FeedUpdate, HuntKey, HuntTally,
    Lane, Progress, RuleKey, State, Tallies,
};

const CA_PEM: &str = "-----BEGIN CERTIFICATE-----";

/// Returns a command about a destination. Most concern one that exists.
pub(super) fn alert_command(state: &State, rng: &mut Rng) -> AlertCommand {
    let existing: Vec<_> = state.destinations().collect();
    let any_key = destination_key(rng.pick(&["a/hook", "a/chat", "a/siem", "b/hook"]));
    let by = rng.pick(&["analyst", "admin"]).to_owned();
    // This draws no random number, so that the seeds that tests name keep their histories.
    let since = Some(Timestamp(state.now().0.saturating_sub(state.now().0 % 5 * 20_000)));
    let since = if state.format() >= crate::CATCH_UP_FORMAT { since } else { None };
    let Some((key, destination)) = rng.try_pick(&existing).filter(|_| !rng.one_in(5)) else {
        return match rng.one_in(8) {
            true => AlertCommand::Replay { key: any_key },
            false => AlertCommand::Put { key: any_key, spec: destination_spec(rng), by, approve: rng.one_in(2), since },
        };
    };
    match rng.below_u32(16) {
        0 => AlertCommand::Delete { key },
        1 => AlertCommand::Put { key, spec: destination_spec(rng), by, approve: rng.one_in(4), since: None },
        2 => {
            let triage = state.format() >= crate::TRIAGE_EVENTS_FORMAT && !destination.spec.triage;
            let spec = Box::new(DestinationSpec { paused: rng.one_in(2), triage, ..destination.spec.clone() });
            AlertCommand::Put { key, spec, by, approve: rng.one_in(4), since: None }
        }
        3..5 => AlertCommand::Approve { key, origin: origin(rng), by },
        5..9 => AlertCommand::Replay { key },
        _ => AlertCommand::Progress(progress(state, key, destination, rng)),
    }
}

/// Returns a report that a destination's receiver is gone. It is occasionally stale.
pub(super) fn gone_command(state: &State, rng: &mut Rng) -> Option<AlertCommand> {
    let existing: Vec<_> = state.destinations().collect();
    let (key, destination) = rng.try_pick(&existing)?;
    let generation = destination.generation + u64::from(rng.one_in(8));
    Some(AlertCommand::Gone { key, generation, revision: destination.revision - u64::from(rng.one_in(8)) })
}

fn origin(rng: &mut Rng) -> String {
    rng.pick(&["https://a.test", "https://b.test"]).to_owned()
}

fn sealed(rng: &mut Rng) -> Sealed {
    Sealed::new(vec![7; 1 + rng.index(3)])
}

fn names(rng: &mut Rng, choices: &[&str]) -> Vec<Name> {
    if rng.one_in(5) { vec![rng.pick(choices).parse().unwrap()] } else { Vec::new() }
}

fn destination_spec(rng: &mut Rng) -> Box<DestinationSpec> {
    let filter = AlertFilter {
        rulesets: names(rng, &["r", "s"]),
        corpora: names(rng, &["x", "y"]),
        rules: vec!["web*".to_owned(); rng.index(2)],
        tags: vec!["apt".to_owned(); rng.index(2)],
        min_severity: rng.one_in(2).then_some(Severity::High),
    };
    Box::new(DestinationSpec {
        format: rng.pick(&[
            AlertFormat::Json,
            AlertFormat::Ocsf,
            AlertFormat::Ecs,
            AlertFormat::SplunkHec,
            AlertFormat::Slack,
        ]),
        origin: origin(rng),
        sealed: sealed(rng),
        filter,
        unscanned: rng.one_in(2),
        include_matches: rng.one_in(4),
        max_per_rule_per_hour: rng.below_u32(3),
        batch_size: rng.below_u32(20),
        ca_pem: rng.one_in(4).then(|| CA_PEM.to_owned()),
        web_url: rng.one_in(2).then(|| origin(rng)),
        paused: rng.one_in(4),
        header_names: Vec::new(),
        triage: false,
        verdicts: false,
        role_arn: None,
    })
}

fn progress(state: &State, key: DestinationKey, destination: &Destination, rng: &mut Rng) -> Progress {
    let is_live = state.format() >= crate::LIVE_LANE_FORMAT && rng.one_in(2);
    let lane = if is_live { Lane::Live } else { Lane::Retroactive };
    let end = state.outbox(&key.tenant, lane).unwrap().end();
    let from = if rng.one_in(10) { Cursor::default() } else { destination.cursor_in(lane) };
    let to = Cursor { sequence: from.sequence + u64::from(rng.below_u32(4)), offset: rng.below_u32(2) };
    Progress {
        key,
        generation: destination.generation + u64::from(rng.one_in(12)),
        lane,
        from,
        to: if rng.one_in(8) { to } else { to.min(end) },
        delivered: rng.pick(&[0, 1, 5, u64::MAX]),
        held_back: rng.pick(&[0, 2]),
        failed: rng.pick(&[0, 0, 1]),
        tallies: rng.one_in(2).then(|| tallies(rng)),
    }
}

fn tallies(rng: &mut Rng) -> Tallies {
    let number = rng.below_u32(9);
    let (large, text) = (u64::from(number), number.to_string());
    let (name, started_at): (Name, _) = (text.parse().unwrap(), Timestamp(large));
    let window = CapWindow { started_at, sent: number, held_back: large };
    let rules = [(text.clone(), large)].into();
    let hunt = HuntTally { version: RulesetVersion(number), started_at, findings: large, unscanned: large, rules };
    Tallies {
        windows: [(RuleKey { ruleset: name.clone(), rule: text }, window)].into(),
        hunts: [(HuntKey { ruleset: name.clone(), corpus: name }, hunt)].into(),
        ..Tallies::default()
    }
}

/// Returns a command about a feed. Most concern one that exists.
pub(super) fn feed_command(state: &State, rng: &mut Rng) -> FeedCommand {
    let existing: Vec<_> = state.feeds().collect();
    let any_key = ruleset_key(rng.pick(&["a/r", "a/s", "a/t", "b/r"]));
    let (by, revision) = (rng.pick(&["analyst", "admin"]).to_owned(), rng.below_u32(9).to_string());
    let Some((key, feed)) = rng.try_pick(&existing).filter(|_| !rng.one_in(5)) else {
        return match rng.one_in(8) {
            true => FeedCommand::Delete { key: any_key },
            false => FeedCommand::Put { key: any_key, spec: feed_spec(rng), by, approve: !rng.one_in(4) },
        };
    };
    let generation = feed.generation + u64::from(rng.one_in(10));
    match rng.below_u32(16) {
        0 => FeedCommand::Delete { key },
        1 => FeedCommand::Put { key, spec: feed_spec(rng), by, approve: rng.one_in(2) },
        2..4 => {
            let spec = Box::new(FeedSpec { source: feed.spec.source.clone(), ..*feed_spec(rng) });
            FeedCommand::Put { key, spec, by, approve: false }
        }
        4..6 => {
            let source = if rng.one_in(3) { origin(rng) } else { feed.spec.source.to_string() };
            FeedCommand::Approve { key, source, by }
        }
        6..9 => {
            let kind = rng.pick(&[BlockKind::Held, BlockKind::Rejected]);
            FeedCommand::Block { key, generation, reason: revision.repeat(3), revision, kind, review: None }
        }
        9 => FeedCommand::Unblock { key, generation },
        _ => {
            let Command::PutRuleset { digest, units, source_bytes, .. } = push(rng) else { unreachable!() };
            let rules = rng.below_u32(9);
            FeedCommand::Update(FeedUpdate {
                key,
                generation,
                revision,
                digest,
                units,
                source_bytes,
                rules,
                report: None,
                uses_known_bad: false,
            })
        }
    }
}

fn feed_spec(rng: &mut Rng) -> Box<FeedSpec> {
    let (url, text) = (origin(rng), rng.pick(&["", "main"]).to_owned());
    let source = match rng.one_in(2) {
        true => FeedSource::Git { url, reference: text.clone(), path: text },
        false => FeedSource::Url { url },
    };
    let Command::PutRuleset { corpora, .. } = push(rng) else { unreachable!() };
    Box::new(FeedSpec {
        source,
        sealed: rng.one_in(2).then(|| sealed(rng)),
        ca_pem: rng.one_in(4).then(|| CA_PEM.to_owned()),
        interval_ms: 1_000 * u64::from(rng.below_u32(20)),
        corpora,
        known_good: names(rng, &["x"]).pop(),
        max_loss_percent: rng.below_u32(101),
        skip_invalid: rng.one_in(2),
        definitions: vec!["a=1".to_owned(); rng.index(2)],
        engine: types::Engine::Libyara,
        conventions: types::Conventions::Dragnet,
        read_budget: None,
        selective_first: false,
        token_header: None,
        hold_losses: false,
        hash_lists: false,
        quiet: false,
    })
}
