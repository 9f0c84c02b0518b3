//! The controllers, one per kind of resource, and the function that starts them.

mod corpus;
mod credential;
mod dataset;
mod declared_policy;
pub(crate) mod destination;
mod garbage;
mod hunting;
pub(crate) mod orchestrator;
mod outbound;
pub mod ruleset;
mod scan_worker;
mod site;
mod suppressions;
pub(crate) mod web;

use std::sync::Arc;

use tokio_util::sync::CancellationToken;

use crate::{pki::user_certs, runtime::Context};
use ruleset::Compiler;

/// Runs all controllers, and the signer of user certificates, until `stop` is cancelled.
pub async fn run(ctx: Arc<Context>, compiler: Arc<Compiler>, stop: CancellationToken) {
    tokio::join!(
        dataset::run(Arc::clone(&ctx), stop.clone()),
        hunting::run(Arc::clone(&ctx), compiler, stop.clone()),
        orchestrator::run(Arc::clone(&ctx), stop.clone()),
        user_certs::run(Arc::clone(&ctx), stop.clone()),
        scan_worker::run(Arc::clone(&ctx), stop.clone()),
        site::run(Arc::clone(&ctx), stop.clone()),
    );
}
