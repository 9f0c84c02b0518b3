//! `dragnet login`: gets a client certificate for the current kubectl user.

use std::ffi::OsString;

use anyhow::Result;

use crate::{
    kubectl::{Kubectl, login},
    render::Out,
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The Kubernetes API server authenticates you, and your RBAC permissions in the namespace determine your role: viewer \
if you may view YaraRulesets, analyst if you may create them, curator if you may create Corpora, and admin if you \
may update Orchestrators. The certificate is valid for 8 hours. `kubectl dragnet` gets one automatically and keeps \
it until it expires, so run this after your permissions change.

Examples:
  dragnet login --namespace red
  export DRAGNET_IDENTITY=$(dragnet login --namespace red --json | jq -r .folder)")]
pub struct Args {
    /// Namespace of the Orchestrator [default: kubectl's current namespace]
    #[arg(short, long, value_name = "NAME")]
    namespace: Option<OsString>,
    /// Name of the Orchestrator, if the namespace has several
    #[arg(long, value_name = "NAME")]
    orchestrator: Option<String>,
    /// kubectl context to use [default: the current context]
    #[arg(long, value_name = "NAME")]
    context: Option<OsString>,
    /// Path of the kubeconfig file [default: same as kubectl]
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<OsString>,
}

pub fn run(args: Args, out: &mut Out) -> Result<()> {
    let Args { namespace, orchestrator, context, kubeconfig } = args;
    let options = [("--namespace", namespace), ("--context", context), ("--kubeconfig", kubeconfig)];
    let options = options.into_iter().filter_map(|(name, value)| Some([OsString::from(name), value?]));
    let kubectl = Kubectl { options: options.flatten().collect() };
    let orchestrator = kubectl.orchestrator(orchestrator.as_deref())?;
    match login::renew_certificate(&kubectl, &orchestrator)? {
        Some(certificate) => super::identity::show(&certificate.dir, out)?,
        None => out.line("this cluster does not authenticate clients, so no certificate is needed")?,
    }
    out.flush()
}
