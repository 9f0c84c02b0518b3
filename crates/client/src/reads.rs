//! Estimates of what a ruleset version reads, and the approval of rules that exceed a read budget.

use std::time::Duration;

use futures::future::BoxFuture;
use protocol::v1;
use serde::Serialize;
use types::Name;
use utoipa::ToSchema;

use crate::{
    Cluster, Result,
    cluster::REQUEST_TIMEOUT,
    names::key_name,
    text::{count, plural},
};

/// Maximum number of rules that a sentence names.
const MAX_NAMED_RULES: usize = 5;

/// The data that the current version of a ruleset is expected to read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct Reads {
    pub version: u32,
    /// The corpora in which the ruleset is active, sorted by name.
    pub corpora: Vec<CorpusReads>,
}

/// The data that a ruleset version is expected to read from the existing files of one corpus.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct CorpusReads {
    pub corpus: String,
    /// The total size of the corpus's files.
    pub corpus_bytes: u64,
    /// The cost of the new rules that are not held. Null until the estimate is ready.
    #[schema(required)]
    pub estimate: Option<ReadEstimate>,
    /// The reason why the estimate is not ready, if it is known.
    #[schema(required)]
    pub error: Option<String>,
    /// The read budget in bytes, if one applied.
    #[schema(required)]
    pub budget_bytes: Option<u64>,
    /// Whether existing files wait for an approval or for the estimate. An approval ends either wait.
    pub needs_approval: bool,
    /// Whether the whole version waits, because no rule fits the budget or over 2,000 exceed it.
    pub holds_version: bool,
    /// The rules that wait for approval, most expensive first.
    pub held: Vec<WithheldRule>,
    pub held_estimate: ReadEstimate,
    /// The rules that start by themselves once the others have finished.
    pub deferred: Vec<WithheldRule>,
}

/// An amount of data to read from a corpus.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, ToSchema)]
pub struct ReadEstimate {
    pub bytes: u64,
    /// The number of files to open, or of requests to a bucket.
    pub requests: u64,
}

/// A rule that does not run on a corpus's existing files yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct WithheldRule {
    pub namespace: String,
    pub rule: String,
    /// The bytes that the rule alone would read.
    pub bytes: u64,
}

impl Cluster {
    /// Returns the estimates for a ruleset's current version. Waits up to `wait`, at most 5s, for missing ones.
    pub fn estimate_reads<'a>(&'a self, ruleset: &'a Name, wait: Duration) -> BoxFuture<'a, Result<Reads>> {
        Box::pin(async move {
            let wait_ms = u32::try_from(wait.as_millis()).unwrap_or(u32::MAX);
            let request = v1::EstimateReadsRequest { key: Some(self.key(ruleset)), wait_ms };
            let v1::EstimateReadsResponse { version, corpora } =
                self.call("estimate the reads", REQUEST_TIMEOUT + wait, request).await?;
            Ok(Reads { version, corpora: corpora.into_iter().map(CorpusReads::from).collect() })
        })
    }

    /// Lets a ruleset's held rules run, in one corpus or in all, and returns the version that runs them.
    ///
    /// Fails if `version` is given and is no longer the current one.
    pub fn approve_reads<'a>(
        &'a self,
        ruleset: &'a Name,
        version: Option<u32>,
        corpus: Option<&'a Name>,
    ) -> BoxFuture<'a, Result<u32>> {
        Box::pin(async move {
            let (version, corpus) = (version.unwrap_or(0), corpus.map(Name::to_string).unwrap_or_default());
            let request = v1::ApproveReadsRequest { key: Some(self.key(ruleset)), version, corpus };
            let v1::ApproveReadsResponse { version } =
                self.call("approve the held rules", REQUEST_TIMEOUT, request).await?;
            Ok(version)
        })
    }
}

impl From<v1::CorpusReads> for CorpusReads {
    fn from(v1::CorpusReads { corpus, corpus_bytes, plan, needs_approval }: v1::CorpusReads) -> Self {
        let plan = plan.unwrap_or_default();
        let stage = plan.stage();
        let estimate = |estimate: Option<v1::ReadEstimate>| {
            let v1::ReadEstimate { bytes, requests } = estimate.unwrap_or_default();
            ReadEstimate { bytes, requests }
        };
        let rule = |v1::WithheldRule { namespace, rule, bytes, .. }| WithheldRule { namespace, rule, bytes };
        Self {
            corpus,
            corpus_bytes,
            estimate: (stage != v1::ReadStage::Estimating).then(|| estimate(plan.estimate)),
            error: protocol::non_empty(plan.error),
            budget_bytes: plan.budget_bytes,
            needs_approval,
            holds_version: stage == v1::ReadStage::Held,
            held: plan.held.into_iter().map(rule).collect(),
            held_estimate: estimate(plan.held_estimate),
            deferred: plan.deferred.into_iter().map(rule).collect(),
        }
    }
}

/// Describes `total` rules that start with `names`, as in `2 rules (a, b)`.
pub fn name_rules<'a>(names: impl Iterator<Item = &'a str>, total: u64) -> String {
    let names: Vec<_> = names.take(MAX_NAMED_RULES).collect();
    let more = match total.saturating_sub(names.len() as u64) {
        0 => String::new(),
        more => format!(" and {} more", count(more)),
    };
    format!("{} ({}{more})", plural(total, "rule"), names.join(", "))
}

/// Returns a sentence that names a running hunt's held rules, or the reason why its estimate has failed.
pub fn describe_hold(hunt: &v1::Hunt) -> Option<String> {
    let (ruleset, corpus) = (key_name(hunt.ruleset.as_ref()), key_name(hunt.corpus.as_ref()));
    if let Some(plan) = hunt.held_rules() {
        let rules = name_rules(plan.held.iter().map(|it| it.rule.as_str()), plan.held_count.into());
        return Some(format!(
            "ruleset {ruleset} exceeds its read budget in corpus {corpus}: {rules} held until a curator approves"
        ));
    }
    let plan = hunt.read_plan.as_ref().filter(|plan| !plan.error.is_empty())?;
    (hunt.state() == v1::HuntState::Running)
        .then(|| format!("ruleset {ruleset} is waiting for its read estimate in corpus {corpus}: {}", plan.error))
}

/// Returns the reason why a hunt scans only new files, if that is due to its read plan.
pub fn waiting_reason(hunt: &v1::Hunt) -> Option<&'static str> {
    let is_estimating = hunt.read_plan.as_ref().is_some_and(|plan| plan.stage() == v1::ReadStage::Estimating);
    match hunt.awaits_approval() {
        true => Some("held rules need approval"),
        false => is_estimating.then_some("its reads are being estimated"),
    }
}
