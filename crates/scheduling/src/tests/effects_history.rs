//! Generates the commands about the effects of versions in random histories. All need log format 15.

use testkit::Rng;
use types::{DestinationSpec, Digest, RulesetVersion, Tenant};

use super::{
    advance_history::extend,
    harness::{destination_spec, put_destination},
    history::push,
};
use crate::{
    Alerts, Command, Cursor, Difference, EFFECTS_FORMAT, Effects, EffectsChange, EffectsCommand, EndedFinding,
    EventReason, FindingSummary, Pin, Replacement, ReplacementCause, RuleChanges, State,
};

/// Number of distinct findings. It is small, so that they are triaged, end and return.
const FINDINGS: u32 = 8;

/// Returns a command about effects, or one that leads to effects or their events.
pub(super) fn effects_command(state: &State, rng: &mut Rng) -> Command {
    if state.format() < EFFECTS_FORMAT {
        return Command::EnableFormat15;
    }
    let tenant: Tenant = rng.pick(&["a", "a", "a", "b"]).parse().unwrap();
    if !state.alerts(&tenant).is_some_and(Alerts::wants_triage) && rng.one_in(2) {
        let spec = DestinationSpec { triage: true, ..destination_spec() };
        return put_destination(&format!("{tenant}/hook"), spec, true);
    }
    let none = Effects::default();
    let effects = state.effects(&tenant).unwrap_or(&none);
    let change = match rng.below_u32(8) {
        0 => Some(record_rules(effects, rng)),
        1 => Some(acknowledge(effects, rng)),
        _ => compare(effects, rng),
    };
    match change {
        Some(change) => Command::Effects(Box::new(EffectsCommand { tenant, change })),
        None => replace_findings(state, rng),
    }
}

/// Pushes a version of a ruleset that has findings, so that its scans replace them.
fn replace_findings(state: &State, rng: &mut Rng) -> Command {
    let hunts = state.corpora().flat_map(|(corpus, _)| state.coverage_of(corpus));
    let with_findings = hunts.filter(|(_, coverage)| coverage.findings().next().is_some());
    let rulesets: Vec<_> = with_findings.filter_map(|(id, _)| state.ruleset(id)).collect();
    match rng.try_pick(&rulesets) {
        Some(ruleset) => extend(ruleset, rng),
        None => push(rng),
    }
}

fn record_rules(effects: &Effects, rng: &mut Rng) -> EffectsChange {
    let uncompared: Vec<_> = effects.uncompared_versions().cloned().collect();
    let (ruleset, version) = rng.try_pick(&uncompared).unwrap_or_else(|| ("r".parse().unwrap(), RulesetVersion(1)));
    let mut changes = RuleChanges::default();
    changes.changed.push("x");
    if rng.one_in(10) {
        changes.removed.names.push("y".repeat(200)); // too long
    }
    let changes = if rng.one_in(5) { None } else { Some(changes) };
    EffectsChange::Rules { ruleset, version, changes }
}

fn acknowledge(effects: &Effects, rng: &mut Rng) -> EffectsChange {
    let mut flagged = Vec::new();
    for (name, ruleset) in &effects.rulesets {
        let records = ruleset.records.iter().filter(|(_, record)| record.needs_review());
        flagged.extend(records.map(|(version, _)| (name.clone(), *version)));
    }
    let (ruleset, version) = rng.try_pick(&flagged).unwrap_or_else(|| ("r".parse().unwrap(), RulesetVersion(1)));
    let by = if rng.one_in(10) { "" } else { "ada" };
    EffectsChange::Acknowledge { ruleset, version, seen: rng.pick(&[0, 1, 2, u32::MAX]), by: by.to_owned() }
}

/// Returns the comparison of the oldest replacements, which may be stale or end within one. Returns `None` if none is
/// queued.
fn compare(effects: &Effects, rng: &mut Rng) -> Option<EffectsChange> {
    let compared: Vec<_> = effects.replacements().take(1 + rng.index(3)).collect();
    let &(last, _) = compared.last()?;
    let position = effects.position();
    let from = if rng.one_in(10) { Cursor::default() } else { position };
    let to = if rng.one_in(4) { Cursor { sequence: last, offset: position.offset + 1 } } else { Cursor::at(last + 1) };
    let differences = compared.into_iter().filter_map(|(_, replacement)| difference(replacement, rng)).collect();
    Some(EffectsChange::Compared { from, to, differences })
}

fn difference(replacement: &Replacement, rng: &mut Rng) -> Option<Difference> {
    let object = replacement.objects().next()?;
    let (mut ended, mut returned) = (Vec::new(), Vec::new());
    for file in 0..FINDINGS {
        // The generators of triage use the same IDs.
        let id = u128::from(file) << 118;
        match rng.below_u32(3) {
            0 if replacement.before.is_some() => {
                let summary = if rng.one_in(4) { None } else { Some(Box::new(summary(object, file))) };
                let reason = reason(&replacement.cause, rng);
                let (is_gone, is_suppressed) = (rng.one_in(5), rng.one_in(5));
                ended.push(EndedFinding { id, file, reason, is_gone, is_suppressed, summary });
            }
            1 if replacement.after.is_some() => returned.push((file, id)),
            _ => {}
        }
    }
    Some(Difference {
        ruleset: object.ruleset.clone(),
        version: replacement.version().map(|(_, version)| version),
        before: replacement.before.clone(),
        after: replacement.after.clone(),
        gained: returned.len() as u64,
        ended,
        returned,
        is_incomplete: rng.one_in(10),
    })
}

fn reason(cause: &ReplacementCause, rng: &mut Rng) -> EventReason {
    match cause {
        ReplacementCause::Scan { is_new_version: false, .. } | ReplacementCause::Check => EventReason::NoLongerMatches,
        ReplacementCause::Scan { .. } | ReplacementCause::Touch { .. } => {
            rng.pick(&[EventReason::RuleChanged, EventReason::RuleChanged, EventReason::RuleRemoved])
        }
        ReplacementCause::Expiry { .. } => EventReason::FileExpired,
        ReplacementCause::CorpusRemoved => EventReason::CorpusRemoved,
        ReplacementCause::HuntDeleted => EventReason::HuntDeleted,
        ReplacementCause::Reset(_) => EventReason::WorkReset,
    }
}

fn summary(object: &Pin, file: u32) -> FindingSummary {
    let (corpus, path) = (object.corpus.clone(), format!("/{file}"));
    let sha256 = Digest::of(path.as_bytes());
    FindingSummary { rule: "x".to_owned(), severity: None, corpus, path, member: None, sha256 }
}
