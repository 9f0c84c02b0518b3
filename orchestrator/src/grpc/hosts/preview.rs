//! Answers `Search/PreviewHosts`: has a worker list the first levels of a location that is not a corpus yet.

use std::time::Duration;

use auth::identity::Role;
use protocol::v1::{self, OrderKind, scan_done_report::Result as Report, scan_order::Part};
use scheduling::{ApprovalCommand, AuditAction, Author, Command, Event, Stamp, State};
use tonic::Status;
use types::{CorpusKey, CorpusSpec, Digest, Tenant};

use crate::{
    auth::Caller,
    grpc::{gate, scan::check_url},
    leader::orders,
    node::Node,
    proposer::rejection_status,
};

/// Timeout for the worker's result. The worker stops listing after 5 s.
const RESULT_TIMEOUT: Duration = Duration::from_secs(10);

pub(in crate::grpc) async fn preview(
    node: &Node,
    caller: &Caller,
    request: v1::PreviewHostsRequest,
) -> Result<v1::PreviewHostsResponse, Status> {
    let v1::PreviewHostsRequest { tenant, url } = request;
    let tenant = tenant.parse::<Tenant>().map_err(|error| Status::invalid_argument(error.to_string()))?;
    node.replica.ensure_leader().await?;
    node.replica.view.read(|state| gate::check_write(state, &tenant))?;
    check_url(node, &url)?;
    let action = caller.audit_action("Search/PreviewHosts").with_digest(Digest::of(url.as_bytes()));
    let by = match caller.role() {
        Some(Role::Analyst) => Author::Analyst,
        Some(_) | None => Author::Curator { name: action.caller.clone() },
    };
    let corpus = trial_corpus(node.approvals.state_with_authors(), &tenant, url.clone(), by)?;
    node.read_audit
        .record_inspection(AuditAction { tenant: Some(tenant.clone()), ..action.about_cluster(url) })
        .await?;
    let store = &node.storage.store;
    let (storage_url, storage_marker) = (store.url().to_owned(), store.marker().unwrap_or_default().to_owned());
    let order = Part::Preview(v1::PreviewOrder { storage_url, storage_marker, corpus: Some(corpus) });
    match Box::pin(orders::run(&node.on_demand, &tenant, OrderKind::Preview, order, RESULT_TIMEOUT)).await? {
        (_, Report::Previewed(response)) => Ok(response),
        (worker, _) => Err(orders::unexpected_result(&worker)),
    }
}

/// Adds a corpus at `url` to a copy of the state, so that a preview has the checks and the boundaries of a real one.
fn trial_corpus(mut state: State, tenant: &Tenant, url: String, by: Author) -> Result<v1::CorpusRef, Status> {
    let key_of =
        |number: u32| Some(CorpusKey { tenant: tenant.clone(), name: format!("preview-{number}").parse().ok()? });
    let unused = (0..u32::MAX).map_while(key_of).find(|key| state.corpus_id(key).is_none());
    let key = unused.ok_or_else(|| Status::internal("no corpus name is free for a preview"))?;
    let command = ApprovalCommand::PutCorpus { key: key.clone(), spec: CorpusSpec::new(url), by };
    let events = state.apply(Stamp { index: 0, at: state.now(), first_slot: 0 }, Command::Approvals(command));
    if let [Event::Rejected { rejection }] = &events[..] {
        return Err(rejection_status(rejection));
    }
    orders::corpus(&state, tenant, key.name.as_str())
}
