//! Checks that no tenant state is left out of a snapshot, a backup or a move.
//!
//! The test has no list of tenant fields. It compares whole states by their `Debug` output. It also fails if the random
//! histories never change some field, at any depth. A new field is therefore either tested or reported as untested.

use testkit::Rng;
use types::{
    ArchiveLimits, ArchiveProblem, Digest, Engine, EvidenceBytes, Exception, FileOrdinal, LeaseId, RulesetVersion,
    SegmentArchives, SegmentOrdinal, Skipped, Tenant, Unpacker,
};

use super::{
    debug_tree::{FieldValues, canonical, items},
    harness::{join, name, random_kind, random_restriction},
};
use crate::{
    AccessCommand, AlertCommand, ApprovalCommand, AttemptResult, Author, BudgetChange, BudgetCommand, CapWindow,
    CellCommand, Command, Cursor, FeedCommand, Lane, ListingResult, Pin, PinFindings, Progress, RuleKey, ScanDone,
    SetTriage, State, Tallies, TriageState,
    tests::{
        harness::{
            Scenario, create_token, destination_key, disable_only, found, listed_archive, partly_scanned,
            put_destination, put_destination_since, ruleset_key, spec_with_header, unchanged,
        },
        history::{Kind, Leader},
    },
};

const HISTORIES: u64 = 190;
/// The first history that also uses policies, assignees and identities.
const FIRST_IN_FORMAT_12: u64 = 150;
const COMMANDS: usize = 150;

/// The fields of [`State`] that belong to the cluster. All others are tenant state.
const CLUSTER_FIELDS: [&str; 13] = [
    "now",
    "last_node",
    "last_deleted_corpus",
    "last_deleted_ruleset",
    "sessions",
    "leases",
    "format",
    "audit",
    "audit_archive",
    "cell",
    "access",
    "has_lifecycle",
    "held",
];
/// The fields that describe running jobs, of which a frozen tenant has none.
const LEASE_FIELDS: [&str; 7] = [
    "Compaction.lease",
    "Compaction.sources",
    "Corpus.leased",
    "Discovery.jobs",
    "Discovery.look_up",
    "IndexState.running",
    "Listing.lease",
];

#[test]
fn snapshots_backups_and_moves_keep_all_tenant_state() {
    let mut values = FieldValues::new();
    let nothing = tenant_state(&State::default(), &mut FieldValues::new());
    let checks_every_cell = testkit::budget(false, true);
    for (seed, mut source) in (0..HISTORIES)
        .map(random_cell)
        .chain([
            rescanning_cell(),
            pinning_cell(),
            repaired_cell(),
            partly_scanned_cell(),
            cell_with_unchanged_findings(),
            cell_with_reused_files(),
            cell_with_containers(),
            cell_with_large_files(),
            cell_with_measured_archives(),
            cell_with_packed_programs(),
            restricted_cell(),
            cell_with_live_alerts(),
            cell_with_late_corpus(),
            cell_with_late_destination(),
            cell_with_disabled_rules(),
            cell_with_held_rules(),
            cell_with_reports(),
            into_cell(Scenario::with_queries(1)),
            into_cell(Scenario::with_queries(2)),
            into_cell(Scenario::with_quiet_versions(1)),
            into_cell(Scenario::with_quiet_versions(2)),
            into_cell(Scenario::with_later_files_of_query(1)),
            into_cell(Scenario::with_later_files_of_deployed_query()),
            into_cell(Scenario::with_losses_of_every_kind()),
            into_cell(Scenario::with_change_details()),
            into_cell(Scenario::with_recorded_reports()),
            cell_with_feed_details(1),
            cell_with_feed_details(2),
            into_cell(Scenario::with_default_severities()),
            into_cell(Scenario::with_feed_options()),
            into_cell(Scenario::with_quiet_feed()),
            cell_with_hosts(),
            cell_with_removed_corpus(),
            cell_with_triage_events(),
            cell_with_verdicts(1),
            cell_with_verdicts(2),
            into_cell(Scenario::with_gate_records(1)),
            into_cell(Scenario::with_gate_records(2)),
            into_cell(Scenario::with_dataset_checks(1)),
            into_cell(Scenario::with_dataset_checks(2)),
            into_cell(Scenario::with_dataset_checks(3)),
            into_cell(Scenario::with_acknowledged_gaps()),
            into_cell(Scenario::with_deleted_curated_corpus()),
            into_cell(Scenario::with_deleted_corpus_and_deployed_query()),
            into_cell(Scenario::with_deleted_corpus_and_late_destination()),
            into_cell(Scenario::with_forgotten_quiet_version()),
            into_cell(Scenario::with_timed_verdicts().0),
            into_cell(Scenario::with_chains()),
            into_cell(Scenario::with_effects(1)),
            into_cell(Scenario::with_effects(2)),
            into_cell(Scenario::with_dropped_replacements()),
            cell_with_replayed_chains(),
            cell_with_edited_resolution(),
            into_cell(Scenario::with_shortened_chains()),
            into_cell(Scenario::with_partly_searched_report()),
        ])
        .enumerate()
    {
        let mut target = Scenario::cell("target");
        assert_eq!(reread(&source.state), source.state, "a snapshot lost state; seed {seed}");

        let tenants: Vec<_> = source.state.tenants().into_iter().cloned().collect();
        tenants.iter().for_each(|tenant| source.freeze_for(&mut target, tenant, 2));
        let tested_before = count_tested_values(&values);
        let expected = tenant_state(&source.state, &mut values);
        if !checks_every_cell && count_tested_values(&values) == tested_before {
            continue;
        }
        let assert_kept = |state: &State, what: &str| {
            for (actual, expected) in tenant_state(state, &mut FieldValues::new()).iter().zip(&expected) {
                assert_eq!(actual, expected, "{what} lost state; seed {seed}");
            }
        };
        assert_kept(&restored(&source.state), "a backup");

        tenants.iter().for_each(|tenant| source.hand_over(&mut target, tenant, 2));
        assert_kept(&target.state, "a move");
        let left = tenant_state(&source.state, &mut FieldValues::new());
        assert_eq!(left, nothing, "a move left state behind; seed {seed}");
    }
    // The target of a move rebuilds the hash index. Its own scenarios test snapshots.
    values.retain(|field, _| field != "Corpus.hash_index" && !field.starts_with("HashIndex."));
    let constant: Vec<_> = values.iter().filter(|(_, values)| values.len() < 2).map(|(field, _)| field).collect();
    assert_eq!(constant, LEASE_FIELDS, "a field is not tested; make the histories change it");
}

/// Counts up to 2 values of each field. A field that survives with 2 different values is not reset to a default.
fn count_tested_values(values: &FieldValues) -> usize {
    values.values().map(|values| values.len().min(2)).sum()
}

/// Returns the state as a member reads it from a snapshot or a backup.
fn reread(state: &State) -> State {
    rmp_serde::from_slice(&rmp_serde::to_vec_named(state).unwrap()).unwrap()
}

/// Returns the state with which a cluster starts after restoring a backup.
fn restored(state: &State) -> State {
    let mut scenario = Scenario::new();
    scenario.state = reread(state);
    scenario.accept(Command::Cell(CellCommand::SuspendTenants));
    scenario.accept(Command::EndSessions { sessions: state.sessions().map(|(id, _)| id).collect() });
    scenario.accept(Command::AllocateNode);
    scenario.state
}

/// Describes each field of tenant state, with names in place of local IDs.
fn tenant_state(state: &State, values: &mut FieldValues) -> Vec<String> {
    let mut text = format!("{state:?}");
    for (id, corpus) in state.corpora() {
        text = text.replace(&format!("{id:?}"), &format!("corpus:{}", corpus.key));
    }
    for (id, ruleset) in state.rulesets() {
        text = text.replace(&format!("{id:?}"), &format!("ruleset:{}", ruleset.key));
    }
    let fields = items(text.strip_prefix("State {").unwrap().strip_suffix('}').unwrap()).into_iter();
    let fields = fields.filter(|field| !CLUSTER_FIELDS.contains(&field.split(':').next().unwrap()));
    fields.map(|field| canonical(&format!("State {{ {field} }}"), values)).collect()
}

/// Returns a cell after a random history.
fn random_cell(seed: u64) -> Scenario {
    let (rng, mut leader, mut scenario) = (&mut Rng::new(seed), Leader::new(), Scenario::new());
    for _ in 0..COMMANDS {
        let (stamp, mut command) = match rng.one_in(100) {
            true => (leader.stamp(rng), random_restriction(rng)),
            false if seed >= FIRST_IN_FORMAT_12 && rng.one_in(5) => {
                leader.step(&scenario.state, Kind::Format12, rng.next_u64())
            }
            false => leader.step(&scenario.state, random_kind(rng), rng.next_u64()),
        };
        vary(&mut command, rng);
        let events = scenario.state.apply(stamp, command);
        leader.on_event(&scenario.state, &events);
    }
    scenario.accept(join("source"));
    scenario
}

fn cell_with_replayed_chains() -> Scenario {
    let mut scenario = Scenario::with_chains();
    // A new destination has room for the replay.
    scenario.accept(Command::Alerts(AlertCommand::Delete { key: destination_key("hook") }));
    scenario.accept(put_destination("hook", spec_with_header(), true));
    scenario.accept(Command::Alerts(AlertCommand::Replay { key: destination_key("hook") }));
    into_cell(scenario)
}

fn cell_with_edited_resolution() -> Scenario {
    let mut scenario = Scenario::with_chains();
    for note in ["removed", "removed from all hosts"] {
        let (tenant, findings, user) = (Tenant::default(), vec![999], "ada".to_owned());
        let set = SetTriage { tenant, findings, state: TriageState::Resolved, note: Some(note.to_owned()), user };
        scenario.accept(Command::UpdateTriage(set.into()));
        scenario.wait_ms(1);
    }
    into_cell(scenario)
}

fn into_cell(mut scenario: Scenario) -> Scenario {
    scenario.accept(join("source"));
    scenario
}

/// Returns a cell whose hunt is being rescanned for new archive formats.
fn rescanning_cell() -> Scenario {
    let (mut scenario, corpus, _) = Scenario::with_scanned_archives(2);
    scenario.accept(Command::RaiseArchiveFormats { corpus, version: 2 });
    scenario.accept(join("source"));
    scenario
}

/// Returns a cell with a findings object that a later version did not change.
fn cell_with_unchanged_findings() -> Scenario {
    let (mut scenario, ..) = Scenario::with_segments(1);
    scenario.scan_next(&found(1, 1, &[]));
    scenario.push("rules", &["a", "b"]);
    scenario.scan_next(&unchanged(1, 1, &[]));
    scenario.accept(join("source"));
    scenario
}

/// Returns a cell whose corpus has a container size limit.
fn cell_with_containers() -> Scenario {
    let (mut scenario, corpus, _) = Scenario::with_segments(1);
    let stored = scenario.state.corpus(corpus).unwrap().clone();
    let spec = types::CorpusSpec { archives: Some(ArchiveLimits::MAX), ..stored.spec };
    scenario.accept(Command::PutCorpus { key: stored.key, spec });
    into_cell(scenario)
}

/// Returns a cell with a corpus that scans large files.
fn cell_with_large_files() -> Scenario {
    let (mut scenario, corpus, _) = Scenario::with_segments(1);
    let stored = scenario.state.corpus(corpus).unwrap().clone();
    let archives = Some(ArchiveLimits { scan_large_files: true, ..ArchiveLimits::MAX });
    let command = Command::PutCorpus { key: stored.key, spec: types::CorpusSpec { archives, ..stored.spec } };
    assert_eq!(command.format(), crate::LARGE_FILES_FORMAT);
    scenario.accept(command);
    into_cell(scenario)
}

/// Returns a cell with archives whose searched and skipped bytes are known.
fn cell_with_measured_archives() -> Scenario {
    let (mut scenario, corpus, _) = Scenario::with_segments(2);
    scenario.open_archives(corpus);
    let unpacker = Unpacker { formats_version: types::ARCHIVE_FORMATS_VERSION, passwords_id: 0 };
    for bytes in [100, 200] {
        let mut archive = listed_archive(&[ArchiveProblem::Encrypted], ArchiveLimits::DEFAULT, unpacker);
        archive.evidence = Some(EvidenceBytes { searched: bytes, skipped: bytes + 1 });
        let archives = SegmentArchives { listed: [(FileOrdinal(0), archive)].into(), ..SegmentArchives::default() };
        let done = ScanDone { matched: 1, findings: 1, archives: Some(archives), ..ScanDone::default() };
        scenario.scan_next(&AttemptResult::Done(done));
    }
    into_cell(scenario)
}

/// Returns a cell with an archive of packed programs.
fn cell_with_packed_programs() -> Scenario {
    let (mut scenario, ..) = Scenario::with_segments(1);
    let packed = [(FileOrdinal(3), 2)].into();
    scenario.scan_next(&AttemptResult::Done(ScanDone { packed, ..ScanDone::default() }));
    into_cell(scenario)
}

/// Returns a cell with files that got the results of identical ones.
fn cell_with_reused_files() -> Scenario {
    let (mut scenario, ..) = Scenario::with_segments(1);
    scenario.scan_next(&AttemptResult::Done(ScanDone { reused_files: 3, ..ScanDone::default() }));
    scenario.accept(join("source"));
    scenario
}

/// Returns a cell with a file that matched, but was not fully scanned.
fn partly_scanned_cell() -> Scenario {
    let (mut scenario, ..) = Scenario::with_segments(1);
    scenario.scan_next(&partly_scanned(&[(3, Exception::Unreadable)]));
    scenario.accept(join("source"));
    scenario
}

/// Returns a cell with a replaced manifest, and with lost manifests from before and after its last listing.
fn repaired_cell() -> Scenario {
    let (mut scenario, corpus, _) = Scenario::with_segments(3);
    scenario.accept(Command::ReplaceManifests { corpus, manifests: vec![(SegmentOrdinal(0), Digest::of(b"own"))] });
    scenario.accept(Command::RecordLostManifests { corpus, segments: vec![SegmentOrdinal(1)] });
    scenario.list(corpus, &[1]);
    scenario.accept(Command::RecordLostManifests { corpus, segments: vec![SegmentOrdinal(2)] });
    scenario.accept(join("source"));
    scenario
}

/// Returns a cell with an ingest-only token, a destination that has a header and is gone, and a ledger.
fn restricted_cell() -> Scenario {
    let (mut scenario, ..) = Scenario::with_segments(1);
    scenario.accept(create_token(true));
    scenario.accept(put_destination("hook", spec_with_header(), true));
    scenario.accept(scenario.report_gone("hook"));
    scenario.accept(Command::Access(AccessCommand::MarkImported));
    scenario.accept(join("source"));
    scenario
}

/// Returns a cell whose destination has handled one of two live results.
fn cell_with_live_alerts() -> Scenario {
    let (mut scenario, corpus, _) = Scenario::with_segments(0);
    scenario.accept(Command::EnableFormat13);
    scenario.accept(put_destination("hook", spec_with_header(), true));
    scenario.list(corpus, &[10, 10]);
    (0..2).for_each(|_| scenario.scan_next(&found(1, 2, &[])));
    let rule = RuleKey { ruleset: name("rules"), rule: "a".to_owned() };
    scenario.accept(Command::Alerts(AlertCommand::Progress(Progress {
        key: destination_key("hook"),
        generation: scenario.destination("hook").generation,
        lane: Lane::Live,
        from: Cursor::at(0),
        to: Cursor::at(1),
        delivered: 2,
        held_back: 0,
        failed: 0,
        tallies: Some(Tallies {
            windows: [(rule.clone(), CapWindow::default())].into(),
            authors: [(rule, "Ada".to_owned())].into(),
            ..Tallies::default()
        }),
    })));
    scenario.accept(join("source"));
    scenario
}

/// Returns a cell whose destination awaits two triage changes and their replay.
fn cell_with_triage_events() -> Scenario {
    let mut scenario = Scenario::new();
    scenario.accept(put_destination("hook", types::DestinationSpec { triage: true, ..spec_with_header() }, true));
    for finding in [1, 2] {
        let (tenant, findings, user) = (Tenant::default(), vec![finding], "ada".to_owned());
        let set = SetTriage { tenant, findings, state: TriageState::Resolved, note: None, user };
        scenario.accept(Command::UpdateTriage(set.into()));
        scenario.wait_ms(1);
    }
    scenario.accept(Command::Alerts(AlertCommand::Replay { key: destination_key("hook") }));
    scenario.accept(join("source"));
    scenario
}

/// Returns a cell with verdicts, a queue of them, and a verdict-only token.
fn cell_with_verdicts(number: u32) -> Scenario {
    let mut scenario = Scenario::with_queued_verdicts(number);
    scenario.accept(join("source"));
    scenario
}

/// Returns a restored cell with a corpus that was added after the ruleset.
fn cell_with_late_corpus() -> Scenario {
    let (mut scenario, _) = Scenario::with_late_corpus();
    scenario.state.invalidate_listings();
    scenario.accept(join("source"));
    scenario
}

/// Returns a cell whose destination awaits a finding from before it was added.
fn cell_with_late_destination() -> Scenario {
    let (mut scenario, ..) = Scenario::with_segments(1);
    scenario.scan_next(&found(1, 1, &[]));
    scenario.accept(put_destination_since("hook", types::Timestamp(1)));
    into_cell(scenario)
}

/// Returns a cell whose ruleset has skipped different rules in different versions.
fn cell_with_disabled_rules() -> Scenario {
    let (mut scenario, ..) = Scenario::with_segments(1);
    for command in [Command::EnableFormat13, disable_only(&["a"]), disable_only(&["b"]), join("source")] {
        scenario.accept(command);
    }
    scenario
}

/// Returns a cell with held and deferred rules, a version that had no estimate yet, and an approval.
fn cell_with_held_rules() -> Scenario {
    let (mut scenario, ..) = Scenario::with_held_rules();
    scenario.push("rules", &["later"]);
    let change = BudgetChange::Approve { corpus: None, by: "ada".to_owned() };
    let (key, version) = (ruleset_key("rules"), RulesetVersion(2));
    scenario.accept(Command::Budget(BudgetCommand { key, version, change }));
    scenario.accept(join("source"));
    scenario
}

/// Returns a cell with a host pattern, and a file whose time of deletion is known.
fn cell_with_hosts() -> Scenario {
    let (mut scenario, corpus, _) = Scenario::with_segments(1);
    let stored = scenario.state.corpus(corpus).unwrap().clone();
    let spec = types::CorpusSpec { host_pattern: Some("{host}".parse().unwrap()), ..stored.spec };
    scenario.accept(Command::PutCorpus { key: stored.key, spec });
    let (listing, gone) = (scenario.start_listing(corpus), vec![(SegmentOrdinal(0), vec![types::FileOrdinal(3)])]);
    scenario.accept(Command::AppendSegments { lease: listing.lease, segments: Vec::new(), gone });
    scenario.finish_listing(&listing);
    scenario.accept(join("source"));
    scenario
}

/// Returns a cell that keeps the host pattern of a removed corpus for a started finding.
fn cell_with_removed_corpus() -> Scenario {
    let (mut scenario, corpus, _) = Scenario::with_segments(1);
    let stored = scenario.state.corpus(corpus).unwrap().clone();
    let spec = types::CorpusSpec { host_pattern: Some("*/{host}".parse().unwrap()), ..stored.spec };
    scenario.accept(Command::PutCorpus { key: stored.key.clone(), spec });
    let (tenant, state, user) = (Tenant::default(), TriageState::InProgress, "ada".to_owned());
    scenario.accept(Command::SetTriage(SetTriage { tenant, findings: vec![1], state, note: None, user }));
    scenario.accept(Command::DeleteCorpus { key: stored.key });
    scenario.accept(join("source"));
    scenario
}

/// Returns a cell whose feed has a token header and a report.
fn cell_with_feed_details(number: u32) -> Scenario {
    let mut scenario = Scenario::with_feed_details(number);
    scenario.accept(join("source"));
    scenario
}

/// Returns a cell with an active report, and a later one that needs no scan.
fn cell_with_reports() -> Scenario {
    let (mut scenario, ..) = Scenario::with_segments(1);
    scenario.add_report("first", true, "ada");
    scenario.activate_report("first");
    scenario.wait_ms(1);
    scenario.add_report("second", false, "bob");
    scenario.accept(join("source"));
    scenario
}

/// Returns a cell with two started findings in different pinned objects.
fn pinning_cell() -> Scenario {
    let (mut scenario, tenant, user) = (Scenario::new(), Tenant::default(), "ada".to_owned());
    let (findings, state) = (vec![1, 2], TriageState::InProgress);
    scenario.accept(Command::SetTriage(SetTriage { tenant: tenant.clone(), findings, state, note: None, user }));
    let pin = |number: u32| Pin {
        corpus: name(&number.to_string()),
        segment: SegmentOrdinal(number),
        ruleset: name(&number.to_string()),
        version: RulesetVersion(number),
        lease: LeaseId { index: number.into(), slot: 0 },
    };
    scenario.accept(Command::PinFindings(PinFindings { tenant, findings: vec![(1, pin(1)), (2, pin(2))] }));
    scenario.accept(join("source"));
    scenario
}

/// Randomizes the fields that the scheduler stores but does not act on. The history generator leaves those fields
/// constant.
fn vary(command: &mut Command, rng: &mut Rng) {
    let number = 1 + rng.below_u32(9);
    let (large, text) = (u64::from(number), number.to_string());
    let limits = ArchiveLimits {
        max_depth: number,
        max_members: number.into(),
        max_total_bytes: large,
        max_container_bytes: 0,
        scan_large_files: false,
    };
    match command {
        Command::PutCorpus { spec, .. } => {
            (spec.include, spec.exclude, spec.datasets) = (vec![text.clone()], vec![text.clone()], vec![name(&text)]);
            spec.archives = spec.archives.and(Some(limits));
        }
        Command::Approvals(ApprovalCommand::Approve { by, .. })
        | Command::Approvals(ApprovalCommand::PutCorpus { by: Author::Curator { name: by }, .. }) => *by = text,
        Command::SettleListing { result: ListingResult::DoneWithMounts { skipped, mounts }, .. } => {
            *skipped = Skipped { symlinks: large, unreadable: large, ..*skipped };
            (mounts[0].key, mounts[0].created_ns) = (text.into_bytes(), Some(number.into()));
        }
        Command::PutRuleset { engine, conventions, .. } if number == 1 => {
            (*engine, *conventions) = (Engine::YaraX, types::Conventions::Thor);
        }
        Command::Feeds(FeedCommand::Put { spec, .. }) if number <= 2 => spec.engine = Engine::YaraX,
        Command::SettleAttempt { results, .. } => {
            for result in results {
                let AttemptResult::Done(done) = &mut result.outcome else { continue };
                done.rule_failures.rules.insert(text.clone(), "too slow".to_owned());
                for archive in done.archives.iter_mut().flat_map(|archives| archives.listed.values_mut()) {
                    (archive.members, archive.expanded_bytes, archive.detail) = (large, large, text.clone());
                    (archive.settings.max_member_bytes, archive.settings.unpacker.formats_version) = (large, number);
                    archive.settings.limits = limits;
                }
            }
        }
        _ => {}
    }
}
