//! Collects the status and the tenant's objects, by running the commands that list them.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use clap::Parser as _;
use client::Cluster;
use serde_json::Value;
use telemetry::redact;
use tokio::time::timeout;

use super::bundle::Bundle;
use crate::{
    args::{Args, Command},
    commands::{self, Context},
    render::Out,
};

const TIMEOUT: Duration = Duration::from_secs(20);
/// The commands that need a leader, and their files.
const LISTINGS: [(&str, &str); 5] = [
    ("corpus list", "corpora.jsonl"),
    ("rules list", "rulesets.jsonl"),
    ("hunt list", "hunts.jsonl"),
    ("alerts list", "destinations.jsonl"),
    ("feeds list", "feeds.jsonl"),
];

pub(super) async fn collect(cluster: &Cluster, bundle: &mut Bundle) -> Result<()> {
    // Without a leader, the command fails after it has printed what the members know.
    let (status, result) = capture(cluster, "status").await;
    let has_leader = status.first().is_some_and(|first| first["cluster"]["leader_answers"] == true);
    if let Some(jobs) = status.first().and_then(|first| first["jobs"].as_array()) {
        bundle.add_lines(&["jobs.jsonl"], &to_lines(jobs))?;
    }
    save(bundle, "status", "status.jsonl", &status, result)?;
    for (command, file) in LISTINGS {
        if has_leader {
            let (objects, result) = capture(cluster, command).await;
            save(bundle, command, file, &objects, result)?;
        } else {
            bundle.skip(format!("`dragnet {command}`"), "no leader responded");
        }
    }
    Ok(())
}

fn save(bundle: &mut Bundle, command: &str, file: &str, objects: &[Value], result: Result<()>) -> Result<()> {
    match result {
        Ok(()) => {}
        Err(error) if objects.is_empty() => {
            bundle.fail(format!("`dragnet {command}`"), &error);
            return Ok(());
        }
        Err(error) => bundle.fail(format!("a part of `dragnet {command}`"), &error),
    }
    bundle.add_lines(&[file], &to_lines(objects))
}

fn to_lines(objects: &[Value]) -> Vec<String> {
    objects.iter().map(Value::to_string).collect()
}

/// Runs a command with `--json`. Returns its redacted output, and its result.
async fn capture(cluster: &Cluster, command: &str) -> (Vec<Value>, Result<()>) {
    let mut ctx = Context { cluster: cluster.reconnected(), out: Out::capturing() };
    let result = timeout(TIMEOUT, Box::pin(run(command, &mut ctx))).await.context("the command timed out").flatten();
    let lines = ctx.out.into_captured();
    let objects = lines.iter().filter_map(|line| serde_json::from_str(line).ok());
    (objects.map(|object| redact_json("", object, redact::field)).collect(), result)
}

async fn run(command: &str, ctx: &mut Context) -> Result<()> {
    match Args::try_parse_from(["dragnet"].into_iter().chain(command.split(' ')))?.command {
        Command::Status { jobs } => Box::pin(commands::status::run(jobs, ctx)).await,
        Command::Corpus(command) => Box::pin(commands::corpus::run(command, ctx)).await,
        Command::Rules(command) => Box::pin(commands::rules::run(command, ctx)).await,
        Command::Hunt(command) => Box::pin(commands::hunt::run(command, ctx)).await,
        Command::Alerts(command) => Box::pin(commands::alerts::run(command, ctx)).await,
        Command::Feeds(command) => Box::pin(commands::feeds::run(command, ctx)).await,
        _other => bail!("`dragnet {command}` is not a listing"),
    }
}

/// Passes every string in `value` through `redact`, with the name of its field. Drops fields whose name is free text.
pub(super) fn redact_json(name: &str, value: Value, redact: fn(&str, &str) -> String) -> Value {
    match value {
        Value::String(text) => redact(name, &text).into(),
        Value::Array(items) => items.into_iter().map(|item| redact_json(name, item, redact)).collect(),
        Value::Object(mut fields) => {
            fields.retain(|name, _| redact::is_identifier(name));
            for (name, value) in &mut fields {
                *value = redact_json(name, value.take(), redact);
            }
            fields.into()
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => value,
    }
}
