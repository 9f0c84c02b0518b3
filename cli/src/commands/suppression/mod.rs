//! `dragnet suppression`: stops alerts for known findings.

mod effect;

use std::time::Duration;

use anyhow::Result;
use clap::{ArgGroup, Subcommand};
use client::names;
use serde_json::{Value, json};
use types::{Digest, FileHash, Name, Suppression, SuppressionId, SuppressionTarget, Timestamp};

use super::Context;
use crate::{
    parse,
    render::{Align, Table, count, utc},
    report::{UsageError, notify},
};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Suppress the findings of one file's content, or of some rules in that content or in some paths
    Add(Add),
    /// List suppressions, most recently changed first
    #[command(after_help = "\
Includes expired suppressions. `dragnet rules overrides` lists the disabled rules.

Examples:
  dragnet suppression list --count
  dragnet suppression list --json | jq -r 'select(.expired) | .id'")]
    List {
        /// Also count the findings that each suppression covers in existing files. This reads all findings
        #[arg(long)]
        count: bool,
    },
    /// Remove a suppression
    #[command(alias = "delete")]
    #[command(after_help = "\
Alerts that were held back are not sent afterwards; `dragnet alerts replay` sends them.

Example:
  dragnet suppression remove 5c0e91d7a3b2f648")]
    Remove {
        /// The ID that `dragnet suppression list` shows
        id: SuppressionId,
    },
}

#[derive(Debug, clap::Args)]
#[command(
    group(ArgGroup::new("target").required(true).multiple(true)),
    after_help = "\
Requires the analyst role or a higher one. Suppressed findings are kept and counted, but do not alert. A suppression \
applies at once, to existing and future findings. Adding the same target again replaces its reason and expiry.

A path pattern must match the whole path, either in full or from the root of a corpus, and ignores ASCII case. * \
matches any characters, including /, and ? matches one. A directory covers everything below it, and a stored archive \
covers its members. For a directory or an archive inside an archive, write 'a.zip!/lib/*' or 'a.zip!/b.jar!/*'. Quote \
patterns, so that the shell does not expand them.

--sha256 with --rule covers only those rules, in every file or archive member that has the hash and matches. \
`dragnet triage set false_positive --all-copies` adds such a suppression for a finding.

Examples:
  dragnet suppression add --rule 'php_*' --path '*/vendor/*' --dry-run
  dragnet suppression add --rule 'php_*' --path '*/vendor/*' --reason 'reviewed libraries' --expires 90d
  dragnet suppression add --reason 'test file' \\
    --sha256 275a021bbfb6489e54d471899f7db9d1663fc695ec2fe2a2c4538aabf651fd0f"
)]
pub struct Add {
    /// Suppress only in the files and archive members with this SHA-256
    #[arg(long, value_name = "HASH", group = "target", value_parser = parse_sha256)]
    #[arg(conflicts_with = "path")]
    sha256: Option<Digest>,
    /// Suppress the rules whose name matches; * matches any characters, ? matches one [default: all rules]
    #[arg(long, value_name = "GLOB", group = "target")]
    rule: Option<String>,
    /// Suppress only in the paths that match [default: all paths]
    #[arg(long, value_name = "GLOB", group = "target")]
    path: Option<String>,
    /// Suppress only in this ruleset [default: all rulesets]
    #[arg(long, value_name = "NAME")]
    ruleset: Option<Name>,
    /// The reason, which is shown with each finding and recorded in the audit log
    #[arg(long, value_name = "TEXT", required_unless_present = "dry_run")]
    reason: Option<String>,
    /// End the suppression after a duration such as 30d, or at 00:00 UTC on a date such as 2030-03-01 [default: never]
    #[arg(long, value_name = "WHEN", value_parser = Expiry::parse)]
    expires: Option<Expiry>,
    /// Show the findings that would be suppressed, and change nothing
    #[arg(long)]
    dry_run: bool,
}

fn parse_sha256(text: &str) -> Result<Digest, String> {
    match text.trim().parse::<FileHash>() {
        Ok(FileHash::Sha256(digest)) => Ok(digest),
        Ok(other) => {
            Err(format!("expected a SHA-256; `dragnet file show {other}` prints that of this {}", other.kind()))
        }
        Err(_) => Err("expected 64 hex digits".to_owned()),
    }
}

/// The end of a suppression, as the user gave it.
#[derive(Clone, Copy, Debug)]
enum Expiry {
    After(Duration),
    At(Timestamp),
}

impl Expiry {
    /// Parses a duration, or a date, which stands for its start in UTC.
    fn parse(text: &str) -> Result<Self, String> {
        let Ok(midnight) = format!("{}T00:00:00Z", text.trim()).parse::<jiff::Timestamp>() else {
            let advice = |error| format!("{error}; a date such as 2030-03-01 is also accepted");
            return parse::positive_duration(text).map(Self::After).map_err(advice);
        };
        Ok(Self::At(Timestamp(u64::try_from(midnight.as_millisecond()).unwrap_or(0))))
    }

    fn time(self, now: Timestamp) -> Result<Timestamp, UsageError> {
        match self {
            Self::After(time) => {
                Ok(Timestamp(now.0.saturating_add(u64::try_from(time.as_millis()).unwrap_or(u64::MAX))))
            }
            Self::At(time) if time.0 > now.0 => Ok(time),
            Self::At(time) => Err(UsageError(format!("{} has passed; give --expires a later date", utc(time.0)))),
        }
    }
}

impl Add {
    fn target(&self) -> Result<SuppressionTarget, UsageError> {
        let pattern = |text: &Option<String>| text.as_deref().map_or("*", str::trim).to_owned();
        let (ruleset, rule, path) = (self.ruleset.clone(), pattern(&self.rule), pattern(&self.path));
        let target = match self.sha256 {
            None => SuppressionTarget::Rule { ruleset, rule, path },
            Some(sha256) if self.rule.is_some() => SuppressionTarget::Content { ruleset, rule, sha256 },
            Some(sha256) if ruleset.is_none() => SuppressionTarget::Hash(sha256),
            Some(_) => {
                return Err(UsageError("with --sha256, --ruleset needs --rule; '*' selects all rules".to_owned()));
            }
        };
        target.validate().and_then(|()| findings::check_scope(&target)).map(|()| target).map_err(UsageError)
    }
}

pub async fn run(command: Command, ctx: &mut Context) -> Result<()> {
    match command {
        Command::Add(args) => Box::pin(add(args, ctx)).await,
        Command::List { count } => Box::pin(list(count, ctx)).await,
        Command::Remove { id } => remove(id, ctx).await,
    }
}

async fn add(args: Add, ctx: &mut Context) -> Result<()> {
    let target = args.target()?;
    match names::ensure_exists(&ctx.cluster, args.ruleset.as_ref(), None).await {
        Err(client::Error::NoSuchRuleset(name)) => notify(format!("warning: there is no ruleset {name} yet")),
        checked => checked?,
    }
    let id = target.id();
    let policy = if args.dry_run { ctx.cluster.policy() } else { ctx.cluster.policy_with_only(id) }.await?;
    let whole_corpora = ctx.cluster.corpora_covered_by(&target).await?;
    for corpus in &whole_corpora {
        notify(format!(
            "warning: the pattern covers every file of corpus {corpus}, because it matches the corpus's own location"
        ));
    }
    Box::pin(effect::warn_of_places(&target, &ctx.cluster)).await?;
    if args.dry_run {
        return Box::pin(effect::preview(target, &policy, &whole_corpora, ctx)).await;
    }
    let expires_at = args.expires.map(|expiry| expiry.time(policy.now)).transpose()?;
    let reason = args.reason.unwrap_or_default();
    let saved = ctx.cluster.put_suppression(&target, &reason, expires_at).await?;
    if ctx.out.is_json() {
        return ctx.out.value(&to_json(&saved, policy.now));
    }
    let verb = if policy.matcher.policy().suppressions.contains_key(&id) { "updated" } else { "added" };
    let expiry = saved.expires_at.map_or(String::new(), |time| format!(", until {}", utc(time.0)));
    ctx.out.line(format!("{verb} suppression {id}: {target}{expiry}"))?;
    ctx.out.flush()?;
    Box::pin(effect::report(target, &ctx.cluster)).await;
    Ok(())
}

async fn list(with_counts: bool, ctx: &mut Context) -> Result<()> {
    let policy = ctx.cluster.policy().await?;
    let suppressions = policy.suppressions();
    if suppressions.is_empty() && !ctx.out.is_json() {
        return ctx.out.line("no suppressions; add one: dragnet suppression add --rule NAME --reason TEXT");
    }
    let counts = if with_counts { Some(Box::pin(effect::counts(&policy, &ctx.cluster)).await?) } else { None };
    let findings = |it: &Suppression| counts.as_ref().map(|counts| counts.get(&it.target.id()).copied().unwrap_or(0));
    if ctx.out.is_json() {
        return suppressions.into_iter().try_for_each(|suppression| {
            let mut object = to_json(suppression, policy.now);
            if let Some(findings) = findings(suppression) {
                object["findings"] = json!(findings);
            }
            ctx.out.value(&object)
        });
    }
    let mut columns = ["id", "target", "expires", "user", "changed"].map(|title| (title, Align::Left)).to_vec();
    columns.extend(with_counts.then_some(("findings", Align::Right)));
    columns.push(("reason", Align::Left));
    let mut table = Table::new(&columns);
    for suppression in suppressions {
        let Suppression { target, reason, expires_at, user, at } = suppression;
        let expired = if suppression.is_expired(policy.now) { " (expired)" } else { "" };
        let expires = expires_at.map_or_else(|| "never".to_owned(), |time| format!("{}{expired}", utc(time.0)));
        let mut cells = vec![target.id().to_string(), target.to_string(), expires, user.clone(), utc(at.0)];
        cells.extend(findings(suppression).map(count));
        cells.push(reason.clone());
        table.cells(&cells);
    }
    ctx.out.line(table)
}

async fn remove(id: SuppressionId, ctx: &mut Context) -> Result<()> {
    ctx.cluster.delete_suppression(id).await?;
    if ctx.out.is_json() {
        return ctx.out.value(&json!({ "id": id.to_string(), "removed": true }));
    }
    ctx.out.line(format!("removed suppression {id}"))
}

fn to_json(suppression: &Suppression, now: Timestamp) -> Value {
    let Suppression { target, reason, expires_at, user, at } = suppression;
    let (sha256, ruleset, rule, path) = match target {
        SuppressionTarget::Hash(sha256) => (Some(sha256), None, None, None),
        SuppressionTarget::Rule { ruleset, rule, path } => (None, ruleset.as_ref(), Some(rule), Some(path)),
        SuppressionTarget::Content { ruleset, rule, sha256 } => (Some(sha256), ruleset.as_ref(), Some(rule), None),
    };
    json!({
        "id": target.id().to_string(),
        "sha256": sha256,
        "ruleset": ruleset,
        "rule": rule,
        "path": path,
        "reason": reason,
        "expires_at_ms": expires_at.map(|time| time.0),
        "expired": suppression.is_expired(now),
        "user": user,
        "at_ms": at.0,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pasted_patterns_are_trimmed() {
        for (pasted, expected) in [(" *.php\r", "*.php"), ("my vendor/ ", "my vendor/")] {
            let (rule, path) = (Some("noisy ".to_owned()), Some(pasted.to_owned()));
            let add = Add { sha256: None, rule, path, ruleset: None, reason: None, expires: None, dry_run: true };
            let target = SuppressionTarget::Rule { ruleset: None, rule: "noisy".to_owned(), path: expected.to_owned() };
            assert_eq!(add.target().ok(), Some(target));
        }
    }

    #[test]
    fn expiry_is_a_duration_or_a_future_date() {
        let time = |text: &str| Expiry::parse(text).unwrap().time(Timestamp(5)).ok();
        assert_eq!(time("1h"), Some(Timestamp(3_600_005)));
        assert_eq!(time("1970-01-02"), Some(Timestamp(86_400_000)));
        assert_eq!(time("1970-01-01"), None);
        assert!(Expiry::parse("2030-02-30").unwrap_err().ends_with("is also accepted"));
    }

    #[test]
    fn weaker_hash_is_rejected_with_advice() {
        assert_eq!(parse_sha256(&format!(" {} ", "AB".repeat(32))), Ok(Digest::from_bytes([0xab; 32])));
        let md5 = "ab".repeat(16);
        let advice = format!("expected a SHA-256; `dragnet file show {md5}` prints that of this MD5");
        assert_eq!(parse_sha256(&md5), Err(advice));
    }
}
