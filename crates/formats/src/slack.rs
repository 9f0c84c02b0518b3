//! Renders events as a Block Kit message for a Slack incoming webhook.
//!
//! Untrusted text appears only in `plain_text` objects, so it cannot inject formatting, links or mentions.

use findings::Finding;
use serde_json::{Value, json};
use types::lifecycle::Transition;

use crate::{
    RetrohuntSummary, TriageChange, data,
    event::{Body, Event},
    text::{plural, printable, rfc3339, shorten},
};

/// Maximum number of alerts per message. Each takes 2 of the 50 blocks that Slack allows.
pub(crate) const MAX_ALERTS: usize = 10;
/// Maximum length of a section after escaping. Slack allows 3,000.
const MAX_SECTION_BYTES: usize = 2_000;
const MAX_LINE_CHARS: usize = 200;
const MAX_MATCHES: usize = 3;
/// Maximum length of an author in a summary, so that all of its rules fit into one section.
const MAX_SUMMARY_AUTHOR_CHARS: usize = 80;

pub(crate) fn message(events: &[Event<'_>]) -> Value {
    let blocks: Vec<_> = events.iter().flat_map(|event| [section(event), context(event)]).collect();
    json!({
        "text": escape(&notification(events), MAX_SECTION_BYTES),
        "mrkdwn": false,
        "unfurl_links": false,
        "unfurl_media": false,
        "blocks": blocks,
    })
}

/// Returns the text that Slack shows in notifications. File paths are omitted, because Slack would turn a URL-like path
/// into a link.
fn notification(events: &[Event<'_>]) -> String {
    let [event] = events else { return format!("{} from Dragnet", plural(events.len() as u64, "alert")) };
    match event.body {
        Body::Finding(finding) if event.change.is_some() => {
            let (rule, corpus) = (printable(&finding.rule), &finding.corpus);
            match event.change.and_then(TriageChange::transition) {
                Some(transition) => format!("A finding of rule {rule} in {corpus} {transition}"),
                None => format!("Triage changed for rule {rule} in {corpus}"),
            }
        }
        Body::Finding(finding) => format!("Rule {} matched a file in {}", printable(&finding.rule), finding.corpus),
        Body::Unscanned(file) => format!("A file in {} was not scanned", file.corpus),
        Body::UnknownFinding(_)
        | Body::Verdict(_)
        | Body::CapNotice(_)
        | Body::RetrohuntSummary(_)
        | Body::Test { .. } => event.title(),
    }
}

fn section(event: &Event<'_>) -> Value {
    let details = match event.body {
        Body::Finding(finding) => {
            let lines = event.change.map_or_else(|| finding_lines(event, finding), change_lines);
            author_line(finding.author().as_deref()).into_iter().chain(lines).collect()
        }
        Body::UnknownFinding(_) => event.change.map(change_lines).unwrap_or_default(),
        Body::Unscanned(file) => vec![format!("Ruleset {} v{}, corpus {}", file.ruleset, file.version, file.corpus)],
        Body::CapNotice(notice) => {
            let hour = format!("Ruleset {}, in the hour from {}", notice.ruleset, rfc3339(notice.since));
            author_line(notice.author.as_deref()).into_iter().chain([hour]).collect()
        }
        Body::RetrohuntSummary(hunt) => summary_lines(hunt),
        Body::Verdict(_) => Vec::new(),
        Body::Test { .. } => vec!["Dragnet can reach this channel.".to_owned()],
    };
    let details = details.iter().map(|line| shorten(&printable(line), MAX_LINE_CHARS).into_owned());
    let host = event.host().map(|host| shorten(&format!("Host: {}", printable(host)), MAX_LINE_CHARS).into_owned());
    let lines: Vec<_> = [event.title()].into_iter().chain(host).chain(details).collect();
    json!({"type": "section", "text": plain_text(&lines.join("\n"))})
}

fn author_line(author: Option<&str>) -> Option<String> {
    author.map(|author| format!("Rule author: {author}"))
}

fn finding_lines(event: &Event<'_>, finding: &Finding) -> Vec<String> {
    let sha256 = finding.member.as_ref().map_or(finding.sha256, |member| member.sha256);
    let mut lines = vec![
        format!("Ruleset {} v{}, corpus {}", finding.ruleset, finding.version, finding.corpus),
        format!("SHA-256: {sha256}"),
    ];
    lines.extend(event.meta("description").map(|description| format!("Description: {description}")));
    if event.include_matches {
        let matches = finding.matches.iter().take(MAX_MATCHES);
        lines.extend(
            matches.map(|found| format!("{} at {:#x}: {}", found.pattern, found.offset, data::matched_text(found))),
        );
    }
    lines
}

fn change_lines(change: &TriageChange) -> Vec<String> {
    if let Some(transition) = change.transition() {
        let others =
            (change.others > 0).then(|| format!("{} {transition} too", plural(change.others, "other finding")));
        return [change.note.clone()].into_iter().chain(others).collect();
    }
    let mut lines = vec![format!("Changed by {}", change.user)];
    lines.extend((!change.assignee.is_empty()).then(|| format!("Assignee: {}", change.assignee)));
    lines.extend((!change.note.is_empty()).then(|| format!("Note: {}", change.note)));
    if change.others > 0 {
        lines.push(format!("The same request changed {}", plural(change.others, "other finding")));
    }
    lines
}

fn summary_lines(hunt: &RetrohuntSummary) -> Vec<String> {
    let rules = data::top_rules(hunt);
    let others = rules.iter().fold(hunt.findings, |others, (_, findings)| others.saturating_sub(*findings));
    let mut lines = Vec::new();
    for (rule, findings) in &rules {
        lines.push(match hunt.authors.get(rule) {
            Some(author) => format!("{rule}: {findings} (by {})", shorten(author, MAX_SUMMARY_AUTHOR_CHARS)),
            None => format!("{rule}: {findings}"),
        });
    }
    lines.extend((others > 0 && !rules.is_empty()).then(|| format!("Other rules: {others}")));
    lines.extend((hunt.unscanned > 0).then(|| format!("{} could not be scanned", plural(hunt.unscanned, "file"))));
    lines
}

/// Returns the Slack context block under an alert. The block shows the severity, whether the alert is live or
/// retroactive, whether it continues or reopens an item, the tenant, the ID and a link.
fn context(event: &Event<'_>) -> Value {
    let severity = event.severity.filter(|_| matches!(event.body, Body::Finding(_)));
    let transition = event.lifecycle.map(|lifecycle| lifecycle.transition);
    let transition = transition.filter(|transition| *transition != Transition::Opened && event.change.is_none());
    let facts: Vec<_> = (severity.map(|severity| format!("severity {severity}")).into_iter())
        .chain(event.discovery.map(|discovery| discovery.as_str().to_owned()))
        .chain(transition.map(|transition| transition.as_str().to_owned()))
        .chain([format!("tenant {}", event.tenant), format!("ID {}", event.id)])
        .chain(event.change.map(|change| format!("finding {}", change.finding_id)))
        .collect();
    let link = event.url.as_ref().map(|url| {
        json!({"type": "mrkdwn", "verbatim": true, "text": format!("<{}|Open in Dragnet>", escape(url, usize::MAX))})
    });
    let elements: Vec<_> = [plain_text(&facts.join(" · "))].into_iter().chain(link).collect();
    json!({"type": "context", "elements": elements})
}

fn plain_text(text: &str) -> Value {
    json!({"type": "plain_text", "emoji": false, "text": escape(text, MAX_SECTION_BYTES)})
}

/// Escapes Slack's 3 control characters. Text that exceeds `max_bytes` is cut between characters and ends with `…`.
fn escape(text: &str, max_bytes: usize) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        if escaped.len() >= max_bytes {
            escaped.push('…');
            break;
        }
        match c {
            '&' => escaped.push_str("&amp;"),
            '<' => escaped.push_str("&lt;"),
            '>' => escaped.push_str("&gt;"),
            c => escaped.push(c),
        }
    }
    escaped
}
