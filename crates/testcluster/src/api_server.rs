//! A private Kubernetes API server for one test.

use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

use crate::Kubectl;
use crate::checkout::{Checkout, bash};
use crate::proxy_client::ProxyClient;
use crate::skip;

/// etcd and kube-apiserver on loopback, without controllers or nodes.
///
/// Both processes stop on drop. They also stop if the test is killed: the script that runs them exits when its standard
/// input closes.
#[derive(Debug)]
pub struct ApiServer {
    script: Child,
    kubeconfig: PathBuf,
    kubectl: PathBuf,
    proxy: Arc<ProxyClient>,
    _dir: TempDir,
}

impl ApiServer {
    /// Starts a server and waits until it is ready.
    ///
    /// # Errors
    /// If the binaries are missing or fail to start. The error includes the end of their log.
    pub fn start() -> Result<Self> {
        let checkout = Checkout::find()?;
        let kubectl = checkout.program("kubectl")?;
        let dir = tempfile::Builder::new()
            .prefix("api-server.")
            .tempdir()
            .context("failed to create a temporary directory")?;
        let mut command = bash(&checkout.script("api-server.sh"));
        command.arg(dir.path()).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut script = command.spawn().context("failed to start api-server.sh")?;
        let mut line = String::new();
        let stdout = script.stdout.take().context("stdout is not piped")?;
        BufReader::new(stdout).read_line(&mut line).context("failed to read the output of api-server.sh")?;
        if line.is_empty() {
            let mut stderr = String::new();
            script.stderr.take().context("stderr is not piped")?.read_to_string(&mut stderr)?;
            script.wait()?;
            ensure!(!line.is_empty(), "api-server.sh exited: {stderr}");
        }
        let proxy = Arc::new(ProxyClient::new(dir.path().join("api.socket")));
        Ok(Self { script, kubeconfig: PathBuf::from(line.trim_end()), kubectl, proxy, _dir: dir })
    }

    /// Starts a server. If the binaries are not built, skips the test and returns `None`.
    ///
    /// # Panics
    /// If the server fails to start, or if the binaries are missing in CI.
    #[must_use]
    pub fn start_or_skip() -> Option<Self> {
        let checkout = Checkout::find().expect("tests should run in a checkout");
        if let Some(reason) = checkout.api_server_skip_reason() {
            skip(reason);
            return None;
        }
        Some(Self::start().expect("the API server should start"))
    }

    /// Returns the path of an administrator's kubeconfig.
    #[must_use]
    pub fn kubeconfig(&self) -> &Path {
        &self.kubeconfig
    }

    #[must_use]
    pub fn kubectl(&self) -> Kubectl {
        let mut command = vec![self.kubectl.clone().into_os_string(), "--kubeconfig".into()];
        command.push(self.kubeconfig.clone().into_os_string());
        Kubectl::new(command).with_proxy(&self.proxy)
    }
}

impl Drop for ApiServer {
    fn drop(&mut self) {
        drop(self.script.stdin.take()); // makes the script exit
        drop(self.script.wait());
    }
}

/// Builds a command from a program and its leading arguments.
pub(crate) fn command_from_argv(argv: &[std::ffi::OsString]) -> Command {
    let (program, arguments) = argv.split_first().expect("argv should not be empty");
    let mut command = Command::new(program);
    command.args(arguments);
    command
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::{Deadline, eventually};

    #[test]
    #[ignore = "needs an API server; run by `make e2e`"]
    fn proxy_reads_match_kubectl_output() {
        let Some(server) = ApiServer::start_or_skip() else {
            return;
        };
        let (kubectl, no_kubectl) = (server.kubectl(), Kubectl::new(vec!["/nonexistent/kubectl".into()]));
        let proxy = no_kubectl.with_proxy(&server.proxy).in_namespace("kube-system");
        kubectl.run(&["create", "configmap", "present", "--namespace", "kube-system"]).unwrap();
        let deadline = Deadline::after(Duration::from_secs(60));
        let read = eventually("the proxy socket responds", deadline, || proxy.try_get("cm", "present")).unwrap();
        let stdout = kubectl.run(&["get", "configmap", "present", "--namespace", "kube-system", "--output", "json"]);
        assert_eq!(read, serde_json::from_str::<serde_json::Value>(&stdout.unwrap()).unwrap());
        assert_eq!(proxy.try_get("configmap", "absent").unwrap(), None);
        assert_eq!(proxy.try_get("namespaces", "kube-system").unwrap().unwrap()["kind"], "Namespace");
        let listed = proxy.list("configmaps", Some("no=such")).unwrap();
        assert_eq!(listed, Vec::<serde_json::Value>::new());
        assert!(proxy.list("configmaps", None).unwrap().contains(&read));
        assert!(proxy.try_get("nonsense", "present").is_err());
    }

    #[test]
    #[ignore = "needs an API server; run by `make e2e`"]
    fn concurrent_servers_are_isolated_and_clean_up() {
        let Some(one) = ApiServer::start_or_skip() else { return };
        let other = ApiServer::start().unwrap();
        one.kubectl().run(&["create", "namespace", "only-in-one"]).unwrap();
        assert!(one.kubectl().try_get("namespace", "only-in-one").unwrap().is_some());
        assert!(other.kubectl().try_get("namespace", "only-in-one").unwrap().is_none());

        let kubeconfig = one.kubeconfig().to_owned();
        drop(one);
        assert!(!kubeconfig.exists());
        assert!(other.kubectl().try_get("namespace", "default").is_ok());
    }
}
