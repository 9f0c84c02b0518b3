//! `dragnet cluster check`: replays a member's Raft log against an independent reference model.

use std::time::Duration;

use anyhow::{Result, bail};
use client::Members;
use protocol::v1;
use serde_json::json;

use super::call_node;
use crate::{
    commands::Context,
    parse,
    render::{count, plural},
};

/// Time added to `--timeout` to get the request timeout. The member needs the extra time to read a snapshot and compare
/// states.
const EXTRA_TIMEOUT: Duration = Duration::from_secs(300);

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A follower replays its Raft log against a simple reference model and counts the differences. This uses one core at \
low priority for a while. The output shows which log entries were covered: all entries on a new cluster, otherwise \
the entries after the member's last snapshot. The exit code is 1 if there are differences.

Examples:
  dragnet cluster check
  dragnet cluster check --member 10.0.0.6:7601 --timeout 10m")]
pub struct Args {
    /// Member that runs the check [default: a follower]
    #[arg(long, value_name = "HOST:PORT", value_parser = parse::address)]
    member: Option<String>,
    /// Time limit, at most 1h
    #[arg(long, alias = "within", value_name = "DURATION", value_parser = parse::positive_duration)]
    #[arg(default_value = "1m")]
    timeout: Duration,
}

pub(super) async fn run(args: Args, ctx: &mut Context) -> Result<()> {
    let Args { member, timeout } = args;
    let members = match member {
        Some(member) => vec![member],
        None => Members::find(&ctx.cluster).await?.addresses,
    };
    let request = v1::CheckRequest { within_ms: u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX).max(1) };
    let mut first_error = None;
    for address in &members {
        let operation = format!("run the check on {address}");
        match call_node(ctx, address, &operation, timeout + EXTRA_TIMEOUT, request).await {
            Ok(response) => return print_result(address, response, ctx),
            Err(error) => first_error = first_error.or(Some(error)),
        }
    }
    match first_error {
        Some(error) => Err(error),
        None => bail!("the cluster has no members"),
    }
}

fn print_result(address: &str, response: v1::CheckResponse, ctx: &mut Context) -> Result<()> {
    let v1::CheckResponse { first_index, last_index, applied_index, commands, disagreements, examples } = response;
    if ctx.out.is_json() {
        ctx.out.value(&json!({
            "address": address,
            "first_index": first_index,
            "last_index": last_index,
            "applied_index": applied_index,
            "commands": commands,
            "disagreements": disagreements,
            "examples": examples,
        }))?;
    } else {
        examples.iter().try_for_each(|example| ctx.out.line(example))?;
        let covered = match last_index {
            Some(last) => format!("{} in log entries {first_index} to {last}", plural(commands, "command")),
            None => format!("its state at log index {applied_index} (no log entries follow its last snapshot)"),
        };
        ctx.out.line(format!("{address} checked {covered}: {}", plural(disagreements, "difference")))?;
        let next = last_index.map_or(first_index, |last| last + 1);
        if next <= applied_index {
            let remaining = applied_index - next + 1;
            ctx.out.line(format!("{} more log entries were not checked; increase --timeout", count(remaining)))?;
        }
    }
    if disagreements > 0 {
        bail!("the state of {address} does not match its log; please report this bug with the output above");
    }
    Ok(())
}
