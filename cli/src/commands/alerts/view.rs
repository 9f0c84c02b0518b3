//! Formats destinations for `dragnet alerts`, `dragnet receipt` and `dragnet status`.

use client::alerts::{DeliveryState, DeliveryStatus, Destination, DestinationReceipt};
use serde_json::{Value, json};
use types::{AlertFilter, Timestamp};

use crate::render::{Styled, count, one_line, plural, receipt::sum_of, shell_quote, utc};

pub(crate) const NO_DESTINATIONS: &str = "no destinations; add one with `dragnet alerts add NAME --url URL`";

pub(crate) fn to_json(destination: &Destination) -> Value {
    let Destination { tenant, name, settings, origin, header_names, approval, receipt, status } = destination;
    let (filter, ms) = (&settings.filter, |time: Option<Timestamp>| time.map(|time| time.0));
    json!({
        "tenant": tenant.to_string(), "name": name.as_str(), "format": settings.format.to_string(), "origin": origin,
        "approved_by": approval.as_ref().map(|it| &it.user), "approved_at_ms": approval.as_ref().map(|it| it.at.0),
        "filter": {
            "rulesets": filter.rulesets, "corpora": filter.corpora, "rules": filter.rules, "tags": filter.tags,
            "min_severity": filter.min_severity.map(|severity| severity.to_string())
        },
        "unscanned": settings.unscanned, "triage": settings.triage, "include_matches": settings.include_matches,
        "max_per_rule_per_hour": settings.max_per_rule_per_hour, "batch_size": settings.batch_size,
        "ca_pem": settings.ca_pem, "web_url": settings.web_url, "paused": settings.paused,
        "state": status.state, "error": status.error, "failing_since_ms": ms(status.failing_since),
        "next_attempt_at_ms": ms(status.next_attempt_at), "last_delivered_at_ms": ms(status.last_delivered_at),
        "oldest_pending_at_ms": ms(status.oldest_pending_at), "last_loss": status.last_loss, "receipt": receipt,
        "header_names": header_names, "verdicts": settings.verdicts, "gone_at_ms": ms(status.gone_at),
        "role_arn": settings.role_arn, "warning": status.warning
    })
}

/// Formats a destination's receipt: a heading, the labeled `details`, the delivery status, and the number of alerts
/// with each outcome.
pub(crate) fn receipt(destination: &Destination, mut details: Vec<(&str, String)>) -> String {
    let Destination { name, settings, origin, receipt, status, .. } = destination;
    let DestinationReceipt { due, delivered, pending, held_back, failed, uncounted_results: _ } = *receipt;
    let progress = [
        ("approval", approval_hint(destination)),
        ("warning", filter_problem(destination)),
        ("warning", status.warning.as_deref().map(one_line)),
        ("error", failure(destination)),
        ("paused", resume_hint(destination)),
        ("retry", status.next_attempt_at.map(|at| format!("at {}", utc(at.0)))),
        ("loss", status.last_loss.as_deref().map(one_line)),
        ("sent", status.last_delivered_at.map(|at| format!("last at {}", utc(at.0)))),
        ("backlog", status.oldest_pending_at.map(|at| format!("since {}", utc(at.0)))),
    ];
    details.extend(progress.into_iter().filter_map(|(label, text)| Some((label, text?))));

    let state = state_text(status);
    let mut lines = vec![format!("destination {name} ({} to {}): {state}", settings.format, one_line(origin))];
    lines.extend(details.iter().map(|(label, text)| format!("  {label:8} {text}")));
    let terms = [(delivered, "delivered"), (pending, "pending"), (held_back, "held back"), (failed, "failed")];
    lines.extend(sum_of("alerts", &terms, due, "due"));
    lines.extend(uncounted(destination).map(|note| format!("  {note}")));
    lines.join("\n")
}

/// Describes a part of the filter that can never match. Earlier releases accepted such filters.
pub(crate) fn filter_problem(destination: &Destination) -> Option<String> {
    destination.settings.filter.check_can_match(&AlertFilter::default()).err().map(|problem| one_line(&problem))
}

/// Summarizes a destination in one line.
pub(crate) fn status_line(destination: &Destination) -> Styled {
    let Destination { name, receipt, status, .. } = destination;
    let counts = [(receipt.pending, "pending"), (receipt.failed, "failed")].into_iter().filter(|(it, _)| *it > 0);
    let counts: String = counts.map(|(number, label)| format!(", {} {label}", count(number))).collect();
    let needs_attention = matches!(status.state, DeliveryState::AwaitingApproval | DeliveryState::Retrying)
        || status.gone_at.is_some()
        || status.warning.is_some();
    let hint = if needs_attention { format!(": dragnet alerts show {name}") } else { String::new() };
    Styled::from(format!("{name} is ")).then(Styled::state(state_text(status))).then(counts).then(hint)
}

/// Formats the delivery state. Distinguishes a pause that the receiver caused from one that a user requested.
pub(super) fn state_text(status: &DeliveryStatus) -> String {
    let is_gone = matches!(status.state, DeliveryState::Paused) && status.gone_at.is_some();
    format!("{}{}", status.state, if is_gone { " (410 Gone)" } else { "" })
}

/// Returns a hint with the command that ends the pause after a 410 Gone, or `None` if there is no such pause.
pub(super) fn resume_hint(destination: &Destination) -> Option<String> {
    let (name, since) = (&destination.name, utc(destination.status.gone_at?.0));
    Some(format!("nothing has been sent since {since}; to continue: dragnet alerts resume {name}"))
}

/// Returns a hint with the command that approves the destination, or `None` if it is already approved.
pub(super) fn approval_hint(destination: &Destination) -> Option<String> {
    let Destination { tenant, name, origin, settings, approval: None, .. } = destination else { return None };
    let origin = shell_quote(origin);
    let origin = origin.as_deref().unwrap_or("ORIGIN");
    let role = settings.role_arn.as_deref().map(|arn| format!(" --role-arn {}", one_line(arn))).unwrap_or_default();
    Some(format!("nothing is sent until an admin runs: dragnet alerts approve {name} {origin}{role} --tenant {tenant}"))
}

/// Returns the error of the last delivery attempt, if that attempt failed.
pub(super) fn failure(destination: &Destination) -> Option<String> {
    let since = destination.status.failing_since.map(|at| format!(" (failing since {})", utc(at.0)));
    Some(format!("{}{}", one_line(destination.status.error.as_ref()?), since.unwrap_or_default()))
}

/// Returns a note if the destination's alert counts do not cover all scan results yet.
pub(super) fn uncounted(destination: &Destination) -> Option<String> {
    let results = Some(destination.receipt.uncounted_results).filter(|results| *results > 0)?;
    Some(format!("not counted yet: the alerts of {}", plural(results, "scan result")))
}

#[cfg(test)]
mod tests {
    use client::alerts::DestinationSettings;
    use types::{AlertFormat, Tenant};

    use super::*;

    fn retrying() -> Destination {
        Destination {
            tenant: Tenant::default(),
            name: "soar".parse().unwrap(),
            settings: DestinationSettings::new(AlertFormat::Ocsf),
            origin: "http://[::1]:9000".to_owned(),
            header_names: vec!["x-api-key".to_owned()],
            approval: None,
            receipt: DestinationReceipt {
                due: 1_210,
                delivered: 1_200,
                pending: 7,
                held_back: 2,
                failed: 1,
                uncounted_results: 3,
            },
            status: DeliveryStatus {
                state: DeliveryState::Retrying,
                error: Some("HTTP 503\nerror: \x1b[2J".to_owned()),
                failing_since: Some(Timestamp(0)),
                next_attempt_at: None,
                last_delivered_at: None,
                oldest_pending_at: None,
                last_loss: None,
                warning: None,
                gone_at: None,
            },
        }
    }

    #[test]
    fn receipt_adds_up_and_escapes_the_error() {
        let expected = r"destination soar (ocsf to http://[::1]:9000): retrying
  approval nothing is sent until an admin runs: dragnet alerts approve soar 'http://[::1]:9000' --tenant default
  error    HTTP 503\nerror: \x1b[2J (failing since 1970-01-01 00:00:00Z)
  alerts     1,200 delivered
         +       7 pending
         +       2 held back
         +       1 failed
           ───────
         =   1,210 due; the sum adds up
  not counted yet: the alerts of 3 scan results";
        assert_eq!(receipt(&retrying(), Vec::new()), expected);
    }

    #[test]
    fn status_line_points_to_the_details() {
        assert_eq!(status_line(&retrying()), "soar is retrying, 7 pending, 1 failed: dragnet alerts show soar");
    }

    #[test]
    fn gone_receiver_is_shown_with_the_command_that_resumes() {
        let mut gone = retrying();
        (gone.status.state, gone.status.gone_at) = (DeliveryState::Paused, Some(Timestamp(1_000)));
        assert_eq!(status_line(&gone), "soar is paused (410 Gone), 7 pending, 1 failed: dragnet alerts show soar");
        let text = receipt(&gone, Vec::new());
        let lines: Vec<_> = text.lines().collect();
        assert_eq!(lines[0], "destination soar (ocsf to http://[::1]:9000): paused (410 Gone)");
        assert_eq!(
            lines[3],
            "  paused   nothing has been sent since 1970-01-01 00:00:01Z; to continue: dragnet alerts resume soar"
        );
        let object = to_json(&gone);
        assert_eq!((&object["gone_at_ms"], &object["header_names"]), (&json!(1_000), &json!(["x-api-key"])));
    }
}
