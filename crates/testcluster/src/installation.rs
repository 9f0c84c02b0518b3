//! Installs Dragnet on a cluster: loads the images, starts an S3 server and installs the operator with helm.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::Value;

use crate::fixtures::{S3_ACCESS_KEY, S3_IMAGE, S3_NAMESPACE, S3_SECRET_KEY, restricted_namespace, s3_server};
use crate::{Checkout, Cluster, Deadline, Image, IpFamily, Kubectl, eventually, run};

/// The operator's namespace.
pub const SYSTEM_NAMESPACE: &str = "dragnet-system";

/// Timeout for setup steps. They typically take 90 s when two clusters start at once alongside other tests or builds.
const SETUP_TIMEOUT: Duration = Duration::from_secs(300);

/// A cluster with Dragnet and its prerequisites.
#[derive(Debug)]
pub struct Installation {
    cluster: Cluster,
    checkout: Checkout,
    image: Image,
    programs: PathBuf,
}

impl Installation {
    /// Starts a local 3-node cluster with an S3 server, and loads the binaries in `programs` as an image. Does not
    /// install Dragnet.
    ///
    /// # Errors
    /// If the cluster fails to start.
    pub fn on_local_cluster(
        checkout: &Checkout,
        name: &str,
        family: IpFamily,
        keep: bool,
        programs: &Path,
    ) -> Result<Self> {
        let cluster = Cluster::up(checkout, name, family, 3, keep)?;
        cluster.load_program(&checkout.s3_server()?, S3_IMAGE, "/usr/local/bin/versitygw")?;
        let image = cluster.load_dragnet(programs)?;
        Self::on_cluster(cluster, checkout, image, programs)
    }

    /// Starts the S3 server on an existing cluster whose nodes can obtain `image`.
    ///
    /// # Errors
    /// If the S3 server fails to start.
    pub fn on_cluster(cluster: Cluster, checkout: &Checkout, image: Image, programs: &Path) -> Result<Self> {
        let installation = Self { cluster, checkout: checkout.clone(), image, programs: programs.to_owned() };
        installation.kubectl().apply(&s3_server())?;
        let storage = installation.kubectl().in_namespace(S3_NAMESPACE);
        eventually("the S3 server is ready", Deadline::after(SETUP_TIMEOUT), || {
            Ok(storage.list("pods", None)?.iter().any(is_ready).then_some(()))
        })?;
        Ok(installation)
    }

    #[must_use]
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    #[must_use]
    pub fn kubectl(&self) -> Kubectl {
        self.cluster.kubectl()
    }

    #[must_use]
    pub fn checkout(&self) -> &Checkout {
        &self.checkout
    }

    /// Returns the image built from this checkout.
    #[must_use]
    pub fn image(&self) -> &Image {
        &self.image
    }

    /// Returns the path of a binary built from this checkout.
    #[must_use]
    pub fn program(&self, name: &str) -> PathBuf {
        self.programs.join(name)
    }

    /// Returns this checkout's chart directory.
    #[must_use]
    pub fn charts(&self) -> PathBuf {
        self.checkout.repository().join("charts")
    }

    /// Installs or upgrades the charts with settings such as `replicas=1`, and waits until an operator pod is the
    /// leader.
    ///
    /// # Errors
    /// If helm fails or no leader is elected in time.
    pub fn install(&self, charts: &Path, image: &Image, settings: &[&str]) -> Result<()> {
        self.kubectl().apply(&restricted_namespace(SYSTEM_NAMESPACE))?;
        let chart = |name: &str| charts.join(name).to_string_lossy().into_owned();
        self.cluster.helm(&[
            "upgrade",
            "--install",
            "dragnet-crds",
            &chart("dragnet-crds"),
            "--namespace",
            SYSTEM_NAMESPACE,
        ])?;
        let Image { registry, repository, tag } = image;
        let image_settings = [
            format!("image.registry={registry}"),
            format!("image.repository={repository}"),
            format!("image.tag={tag}"),
        ];
        let operator = chart("dragnet");
        let mut arguments = vec!["upgrade", "--install", "dragnet", &operator, "--namespace", SYSTEM_NAMESPACE];
        let timeout = format!("{}s", SETUP_TIMEOUT.as_secs());
        arguments.extend(["--wait", "--timeout", &timeout]);
        // `--set` would turn a tag that has only digits into a number.
        arguments.extend(image_settings.iter().flat_map(|setting| ["--set-string", setting.as_str()]));
        arguments.extend(settings.iter().flat_map(|&setting| ["--set", setting]));
        self.cluster.helm(&arguments)?;
        self.await_operator(Deadline::after(SETUP_TIMEOUT))
    }

    /// Removes Dragnet's Helm releases from all namespaces, and then its CRDs. Removing the CRDs also deletes all
    /// remaining custom resources.
    ///
    /// Delete resources that have finalizers first, while the operator is still running.
    ///
    /// # Errors
    /// If something cannot be deleted.
    pub fn uninstall(&self) -> Result<()> {
        let releases = self.cluster.helm(&["list", "--all-namespaces", "--output", "json"])?;
        let releases: Vec<Value> = serde_json::from_str(&releases).context("helm printed invalid JSON")?;
        for name in ["dragnet", "dragnet-crds"] {
            for release in releases.iter().filter(|release| release["name"] == name) {
                let namespace = release["namespace"].as_str().context("the release has no namespace")?;
                self.cluster.helm(&["uninstall", name, "--namespace", namespace, "--wait"])?;
            }
        }
        let selector = "app.kubernetes.io/part-of=dragnet";
        self.kubectl().run(&["delete", "crd", "--selector", selector, "--wait", "--timeout=300s"])?;
        self.kubectl()
            .run(&["delete", "namespace", SYSTEM_NAMESPACE, "--ignore-not-found", "--wait", "--timeout=300s"])
            .map(drop)
    }

    /// Removes Dragnet and the S3 server from the cluster.
    ///
    /// # Errors
    /// If something cannot be deleted.
    pub fn tear_down(&self) -> Result<()> {
        self.uninstall()?;
        let storage = ["delete", "namespace", S3_NAMESPACE, "--ignore-not-found", "--wait", "--timeout=300s"];
        self.kubectl().run(&storage).map(drop)
    }

    /// Waits until an operator pod is the leader.
    ///
    /// # Errors
    /// If the deadline passes first.
    pub fn await_operator(&self, deadline: Deadline) -> Result<()> {
        eventually("an operator is the leader", deadline, || Ok(self.operator_leader()?.map(drop)))
    }

    /// Returns the name of the operator pod that holds the Lease, if that pod still exists.
    ///
    /// # Errors
    /// If there is no Lease.
    pub fn operator_leader(&self) -> Result<Option<String>> {
        let kubectl = self.kubectl().in_namespace(SYSTEM_NAMESPACE);
        let lease = kubectl.get("lease", "dragnet-operator")?;
        let holder = lease["spec"]["holderIdentity"].as_str().unwrap_or_default();
        let pods = kubectl.list("pods", Some("app.kubernetes.io/component=operator"))?;
        let mut names = pods.iter().filter_map(|pod| pod["metadata"]["name"].as_str());
        Ok(names.find(|name| !holder.is_empty() && holder.starts_with(name)).map(str::to_owned))
    }

    /// Uploads a local directory to `s3://dragnet/PREFIX`.
    ///
    /// # Errors
    /// If an upload fails.
    pub fn upload(&self, dir: &Path, prefix: &str) -> Result<()> {
        let storage = self.kubectl().in_namespace(S3_NAMESPACE);
        let pods = storage.list("pods", None)?;
        let pod = pods.iter().find(|pod| is_ready(pod)).context("the S3 server is not ready")?;
        let endpoint = self.pod_endpoint(S3_NAMESPACE, pod, 7070)?;
        let mut command = self.cluster.command(&self.program("dragnet"));
        command.args(["corpus", "upload"]).arg(dir).arg(format!("s3://dragnet/{prefix}"));
        command.env("AWS_ENDPOINT", format!("http://{}", endpoint.address())).env("AWS_ALLOW_HTTP", "true");
        command
            .env("AWS_REGION", "us-east-1")
            .env("AWS_ACCESS_KEY_ID", S3_ACCESS_KEY)
            .env("AWS_SECRET_ACCESS_KEY", S3_SECRET_KEY);
        run(command, None).map(drop)
    }

    /// Returns an address at which this machine can reach a pod's port. Uses port forwarding only on external clusters,
    /// because it adds 40 ms per request.
    ///
    /// # Errors
    /// If the pod has no IP address yet, or port forwarding fails.
    pub fn pod_endpoint(&self, namespace: &str, pod: &Value, port: u16) -> Result<PodEndpoint> {
        if self.cluster.is_local() {
            let host = pod["status"]["podIP"].as_str().context("the pod has no address yet")?.to_owned();
            return Ok(PodEndpoint { host, port, _port_forward: None });
        }
        let name = pod["metadata"]["name"].as_str().context("the pod has no name")?;
        let port_forward = PortForward::open(&self.kubectl().in_namespace(namespace), &format!("pod/{name}"), port)?;
        Ok(PodEndpoint { host: "127.0.0.1".to_owned(), port: port_forward.port, _port_forward: Some(port_forward) })
    }

    /// Runs `dragnet` in an orchestrator pod of `namespace`, as that namespace's tenant, and returns the JSON lines it
    /// prints.
    ///
    /// # Errors
    /// If no pod is ready or the command fails.
    pub fn dragnet(&self, namespace: &str, arguments: &[&str]) -> Result<Vec<Value>> {
        let kubectl = self.kubectl().in_namespace(namespace);
        let pods = kubectl.list("pods", Some("app.kubernetes.io/component=orchestrator"))?;
        let pod = pods.iter().find(|pod| is_ready(pod)).context("no orchestrator pod is ready")?;
        let pod = pod["metadata"]["name"].as_str().context("the pod has no name")?;
        let instance = pod.rsplit_once("-orchestrator-").context("unexpected orchestrator pod name")?.0;
        let cluster = format!("{instance}-orchestrator:7601");
        let fixed = ["exec", pod, "--", "/dragnet", "--json", "--tenant", namespace, "--cluster", &cluster];
        let stdout = kubectl.run(&[&fixed, arguments].concat())?;
        let lines = stdout.lines().filter(|line| !line.trim().is_empty());
        lines.map(|line| serde_json::from_str(line).with_context(|| format!("invalid JSON: {line}"))).collect()
    }
}

/// Returns whether a pod is ready and not terminating.
#[must_use]
pub fn is_ready(pod: &Value) -> bool {
    pod["metadata"]["deletionTimestamp"].is_null() && has_condition(pod, "Ready", "True")
}

/// Returns whether `condition` has `status` for the object's current generation.
#[must_use]
pub fn has_condition(object: &Value, condition: &str, status: &str) -> bool {
    let generation = &object["metadata"]["generation"];
    let mut conditions = object["status"]["conditions"].as_array().into_iter().flatten();
    conditions.any(|entry| {
        let observed = &entry["observedGeneration"];
        let is_current = observed.is_null() || generation.is_null() || observed == generation;
        entry["type"] == condition && entry["status"] == status && is_current
    })
}

/// An address at which this machine can reach a pod's port. The address works until this value is dropped.
#[derive(Debug)]
pub struct PodEndpoint {
    pub host: String,
    pub port: u16,
    _port_forward: Option<PortForward>,
}

impl PodEndpoint {
    /// Returns `host:port`, with brackets around an IPv6 address.
    #[must_use]
    pub fn address(&self) -> String {
        let Self { host, port, .. } = self;
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
    }
}

/// A running `kubectl port-forward`, killed on drop.
#[derive(Debug)]
struct PortForward {
    kubectl: Child,
    port: u16,
}

impl PortForward {
    fn open(kubectl: &Kubectl, target: &str, port: u16) -> Result<Self> {
        // Redirect the output to a file. kubectl prints a line for each connection, and exits if its pipe has no
        // reader.
        let output = tempfile::NamedTempFile::new().context("failed to create a temporary file")?;
        let mut command: Command = kubectl.command(&["port-forward", target, &format!(":{port}")]);
        command.stdout(output.reopen()?).stderr(Stdio::null());
        let mut port_forward =
            Self { kubectl: command.spawn().context("failed to start kubectl port-forward")?, port: 0 };
        port_forward.port =
            eventually(&format!("kubectl forwards to {target}"), Deadline::after(SETUP_TIMEOUT), || {
                let stdout = fs::read_to_string(output.path())?;
                Ok(stdout.split("127.0.0.1:").nth(1).and_then(|rest| rest.split_once(' ')?.0.parse().ok()))
            })?;
        Ok(port_forward)
    }
}

impl Drop for PortForward {
    fn drop(&mut self) {
        drop(self.kubectl.kill());
        drop(self.kubectl.wait());
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn ignores_conditions_of_older_generations() {
        let object = |observed: u64| {
            let conditions = json!([{ "type": "Ready", "status": "True", "observedGeneration": observed }]);
            json!({ "metadata": { "generation": 2 }, "status": { "conditions": conditions } })
        };
        assert!(has_condition(&object(2), "Ready", "True"));
        assert!(!has_condition(&object(1), "Ready", "True"));
        assert!(!has_condition(&object(2), "Ready", "False"));
    }
}
