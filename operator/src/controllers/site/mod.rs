//! Reconciles a Site: its configuration file, its router and controller Deployments, the pinning of tenants to cells,
//! and its status.
//!
//! Each cell is an Orchestrator resource and is managed by the Orchestrator controller. The site's own controller pods
//! move tenants between cells. A Site needs no finalizer, because deleting it removes only stateless pods.

mod cells;
mod objects;
mod pins;
mod router_client;
mod site_file;
mod status;
#[cfg(test)]
mod tests;

use std::{sync::Arc, time::Duration};

use crd::{ConditionType, Kind, Site};
use futures::StreamExt as _;
use jiff::Timestamp;
use kube::ResourceExt as _;
use protocol::v1;
use tokio_util::sync::CancellationToken;

use self::{objects::Program, pins::Pins, router_client::RouterClient, status::Observed};
use super::web;
use crate::{
    pki::user_certs,
    runtime::{
        self, Context, Error, Outcome, affinity, apply, conditions, labels, network_policies, pods,
        stateless::{self, Workload},
    },
};

/// Interval for polling the router for the tenants' placement. Polling makes no requests to the API server.
const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(10);
/// Poll interval while pods start or a tenant moves.
const ACTIVE_POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Runs the controller until `stop` is cancelled.
pub(crate) async fn run(ctx: Arc<Context>, stop: CancellationToken) {
    let reconcile = |site: Arc<Site>, ctx: Arc<Context>| async move { reconcile(&site, &ctx).await };
    runtime::run(ctx, Kind::Site, stop, futures::stream::pending().boxed(), reconcile, Arc::new(|_| {})).await;
}

async fn reconcile(stored: &Site, ctx: &Context) -> Result<Outcome, Error> {
    if stored.metadata.deletion_timestamp.is_some() {
        return Ok(Outcome::Resync);
    }
    let mut site = with_recorded_settings(ctx, stored);
    let cells = cells::check(ctx, &site);
    let file = cells.conflict.map_or_else(|| site_file::render(&site), Err);

    // Renew the certificates even while the Site is paused or its spec is invalid, because they could expire in the
    // meantime.
    let mut failed = issue_certificates(ctx, &site).await.err();
    if let (Ok(file), None, false) = (&file, &failed, site.spec.paused) {
        failed = execute(ctx, &site, file).await.err();
    }

    let [router, controller] = Program::ALL.map(|program| observe(ctx, &site, program));
    let (placement, pins) = match router.ready {
        0 => (Err("no router pod is ready".to_owned()), Pins::of(&site)),
        _ => sync_placement(ctx, &site, file.is_ok() && !site.spec.paused).await,
    };
    let observed = Observed {
        invalid: file.err(),
        unsuitable_cell: cells.unsuitable,
        starting_cells: cells::starting(ctx, &site),
        failed: failed.as_ref(),
        router,
        controller,
        placement,
        pins,
    };
    let mut with_web = site.status.as_ref().map(|status| status.conditions.clone()).unwrap_or_default();
    Box::pin(web::Server::of_site(&site).reconcile(ctx, &mut with_web)).await;
    site.status.get_or_insert_default().conditions = with_web;
    let status = status::status(&site, &observed, Timestamp::now());
    runtime::status::write(ctx, Kind::Site, &site, stored.status.as_ref(), &status).await?;
    let progressing = conditions::find(&status.conditions, ConditionType::Progressing);
    match failed {
        Some(error) => Err(error),
        None if progressing.is_some_and(|it| it.status == "True") => Ok(Outcome::After(ACTIVE_POLL_INTERVAL)),
        None => Ok(Outcome::After(IDLE_POLL_INTERVAL)),
    }
}

/// Returns a copy of `stored` with `status.architecture`, `status.restarted` and `status.signer` filled in. These
/// fields record settings rather than observed state.
fn with_recorded_settings(ctx: &Context, stored: &Site) -> Site {
    let mut site = stored.clone();
    let status = site.status.get_or_insert_default();
    status.architecture.get_or_insert_with(affinity::own_architecture);
    status.restarted = pods::restart_value(stored, status.restarted.as_ref());
    status.signer = ctx.settings.signs_user_certs().then(|| user_certs::SIGNER.to_owned());
    site
}

/// Issues or renews the Site's certificates, including those for connecting to its cells.
///
/// If a cell is removed from the spec, its certificates are renewed for as long as pods mount them.
async fn issue_certificates(ctx: &Context, site: &Site) -> Result<(), Error> {
    let mut cells = objects::cell_names(site);
    let namespace = site.namespace().unwrap_or_default();
    for program in Program::ALL {
        let deployment = ctx.children.deployments.get(&namespace, &program.name(site));
        let pods = ctx.children.pods.with_labels(&namespace, &labels::selector(program.component(), &site.name_any()));
        let template = deployment.as_ref().and_then(|it| it.spec.as_ref()?.template.metadata.as_ref());
        cells.extend(pods.iter().map(|pod| &pod.metadata).chain(template).flat_map(objects::mounted_cells));
    }
    cells.sort();
    cells.dedup();
    ctx.pki.ensure_site(&ctx.settings, site, &cells).await
}

async fn execute(ctx: &Context, site: &Site, file: &str) -> Result<(), Error> {
    let namespace = site.namespace().unwrap_or_default();
    apply::apply(ctx, &objects::config_map(site, file)).await?;
    apply::apply(ctx, &objects::service(site)).await?;
    let clients: Vec<_> = objects::tenant_namespaces(site).into_iter().chain(objects::web_server(site)).collect();
    for program in Program::ALL {
        let is_new = ctx.children.deployments.get(&namespace, &program.name(site)).is_none();
        apply::apply(ctx, &stateless::account(site, program.component())).await?;
        apply::apply(ctx, &stateless::budget(site, program.component())).await?;
        network_policies::ensure_with_clients(ctx, site, program.component(), is_new, &clients).await?;
        if apply::apply(ctx, &objects::deployment(&ctx.settings, site, program)).await? && is_new {
            ctx.event(site, "Created", format!("created Deployment {}", program.name(site))).await;
        }
    }
    Ok(())
}

fn observe(ctx: &Context, site: &Site, program: Program) -> Workload {
    let namespace = site.namespace().unwrap_or_default();
    let deployment = ctx.children.deployments.get(&namespace, &program.name(site));
    let pods = ctx.children.pods.with_labels(&namespace, &labels::selector(program.component(), &site.name_any()));
    let problem = pods::startup_problem(pods.iter().map(Arc::as_ref))
        .or_else(|| pods::creation_error(deployment.as_deref()?))
        .map(|problem| format!("{problem}{}", program.qualify_fields(&pods::remedy(&problem, None, &[]))));
    let desired = objects::deployment(&ctx.settings, site, program);
    Workload { problem, ..Workload::new(deployment.as_deref(), &desired) }
}

/// Asks the router which cell each tenant is in. If `may_change` is set, first pins tenants to cells as the spec
/// requires.
async fn sync_placement(
    ctx: &Context,
    site: &Site,
    may_change: bool,
) -> (Result<v1::ListTenantsResponse, String>, Pins) {
    let mut pins = Pins::of(site);
    let placement = async {
        let mut router = RouterClient::connect(ctx, site).await?;
        let placement = router.list_tenants().await?;
        let changes = if may_change { pins.plan(site, &placement) } else { Vec::new() };
        if changes.is_empty() {
            return Ok(placement);
        }
        for change in changes {
            let result = router.pin(&change).await;
            if result.is_ok() {
                ctx.event(site, change.event_reason(), change.to_string()).await;
            }
            pins.record(&change, result.map_err(|error| error.message()));
        }
        router.list_tenants().await
    };
    (placement.await.map_err(|error: Error| error.message()), pins)
}
