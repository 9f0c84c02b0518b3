//! Routes the gRPC port to the services, behind authentication, authorization and auditing.

use std::sync::Arc;

use protocol::{
    ADDRESSEE_METADATA, EXISTING_TENANT_METADATA, MAX_MESSAGE_BYTES,
    v1::{
        alerts_server::AlertsServer, approvals_server::ApprovalsServer, batch_server::BatchServer,
        cluster_server::ClusterServer, discovery_server::DiscoveryServer, feeds_server::FeedsServer,
        files_server::FilesServer, on_demand_server::OnDemandServer, policy_server::PolicyServer,
        queries_server::QueriesServer, raft_server::RaftServer, receipts_server::ReceiptsServer,
        reports_server::ReportsServer, retention_server::RetentionServer, rules_server::RulesServer,
        scan_server::ScanServer, search_server::SearchServer, storage_server::StorageServer,
        tables_server::TablesServer, tenancies_server::TenanciesServer, tokens_server::TokensServer,
        triage_server::TriageServer, users_server::UsersServer, worker_server::WorkerServer,
    },
};
use scheduling::Phase;
use tokio::net::TcpListener;
use tonic::{
    Request, Status,
    service::{Routes, interceptor::InterceptedService},
};
use types::Tenant;

use crate::{
    audit,
    auth::{self, Authenticator, LocalRoster},
    cluster::Replica,
    node::Node,
};

/// Serves all gRPC services on `listener` until the node stops.
pub(crate) async fn serve(
    node: Arc<Node>,
    authenticator: Arc<Authenticator>,
    listener: TcpListener,
) -> Result<(), tonic::transport::Error> {
    let roster = Arc::new(LocalRoster::new(Arc::clone(&node.replica), Arc::clone(&node.ledger)));
    let routes = auth::authorize_with(routes(&node), roster, admission::Handling::Answer);
    let routes = audit::record_denials(Arc::clone(&node.audit), routes);
    let router = auth::server().trace_fn(|request| call_span(request.uri().path())).add_routes(routes);
    router.serve_with_incoming_shutdown(authenticator.incoming(listener), node.stop.clone().cancelled_owned()).await
}

fn routes(node: &Arc<Node>) -> Routes {
    macro_rules! service {
        ($server:ident, $module:ident) => {
            service!($server, super::$module::Service(Arc::clone(node)))
        };
        ($server:ident, $service:expr) => {
            $server::new($service)
                .max_decoding_message_size(MAX_MESSAGE_BYTES)
                .max_encoding_message_size(MAX_MESSAGE_BYTES)
        };
    }
    let search = service!(SearchServer, super::search::Service::new(Arc::clone(node)));
    let policy = service!(PolicyServer, super::policy::Service::new(Arc::clone(node)));
    let addressee = || {
        let (check_addressee, replica) = (check_addressee(node.replica.advertise.clone()), Arc::clone(&node.replica));
        move |request: Request<()>| {
            check_addressee(request).and_then(|request| check_existing_tenant(&replica, request))
        }
    };
    Routes::new(service!(RaftServer, raft))
        .add_service(service!(ClusterServer, cluster))
        .add_service(InterceptedService::new(service!(ScanServer, scan), addressee()))
        .add_service(InterceptedService::new(service!(TablesServer, tables), addressee()))
        .add_service(InterceptedService::new(service!(ReceiptsServer, receipts), addressee()))
        .add_service(InterceptedService::new(service!(RetentionServer, retention), addressee()))
        .add_service(InterceptedService::new(service!(OnDemandServer, on_demand), addressee()))
        .add_service(InterceptedService::new(service!(FilesServer, files), addressee()))
        .add_service(InterceptedService::new(service!(StorageServer, storage), addressee()))
        .add_service(InterceptedService::new(service!(ApprovalsServer, approvals), addressee()))
        .add_service(InterceptedService::new(service!(TriageServer, triage), addressee()))
        .add_service(InterceptedService::new(policy, addressee()))
        .add_service(InterceptedService::new(service!(TokensServer, tokens), addressee()))
        .add_service(InterceptedService::new(service!(UsersServer, users), addressee()))
        .add_service(InterceptedService::new(service!(AlertsServer, alerts), addressee()))
        .add_service(InterceptedService::new(service!(FeedsServer, feeds), addressee()))
        .add_service(InterceptedService::new(service!(BatchServer, batch), addressee()))
        .add_service(InterceptedService::new(service!(RulesServer, rules), addressee()))
        .add_service(InterceptedService::new(service!(ReportsServer, reports), addressee()))
        .add_service(InterceptedService::new(service!(QueriesServer, queries), addressee()))
        .add_service(InterceptedService::new(search, addressee()))
        .add_service(InterceptedService::new(service!(DiscoveryServer, discovery), addressee()))
        .add_service(InterceptedService::new(service!(TenanciesServer, tenancies), addressee()))
        .add_service(service!(WorkerServer, worker))
}

/// Returns an interceptor that rejects calls intended for another cluster.
///
/// A client may identify the intended cluster by sending an address suffix in the call's metadata. The call is rejected
/// if this node's `address` does not end with that suffix.
fn check_addressee(address: String) -> impl Fn(Request<()>) -> Result<Request<()>, Status> + Clone {
    move |request| {
        let addressee = request.metadata().get(ADDRESSEE_METADATA);
        let is_addressee = addressee.is_none_or(|end| end.to_str().is_ok_and(|end| address.ends_with(end)));
        let refused =
            || Status::unavailable(format!("{address} belongs to a different cluster than the client requested"));
        if is_addressee { Ok(request) } else { Err(refused()) }
    }
}

/// Rejects a call if its metadata names a tenant that the caller knows to exist, but that this cell has never heard of.
/// The cell has then lost the tenant, which must not look empty.
fn check_existing_tenant(replica: &Replica, request: Request<()>) -> Result<Request<()>, Status> {
    let named: Option<Tenant> =
        request.metadata().get(EXISTING_TENANT_METADATA).and_then(|name| name.to_str().ok()?.parse().ok());
    let is_known =
        |tenant: &Tenant| replica.view.read(|it| it.tenancy(tenant).is_some_and(|it| it.phase != Phase::Absent));
    match named.filter(|tenant| !is_known(tenant)) {
        None => Ok(request),
        Some(tenant) if replica.raft.is_leader() => Err(protocol::client::moving(tenant.0.as_str())),
        Some(_) => Err(replica.redirect()),
    }
}

/// Creates a span for a client call. Skips Raft calls, which are too frequent, and worker streams, which last for days.
fn call_span(path: &str) -> tracing::Span {
    let name = path.strip_prefix("/dragnet.v1.").unwrap_or(path);
    if name.starts_with("Raft/") || name.starts_with("Worker/") {
        return tracing::Span::none();
    }
    tracing::info_span!("call", method = name)
}
