//! `dragnet rules find`: searches, filters and sorts the rules of all rulesets.

use std::{sync::Arc, time::Duration};

use anyhow::{Result, bail};
use authoring::catalog::{
    FindingCounts, IndexedRuleset, LastChange, ListedRule, Listing, MatchedField, RuleMatch, RuleQuery, RuleSort,
    RulesetActivity, SortOrder,
};
use clap::{
    ValueEnum,
    builder::{PossibleValuesParser, TypedValueParser},
};
use client::{Cluster, ErrorKind, names::key_name, policy::Policy, text::error_chain};
use protocol::v1;
use rules::SearchQuery;
use types::{Name, Severity};

use super::catalog::count_findings;
use crate::{
    commands::Context,
    parse,
    render::{Align, Out, Table, count, one_line, percent, plural, utc},
    report::notify,
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A rule must contain every word, in its name, tags, metadata values or strings. Case is ignored, and -, _ and a space \
are equal. Text in double quotes is one word, and so is a sequence of hex bytes. Exact names are listed first. To \
search the contents of files, use `dragnet search`.

Examples:
  dragnet rules find CVE-2021-44228
  dragnet rules find 'C:\\Users\\Public' loader
  dragnet rules find '4D 5A 90 00' --min-severity high
  dragnet rules find --sort false-positives --limit 20
  dragnet rules find webshell --ruleset public --brief --json | jq -r .name")]
pub struct Find {
    /// Words to search for [default: list all rules]
    text: Vec<String>,
    /// Search only the rules' names
    #[arg(long)]
    names_only: bool,
    /// Search only this ruleset [default: all rulesets that are not retired]
    #[arg(long, value_name = "NAME")]
    ruleset: Option<Name>,
    /// Also search retired rulesets
    #[arg(long)]
    retired: bool,
    /// List only the rules with this effective level. May be repeated
    #[arg(long = "severity", value_name = "LEVEL", value_parser = level_or_none(), ignore_case = true)]
    severities: Vec<Level>,
    /// List only the rules with at least this effective level
    #[arg(long, value_name = "LEVEL", value_parser = parse::severity(), ignore_case = true)]
    min_severity: Option<Severity>,
    /// List only disabled rules
    #[arg(long)]
    disabled: bool,
    /// List only the rules that are not disabled
    #[arg(long, conflicts_with = "disabled")]
    enabled: bool,
    /// The column to sort by
    #[arg(long, value_enum, default_value_t = Sort::Relevance)]
    sort: Sort,
    /// The direction [default: asc for names, and otherwise desc]
    #[arg(long, value_enum)]
    order: Option<Order>,
    /// List at most this many rules [default: all]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    limit: Option<u32>,
    /// Skip this many rules, to get a later page
    #[arg(long, value_name = "N", default_value_t = 0)]
    offset: u32,
    /// Save time by reading neither findings nor earlier versions, unless the rules are sorted by them
    #[arg(long)]
    brief: bool,
}

/// A severity level, or none.
#[derive(Clone, Copy, Debug)]
struct Level(Option<Severity>);

fn level_or_none() -> impl TypedValueParser<Value = Level> {
    let names = Severity::ALL.map(Severity::as_str).into_iter().chain(["none"]);
    PossibleValuesParser::new(names).map(|name: String| Level(name.to_ascii_lowercase().parse().ok()))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Sort {
    Relevance,
    Name,
    Severity,
    Findings,
    FalsePositives,
    Cost,
    Changed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Order {
    Asc,
    Desc,
}

impl Find {
    fn query(&self) -> RuleQuery {
        let text = self.text.join(" ");
        RuleQuery {
            text: if self.names_only { SearchQuery::for_names(&text) } else { SearchQuery::new(&text) },
            severities: self.severities.iter().map(|level| level.0).collect(),
            min_severity: self.min_severity,
            disabled: (self.disabled || self.enabled).then_some(self.disabled),
            sort: match self.sort {
                Sort::Relevance => RuleSort::Relevance,
                Sort::Name => RuleSort::Name,
                Sort::Severity => RuleSort::Severity,
                Sort::Findings => RuleSort::Findings,
                Sort::FalsePositives => RuleSort::FalsePositives,
                Sort::Cost => RuleSort::Cost,
                Sort::Changed => RuleSort::Changed,
            },
            order: self.order.map(|order| match order {
                Order::Asc => SortOrder::Asc,
                Order::Desc => SortOrder::Desc,
            }),
        }
    }

    fn sorts_by_findings(&self) -> bool {
        matches!(self.sort, Sort::Findings | Sort::FalsePositives)
    }
}

pub(super) async fn find(args: Find, ctx: &mut Context) -> Result<()> {
    let Context { cluster, out } = ctx;
    let query = args.query();
    let Searched { mut rulesets, rule_count, failed } = Box::pin(search(&args, &query, cluster)).await?;
    if !args.brief || args.sort == Sort::Changed {
        for ruleset in &mut rulesets {
            read_history(ruleset, cluster).await;
        }
    }
    let policy = cluster.policy().await?;
    let counts = Box::pin(read_findings(&args, &rulesets, &policy, cluster)).await?;
    let listing = Listing { rulesets: &rulesets, query: &query, matcher: &policy.matcher, findings: counts.as_ref() };
    let offset = args.offset as usize;
    let (first, total) = listing.select(args.limit.map_or(usize::MAX, |limit| offset + limit as usize));
    let mut rows = first.iter().skip(offset).map(|id| listing.row(*id));
    if out.is_json() {
        rows.try_for_each(|row| out.object(&row))?;
    } else if total == 0 {
        out.line(format!("no rule matches, among {}", plural(rule_count as u64, "rule")))?;
    } else if total <= offset {
        out.line(format!("--offset skips all {} that match", plural(total as u64, "rule")))?;
    } else {
        print_table(rows, out)?;
    }
    if first.len() < total {
        let (left, next) = (plural((total - first.len()) as u64, "more rule"), first.len());
        notify(format!("note: {left}; add --offset {next} for the next page"));
    }
    if failed > 0 {
        bail!("the list is incomplete: {} could not be searched", plural(failed, "ruleset"));
    }
    Ok(())
}

struct Searched {
    /// The rulesets in which a rule contains the words.
    rulesets: Vec<IndexedRuleset>,
    /// Number of rules in all rulesets that were read.
    rule_count: usize,
    /// Number of rulesets that could not be read.
    failed: u64,
}

async fn search(args: &Find, query: &RuleQuery, cluster: &Cluster) -> Result<Searched> {
    let mut listed = cluster.rulesets().await?;
    match &args.ruleset {
        Some(name) => {
            listed.retain(|ruleset| key_name(ruleset.key.as_ref()) == name.as_str());
            if listed.is_empty() {
                return Err(client::Error::NoSuchRuleset(name.clone()).into());
            }
        }
        None => listed.retain(|ruleset| args.retired || ruleset.state() != v1::RulesetState::Retired),
    }
    let mut searched = Searched { rulesets: Vec::new(), rule_count: 0, failed: 0 };
    for ruleset in &listed {
        let name: Name = key_name(ruleset.key.as_ref()).parse()?;
        let number = ruleset.versions.last().and_then(|current| current.version.as_ref()).map(|version| version.number);
        match cluster.read_artifact(&name, number).await {
            Ok(version) => {
                let indexed = IndexedRuleset::new(&name, ruleset, &version, None);
                searched.rule_count += indexed.index.rule_count();
                if indexed.index.has_match(&query.text) {
                    searched.rulesets.push(indexed);
                }
            }
            Err(error) if error.kind() == ErrorKind::PermissionDenied => return Err(error.into()),
            Err(error) => {
                notify(one_line(&format!("warning: ruleset {name} was not searched: {}", error_chain(&error))));
                searched.failed += 1;
            }
        }
    }
    Ok(searched)
}

async fn read_history(ruleset: &mut IndexedRuleset, cluster: &Cluster) {
    let (name, history) = (ruleset.index.ruleset(), Arc::make_mut(&mut ruleset.history));
    while let Some(number) = history.next_version() {
        match cluster.read_artifact(name, Some(number)).await {
            Ok((_, artifact)) => history.compare(&artifact),
            Err(error) => {
                notify(one_line(&format!("note: rules of {name} may be older than shown: {}", error_chain(&error))));
                return;
            }
        }
    }
}

/// Counts the findings. A failure is an error only if the order depends on them, because some roles may read only rules.
async fn read_findings(
    args: &Find,
    rulesets: &[IndexedRuleset],
    policy: &Policy,
    cluster: &Cluster,
) -> Result<Option<FindingCounts>> {
    if args.brief && !args.sorts_by_findings() {
        return Ok(None);
    }
    let mut counts = FindingCounts::default();
    for ruleset in rulesets {
        if let Err(error) = count_findings(ruleset.index.ruleset(), None, policy, cluster, &mut counts).await {
            if args.sorts_by_findings() {
                return Err(error);
            }
            notify(one_line(&format!("note: findings were not counted: {error:#}")));
            return Ok(None);
        }
    }
    Ok(Some(counts))
}

fn print_table(rules: impl Iterator<Item = ListedRule>, out: &mut Out) -> Result<()> {
    let mut table = Table::new(&[
        ("ruleset", Align::Left),
        ("rule", Align::Left),
        ("defined in", Align::Left),
        ("severity", Align::Left),
        ("findings", Align::Right),
        ("false", Align::Right),
        ("cost", Align::Right),
        ("changed", Align::Left),
        ("matched in", Align::Left),
    ]);
    for rule in rules {
        table.row(cells(&rule));
        table.print_full_page(out)?;
    }
    table.print_pending(out)
}

fn cells(rule: &ListedRule) -> [String; 9] {
    let or_dash = |cell: Option<String>| cell.unwrap_or_else(|| "-".to_owned());
    let retired = if rule.ruleset_state == RulesetActivity::Retired { " (retired)" } else { "" };
    let private = if rule.private { " (private)" } else { "" };
    let disabled = if rule.disabled { " (disabled)" } else { "" };
    let triaged = rule.findings.filter(|findings| findings.false_positive_share.is_some());
    let places: Vec<_> = rule.matches.iter().map(describe_match).collect();
    [
        format!("{}{retired}", rule.ruleset),
        format!("{}{private}{disabled}", rule.name),
        format!("{}:{}", rule.file, rule.line),
        or_dash(rule.severity.map(|level| level.to_string())),
        or_dash(rule.findings.map(|findings| count(findings.total))),
        or_dash(triaged.map(|found| percent(found.false_positive, found.false_positive + found.resolved))),
        or_dash(rule.cost.map(|cost| format!("{:.1?}", Duration::from_nanos(cost.time_ns)))),
        describe_change(rule.last_change),
        or_dash((!places.is_empty()).then(|| places.join("; "))),
    ]
}

fn describe_change(LastChange { version, at_ms, exact }: LastChange) -> String {
    let time = utc(at_ms);
    let day = time.get(.."YYYY-MM-DD".len()).unwrap_or(&time);
    format!("{day} (v{version}){}", if exact { "" } else { " or earlier" })
}

fn describe_match(RuleMatch { field, label, before, text, after }: &RuleMatch) -> String {
    let place = match field {
        MatchedField::Name => return "name".to_owned(),
        MatchedField::Tag => "tag",
        MatchedField::Metadata | MatchedField::String => label.as_deref().unwrap_or_default(),
        MatchedField::Condition => "condition",
    };
    format!("{place}: {before}{text}{after}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn change_before_a_deleted_version_says_so() {
        let described = [true, false].map(|exact| describe_change(LastChange { version: 4, at_ms: 86_400_000, exact }));
        assert_eq!(described, ["1970-01-02 (v4)", "1970-01-02 (v4) or earlier"]);
    }
}
