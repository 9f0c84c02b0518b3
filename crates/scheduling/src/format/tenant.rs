//! Computes the log format that a cell must support to import a tenant's state.

use types::{FindingPolicy, HostPattern, SuppressionTarget};

use super::{
    corpus_spec_format, destination_spec_format, feed_spec_format, newest, newest_used, review_format, token_format,
    version_format,
};
use crate::{
    ALERTS_FORMAT, ASSIGNEES_FORMAT, Alerts, BUCKET_READS_FORMAT, CATCH_UP_FORMAT, CELLS_FORMAT, CONTAINERS_FORMAT,
    CONTENT_TARGET_FORMAT, Coverage, DATASETS_FORMAT, DEFAULT_SEVERITY_FORMAT, DELIVERY_FORMAT, DISABLED_RULES_FORMAT,
    Destination, EFFECTS_FORMAT, EVIDENCE_FORMAT, Effects, FEED_DETAILS_FORMAT, FORMATS_RESCAN_FORMAT, Feed,
    GAPS_FORMAT, GATES_FORMAT, Gaps, HOSTS_FORMAT, IDENTITIES_FORMAT, LARGE_FILES_FORMAT, LIFECYCLE_FORMAT,
    LIVE_LANE_FORMAT, LOSSES_FORMAT, Lane, PACKED_FORMAT, PARTLY_SCANNED_FORMAT, PINS_FORMAT, POLICY_FORMAT,
    PREDECESSORS_FORMAT, QUERIES_FORMAT, QUIET_FORMAT, READ_BUDGET_FORMAT, RECORDS_FORMAT, REPORTS_FORMAT,
    RETURNS_FORMAT, REUSED_FILES_FORMAT, ReplacementCause, Ruleset, SCALE_FORMAT, TALLY_AUTHORS_FORMAT,
    TRIAGE_EVENTS_FORMAT, TRIAGE_FORMAT, Triage, UNCHANGED_FORMAT, VERDICTS_FORMAT,
    feed::Feeds,
    token::Tokens,
    transfer::{Contents, TenantCorpus},
};

impl Contents {
    /// Returns the oldest log format that can represent the state.
    ///
    /// This is not the format of the source's log, so that a tenant without newer features can move to an older cell.
    pub(crate) fn required_format(&self) -> u32 {
        newest([
            CELLS_FORMAT,
            newest(self.rulesets.iter().map(|ruleset| ruleset_format(ruleset))),
            newest(self.corpora.iter().map(corpus_format)),
            self.triage.as_deref().map_or(0, triage_format),
            self.tokens.as_deref().map_or(0, tokens_format),
            self.alerts.as_deref().map_or(0, alerts_format),
            self.feeds.as_deref().map_or(0, feeds_format),
            self.policy.as_deref().map_or(0, policy_format),
            self.effects.as_deref().map_or(0, effects_format),
            newest_used([(self.chains.is_some(), LIFECYCLE_FORMAT)]),
            newest(self.deleted.iter().map(|deleted| crate::DELETION_FORMAT.max(corpus_format(&deleted.stored)))),
        ])
    }
}

fn ruleset_format(ruleset: &Ruleset) -> u32 {
    let versions = ruleset.versions.iter().map(|version| {
        version_format(version.engine, version.conventions, version.uses_known_bad, version.by.as_deref())
    });
    let own = newest_used([
        (ruleset.versions.iter().any(|version| version.feed.is_some()), ALERTS_FORMAT),
        (!ruleset.disabled.is_empty(), DISABLED_RULES_FORMAT),
        (ruleset.report.is_some(), REPORTS_FORMAT),
        (ruleset.report.as_ref().is_some_and(|report| report.record.is_some()), RECORDS_FORMAT),
        (!ruleset.namespaces.is_empty(), LIFECYCLE_FORMAT),
        (ruleset.is_query() || ruleset.quiet_deployment.is_some(), QUERIES_FORMAT),
        (!ruleset.quiet_versions.is_unused(), QUIET_FORMAT),
        (ruleset.query.as_ref().is_some_and(|query| query.refreshed_at.is_some()), QUIET_FORMAT),
        (ruleset.report.as_ref().is_some_and(|report| report.answer.is_some()), QUIET_FORMAT),
    ]);
    own.max(newest(versions))
}

fn corpus_format(TenantCorpus { corpus, hunts, .. }: &TenantCorpus) -> u32 {
    let own = newest_used([
        (corpus.has_scale_state(), SCALE_FORMAT),
        (corpus.archive_formats > 0, FORMATS_RESCAN_FORMAT),
        (!corpus.identities.is_empty(), IDENTITIES_FORMAT),
        (!corpus.predecessors.is_empty(), PREDECESSORS_FORMAT),
        (!corpus.gone_times.is_empty(), HOSTS_FORMAT),
        (corpus.discovery.tracks_first_listing(), LIVE_LANE_FORMAT),
        (corpus.verdicts.needs_gates_format(), GATES_FORMAT),
        (corpus.verdicts.has_change_times(), CATCH_UP_FORMAT),
        (!corpus.entries.is_empty(), LIFECYCLE_FORMAT),
        (corpus.datasets.is_tracked(), DATASETS_FORMAT),
        (corpus.gaps != Gaps::default(), GAPS_FORMAT),
    ]);
    let results = newest(hunts.values().map(|hunt| coverage_format(&hunt.coverage)));
    newest([own, corpus_spec_format(&corpus.spec), results])
}

fn coverage_format(coverage: &Coverage) -> u32 {
    newest_used([
        (coverage.needs_scale_format(), SCALE_FORMAT),
        (coverage.has_archive_formats(), FORMATS_RESCAN_FORMAT),
        (coverage.has_bucket_reads(), BUCKET_READS_FORMAT),
        (coverage.has_unchanged_findings(), UNCHANGED_FORMAT),
        (coverage.has_partly_scanned(), PARTLY_SCANNED_FORMAT),
        (coverage.has_read_plans(), READ_BUDGET_FORMAT),
        (coverage.uses_containers(), CONTAINERS_FORMAT),
        (coverage.has_reused_files(), REUSED_FILES_FORMAT),
        (!coverage.ended.is_unused(), LIFECYCLE_FORMAT),
        (coverage.uses_large_files(), LARGE_FILES_FORMAT),
        (coverage.has_packed(), PACKED_FORMAT),
        (coverage.has_evidence(), EVIDENCE_FORMAT),
        (coverage.attempts.returned().next().is_some(), RETURNS_FORMAT),
        (coverage.has_dataset_values(), DATASETS_FORMAT),
    ])
}

fn effects_format(effects: &Effects) -> u32 {
    let has_checks = effects.replacements().any(|(_, replacement)| replacement.cause == ReplacementCause::Check);
    EFFECTS_FORMAT.max(newest_used([(has_checks, DATASETS_FORMAT), (effects.needs_losses_format(), LOSSES_FORMAT)]))
}

fn triage_format(triage: &Triage) -> u32 {
    TRIAGE_FORMAT.max(newest_used([
        (triage.needs_assignees_format(), ASSIGNEES_FORMAT),
        (triage.pins().next().is_some(), PINS_FORMAT),
        (!triage.removed_patterns().is_empty(), HOSTS_FORMAT),
        (triage.removed_patterns().values().any(HostPattern::has_several), CONTAINERS_FORMAT),
        (triage.needs_lifecycle_format(), LIFECYCLE_FORMAT),
    ]))
}

fn tokens_format(tokens: &Tokens) -> u32 {
    let formats = tokens.values().map(|token| token_format(token.ingest_only, token.verdict_only));
    TRIAGE_FORMAT.max(newest(formats))
}

fn alerts_format(alerts: &Alerts) -> u32 {
    let queues = newest_used([
        (alerts.has_triage_events(), TRIAGE_EVENTS_FORMAT),
        (alerts.uses_live_lane(), LIVE_LANE_FORMAT),
        (alerts.has_verdicts(), VERDICTS_FORMAT),
        (alerts.has_quiet_rules(), QUIET_FORMAT),
        (alerts.entries().flat_map(|entry| &entry.plan).any(|plan| plan.found_since.is_some()), CATCH_UP_FORMAT),
        (Lane::ALL.into_iter().any(|lane| alerts.outbox_of(lane).needs_lifecycle_format()), LIFECYCLE_FORMAT),
    ]);
    let destinations = newest(alerts.destinations().map(|(_, destination)| destination_format(destination)));
    newest([ALERTS_FORMAT, queues, destinations])
}

fn destination_format(destination: &Destination) -> u32 {
    let has_authors = Lane::ALL.into_iter().any(|lane| !destination.tallies_in(lane).authors.is_empty());
    let own = newest_used([(destination.gone_at.is_some(), DELIVERY_FORMAT), (has_authors, TALLY_AUTHORS_FORMAT)]);
    own.max(destination_spec_format(&destination.spec))
}

fn feeds_format(feeds: &Feeds) -> u32 {
    ALERTS_FORMAT.max(newest(feeds.values().map(feed_format)))
}

fn feed_format(feed: &Feed) -> u32 {
    let report = newest_used([(feed.report().is_some(), FEED_DETAILS_FORMAT)]);
    newest([feed_spec_format(&feed.spec), review_format(feed.review()), report])
}

fn policy_format(policy: &FindingPolicy) -> u32 {
    let mut targets = policy.suppressions.values().map(|suppression| &suppression.target);
    POLICY_FORMAT.max(newest_used([
        (!policy.default_severities.is_empty(), DEFAULT_SEVERITY_FORMAT),
        (targets.any(|target| matches!(target, SuppressionTarget::Content { .. })), CONTENT_TARGET_FORMAT),
    ]))
}
