//! Converts hunts from the cluster's types to the HTTP API's types, and adds throughput and estimated completion times.

use std::time::Duration;

use client::{
    eta::{EtaEstimator, HuntEta},
    progress::Sample,
    receipt::Receipt,
    text::{count, plural},
};
use protocol::v1;
use tokio::time::Instant;
use types::OutcomeCounts;

use super::{
    rates::Measurement,
    types::{Hunt, HuntArchives, HuntOutcomes, HuntState},
};
use crate::{ApiError, Scope, Time};

/// How long to cache the cluster statistics behind completion estimates. They are cached because they cost the leader
/// more to compute than the list of hunts.
const ESTIMATOR_LIFETIME: Duration = Duration::from_secs(3);

/// Reads hunts from the cluster on behalf of one user.
pub(super) struct HuntReader {
    scope: Scope,
    estimator: Option<(Instant, EtaEstimator)>,
}

impl HuntReader {
    pub(super) fn new(scope: Scope) -> Self {
        Self { scope, estimator: None }
    }

    pub(super) async fn list(&mut self) -> Result<Vec<Hunt>, ApiError> {
        let mut hunts = Vec::new();
        for hunt in self.scope.cluster().hunts(false).await? {
            hunts.push(self.view(&hunt).await?);
        }
        hunts.sort_by(|a, b| (&a.ruleset, &a.corpus).cmp(&(&b.ruleset, &b.corpus)));
        Ok(hunts)
    }

    pub(super) async fn view(&mut self, hunt: &v1::Hunt) -> Result<Hunt, ApiError> {
        let receipt = Receipt::from_hunt(hunt)?;
        let rates = &self.scope.state().features.hunts.rates;
        if hunt.state() != v1::HuntState::Running {
            rates.forget(&receipt);
            return Ok(convert(hunt, &receipt, Measurement::default(), None));
        }
        let measured = rates.measure(&receipt, Sample::from_hunt(hunt), Instant::now());
        let eta = self.estimator().await?.estimate(hunt);
        Ok(convert(hunt, &receipt, measured, eta))
    }

    async fn estimator(&mut self) -> Result<&EtaEstimator, ApiError> {
        let current = match self.estimator.take() {
            Some(cached) if cached.0.elapsed() < ESTIMATOR_LIFETIME => cached,
            _ => {
                let cluster = self.scope.cluster();
                let (status, rulesets) = futures::try_join!(cluster.leader_status(), cluster.rulesets())?;
                (Instant::now(), EtaEstimator::new(cluster.tenant().0.as_str(), &status, &rulesets))
            }
        };
        Ok(&self.estimator.insert(current).1)
    }
}

fn convert(hunt: &v1::Hunt, receipt: &Receipt<'_>, measured: Measurement, eta: Option<HuntEta>) -> Hunt {
    let OutcomeCounts { matched, clean, timed_out, crashed, too_large, unreadable, gone, abandoned } = receipt.outcomes;
    let (pending, archives) = (receipt.pending_files, &receipt.archives);
    Hunt {
        ruleset: receipt.ruleset.to_owned(),
        corpus: receipt.corpus.to_owned(),
        version: receipt.version,
        digest: receipt.digest.to_string(),
        state: match hunt.state() {
            v1::HuntState::Running | v1::HuntState::Unspecified => HuntState::Running,
            v1::HuntState::CaughtUp => HuntState::CaughtUp,
            v1::HuntState::Paused => HuntState::Paused,
            v1::HuntState::Retired | v1::HuntState::Superseded => HuntState::Retired,
        },
        files: receipt.stored_files,
        outcomes: HuntOutcomes { matched, clean, timed_out, crashed, too_large, unreadable, gone, abandoned, pending },
        index_excluded: hunt.index_excluded,
        reused_files: hunt.reused_files,
        packed_programs: hunt.packed_programs,
        bytes: receipt.stored_bytes,
        done_bytes: receipt.done_bytes,
        uncommitted_files: hunt.uncommitted_files,
        uncommitted_bytes: hunt.uncommitted_bytes,
        bucket_requests: receipt.bucket_requests,
        bucket_bytes: receipt.bucket_bytes,
        findings: receipt.findings,
        held_rules: hunt.held_rules().map_or(0, |plan| plan.held_count),
        awaits_approval: hunt.awaits_approval(),
        partial_files: partial_files(receipt),
        partly_scanned: receipt.partly_scanned,
        skipped: hunt.skipped.unwrap_or_default().into(),
        archives: archives.enabled.then_some(HuntArchives {
            files: archives.files,
            members: archives.members,
            incomplete: archives.incomplete,
        }),
        formats_rescan: receipt.formats_rescan,
        dataset_check: receipt.dataset_check.clone(),
        started_at: Time::from_ms(receipt.started_at_ms),
        caught_up_at: receipt.caught_up_at_ms.map(Time::from_ms),
        listing_overdue_since: receipt.listing_overdue_since_ms.map(Time::from_ms),
        bytes_per_second: measured.rate.map(|rate| rate.bytes),
        files_per_second: measured.rate.map(|rate| rate.files),
        seconds_left: measured.time_left.map(|time| time.as_secs()),
        eta_seconds: eta.as_ref().and_then(|eta| eta.done_in_s),
        waiting_reason: eta.and_then(|eta| eta.waits_because),
        warnings: warnings(hunt, receipt),
    }
}

pub(super) fn partial_files(receipt: &Receipt<'_>) -> u64 {
    receipt.without_some_rules.as_ref().map_or(0, |failures| failures.files) + receipt.archives.incomplete
}

fn warnings(hunt: &v1::Hunt, receipt: &Receipt<'_>) -> Vec<String> {
    let retries = |v1::Retries { segments, last_error }: &v1::Retries| {
        format!("{} will be retried; last error: {last_error}", plural(*segments, "segment"))
    };
    let (archives, unreadable) = (&receipt.archives, receipt.not_listed.unreadable);
    let problems: Vec<_> = archives.problems.iter().map(|(why, files)| format!("{} {why}", count(*files))).collect();
    let warnings = [
        (!receipt.adds_up()).then(|| "the receipt does not add up; this is a bug in Dragnet".to_owned()),
        receipt.listing_error.map(|error| format!("the last listing failed, so files may be missing: {error}")),
        receipt.listing_overdue_since_ms.map(|_| client::findings::incomplete::overdue_listing(receipt.corpus)),
        (receipt.changing_files > 0).then(|| client::findings::incomplete::changing_files(receipt.changing_files)),
        receipt.dataset_check.describe(),
        receipt.dataset_check.describe_assumed(receipt.ruleset, receipt.corpus),
        (unreadable > 0).then(|| format!("the listing could not read {}", plural(unreadable, "path"))),
        hunt.no_rules.then(|| types::Cause::NO_RULES_TEXT.to_owned()),
        hunt.retries.as_ref().map(retries),
        client::reads::describe_hold(hunt),
        receipt.without_some_rules.as_ref().map(client::RuleFailures::text),
        (archives.incomplete > 0)
            .then(|| format!("{} not fully scanned ({})", plural(archives.incomplete, "archive"), problems.join(", "))),
    ];
    warnings.into_iter().flatten().collect()
}
