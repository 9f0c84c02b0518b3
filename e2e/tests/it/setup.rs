//! Sets up and tears down the cluster and the Dragnet installation that tests share.

use std::env;
use std::path::Path;

use anyhow::Result;
use testcluster::{Checkout, Cluster, Image, Installation, IpFamily, SYSTEM_NAMESPACE};

/// Name prefix for local clusters and their network namespaces, cgroups and directories.
const NAME: &str = "dragnet-e2e";

/// Returns whether `KUBECONFIG` names an external cluster.
pub(crate) fn is_external() -> bool {
    env::var_os("KUBECONFIG").is_some_and(|path| !path.is_empty())
}

/// Starts a cluster and installs Dragnet. The inner error is a reason to skip the tests on this machine.
pub(crate) fn start(checkout: &Checkout, number: usize) -> Result<Result<Installation, String>> {
    let programs = &testkit::program_dir();
    let installation = match Cluster::external(checkout) {
        Some(cluster) => {
            let image = env::var("DRAGNET_E2E_IMAGE").ok().and_then(|name| Image::parse(&name));
            let Some(image) = image else {
                return Ok(Err(
                    "KUBECONFIG is set; also set DRAGNET_E2E_IMAGE to an image that its nodes can pull".to_owned()
                ));
            };
            // Teardown deletes the CRDs, which would also delete any existing resources.
            let crds = cluster.kubectl().list("crd", Some("app.kubernetes.io/part-of=dragnet"))?;
            if !crds.is_empty() && !keep_cluster() {
                return Ok(Err(
                    "the cluster in KUBECONFIG already has Dragnet, which teardown would delete; uninstall it and \
                     its CRDs first, or set DRAGNET_E2E_KEEP=1 to use and keep it"
                        .to_owned(),
                ));
            }
            Installation::on_cluster(cluster, checkout, image, programs)?
        }
        None => {
            if let Some(reason) = checkout.cluster_skip_reason() {
                return Ok(Err(reason));
            }
            let (name, keep) = (format!("{NAME}-{number}"), keep_cluster());
            let family = family(number);
            Installation::on_local_cluster(checkout, &name, family, keep, programs)?
        }
    };
    installation
        .install(&installation.charts(), &installation.image().clone(), &[])
        .inspect_err(|_| print_diagnostics(&installation, SYSTEM_NAMESPACE))?;
    Ok(Ok(installation))
}

/// Returns the IP family for a cluster. Every second cluster is IPv6-only if the machine supports it, which exposes
/// code that assumes IPv4 addresses.
fn family(number: usize) -> IpFamily {
    let ipv6_only = env::var_os("DRAGNET_E2E_IPV6").is_some();
    if ipv6_only || (number.is_multiple_of(2) && Path::new("/proc/net/if_inet6").exists()) {
        IpFamily::Ipv6
    } else {
        IpFamily::Ipv4
    }
}

/// Cleans up an external cluster, unless it is kept for reuse. Local clusters shut down on drop.
pub(crate) fn tear_down(installation: &Installation) {
    if installation.cluster().is_local() || keep_cluster() {
        return;
    }
    if let Err(error) = installation.tear_down() {
        eprintln!("failed to remove Dragnet from the cluster: {error:#}");
    }
}

fn keep_cluster() -> bool {
    env::var_os("DRAGNET_E2E_KEEP").is_some()
}

/// Prints diagnostics for a namespace.
pub(crate) fn print_diagnostics(installation: &Installation, namespace: &str) {
    println!("=== diagnostics for {namespace}\n{}", installation.kubectl().in_namespace(namespace).diagnostics());
}
