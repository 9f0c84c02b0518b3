//! Access to clusters on Kubernetes through kubectl, with the user's own credentials.

pub mod args;
pub mod health;
pub mod login;
pub mod plugin;
mod port_forward;
pub mod target;
pub mod web;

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
        serde_json::from_slice(&self.run_with_input(args, input)?).context("kubectl's output is not valid JSON")
    }

    /// Like [`Kubectl::run_json_with_input`], but returns the output unparsed.
    fn run_with_input(&self, args: &[&str], input: &str) -> Result<Vec<u8>> {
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
        Ok(output.stdout)
    }

    fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new("kubectl");
        command.args(&self.options).args(args);
        command
    }
}
