//! Runs subprocesses. Their output is passed through, and errors include the full command line.

use std::env;
use std::ffi::OsString;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

/// A command and its command line for display.
pub(crate) struct Process {
    command: Command,
    display: String,
}

/// Returns a command that runs cargo. Uses the cargo binary that started xtask, or else `cargo` on `PATH`.
pub(crate) fn cargo(arguments: &[&str]) -> Process {
    let program = env::var_os("CARGO").unwrap_or_else(|| OsString::from("cargo"));
    let mut command = Command::new(program);
    command.args(arguments);
    Process { command, display: format!("cargo {}", arguments.join(" ")) }
}

pub(crate) fn program(name: &str, arguments: &[&str]) -> Process {
    let mut command = Command::new(name);
    command.args(arguments);
    Process { command, display: format!("{name} {}", arguments.join(" ")) }
}

impl Process {
    pub(crate) fn with_env(mut self, name: &str, value: &str) -> Self {
        self.command.env(name, value);
        self.display = format!("{name}='{value}' {}", self.display);
        self
    }

    pub(crate) fn without_env(mut self, name: &str) -> Self {
        self.command.env_remove(name);
        self
    }

    /// Sets a variable that neither this process's environment nor [`Self::with_env`] has set.
    pub(crate) fn with_default_env(self, name: &str, value: &str) -> Self {
        let is_set = env::var_os(name).is_some() || self.command.get_envs().any(|(other, _)| other == name);
        if is_set { self } else { self.with_env(name, value) }
    }

    /// Runs to completion with inherited standard streams.
    pub(crate) fn run(mut self) -> Result<()> {
        self.announce();
        let status = self.command.status().with_context(|| format!("failed to start `{}`", self.display))?;
        ensure!(status.success(), "`{}` failed with {status}", self.display);
        Ok(())
    }

    /// Runs to completion. Prints each line of output as it arrives and passes it to `observe`.
    pub(crate) fn run_observed(mut self, mut observe: impl FnMut(&str)) -> Result<()> {
        self.announce();
        // Use one pipe for stdout and stderr to keep their lines in order.
        let (output, input) = std::io::pipe().context("failed to create a pipe")?;
        let shared = input.try_clone().context("failed to duplicate a pipe")?;
        let child = self.command.stdout(input).stderr(shared).spawn();
        let mut child = child.with_context(|| format!("failed to start `{}`", self.display))?;
        drop(self.command); // closes our write ends of the pipe
        for line in BufReader::new(output).split(b'\n') {
            let line = line.context("failed to read the output")?;
            let line = String::from_utf8_lossy(&line);
            println!("{line}");
            observe(line.trim_end());
        }
        let status = child.wait().with_context(|| format!("failed to wait for `{}`", self.display))?;
        ensure!(status.success(), "`{}` failed with {status}", self.display);
        Ok(())
    }

    /// Runs to completion. Returns whether the command succeeded, and its standard error.
    pub(crate) fn run_capturing_stderr(mut self) -> Result<(bool, String)> {
        self.announce();
        let output = self.command.output().with_context(|| format!("failed to start `{}`", self.display))?;
        Ok((output.status.success(), String::from_utf8_lossy(&output.stderr).into_owned()))
    }

    /// Runs to completion and returns standard output.
    pub(crate) fn output(mut self) -> Result<Vec<u8>> {
        let output = self
            .command
            .stderr(Stdio::inherit())
            .output()
            .with_context(|| format!("failed to start `{}`", self.display))?;
        ensure!(output.status.success(), "`{}` failed with {}", self.display, output.status);
        Ok(output.stdout)
    }

    /// Runs to completion. Returns standard error on failure and `None` on success.
    pub(crate) fn failure_output(mut self) -> Result<Option<String>> {
        let output = self.command.output().with_context(|| format!("failed to start `{}`", self.display))?;
        let failure_output = String::from_utf8_lossy(&output.stderr).trim().to_owned();
        Ok((!output.status.success()).then_some(failure_output))
    }

    fn announce(&self) {
        eprintln!("$ {}", self.display);
    }
}
