//! Tests of joining cells and of rebuilding the placement.

use std::collections::BTreeSet;

use protocol::v1::TenancyPhase::{Exporting, Importing, Moved, Prepared};

use super::{survey, without};
use crate::{
    Placement,
    controller::{
        membership::{admissible, existing_site_id},
        records::{Observations, record},
    },
    survey::Survey,
    testing::{file, name, order, placement, serving, tenancy, tenant},
};

/// Returns which of the clusters `b` and `c` may join, and the problems.
fn admit(placement: &Placement, mut survey: Survey) -> (Vec<String>, String) {
    for cell in ["b", "c"] {
        survey.cells.get_mut(&name(cell)).unwrap().site_id.clear();
    }
    let mut problems = BTreeSet::new();
    let admitted = admissible(placement, &survey, &mut problems);
    (admitted.iter().map(ToString::to_string).collect(), problems.into_iter().collect())
}

fn recorded(before: &Placement, survey: &Survey) -> Placement {
    let mut placement = before.clone();
    record(&mut placement, &Observations { placement: before, survey, previous: survey }, 0);
    placement
}

#[test]
fn duplicate_tenant_name_keeps_a_cluster_out() {
    let (admitted, problems) = admit(&placement(&[]), survey([("b", serving(0)), ("c", serving(0))]));
    assert!(admitted == ["b"] && problems.contains("cell c cannot join: its tenant red also exists"), "{problems}");
    let (admitted, _) = admit(&placement(&[("red", "a", 1)]), without(survey([("b", serving(0))]), "a"));
    assert_eq!(admitted, ["c"]);
}

#[test]
fn shared_storage_keeps_a_cluster_out_even_while_the_other_cell_is_down() {
    let mut survey = survey([]);
    survey.cells.get_mut(&name("b")).unwrap().storage = "s3://a".to_owned();
    for survey in [survey.clone(), without(survey, "a")] {
        let (admitted, problems) = admit(&placement(&[]), survey);
        assert!(admitted == ["c"] && problems.contains("a and b have the same storage"), "{problems}");
    }
}

#[test]
fn rebuilding_needs_every_cell_and_one_site() {
    let mut survey = survey([]);
    assert_eq!(existing_site_id(&survey), Ok(Some("site".to_owned())));
    assert!(existing_site_id(&without(survey.clone(), "b")).unwrap_err().contains("until cell b responds"));
    survey.cells.get_mut(&name("c")).unwrap().site_id = "other".to_owned();
    assert!(existing_site_id(&survey).unwrap_err().contains("different sites"));
}

#[test]
fn rebuilt_placement_has_the_owner_and_ends_the_open_move() {
    let rebuilt = |survey| recorded(&Placement::new("site".to_owned()), &survey).tenants[&tenant("red")].clone();
    let settled = rebuilt(survey([("a", tenancy(Moved, 4, 0, "b")), ("b", serving(4))]));
    assert_eq!((settled.cell, settled.epoch, settled.open_move), (name("b"), 4, None));
    for survey in [
        survey([("b", tenancy(Exporting, 4, 6, "a")), ("a", tenancy(Importing, 4, 6, "b"))]),
        survey([("b", tenancy(Moved, 6, 0, "a")), ("a", tenancy(Prepared, 4, 6, "b"))]),
    ] {
        let placed = rebuilt(survey);
        let open = placed.open_move.unwrap();
        assert_eq!((open.from, open.to, open.epoch, placed.last_epoch), (name("b"), name("a"), 6, 6));
        assert!(open.abort.is_some());
    }
}

#[test]
fn placement_follows_the_cells_but_not_an_outdated_survey() {
    let (ahead, red) = (placement(&[("red", "b", 4)]), tenant("red"));
    let restored = survey([("a", serving(1))]);
    assert_eq!(recorded(&ahead, &restored).cell_of(&red), Some(&name("a")));
    assert_eq!(recorded(&ahead, &without(restored.clone(), "b")), ahead);
    assert_eq!(recorded(&ahead, &without(survey([("c", serving(5))]), "b")).cell_of(&red), Some(&name("c")));

    let mut before = placement(&[("red", "a", 1)]);
    before.open_move(&file(), &red, &order("b")).unwrap();
    let mut current = ahead.clone();
    record(&mut current, &Observations { placement: &before, survey: &restored, previous: &restored }, 0);
    assert_eq!(current, ahead);
}
