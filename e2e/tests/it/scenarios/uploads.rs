//! Runs the commands of the uploads example verbatim, through a token's rotation and revocation.
//!
//! The example builds on the quickstart, whose test calls this module and provides the cluster and the bucket.

use std::collections::VecDeque;
use std::fs;

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;

use super::browser::UI_IS_READY;
use super::plugin::user::User;
use crate::context::{TestContext, number, text};
use crate::page;

const PAGE: &str = "examples/uploads/README.md";

/// Name of a script in the user's home directory that restores the variables and functions of earlier commands.
const SHELL_STATE: &str = "shell-state";

/// A user's progress through the example.
pub(super) struct Uploads<'u> {
    ctx: &'u TestContext<'u>,
    user: &'u User<'u>,
    /// The page's commands that have not run yet.
    commands: VecDeque<String>,
}

impl<'u> Uploads<'u> {
    /// Applies the manifests, and does not wait for them. The user reaches their S3 server at `s3_address`.
    pub(super) fn apply(ctx: &'u TestContext<'u>, user: &'u User<'u>, s3_address: &str) -> Result<Self> {
        // Unlike the plugin's other users, this one writes to the bucket.
        let environment = format!(
            "unset AWS_CA_BUNDLE\n\
             export AWS_ENDPOINT='http://{s3_address}' AWS_ALLOW_HTTP=true AWS_REGION=us-east-1\n\
             export NO_PROXY='*' no_proxy='*'\n"
        );
        fs::write(user.home().join(SHELL_STATE), environment)?;
        let mut example = Self { ctx, user, commands: page::commands(ctx, PAGE)?.into() };
        example.run_through("kubectl apply")?;
        Ok(example)
    }

    /// Runs the remaining commands, and checks the results that the page describes.
    pub(super) fn finish(mut self) -> Result<()> {
        self.run_through("kubectl wait")?;
        let forward = self.user.start(&self.commands.pop_front().context("the page should forward a port")?)?;
        forward.wait_for_output(UI_IS_READY)?;
        self.check_event()?;
        self.check_verdicts()?;
        self.check_rotation()?;
        self.run_through("kubectl logs")?;
        self.wait_for_clamd("scanning with")?;
        self.check_removal()?;
        ensure!(self.commands.is_empty(), "some commands of {PAGE} did not run: {:#?}", self.commands);
        forward.stop()
    }

    /// Checks that the files are stored before any request for a verdict, which would look them up too.
    fn check_event(&mut self) -> Result<()> {
        self.ctx.wait_for_condition("corpus", "uploads", "Listed", "True", 20)?;
        self.run_through("$api/events")?;
        self.ctx.wait_for("the corpus has the reported files", 20, || {
            let corpus = self.ctx.kubectl().get("corpus", "uploads")?;
            ensure!(number(&corpus, "/status/files") >= 3, "its status is {}", corpus["status"]);
            Ok(Some(()))
        })
    }

    fn check_verdicts(&mut self) -> Result<()> {
        for (key, expected) in [("web-shell.txt", "matched"), ("README.md", "clean"), ("private-key.txt", "clean")] {
            check_verdict(&self.run_through(key)?, expected)?;
        }
        self.wait_for_refusal("$ingest", 403)
    }

    fn check_rotation(&mut self) -> Result<()> {
        check_verdict(&self.run_through("verdict \"$second\"")?, "clean")?;
        self.run("test \"$first\" != \"$second\"").context("the Secret still has the first token")?;
        check_verdict(&self.request("$first", "README.md")?, "clean")?;
        // The web server caches tokens briefly, so the request alone would miss an early revocation.
        let tokens = self.ctx.dragnet(&["token", "list"])?;
        let valid = tokens.iter().filter(|token| text(token, "/name").starts_with("kubernetes:verdict:")).count();
        ensure!(valid == 2, "the Credential should have 2 tokens during the overlap: {tokens:?}");

        self.run_through("overlap")?;
        self.wait_for_refusal("$first", 401)?;
        check_verdict(&self.request("$second", "README.md")?, "clean")
    }

    fn check_removal(&mut self) -> Result<()> {
        self.run_through("delete suppressionlist")?;
        self.ctx.wait_for("the suppression is removed", 30, || {
            check_verdict(&self.request("$second", "private-key.txt")?, "matched").map(Some)
        })?;

        self.run_through("delete credential")?;
        self.wait_for_refusal("$second", 401)?;
        self.wait_for_clamd("every stream fails")?;
        self.ctx.wait_for("the Secret is deleted", 20, || {
            Ok(self.ctx.kubectl().try_get("secret", "dragnet-credential-verdict")?.is_none().then_some(()))
        })?;
        // The token that is still declared must not be revoked, which would give it status 401.
        self.wait_for_refusal("$ingest", 403)
    }

    /// Waits until the sidecar's latest state, which is the last line of its log, contains `state`.
    fn wait_for_clamd(&self, state: &str) -> Result<()> {
        self.ctx.wait_for(&format!("clamd logs {state:?}"), 30, || {
            let log = self.ctx.kubectl().run(&["logs", "deployment/clamd"])?;
            ensure!(log.lines().next_back().is_some_and(|line| line.contains(state)), "its log is:\n{log}");
            Ok(Some(()))
        })
    }

    fn wait_for_refusal(&self, token: &str, status: u16) -> Result<()> {
        self.ctx.wait_for(&format!("{token} gets status {status}"), 30, || match self.request(token, "README.md") {
            Ok(response) => bail!("it is accepted: {response}"),
            Err(error) if format!("{error:#}").contains(&format!("returned error: {status}")) => Ok(Some(())),
            Err(error) => Err(error),
        })
    }

    /// Requests a verdict with the page's shell function. `token` is a shell expression, so no token is printed.
    fn request(&self, token: &str, key: &str) -> Result<String> {
        self.run(&format!("verdict \"{token}\" {key}"))
    }

    /// Runs the page's commands up to and including the next one that contains `fragment`, and returns its output.
    fn run_through(&mut self, fragment: &str) -> Result<String> {
        while let Some(command) = self.commands.pop_front() {
            let output = self.run(&command)?;
            if command.contains(fragment) {
                return Ok(output);
            }
        }
        bail!("the commands of {PAGE} lack `{fragment}`")
    }

    /// Runs a command as if in one shell with the earlier ones.
    fn run(&self, command: &str) -> Result<String> {
        let rest = command.trim_start_matches(|c: char| c.is_ascii_lowercase());
        let name = &command[..command.len() - rest.len()];
        let save = match rest.chars().next() {
            Some('=') => format!("; declare -p {name} >> {SHELL_STATE}"),
            Some('(') => format!("; declare -f {name} >> {SHELL_STATE}"),
            _ => String::new(),
        };
        let quoted = command.replace('\'', r"'\''");
        self.user.run_verbatim(&format!("bash -euc 'source ./{SHELL_STATE}; {quoted}{save}'"))
    }
}

fn check_verdict(response: &str, expected: &str) -> Result<()> {
    let body: Value = serde_json::from_str(response).with_context(|| format!("not JSON: {response}"))?;
    ensure!(body["verdict"] == expected, "the verdict should be {expected}: {body}");
    Ok(())
}
