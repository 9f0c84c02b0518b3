//! Tests that logs and backups of earlier releases still load with the same content. `testdata/` has a directory per
//! release commit, recorded with `testdata/record.sh`.

use std::{fs, path::Path};

use scheduling::{
    AttemptResult, AuditRecord, Command, CompactionCommand, CompactionResult, Event, FactKind, Grant, ListingResult,
    MergedResult, ScanDone, Stamp, State, Target, TriageState, Work, model::Model,
};
use serde_json::{Value, json};
use store::Store;
use types::{
    ArchiveProblem, Conventions, Digest, FileOrdinal, LeaseId, RulesetVersion, SegmentDescriptor, SegmentOrdinal,
    Severity, SuppressionTarget, Tenant,
    lifecycle::{EndReason, Transition},
};

use crate::{
    backup::{self, RestoreOptions},
    cluster::identity,
    maintenance::consistency_check::{ReplayStart, replay},
    raft::{codec, log_store::LogStore, machine::Machine, snapshot::SnapshotDir},
    storage::{heartbeat::Heartbeat, revocations::Revocations},
};

/// Returns the fields of `dragnet receipt --json` that every release has.
fn receipts(state: &State) -> Vec<Value> {
    let receipt = |hunt: scheduling::HuntView| {
        json!({
            "tenant": hunt.ruleset.tenant.to_string(), "ruleset": hunt.ruleset.name.to_string(), "corpus": hunt.corpus.name.to_string(),
            "version": hunt.version.number.0, "digest": hunt.version.digest.to_string(),
            "stored_files": hunt.stored_files, "stored_bytes": hunt.stored_bytes, "pending_files": hunt.pending_files,
            "matched": hunt.outcomes.matched, "clean": hunt.outcomes.clean, "unreadable": hunt.outcomes.unreadable,
            "findings": hunt.findings, "timed_out": hunt.outcomes.timed_out, "gone": hunt.outcomes.gone,
            "scanned_bytes": hunt.scanned_bytes, "started_at_ms": hunt.started_at.0,
        })
    };
    let has_receipt = |hunt: &scheduling::HuntView| {
        hunt.state != scheduling::HuntState::Superseded && !state.ruleset(hunt.ruleset_id).unwrap().is_silent()
    };
    state.hunts().filter(has_receipt).map(receipt).collect()
}

/// Asserts that the state's receipts are exactly the recorded ones.
fn assert_receipts(state: &State, recorded: &str) {
    let recorded: Vec<Value> = recorded.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let receipts = receipts(state);
    assert_eq!(receipts.len(), recorded.len());
    for receipt in receipts {
        let is_match =
            |recorded: &Value| receipt.as_object().unwrap().iter().all(|(field, value)| recorded[field] == *value);
        assert!(recorded.iter().any(is_match), "{receipt} is not in {recorded:?}");
    }
}

/// Checks that the audit records and rule failures match the fixture. Does nothing if the fixture has no audit records.
fn assert_audit_and_failed_rules(state: &State, release: &Path) {
    let Ok(audit) = fs::read_to_string(release.join("audit.ndjson")) else { return };
    let objects = |text: &str| text.lines().map(|line| serde_json::from_str(line).unwrap()).collect::<Vec<Value>>();
    // A restore adds a record of its own.
    let records = state.audit_after(0).filter(|record| record.action.call != "Cluster/Restore");
    let records = records.map(|AuditRecord { index, at, action, refused }| {
        json!({
            "index": index, "at_ms": at.0, "caller": action.caller, "tenant": action.tenant, "call": action.call,
            "about": action.about, "digest": action.digest, "refused": refused,
        })
    });
    let mut recorded = objects(&audit);
    recorded.iter_mut().for_each(|record| drop(record.as_object_mut().unwrap().remove("change")));
    assert_eq!(records.collect::<Vec<_>>(), recorded);

    let receipts = objects(&fs::read_to_string(release.join("receipts.ndjson")).unwrap());
    let expected: Vec<_> = receipts.iter().filter_map(|receipt| receipt.get("without_some_rules").cloned()).collect();
    let failed = state.hunts().filter(|hunt| !hunt.rule_failures.is_empty()).map(|hunt| {
        let rules: Vec<_> =
            hunt.rule_failures.rules.iter().map(|(rule, reason)| json!({ "rule": rule, "why": reason })).collect();
        json!({ "files": hunt.rule_failures.files, "rules": rules })
    });
    assert_eq!(failed.collect::<Vec<_>>(), expected);
}

fn file_with_extension(release: &Path, extension: &str) -> std::path::PathBuf {
    let files = fs::read_dir(release).unwrap().map(|file| file.unwrap().path());
    let mut files = files.filter(|file| file.extension().is_some_and(|other| other == extension));
    files.next().unwrap_or_else(|| panic!("{} has no .{extension}", release.display()))
}

fn releases() -> Vec<std::path::PathBuf> {
    let dir = testkit::package_path("testdata");
    let releases = fs::read_dir(dir).unwrap().map(|release| release.unwrap().path()).filter(|path| path.is_dir());
    let releases: Vec<_> = releases.collect();
    assert!(!releases.is_empty());
    releases
}

#[test]
fn logs_of_all_releases_replay_to_the_recorded_receipts() {
    for release in releases() {
        let dir = tempfile::tempdir().unwrap();
        let log = file_with_extension(&release, "wal");
        fs::copy(&log, dir.path().join(log.file_name().unwrap())).unwrap();
        let log = LogStore::open(dir.path()).unwrap();
        let mut state = State::default();
        let (mut last, mut digests, mut backed_up) = (0, Vec::new(), None);
        // The receipts were recorded with the backup, whose name ends with its index. Merges may follow in the log.
        let backup = file_with_extension(&release, "backup").display().to_string();
        for entry in log.read_batch(0, u64::MAX).unwrap() {
            last = entry.log_id.index;
            if let openraft::EntryPayload::Normal(entry) = entry.payload {
                entry.apply(last, &mut state, |_, _| {});
            }
            digests.push(format!("{last} {}\n", Digest::of(&codec::encode(&state).unwrap())));
            if backup.ends_with(&format!("-{last}.backup")) {
                backed_up = Some(state.clone());
            }
        }
        // Members of two releases compare these digests during an upgrade.
        if let Ok(digest) = fs::read_to_string(release.join("digest.txt")) {
            assert!(digests.contains(&digest), "{} had another state at index {digest}", release.display());
        }
        assert_audit_and_failed_rules(&state, &release);
        assert_receipts(&backed_up.unwrap(), &fs::read_to_string(release.join("receipts.ndjson")).unwrap());
        assert_eq!(Model::from_state(&state).differences(&state), Vec::<String>::new());

        let later = tokio::time::Instant::now() + std::time::Duration::from_secs(3600);
        let start = ReplayStart { next_index: 0, state: State::default() };
        let checked = replay(&log, start, (last, &state), later).unwrap();
        assert_eq!((checked.last_index, checked.examples), (Some(last), Vec::new()), "{}", release.display());
    }
}

/// Restores a release's backup. The restore reads the release's stored objects, if the fixture has any.
pub(crate) async fn restore(release: &Path) -> State {
    let dir = tempfile::tempdir().unwrap();
    let url = format!("file://{}", file_with_extension(release, "backup").display());
    let objects = release.join("objects");
    let storage = if objects.is_dir() { objects.as_path() } else { dir.path() };
    let storage_url = &format!("file://{}", storage.display());
    let options = RestoreOptions { url: &url, from_cluster_id: "", cluster_id: "green", storage_url, home_tenant: "" };
    backup::restore(dir.path(), "127.0.0.1:1", options).await.unwrap();
    let snapshots = SnapshotDir::open(identity::snapshot_dir(dir.path())).unwrap();
    Machine::open(snapshots).unwrap().view().clone_state().1
}

#[tokio::test]
async fn backup_of_3dca61ec_keeps_suppressions_and_overrides() {
    let state = restore(&testkit::package_path("testdata/3dca61ec")).await;
    let policy = state.policy(&Tenant("large".parse().unwrap())).unwrap();

    let mut suppressions: Vec<_> =
        policy.suppressions.values().map(|it| (&*it.reason, it.target.clone(), it.expires_at.is_some())).collect();
    suppressions.sort_by_key(|(reason, ..)| *reason);
    let ruleset = Some("words".parse().unwrap());
    let by_rule = SuppressionTarget::Rule { ruleset, rule: "word*".to_owned(), path: "*.gz".to_owned() };
    let by_hash = SuppressionTarget::Hash(Digest::of(b"needle\n"));
    assert_eq!(suppressions, [("by hash", by_hash, false), ("by rule", by_rule, true)]);

    let overrides = policy.overrides.values().flatten();
    let overrides: Vec<_> =
        overrides.map(|(rule, it)| (rule.to_string(), it.spec.disabled, it.spec.severity)).collect();
    assert_eq!(overrides, [("noisy".to_owned(), true, None), ("moved:words".to_owned(), false, Some(Severity::Low))]);
}

#[tokio::test]
async fn access_ledger_and_revocations_of_3dca61ec_are_readable() {
    let release = testkit::package_path("testdata/3dca61ec");
    let state = restore(&release).await;
    assert!(state.access().is_removed(None, "ada") && !state.access().is_removed(None, "bo"));

    let store = Store::open_existing(&format!("file://{}", release.join("objects").display())).unwrap();
    let stored = Revocations::read(&store).await.unwrap();
    assert!(stored.has_records());
    let mut kinds: Vec<_> = stored.facts(None).iter().map(|fact| fact.kind).collect();
    kinds.sort_unstable();
    kinds.dedup();
    assert_eq!(kinds, [FactKind::Removed, FactKind::Restored, FactKind::Token, FactKind::Location]);
}

#[tokio::test]
async fn backup_of_25a7afcf_keeps_verdicts_held_rules_reports_and_pins() {
    let state = restore(&testkit::package_path("testdata/25a7afcf")).await;
    let (corpus_id, corpus) = state.corpora().find(|(_, it)| it.key.name.as_str() == "hosts").unwrap();
    let verdicts = || corpus.segments().map(|(segment, _)| corpus.verdicts_of(segment));
    assert_eq!(verdicts().map(|it| it.matched.len()).sum::<u64>(), 1);
    assert!(verdicts().all(|it| it.pending.is_empty() && it.incomplete.is_empty()));
    assert_eq!(corpus.verdicts.queue(&"hook".parse().unwrap()).unwrap().iter().count(), 32);
    assert_eq!(state.triage(&corpus.key.tenant).unwrap().pins().count(), 1);

    let (id, costly) = state.rulesets().find(|(_, it)| it.key.name.as_str() == "costly").unwrap();
    let plan = state.coverage(corpus_id, id).unwrap().read_plan(costly.current().number).unwrap();
    assert_eq!((plan.budget_bytes, plan.held.len(), plan.held[0].bytes), (Some(0), 1, corpus.bytes));

    let reports = state.rulesets().filter_map(|(_, it)| it.report.as_ref());
    let reports: Vec<_> = reports.map(|it| (it.title.as_str(), it.active_since.is_some())).collect();
    assert_eq!(reports, [("report 11", false), ("report 12", true)]);

    let (_, feed) = state.feeds().next().unwrap();
    assert_eq!((feed.spec.token_header.as_deref(), feed.report().unwrap().rules), (Some("x-key"), 3));
}

#[tokio::test]
async fn backup_of_7114a51d_keeps_the_life_cycle_of_findings() {
    let state = restore(&testkit::package_path("testdata/7114a51d")).await;
    let (_, corpus) = state.corpora().find(|(_, it)| it.key.name.as_str() == "uploads").unwrap();
    let tenant = &corpus.key.tenant;
    assert_eq!((state.format(), state.has_lifecycle()), (14, true));

    // The first segment has the files `changed`, `released.gz`, `returned` and `withdrawn.gz`.
    let reasons = [0, 1, 2, 3].map(|file| corpus.end_reason(SegmentOrdinal(0), FileOrdinal(file)));
    assert_eq!(reasons, [Some(EndReason::Replaced), None, Some(EndReason::Deleted), None]);

    let chains = state.chains_after(tenant, 0);
    let [changed, returned] = chains[..] else { panic!("{chains:?}") };
    let transitions = [changed, returned].map(|it| it.links.iter().map(|link| link.transition).collect::<Vec<_>>());
    assert_eq!(transitions, [[Transition::Opened, Transition::Continued], [Transition::Opened, Transition::Reopened]]);

    let triage = state.triage(tenant).unwrap();
    assert_ne!(changed.head(), changed.item());
    assert_eq!(state.triage_owner(tenant, changed.item()), changed.head());
    let moved = triage.get(changed.head()).unwrap();
    assert_eq!((moved.state, moved.note.as_str(), moved.is_exact), (TriageState::InProgress, "follows the file", true));

    assert_ne!(returned.alert(), returned.item());
    assert_eq!(state.chain(tenant, returned.alert()), Some(returned));
    let assigned = triage.get(returned.item()).unwrap();
    assert_eq!(assigned.assignee, "ada");
    assert!(assigned.resolved_at().unwrap() < assigned.at, "the assignment followed the resolution");

    let (_, ruleset) = state.rulesets().find(|(_, it)| it.key.name.as_str() == "life").unwrap();
    assert_eq!(ruleset.id_namespaces("life"), ["life"]);
}

#[tokio::test]
async fn backup_of_7114a51d_keeps_releases_of_files() {
    let state = restore(&testkit::package_path("testdata/7114a51d")).await;
    let (_, corpus) = state.corpora().find(|(_, it)| it.key.name.as_str() == "uploads").unwrap();
    let reasons: Vec<_> = corpus.verdicts.releases().values().map(|release| release.reason.as_str()).collect();
    assert_eq!(reasons, ["known sender"]);

    // The release of file 3 was withdrawn.
    let verdicts = corpus.verdicts_of(SegmentOrdinal(0));
    assert_eq!([Vec::from_iter(&verdicts.released), Vec::from_iter(&verdicts.incomplete)], [[1], [3]]);
}

#[tokio::test]
async fn backup_of_7114a51d_keeps_containers_and_host_patterns() {
    let state = restore(&testkit::package_path("testdata/7114a51d")).await;
    let (corpus_id, corpus) = state.corpora().find(|(_, it)| it.key.name.as_str() == "collections").unwrap();
    assert_eq!(corpus.spec.archives.unwrap().max_container_bytes, 1 << 20);
    assert_eq!(corpus.spec.host_pattern.as_ref().unwrap().as_str(), "{host}.tar\n{host}/");

    let (id, _) = state.rulesets().find(|(_, it)| it.key.name.as_str() == "twins").unwrap();
    let archives = state.coverage(corpus_id, id).unwrap().archives_of(SegmentOrdinal(0)).unwrap();
    let problems: Vec<Vec<_>> =
        archives.incomplete().map(|(_, archive)| archive.problems.iter().copied().collect()).collect();
    let cut_off = vec![ArchiveProblem::Damaged, ArchiveProblem::Truncated, ArchiveProblem::ContainerBytes];
    assert_eq!(problems, [vec![ArchiveProblem::ContainerBytes], cut_off.clone(), cut_off]);
}

#[tokio::test]
async fn backup_of_66631865_keeps_queries() {
    let state = restore(&testkit::package_path("testdata/66631865")).await;
    let ruleset = |name| state.rulesets().find(|(_, ruleset)| ruleset.key.name.as_str() == name).unwrap().1;
    assert_eq!(state.format(), 15);

    let (query, deployed) = (ruleset("wasp"), ruleset("moth"));
    assert_eq!(query.query.as_ref().map(|query| (query.rules, query.is_cancelled)), Some((1, false)));
    assert!(query.is_silent() && !deployed.is_silent() && !deployed.is_query());
    let quiet = deployed.quiet_deployment.as_ref().unwrap();
    assert_eq!(quiet.version, RulesetVersion(1));
    assert_eq!(Vec::from_iter(quiet.rules.iter()), ["moth"]);
    assert_eq!(deployed.current().conventions, Conventions::Thor);
}

#[tokio::test]
async fn backup_of_66631865_keeps_the_effects_of_versions() {
    let state = restore(&testkit::package_path("testdata/66631865")).await;
    let (id, ruleset) = state.rulesets().find(|(_, ruleset)| ruleset.key.name.as_str() == "narrowed").unwrap();
    let record = |version| state.version_effects(id, RulesetVersion(version)).unwrap().record.unwrap();
    assert_eq!((record(1).gained, record(1).ended), (2, 0));
    for (version, name, needs_review) in [(2, "wasp.txt", false), (3, "moth.txt", true)] {
        let record = record(version);
        assert_eq!((record.lost, record.needs_review()), (1, needs_review));
        assert_eq!(record.rules.as_ref().unwrap().changed.names, ["narrowed"]);
        let names = record.listed.iter().map(|finding| finding.summary.path.rsplit('/').next().unwrap());
        assert_eq!(Vec::from_iter(names), [name]);
    }
    assert_eq!(state.unacknowledged_effects(&ruleset.key.tenant).len(), 1);
}

#[tokio::test]
async fn backup_of_66631865_keeps_new_settings_and_packed_programs() {
    let release = testkit::package_path("testdata/66631865");
    let state = restore(&release).await;
    let (corpus_id, corpus) = state.corpora().find(|(_, corpus)| corpus.key.name.as_str() == "samples").unwrap();
    assert!(corpus.spec.archives.unwrap().scan_large_files);
    let (id, ruleset) = state.rulesets().find(|(_, ruleset)| ruleset.key.name.as_str() == "narrowed").unwrap();
    // The files are `encrypted.bin`, `moth.txt`, `numbers.log`, `packed` and `wasp.txt`.
    let packed = state.coverage(corpus_id, id).unwrap().packed_of(SegmentOrdinal(0));
    assert_eq!(Vec::from_iter(packed), [(FileOrdinal(3), 1)]);

    let defaults = &state.policy(&ruleset.key.tenant).unwrap().default_severities;
    assert_eq!(defaults[&ruleset.key.name].severity, Severity::High);
    let (_, feed) = state.feeds().next().unwrap();
    assert!(feed.spec.hold_losses && feed.spec.hash_lists);

    let heartbeat = fs::read_dir(release.join("objects").join(store::keys::HEARTBEATS)).unwrap().next().unwrap();
    assert_eq!(Heartbeat::decode(&fs::read(heartbeat.unwrap().path()).unwrap()).interval_ms, 30_000);
}

#[tokio::test]
async fn backups_of_all_releases_restore_and_compact() {
    for release in releases() {
        let state = restore(&release).await;
        assert_audit_and_failed_rules(&state, &release);
        assert_receipts(&state, &fs::read_to_string(release.join("receipts.ndjson")).unwrap());
        assert_compacts(state);
    }
}

/// Asserts that compaction leaves all receipts unchanged. Adds a scanned segment to each corpus that allows
/// compaction and has no merges, expired files or read budget, and then runs every possible merge.
fn assert_compacts(mut state: State) {
    let (mut index, stored) = (1_000, state.clone());
    let mut commit = |state: &mut State, command| {
        index += 1;
        state.apply(Stamp { index, at: state.now(), first_slot: 0 }, command)
    };
    let events = commit(&mut state, Command::OpenSession { worker: "merger".to_owned() });
    let [Event::SessionOpened { session }] = events[..] else { panic!("{events:?}") };
    let mut run = |state: &mut State, work, report: &dyn Fn(&State, LeaseId) -> Vec<Command>| {
        let events = commit(state, Command::GrantLeases { grants: vec![Grant { session, work }] });
        let [Event::LeaseGranted { lease, .. }] = events[..] else { panic!("{events:?}") };
        report(state, lease).into_iter().for_each(|command| drop(commit(state, command)));
    };
    let mut merged = 0;
    let is_plain = |it: &scheduling::Corpus| {
        !it.spec.no_compaction
            && it.compaction.merges == 0
            && it.spec.read_budget.is_none()
            && it.unexpired_gone_files() == it.gone_files
    };
    for (corpus, old) in stored.corpora().filter(|(_, corpus)| is_plain(corpus)) {
        run(&mut state, Work::List { corpus }, &|_, lease| {
            let segments = vec![SegmentDescriptor { manifest: Digest::of(b"new"), files: 1, bytes: 1 }];
            let result = ListingResult::Done { skipped: old.listing.skipped };
            vec![
                Command::AppendSegments { lease, segments, gone: Vec::new() },
                Command::SettleListing { lease, result },
            ]
        });
        let active = stored.coverage_of(corpus).filter_map(|(id, coverage)| Some((id, stored.ruleset(id)?, coverage)));
        for (ruleset, rules, coverage) in active.filter(|(_, rules, _)| stored.hunts_in(rules, old)) {
            let targets = vec![Target { ruleset, from: None, to: rules.current().number }];
            run(&mut state, Work::Scan { corpus, segment: old.next_ordinal(), targets }, &|_, lease| {
                let archives = coverage.opens_archives().then(Default::default);
                let outcome = AttemptResult::Done(ScanDone { archives, ..ScanDone::default() });
                vec![Command::SettleCompact { lease, outcome, others: Vec::new() }]
            });
        }
        let before: Vec<_> = state.hunts().collect();
        let sources = state.corpus(corpus).unwrap().segments().map(|(ordinal, _)| ordinal).collect();
        run(&mut state, Work::Compact { corpus, sources }, &|state, lease| vec![merge_result(state, lease)]);
        assert_eq!(state.corpus(corpus).unwrap().segment_count(), 1);
        assert_eq!(state.hunts().collect::<Vec<_>>(), before);
        merged += old.files;
    }
    assert!(merged > 0);
}

/// Returns the report of a compaction that omits no files.
fn merge_result(state: &State, lease: LeaseId) -> Command {
    let job = state.compaction_job(lease).unwrap();
    let corpus = state.corpus(job.corpus).unwrap();
    let files = u32::try_from(corpus.files).unwrap();
    let segment = SegmentDescriptor { manifest: Digest::of(b"merged"), files, bytes: corpus.bytes };
    let results = job.targets.iter().map(|target| {
        let hunt = state.coverage(job.corpus, target.ruleset).unwrap().hunt(target.version).unwrap();
        let [matched, findings] = [hunt.outcomes.matched, hunt.findings].map(|count| u32::try_from(count).unwrap());
        MergedResult {
            ruleset: target.ruleset,
            matched,
            findings,
            rule_failures: hunt.rule_failures.files,
            values: Default::default(),
        }
    });
    let result = CompactionResult::Done { segment, index_format: 0, identity_level: None, results: results.collect() };
    Command::Compaction(CompactionCommand::Settle { lease, result })
}
