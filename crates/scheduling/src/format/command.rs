//! Computes the log format of a command.
//!
//! The matches have no wildcard arm, so a new variant does not compile until it has a format.

use types::{SegmentArchives, SuppressionTarget};

use super::{
    corpus_spec_format, destination_spec_format, feed_spec_format, newest, newest_used, review_format, token_format,
    version_format,
};
use crate::{
    ACCESS_FORMAT, ADVANCE_FORMAT, ALERTS_FORMAT, APPROVALS_FORMAT, ARCHIVES_FORMAT, ASSIGNEES_FORMAT, AlertCommand,
    ApprovalCommand, AttemptResult, BUCKET_READS_FORMAT, CATCH_UP_FORMAT, CELLS_FORMAT, CONTAINERS_FORMAT,
    CONTENT_TARGET_FORMAT, CellCommand, Command, CompactionCommand, CompactionResult, DATASETS_FORMAT,
    DEFAULT_SEVERITY_FORMAT, DELIVERY_FORMAT, DISABLED_RULES_FORMAT, EFFECTS_FORMAT, EVIDENCE_FORMAT, EffectsChange,
    FEED_DETAILS_FORMAT, FORMATS_RESCAN_FORMAT, FeedCommand, GAPS_FORMAT, GATES_FORMAT, HASH_INDEX_FORMAT, HOLD_FORMAT,
    IDENTITIES_FORMAT, IndexResult, KNOWN_BAD_FORMAT, LARGE_MERGES_FORMAT, LIFECYCLE_FORMAT, LIVE_LANE_FORMAT,
    LOSSES_FORMAT, Lane, ListingResult, NEWEST_FORMAT, PACKED_FORMAT, PARTLY_SCANNED_FORMAT, PINS_FORMAT,
    POLICY_FORMAT, PREDECESSORS_FORMAT, PolicyChange, QUERIES_FORMAT, QUIET_FORMAT, QueryChange, READ_BUDGET_FORMAT,
    RECORDS_FORMAT, RECOVERY_FORMAT, REPORTS_FORMAT, RETURNS_FORMAT, REUSED_FILES_FORMAT, ReportChange, RescanScope,
    RulesetResult, SCALE_FORMAT, ScanDone, TALLY_AUTHORS_FORMAT, TRIAGE_FORMAT, TokenCommand, UNCHANGED_FORMAT,
    UNIT_CHANGES_FORMAT, VERDICTS_FORMAT, VerdictCommand, Work,
};

impl Command {
    /// Returns the log format that a member must support to read this command. Every release reads format 0.
    ///
    /// A member stops when it reaches a command in an unknown format. The leader therefore proposes a command only
    /// after all members support the command's format.
    pub fn format(&self) -> u32 {
        match self {
            Self::PutCorpus { spec, .. } => corpus_spec_format(spec),
            Self::DeleteCorpus { .. } => 0,
            Self::Approvals(command) => APPROVALS_FORMAT.max(approval_format(command)),
            Self::PutRuleset { engine, conventions, uses_known_bad, by, .. } => {
                version_format(*engine, *conventions, *uses_known_bad, by.as_deref())
            }
            Self::PushChanges(changes) => UNIT_CHANGES_FORMAT.max(changes.push.format()),
            Self::PushVersion(version) => QUIET_FORMAT.max(version.push.format()),
            Self::SetRulesetState { .. } => 0,
            Self::SkipDisabledRules { .. } => DISABLED_RULES_FORMAT,

            Self::OpenSession { .. } | Self::EndSessions { .. } | Self::AllocateNode => 0,
            Self::GrantLeases { grants } => newest(grants.iter().map(|grant| work_format(&grant.work))),
            Self::GrantSegments { .. } | Self::SetShare { .. } => 4,
            Self::SettleAttempt { results, .. } => results_format(results),
            Self::SettleCompact { outcome, others, .. } => newest([4, outcome_format(outcome), results_format(others)]),
            Self::AppendSegments { .. } => 0,
            Self::AppendTracked { .. } => LIFECYCLE_FORMAT,
            Self::SettleListing { result, .. } => listing_format(result),
            Self::SettleIndex { result, .. } => SCALE_FORMAT.max(index_format(result)),
            Self::Compaction(command) => SCALE_FORMAT.max(compaction_format(command)),
            Self::AdvanceSegments(_) => ADVANCE_FORMAT,
            Self::ReturnJobs(_) => RETURNS_FORMAT,

            Self::Rescan { scope, .. } => rescan_format(scope),
            Self::RescanArchives { .. } => ARCHIVES_FORMAT,
            Self::RaiseArchiveFormats { .. } => FORMATS_RESCAN_FORMAT,
            Self::Relist { .. } => SCALE_FORMAT,
            Self::RecordEnded { .. } | Self::DeleteExpired { .. } => 3,
            Self::Repair { lost_identities, .. } => {
                newest_used([(!lost_identities.is_empty(), IDENTITIES_FORMAT)]).max(6)
            }
            Self::ReplaceManifests { .. } | Self::RecordLostManifests { .. } => PREDECESSORS_FORMAT,
            Self::Rewind { .. } => RECOVERY_FORMAT,

            Self::Cell(command) => cell_format(command),
            Self::SetTriage(_) => TRIAGE_FORMAT,
            Self::UpdateTriage(_) => ASSIGNEES_FORMAT,
            Self::PinFindings(_) => PINS_FORMAT,
            Self::Tokens(command) => TRIAGE_FORMAT.max(token_command_format(command)),
            Self::Access(_) => ACCESS_FORMAT,
            Self::Alerts(command) => ALERTS_FORMAT.max(alert_format(command)),
            Self::Feeds(command) => ALERTS_FORMAT.max(feed_format(command)),
            Self::Policy(command) => policy_format(&command.change),
            Self::HashIndex { .. } => HASH_INDEX_FORMAT,
            Self::Verdicts { command, .. } => VERDICTS_FORMAT.max(verdict_format(command)),
            Self::Budget(_) => READ_BUDGET_FORMAT,
            Self::Report(command) => report_format(&command.change),
            Self::Query(command) => query_format(&command.change),
            Self::Effects(command) => effects_format(&command.change),
            Self::Datasets { .. } => DATASETS_FORMAT,
            Self::Gaps { .. } => GAPS_FORMAT,
            Self::Deletion { .. } => crate::DELETION_FORMAT,

            Self::EnableTriage => TRIAGE_FORMAT,
            Self::EnableAlerts => ALERTS_FORMAT,
            Self::EnableScale => SCALE_FORMAT,
            Self::EnableRecovery => RECOVERY_FORMAT,
            Self::EnableFormat13 => 13,
            Self::EnableFormat14 => 14,
            Self::EnableLifecycle => LIFECYCLE_FORMAT,
            Self::EnableFormat15 => 15,
            Self::EnableFormat(format) => DATASETS_FORMAT.max(*format),
        }
    }

    /// Returns the command that only records that every member supports `format`. Formats below 9 have none, nor do
    /// those that this release does not know.
    pub fn enabling(format: u32) -> Option<Self> {
        match format {
            TRIAGE_FORMAT => Some(Self::EnableTriage),
            ALERTS_FORMAT => Some(Self::EnableAlerts),
            SCALE_FORMAT => Some(Self::EnableScale),
            RECOVERY_FORMAT => Some(Self::EnableRecovery),
            13 => Some(Self::EnableFormat13),
            14 => Some(Self::EnableFormat14),
            15 => Some(Self::EnableFormat15),
            DATASETS_FORMAT..=NEWEST_FORMAT => Some(Self::EnableFormat(format)),
            _ => None,
        }
    }
}

fn results_format(results: &[RulesetResult]) -> u32 {
    newest(results.iter().map(|result| outcome_format(&result.outcome)))
}

fn outcome_format(outcome: &AttemptResult) -> u32 {
    match outcome {
        AttemptResult::Done(done) => scan_format(done),
        AttemptResult::Failed { .. } | AttemptResult::TransientFailure { .. } => 0,
    }
}

fn scan_format(done: &ScanDone) -> u32 {
    // Every field is named, so that a new one does not compile until it has a format. An older member would silently
    // drop it, and its state would diverge.
    let ScanDone {
        matched: _,
        findings: _,
        excepted: _,
        scanned_bytes: _,
        rule_failures,
        reasons,
        archives,
        index_excluded,
        index,
        bucket_reads,
        identity_level,
        unchanged,
        partly_scanned,
        reused_files,
        comparison,
        packed,
        values,
    } = done;
    newest_used([
        (!rule_failures.is_empty(), 2),
        (!reasons.is_empty(), 6),
        (archives.is_some(), ARCHIVES_FORMAT),
        (*index_excluded > 0 || index.is_some(), SCALE_FORMAT),
        (!bucket_reads.is_empty(), BUCKET_READS_FORMAT),
        (identity_level.is_some(), IDENTITIES_FORMAT),
        (*unchanged, UNCHANGED_FORMAT),
        (!partly_scanned.is_empty(), PARTLY_SCANNED_FORMAT),
        (*reused_files > 0, REUSED_FILES_FORMAT),
        (comparison.is_some(), LIFECYCLE_FORMAT),
        (archives.as_ref().is_some_and(SegmentArchives::uses_containers), CONTAINERS_FORMAT),
        (archives.as_ref().is_some_and(SegmentArchives::has_evidence), EVIDENCE_FORMAT),
        (!packed.is_empty(), PACKED_FORMAT),
        (values.is_some(), DATASETS_FORMAT),
    ])
}

fn work_format(work: &Work) -> u32 {
    match work {
        Work::Scan { .. } | Work::List { .. } => 0,
        Work::ListRange { .. } | Work::LookUp { .. } | Work::Compact { .. } | Work::Index { .. } => SCALE_FORMAT,
    }
}

fn listing_format(result: &ListingResult) -> u32 {
    match result {
        ListingResult::Done { .. } | ListingResult::Failed { .. } => 0,
        ListingResult::DoneWithMounts { .. } => 6,
        ListingResult::Split { .. } | ListingResult::Ranges { .. } | ListingResult::LookedUp => SCALE_FORMAT,
    }
}

fn index_format(result: &IndexResult) -> u32 {
    match result {
        IndexResult::Done { identity_level, .. } => newest_used([(identity_level.is_some(), IDENTITIES_FORMAT)]),
        IndexResult::Failed { .. } => 0,
        IndexResult::MergePrepared => LARGE_MERGES_FORMAT,
    }
}

fn compaction_format(command: &CompactionCommand) -> u32 {
    match command {
        CompactionCommand::Settle { result: CompactionResult::Done { identity_level, results, .. }, .. } => {
            let has_values = results.iter().any(|result| !result.values.is_unrecorded());
            newest_used([(identity_level.is_some(), IDENTITIES_FORMAT), (has_values, DATASETS_FORMAT)])
        }
        CompactionCommand::Settle { result: CompactionResult::Failed { .. }, .. }
        | CompactionCommand::Expire { .. } => 0,
    }
}

fn rescan_format(scope: &RescanScope) -> u32 {
    match scope {
        RescanScope::Everything { .. } | RescanScope::Exceptions { .. } => 1,
        RescanScope::Incomplete => 5,
        RescanScope::Missing => 6,
        RescanScope::Datasets => DATASETS_FORMAT,
    }
}

fn approval_format(command: &ApprovalCommand) -> u32 {
    match command {
        ApprovalCommand::PutCorpus { spec, .. } => corpus_spec_format(spec),
        ApprovalCommand::DeleteAnalystCorpus { .. }
        | ApprovalCommand::Approve { .. }
        | ApprovalCommand::Revoke { .. }
        | ApprovalCommand::Adopt { .. } => 0,
    }
}

fn cell_format(command: &CellCommand) -> u32 {
    match command {
        // `Stage` carries a state of any format as bytes. `State::format_to_enable` covers that state.
        CellCommand::JoinSite { .. }
        | CellCommand::ClaimTenant { .. }
        | CellCommand::SetAllowedPrefixes { .. }
        | CellCommand::Advance { .. }
        | CellCommand::Stage { .. }
        | CellCommand::SuspendTenants => CELLS_FORMAT,
        CellCommand::SetHeld { .. } => HOLD_FORMAT,
    }
}

fn token_command_format(command: &TokenCommand) -> u32 {
    match command {
        TokenCommand::Create { ingest_only, verdict_only, .. } => token_format(*ingest_only, *verdict_only),
        TokenCommand::Revoke { .. } => 0,
    }
}

fn alert_format(command: &AlertCommand) -> u32 {
    match command {
        AlertCommand::Put { spec, since, .. } => {
            destination_spec_format(spec).max(newest_used([(since.is_some(), CATCH_UP_FORMAT)]))
        }
        AlertCommand::Progress(progress) => newest_used([
            (progress.lane == Lane::Live, LIVE_LANE_FORMAT),
            (progress.tallies.as_ref().is_some_and(|tallies| !tallies.authors.is_empty()), TALLY_AUTHORS_FORMAT),
        ]),
        AlertCommand::Gone { .. } => DELIVERY_FORMAT,
        AlertCommand::Delete { .. } | AlertCommand::Approve { .. } | AlertCommand::Replay { .. } => 0,
    }
}

fn feed_format(command: &FeedCommand) -> u32 {
    match command {
        FeedCommand::Put { spec, .. } => feed_spec_format(spec),
        FeedCommand::Update(update) => {
            newest_used([(update.report.is_some(), FEED_DETAILS_FORMAT), (update.uses_known_bad, KNOWN_BAD_FORMAT)])
        }
        FeedCommand::Block { review, .. } => review_format(review.as_deref()),
        FeedCommand::Delete { .. } | FeedCommand::Approve { .. } | FeedCommand::Unblock { .. } => 0,
    }
}

fn query_format(change: &QueryChange) -> u32 {
    let uses_known_bad = matches!(change, QueryChange::Start { query, .. } if query.uses_known_bad);
    if uses_known_bad { KNOWN_BAD_FORMAT } else { QUERIES_FORMAT }
}

fn policy_format(change: &PolicyChange) -> u32 {
    match change {
        PolicyChange::Suppress { target: SuppressionTarget::Content { .. }, .. } => CONTENT_TARGET_FORMAT,
        PolicyChange::Suppress { .. } | PolicyChange::Unsuppress { .. } | PolicyChange::SetOverrides { .. } => {
            POLICY_FORMAT
        }
        PolicyChange::SetDefaultSeverity { .. } => DEFAULT_SEVERITY_FORMAT,
    }
}

fn verdict_format(command: &VerdictCommand) -> u32 {
    match command {
        VerdictCommand::Decide { segments, .. } => {
            let has_releases = segments.iter().any(|(_, verdicts)| !verdicts.released.is_empty());
            newest_used([(has_releases, GATES_FORMAT)])
        }
        VerdictCommand::Delivered { .. } => 0,
        VerdictCommand::Release { .. } | VerdictCommand::Withdraw { .. } | VerdictCommand::Dataset { .. } => {
            GATES_FORMAT
        }
    }
}

fn effects_format(change: &EffectsChange) -> u32 {
    let has_details =
        matches!(change, EffectsChange::Rules { changes: Some(changes), .. } if changes.details.is_some());
    EFFECTS_FORMAT.max(newest_used([(has_details, LOSSES_FORMAT)]))
}

fn report_format(change: &ReportChange) -> u32 {
    match change {
        ReportChange::Put { .. }
        | ReportChange::Activate { .. }
        | ReportChange::Deactivate
        | ReportChange::Refresh
        | ReportChange::Finish
        | ReportChange::Delete => REPORTS_FORMAT,
        ReportChange::Record { .. } => RECORDS_FORMAT,
        ReportChange::Answer(_) => QUIET_FORMAT,
    }
}
