//! Kubernetes clusters with nodes: either started locally or provided through `KUBECONFIG`.

use std::env;
use std::ffi::OsString;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};

use crate::Kubectl;
use crate::api_server::command_from_argv;
use crate::checkout::{Checkout, bash};
use crate::command::run;
use crate::proxy_client::ProxyClient;

/// A cluster with nodes. A local cluster is shut down on drop unless `keep` was set.
#[derive(Debug)]
pub struct Cluster {
    checkout: Checkout,
    /// The locally started cluster, or `None` for an external cluster.
    local: Option<LocalCluster>,
}

/// The IP family of nodes, pods and Services. Clusters are single-stack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IpFamily {
    Ipv4,
    Ipv6,
}

impl IpFamily {
    /// Returns the name that `cluster.sh` expects.
    fn as_str(self) -> &'static str {
        match self {
            Self::Ipv4 => "ipv4",
            Self::Ipv6 => "ipv6",
        }
    }
}

#[derive(Debug)]
struct LocalCluster {
    name: String,
    family: IpFamily,
    keep: bool,
    proxy: Arc<ProxyClient>,
    /// A file lock that is held while the cluster is in use, because only one cluster of each name can exist.
    _lock: File,
}

/// A container image that is available on every node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Image {
    pub registry: String,
    pub repository: String,
    pub tag: String,
}

impl Cluster {
    /// Returns the external cluster that `KUBECONFIG` names, if it is set.
    #[must_use]
    pub fn external(checkout: &Checkout) -> Option<Self> {
        env::var_os("KUBECONFIG").filter(|path| !path.is_empty())?;
        Some(Self { checkout: checkout.clone(), local: None })
    }

    /// Starts a local cluster, replacing any leftover one of the same name. With `keep`, reuses a running cluster of
    /// the same IP family.
    ///
    /// # Errors
    /// If it fails to start. Its logs are in `/var/tmp/NAME-cluster/log`.
    pub fn up(checkout: &Checkout, name: &str, family: IpFamily, nodes: usize, keep: bool) -> Result<Self> {
        let lock_path = env::temp_dir().join(format!("{name}-cluster.lock"));
        let lock = File::create(&lock_path).with_context(|| format!("failed to create {}", lock_path.display()))?;
        lock.lock().with_context(|| format!("failed to lock {}", lock_path.display()))?;
        let dir = Path::new("/var/tmp").join(format!("{name}-cluster"));
        let proxy = Arc::new(ProxyClient::new(dir.join("api.socket")));
        let local = LocalCluster { name: name.to_owned(), family, keep, proxy, _lock: lock };
        let cluster = Self { checkout: checkout.clone(), local: Some(local) };
        if keep && has_family(&dir, family) && cluster.kubectl().run(&["get", "--raw", "/readyz"]).is_ok() {
            return Ok(cluster);
        }
        cluster.script(&["down"])?;
        cluster.script(&["up", &nodes.to_string()])?;
        Ok(cluster)
    }

    /// Returns whether the cluster is local, so that tests may crash and partition its nodes.
    #[must_use]
    pub fn is_local(&self) -> bool {
        self.local.is_some()
    }

    #[must_use]
    pub fn kubectl(&self) -> Kubectl {
        let kubectl =
            self.checkout.program("kubectl").map_or_else(|_| OsString::from("kubectl"), PathBuf::into_os_string);
        let kubectl = Kubectl::new([self.command_prefix(), vec![kubectl]].concat());
        match &self.local {
            Some(local) => kubectl.with_proxy(&local.proxy),
            None => kubectl,
        }
    }

    /// Runs helm to completion and returns its output.
    ///
    /// # Errors
    /// If helm fails. The error includes its message.
    pub fn helm(&self, arguments: &[&str]) -> Result<String> {
        let helm = self.checkout.program("helm").map_or_else(|_| OsString::from("helm"), PathBuf::into_os_string);
        let mut command = command_from_argv(&[self.command_prefix(), vec![helm]].concat());
        command.args(arguments);
        run(command, None)
    }

    /// Returns a command for a local program. The program runs in an environment from which pod and Service addresses
    /// are reachable.
    #[must_use]
    pub fn command(&self, program: &Path) -> Command {
        command_from_argv(&[self.command_prefix(), vec![program.as_os_str().to_owned()]].concat())
    }

    /// Disconnects a node from the network. Its pods keep running.
    ///
    /// # Errors
    /// If the cluster is external or has no such node.
    pub fn partition(&self, node: &str) -> Result<()> {
        self.script(&["cut", node])
    }

    /// Reconnects a node after [`Cluster::partition`].
    ///
    /// # Errors
    /// If the cluster is external or has no such node.
    pub fn heal(&self, node: &str) -> Result<()> {
        self.script(&["heal", node])
    }

    /// Kills all processes on a node at once.
    ///
    /// # Errors
    /// If the cluster is external.
    pub fn crash(&self, node: &str) -> Result<()> {
        self.script(&["crash", node])
    }

    /// Restarts a node after [`Cluster::crash`].
    ///
    /// # Errors
    /// If the node fails to start.
    pub fn boot(&self, node: &str) -> Result<()> {
        self.script(&["boot", node])
    }

    /// Builds an image from the binaries in `dir` and loads it on every node. The tag is derived from the content.
    ///
    /// # Errors
    /// If a binary is missing.
    pub fn load_dragnet(&self, dir: &Path) -> Result<Image> {
        let archive =
            tempfile::Builder::new().suffix(".tar").tempfile().context("failed to create a temporary file")?;
        let mut command = bash(&self.checkout.script("image.sh"));
        command.arg("dragnet").arg(dir).arg("dragnet.test/dragnet").arg(archive.path());
        let image = Image::parse(run(command, None)?.trim()).context("image.sh printed no image name")?;
        self.load(archive.path())?;
        Ok(image)
    }

    /// Builds an image called `name` with one static binary at `path`, and loads it on every node.
    ///
    /// # Errors
    /// If the image cannot be built or loaded.
    pub fn load_program(&self, program: &Path, name: &str, path: &str) -> Result<()> {
        let archive =
            tempfile::Builder::new().suffix(".tar").tempfile().context("failed to create a temporary file")?;
        let mut command = bash(&self.checkout.script("image.sh"));
        command.arg("program").arg(program).arg(name).arg(archive.path()).arg(path);
        run(command, None)?;
        self.load(archive.path())
    }

    /// Loads an image archive on every node.
    ///
    /// # Errors
    /// If the archive is invalid.
    pub fn load(&self, archive: &Path) -> Result<()> {
        self.script(&["load", &archive.to_string_lossy()])
    }

    /// Shuts the cluster down, even if `keep` was set.
    ///
    /// # Errors
    /// If cleanup is incomplete.
    pub fn down(&self) -> Result<()> {
        self.script(&["down"])
    }

    fn script(&self, arguments: &[&str]) -> Result<()> {
        let local = self.local.as_ref().context("this operation requires a local cluster")?;
        let mut command = bash(&self.checkout.script("cluster.sh"));
        command.args(arguments).env("CLUSTER_NAME", &local.name).env("CLUSTER_FAMILY", local.family.as_str());
        // Log to a file. The daemons outlive the script and would keep a pipe open.
        let log = tempfile::tempfile().context("failed to create a temporary file")?;
        let status = command
            .stdin(std::process::Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log.try_clone()?)
            .status()
            .context("failed to start cluster.sh")?;
        ensure!(status.success(), "cluster.sh {} failed with {status}: {}", arguments.join(" "), read(log)?);
        Ok(())
    }

    /// Returns the command prefix that runs a program in the API server's network namespace.
    fn command_prefix(&self) -> Vec<OsString> {
        let Some(local) = &self.local else { return vec!["env".into()] };
        let script = self.checkout.script("cluster.sh").into_os_string();
        let name = format!("CLUSTER_NAME={}", local.name);
        vec!["env".into(), name.into(), "bash".into(), script, "run".into()]
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if self.local.as_ref().is_some_and(|local| !local.keep)
            && let Err(error) = self.down()
        {
            eprintln!("failed to shut down the cluster: {error:#}");
        }
    }
}

/// Returns whether the cluster in `dir` uses `family`, according to the file that `cluster.sh` writes.
fn has_family(dir: &Path, family: IpFamily) -> bool {
    fs::read_to_string(dir.join("family")).is_ok_and(|stored| stored.trim() == family.as_str())
}

fn read(mut file: File) -> Result<String> {
    use std::io::{Read, Seek};
    file.rewind()?;
    let mut text = String::new();
    file.read_to_string(&mut text)?;
    Ok(text)
}

impl Image {
    /// Parses a reference with a registry, repository and tag, such as `dragnet.test/dragnet:1`.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        let (name, tag) = name.rsplit_once(':')?;
        let (registry, repository) = name.split_once('/')?;
        Some(Self { registry: registry.to_owned(), repository: repository.to_owned(), tag: tag.to_owned() })
    }

    /// Returns the full reference for use in a pod spec.
    #[must_use]
    pub fn name(&self) -> String {
        format!("{}/{}:{}", self.registry, self.repository, self.tag)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kept_cluster_is_reused_only_for_the_same_ip_family() {
        let dir = tempfile::tempdir().unwrap();
        assert!(!has_family(dir.path(), IpFamily::Ipv4), "no cluster exists yet");
        fs::write(dir.path().join("family"), "ipv4\n").unwrap();
        assert_eq!([IpFamily::Ipv4, IpFamily::Ipv6].map(|family| has_family(dir.path(), family)), [true, false]);
    }

    #[test]
    fn image_references_round_trip() {
        let name = "registry.example:5000/team/dragnet:0.1.0";
        let image = Image::parse(name).unwrap();
        assert_eq!((image.registry.as_str(), image.repository.as_str()), ("registry.example:5000", "team/dragnet"));
        assert_eq!(image.name(), name);
        assert_eq!(Image::parse("dragnet:1"), None);
    }
}
