//! Tests moving a tenant to a cell whose members may not all support the newer log formats.

use types::{Digest, Engine, SuppressionTarget, Tenant, Timestamp};

use super::harness::{advance, join, stage};
use crate::{
    AccessCommand, AttemptResult, BucketReads, Command, Fact, FactKind, ImportError, MoveStep, PolicyChange,
    PolicyCommand, Rejection, ScanDone, SetTriage, TriageState,
    tests::harness::{Scenario, destination_spec, found, push_yara_x, put_destination},
};

fn source() -> Scenario {
    let (mut source, ..) = Scenario::with_segments(1);
    source.accept(join("east"));
    source
}

#[test]
fn tenant_without_triage_moves_in_format_8() {
    let mut source = source();
    let mut target = Scenario::cell("west");
    let tenant = Tenant::default();
    let bytes = source.state.export(&tenant).to_chunks()[0].bytes().to_vec();
    assert!(bytes.starts_with(b"\x87\xa6format\x08"), "a copy in format 8 has 7 fields");
    source.move_to(&mut target, &tenant, 2);
    assert_eq!((source.state.format(), target.state.format()), (8, 8));
}

#[test]
fn copy_with_triage_is_prepared_only_once_every_member_reads_it() {
    let mut source = source();
    let mut target = Scenario::cell("west");
    let tenant = Tenant::default();
    let (findings, state, user) = (vec![1], TriageState::Resolved, "analyst".to_owned());
    let triage = Command::SetTriage(SetTriage { tenant: tenant.clone(), findings, state, note: None, user });
    source.accept(triage.clone());
    source.freeze_for(&mut target, &tenant, 2);
    assert!(matches!(source.rejection(triage), Rejection::NotHere { .. }));

    let (manifest, chunks) = source.state.export_move(&tenant, 2, 1).unwrap();
    let prepare = advance(&tenant, 2, MoveStep::Prepare { digest: manifest.digest() });
    target.accept(stage(&tenant, 2, manifest, chunks));
    assert_eq!(target.state.format_to_enable(&tenant), Some(Command::EnableTriage));
    let what = ImportError::Undecodable.to_string();
    assert_eq!(target.rejection(prepare.clone()), Rejection::Malformed { what }, "as in a member of format 8");

    target.accept(Command::EnableTriage);
    assert_eq!(target.state.format_to_enable(&tenant), None);
    target.accept(prepare);
}

#[test]
fn pending_alerts_move_once_every_member_reads_them() {
    let mut source = source();
    let mut target = Scenario::cell("west");
    let tenant = Tenant::default();
    let put = put_destination("hook", destination_spec(), true);
    source.accept(put.clone());
    source.scan_next(&found(1, 2, &[]));
    let entries = source.entries();
    source.freeze_for(&mut target, &tenant, 2);
    assert!(matches!(source.rejection(put), Rejection::NotHere { .. }));

    let (manifest, chunks) = source.state.export_move(&tenant, 2, 1).unwrap();
    let prepare = advance(&tenant, 2, MoveStep::Prepare { digest: manifest.digest() });
    target.accept(stage(&tenant, 2, manifest, chunks));
    target.accept(Command::EnableTriage);
    assert_eq!(target.state.format_to_enable(&tenant), Some(Command::EnableAlerts));
    let what = ImportError::Undecodable.to_string();
    assert_eq!(target.rejection(prepare), Rejection::Malformed { what }, "as in a member of format 9");

    source.hand_over(&mut target, &tenant, 2);
    assert_eq!((entries.len(), target.entries(), source.state.alerts(&tenant)), (1, entries, None));
}

#[test]
fn reused_files_move_once_every_member_reads_them() {
    let ((mut source, corpus, rules), mut target) = (Scenario::with_segments(2), Scenario::cell("west"));
    let tenant = Tenant::default();
    source.accept(join("east"));
    for _ in 0..2 {
        source.scan_next(&AttemptResult::Done(ScanDone { reused_files: 3, ..ScanDone::default() }));
    }
    assert_eq!((source.hunt(corpus, rules, 1).reused_files, source.state.format()), (6, 14));
    source.freeze_for(&mut target, &tenant, 2);

    let (manifest, chunks) = source.state.export_move(&tenant, 2, 1).unwrap();
    target.accept(stage(&tenant, 2, manifest, chunks));
    assert_eq!(target.state.format_to_enable(&tenant), Some(Command::EnableLifecycle));

    source.hand_over(&mut target, &tenant, 2);
    assert_eq!(target.hunt(corpus, rules, 1).reused_files, 6);
}

#[test]
fn returned_attempts_move_once_every_member_reads_them() {
    let mut source = source();
    let mut target = Scenario::cell("west");
    let tenant = Tenant::default();
    let job = source.grant_to("stopped").unwrap();
    source.accept(Command::ReturnJobs(crate::ReturnedJobs::Session(job.session)));
    source.freeze_for(&mut target, &tenant, 2);

    let (manifest, chunks) = source.state.export_move(&tenant, 2, 1).unwrap();
    target.accept(stage(&tenant, 2, manifest, chunks));
    target.accept(Command::EnableLifecycle);
    assert_eq!(target.state.format_to_enable(&tenant), Some(Command::EnableFormat15));

    source.hand_over(&mut target, &tenant, 2);
    assert_eq!(target.coverage(job.corpus(), job.targets()[0].ruleset).attempts_of(job.segment()).returned, 1);
}

#[test]
fn bucket_reads_move_once_every_member_reads_them() {
    let ((mut source, corpus, rules), mut target) = (Scenario::with_segments(2), Scenario::cell("west"));
    let (tenant, bucket_reads) = (Tenant::default(), BucketReads { requests: 10, bytes: 1_000 });
    source.accept(join("east"));
    for _ in 0..2 {
        source.scan_next(&AttemptResult::Done(ScanDone { bucket_reads, ..ScanDone::default() }));
    }
    let total = BucketReads { requests: 20, bytes: 2_000 };
    assert_eq!((source.hunt(corpus, rules, 1).bucket_reads, source.state.format()), (total, 12));
    source.freeze_for(&mut target, &tenant, 2);

    let (manifest, chunks) = source.state.export_move(&tenant, 2, 1).unwrap();
    target.accept(stage(&tenant, 2, manifest, chunks));
    assert_eq!(target.state.format_to_enable(&tenant), Some(Command::EnableRecovery));

    source.hand_over(&mut target, &tenant, 2);
    assert_eq!(target.hunt(corpus, rules, 1).bucket_reads, total);
}

#[test]
fn formats_rescan_moves_once_every_member_reads_it() {
    let ((mut source, corpus, rules), mut target) = (Scenario::with_scanned_archives(1), Scenario::cell("west"));
    let (tenant, raise) = (Tenant::default(), Command::RaiseArchiveFormats { corpus, version: 2 });
    source.accept(join("east"));
    source.accept(raise.clone());
    source.freeze_for(&mut target, &tenant, 2);
    assert!(matches!(source.rejection(raise), Rejection::NotHere { .. }));

    let (manifest, chunks) = source.state.export_move(&tenant, 2, 1).unwrap();
    target.accept(stage(&tenant, 2, manifest, chunks));
    assert_eq!(target.state.format_to_enable(&tenant), Some(Command::EnableRecovery));

    source.hand_over(&mut target, &tenant, 2);
    assert!(target.hunt(corpus, rules, 1).rescans_formats);
}

#[test]
fn yara_x_rulesets_move_once_every_member_reads_them() {
    let mut source = source();
    let mut target = Scenario::cell("west");
    let tenant = Tenant::default();
    source.accept(push_yara_x("rules"));
    source.freeze_for(&mut target, &tenant, 2);

    let (manifest, chunks) = source.state.export_move(&tenant, 2, 1).unwrap();
    target.accept(stage(&tenant, 2, manifest, chunks));
    assert_eq!(target.state.format_to_enable(&tenant), Some(Command::EnableRecovery));

    source.hand_over(&mut target, &tenant, 2);
    assert_eq!(target.state.rulesets().next().unwrap().1.current().engine, Engine::YaraX);
}

#[test]
fn policy_moves_once_every_member_reads_it() {
    let mut source = source();
    let mut target = Scenario::cell("west");
    let tenant = Tenant::default();
    let hash = SuppressionTarget::Hash(Digest::of(b"file"));
    let change = PolicyChange::Suppress { target: hash, reason: "signed".to_owned(), expires_at: None };
    let suppress = Command::Policy(PolicyCommand { tenant: tenant.clone(), user: "ada".to_owned(), change });
    source.accept(suppress.clone());
    let policy = source.state.policy(&tenant).cloned().unwrap();
    source.freeze_for(&mut target, &tenant, 2);
    assert!(matches!(source.rejection(suppress), Rejection::NotHere { .. }));

    let (manifest, chunks) = source.state.export_move(&tenant, 2, 1).unwrap();
    target.accept(stage(&tenant, 2, manifest, chunks));
    assert_eq!(target.state.format_to_enable(&tenant), Some(Command::EnableRecovery));

    source.hand_over(&mut target, &tenant, 2);
    assert_eq!((source.state.policy(&tenant), target.state.policy(&tenant)), (None, Some(&policy)));
}

#[test]
fn ledger_accepts_facts_about_a_frozen_tenant_and_stays_in_its_cell() {
    let mut source = source();
    let mut target = Scenario::cell("west");
    let tenant = Tenant::default();
    source.freeze_for(&mut target, &tenant, 2);
    let frozen = source.state.export(&tenant);
    let (kind, subject, detail) = (FactKind::Removed, "ada".to_owned(), String::new());
    let fact = Fact { kind, tenant: Some(tenant.clone()), subject, at: Timestamp(1), expires_at: None, detail };
    source.accept(Command::Access(AccessCommand::Merge { facts: vec![fact] }));
    assert_eq!(source.state.export(&tenant), frozen);

    source.hand_over(&mut target, &tenant, 2);
    assert_eq!([source, target].map(|cell| cell.state.access().is_removed(Some(&tenant), "ada")), [true, false]);
}
