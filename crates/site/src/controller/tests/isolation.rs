//! Tests of automatic moves.

use std::time::Duration;

use protocol::v1;

use super::{survey, without};
use crate::{
    ClosedMove, Outcome, Placement,
    controller::isolation::{IsolationTimers, isolate, move_pinned_tenants, without_spare},
    testing::{file, order, placement, serving, tenant},
};

fn moves(placement: &Placement) -> Vec<String> {
    placement.open_moves().map(|(tenant, open)| format!("{tenant} to {}", open.to)).collect()
}

fn abort_red(placement: &mut Placement) {
    let request = placement.tenants[&tenant("red")].open_move.clone().unwrap();
    let outcome = Outcome::Aborted { reason: String::new() };
    let closed = ClosedMove { request, outcome, closed_at_ms: 0, objects_copied: 0, objects_total: 0, bytes_copied: 0 };
    placement.close_move(&tenant("red"), &closed);
}

#[test]
fn tenant_is_due_after_ten_uninterrupted_minutes_above_the_threshold() {
    let (placement, mut isolation_timers) = (placement(&[("red", "a", 1)]), IsolationTimers::default());
    for (secs, files, is_due) in
        [(0, 101, false), (599, 100, false), (600, 101, false), (1199, 500, false), (1200, 101, true)]
    {
        let survey = survey([("a", v1::Tenancy { files, ..serving(1) })]);
        assert_eq!(
            !isolation_timers.due(&file(), &placement, &survey, Duration::from_secs(secs)).is_empty(),
            is_due,
            "{secs}"
        );
    }
}

#[test]
fn one_unpinned_tenant_gets_the_spare_and_the_next_is_reported() {
    let mut placement = placement(&[("pinned", "a", 1), ("red", "a", 1), ("blue", "b", 1)]);
    placement.pin(&file(), &tenant("pinned"), &order("a")).unwrap();
    let (due, survey) = (["pinned", "red", "blue"].map(tenant), survey([]));
    isolate(&mut placement, &file(), &without(survey.clone(), "s"), &due, 0);
    assert_eq!(moves(&placement), [""; 0]);
    for _ in 0..2 {
        assert_eq!(without_spare(&placement, &file(), &survey, &due), [tenant("blue")].into());
        isolate(&mut placement, &file(), &survey, &due, 0);
        assert_eq!(moves(&placement), ["red to s"]);
    }
}

#[test]
fn aborted_automatic_moves_are_retried_after_a_pause() {
    let (mut placement, survey) = (placement(&[("red", "a", 1)]), survey([]));
    isolate(&mut placement, &file(), &survey, &[tenant("red")], 0);
    abort_red(&mut placement);
    for (now_ms, expected) in [(599_999, 0), (600_000, 1)] {
        isolate(&mut placement, &file(), &survey, &[tenant("red")], now_ms);
        assert_eq!(moves(&placement).len(), expected);
    }

    placement.pin(&file(), &tenant("red"), &order("s")).unwrap();
    abort_red(&mut placement);
    for (now_ms, expected) in [(9_999, 0), (10_000, 1)] {
        move_pinned_tenants(&mut placement, &file(), &survey, now_ms);
        assert_eq!(moves(&placement).len(), expected);
    }
}
