//! Staged bytes that are not a valid copy of the tenant.

use testkit::Rng;
use types::{Exception, Tenant};

use super::harness::{advance, name, stage, tenant};
use crate::{
    Chunk, Command, ImportError, MAX_CHUNK_BYTES, MAX_MANIFEST_CHUNKS, MAX_STAGED_BYTES, MoveStep, Rejection,
    RescanScope, SetTriage, StateManifest, TenantState, TriageState,
    model::Model,
    tests::harness::{Scenario, destination_spec, failed, found, put_destination},
};

/// Returns the encoding of a tenant with findings, exceptions, a failed attempt, a superseded version, triage and
/// pending alerts.
fn valid_bytes() -> Vec<u8> {
    let (mut scenario, ..) = Scenario::with_segments(3);
    for units in ["b", "c"] {
        let jobs = scenario.grant_many("a", 2);
        scenario.settle(&jobs[0], &found(2, 3, &[(4, Exception::Gone)]));
        scenario.settle(&jobs[1], &found(1, 1, &[]));
        scenario.push("rules", &[units]);
    }
    scenario.accept(put_destination("hook", destination_spec(), true));
    let jobs = scenario.grant_many("a", 2);
    scenario.settle(&jobs[0], &found(1, 1, &[(9, Exception::Crashed)]));
    scenario.settle(&jobs[1], &failed());
    scenario.accept(triage(vec![1, 2]));
    scenario.accept(triage(vec![2, 3]));
    scenario.state.export(&Tenant::default()).to_chunks().iter().flat_map(Chunk::bytes).copied().collect()
}

fn triage(findings: Vec<u128>) -> Command {
    let (tenant, user) = (Tenant::default(), "analyst".to_owned());
    Command::SetTriage(SetTriage { tenant, findings, state: TriageState::Resolved, note: None, user })
}

fn assemble(bytes: &[u8]) -> Result<TenantState, ImportError> {
    let chunks = [Chunk::new(bytes)];
    TenantState::assemble(&StateManifest::new(1, true, &chunks), |_| chunks.first())
}

fn importing(tenant: &Tenant) -> Scenario {
    let mut cell = Scenario::cell("west");
    cell.accept(advance(tenant, 2, MoveStep::BeginImport { peer: name("east") }));
    cell.accept(Command::EnableAlerts);
    cell
}

#[test]
fn damaged_copy_is_rejected_or_safe_to_serve() {
    let (valid, mut rng, mut inconsistent) = (valid_bytes(), Rng::new(1), 0);
    let stride = testkit::budget(7, 1);
    for at in (0..valid.len()).step_by(stride) {
        assert_eq!(assemble(&valid[..at]), Err(ImportError::Undecodable));
        for byte in [0, 0x7f, valid[at].wrapping_add(1), valid[at].wrapping_sub(1), rng.byte()] {
            let mut bytes = valid.clone();
            bytes[at] = byte;
            match assemble(&bytes) {
                Ok(copy) => serve(&copy),
                Err(error) => inconsistent += usize::from(matches!(error, ImportError::Inconsistent { .. })),
            }
        }
    }
    assert!(inconsistent > 100 / stride, "{inconsistent}");
}

/// Runs the code that relies on a consistent state.
fn serve(copy: &TenantState) {
    let mut scenario = Scenario::new();
    scenario.state = copy.to_scratch_state();
    Model::from_state(&scenario.state).differences(&scenario.state); // panics on an impossible state
    let hunts = copy.receipts().iter().map(|hunt| (hunt.corpus_id, hunt.ruleset_id)).collect();
    scenario.accept(Command::Rescan { hunts, scope: RescanScope::Incomplete });
    scenario.accept(triage(vec![1, 3]));
    for job in scenario.grant_many("a", 5).iter().filter(|job| matches!(job.work, crate::Work::Scan { .. })) {
        scenario.finish(job);
    }
    assert!(scenario.state.hunts().all(|hunt| hunt.outcomes.total() <= hunt.stored_files));
}

#[test]
fn unknown_field_is_not_dropped_silently() {
    let with_field = |value: &[u8]| {
        let mut bytes = valid_bytes();
        bytes[0] += 1; // the number of fields
        assemble(&[&bytes[..], b"\xa3new", value].concat())
    };
    assert_eq!(with_field(&[1]), Err(ImportError::Undecodable));
    assert_eq!(with_field(&vec![0x91; 100_000]), Err(ImportError::Undecodable), "nested arrays");
}

#[test]
fn copy_of_another_tenant_is_not_prepared() {
    let (red, chunks) = (tenant("red"), vec![Chunk::new(valid_bytes())]);
    let (mut cell, manifest) = (importing(&red), StateManifest::new(1, true, &chunks));
    cell.accept(stage(&red, 2, manifest.clone(), chunks));
    let rejection = cell.rejection(advance(&red, 2, MoveStep::Prepare { digest: manifest.digest() }));
    assert_eq!(rejection, Rejection::Malformed { what: "the staged copy is of tenant default".to_owned() });
}

#[test]
fn oversized_parts_are_rejected() {
    let (red, largest) = (tenant("red"), Chunk::new(vec![0; MAX_CHUNK_BYTES]));
    let manifest = |count| StateManifest { source_index: 1, chunks: vec![largest.digest(); count], frozen: true };
    for (manifest, chunks) in [
        (manifest(0), vec![]),
        (manifest(MAX_MANIFEST_CHUNKS + 1), vec![]),
        (manifest(1), vec![Chunk::new(vec![0; MAX_CHUNK_BYTES + 1])]),
        (manifest(1), vec![largest.clone(); 5]),
    ] {
        assert!(matches!(importing(&red).rejection(stage(&red, 2, manifest, chunks)), Rejection::Malformed { .. }));
    }
    let assembled = TenantState::assemble(&manifest(MAX_STAGED_BYTES / MAX_CHUNK_BYTES + 1), |_| Some(&largest));
    assert_eq!(assembled, Err(ImportError::TooLarge { limit: MAX_STAGED_BYTES }));
}

#[test]
fn limits_of_a_move_rise_with_log_format_13() {
    let (red, chunk) = (tenant("red"), Chunk::new([0]));
    let manifest = |count| StateManifest { source_index: 1, chunks: vec![chunk.digest(); count], frozen: true };
    let mut cell = importing(&red);
    let rejection = cell.rejection(stage(&red, 2, manifest(16_385), vec![]));
    assert_eq!(rejection, Rejection::Malformed { what: "a manifest names 1 to 16384 chunks".to_owned() });
    assert_eq!([4_096, 4_097].map(|count| cell.state.needs_large_moves(&manifest(count))), [false, true]);

    cell.accept(Command::EnableFormat13);
    assert!(!cell.state.needs_large_moves(&manifest(16_385)));
    cell.accept(stage(&red, 2, manifest(16_385), vec![]));
    let rejection = cell.rejection(stage(&red, 2, manifest(MAX_MANIFEST_CHUNKS + 1), vec![]));
    assert_eq!(rejection, Rejection::Malformed { what: "a manifest names 1 to 262144 chunks".to_owned() });
}
