//! Tests of changes to the placement.

use super::*;
use crate::testing::{file, name, order, placement, tenant};

fn open(placement: &mut Placement, who: &str, order: &MoveRequest) -> Result<Option<Move>, String> {
    placement.open_move(&file(), &tenant(who), order).map_err(|status| status.message().to_owned())?;
    Ok(placement.tenants[&tenant(who)].open_move.clone())
}

fn close(placement: &mut Placement, request: Move, outcome: Outcome) {
    let closed = ClosedMove { request, outcome, closed_at_ms: 0, objects_copied: 0, objects_total: 0, bytes_copied: 0 };
    placement.close_move(&tenant("red"), &closed);
}

const COMPLETED: Outcome = Outcome::Completed { fence_ms: None };
const ABORTED: Outcome = Outcome::Aborted { reason: String::new() };

#[test]
fn new_tenant_goes_to_the_smallest_shared_cell_that_responds() {
    let mut placement = placement(&[("red", "a", 1)]);
    let mut place = |who: &str, files: &[(&str, u64)]| {
        let files = files.iter().map(|(cell, files)| (name(cell), *files)).collect();
        placement.place(&file(), &tenant(who), &files).ok()?;
        placement.cell_of(&tenant(who)).map(ToString::to_string)
    };
    assert_eq!(place("one", &[("a", 0), ("b", 0), ("s", 0)]).unwrap(), "b", "it has fewer tenants");
    assert_eq!(place("two", &[("a", 9), ("b", 7), ("c", 8), ("s", 0)]).unwrap(), "b");
    assert_eq!(place("two", &[("c", 0)]).unwrap(), "b", "a tenant is placed once");
    assert_eq!(place("three", &[("s", 0), ("unjoined", 0)]), None);
}

#[test]
fn site_can_refuse_new_tenants_that_its_file_does_not_list() {
    let file = SiteFile { listed_tenants_only: true, ..file() };
    let (mut placement, files) = (placement(&[("red", "a", 1)]), BTreeMap::from([(name("a"), 0)]));
    let before = placement.clone();
    for result in [placement.place(&file, &tenant("new"), &files), placement.pin(&file, &tenant("new"), &order("a"))] {
        assert!(result.unwrap_err().message().starts_with("tenant new is not in the site file"));
    }
    assert_eq!(placement, before);

    placement.place(&file, &tenant("confined"), &files).unwrap();
    placement.pin(&file, &tenant("red"), &order("b")).unwrap();
    assert_eq!(placement.cell_of(&tenant("confined")), Some(&name("a")));
}

#[test]
fn limit_on_bytes_implies_one_on_objects() {
    let objects = |bytes_per_second, objects_per_second| {
        Limits { bytes_per_second, objects_per_second }.effective().objects_per_second
    };
    assert_eq!([objects(16 << 20, 0), objects(1, 0), objects(0, 0)], [256, 100, 0]);
    assert_eq!([objects(16 << 20, 5_000), objects(0, 7)], [5_000, 7]);
}

#[test]
fn each_attempt_has_a_new_epoch_and_only_its_own_outcome_closes_it() {
    let mut placement = placement(&[("red", "a", 1)]);
    let first = open(&mut placement, "red", &order("b")).unwrap().unwrap();
    close(&mut placement, first.clone(), ABORTED);
    let second = open(&mut placement, "red", &order("b")).unwrap().unwrap();
    assert_eq!((first.epoch, second.epoch), (2, 3));

    let before = placement.clone();
    close(&mut placement, first, COMPLETED);
    assert_eq!(placement, before);
    close(&mut placement, second, COMPLETED);
    assert_eq!(placement.cell_of(&tenant("red")), Some(&name("b")));
    assert_eq!(open(&mut placement, "red", &order("b")), Ok(None), "a retried request succeeds");
    assert_eq!(Placement::decode(&placement.encode()).unwrap(), placement);
}

#[test]
fn repeating_a_move_releases_its_hold_and_keeps_its_limits() {
    let mut placement = placement(&[("red", "a", 1)]);
    let held = MoveRequest { hold: true, bytes_per_second: Some(5), ..order("b") };
    let held = open(&mut placement, "red", &held).unwrap().unwrap();
    assert_eq!((held.hold, held.limits.bytes_per_second), (true, 5));
    assert_eq!(open(&mut placement, "red", &order("b")), Ok(Some(Move { hold: false, ..held })));
}

#[test]
fn impossible_moves_are_refused_with_the_reason() {
    let mut placement = placement(&[("red", "a", 1), ("big", "s", 2), ("moving", "a", 1), ("pinned", "a", 1)]);
    placement.cells.remove(&name("c"));
    open(&mut placement, "moving", &order("b")).unwrap();
    placement.pin(&file(), &tenant("pinned"), &order("a")).unwrap();
    let before = placement.clone();
    for (who, to, expected) in [
        ("green", "b", "no tenant green"),
        ("red", "z", "the site has a, b, c, s"),
        ("red", "c", "has not joined"),
        ("red", "a", "already on cell a"),
        ("red", "s", "dedicated to tenant big"),
        ("moving", "a", "is moving to b"),
        ("pinned", "b", "dragnet tenant unpin pinned"),
    ] {
        let error = open(&mut placement, who, &order(to)).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
    assert!(placement.abort_move(&tenant("red"), "").is_err());
    assert_eq!(placement, before);
}

#[test]
fn pin_moves_a_tenant_and_an_abort_removes_it() {
    let (mut placement, red) = (placement(&[("red", "a", 1)]), tenant("red"));
    placement.pin(&file(), &red, &order("s")).unwrap();
    assert_eq!(placement.kind(&file(), &name("s")), CellKind::Dedicated);
    placement.abort_move(&red, "requested by ada").unwrap();
    assert_eq!(placement.tenants[&red].pinned_to, None);
    assert!(open(&mut placement, "red", &order("s")).unwrap_err().contains("being aborted"));
    let request = placement.tenants[&red].open_move.clone().unwrap();
    close(&mut placement, request, ABORTED);
    assert_eq!(placement.kind(&file(), &name("s")), CellKind::Spare);
}

#[test]
fn move_waits_for_an_older_one_that_shares_a_cell_unless_that_is_held() {
    let mut placement = placement(&[("red", "a", 1), ("blue", "b", 1), ("green", "c", 1)]);
    let red = open(&mut placement, "red", &order("b")).unwrap().unwrap();
    let blue = open(&mut placement, "blue", &MoveRequest { now_ms: 2, ..order("a") }).unwrap().unwrap();
    let green = open(&mut placement, "green", &MoveRequest { now_ms: 1, ..order("s") }).unwrap().unwrap();
    let waits =
        [("red", &red), ("blue", &blue), ("green", &green)].map(|(who, it)| placement.must_wait(&tenant(who), it));
    assert_eq!(waits, [false, true, false]);
    open(&mut placement, "red", &MoveRequest { hold: true, ..order("b") }).unwrap();
    assert!(!placement.must_wait(&tenant("blue"), &blue));
}

#[test]
fn newer_or_corrupt_placement_is_refused() {
    assert!(Placement::decode(br#"{"format": 2}"#).unwrap_err().message().contains("upgrade"));
    assert!(Placement::decode(b"{").unwrap_err().message().contains("delete it"));
}
