//! The commands that test, approve, pause, resume, replay and remove an alert destination.

use anyhow::{Result, bail};
use client::alerts::{Destination, TestOutcome};
use serde_json::json;
use types::Name;
use url::Url;

use super::view;
use crate::{
    commands::Context,
    render::{one_line, plural},
};

pub(super) async fn test(name: &Name, ctx: &mut Context) -> Result<()> {
    let TestOutcome { http_status, error, elapsed } = ctx.cluster.test_destination(name).await?;
    let elapsed_ms = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX);
    if ctx.out.is_json() {
        ctx.out.value(&json!({
            "name": name.as_str(), "delivered": error.is_none(), "http_status": http_status, "error": error,
            "elapsed_ms": elapsed_ms
        }))?;
    }
    match error {
        Some(error) => bail!("the test alert was not delivered to {name}: {}", one_line(&error)),
        None if ctx.out.is_json() => Ok(()),
        None => {
            let status = http_status.map(|status| format!(" with HTTP {status}")).unwrap_or_default();
            ctx.out.line(format!("{name} accepted the test alert{status} in {elapsed_ms} ms"))
        }
    }
}

/// Parses a URL and returns its origin (scheme, host and port), in the same form that the cluster uses.
pub(super) fn parse_origin(text: &str) -> Result<String, &'static str> {
    let url = Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    url.map(|url| url.origin().ascii_serialization()).ok_or("expected an origin such as https://example.com:8443")
}

pub(super) async fn approve(name: &Name, origin: &str, role_arn: Option<&str>, ctx: &mut Context) -> Result<()> {
    let destination = ctx.cluster.approve_destination(name, origin, role_arn).await?;
    report(&destination, &format!("approved {name}, which sends to {}", one_line(&destination.origin)), ctx)
}

pub(super) async fn set_paused(name: &Name, paused: bool, ctx: &mut Context) -> Result<()> {
    let destination = ctx.cluster.set_destination_paused(name, paused).await?;
    let message = match paused {
        true => format!("paused {name}; its alerts stay pending until `dragnet alerts resume {name}`"),
        false => format!("resumed {name}"),
    };
    report(&destination, &message, ctx)
}

fn report(destination: &Destination, message: &str, ctx: &mut Context) -> Result<()> {
    if ctx.out.is_json() {
        return ctx.out.value(&view::to_json(destination));
    }
    ctx.out.line(message)?;
    view::approval_hint(destination).map_or(Ok(()), |hint| ctx.out.line(hint))
}

pub(super) async fn replay(name: &Name, ctx: &mut Context) -> Result<()> {
    let protocol::v1::ReplayDestinationResponse { findings, verdicts } = ctx.cluster.replay_destination(name).await?;
    if ctx.out.is_json() {
        return ctx.out.value(&json!({ "name": name.as_str(), "findings": findings, "verdicts": verdicts }));
    }
    let queued = match (findings, verdicts) {
        (0, 0) => return ctx.out.line("there are no findings to replay"),
        (0, _) => plural(verdicts, "verdict"),
        (_, 0) => format!("{}, before filtering", plural(findings, "finding")),
        _ => format!("{} and {}, before filtering", plural(verdicts, "verdict"), plural(findings, "finding")),
    };
    ctx.out.line(format!("queued {queued}; `dragnet alerts show {name}` shows the progress"))
}

pub(super) async fn remove(name: &Name, ctx: &mut Context) -> Result<()> {
    let receipt = ctx.cluster.destination(name).await?.receipt;
    ctx.cluster.delete_destination(name).await?;
    if ctx.out.is_json() {
        return ctx.out.value(&json!({ "name": name.as_str(), "removed": true, "receipt": receipt }));
    }
    ctx.out.line(match receipt.pending {
        0 => format!("removed {name}"),
        pending => format!("removed {name}, and discarded {}", plural(pending, "pending alert")),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn origin_is_normalized() {
        assert_eq!(parse_origin("https://SOAR.example.com:443/").unwrap(), "https://soar.example.com");
        assert_eq!(parse_origin("http://[::1]:8088").unwrap(), "http://[::1]:8088");
        assert!(["soar.example.com", "localhost:80", "file:///a", ""].iter().all(|text| parse_origin(text).is_err()));
    }
}
