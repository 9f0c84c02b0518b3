//! Pins the log format of every kind of command, and checks its encoded size.
//!
//! The expected formats are numbers instead of constants, because released members depend on the numbers.

use std::collections::{BTreeMap, BTreeSet};

use serde::de::IgnoredAny;
use types::{
    ArchiveLimits, Conventions, CorpusId, CorpusSelection, CorpusSpec, DestinationSpec, Digest, Engine, Exception,
    FeedSource, FeedSpec, FileOrdinal, HostPattern, IdentityLevel, LeaseId, ReadBudget, RuleFailures, RulesetId,
    RulesetVersion, SegmentArchives, SegmentOrdinal, SessionId, Skipped, SuppressionTarget, Tenant, Timestamp,
    Unpacker,
};

use super::harness::{
    clean, corpus_key, create_token, destination_key, destination_spec, disable_only, listed_archive, push,
    push_yara_x, put_destination, put_destination_since, ruleset_key, spec_with_header,
};
use crate::{
    AccessCommand, Advance, AlertCommand, ApprovalCommand, AttemptResult, Author, BucketReads, BudgetChange,
    BudgetCommand, CellCommand, Command, CompactionCommand, CompactionResult, DatasetCommand, EffectsChange,
    EffectsCommand, FeedCommand, Grant, HashIndexCommand, IndexReport, IndexResult, ListingResult, MergedResult,
    NEWEST_FORMAT, PinFindings, PolicyChange, PolicyCommand, QueryChange, QueryCommand, QuietPush, Reasons,
    ReportAnswer, ReportChange, ReportCommand, ReportRecord, RescanScope, ReturnedJobs, RulesetResult, RulesetState,
    ScanDone, SetTriage, Share, TriageState, UnitChanges, UpdateTriage, ValuesObject, ValuesResult, VerdictCommand,
    VersionPush, Work,
};

const CORPUS: CorpusId = CorpusId(1);
const RULESET: RulesetId = RulesetId(1);
const VERSION: RulesetVersion = RulesetVersion(1);
const LEASE: LeaseId = LeaseId { index: 1, slot: 0 };
const SESSION: SessionId = SessionId { index: 1, slot: 0 };

fn corpus_specs() -> Vec<(u32, CorpusSpec)> {
    let plain = CorpusSpec::default;
    let archives = |max_container_bytes, scan_large_files| CorpusSpec {
        archives: Some(ArchiveLimits { max_container_bytes, scan_large_files, ..ArchiveLimits::DEFAULT }),
        ..plain()
    };
    vec![
        (0, plain()),
        (7, archives(0, false)),
        (11, CorpusSpec { no_compaction: true, ..plain() }),
        (12, CorpusSpec { all_hashes: true, ..plain() }),
        (13, CorpusSpec { read_budget: Some(ReadBudget::Bytes(1)), ..plain() }),
        (13, CorpusSpec { host_pattern: HostPattern::parse_setting("{host}/").unwrap(), ..plain() }),
        (13, CorpusSpec { gating_rulesets: vec!["rules".parse().unwrap()], all_hashes: true, ..plain() }),
        (14, archives(1, false)),
        (15, archives(1, true)),
        (16, CorpusSpec { dataset_roles: [("known".parse().unwrap(), types::DatasetRole::Good)].into(), ..plain() }),
    ]
}

fn scan_results() -> Vec<(u32, ScanDone)> {
    let plain = ScanDone::default;
    let file = FileOrdinal(0);
    let mut reasons = Reasons::default();
    reasons.add("access denied", [file]);
    let archives = |max_container_bytes, evidence| {
        let limits = ArchiveLimits { max_container_bytes, ..ArchiveLimits::DEFAULT };
        let mut archive = listed_archive(&[], limits, Unpacker { formats_version: 1, passwords_id: 0 });
        archive.evidence = evidence;
        let archives = SegmentArchives { listed: [(file, archive)].into(), ..SegmentArchives::default() };
        ScanDone { archives: Some(archives), ..plain() }
    };
    let rules = [("rule".to_owned(), "too many matches".to_owned())].into();
    vec![
        (0, plain()),
        (2, ScanDone { rule_failures: RuleFailures { files: 1, rules }, ..plain() }),
        (6, ScanDone { reasons, ..plain() }),
        (7, archives(0, None)),
        (11, ScanDone { index_excluded: 1, ..plain() }),
        (11, ScanDone { index: Some(IndexReport::Lost), ..plain() }),
        (12, ScanDone { bucket_reads: BucketReads { requests: 1, bytes: 1 }, ..plain() }),
        (12, ScanDone { identity_level: Some(IdentityLevel(1)), ..plain() }),
        (13, ScanDone { unchanged: true, ..plain() }),
        (13, ScanDone { partly_scanned: vec![(file, Exception::TooLarge)], ..plain() }),
        (14, ScanDone { reused_files: 1, ..plain() }),
        (14, ScanDone { comparison: Some(Box::default()), ..plain() }),
        (14, archives(1, None)),
        (15, archives(0, Some(types::EvidenceBytes::default()))),
        (15, ScanDone { packed: [(file, 1)].into(), unchanged: true, ..plain() }),
        (16, ScanDone { values: Some(ValuesResult::default()), ..plain() }),
    ]
}

/// Returns the commands that carry a corpus's settings or a scan's result, in each place that can hold one.
fn corpus_and_result_commands() -> Vec<(u32, Command)> {
    let mut commands = Vec::new();
    for (format, spec) in corpus_specs() {
        let key = corpus_key("files");
        commands.push((format, Command::PutCorpus { key: key.clone(), spec: spec.clone() }));
        commands
            .push((format.max(6), Command::Approvals(ApprovalCommand::PutCorpus { key, spec, by: Author::Analyst })));
    }
    let result = |outcome| RulesetResult { ruleset: RULESET, to: VERSION, outcome };
    for (format, done) in scan_results() {
        let outcome = AttemptResult::Done(done);
        let results = vec![result(clean()), result(outcome.clone()), result(clean())];
        commands.push((format, Command::SettleAttempt { lease: LEASE, results: results.clone() }));
        commands.push((format.max(4), Command::SettleCompact { lease: LEASE, outcome: clean(), others: results }));
        commands.push((format.max(4), Command::SettleCompact { lease: LEASE, outcome, others: Vec::new() }));
    }
    commands
}

fn merged(values: ValuesObject) -> Command {
    let segment = types::SegmentDescriptor { manifest: Digest::of(b"merged"), files: 1, bytes: 1 };
    let results = vec![MergedResult { values, ..MergedResult::empty(RULESET) }];
    let result = CompactionResult::Done { segment, results, index_format: 0, identity_level: None };
    Command::Compaction(CompactionCommand::Settle { lease: LEASE, result })
}

fn job_commands() -> Vec<(u32, Command)> {
    let grant = |work| Command::GrantLeases { grants: vec![Grant { session: SESSION, work }] };
    let listed = |result| Command::SettleListing { lease: LEASE, result };
    let indexed = |result| Command::SettleIndex { lease: LEASE, result };
    let rescan = |scope| Command::Rescan { hunts: vec![(CORPUS, RULESET)], scope };
    let repair = |lost_identities| Command::Repair { corpus: CORPUS, rescan: vec![], list_now: true, lost_identities };
    let advance = Advance { corpus: CORPUS, ruleset: RULESET, from: VERSION, to: VERSION, segments: (0..9).collect() };
    vec![
        (0, Command::OpenSession { worker: "worker".to_owned() }),
        (0, Command::EndSessions { sessions: vec![SESSION] }),
        (0, grant(Work::List { corpus: CORPUS })),
        (11, grant(Work::LookUp { corpus: CORPUS })),
        (4, Command::GrantSegments { grants: vec![] }),
        (0, Command::AppendSegments { lease: LEASE, segments: vec![], gone: vec![] }),
        (14, Command::AppendTracked { lease: LEASE, segments: vec![], gone: vec![], ended: vec![] }),
        (0, listed(ListingResult::Done { skipped: Skipped::default() })),
        (6, listed(ListingResult::DoneWithMounts { skipped: Skipped::default(), mounts: vec![] })),
        (11, listed(ListingResult::LookedUp)),
        (11, indexed(IndexResult::Done { format: 1, identity_level: None })),
        (12, indexed(IndexResult::Done { format: 1, identity_level: Some(IdentityLevel(1)) })),
        (13, indexed(IndexResult::MergePrepared)),
        (11, Command::Compaction(CompactionCommand::Expire { corpora: vec![CORPUS], before: Timestamp(1) })),
        (1, rescan(RescanScope::Everything { before: Timestamp(1) })),
        (5, rescan(RescanScope::Incomplete)),
        (6, rescan(RescanScope::Missing)),
        (16, rescan(RescanScope::Datasets)),
        (16, Command::Datasets { corpus: CORPUS, command: DatasetCommand::Withdraw { rulesets: vec![RULESET] } }),
        (11, merged(ValuesObject::Unrecorded)),
        (16, merged(ValuesObject::Empty)),
        (7, Command::RescanArchives { corpus: CORPUS, ruleset: RULESET, segments: vec![] }),
        (12, Command::RaiseArchiveFormats { corpus: CORPUS, version: 2 }),
        (11, Command::Relist { corpus: CORPUS }),
        (16, Command::Gaps { corpus: CORPUS, command: crate::GapCommand::AcknowledgePaths }),
        (16, Command::Deletion { key: corpus_key("files"), command: crate::DeletionCommand::Expire }),
        (6, repair(vec![])),
        (12, repair(vec![SegmentOrdinal(0)])),
        (13, Command::ReplaceManifests { corpus: CORPUS, manifests: vec![] }),
        (13, Command::RecordLostManifests { corpus: CORPUS, segments: vec![] }),
        (13, Command::HashIndex { corpus: CORPUS, command: HashIndexCommand::FinishMerge { id: 1 } }),
        (14, Command::AdvanceSegments(advance)),
        (15, Command::ReturnJobs(ReturnedJobs::Lease(LEASE))),
    ]
}

fn ruleset_commands() -> Vec<(u32, Command)> {
    let key = || ruleset_key("rules");
    let digest = Digest::of(b"rules");
    let put = |author: Option<&str>, wanted| {
        let mut command = push("rules", &["a", "b"], CorpusSelection::All);
        if let Command::PutRuleset { by, conventions, .. } = &mut command {
            *by = author.map(str::to_owned);
            *conventions = wanted;
        }
        command
    };
    let changes = |push| Command::PushChanges(Box::new(UnitChanges { base: digest, removed: vec![digest], push }));
    let quiet = || {
        let plain = VersionPush::new(put(None, Conventions::Dragnet));
        VersionPush { quiet: Some(QuietPush::default()), ..plain }.into_command()
    };
    let answer = ReportAnswer { at: Timestamp(1), unhashed: BTreeMap::new(), has_alerted: false };
    let feed = || FeedSpec::new(FeedSource::Url { url: "https://a.test/r".to_owned() });
    let put_feed = |spec| {
        Command::Feeds(FeedCommand::Put { key: key(), spec: Box::new(spec), by: "ada".to_owned(), approve: true })
    };
    let report = |change| Command::Report(Box::new(ReportCommand { key: key(), change }));
    let record = ReportRecord { digest, findings: digest, as_of: Timestamp(1) };
    vec![
        (0, put(None, Conventions::Dragnet)),
        (12, put(Some("ada"), Conventions::Dragnet)),
        (12, push_yara_x("rules")),
        (15, put(Some("ada"), Conventions::Thor)),
        (13, changes(put(None, Conventions::Dragnet))),
        (15, changes(put(None, Conventions::Thor))),
        (12, VersionPush::new(put(Some("ada"), Conventions::Dragnet)).into_command()),
        (16, quiet()),
        (16, changes(quiet())),
        (0, Command::SetRulesetState { key: key(), state: RulesetState::Active }),
        (13, Command::SkipDisabledRules { key: key() }),
        (10, put_feed(feed())),
        (12, put_feed(FeedSpec { engine: Engine::YaraX, ..feed() })),
        (13, put_feed(FeedSpec { selective_first: true, ..feed() })),
        (13, put_feed(FeedSpec { token_header: Some("x-key".to_owned()), ..feed() })),
        (15, put_feed(FeedSpec { hold_losses: true, ..feed() })),
        (16, put_feed(FeedSpec { quiet: true, ..feed() })),
        (13, Command::Budget(BudgetCommand { key: key(), version: VERSION, change: BudgetChange::Resume })),
        (13, report(ReportChange::Refresh)),
        (14, report(ReportChange::Record { created_at: Timestamp(1), previous: None, record })),
        (16, report(ReportChange::Answer(answer))),
        (15, Command::Query(Box::new(QueryCommand { key: key(), change: QueryChange::Cancel }))),
    ]
}

fn tenant_commands() -> Vec<(u32, Command)> {
    let tenant = Tenant::default;
    let user = || "ada".to_owned();
    let destination = |spec| put_destination("hook", spec, true);
    let verdicts = |command| Command::Verdicts { corpus: CORPUS, command };
    let set = SetTriage { tenant: tenant(), findings: vec![1], state: TriageState::Resolved, note: None, user: user() };
    let update = UpdateTriage {
        tenant: tenant(),
        findings: vec![1],
        state: None,
        note: None,
        assignee: None,
        forget: false,
        user: user(),
    };
    let severity =
        PolicyChange::SetDefaultSeverity { ruleset: "rules".parse().unwrap(), severity: None, managed: false };
    let suppress = |target| {
        let change = PolicyChange::Suppress { target, reason: "signed".to_owned(), expires_at: None };
        Command::Policy(PolicyCommand { tenant: tenant(), user: user(), change })
    };
    let sha256 = Digest::of(b"file");
    let rules = |details| {
        let changes = Some(crate::RuleChanges { details, ..Default::default() });
        let change = EffectsChange::Rules { ruleset: "rules".parse().unwrap(), version: VERSION, changes };
        Command::Effects(Box::new(EffectsCommand { tenant: tenant(), change }))
    };
    vec![
        (0, Command::DeleteCorpus { key: corpus_key("files") }),
        (4, Command::SetShare { tenant: tenant(), share: Share { weight: 1, max_jobs: None } }),
        (9, Command::SetTriage(set)),
        (12, Command::UpdateTriage(update)),
        (13, Command::PinFindings(PinFindings { tenant: tenant(), findings: vec![] })),
        (9, create_token(false)),
        (12, create_token(true)),
        (10, destination(destination_spec())),
        (12, destination(spec_with_header())),
        (13, destination(DestinationSpec { triage: true, ..destination_spec() })),
        (13, destination(DestinationSpec { verdicts: true, ..destination_spec() })),
        (14, destination(DestinationSpec { role_arn: Some("role".to_owned()), ..destination_spec() })),
        (16, put_destination_since("hook", Timestamp(1))),
        (12, Command::Alerts(AlertCommand::Gone { key: destination_key("hook"), generation: 1, revision: 1 })),
        (12, disable_only(&["noisy"])),
        (15, Command::Policy(PolicyCommand { tenant: tenant(), user: user(), change: severity })),
        (12, suppress(SuppressionTarget::Hash(sha256))),
        (16, suppress(SuppressionTarget::Content { ruleset: None, rule: "noisy".to_owned(), sha256 })),
        (13, verdicts(VerdictCommand::Decide { after: 0, segments: vec![] })),
        (14, verdicts(VerdictCommand::Withdraw { sha256: Digest::of(b"file") })),
        (15, rules(None)),
        (16, rules(Some(Box::default()))),
    ]
}

fn cluster_commands() -> Vec<(u32, Command)> {
    vec![
        (0, Command::AllocateNode),
        (3, Command::RecordEnded { hunts: vec![(CORPUS, RULESET)] }),
        (3, Command::DeleteExpired { hunts: vec![], versions: vec![(RULESET, VERSION)] }),
        (8, Command::Cell(CellCommand::SuspendTenants)),
        (15, Command::Cell(CellCommand::SetHeld { tenant: Tenant::default(), is_held: true })),
        (12, Command::Access(AccessCommand::MarkImported)),
        (12, Command::Rewind { from: Timestamp(2), to: Timestamp(1) }),
        (14, Command::EnableLifecycle),
    ]
}

/// Returns commands of every kind, each after its format.
fn examples() -> Vec<(u32, Command)> {
    let mut examples =
        [corpus_and_result_commands(), job_commands(), ruleset_commands(), tenant_commands(), cluster_commands()]
            .concat();
    for format in 9..=NEWEST_FORMAT {
        examples.push((format, Command::enabling(format).expect("a tenant of any format must be able to move")));
    }
    examples
}

#[test]
fn commands_have_their_released_formats() {
    for (format, command) in examples() {
        assert_eq!(command.format(), format, "{command:?}");
    }
}

#[test]
fn results_without_dataset_values_have_their_earlier_formats() {
    let mut results = examples();
    results.retain(|(_, command)| matches!(command, Command::SettleAttempt { .. } | Command::Compaction(_)));
    for (format, mut command) in results {
        command.remove_dataset_values();
        assert!(if format == 16 { command.format() <= 11 } else { command.format() == format }, "{command:?}");
    }
}

#[test]
fn command_that_enables_a_newer_format_is_unreadable() {
    let encode = |format| rmp_serde::to_vec_named(&Command::EnableFormat(format)).unwrap();
    let reread = |format| rmp_serde::from_slice::<Command>(&encode(format));
    assert_eq!(reread(NEWEST_FORMAT).unwrap(), Command::EnableFormat(NEWEST_FORMAT));
    assert!(reread(NEWEST_FORMAT + 1).is_err());
}

#[test]
fn encoded_size_is_the_length_of_the_encoding() {
    for (_, command) in examples() {
        assert_eq!(command.encoded_size(), rmp_serde::to_vec_named(&command).unwrap().len(), "{command:?}");
    }
}

#[test]
fn examples_have_every_kind_of_command() {
    // Serde lists the stored names of all variants when it rejects an unknown one.
    let unknown = rmp_serde::to_vec_named("Unknown").unwrap();
    let error = rmp_serde::from_slice::<Command>(&unknown).unwrap_err().to_string();
    let (_, names) = error.split_once("expected one of ").unwrap();
    let kinds: BTreeSet<String> = names.split(", ").map(|name| name.trim_matches('`').to_owned()).collect();

    let mut covered = BTreeSet::new();
    for (_, command) in examples() {
        // A variant is stored as its name, or as a map from its name to its fields.
        let bytes = rmp_serde::to_vec_named(&command).unwrap();
        if let Ok(name) = rmp_serde::from_slice::<String>(&bytes) {
            covered.insert(name);
        } else {
            covered.extend(rmp_serde::from_slice::<BTreeMap<String, IgnoredAny>>(&bytes).unwrap().into_keys());
        }
    }
    assert_eq!(covered, kinds);
}
