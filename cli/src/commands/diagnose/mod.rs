//! `dragnet diagnose`: writes a diagnostic bundle.
//!
//! Each source is collected on its own, and one that fails is listed in the bundle's manifest. Apart from metrics, whose
//! labels are names, everything passes through [`telemetry::redact`], here or in the server that it comes from.

mod bundle;
mod listings;
mod local;
mod logs;
mod processes;

use std::{path::PathBuf, time::Duration};

use anyhow::Result;
use client::Cluster;
use service::MetricsAuthArgs;

use self::{bundle::Bundle, local::LocalCluster};
use super::Context;
use crate::{
    args::DEFAULT_CLUSTER,
    parse,
    render::{one_line, plural},
};

const SCRAPE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The bundle is a ZIP archive of text files: the status and jobs, the tenant's corpora, rulesets, hunts, destinations and \
feeds, and the version, settings, metrics and recent log lines of each member and worker. These need an admin of all \
tenants. For `dragnet up`, the log files of all processes are added, even if it is stopped.

Only names, addresses, numbers and Dragnet's own messages are kept. Other text, such as an error or a URL, is reduced \
to known phrases like \"permission denied\". Whatever cannot be collected is listed, and the exit code is still 0.

Examples:
  dragnet diagnose
  dragnet diagnose --dir /var/lib/dragnet --out bundle.zip
  dragnet diagnose --logs router.log --metrics 127.0.0.1:7690")]
pub struct Args {
    /// File to create [default: dragnet-diagnostics-TIME.zip]
    #[arg(long, short, aliases = ["output", "to"], value_name = "FILE")]
    out: Option<PathBuf>,
    /// Data directory of `dragnet up`, which also selects its cluster [default: ~/.local/share/dragnet or
    /// /var/lib/dragnet, if it has the selected cluster]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Worker to include, named as in `dragnet status`. May be repeated [default: the 20 with the most jobs]
    #[arg(long = "worker", value_name = "NAME")]
    workers: Vec<String>,
    /// Log file of another or a stopped program to include, or - for standard input. May be repeated
    #[arg(long, value_name = "FILE")]
    logs: Vec<PathBuf>,
    /// Metrics port of another program to include. May be repeated
    #[arg(long, value_name = "HOST:PORT", value_parser = parse::address)]
    metrics: Vec<String>,
    /// File with the token that the metrics ports require
    #[arg(long, env = "DRAGNET_METRICS_TOKEN_FILE", value_name = "FILE")]
    metrics_token_file: Option<PathBuf>,
}

pub(super) async fn run(args: Args, ctx: &mut Context) -> Result<()> {
    let Args { out, dir, workers, logs, mut metrics, metrics_token_file } = args;
    let local = match dir {
        Some(dir) => Some(LocalCluster::open(dir)?),
        None if ctx.cluster.dialer().has_tunnel() => None,
        None => LocalCluster::find(ctx.cluster.addresses()),
    };
    let mut bundle = Bundle::create(out)?;
    let mut cluster = ctx.cluster.reconnected();
    if let Some(local) = &local {
        if cluster.addresses().join(",") == DEFAULT_CLUSTER && !local.addresses().is_empty() {
            cluster = Cluster::new(local.addresses(), cluster.tenant().clone());
        }
        local.collect(&mut bundle)?;
        metrics.extend(local.metrics_address(&mut bundle));
    }
    for (number, path) in (1..).zip(&logs) {
        logs::collect(path, &format!("given-{number}"), &mut bundle)?;
    }
    collect_metrics(&metrics, metrics_token_file, &mut bundle).await?;
    listings::collect(&cluster, &mut bundle).await?;
    processes::collect(&cluster, &workers, &mut bundle).await?;

    let summary = bundle.finish()?;
    if ctx.out.is_json() {
        return ctx.out.object(&summary);
    }
    ctx.out.line(format!("wrote {} with {}", summary.path, plural(summary.files.len() as u64, "file")))?;
    for missing in &summary.missing {
        ctx.out.line(one_line(&format!("not collected: {}: {}", missing.what, missing.reason)))?;
    }
    Ok(())
}

async fn collect_metrics(addresses: &[String], token_file: Option<PathBuf>, bundle: &mut Bundle) -> Result<()> {
    let auth = MetricsAuthArgs { metrics_token_file: token_file, metrics_tls: None };
    for address in addresses {
        let scraped = async {
            let token = auth.token()?;
            anyhow::Ok(service::scrape::get(address, token.as_deref(), SCRAPE_TIMEOUT).await?)
        };
        match scraped.await {
            Ok(text) => bundle.add(&["metrics", &format!("{address}.txt")], &text)?,
            Err(error) => bundle.fail(format!("the metrics at {address}"), &error),
        }
    }
    Ok(())
}
