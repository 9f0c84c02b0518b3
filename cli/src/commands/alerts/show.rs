//! `dragnet alerts list` and `dragnet alerts show`.

use std::fmt::Display;

use anyhow::Result;
use client::alerts::{Destination, DestinationReceipt, DestinationSettings};
use types::{AlertFilter, Name};

use super::view::{self, NO_DESTINATIONS};
use crate::{
    commands::{Context, rules::unrouted},
    render::{Align, Styled, Table, count, one_line, plural, utc},
};

pub(super) async fn list(ctx: &mut Context) -> Result<()> {
    let destinations = ctx.cluster.destinations().await?;
    if ctx.out.is_json() {
        return destinations.iter().try_for_each(|destination| ctx.out.value(&view::to_json(destination)));
    }
    if destinations.is_empty() {
        return ctx.out.line(NO_DESTINATIONS);
    }
    let text = ["name", "format", "origin", "state"].map(|title| (title, Align::Left));
    let numbers = ["due", "delivered", "pending", "held back", "failed"].map(|title| (title, Align::Right));
    let mut table = Table::new(&[&text[..], &numbers[..]].concat());
    for Destination { name, settings, origin, receipt, status, .. } in &destinations {
        let DestinationReceipt { due, delivered, pending, held_back, failed, uncounted_results: _ } = *receipt;
        let text = [name.to_string(), settings.format.to_string(), origin.clone(), view::state_text(status)];
        table.cells(&[&text[..], &[due, delivered, pending, held_back, failed].map(count)[..]].concat());
    }
    ctx.out.styled(table)?;
    for destination in &destinations {
        let notes = [
            view::approval_hint(destination),
            view::failure(destination),
            destination.status.warning.as_deref().map(one_line),
            view::resume_hint(destination),
            view::uncounted(destination),
            view::filter_problem(destination),
        ];
        notes.iter().flatten().try_for_each(|note| ctx.out.line(format!("{}: {note}", destination.name)))?;
    }
    Ok(())
}

pub(super) async fn show(name: &Name, ctx: &mut Context) -> Result<()> {
    let destination = ctx.cluster.destination(name).await?;
    let warnings = unrouted::check_destination(&ctx.cluster, name).await;
    if ctx.out.is_json() {
        let mut object = view::to_json(&destination);
        object["warnings"] = serde_json::json!(warnings);
        return ctx.out.value(&object);
    }
    let mut details = details(&destination);
    details.extend(warnings.iter().flat_map(unrouted::describe_destination).map(|line| ("warning", line)));
    ctx.out.styled(Styled::with_state_in_heading(view::receipt(&destination, details)))
}

/// Returns a destination's settings as pairs of label and value, for display.
fn details(destination: &Destination) -> Vec<(&'static str, String)> {
    let DestinationSettings { filter, unscanned, include_matches, max_per_rule_per_hour, batch_size, .. } =
        &destination.settings;
    let mut details = Vec::new();
    if let Some(approval) = &destination.approval {
        details.push(("approval", format!("by {} at {}", one_line(&approval.user), utc(approval.at.0))));
    }
    details.extend(destination.settings.role_arn.as_deref().map(|arn| ("role", one_line(arn))));
    let also = if *unscanned { "; also files that could not be scanned" } else { "" };
    details.push(("filter", format!("{}{also}", filter_text(filter))));
    if destination.settings.triage {
        details.push(("triage", "changes of state, note and assignee are sent".to_owned()));
    }
    if destination.settings.format == types::AlertFormat::S3Tags {
        details.push(("verdicts", "written as the tag dragnet-verdict".to_owned()));
    } else {
        details.extend(destination.settings.verdicts.then(|| ("verdicts", "sent as events".to_owned())));
        let matches = if *include_matches { "with" } else { "without" };
        let batch = plural(batch_size.unwrap_or(1).into(), "alert");
        details.push(("requests", format!("at most {batch} each, {matches} matched bytes")));
    }
    if let Some(cap) = max_per_rule_per_hour.filter(|cap| *cap > 0) {
        details.push(("cap", format!("{} per rule per hour", plural(cap.into(), "alert"))));
    }
    if !destination.header_names.is_empty() {
        details.push(("headers", one_line(&destination.header_names.join(", "))));
    }
    if let Some(pem) = &destination.settings.ca_pem {
        details.push(("CA", plural(pem.matches("BEGIN CERTIFICATE").count() as u64, "custom certificate")));
    }
    details.extend(destination.settings.web_url.as_deref().map(|url| ("links", one_line(url))));
    details
}

fn filter_text(filter: &AlertFilter) -> String {
    fn any_of(label: &str, values: impl IntoIterator<Item = impl Display>) -> Option<String> {
        let values: Vec<_> = values.into_iter().map(|value| one_line(&value.to_string())).collect();
        (!values.is_empty()).then(|| format!("{label} {}", values.join(" or ")))
    }
    let conditions = [
        any_of("ruleset", &filter.rulesets),
        any_of("corpus", &filter.corpora),
        any_of("rule", &filter.rules),
        any_of("tag", &filter.tags),
        any_of("severity at least", filter.min_severity),
    ];
    let conditions: Vec<_> = conditions.into_iter().flatten().collect();
    if conditions.is_empty() { "all findings".to_owned() } else { conditions.join("; ") }
}
