//! `dragnet login`: gets a client certificate for the current kubectl user.

use std::ffi::OsString;

use anyhow::Result;

use crate::{
    kubectl::{Kubectl, login, target::Target},
    render::Out,
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The Kubernetes API server authenticates you, and your RBAC permissions in the namespace determine your role: viewer \
if you may view YaraRulesets, analyst if you may create them, curator if you may create Corpora, and admin if you \
may update Orchestrators. The certificate is valid for 8 hours. `kubectl dragnet` gets one automatically and keeps \
it until it expires, so run this after your permissions change.

In a namespace that is a tenant of a Site, every role is limited to that tenant. A user who may update the Site \
can administer all tenants by logging in to the Site's namespace.

Examples:
  dragnet login --namespace red
  dragnet login --namespace red --site shared/main
  export DRAGNET_IDENTITY=$(dragnet login --namespace red --json | jq -r .folder)")]
pub struct Args {
    /// Namespace of the Orchestrator, the Site or its tenant [default: kubectl's current namespace]
    #[arg(short, long, value_name = "NAME")]
    namespace: Option<OsString>,
    /// Name of the Orchestrator, if the namespace has several
    #[arg(long, value_name = "NAME")]
    orchestrator: Option<String>,
    /// Site to log in to [default: the namespace's Site, or the one that its Corpora and YaraRulesets refer to]
    #[arg(long, value_name = "[NAMESPACE/]NAME", conflicts_with = "orchestrator")]
    site: Option<String>,
    /// kubectl context to use [default: the current context]
    #[arg(long, value_name = "NAME")]
    context: Option<OsString>,
    /// Path of the kubeconfig file [default: same as kubectl]
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<OsString>,
}

pub fn run(args: Args, out: &mut Out) -> Result<()> {
    let Args { namespace, orchestrator, site, context, kubeconfig } = args;
    let options = [("--namespace", namespace), ("--context", context), ("--kubeconfig", kubeconfig)];
    let options = options.into_iter().filter_map(|(name, value)| Some([OsString::from(name), value?]));
    let kubectl = Kubectl { options: options.flatten().collect() };
    let target = Target::find(&kubectl, orchestrator.as_deref(), site.as_deref())?;
    match login::renew_certificate(&kubectl, &target)? {
        Some(certificate) => super::identity::show(&certificate.dir, out)?,
        None => out.line("this cluster does not authenticate clients, so no certificate is needed")?,
    }
    out.flush()
}
