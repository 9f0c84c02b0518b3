//! `dragnet` without arguments: suggests first commands, depending on whether a cluster is running.

use std::time::Duration;

use futures::future::select_ok;
use protocol::dialer::Dialer;
use tokio::time::timeout;

use crate::{args::DEFAULT_CLUSTER, kubectl::plugin};

/// Timeout for detecting a cluster. Local members respond in milliseconds, and the hint is not worth a longer wait.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

const NO_CLUSTER_HINTS: &str = "\
Dragnet scans files with YARA rules and accounts for every file. No cluster is running here. To get started:

  dragnet scan ~/Downloads     scan once; use your own rules with --rules PATH
  dragnet up                   start a local cluster that scans continuously
  dragnet up --demo            run a guided tour with this machine's files

dragnet --help lists every command.
";

const CLUSTER_HINTS: &str = "
  dragnet corpus add programs /usr/bin    add files
  dragnet rules examples my-rules         write the example rules
  dragnet rules push my-rules             start hunting
  dragnet findings                        show the findings
  dragnet receipt                         account for every file
  dragnet status                          show the cluster's health

dragnet --help lists every command.
";

const PLUGIN_HINTS: &str = "\
kubectl dragnet runs commands on the Dragnet cluster of a namespace. To get started:

  kubectl dragnet status       show the cluster's health
  kubectl dragnet findings     show the findings
  kubectl dragnet ui           open the web UI

kubectl dragnet --help lists every command.
";

/// Returns the text to print when no command is given.
pub async fn text() -> String {
    if plugin::is_active() {
        return PLUGIN_HINTS.to_owned();
    }
    let cluster = std::env::var("DRAGNET_CLUSTER").unwrap_or_else(|_unset| DEFAULT_CLUSTER.to_owned());
    match first_reachable(cluster.split(',')).await {
        Some(address) => format!("A cluster is running at {address}.\n{CLUSTER_HINTS}"),
        None => NO_CLUSTER_HINTS.to_owned(),
    }
}

async fn first_reachable<'a>(members: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let probe = |address: &'a str| {
        Box::pin(async move {
            match client::member_status(&Dialer::default(), address).await {
                Err(error) if !matches!(error, client::Error::AccessDenied(_)) => Err(error),
                _ => Ok(address), // a member that denies access is running too
            }
        })
    };
    let (address, _others) = timeout(PROBE_TIMEOUT, select_ok(members.map(probe))).await.ok()?.ok()?;
    Some(address)
}
