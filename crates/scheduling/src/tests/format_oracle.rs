//! The earlier, order-dependent computation of log formats. Scenarios and random histories compare each step with it.

use types::{Engine, Tenant};

use crate::{
    transfer::{Contents, TenantCorpus},
    *,
};

/// Asserts that both computations agree on `command`, and on every tenant of `state`.
pub(super) fn check(state: &State, command: &Command) {
    assert_eq!(command.format(), command.old_format(), "{command:?}");
    if state.corpora().any(|(_, corpus)| corpus.segment_count() > 200) {
        return; // too slow to export after each command
    }
    let mut tenants = std::collections::BTreeSet::from([Tenant::default()]);
    tenants.extend(state.corpora().map(|(_, corpus)| corpus.key.tenant.clone()));
    tenants.extend(state.rulesets().map(|(_, ruleset)| ruleset.key.tenant.clone()));
    for tenant in &tenants {
        let contents = state.export(tenant).0;
        assert_eq!(contents.required_format(), contents.old_format());
    }
}

impl Command {
    /// Returns the log format that a member must support to read this command. Every release reads format 0.
    ///
    /// A member stops when it reaches a command in an unknown format. The leader therefore proposes a command only
    /// after all members support the command's format.
    pub(super) fn old_format(&self) -> u32 {
        match self {
            Self::ReturnJobs(_) => crate::RETURNS_FORMAT,
            Self::Cell(CellCommand::SetHeld { .. }) => crate::HOLD_FORMAT,
            Self::Query(_) => crate::QUERIES_FORMAT,
            Self::EnableFormat15 => 15,
            Self::Alerts(crate::AlertCommand::Progress(progress))
                if progress.tallies.as_ref().is_some_and(|tallies| !tallies.authors.is_empty()) =>
            {
                crate::TALLY_AUTHORS_FORMAT
            }
            Self::Effects(_) => crate::EFFECTS_FORMAT,
            Self::PutRuleset { conventions: types::Conventions::Thor, .. } => CONVENTIONS_FORMAT,
            Self::Policy(PolicyCommand { change: crate::PolicyChange::SetDefaultSeverity { .. }, .. }) => {
                crate::DEFAULT_SEVERITY_FORMAT
            }
            Self::Feeds(FeedCommand::Put { spec, .. }) if spec.has_rule_options() => crate::FEED_OPTIONS_FORMAT,
            Self::Feeds(FeedCommand::Block { review: Some(review), .. }) if review.has_losses() => {
                crate::FEED_OPTIONS_FORMAT
            }
            Self::SettleAttempt { results, .. } if results.iter().any(|result| result.outcome.has_packed()) => {
                PACKED_FORMAT
            }
            Self::SettleCompact { outcome, others, .. }
                if outcome.has_packed() || others.iter().any(|result| result.outcome.has_packed()) =>
            {
                PACKED_FORMAT
            }
            Self::SettleAttempt { results, .. } if results.iter().any(|result| result.outcome.has_evidence()) => {
                crate::EVIDENCE_FORMAT
            }
            Self::SettleCompact { outcome, others, .. }
                if outcome.has_evidence() || others.iter().any(|result| result.outcome.has_evidence()) =>
            {
                crate::EVIDENCE_FORMAT
            }
            Self::PutCorpus { spec, .. } | Self::Approvals(ApprovalCommand::PutCorpus { spec, .. })
                if spec.scans_large_files() =>
            {
                LARGE_FILES_FORMAT
            }
            Self::EnableFormat14 => 14,
            Self::EnableLifecycle | Self::AppendTracked { .. } => LIFECYCLE_FORMAT,
            Self::SettleAttempt { results, .. } if results.iter().any(|it| it.outcome.has_comparison()) => {
                LIFECYCLE_FORMAT
            }
            Self::SettleCompact { outcome, others, .. }
                if outcome.has_comparison() || others.iter().any(|it| it.outcome.has_comparison()) =>
            {
                LIFECYCLE_FORMAT
            }
            Self::AdvanceSegments(_) => ADVANCE_FORMAT,
            Self::SettleAttempt { results, .. } if results.iter().any(|it| it.outcome.has_reused_files()) => {
                REUSED_FILES_FORMAT
            }
            Self::SettleCompact { outcome, others, .. }
                if outcome.has_reused_files() || others.iter().any(|it| it.outcome.has_reused_files()) =>
            {
                REUSED_FILES_FORMAT
            }
            Self::Alerts(AlertCommand::Put { spec, .. }) if spec.role_arn.is_some() => crate::GATES_FORMAT,
            Self::PutCorpus { spec, .. } | Self::Approvals(ApprovalCommand::PutCorpus { spec, .. })
                if spec.has_collection_settings() =>
            {
                CONTAINERS_FORMAT
            }
            Self::SettleAttempt { results, .. } if results.iter().any(|it| it.outcome.uses_containers()) => {
                CONTAINERS_FORMAT
            }
            Self::SettleCompact { outcome, others, .. }
                if outcome.uses_containers() || others.iter().any(|it| it.outcome.uses_containers()) =>
            {
                CONTAINERS_FORMAT
            }
            Self::Report(command) if matches!(command.change, crate::ReportChange::Record { .. }) => {
                crate::RECORDS_FORMAT
            }
            Self::Verdicts { command, .. } => command.old_format(),
            Self::EnableFormat13 => 13,
            Self::Tokens(TokenCommand::Create { verdict_only: true, .. }) => VERDICTS_FORMAT,
            Self::Alerts(AlertCommand::Put { spec, .. }) if spec.receives_verdicts() => VERDICTS_FORMAT,
            Self::PutCorpus { spec, .. } | Self::Approvals(ApprovalCommand::PutCorpus { spec, .. })
                if spec.is_gated() =>
            {
                VERDICTS_FORMAT
            }
            Self::Budget(_) => READ_BUDGET_FORMAT,
            Self::Report(_) => crate::REPORTS_FORMAT,
            Self::PutCorpus { spec, .. } | Self::Approvals(ApprovalCommand::PutCorpus { spec, .. })
                if spec.host_pattern.is_some() =>
            {
                crate::HOSTS_FORMAT
            }
            Self::PutCorpus { spec, .. } | Self::Approvals(ApprovalCommand::PutCorpus { spec, .. })
                if spec.read_budget.is_some() =>
            {
                READ_BUDGET_FORMAT
            }
            Self::Feeds(FeedCommand::Put { spec, .. }) if spec.plans_reads() => READ_BUDGET_FORMAT,
            Self::Feeds(FeedCommand::Put { spec, .. }) if spec.has_header_or_query() => crate::FEED_DETAILS_FORMAT,
            Self::Feeds(FeedCommand::Update(update)) if update.report.is_some() => crate::FEED_DETAILS_FORMAT,
            Self::SettleIndex { result: IndexResult::MergePrepared, .. } => crate::LARGE_MERGES_FORMAT,
            Self::Alerts(AlertCommand::Put { spec, .. }) if spec.triage => crate::TRIAGE_EVENTS_FORMAT,
            Self::Alerts(AlertCommand::Progress(progress)) if progress.lane == crate::Lane::Live => {
                crate::LIVE_LANE_FORMAT
            }
            Self::ReplaceManifests { .. } | Self::RecordLostManifests { .. } => PREDECESSORS_FORMAT,
            Self::SettleAttempt { results, .. } if results.iter().any(|it| it.outcome.has_partly_scanned()) => {
                PARTLY_SCANNED_FORMAT
            }
            Self::SettleCompact { outcome, others, .. }
                if outcome.has_partly_scanned() || others.iter().any(|it| it.outcome.has_partly_scanned()) =>
            {
                PARTLY_SCANNED_FORMAT
            }
            Self::SettleAttempt { results, .. } if results.iter().any(|it| it.outcome.is_unchanged()) => {
                UNCHANGED_FORMAT
            }
            Self::SettleCompact { outcome, others, .. }
                if outcome.is_unchanged() || others.iter().any(|it| it.outcome.is_unchanged()) =>
            {
                UNCHANGED_FORMAT
            }
            Self::PinFindings(_) => PINS_FORMAT,
            Self::HashIndex { .. } => HASH_INDEX_FORMAT,
            Self::PushChanges(changes) => changes.push.old_format().max(UNIT_CHANGES_FORMAT),
            Self::EnableRecovery | Self::Rewind { .. } => RECOVERY_FORMAT,
            Self::RaiseArchiveFormats { .. } => FORMATS_RESCAN_FORMAT,
            Self::Policy(_) => POLICY_FORMAT,
            Self::SkipDisabledRules { .. } => DISABLED_RULES_FORMAT,
            Self::Access(_) => ACCESS_FORMAT,
            Self::Tokens(TokenCommand::Create { ingest_only: true, .. }) => INGEST_FORMAT,
            Self::Alerts(AlertCommand::Gone { .. }) => DELIVERY_FORMAT,
            Self::Alerts(AlertCommand::Put { spec, .. }) if !spec.header_names.is_empty() => DELIVERY_FORMAT,
            Self::UpdateTriage(_) => ASSIGNEES_FORMAT,
            Self::PutRuleset { by: Some(_), .. } => AUTHORS_FORMAT,
            Self::Feeds(FeedCommand::Block { review: Some(_), .. }) => HELD_REVIEW_FORMAT,
            Self::SettleIndex { result: IndexResult::Done { identity_level: Some(_), .. }, .. }
            | Self::Compaction(CompactionCommand::Settle {
                result: CompactionResult::Done { identity_level: Some(_), .. },
                ..
            }) => IDENTITIES_FORMAT,
            Self::Repair { lost_identities, .. } if !lost_identities.is_empty() => IDENTITIES_FORMAT,
            Self::PutCorpus { spec, .. } | Self::Approvals(ApprovalCommand::PutCorpus { spec, .. })
                if spec.all_hashes =>
            {
                IDENTITIES_FORMAT
            }
            Self::SettleAttempt { results, .. } if results.iter().any(|it| it.outcome.has_identities()) => {
                IDENTITIES_FORMAT
            }
            Self::SettleCompact { outcome, others, .. }
                if outcome.has_identities() || others.iter().any(|it| it.outcome.has_identities()) =>
            {
                IDENTITIES_FORMAT
            }
            Self::PutRuleset { engine: Engine::YaraX, .. } => YARA_X_FORMAT,
            Self::Feeds(FeedCommand::Put { spec, .. }) if spec.engine == Engine::YaraX => YARA_X_FORMAT,
            Self::SettleAttempt { results, .. } if results.iter().any(|it| it.outcome.has_bucket_reads()) => {
                BUCKET_READS_FORMAT
            }
            Self::SettleCompact { outcome, others, .. }
                if outcome.has_bucket_reads() || others.iter().any(|it| it.outcome.has_bucket_reads()) =>
            {
                BUCKET_READS_FORMAT
            }
            Self::Relist { .. }
            | Self::SettleIndex { .. }
            | Self::Compaction(_)
            | Self::EnableScale
            | Self::SettleListing {
                result: ListingResult::Split { .. } | ListingResult::Ranges { .. } | ListingResult::LookedUp,
                ..
            } => SCALE_FORMAT,
            Self::PutCorpus { spec, .. } | Self::Approvals(ApprovalCommand::PutCorpus { spec, .. })
                if spec.has_scale_settings() =>
            {
                SCALE_FORMAT
            }
            Self::GrantLeases { grants }
                if grants.iter().any(|it| !matches!(it.work, Work::Scan { .. } | Work::List { .. })) =>
            {
                SCALE_FORMAT
            }
            Self::SettleAttempt { results, .. } if results.iter().any(|it| it.outcome.has_index()) => SCALE_FORMAT,
            Self::SettleCompact { outcome, others, .. }
                if outcome.has_index() || others.iter().any(|it| it.outcome.has_index()) =>
            {
                SCALE_FORMAT
            }
            Self::Alerts(_) | Self::Feeds(_) | Self::EnableAlerts => ALERTS_FORMAT,
            Self::SetTriage(_) | Self::Tokens(_) | Self::EnableTriage => TRIAGE_FORMAT,
            Self::Cell(_) => CELLS_FORMAT,
            Self::RescanArchives { .. } => ARCHIVES_FORMAT,
            Self::PutCorpus { spec, .. } | Self::Approvals(ApprovalCommand::PutCorpus { spec, .. })
                if spec.archives.is_some() =>
            {
                ARCHIVES_FORMAT
            }
            Self::SettleAttempt { results, .. } if results.iter().any(|it| it.outcome.has_archives()) => {
                ARCHIVES_FORMAT
            }
            Self::SettleCompact { outcome, others, .. }
                if outcome.has_archives() || others.iter().any(|it| it.outcome.has_archives()) =>
            {
                ARCHIVES_FORMAT
            }
            Self::Rescan { scope: RescanScope::Missing, .. }
            | Self::SettleListing { result: ListingResult::DoneWithMounts { .. }, .. } => 6,
            Self::Repair { .. } => 6,
            Self::SettleAttempt { results, .. } if results.iter().any(|it| it.outcome.has_reasons()) => 6,
            Self::SettleCompact { outcome, others, .. }
                if outcome.has_reasons() || others.iter().any(|it| it.outcome.has_reasons()) =>
            {
                6
            }
            Self::Rescan { scope: RescanScope::Incomplete, .. } => 5,
            Self::GrantSegments { .. } | Self::SettleCompact { .. } | Self::SetShare { .. } => 4,
            Self::RecordEnded { .. } | Self::DeleteExpired { .. } => 3,
            Self::Rescan { .. } => 1,
            Self::Approvals(_) => APPROVALS_FORMAT,
            Self::SettleAttempt { results, .. } if results.iter().any(RulesetResult::has_rule_failures) => 2,
            Self::PutCorpus { .. }
            | Self::DeleteCorpus { .. }
            | Self::PutRuleset { .. }
            | Self::SetRulesetState { .. }
            | Self::OpenSession { .. }
            | Self::EndSessions { .. }
            | Self::GrantLeases { .. }
            | Self::SettleAttempt { .. }
            | Self::AppendSegments { .. }
            | Self::SettleListing { .. }
            | Self::AllocateNode => 0,
        }
    }
}

impl RulesetResult {
    fn has_rule_failures(&self) -> bool {
        matches!(&self.outcome, AttemptResult::Done(done) if !done.rule_failures.is_empty())
    }
}

impl AttemptResult {
    fn has_archives(&self) -> bool {
        matches!(self, Self::Done(done) if done.archives.is_some())
    }

    fn has_evidence(&self) -> bool {
        matches!(self, Self::Done(done) if done.archives.as_ref().is_some_and(|archives| archives.has_evidence()))
    }

    fn uses_containers(&self) -> bool {
        matches!(self, Self::Done(done) if done.archives.as_ref().is_some_and(|it| it.uses_containers()))
    }

    fn has_bucket_reads(&self) -> bool {
        matches!(self, Self::Done(done) if !done.bucket_reads.is_empty())
    }

    fn has_comparison(&self) -> bool {
        matches!(self, Self::Done(done) if done.comparison.is_some())
    }

    fn has_packed(&self) -> bool {
        matches!(self, Self::Done(done) if !done.packed.is_empty())
    }

    fn has_reused_files(&self) -> bool {
        matches!(self, Self::Done(done) if done.reused_files > 0)
    }

    fn has_identities(&self) -> bool {
        matches!(self, Self::Done(done) if done.identity_level.is_some())
    }

    fn has_index(&self) -> bool {
        matches!(self, Self::Done(done) if done.index_excluded > 0 || done.index.is_some())
    }

    fn has_partly_scanned(&self) -> bool {
        matches!(self, Self::Done(done) if !done.partly_scanned.is_empty())
    }

    fn is_unchanged(&self) -> bool {
        matches!(self, Self::Done(done) if done.unchanged)
    }

    fn has_reasons(&self) -> bool {
        matches!(self, Self::Done(done) if !done.reasons.is_empty())
    }
}

impl TenantCorpus {
    fn needs_scale_format(&self) -> bool {
        self.corpus.spec.has_scale_settings()
            || self.corpus.has_scale_state()
            || self.hunts.values().any(|hunt| hunt.coverage.needs_scale_format())
    }

    fn has_archive_formats(&self) -> bool {
        self.corpus.archive_formats > 0 || self.hunts.values().any(|hunt| hunt.coverage.has_archive_formats())
    }
}

impl Contents {
    /// Returns the oldest log format that can represent the state.
    fn old_format(&self) -> u32 {
        if self.has_returned_attempts() {
            return crate::RETURNS_FORMAT;
        }
        if self.effects.is_some() {
            return crate::EFFECTS_FORMAT;
        }
        let mut versions = self.rulesets.iter().flat_map(|ruleset| &ruleset.versions);
        let mut hunts = self.corpora.iter().flat_map(|corpus| corpus.hunts.values());
        if self.rulesets.iter().any(|ruleset| ruleset.is_query() || ruleset.quiet_deployment.is_some()) {
            crate::QUERIES_FORMAT
        } else if self.policy.as_ref().is_some_and(|policy| !policy.default_severities.is_empty()) {
            crate::DEFAULT_SEVERITY_FORMAT
        } else if self.feeds.iter().flat_map(|feeds| feeds.values()).any(crate::Feed::needs_options_format) {
            crate::FEED_OPTIONS_FORMAT
        } else if versions.clone().any(|version| !version.conventions.is_default()) {
            crate::CONVENTIONS_FORMAT
        } else if self.has_tally_authors() {
            crate::TALLY_AUTHORS_FORMAT
        } else if hunts.clone().any(|hunt| hunt.coverage.has_evidence()) {
            crate::EVIDENCE_FORMAT
        } else if hunts.clone().any(|hunt| hunt.coverage.has_packed()) {
            crate::PACKED_FORMAT
        } else if self.uses_large_files() {
            crate::LARGE_FILES_FORMAT
        } else if self.uses_lifecycle() {
            crate::LIFECYCLE_FORMAT
        } else if self.needs_gates_format() {
            crate::GATES_FORMAT
        } else if hunts.clone().any(|hunt| hunt.coverage.has_reused_files()) {
            crate::REUSED_FILES_FORMAT
        } else if self.needs_containers_format() {
            crate::CONTAINERS_FORMAT
        } else if self.rulesets.iter().any(|ruleset| ruleset.report.as_ref().is_some_and(|it| it.record.is_some())) {
            crate::RECORDS_FORMAT
        } else if self.rulesets.iter().any(|ruleset| ruleset.report.is_some()) {
            crate::REPORTS_FORMAT
        } else if self.corpora.iter().any(|it| it.corpus.spec.is_gated())
            || self.alerts.as_deref().is_some_and(Alerts::uses_verdicts)
            || self.tokens.iter().flat_map(|tokens| tokens.values()).any(|token| token.verdict_only)
        {
            crate::VERDICTS_FORMAT
        } else if self.rulesets.iter().any(|ruleset| !ruleset.disabled.is_empty()) {
            crate::DISABLED_RULES_FORMAT
        } else if self.alerts.as_deref().is_some_and(Alerts::uses_live_lane)
            || self.corpora.iter().any(|it| it.corpus.discovery.tracks_first_listing())
        {
            crate::LIVE_LANE_FORMAT
        } else if self.alerts.as_deref().is_some_and(Alerts::uses_triage_events) {
            crate::TRIAGE_EVENTS_FORMAT
        } else if self
            .corpora
            .iter()
            .any(|it| it.corpus.spec.host_pattern.is_some() || !it.corpus.gone_times.is_empty())
            || self.triage.as_deref().is_some_and(|triage| !triage.removed_patterns().is_empty())
        {
            crate::HOSTS_FORMAT
        } else if self.uses_read_budgets() {
            crate::READ_BUDGET_FORMAT
        } else if self.has_feed_details() {
            crate::FEED_DETAILS_FORMAT
        } else if self.pins().next().is_some() {
            PINS_FORMAT
        } else if hunts.clone().any(|hunt| hunt.coverage.has_partly_scanned()) {
            PARTLY_SCANNED_FORMAT
        } else if hunts.clone().any(|hunt| hunt.coverage.has_unchanged_findings()) {
            crate::UNCHANGED_FORMAT
        } else if self.corpora.iter().any(|it| !it.corpus.predecessors.is_empty()) {
            PREDECESSORS_FORMAT
        } else if self.uses_yara_x() {
            YARA_X_FORMAT
        } else if self.policy.is_some() {
            POLICY_FORMAT
        } else if self.tokens.iter().flat_map(|tokens| tokens.values()).any(|token| token.ingest_only) {
            INGEST_FORMAT
        } else if self.alerts.iter().flat_map(|alerts| alerts.destinations()).any(|(_, it)| it.needs_delivery_format())
        {
            DELIVERY_FORMAT
        } else if self.triage.as_deref().is_some_and(Triage::needs_assignees_format) {
            ASSIGNEES_FORMAT
        } else if versions.clone().any(|version| version.by.is_some()) {
            AUTHORS_FORMAT
        } else if self.feeds.iter().flat_map(|feeds| feeds.values()).any(|feed| feed.review().is_some()) {
            HELD_REVIEW_FORMAT
        } else if self.corpora.iter().any(|it| it.corpus.spec.all_hashes || !it.corpus.identities.is_empty()) {
            IDENTITIES_FORMAT
        } else if hunts.any(|hunt| hunt.coverage.has_bucket_reads()) {
            BUCKET_READS_FORMAT
        } else if self.corpora.iter().any(TenantCorpus::has_archive_formats) {
            FORMATS_RESCAN_FORMAT
        } else if self.corpora.iter().any(TenantCorpus::needs_scale_format) {
            SCALE_FORMAT
        } else if self.alerts.is_some() || self.feeds.is_some() || versions.any(|version| version.feed.is_some()) {
            ALERTS_FORMAT
        } else if self.triage.is_some() || self.tokens.is_some() {
            TRIAGE_FORMAT
        } else {
            CELLS_FORMAT
        }
    }

    fn has_returned_attempts(&self) -> bool {
        let mut hunts = self.corpora.iter().flat_map(|corpus| corpus.hunts.values());
        hunts.any(|hunt| hunt.coverage.attempts.returned().next().is_some())
    }

    fn uses_lifecycle(&self) -> bool {
        let has_endings = |corpus: &TenantCorpus| corpus.hunts.values().any(|hunt| !hunt.coverage.ended.is_unused());
        let is_queued = |alerts: &Alerts| Lane::ALL.into_iter().any(|it| alerts.outbox_of(it).needs_lifecycle_format());
        self.chains.is_some()
            || self.corpora.iter().any(|it| !it.corpus.entries.is_empty() || has_endings(it))
            || self.rulesets.iter().any(|ruleset| !ruleset.namespaces.is_empty())
            || self.triage.as_deref().is_some_and(Triage::needs_lifecycle_format)
            || self.alerts.as_deref().is_some_and(is_queued)
    }

    fn uses_large_files(&self) -> bool {
        let has_results = |corpus: &TenantCorpus| corpus.hunts.values().any(|hunt| hunt.coverage.uses_large_files());
        self.corpora.iter().any(|moved| moved.corpus.spec.scans_large_files() || has_results(moved))
    }

    fn needs_containers_format(&self) -> bool {
        let has_results = |corpus: &TenantCorpus| corpus.hunts.values().any(|hunt| hunt.coverage.uses_containers());
        self.corpora.iter().any(|it| it.corpus.spec.has_collection_settings() || has_results(it))
            || self.triage.iter().flat_map(|triage| triage.removed_patterns().values()).any(|it| it.has_several())
    }

    fn needs_gates_format(&self) -> bool {
        self.corpora.iter().any(|it| it.corpus.verdicts.needs_gates_format())
            || self.alerts.iter().flat_map(|alerts| alerts.destinations()).any(|(_, it)| it.spec.role_arn.is_some())
    }

    fn uses_read_budgets(&self) -> bool {
        let has_plans = |corpus: &TenantCorpus| corpus.hunts.values().any(|hunt| hunt.coverage.has_read_plans());
        self.corpora.iter().any(|it| it.corpus.spec.read_budget.is_some() || has_plans(it))
            || self.feeds.iter().flat_map(|feeds| feeds.values()).any(|feed| feed.spec.plans_reads())
    }

    fn has_feed_details(&self) -> bool {
        let mut feeds = self.feeds.iter().flat_map(|feeds| feeds.values());
        feeds.any(|feed| feed.spec.has_header_or_query() || feed.report().is_some())
    }

    fn has_tally_authors(&self) -> bool {
        let mut destinations = self.alerts.iter().flat_map(|alerts| alerts.destinations());
        destinations.any(|(_, destination)| {
            crate::Lane::ALL.iter().any(|lane| !destination.tallies_in(*lane).authors.is_empty())
        })
    }

    fn uses_yara_x(&self) -> bool {
        let versions = self.rulesets.iter().flat_map(|ruleset| &ruleset.versions).map(|version| version.engine);
        let feeds = self.feeds.iter().flat_map(|feeds| feeds.values()).map(|feed| feed.spec.engine);
        versions.chain(feeds).any(|engine| engine == Engine::YaraX)
    }
}

impl VerdictCommand {
    fn old_format(&self) -> u32 {
        match self {
            Self::Decide { segments, .. } if segments.iter().any(|(_, it)| !it.released.is_empty()) => GATES_FORMAT,
            Self::Decide { .. } | Self::Delivered { .. } => VERDICTS_FORMAT,
            Self::Release { .. } | Self::Withdraw { .. } | Self::Dataset { .. } => GATES_FORMAT,
        }
    }
}

impl Feed {
    fn needs_options_format(&self) -> bool {
        self.spec.has_rule_options() || self.review().is_some_and(HeldReview::has_losses)
    }
}

impl Destination {
    fn needs_delivery_format(&self) -> bool {
        self.gone_at.is_some() || !self.spec.header_names.is_empty()
    }
}

impl Alerts {
    fn uses_verdicts(&self) -> bool {
        self.has_verdicts() || self.destinations().any(|(_, it)| it.spec.receives_verdicts())
    }

    fn uses_triage_events(&self) -> bool {
        self.wants_triage() || self.has_triage_events()
    }
}
