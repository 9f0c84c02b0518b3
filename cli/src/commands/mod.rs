//! The subcommands, their shared helpers, and the dispatcher.

pub mod alerts;
pub mod approval;
pub mod audit;
pub mod clamd;
pub mod cluster;
pub mod completions;
pub mod corpus;
pub mod dataset;
pub mod diagnose;
pub mod feeds;
pub mod file;
pub mod findings;
mod hints;
pub mod host;
pub mod hunt;
pub mod identity;
pub mod lint;
mod lint_warnings;
pub mod login;
pub mod lookup;
pub mod man;
pub mod receipt;
pub mod report;
mod rescan;
pub mod rules;
pub mod scan;
pub mod search;
pub mod sql;
mod status;
pub mod storage;
pub mod suppression;
pub mod tenant;
pub mod token;
pub mod triage;
pub mod ui;
pub mod user;
pub mod verdict;
pub mod yara;

use std::sync::Arc;

use anyhow::{Context as _, Result};
use auth::credentials::Credentials;
use client::Cluster;
use protocol::dialer::{Dialer, Tunnel};
use types::Tenant;

use crate::{
    args::{Args, Command, Global},
    kubectl::login::credentials_if_required,
    program::Bundle,
    render::Out,
    report::print_notice,
};

/// The cluster client and the output that commands share.
#[derive(Debug)]
pub struct Context {
    pub cluster: Cluster,
    pub out: Out,
}

/// Creates a client, which connects on its first request. The tenant defaults to that of the certificate.
fn connect(
    addresses: Vec<String>,
    tenant: Option<Tenant>,
    credentials: Option<Credentials>,
    tunnel: Option<Arc<dyn Tunnel>>,
) -> Cluster {
    let tenant = tenant.or_else(|| credentials.as_ref()?.certificate().identity.tenant).unwrap_or_default();
    let dialer = credentials.map_or_else(Dialer::default, Dialer::mtls).with_tunnel(tunnel);
    Cluster::new(addresses, tenant).with_dialer(dialer)
}

/// Runs the parsed command.
///
/// `tunnel` is used to reach members to which this client cannot connect directly.
pub async fn run(args: Args, tunnel: Option<Arc<dyn Tunnel>>, bundle: &Bundle) -> Result<()> {
    let Args { global: Global { cluster, tenant, identity, read_bucket, json }, command } = args;
    if let Command::Identity(command) = command {
        return identity::run(command, tenant, identity, &mut Out::new(json));
    }
    if let Command::Login(args) = command {
        return login::run(args, &mut Out::new(json));
    }
    if let Command::Ui(args) = command {
        return Box::pin(ui::run(args, tenant, &mut Out::new(json))).await;
    }
    let credentials = match &identity {
        Some(dir) => Some(Credentials::read(dir).context("failed to load the client certificate")?),
        None if command.needs_cluster() && tunnel.is_none() => credentials_if_required(&cluster).await?,
        None => None,
    };
    let cluster =
        connect(cluster, tenant, credentials, tunnel).with_bucket_access(read_bucket).with_notice_handler(print_notice);
    let mut ctx = Context { cluster, out: Out::new(json) };
    // Boxed: the futures of some commands are large, and only one of them runs.
    let result = match command {
        Command::Yara(args) => args.run(),
        Command::Yarac(args) => args.run(),
        Command::Scan(args) => Box::pin(scan::run(args, &mut ctx)).await,
        Command::Clamd(args) => {
            identity::warn_before_expiry();
            Box::pin(clamd::run(args, &mut ctx)).await
        }
        Command::Corpus(command) => Box::pin(corpus::run(command, &mut ctx)).await,
        Command::Storage(command) => Box::pin(storage::run(command, ctx.cluster.tenant(), &mut ctx.out)).await,
        Command::Approval(command) => Box::pin(approval::run(command, &mut ctx)).await,
        Command::Rules(command) => Box::pin(rules::run(command, &mut ctx)).await,
        Command::Feeds(command) => Box::pin(feeds::run(command, &mut ctx)).await,
        Command::Hunt(command) => Box::pin(hunt::run(command, &mut ctx)).await,
        Command::Findings(args) => Box::pin(findings::run(args, &mut ctx)).await,
        Command::Host(command) => Box::pin(host::run(command, &mut ctx)).await,
        Command::Report(command) => Box::pin(report::run(command, &mut ctx)).await,
        Command::Search(args) => Box::pin(search::run(args, &mut ctx)).await,
        Command::Verdict(args) => verdict::run(args, &mut ctx).await,
        Command::Lookup(args) => Box::pin(lookup::run(args, &mut ctx)).await,
        Command::File(command) => Box::pin(file::run(command, &mut ctx)).await,
        Command::Suppression(command) => Box::pin(suppression::run(command, &mut ctx)).await,
        Command::Triage(command) => Box::pin(triage::run(command, &mut ctx)).await,
        Command::Alerts(command) => Box::pin(alerts::run(command, &mut ctx)).await,
        Command::Token(command) => Box::pin(token::run(command, &mut ctx)).await,
        Command::User(command) => Box::pin(user::run(command, &mut ctx)).await,
        Command::Receipt(args) => Box::pin(receipt::run(args, &mut ctx)).await,
        Command::Sql(args) => Box::pin(sql::run(args, &mut ctx)).await,
        Command::Status { jobs } => Box::pin(status::run(jobs, &mut ctx)).await,
        Command::Diagnose(args) => Box::pin(diagnose::run(args, &mut ctx)).await,
        Command::Audit(args) => Box::pin(audit::run(args, &mut ctx)).await,
        Command::Cluster(command) => Box::pin(cluster::run(command, &mut ctx)).await,
        Command::Tenant(command) => Box::pin(tenant::run(command, &mut ctx)).await,
        Command::Dataset(command) => Box::pin(dataset::run(command, &mut ctx)).await,
        Command::Identity(_) | Command::Login(_) | Command::Ui(_) => unreachable!("handled above, without a cluster"),
        Command::Lint(args) => lint::run(&args, &mut ctx),
        Command::Completions(args) => completions::run(&args, bundle, &mut ctx.out),
        Command::Man(args) => man::run(&args, bundle.all_command_lines(), &mut ctx.out),
    };
    // Flush even after a failure, because partial output is still useful.
    let flushed = ctx.out.flush();
    result.and(flushed)
}
