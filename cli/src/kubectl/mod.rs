//! Access to clusters on Kubernetes through kubectl, with the user's own credentials.

pub mod login;
pub mod plugin;
mod port_forward;

use std::{
    ffi::OsString,
    io::Write as _,
    process::{Command, Stdio},
};

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::Value;

/// A kubectl runner with fixed options, such as `--context` and `--namespace`.
#[derive(Clone, Debug, Default)]
pub struct Kubectl {
    pub options: Vec<OsString>,
}

impl Kubectl {
    /// Runs kubectl and parses its output as JSON. kubectl's standard error goes to the terminal.
    pub fn run_json(&self, args: &[&str]) -> Result<Value> {
        let output = self.command(args).stderr(Stdio::inherit()).output().context("failed to run kubectl")?;
        ensure!(output.status.success(), "kubectl {} failed", args.join(" "));
        serde_json::from_slice(&output.stdout).context("kubectl's output is not valid JSON")
    }

    /// Runs kubectl with `input` on standard input and parses its output as JSON. On failure, the returned error
    /// contains kubectl's standard error.
    pub fn run_json_with_input(&self, args: &[&str], input: &str) -> Result<Value> {
        let piped = self.command(args).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
        let mut kubectl = piped.context("failed to run kubectl")?;
        if let Some(mut stdin) = kubectl.stdin.take() {
            // If kubectl has already exited, its own error is reported below.
            let _ = stdin.write_all(input.as_bytes());
        }
        let output = kubectl.wait_with_output().context("failed to run kubectl")?;
        if !output.status.success() {
            bail!("{}", String::from_utf8_lossy(&output.stderr).trim());
        }
        serde_json::from_slice(&output.stdout).context("kubectl's output is not valid JSON")
    }

    fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new("kubectl");
        command.args(&self.options).args(args);
        command
    }

    /// Returns the named Orchestrator, or the only one in the namespace.
    pub fn orchestrator(&self, wanted: Option<&str>) -> Result<Value> {
        select_orchestrator(self.run_json(&["get", "orchestrators.dragnet.dev", "--output=json"])?, wanted)
    }
}

fn select_orchestrator(mut list: Value, wanted: Option<&str>) -> Result<Value> {
    let all = list["items"].as_array_mut().map(std::mem::take).unwrap_or_default();
    let names: Vec<String> =
        all.iter().map(|item| item["metadata"]["name"].as_str().unwrap_or_default().to_owned()).collect();
    let item = match wanted {
        Some(wanted) => all.into_iter().find(|item| item["metadata"]["name"] == wanted),
        None if all.len() > 1 => {
            bail!("there are several Orchestrators; pass --orchestrator with one of {}", names.join(", "))
        }
        None => all.into_iter().next(),
    };
    match (item, wanted) {
        (Some(item), _) => Ok(item),
        (None, Some(wanted)) if !names.is_empty() => {
            bail!("there is no Orchestrator {wanted} in this namespace; found {}", names.join(", "))
        }
        (None, _) => bail!("there is no Orchestrator in this namespace; select another namespace with --namespace"),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn selects_the_only_or_the_named_orchestrator() {
        let all = |names: &[&str]| {
            let items = names.iter().map(|name| json!({ "metadata": { "name": name, "namespace": "team" } }));
            json!({ "items": items.collect::<Vec<_>>() })
        };
        let select = |names: &[&str], wanted| {
            select_orchestrator(all(names), wanted).map(|item| item["metadata"]["name"].clone())
        };
        assert_eq!(select(&["main"], None).unwrap(), "main");
        assert_eq!(select(&["a", "b"], Some("b")).unwrap(), "b");
        assert!(select(&["a", "b"], None).unwrap_err().to_string().contains("one of a, b"));
        assert!(select(&["a", "b"], Some("c")).unwrap_err().to_string().contains("found a, b"));
        assert!(select(&[], None).unwrap_err().to_string().contains("--namespace"));
    }
}
