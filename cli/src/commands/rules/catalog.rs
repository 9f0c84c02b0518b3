//! `dragnet rules find` and `rules show RULESET RULE`: finds rules by name, and describes one.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Context as _, Result};
use authoring::catalog::{self, RuleCost, RuleDefinition, RuleDetails, RuleFindings, RuleName};
use client::{
    Cluster,
    decisions::ids_of,
    findings::Filter,
    names::{ensure_exists, key_name},
    policy::Policy,
};
use findings::Presence;
use protocol::v1;
use serde_json::json;
use types::Name;

use super::overrides;
use crate::{
    commands::{Context, findings::for_each_with_presence},
    render::{Align, Table, count, one_line, percent, plural, utc},
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Lists exact matches first, then names that start with the text. To search the contents of files, use `dragnet search`.

Examples:
  dragnet rules find mimikatz
  dragnet rules find webshell --ruleset public --json | jq -r .name")]
pub struct Find {
    /// A part of the rule's name, in any case
    text: String,
    /// Search only this ruleset [default: all rulesets that are not retired]
    #[arg(long, value_name = "NAME")]
    ruleset: Option<Name>,
}

pub(super) async fn find(args: Find, ctx: &mut Context) -> Result<()> {
    let mut names: Vec<RuleName> = Vec::new();
    for ruleset in rulesets_to_search(args.ruleset, &ctx.cluster).await? {
        let (_, artifact) = ctx.cluster.read_artifact(&ruleset, None).await?;
        names.extend(catalog::names(&ruleset, &artifact));
    }
    let found = catalog::search(&names, &args.text);
    if ctx.out.is_json() {
        return found.into_iter().try_for_each(|rule| ctx.out.object(rule));
    }
    if found.is_empty() {
        return ctx.out.line(format!("no name contains {:?} among {}", args.text, plural(names.len() as u64, "rule")));
    }
    let mut table = Table::new(&["ruleset", "rule", "defined in"].map(|title| (title, Align::Left)));
    for rule in found {
        let private = if rule.private { " (private)" } else { "" };
        table.row([
            rule.ruleset.to_string(),
            format!("{}{private}", rule.name),
            format!("{}:{}", rule.file, rule.line),
        ]);
        table.print_full_page(&mut ctx.out)?;
    }
    table.print_pending(&mut ctx.out)
}

async fn rulesets_to_search(only: Option<Name>, cluster: &Cluster) -> Result<Vec<Name>> {
    if let Some(name) = only {
        ensure_exists(cluster, Some(&name), None).await?;
        return Ok(vec![name]);
    }
    let rulesets = cluster.rulesets().await?;
    let current = rulesets.iter().filter(|ruleset| ruleset.state() != v1::RulesetState::Retired);
    Ok(current.map(|ruleset| key_name(ruleset.key.as_ref()).parse::<Name>()).collect::<Result<_, _>>()?)
}

pub(super) async fn show(ruleset: &Name, rule: &str, ctx: &mut Context) -> Result<()> {
    let Context { cluster, out } = ctx;
    ensure_exists(cluster, Some(ruleset), None).await?;
    let (header, artifact) = cluster.read_artifact(ruleset, None).await?;
    let policy = cluster.policy().await?;
    let (findings, suppressed) = Box::pin(count_findings(ruleset, rule, &policy, cluster)).await?;
    let details = RuleDetails::new(ruleset, rule, &header, &artifact, findings)
        .with_context(|| format!("ruleset {ruleset} has no rule {rule}; `dragnet rules find` searches by name"))?;
    let stored = policy.overrides().get(ruleset).into_iter().flatten().filter(|(key, _)| key.rule == rule);
    if out.is_json() {
        let mut object = json!(details);
        object["findings"]["suppressed"] = json!(suppressed);
        object["overrides"] = stored.map(|(key, it)| overrides::to_json(ruleset, key, it)).collect();
        return out.value(&object);
    }
    out.line(format!("rule      {ruleset}/{rule}, version {}", details.version))?;
    out.line(format!("findings  {}", describe_findings(&findings, suppressed)))?;
    out.line(format!("open      {}", count(findings.open)))?;
    for (key, it) in stored {
        let (effect, at) = (overrides::describe(it), utc(it.at.0));
        out.line(one_line(&format!("override  {key}: {effect} ({}, {at}): {}", it.by, it.spec.reason)))?;
    }
    if details.definitions.is_empty() {
        out.line("\nthe current version no longer has this rule")?;
    }
    details.definitions.iter().try_for_each(|definition| out.line(describe_definition(definition)))
}

/// Counts a rule's findings. Also returns the number of suppressed ones in existing files.
async fn count_findings(ruleset: &Name, rule: &str, policy: &Policy, cluster: &Cluster) -> Result<(RuleFindings, u64)> {
    let filter =
        Filter { ruleset: Some(ruleset.clone()), rule: rule.parse().ok(), gone: true, kept: true, ..Filter::default() };
    let (mut by_state, mut suppressed, mut open) = (BTreeMap::new(), 0, 0);
    for_each_with_presence(cluster, &filter, |finding, presence, triage| {
        let (id, shared) = ids_of(finding);
        let is_suppressed = policy.matcher.verdict(finding).suppression.is_some();
        open += u64::from(triage.in_inbox(id, shared, presence) && !is_suppressed);
        if presence == Presence::Current {
            let state = triage.get(id, shared).map(|decision| decision.state).unwrap_or_default();
            *by_state.entry(state).or_insert(0_u64) += 1;
            suppressed += u64::from(is_suppressed);
        }
    })
    .await?;
    Ok((RuleFindings { open, ..RuleFindings::new(|state| by_state.get(&state).copied().unwrap_or(0)) }, suppressed))
}

fn describe_findings(findings: &RuleFindings, suppressed: u64) -> String {
    let RuleFindings { total, new, in_progress, resolved, false_positive, .. } = *findings;
    let closed = resolved + false_positive;
    let share =
        if closed > 0 { format!(" ({} of the closed)", percent(false_positive, closed)) } else { String::new() };
    let false_positives = plural(false_positive, "false positive");
    let [total, new, in_progress, resolved, suppressed] = [total, new, in_progress, resolved, suppressed].map(count);
    format!(
        "{total}: {new} new, {in_progress} in progress, {resolved} resolved, {false_positives}{share}; \
         {suppressed} suppressed"
    )
}

/// Formats a rule's source after two comments with its place and its cost.
fn describe_definition(RuleDefinition { file, line, source, cost, .. }: &RuleDefinition) -> String {
    let cost = cost.map_or_else(|| "not measured yet".to_owned(), describe_cost);
    format!("\n// {}:{line}\n// cost: {cost}\n{}", one_line(file), source.replace("\r\n", "\n"))
}

fn describe_cost(RuleCost { files, ran, time_ns, share }: RuleCost) -> String {
    let (time, share) = (Duration::from_nanos(time_ns), share * 100.0);
    format!("ran on {} of {} in {time:.1?}, {share:.1}% of the ruleset's time", count(ran), plural(files, "file"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn share_of_false_positives_counts_only_closed_findings() {
        let findings = RuleFindings::new(|state| [5, 0, 3, 1][state as usize]);
        let expected = "9: 5 new, 0 in progress, 3 resolved, 1 false positive (25% of the closed); 2 suppressed";
        assert_eq!(describe_findings(&findings, 2), expected);
    }

    #[test]
    fn source_follows_its_place_and_cost() {
        let definition = RuleDefinition {
            file: "a.yar".to_owned(),
            namespace: "a".to_owned(),
            line: 3,
            private: false,
            source: "rule a {\r\n}".to_owned(),
            cost: Some(RuleCost { files: 1_000, ran: 4, time_ns: 2_500_000, share: 0.25 }),
        };
        let expected =
            "\n// a.yar:3\n// cost: ran on 4 of 1,000 files in 2.5ms, 25.0% of the ruleset's time\nrule a {\n}";
        assert_eq!(describe_definition(&definition), expected);
    }
}
