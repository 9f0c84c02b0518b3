//! Handles the annotation that requests a rescan of results older than a given time.

use std::time::Duration;

use crd::YaraRuleset;
use jiff::Timestamp;
use kube::ResourceExt as _;
use protocol::v1::HuntState;

use crate::{
    runtime::Context,
    tenant_watch::{HuntStatus, TenantClient},
};

pub(crate) const ANSWERS_SINCE: &str = "dragnet.dev/answers-since";

/// The rescan that a YaraRuleset's annotation currently requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RescanRequest {
    NotDue,
    /// A rescan is due for results older than this time, in milliseconds since the Unix epoch.
    Since(u64),
    /// The time in the annotation is still in the future. The value is the remaining wait.
    Later(Duration),
    Invalid,
}

fn parse_request(text: Option<&str>, hunts: &[HuntStatus], now: Timestamp) -> RescanRequest {
    let Some(text) = text else { return RescanRequest::NotDue };
    let Ok(at) = text.trim().parse::<Timestamp>() else { return RescanRequest::Invalid };
    if let Ok(remaining) = Duration::try_from(at.duration_since(now))
        && !remaining.is_zero()
    {
        return RescanRequest::Later(remaining);
    }
    let since = u64::try_from(at.as_millisecond()).unwrap_or(0);
    // Skip retired hunts, whose results are final. Also skip hunts with an `answers_since_ms` of 0, which come from
    // release 0.1. That release does not support rescans.
    let is_older = |HuntStatus { hunt, .. }: &HuntStatus| {
        hunt.state() != HuntState::Retired && (1..since).contains(&hunt.answers_since_ms)
    };
    if hunts.iter().any(is_older) { RescanRequest::Since(since) } else { RescanRequest::NotDue }
}

/// Requests the rescan if one is due. Returns the requeue delay, if any.
pub(super) async fn rescan_if_due(
    ruleset: &YaraRuleset,
    hunts: &[HuntStatus],
    client: &TenantClient,
    ctx: &Context,
    now: Timestamp,
) -> Option<Duration> {
    const RETRY_DELAY: Duration = Duration::from_secs(60);
    let failure_reason = "NotScannedAgain";
    match parse_request(ruleset.annotations().get(ANSWERS_SINCE).map(String::as_str), hunts, now) {
        RescanRequest::NotDue => None,
        RescanRequest::Later(remaining) => Some(remaining.clamp(Duration::from_secs(1), RETRY_DELAY)),
        RescanRequest::Invalid => {
            let note = format!("the annotation {ANSWERS_SINCE} is not a valid time; use the form 2027-01-31T08:00:00Z");
            ctx.warning(ruleset, failure_reason, &note).await;
            None
        }
        RescanRequest::Since(since) => match client.rescan(&ruleset.name_any(), since).await {
            Ok(0) => None,
            Ok(segments) => {
                ctx.event(ruleset, "ScannedAgain", &format!("rescanning {segments} segments")).await;
                None
            }
            Err(error) => {
                ctx.warning(ruleset, failure_reason, &format!("files cannot be rescanned yet: {error}")).await;
                Some(RETRY_DELAY)
            }
        },
    }
}

#[cfg(test)]
mod tests {
    use protocol::v1;

    use super::*;

    #[test]
    fn rescan_is_requested_only_for_older_results_once_due() {
        let now: Timestamp = "2027-01-01T00:01:00Z".parse().unwrap();
        let minute = 1_798_761_600_000; // 2027-01-01T00:00:00Z
        let request_for = |since: &[u64], text| {
            let hunt = |ms: &u64| v1::Hunt { answers_since_ms: *ms, ..v1::Hunt::default() };
            let hunts: Vec<_> = since.iter().map(|ms| HuntStatus { hunt: hunt(ms), eta: None }).collect();
            parse_request(text, &hunts, now)
        };
        let text = Some("2027-01-01T00:00:00Z");
        assert_eq!(request_for(&[minute, minute - 1], text), RescanRequest::Since(minute));
        assert_eq!(request_for(&[minute], text), RescanRequest::NotDue);
        assert_eq!(request_for(&[0], text), RescanRequest::NotDue);
        assert_eq!(request_for(&[1], None), RescanRequest::NotDue);
        assert_eq!(request_for(&[1], Some("2027-01-01T00:02:00Z")), RescanRequest::Later(Duration::from_secs(60)));
        assert_eq!(request_for(&[1], Some("yesterday")), RescanRequest::Invalid);
    }
}
