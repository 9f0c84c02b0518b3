//! The `Rules` service: tests draft rules on a worker, saves drafts, and reports and approves what a version reads. A
//! save fails if the ruleset has changed in the meantime.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use bytes::Bytes;
use protocol::{
    coverage::Subject,
    v1::{self, rules_server},
};
use scheduling::{AuditAction, BudgetChange, BudgetCommand, Command, Rejection, State};
use tonic::{Request, Response, Status};
use types::{CorpusId, Name, RulesetKey, RulesetVersion, Tenant};

use super::{
    coverage, gate,
    outbound::{parse_key, writable_state},
    redact::Redactor,
    scan,
};
use crate::{
    auth::admit,
    leader::orders,
    node::Node,
    proposer::rejection_status,
    rule_test::{self, Selection},
};

const DEFAULT_SECONDS: u32 = 5;
const MAX_SECONDS: u32 = 60;
const MAX_CORPORA: usize = 64;
const MAX_ESTIMATE_WAIT_MS: u32 = 5_000;

pub(crate) struct Service(pub(crate) Arc<Node>);

#[tonic::async_trait]
impl rules_server::Rules for Service {
    async fn test(&self, request: Request<v1::TestRulesRequest>) -> Result<Response<v1::TestRulesResponse>, Status> {
        let (caller, request) = admit(request)?;
        let v1::TestRulesRequest { tenant, artifact, corpora, known_good, time_limit_seconds, seed } = request;
        let (_, state) = gate::read_snapshot(&self.0, &tenant).await?;
        let tenant = Tenant(parse_name(&tenant)?);
        let seconds = time_limit(time_limit_seconds)?;
        let selection = select(&state, &tenant, corpora, &known_good)?;
        let (samples, suspended) = selection.sample(&state, seconds, seed);
        let selected = selection.hunted.iter().chain(&selection.known_good).map(|(id, _)| *id);
        let mut gaps = coverage::of_listings(&self.0, &state, selected, Subject::Contents);
        let hosts = super::hosts::PathHosts::new(&state, &tenant);
        drop(state); // the test may take a minute

        let parsed = self.0.artifacts.parse_and_recompute(&tenant, Bytes::copy_from_slice(&artifact)).await;
        let (digest, engine) = parsed.map(|parsed| (parsed.digest(), parsed.engine))?;
        let action = caller.audit_action("Rules/Test").about_cluster(selection.describe()).with_digest(digest);
        self.0.audit.record(AuditAction { tenant: Some(tenant.clone()), ..action }).await?;

        let (dispatcher, store) = (&self.0.on_demand, &self.0.storage.store);
        let rules = rule_test::Rules { engine, artifact, disabled: types::DisabledRules::default() };
        let mut response = rule_test::run(dispatcher, store, &tenant, rules, samples, seconds, seed).await?;
        response.samples.iter().for_each(|sample| gaps.add_sample(sample));
        hosts.add_to_matches(&mut response.matches);
        response.gaps = Some(gaps);
        response.samples.extend(suspended);
        response.samples.sort_by(|a, b| a.corpus.cmp(&b.corpus));
        response.workers = self.0.on_demand.worker_count(&tenant);
        Ok(Response::new(response))
    }

    async fn save(&self, request: Request<v1::SaveRulesetRequest>) -> Result<Response<v1::PutRulesetResponse>, Status> {
        let (caller, v1::SaveRulesetRequest { key, artifact, corpora, priority, base_version, allow_engine_change }) =
            admit(request)?;
        let request = v1::PutRulesetRequest { key, artifact, corpora, priority, allow_engine_change };
        scan::Service(Arc::clone(&self.0)).put(&caller, request, Some(base_version)).await
    }

    async fn estimate_reads(
        &self,
        request: Request<v1::EstimateReadsRequest>,
    ) -> Result<Response<v1::EstimateReadsResponse>, Status> {
        let (caller, v1::EstimateReadsRequest { key, wait_ms }) = admit(request)?;
        let key: RulesetKey = parse_key(key)?;
        let (_, state) = gate::read_snapshot(&self.0, key.tenant.0.as_str()).await?;
        let wait = Duration::from_millis(wait_ms.min(MAX_ESTIMATE_WAIT_MS).into());
        let mut reads = self.0.read_budgets.of(&key, wait).await?;
        Redactor::new(&caller).reads(&state, &key, &mut reads);
        Ok(Response::new(reads))
    }

    async fn approve_reads(
        &self,
        request: Request<v1::ApproveReadsRequest>,
    ) -> Result<Response<v1::ApproveReadsResponse>, Status> {
        let (caller, v1::ApproveReadsRequest { key, version, corpus }) = admit(request)?;
        let key: RulesetKey = parse_key(key)?;
        let corpus = Some(corpus.as_str()).filter(|name| !name.is_empty()).map(parse_name).transpose()?;
        let current = approvable_version(&writable_state(&self.0, &key.tenant).await?, &key)?;
        let version = if version == 0 { current } else { RulesetVersion(version) };
        let action = caller.audit_action("Rules/ApproveReads").about(&key.tenant, &key.name);
        let change = BudgetChange::Approve { corpus, by: caller.user_name() };
        self.0.proposer.propose(Command::Budget(BudgetCommand { key, version, change }), Some(action)).await?;
        Ok(Response::new(v1::ApproveReadsResponse { version: version.0.saturating_add(1) }))
    }
}

/// Returns the ruleset's current version. Fails if it has no read plan, so that a mistaken request adds no log entry that
/// older releases cannot read.
fn approvable_version(state: &State, key: &RulesetKey) -> Result<RulesetVersion, Status> {
    let found = state.ruleset_id(key).and_then(|id| Some((id, state.ruleset(id)?)));
    let (id, ruleset) = found.ok_or_else(|| Status::not_found(format!("there is no ruleset {key}")))?;
    if ruleset.state != scheduling::RulesetState::Active && ruleset.report.is_none() {
        let message = format!("ruleset {} is {}; only active rules can be approved", key.name, ruleset.state);
        return Err(Status::failed_precondition(message));
    }
    let version = ruleset.current().number;
    let has_plan = state.hunted_corpora(id).any(|(.., coverage)| coverage.read_plan(version).is_some());
    if has_plan { Ok(version) } else { Err(rejection_status(&Rejection::NothingHeld)) }
}

fn parse_name(name: &str) -> Result<Name, Status> {
    Name::new(name).map_err(|error| Status::invalid_argument(error.to_string()))
}

fn time_limit(seconds: u32) -> Result<u32, Status> {
    match seconds {
        0 => Ok(DEFAULT_SECONDS),
        1..=MAX_SECONDS => Ok(seconds),
        _ => Err(Status::invalid_argument(format!("the time limit of a test must be at most {MAX_SECONDS} s"))),
    }
}

/// Resolves the corpora that a request names. If it names none to hunt in, selects all of the tenant's.
fn select(state: &State, tenant: &Tenant, corpora: Vec<String>, known_good: &str) -> Result<Selection, Status> {
    let find = |name: &str| {
        let name = parse_name(name)?;
        Ok::<_, Status>((CorpusId(orders::corpus(state, tenant, name.as_str())?.id), name))
    };
    let known_good = Some(known_good).filter(|name| !name.is_empty()).map(find).transpose()?;
    let mut hunted: Vec<_> = if corpora.is_empty() {
        let own = state.corpora().filter(|(_, corpus)| corpus.key.tenant == *tenant);
        own.map(|(id, corpus)| (id, corpus.key.name.clone())).collect()
    } else {
        corpora.iter().collect::<BTreeSet<_>>().into_iter().map(|name| find(name)).collect::<Result<_, _>>()?
    };
    hunted.retain(|corpus| Some(corpus) != known_good.as_ref());
    if hunted.is_empty() && known_good.is_none() {
        return Err(Status::failed_precondition("there is no corpus to test on; add one first"));
    }
    if hunted.len() > MAX_CORPORA {
        return Err(Status::invalid_argument(format!(
            "a test can sample at most {MAX_CORPORA} corpora, not {}; specify which corpora to sample",
            hunted.len()
        )));
    }
    Ok(Selection { hunted, known_good })
}
