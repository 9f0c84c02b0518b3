//! Locates the checkout and the cluster binaries, and reports missing prerequisites.

use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

/// A file that identifies the root of a checkout.
const ROOT_MARKER: &str = "e2e/cluster/cluster.sh";

/// The paths of the checkout and of the cached cluster binaries.
#[derive(Clone, Debug)]
pub struct Checkout {
    repository: PathBuf,
    programs: PathBuf,
}

impl Checkout {
    /// Finds the checkout that contains the directory of the package under test. When not run by cargo, uses the
    /// working directory instead.
    ///
    /// # Errors
    /// If that directory is not in a checkout.
    pub fn find() -> Result<Self> {
        let start = testkit::package_path("");
        let repository = start.ancestors().find(|dir| dir.join(ROOT_MARKER).is_file());
        let repository = repository.with_context(|| format!("{} is not in a Dragnet checkout", start.display()))?;
        let cache = match env::var_os("XDG_CACHE_HOME").filter(|cache| !cache.is_empty()) {
            Some(cache) => PathBuf::from(cache),
            None => env::home_dir().context("failed to find the home directory")?.join(".cache"),
        };
        Ok(Self { repository: repository.to_owned(), programs: cache.join("dragnet/tools") })
    }

    /// Returns the root of the checkout.
    #[must_use]
    pub fn repository(&self) -> &Path {
        &self.repository
    }

    /// Returns the path of a script in `e2e/cluster/`.
    #[must_use]
    pub fn script(&self, name: &str) -> PathBuf {
        self.repository.join("e2e/cluster").join(name)
    }

    /// Returns the path of a program that `make setup` installs, such as `kubectl`.
    ///
    /// # Errors
    /// If it is not installed.
    pub fn program(&self, name: &str) -> Result<PathBuf> {
        let program = self.programs.join(name);
        ensure!(program.is_file(), "{name} is not installed: run `make setup`");
        Ok(program)
    }

    /// Returns the path of the S3 server that `make setup` installs.
    ///
    /// # Errors
    /// If it is not installed.
    pub fn s3_server(&self) -> Result<PathBuf> {
        self.program("versitygw")
    }

    /// Returns the path of MinIO.
    pub fn minio(&self) -> Result<PathBuf> {
        self.program("minio")
    }

    /// Returns the reason why this machine cannot run an API server, or `None` if it can.
    #[must_use]
    pub fn api_server_skip_reason(&self) -> Option<String> {
        let missing = ["etcd", "kube-apiserver", "kubectl"].iter().find_map(|name| self.program(name).err());
        missing.map(|error| error.to_string())
    }

    /// Returns the reason why this machine cannot run a local cluster, or `None` if it can.
    #[must_use]
    pub fn cluster_skip_reason(&self) -> Option<String> {
        if !cfg!(target_os = "linux") {
            return Some("a local cluster needs Linux".to_owned());
        }
        if !is_root() {
            return Some("a local cluster needs root to create network namespaces and containers".to_owned());
        }
        if let Some(missing) =
            ["containerd", "runc", "ip", "iptables", "openssl"].iter().find(|name| !is_installed(name))
        {
            return Some(format!("{missing} is missing: run `make setup`"));
        }
        // Root in a container may lack the capability to create namespaces.
        let unshared = Command::new("unshare").args(["--net", "--mount", "true"]).output();
        if !unshared.is_ok_and(|output| output.status.success()) {
            return Some("root cannot create network namespaces on this machine".to_owned());
        }
        let programs = [
            "kubelet",
            "kube-proxy",
            "kube-scheduler",
            "kube-controller-manager",
            "coredns",
            "helm",
            "pause",
            "provisioner",
        ];
        let missing = programs.iter().find_map(|name| self.program(name).err()).or_else(|| self.s3_server().err());
        missing.map(|error| error.to_string()).or_else(|| self.api_server_skip_reason())
    }
}

fn is_root() -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ids = status.lines().find_map(|line| line.strip_prefix("Uid:"));
    ids.and_then(|ids| ids.split_whitespace().nth(1)).is_some_and(|effective| effective == "0")
}

fn is_installed(program: &str) -> bool {
    let path = env::var_os("PATH").unwrap_or_default();
    let system = ["/usr/sbin", "/sbin"].map(PathBuf::from);
    env::split_paths(&path).chain(system).any(|dir| dir.join(program).is_file())
}

/// Returns a command that runs `script` with bash.
pub(crate) fn bash(script: &Path) -> Command {
    let mut command = Command::new("bash");
    command.arg(script);
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_checkout_of_this_package() {
        let checkout = Checkout::find().unwrap();
        assert!(checkout.script("api-server.sh").is_file());
    }

    #[test]
    fn missing_binary_error_suggests_make_setup() {
        let checkout = Checkout { repository: PathBuf::new(), programs: PathBuf::from("/nowhere") };
        assert_eq!(checkout.api_server_skip_reason().unwrap(), "etcd is not installed: run `make setup`");
    }
}
