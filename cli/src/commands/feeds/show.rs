//! `dragnet feeds list` and `show`.

use anyhow::Result;
use authoring::warnings::RulesetWarnings;
use client::{
    feeds::{Feed, FeedSettings, FeedState},
    rules::Existing,
};
use serde_json::{Value, json};
use types::{FeedReport, FeedSource, Name, Timestamp};

use super::{approve_command, held::describe_review, poll::describe_blocked, public, short_revision};
use crate::{
    commands::{
        Context,
        rules::{reads, unrouted},
    },
    render::{Align, Styled, Table, Tone, count, elapsed, one_line, plural, utc},
};

pub(super) async fn list(ctx: &mut Context) -> Result<()> {
    let feeds = ctx.cluster.feeds().await?;
    if ctx.out.is_json() {
        return feeds.iter().try_for_each(|feed| ctx.out.value(&to_json(feed)));
    }
    if feeds.is_empty() {
        ctx.out.line("no feeds yet; add one: dragnet feeds add NAME --git URL")?;
        return ctx.out.line(format!("\nthese public feeds need only their name:\n{}", public::table()));
    }
    let (left, right) = (Align::Left, Align::Right);
    let columns = [("ruleset", left), ("state", left), ("version", right), ("revision", left), ("polled", left)];
    let mut table = Table::new(&[&columns[..], &[("engine", left), ("source", left)]].concat());
    for feed in &feeds {
        let applied = feed.applied.as_ref();
        table.row([
            feed.ruleset.to_string(),
            feed.status.state.to_string(),
            applied.map_or_else(|| "-".to_owned(), |applied| applied.version.to_string()),
            applied.map_or_else(|| "-".to_owned(), |applied| short_revision(&applied.revision)),
            feed.status.last_polled_at.map_or_else(|| "-".to_owned(), |at| utc(at.0)),
            feed.settings.engine.to_string(),
            one_line(&feed.source),
        ]);
    }
    ctx.out.styled(table)?;
    match feeds.iter().find(|feed| !matches!(feed.status.state, FeedState::Current | FeedState::Pending)) {
        Some(feed) => ctx.out.line(format!("for details: dragnet feeds show {}", feed.ruleset)),
        None => Ok(()),
    }
}

pub(super) async fn one(name: &Name, ctx: &mut Context) -> Result<()> {
    let feed = ctx.cluster.feed(name).await?;
    let warnings = unrouted::check_ruleset(&ctx.cluster, name).await;
    if ctx.out.is_json() {
        let mut object = to_json(&feed);
        object["warnings"] = json!(warnings);
        return ctx.out.value(&object);
    }
    for (label, value) in status_rows(&feed).into_iter().chain(settings_rows(&feed)) {
        let Some(value) = value else { continue };
        let tone = if label == "state" { Tone::of_state(&value) } else { None };
        ctx.out.styled(Styled::from(format!("{label:<12} ")).then(Styled::new(one_line(&value), tone)))?;
    }
    let approval = feed.approval.is_none().then(|| format!("to approve it: {}", approve_command(name, &feed.source)));
    let failure = feed.status.error.as_ref().map(|error| format!("the last poll failed: {}", one_line(error)));
    let review = feed.blocked.as_ref().and_then(|it| it.review.as_ref()).and_then(describe_review);
    let warnings = warnings.unwrap_or_default();
    let conventions = describe_conventions(&feed, &warnings);
    let unrouted = warnings.unrouted.as_ref().map(|warning| unrouted::describe(name, warning));
    let estimates = if feed.applied.is_some() { reads::brief(&ctx.cluster, name).await } else { None };
    let estimates = estimates.map(|it| reads::lines(name, &it).join("\n")).filter(|text| !text.is_empty());
    let skipped = report(&feed).and_then(describe_skipped);
    [approval, failure, skipped, conventions, unrouted, review, describe_blocked(&feed, true), estimates]
        .into_iter()
        .flatten()
        .try_for_each(|note| ctx.out.line(format!("\n{note}")))
}

/// Returns the warning about rules that need other conventions, with its remedy.
pub(super) fn describe_conventions(feed: &Feed, warnings: &RulesetWarnings) -> Option<String> {
    // The current version may lack a setting that the feed's next update has.
    if feed.settings.conventions.is_some_and(|conventions| !conventions.is_default()) {
        return None;
    }
    Some(format!("{}; add the feed again with --conventions thor", one_line(warnings.conventions.as_ref()?)))
}

pub(super) fn report(feed: &Feed) -> Option<&FeedReport> {
    feed.applied.as_ref()?.report.as_ref()
}

/// Describes what a revision had, as in `1,200 hashes from 1 file`.
pub(super) fn describe_read(&FeedReport { files, hashes, rules, .. }: &FeedReport) -> String {
    let hashes =
        (hashes > 0).then(|| format!("{} {}", count(hashes.into()), if hashes == 1 { "hash" } else { "hashes" }));
    let rules = (rules > 0).then(|| plural(rules.into(), "rule"));
    let parts: Vec<_> = hashes.into_iter().chain(rules).collect();
    format!("{} from {}", parts.join(" and "), plural(files.into(), "file"))
}

/// Lists what was skipped in a revision, one message per line. Returns `None` if nothing was.
pub(super) fn describe_skipped(FeedReport { skipped, skipped_omitted, .. }: &FeedReport) -> Option<String> {
    let more = (*skipped_omitted > 0).then(|| format!("and {} more", count((*skipped_omitted).into())));
    let lines: Vec<_> = skipped.iter().map(|message| one_line(message)).chain(more).collect();
    (!lines.is_empty()).then(|| format!("parts of the source are skipped:\n  {}", lines.join("\n  ")))
}

fn status_rows(feed: &Feed) -> [(&'static str, Option<String>); 8] {
    let Feed { tenant, ruleset, source, approval, applied, status, .. } = feed;
    let time = |at: Option<Timestamp>| at.map(|at| utc(at.0));
    let applied = applied.as_ref().map(|it| format!("{}, as version {}, at {}", it.revision, it.version, utc(it.at.0)));
    [
        ("ruleset", Some(format!("{tenant}/{ruleset}"))),
        ("source", Some(source.clone())),
        ("state", Some(status.state.to_string())),
        ("approved", approval.as_ref().map(|approval| format!("by {} at {}", approval.user, utc(approval.at.0)))),
        ("applied", applied),
        ("read", report(feed).map(describe_read)),
        ("last poll", time(status.last_polled_at)),
        ("next poll", if status.is_polling { Some("running".to_owned()) } else { time(status.next_poll_at) }),
    ]
}

fn settings_rows(feed: &Feed) -> [(&'static str, Option<String>); 17] {
    let FeedSettings {
        source: _,
        ca_pem,
        interval,
        corpora,
        known_good,
        max_loss_percent,
        skip_invalid,
        definitions,
        engine,
        read_budget,
        selective_first,
        hold_losses,
        hash_lists,
        conventions,
        existing,
    } = &feed.settings;
    let corpora: Vec<_> = corpora.iter().map(Name::as_str).collect();
    [
        ("engine", Some(engine.to_string())),
        ("conventions", conventions.filter(|it| !it.is_default()).map(|it| it.to_string())),
        ("severity", feed.default_severity.map(|level| format!("{level}, for rules that state none"))),
        ("hash lists", (*hash_lists == Some(true)).then(|| "loaded beside the rules".to_owned())),
        ("interval", interval.map(elapsed)),
        ("hunts in", Some(if corpora.is_empty() { "all corpora".to_owned() } else { corpora.join(", ") })),
        ("max loss", max_loss_percent.map(|percent| format!("{percent}% of the rules"))),
        ("holds", (*hold_losses == Some(true)).then(|| "updates that lose findings or samples".to_owned())),
        ("alerts", (*existing == Some(Existing::Quiet)).then(|| "none for existing files".to_owned())),
        ("read budget", read_budget.clone().and_then(protocol::non_empty)),
        ("runs first", (*selective_first == Some(true)).then(|| "selective rules".to_owned())),
        ("known good", known_good.as_ref().map(Name::to_string)),
        ("skips", skip_invalid.then(|| "rules that do not compile".to_owned())),
        ("variables", (!definitions.is_empty()).then(|| definitions.join(", "))),
        ("credentials", feed.has_credentials.then(|| "stored".to_owned())),
        ("token header", feed.token_header.clone()),
        ("CA", ca_pem.as_ref().map(|_| "custom".to_owned())),
    ]
}

pub(super) fn to_json(feed: &Feed) -> Value {
    let Feed {
        tenant,
        ruleset,
        settings,
        source,
        has_credentials,
        token_header,
        default_severity,
        approval,
        applied,
        blocked,
        status,
    } = feed;
    let ms = |at: Option<Timestamp>| at.map(|at| at.0);
    let git = match &settings.source {
        FeedSource::Git { reference, path, .. } => json!({ "ref": reference, "path": path }),
        FeedSource::Url { .. } => Value::Null,
    };
    let applied = applied
        .as_ref()
        .map(|it| json!({ "revision": it.revision, "version": it.version, "at_ms": it.at.0, "report": it.report }));
    let blocked = blocked.as_ref().map(|it| {
        json!({
            "revision": it.revision, "held": it.is_held, "reason": it.reason, "at_ms": it.at.0, "review": it.review
        })
    });
    json!({
        "tenant": tenant.to_string(),
        "ruleset": ruleset,
        "source": source,
        "url": settings.source.url(),
        "git": git,
        "state": status.state,
        "approval": approval.as_ref().map(|it| json!({ "user": it.user, "at_ms": it.at.0 })),
        "applied": applied,
        "blocked": blocked,
        "error": status.error,
        "last_polled_at_ms": ms(status.last_polled_at),
        "last_success_at_ms": ms(status.last_success_at),
        "next_poll_at_ms": ms(status.next_poll_at),
        "interval_ms": settings.interval.and_then(|interval| u64::try_from(interval.as_millis()).ok()),
        "corpora": settings.corpora,
        "known_good": settings.known_good,
        "max_loss_percent": settings.max_loss_percent,
        "skip_invalid": settings.skip_invalid,
        "definitions": settings.definitions,
        "has_credentials": has_credentials,
        "token_header": token_header,
        "has_ca": settings.ca_pem.is_some(),
        "engine": settings.engine,
        "read_budget": settings.read_budget.clone().and_then(protocol::non_empty),
        "selective_first": settings.selective_first.unwrap_or_default(),
        "hold_losses": settings.hold_losses.unwrap_or_default(),
        "hash_lists": settings.hash_lists.unwrap_or_default(),
        "conventions": settings.conventions.unwrap_or_default(),
        "existing": settings.existing.unwrap_or_default(),
        "default_severity": default_severity,
    })
}
