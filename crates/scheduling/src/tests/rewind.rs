//! Tests of setting the state's time back.

use proptest::{prelude::*, strategy::ValueTree, test_runner::TestRunner};
use types::{Digest, Name, Tenant, Timestamp};

use super::{harness::Scenario, history::Leader, properties::steps_with_format_12};
use crate::{Command, Stamp, State, TokenCommand, model::Model};

const DAY_MS: u64 = 24 * 3_600_000;

fn stamp(at: Timestamp) -> Stamp {
    Stamp { index: 1 << 40, at, first_slot: 0 }
}

/// Returns the times in the state's `Debug` output, each with the text before it. That output covers every field, so a
/// new one cannot be forgotten.
fn times(state: &State) -> Vec<(String, u64)> {
    let text = format!("{state:?}");
    let parts: Vec<_> = text.split("Timestamp(").collect();
    let field = |before: &str| before.rsplit([',', '{']).next().unwrap().trim().to_owned();
    parts.windows(2).map(|pair| (field(pair[0]), pair[1].split(')').next().unwrap().parse().unwrap())).collect()
}

#[test]
fn rewind_leaves_no_time_in_the_future_and_matches_the_model() {
    let mut runner = TestRunner::deterministic();
    for _ in 0..testkit::budget(20, 60) {
        let (mut state, mut leader, mut to) = (State::default(), Leader::new(), Timestamp(0));
        for (step, (kind, seed)) in
            steps_with_format_12().new_tree(&mut runner).unwrap().current().into_iter().enumerate()
        {
            let (stamp, command) = leader.step(&state, kind, seed);
            let events = state.apply(stamp, command);
            leader.on_event(&state, &events);
            to = if step == 20 { state.now() } else { to };
        }
        let (mut model, before) = (Model::from_state(&state), times(&state));
        let rewind = Command::Rewind { from: state.now(), to };
        assert_eq!(state.apply(stamp(to), rewind.clone()), model.apply(stamp(to), rewind));
        assert_eq!(model.differences(&state), [""; 0]);
        assert_eq!(state.now(), to);
        for ((field, old), (_, new)) in before.into_iter().zip(times(&state)) {
            assert!(field.starts_with("expires_at:") || new <= to.0, "{field} is still {new}, after {to}");
            assert!(
                field.starts_with("expires_at:") || old > to.0 || new == old,
                "{field} changed from {old} to {new}"
            );
        }
    }
}

#[test]
fn tokens_keep_their_remaining_lifetime() {
    let (mut state, day) = (State::default(), |day: u64| Timestamp(day * DAY_MS));
    let mut create = |tenant: &str, at| {
        let (tenant, digest, role): (Tenant, _, _) =
            (tenant.parse().unwrap(), Digest::of(b""), Name::new("viewer").unwrap());
        let (name, owner) = ("siem".to_owned(), "ada".to_owned());
        let command = TokenCommand::Create {
            tenant: tenant.clone(),
            digest,
            name,
            owner,
            role,
            lifetime_ms: 90 * DAY_MS,
            ingest_only: false,
            verdict_only: false,
        };
        assert_eq!(state.apply(stamp(at), Command::Tokens(command)), []);
        (tenant, digest)
    };
    let tokens = [create("before", day(100)), create("during", day(470))];
    state.apply(stamp(day(115)), Command::Rewind { from: day(480), to: day(115) });
    let lifetimes =
        tokens.map(|(tenant, digest)| state.token(&tenant, &digest).map(|it| (it.created_at, it.expires_at)));
    assert_eq!(lifetimes, [Some((day(100), day(190))), Some((day(105), day(195)))]);
}

#[test]
fn rewind_covers_chains_and_their_alerts_and_invalidates_copies() {
    let (mut state, tenant, to) = (Scenario::with_chains().state, Tenant::default(), Timestamp(3));
    let (mut model, (_, revision)) = (Model::from_state(&state), state.chain_revisions(&tenant));
    let rewind = Command::Rewind { from: state.now(), to };
    assert_eq!(state.apply(stamp(to), rewind.clone()), model.apply(stamp(to), rewind));
    assert_eq!(model.differences(&state), [""; 0]);
    assert_eq!(times(&state).into_iter().find(|(_, at)| *at > to.0), None);
    let links = state.chain(&tenant, 20).unwrap().links.iter();
    assert_eq!(links.map(|link| link.at).collect::<Vec<_>>(), [None, Some(to)]);
    assert_eq!(state.chain_revisions(&tenant), (revision + 1, revision + 1));
}
