//! A kubectl wrapper that applies timeouts and parses JSON output.

use std::ffi::OsString;
use std::process::{Command, Stdio};
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;

use crate::api_server::command_from_argv;
use crate::command::{output, run};
use crate::proxy_client::ProxyClient;

/// Timeout for each kubectl call, in seconds. `kubectl exec` has no timeout of its own and would hang on a dead node.
const CALL_TIMEOUT_SECS: &str = "330";

/// A kubectl client for one cluster and, optionally, one namespace.
#[derive(Clone, Debug)]
pub struct Kubectl {
    argv: Vec<OsString>,
    namespace: String,
    /// A fast path for reads that avoids starting kubectl, if available.
    proxy: Option<Arc<ProxyClient>>,
}

impl Kubectl {
    pub(crate) fn new(argv: Vec<OsString>) -> Self {
        Self { argv, namespace: "default".to_owned(), proxy: None }
    }

    pub(crate) fn with_proxy(self, proxy: &Arc<ProxyClient>) -> Self {
        Self { proxy: Some(Arc::clone(proxy)), ..self }
    }

    #[must_use]
    pub fn in_namespace(&self, namespace: &str) -> Self {
        let mut argv = self.argv.clone();
        argv.extend(["--namespace".into(), namespace.into()]);
        Self { argv, namespace: namespace.to_owned(), proxy: self.proxy.clone() }
    }

    /// Returns a client that impersonates `user`.
    #[must_use]
    pub fn as_user(&self, user: &str) -> Self {
        let mut argv = self.argv.clone();
        argv.extend(["--as".into(), user.into()]);
        Self { argv, namespace: self.namespace.clone(), proxy: None }
    }

    /// Returns a kubectl command for the caller to start. No timeout is applied to the command.
    #[must_use]
    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = command_from_argv(&self.argv);
        command.args(arguments).stdin(Stdio::null());
        command
    }

    /// Runs kubectl to completion and returns its output.
    ///
    /// # Errors
    /// If kubectl fails. The error includes its message.
    pub fn run(&self, arguments: &[&str]) -> Result<String> {
        run(self.command_with_timeout(arguments), None)
    }

    /// Applies `documents` with server-side apply and returns the output.
    ///
    /// # Errors
    /// If the API server rejects a document.
    pub fn apply(&self, documents: &str) -> Result<String> {
        // Strict validation catches misspelled fields in examples.
        let arguments = ["apply", "--server-side", "--force-conflicts", "--validate=strict", "-f", "-"];
        run(self.command_with_timeout(&arguments), Some(documents))
    }

    /// Applies `documents`, which must be invalid, and returns the API server's error message.
    ///
    /// # Errors
    /// If the API server accepts them.
    pub fn apply_invalid(&self, documents: &str) -> Result<String> {
        let output = output(
            self.command_with_timeout(&["apply", "--server-side", "--force-conflicts", "-f", "-"]),
            Some(documents),
        )?;
        ensure!(!output.status.success(), "the API server accepted invalid documents:\n{documents}");
        Ok(String::from_utf8_lossy(&output.stderr).into_owned())
    }

    /// Returns an object.
    ///
    /// # Errors
    /// If it does not exist.
    pub fn get(&self, kind: &str, name: &str) -> Result<Value> {
        self.try_get(kind, name)?.with_context(|| format!("{kind} {name} not found"))
    }

    /// Returns an object, or `None` if it does not exist.
    ///
    /// # Errors
    /// If the API server is unreachable or the kind is unknown.
    pub fn try_get(&self, kind: &str, name: &str) -> Result<Option<Value>> {
        if let Some(Ok(found)) = self.proxy.as_ref().map(|proxy| proxy.get(kind, &self.namespace, name)) {
            return Ok(found);
        }
        let stdout = self.run(&["get", kind, name, "--ignore-not-found", "--output", "json"])?;
        if stdout.trim().is_empty() {
            return Ok(None);
        }
        serde_json::from_str(&stdout).map(Some).context("kubectl printed invalid JSON")
    }

    /// Returns the objects of a kind, optionally filtered by a label selector.
    ///
    /// # Errors
    /// If the API server is unreachable or the kind is unknown.
    pub fn list(&self, kind: &str, selector: Option<&str>) -> Result<Vec<Value>> {
        if let Some(Ok(found)) = self.proxy.as_ref().map(|proxy| proxy.list(kind, &self.namespace, selector)) {
            return Ok(found);
        }
        let mut arguments = vec!["get", kind, "--output", "json"];
        arguments.extend(selector.iter().flat_map(|selector| ["--selector", selector]));
        let list: Value = serde_json::from_str(&self.run(&arguments)?).context("kubectl printed invalid JSON")?;
        match list {
            Value::Object(mut fields) => match fields.remove("items") {
                Some(Value::Array(items)) => Ok(items),
                _no_items => bail!("kubectl printed no list"),
            },
            _no_object => bail!("kubectl printed no list"),
        }
    }

    /// Applies a JSON merge patch to an object.
    ///
    /// # Errors
    /// If the API server rejects the patch.
    pub fn patch(&self, kind: &str, name: &str, patch: &Value) -> Result<()> {
        self.run(&["patch", kind, name, "--type", "merge", "--patch", &patch.to_string()]).map(drop)
    }

    fn command_with_timeout(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new("timeout");
        command.args(["--kill-after=5", CALL_TIMEOUT_SECS]).args(&self.argv).args(arguments);
        command
    }
}
