//! Moves to a cell in which some members may not read triage and tokens.

use types::Tenant;

use super::harness::{advance, join, stage};
use crate::{Command, ImportError, MoveStep, Rejection, SetTriage, TriageState, tests::harness::Scenario};

fn source() -> Scenario {
    let (mut source, ..) = Scenario::with_segments(1);
    source.accept(join("east"));
    source
}

#[test]
fn tenant_without_triage_moves_in_format_8() {
    let (mut source, mut target, tenant) = (source(), Scenario::cell("west"), Tenant::default());
    let bytes = source.state.export(&tenant).to_chunks()[0].bytes().to_vec();
    assert!(bytes.starts_with(b"\x87\xa6format\x08"), "a copy in format 8 has 7 fields");
    source.move_to(&mut target, &tenant, 2);
    assert_eq!((source.state.format(), target.state.format()), (8, 8));
}

#[test]
fn copy_with_triage_is_prepared_only_once_every_member_reads_it() {
    let (mut source, mut target, tenant) = (source(), Scenario::cell("west"), Tenant::default());
    let (findings, state, user) = (vec![1], TriageState::Resolved, "analyst".to_owned());
    let triage = Command::SetTriage(SetTriage { tenant: tenant.clone(), findings, state, note: None, user });
    source.accept(triage.clone());
    source.freeze_for(&mut target, &tenant, 2);
    assert!(matches!(source.rejection(triage), Rejection::NotHere { .. }));

    let (manifest, chunks) = source.state.export_move(&tenant, 2, 1).unwrap();
    let prepare = advance(&tenant, 2, MoveStep::Prepare { digest: manifest.digest() });
    target.accept(stage(&tenant, 2, manifest, chunks));
    assert!(target.state.must_enable_triage(&tenant));
    let what = ImportError::Undecodable.to_string();
    assert_eq!(target.rejection(prepare.clone()), Rejection::Malformed { what }, "as in a member of format 8");

    target.accept(Command::EnableTriage);
    assert!(!target.state.must_enable_triage(&tenant));
    target.accept(prepare);
}
