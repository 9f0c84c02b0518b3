//! A user with `kubectl dragnet` installed, and a record of which commands they have run.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use tempfile::TempDir;

use crate::context::TestContext;

/// Servers, and commands that need no cluster, with all their subcommands.
const LOCAL: &[&str] = &[
    "completions",
    "dataset",
    "identity",
    "kv-server",
    "lint",
    "man",
    "orchestrator",
    "router",
    "rules check",
    "rules examples",
    "scan-worker",
    "shadow",
    "site",
    "storage",
    "up",
    "yara",
    "yarac",
];
/// Commands that need a router. The test of a Site runs them.
pub(crate) const OF_SITES: &[&str] = &["tenant list", "tenant move", "tenant pin", "tenant reset", "tenant unpin"];

/// Name of a user's own kubeconfig in their home directory.
const KUBECONFIG: &str = "kubeconfig";
/// Name of a shell script in a user's home directory that runs before each command.
const PROFILE: &str = "profile";

pub(crate) struct User<'s> {
    ctx: &'s TestContext<'s>,
    home: TempDir,
    lines: RefCell<BTreeSet<String>>,
}

impl<'s> User<'s> {
    pub(crate) fn new(ctx: &'s TestContext<'s>) -> Result<Self> {
        Self::with_program_named(ctx, "kubectl-dragnet")
    }

    /// Creates a user whose kubeconfig impersonates the Kubernetes user `name`.
    pub(crate) fn impersonating(ctx: &'s TestContext<'s>, name: &str) -> Result<Self> {
        let user = Self::new(ctx)?;
        user.edit_kubeconfig(|config| config["users"][0]["user"]["as"] = name.into())?;
        Ok(user)
    }

    /// Creates a user who has `dragnet` but not the plugin, and whose current namespace is the test's. The shell script
    /// `profile` runs before each command.
    pub(crate) fn without_plugin(ctx: &'s TestContext<'s>, profile: &str) -> Result<Self> {
        let user = Self::with_program_named(ctx, "dragnet")?;
        user.edit_kubeconfig(|config| config["contexts"][0]["context"]["namespace"] = ctx.namespace().into())?;
        fs::write(user.home().join(PROFILE), profile)?;
        Ok(user)
    }

    fn with_program_named(ctx: &'s TestContext<'s>, name: &str) -> Result<Self> {
        let home = tempfile::tempdir()?;
        symlink(ctx.installation().program("dragnet"), home.path().join(name))?;
        Ok(Self { ctx, home, lines: RefCell::default() })
    }

    /// Gives the user an edited copy of the cluster's kubeconfig.
    fn edit_kubeconfig(&self, edit: impl FnOnce(&mut Value)) -> Result<()> {
        let config = self.ctx.kubectl().run(&["config", "view", "--raw", "--flatten", "--minify", "--output=json"])?;
        let mut config: Value = serde_json::from_str(&config)?;
        edit(&mut config);
        Ok(fs::write(self.home().join(KUBECONFIG), config.to_string())?)
    }

    /// Returns the working directory of all commands.
    pub(crate) fn home(&self) -> &Path {
        self.home.path()
    }

    /// Returns the shell command that runs `line` through the plugin.
    pub(crate) fn command_line(&self, line: &str) -> String {
        self.lines.borrow_mut().insert(line.to_owned());
        format!("kubectl dragnet --namespace {} {line}", self.ctx.namespace())
    }

    fn shell(&self, script: &str) -> Command {
        let mut command = self.ctx.installation().cluster().command("bash".as_ref());
        // Set the variables in the inner shell, so that they do not change the cache directory of the wrapper script
        // that enters the cluster's network. `AWS_CA_BUNDLE` names a missing file so that any direct bucket access
        // fails.
        let settings = "export PATH=$PWD:$PATH XDG_CACHE_HOME=$PWD AWS_CA_BUNDLE=$PWD/none.pem";
        let identity = format!("[[ ! -e {KUBECONFIG} ]] || export KUBECONFIG=$PWD/{KUBECONFIG}");
        let profile = format!("[[ ! -e {PROFILE} ]] || source ./{PROFILE}");
        command.args(["-c", &format!("{settings}; {identity}; {profile}; exec {script}")]).current_dir(self.home());
        command
    }

    pub(crate) fn run(&self, line: &str) -> Result<Output> {
        println!("$ kubectl dragnet {line}");
        testcluster::output(self.shell(&format!("timeout 300 {}", self.command_line(line))), None)
    }

    /// Runs a complete command line, which must succeed, and returns its output.
    pub(crate) fn run_verbatim(&self, line: &str) -> Result<String> {
        println!("$ {line}");
        let output = testcluster::run(self.shell(&format!("timeout 330 {line}")), None)?;
        println!("{output}");
        Ok(output)
    }

    /// Runs a command that must succeed, print `expected`, and report no storage or connection errors.
    pub(crate) fn expect_output(&self, line: &str, expected: &str) -> Result<String> {
        let output = self.run(line)?;
        let (stdout, stderr) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
        let is_quiet = !["storage", "error", "is unreachable"].iter().any(|word| stderr.contains(word));
        ensure!(
            output.status.success() && stdout.contains(expected) && is_quiet,
            "`{line}` should print {expected:?}, but ended with {}:\n{stdout}{stderr}",
            output.status
        );
        Ok(stdout.into_owned())
    }

    /// Runs a command that the cluster must reject with `reason`.
    pub(crate) fn expect_error(&self, line: &str, reason: &str) -> Result<()> {
        let output = self.run(line)?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.code() == Some(1) && stderr.contains(reason), "`{line}` was not rejected: {output:?}");
        Ok(())
    }

    pub(crate) fn objects(&self, line: &str) -> Result<Vec<Value>> {
        let stdout = self.expect_output(&format!("{line} --json"), "{")?;
        stdout.lines().map(|line| serde_json::from_str(line).with_context(|| format!("not JSON: {line}"))).collect()
    }

    /// Starts an interactive shell command to which the test can send input.
    pub(crate) fn start(&self, script: &str) -> Result<Session<'s>> {
        let output = tempfile::NamedTempFile::new()?;
        let file = File::options().append(true).open(output.path())?;
        let child = self.shell(script).stdin(Stdio::piped()).stdout(file.try_clone()?).stderr(file).spawn()?;
        Ok(Session { ctx: self.ctx, child, output })
    }

    pub(crate) fn has_run(&self, command: &str) -> bool {
        self.lines.borrow().iter().any(|line| format!("{line} ").starts_with(&format!("{command} ")))
    }

    /// Returns the commands in the program's help that need a cluster and have not been run.
    pub(crate) fn commands_not_run(&self) -> Result<Vec<String>> {
        let (mut pending, mut missing) = (vec![String::new()], Vec::new());
        while let Some(name) = pending.pop() {
            let mut help = Command::new(self.ctx.installation().program("dragnet"));
            // At the top level, `-h` lists only the everyday commands.
            help.args(name.split_whitespace()).arg(if name.is_empty() { "--help" } else { "-h" });
            let help = testcluster::run(help, None)?;
            // The main help has several groups of commands.
            let (start, end) = if name.is_empty() { ("Usage:", "Options:") } else { ("Commands:", "") };
            let section = help.lines().skip_while(|line| !line.starts_with(start)).skip(1).take_while(|it| *it != end);
            // Continuation lines are indented further, so their first word is empty.
            let names = section.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
            let names: Vec<_> = names.filter(|word| !["", "help", "web"].contains(word)).collect();
            if names.is_empty() && !self.has_run(&name) {
                missing.push(name.clone());
            }
            let below = names.into_iter().map(|word| format!("{name} {word}").trim_start().to_owned());
            pending.extend(below.filter(|name| !LOCAL.contains(&name.as_str()) && !OF_SITES.contains(&name.as_str())));
        }
        Ok(missing)
    }
}

/// A running command. It is killed when dropped.
pub(crate) struct Session<'s> {
    ctx: &'s TestContext<'s>,
    child: Child,
    output: tempfile::NamedTempFile,
}

impl Session<'_> {
    pub(crate) fn send(&mut self, text: &str) -> Result<()> {
        Ok(self.child.stdin.as_mut().context("stdin is not piped")?.write_all(text.as_bytes())?)
    }

    /// Returns everything that the command has printed so far.
    pub(crate) fn output(&self) -> Result<String> {
        Ok(String::from_utf8_lossy(&fs::read(self.output.path())?).into_owned())
    }

    pub(crate) fn wait_for_output(&self, text: &str) -> Result<()> {
        self.ctx.wait_for(&format!("the session shows {text:?}"), 30, || {
            let output = self.output()?;
            ensure!(output.contains(text), "output so far:\n{output}");
            Ok(Some(()))
        })
    }

    /// Sends SIGTERM, and checks that the command exits successfully.
    pub(crate) fn stop(mut self) -> Result<()> {
        let mut kill = Command::new("kill");
        kill.arg(self.child.id().to_string());
        testcluster::run(kill, None)?;
        let ctx = self.ctx;
        let status = ctx.wait_for("the command exits", 10, || Ok(self.child.try_wait()?))?;
        ensure!(status.success(), "the command ended with {status}:\n{}", self.output()?);
        Ok(())
    }
}

impl Drop for Session<'_> {
    fn drop(&mut self) {
        drop(self.child.kill());
        drop(self.child.wait());
    }
}
