//! The context of one test: a namespace with restricted pod security, and helpers to query, wait and clean up.

use std::error::Error;
use std::fmt;
use std::path::Path;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;
use testcluster::fixtures::{S3_NAMESPACE, credentials, restricted_namespace};
use testcluster::{Deadline, Installation, Kubectl, SYSTEM_NAMESPACE, TimeLimit, eventually, has_condition};

use crate::setup::print_diagnostics;

pub(crate) const fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// Multiplier for all timeouts, which are written for an idle machine. Sharing 2 cores with other tests makes steps 3
/// times slower. Longer timeouts do not slow down passing tests.
const TIMEOUT_FACTOR: u32 = 3;

pub(crate) struct TestContext<'w> {
    installation: &'w Installation,
    namespace: String,
    deadline: Deadline,
    /// Cleanup actions, run in reverse order when the test ends, even if it fails.
    cleanups: Vec<Cleanup>,
}

/// An error that marks the test as skipped, with the reason.
#[derive(Debug)]
pub(crate) struct Skip(pub(crate) &'static str);

impl fmt::Display for Skip {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }
}

impl Error for Skip {}

enum Cleanup {
    Heal(String),
    Boot(String),
    DeleteNamespace(String),
    Reinstall,
    /// Like `Reinstall`, but first removes the installation that the test made.
    ReplaceInstallation,
}

impl<'w> TestContext<'w> {
    pub(crate) fn open(
        installation: &'w Installation,
        test_name: &str,
        timeout: Duration,
        limit: TimeLimit,
    ) -> Result<Self> {
        let deadline = Deadline::after(limit.shorten(timeout * TIMEOUT_FACTOR));
        let name: String = test_name.replace('_', "-").chars().take(40).collect();
        let name = name.trim_end_matches('-');
        // The namespace is also the test's prefix in the bucket. An Orchestrator would not start on the data of an
        // earlier run, so a repeated test gets another namespace.
        let earlier_runs = count_run(installation, name)?;
        let namespace_of = |run: u64| if run == 0 { name.to_owned() } else { format!("{name}-r{run}") };
        let namespace = namespace_of(earlier_runs);
        let ctx = Self {
            installation,
            namespace: namespace.clone(),
            deadline,
            cleanups: vec![Cleanup::DeleteNamespace(namespace)],
        };
        ctx.delete_namespace(&namespace_of(earlier_runs.saturating_sub(1)))?;
        ctx.installation.kubectl().apply(&restricted_namespace(&ctx.namespace))?;
        ctx.kubectl().apply(&credentials())?;
        Ok(ctx)
    }

    /// Returns a context for another namespace. It has no cleanup actions of its own.
    pub(crate) fn in_namespace(&self, namespace: &str) -> TestContext<'w> {
        TestContext {
            installation: self.installation,
            namespace: namespace.to_owned(),
            deadline: self.deadline,
            cleanups: Vec::new(),
        }
    }

    pub(crate) fn delete_on_close(&mut self, namespace: &str) {
        self.cleanups.push(Cleanup::DeleteNamespace(namespace.to_owned()));
    }

    /// Returns the kind and name of every Dragnet resource in the namespace.
    pub(crate) fn all_resources(&self) -> Result<Vec<(String, String)>> {
        let all = self.kubectl().list("dragnet", None)?;
        let named =
            all.iter().map(|object| (text(object, "/kind").to_lowercase(), text(object, "/metadata/name").to_owned()));
        Ok(named.collect())
    }

    pub(crate) fn installation(&self) -> &'w Installation {
        self.installation
    }

    pub(crate) fn namespace(&self) -> &str {
        &self.namespace
    }

    /// Returns a kubectl client for the test's namespace.
    pub(crate) fn kubectl(&self) -> Kubectl {
        self.installation.kubectl().in_namespace(&self.namespace)
    }

    pub(crate) fn apply(&self, documents: &str) -> Result<()> {
        self.kubectl().apply(documents).map(drop)
    }

    /// Calls `poll` until it returns a value. `seconds` is the timeout on an idle machine, and the test's deadline also
    /// applies.
    pub(crate) fn wait_for<T>(
        &self,
        description: &str,
        seconds: u64,
        poll: impl FnMut() -> Result<Option<T>>,
    ) -> Result<T> {
        eventually(description, Deadline::after(secs(seconds) * TIMEOUT_FACTOR).min(self.deadline), poll)
    }

    /// Waits for a condition on a resource's latest generation, and returns the resource.
    pub(crate) fn wait_for_condition(
        &self,
        kind: &str,
        name: &str,
        condition: &str,
        status: &str,
        seconds: u64,
    ) -> Result<Value> {
        self.wait_for(&format!("{kind} {name} is {condition}={status}"), seconds, || {
            let object = self.kubectl().get(kind, name)?;
            ensure!(has_condition(&object, condition, status), "its conditions are {}", object["status"]["conditions"]);
            Ok(Some(object))
        })
    }

    /// Waits until a resource is ready with all its pods, and not merely in the grace period of an outage or a stall.
    pub(crate) fn wait_until_ready(&self, kind: &str, name: &str, seconds: u64) -> Result<Value> {
        self.wait_for(&format!("{kind} {name} is ready"), seconds, || {
            let object = self.kubectl().get(kind, name)?;
            let is_ready = has_condition(&object, "Ready", "True") && !has_condition(&object, "Interrupted", "True");
            let mut conditions = object["status"]["conditions"].as_array().into_iter().flatten();
            let lacks_pods = conditions.any(|one| one["type"] == "Ready" && one["reason"] == "WaitingForPods");
            ensure!(is_ready && !lacks_pods, "its conditions are {}", object["status"]["conditions"]);
            Ok(Some(object))
        })
    }

    /// Runs `dragnet` in an orchestrator pod as the test's tenant, and returns the JSON lines it prints. Retries if
    /// there is no leader or the pod terminates.
    pub(crate) fn dragnet(&self, arguments: &[&str]) -> Result<Vec<Value>> {
        let description = format!("dragnet {} succeeds", arguments.join(" "));
        self.wait_for(&description, 20, || self.installation.dragnet(&self.namespace, arguments).map(Some))
    }

    /// Uploads a local directory to the test's prefix in the bucket.
    pub(crate) fn upload(&self, dir: &Path) -> Result<()> {
        self.installation.upload(dir, &format!("{}/files", self.namespace))
    }

    /// Disconnects a node from the network until [`TestContext::heal`] or the end of the test.
    pub(crate) fn partition(&mut self, node: &str) -> Result<()> {
        self.cleanups.push(Cleanup::Heal(node.to_owned()));
        self.installation.cluster().partition(node)
    }

    pub(crate) fn heal(&mut self, node: &str) -> Result<()> {
        self.installation.cluster().heal(node)
    }

    /// Crashes a node. It stays down until [`TestContext::boot`] or the end of the test.
    pub(crate) fn crash(&mut self, node: &str) -> Result<()> {
        self.cleanups.push(Cleanup::Boot(node.to_owned()));
        self.installation.cluster().crash(node)
    }

    pub(crate) fn boot(&mut self, node: &str) -> Result<()> {
        self.cleanups.retain(|cleanup| !matches!(cleanup, Cleanup::Boot(crashed) if crashed == node));
        self.installation.cluster().boot(node)
    }

    /// Restores the default installation when the test ends.
    pub(crate) fn reinstall_on_close(&mut self) {
        self.cleanups.push(Cleanup::Reinstall);
    }

    /// Uninstalls Dragnet so that the test can install it. The default installation is restored when the test ends.
    pub(crate) fn uninstall_dragnet(&mut self) -> Result<()> {
        // Replace the installation last, because deleting a namespace needs the operator to remove finalizers.
        self.cleanups.insert(0, Cleanup::ReplaceInstallation);
        self.installation.uninstall()
    }

    /// Skips the test unless the default storage class supports volume expansion.
    pub(crate) fn require_volume_expansion(&self) -> Result<()> {
        let classes = self.installation.kubectl().list("storageclasses", None)?;
        let is_default =
            |class: &&Value| class["metadata"]["annotations"]["storageclass.kubernetes.io/is-default-class"] == "true";
        if classes.iter().find(is_default).is_some_and(|class| class["allowVolumeExpansion"] == true) {
            return Ok(());
        }
        bail!(Skip("the default storage class does not set allowVolumeExpansion"));
    }

    /// Prints diagnostics for the test's namespaces and the operator's.
    pub(crate) fn print_diagnostics(&self) {
        for cleanup in &self.cleanups {
            if let Cleanup::DeleteNamespace(namespace) = cleanup {
                print_diagnostics(self.installation, namespace);
            }
        }
        print_diagnostics(self.installation, SYSTEM_NAMESPACE);
    }

    /// Deletes namespaces in parallel, and waits until they are gone.
    pub(crate) fn delete_namespaces(&self, names: &[&str]) -> Result<()> {
        thread::scope(|scope| {
            let threads: Vec<_> = names.iter().map(|name| scope.spawn(move || self.delete_namespace(name))).collect();
            threads.into_iter().try_for_each(|handle| handle.join().expect("deleting a namespace should not panic"))
        })
    }

    /// Deletes a namespace and waits until it is gone.
    ///
    /// Deletes the workloads first to save time. If a deleted namespace still has pods, Kubernetes waits for half their
    /// grace period before it checks again, even if the pods exit sooner.
    fn delete_namespace(&self, name: &str) -> Result<()> {
        let (cluster_wide, namespaced) = (self.installation.kubectl(), self.installation.kubectl().in_namespace(name));
        if cluster_wide.try_get("namespace", name)?.is_none() {
            return Ok(());
        }
        // Ignore errors, because this step only saves time. If a resource is stuck, deleting the namespace fails too.
        drop(namespaced.run(&["delete", "dragnet", "--all", "--wait", "--timeout=30s"]));
        drop(namespaced.run(&["delete", "deployments,jobs", "--all", "--wait=false"]));
        drop(namespaced.run(&["wait", "--for=delete", "pods", "--all", "--timeout=30s"]));
        cluster_wide.run(&["delete", "namespace", name, "--ignore-not-found", "--wait", "--timeout=300s"]).map(drop)
    }

    fn install(&self) -> Result<()> {
        self.installation.install(&self.installation.charts(), self.installation.image(), &[])
    }

    pub(crate) fn close(mut self) -> Result<()> {
        let mut first = Ok(());
        while let Some(cleanup) = self.cleanups.pop() {
            let result = match cleanup {
                Cleanup::Heal(node) => self.installation.cluster().heal(&node),
                Cleanup::Boot(node) => self.installation.cluster().boot(&node),
                Cleanup::Reinstall => self.install(),
                Cleanup::ReplaceInstallation => self.installation.uninstall().and_then(|()| self.install()),
                Cleanup::DeleteNamespace(name) => self.delete_namespace(&name),
            };
            first = first.and(result);
        }
        first
    }
}

/// Counts a run of the test `name`, and returns the number of earlier ones. The count lasts as long as the bucket.
fn count_run(installation: &Installation, name: &str) -> Result<u64> {
    let kubectl = installation.kubectl().in_namespace(S3_NAMESPACE);
    let earlier = match kubectl.try_get("configmap", name)? {
        Some(counter) => text(&counter, "/data/runs").parse()?,
        None => 0_u64,
    };
    let runs = earlier + 1;
    kubectl
        .apply(&format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: {name}}}\ndata: {{runs: '{runs}'}}\n"))?;
    Ok(earlier)
}

/// Returns the string at a JSON pointer, or an empty string.
pub(crate) fn text<'a>(object: &'a Value, path: &str) -> &'a str {
    object.pointer(path).and_then(Value::as_str).unwrap_or_default()
}

pub(crate) fn number(object: &Value, path: &str) -> u64 {
    object.pointer(path).and_then(Value::as_u64).unwrap_or_default()
}

/// Checks that every receipt adds up, that nothing is pending, and that the receipts cover `files` files.
pub(crate) fn check_receipts(receipts: &[Value], files: u64) -> Result<()> {
    let mut stored = 0;
    for receipt in receipts {
        let part = |name: &str| receipt[name].as_u64().with_context(|| format!("no {name} in {receipt}"));
        let parts = ["matched", "clean", "timed_out", "crashed", "too_large", "unreadable", "gone", "abandoned"];
        let accounted = parts.iter().map(|name| part(name)).sum::<Result<u64>>()?;
        ensure!(part("pending_files")? == 0, "some files are pending: {receipt}");
        ensure!(accounted == part("stored_files")?, "the receipt does not add up: {receipt}");
        stored += accounted;
    }
    ensure!(stored == files, "uploaded {files} files, but the receipts have {stored}: {receipts:?}");
    Ok(())
}
