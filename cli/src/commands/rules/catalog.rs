//! `dragnet rules show RULESET RULE`: describes one rule, and counts the findings of rules.

use std::time::Duration;

use anyhow::{Context as _, Result};
use authoring::catalog::{FindingCounts, RuleCost, RuleDefinition, RuleDetails, RuleFindings, Tally};
use client::{Cluster, decisions::ids_of, findings::Filter, names::ensure_exists, policy::Policy};
use findings::Presence;
use serde_json::json;
use types::Name;

use super::overrides;
use crate::{
    commands::{Context, findings::for_each_with_presence},
    render::{count, one_line, percent, plural, utc},
};

pub(super) async fn show(ruleset: &Name, rule: &str, ctx: &mut Context) -> Result<()> {
    let Context { cluster, out } = ctx;
    ensure_exists(cluster, Some(ruleset), None).await?;
    let (header, artifact) = cluster.read_artifact(ruleset, None).await?;
    let policy = cluster.policy().await?;
    let mut counts = FindingCounts::default();
    Box::pin(count_findings(ruleset, Some(rule), &policy, cluster, &mut counts)).await?;
    let tally = counts.of_name(ruleset.as_str(), rule);
    let (findings, suppressed) = (tally.findings(), tally.suppressed);
    let details = RuleDetails::new(ruleset, rule, &header, &artifact, findings)
        .with_context(|| format!("ruleset {ruleset} has no rule {rule}; `dragnet rules find` searches for rules"))?;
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

/// Adds the findings of one rule, or of all rules of a ruleset, to `counts`.
pub(super) async fn count_findings(
    ruleset: &Name,
    rule: Option<&str>,
    policy: &Policy,
    cluster: &Cluster,
    counts: &mut FindingCounts,
) -> Result<()> {
    let rule = rule.and_then(|rule| rule.parse().ok());
    let filter = Filter { ruleset: Some(ruleset.clone()), rule, gone: true, kept: true, ..Filter::default() };
    for_each_with_presence(cluster, &filter, |finding, presence, triage| {
        let (id, shared) = ids_of(finding);
        let is_suppressed = policy.matcher.verdict(finding).suppression.is_some();
        let open = u64::from(triage.in_inbox(id, shared, presence) && !is_suppressed);
        let mut tally = Tally { open, ..Tally::default() };
        if presence == Presence::Current {
            let state = triage.get(id, shared).map(|decision| decision.state).unwrap_or_default();
            tally.states[state as usize] = 1;
            tally.suppressed = u64::from(is_suppressed);
        }
        counts.add(&finding.ruleset, &finding.namespace, &finding.rule, &tally);
    })
    .await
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
