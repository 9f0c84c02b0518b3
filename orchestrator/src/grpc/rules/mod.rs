//! The `Rules` service: tests draft rules on a worker, and saves drafts. A save fails if the ruleset has changed in the
//! meantime.

mod sample;

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use bytes::Bytes;
use protocol::v1::{self, rules_server, scan_done_report, scan_order};
use scheduling::{AuditAction, State};
use tonic::{Request, Response, Status};
use types::{CorpusId, Name, Tenant};

use self::sample::SampleSize;
use super::{gate, orders, scan};
use crate::{auth::admit, leader::job, node::Node};

const DEFAULT_SECONDS: u32 = 5;
const MAX_SECONDS: u32 = 60;
const MAX_CORPORA: usize = 64;
/// Limits on the sample size of a rule test, per second that the test may run.
const FILES_PER_SECOND: u32 = 5_000;
const SMALL_SEGMENTS_PER_SECOND: u32 = 400;
const BYTES_PER_SECOND: u64 = 1 << 30;
/// Extra time that is added to a rule test's time limit. It lets the worker compile thousands of rules and finish
/// scanning its last files.
const SETUP_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) struct Service(pub(crate) Arc<Node>);

#[tonic::async_trait]
impl rules_server::Rules for Service {
    async fn test(&self, request: Request<v1::TestRulesRequest>) -> Result<Response<v1::TestRulesResponse>, Status> {
        let (caller, request) = admit(request)?;
        let v1::TestRulesRequest { tenant, artifact, corpora, known_good, time_limit_seconds, seed } = request;
        let (_, state) = gate::read_snapshot(&self.0, &tenant).await?;
        let tenant = Tenant(parse_name(&tenant)?);
        let seconds = time_limit(time_limit_seconds)?;
        let selection = Selection::new(&state, &tenant, corpora, &known_good)?;
        let (samples, suspended) = selection.sample(&state, seconds, seed);
        drop(state); // the test may take a minute

        let digest = self.0.artifacts.parse_and_recompute(&tenant, Bytes::copy_from_slice(&artifact)).await?.digest();
        let action = caller.audit_action("Rules/Test").about_cluster(selection.describe()).with_digest(digest);
        self.0.audit.record(AuditAction { tenant: Some(tenant.clone()), ..action }).await?;

        let mut response = run_test(&self.0, &tenant, artifact, samples, seconds, seed).await?;
        response.samples.extend(suspended);
        response.samples.sort_by(|a, b| a.corpus.cmp(&b.corpus));
        response.workers = self.0.on_demand.worker_count(&tenant);
        Ok(Response::new(response))
    }

    async fn save(&self, request: Request<v1::SaveRulesetRequest>) -> Result<Response<v1::PutRulesetResponse>, Status> {
        let (caller, v1::SaveRulesetRequest { key, artifact, corpora, priority, base_version }) = admit(request)?;
        let request = v1::PutRulesetRequest { key, artifact, corpora, priority };
        scan::Service(Arc::clone(&self.0)).put(&caller, request, Some(base_version)).await
    }
}

/// Tests rules on a sample of a known-good corpus, without sampling any other corpus.
pub(crate) async fn test_known_good(
    node: &Node,
    tenant: &Tenant,
    corpus: &Name,
    artifact: Vec<u8>,
    seconds: u32,
) -> Result<v1::SampleResult, Status> {
    const SEED: u32 = 0;
    let (_, state) = node.replica.view.clone_state();
    let id = CorpusId(orders::corpus(&state, tenant, corpus.as_str())?.id);
    let selection = Selection { hunted: Vec::new(), known_good: Some((id, corpus.clone())) };
    let (samples, _) = selection.sample(&state, seconds, SEED);
    drop(state);
    let mut response = run_test(node, tenant, artifact, samples, seconds, SEED).await?;
    response.samples.pop().ok_or_else(|| Status::internal("the worker sent no result for the corpus"))
}

async fn run_test(
    node: &Node,
    tenant: &Tenant,
    artifact: Vec<u8>,
    samples: Vec<v1::CorpusSample>,
    seconds: u32,
    seed: u32,
) -> Result<v1::TestRulesResponse, Status> {
    let store = &node.storage.store;
    let timeout = Duration::from_secs(seconds.into()) + SETUP_TIMEOUT + protocol::ruleset_allowance(artifact.len());
    let order = scan_order::Part::TestRules(v1::TestRulesOrder {
        storage_url: store.url().to_owned(),
        storage_marker: store.marker().unwrap_or_default().to_owned(),
        tenant: tenant.to_string(),
        artifact,
        samples,
        time_limit_ms: u64::from(seconds) * 1000,
        max_bytes: u64::from(seconds) * BYTES_PER_SECOND,
        seed,
    });
    let (worker, result) = orders::run(node, tenant, v1::OrderKind::TestRules, order, timeout).await?;
    let scan_done_report::Result::Tested(response) = result else {
        return Err(orders::unexpected_result(&worker));
    };
    if !response.rules_error.is_empty() {
        return Err(Status::invalid_argument(format!("worker {worker}: {}", response.rules_error)));
    }
    Ok(response)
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

/// The corpora selected for a rule test.
struct Selection {
    hunted: Vec<(CorpusId, Name)>,
    known_good: Option<(CorpusId, Name)>,
}

impl Selection {
    fn new(state: &State, tenant: &Tenant, corpora: Vec<String>, known_good: &str) -> Result<Self, Status> {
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
        Ok(Self { hunted, known_good })
    }

    fn describe(&self) -> String {
        let hunted = self.hunted.iter().map(|(_, name)| format!("corpus {name}"));
        let known_good = self.known_good.iter().map(|(_, name)| format!("known-good corpus {name}"));
        known_good.chain(hunted).collect::<Vec<_>>().join(", ")
    }

    /// Samples the files of the selected corpora. Returns a sample for each readable corpus, and an error result for
    /// each suspended corpus.
    fn sample(&self, state: &State, seconds: u32, seed: u32) -> (Vec<v1::CorpusSample>, Vec<v1::SampleResult>) {
        let (mut samples, mut suspended) = (Vec::new(), Vec::new());
        let hunted = self.hunted.iter().map(|corpus| (corpus, false));
        for ((id, name), known_good) in hunted.chain(self.known_good.iter().map(|corpus| (corpus, true))) {
            let (Some(corpus), Some(reference)) = (state.corpus(*id), job::corpus_ref(state, *id)) else {
                let (corpus, error) = (name.to_string(), "the corpus is suspended, so no hunt scans it".to_owned());
                suspended.push(v1::SampleResult { corpus, error, ..v1::SampleResult::default() });
                continue;
            };
            let sharing = if known_good { 1.0 } else { self.hunted.len() as f64 };
            let size = SampleSize {
                files: f64::from(seconds * FILES_PER_SECOND) / sharing,
                small_segments: f64::from(seconds * SMALL_SEGMENTS_PER_SECOND) / sharing,
                large_segments: (256.0 / sharing).clamp(8.0, 64.0),
            };
            samples.push(v1::CorpusSample { corpus: Some(reference), known_good, ..sample::of(corpus, size, seed) });
        }
        (samples, suspended)
    }
}
