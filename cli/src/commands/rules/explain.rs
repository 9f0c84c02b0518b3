//! `dragnet rules explain`: shows each rule's prefilter requirements, run count and scan time.

use std::{cmp::Reverse, collections::HashMap, path::PathBuf, time::Duration};

use anyhow::{Context as _, Result, bail};
use authoring::weak;
use protocol::v1;
use rules::{Precondition, Unit, Units};
use serde::Serialize;
use types::{Digest, Name, RulesetArtifact, UnitCost};

use super::{Context, Options};
use crate::{
    render::{Align, Out, Table, count, elapsed, percent},
    report::UsageError,
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The prefilter runs a rule only on files that meet its preconditions. Without RULE, lists all rules by scan time. Rules \
that run on nearly every file come first. Workers report costs once a minute.

Examples:
  dragnet rules explain webshells                     show the cost of each rule
  dragnet rules explain webshells php_eval            show one rule's preconditions
  dragnet rules explain --rules my-rules/             explain local rules, without a cluster
  dragnet rules explain --rules my-rules/ php_eval
  dragnet rules explain --rules my-rules/ --define environment=production")]
pub struct Explain {
    /// Name of the ruleset, or of the rule if --rules is given
    #[arg(value_name = "RULESET")]
    first: Option<String>,
    /// Name of the rule [default: all]
    #[arg(value_name = "RULE")]
    second: Option<String>,
    /// Explain the rules in a local file or directory, without a cluster
    #[arg(long, value_name = "PATH")]
    rules: Option<PathBuf>,
    #[command(flatten)]
    options: Options,
}

impl Explain {
    /// Returns whether the rules come from local files instead of a cluster.
    pub(crate) fn is_local(&self) -> bool {
        self.rules.is_some()
    }
}

/// Rules and their measured costs.
struct Explanation {
    units: Units,
    /// The measured cost of each unit. `None` for local rules.
    costs: Option<HashMap<Digest, UnitCost>>,
    /// The origin of the rules, for messages.
    origin: String,
}

/// A unit as `--json` prints it.
#[derive(Serialize)]
struct Row<'u> {
    rules: &'u [String],
    namespace: &'u str,
    unit: Digest,
    private: bool,
    /// The requirements that a file must meet for the unit to run.
    needs: String,
    /// The kind of file that nearly always passes the unit's prefilter. Null if the prefilter is selective.
    weak: Option<&'static str>,
    /// The unit's measured cost. Null if no worker has reported running the unit.
    cost: Option<UnitCost>,
}

pub(super) async fn run(args: Explain, ctx: &mut Context) -> Result<()> {
    let Explain { first, second, rules, options } = args;
    if rules.is_none() && options != Options::default() {
        let text = format!("{} applies only to local rules; pass --rules PATH", options.to_shell_args().trim_start());
        return Err(UsageError(text).into());
    }
    let (explanation, rule) = match (rules, first, second) {
        (Some(_), Some(_), Some(_)) => {
            let text = "with --rules, give only a rule name and no ruleset";
            return Err(UsageError(text.to_owned()).into());
        }
        (Some(path), rule, None) | (Some(path), None, rule) => {
            let units = super::compile_with_program(&path, &options, ctx.out.is_json())?.1.units;
            (Explanation { units, costs: None, origin: path.display().to_string() }, rule)
        }
        (None, None, _) => {
            let text = "give a ruleset name (see `dragnet rules list`), or local rules with --rules PATH";
            return Err(UsageError(text.to_owned()).into());
        }
        (None, Some(ruleset), rule) => {
            let ruleset: Name = ruleset.parse().with_context(|| format!("{ruleset:?} is not a valid ruleset name"))?;
            (fetch(&ruleset, ctx).await?, rule)
        }
    };
    match rule {
        Some(rule) => explanation.show_rule(&rule, &mut ctx.out),
        None => explanation.show_all(&mut ctx.out),
    }
}

async fn fetch(ruleset: &Name, ctx: &Context) -> Result<Explanation> {
    let (first, artifact) = ctx.cluster.read_ruleset(ruleset, None).await?;
    let artifact: RulesetArtifact = serde_json::from_slice(&artifact).context("failed to decode the ruleset")?;
    artifact.validate().context("failed to decode the ruleset")?;
    let cost = |v1::UnitCost { unit, files, ran, time_ns }| {
        let unit = Digest::try_from(&unit[..]).context("the leader sent an invalid response")?;
        Ok((unit, UnitCost { files, ran, time_ns }))
    };
    let costs = first.costs.into_iter().map(cost).collect::<Result<_>>()?;
    let units = rules::program(&artifact, None).units;
    Ok(Explanation { units, costs: Some(costs), origin: format!("the ruleset {ruleset}") })
}

impl Explanation {
    fn cost(&self, unit: &Unit) -> Option<UnitCost> {
        self.costs.as_ref()?.get(&unit.digest).copied()
    }

    fn row<'u>(&'u self, unit: &'u Unit) -> Row<'u> {
        Row {
            rules: &unit.rules,
            namespace: self.units.namespace(unit),
            unit: unit.digest,
            private: unit.is_private,
            needs: self.units.explain(unit),
            weak: weak::runs_on(&self.units, unit),
            cost: self.cost(unit),
        }
    }

    /// Returns the total scan time of all rules in nanoseconds.
    fn total_time(&self) -> u64 {
        self.units.iter().filter_map(|unit| self.cost(unit)).map(|cost| cost.time_ns).sum()
    }

    fn show_all(&self, out: &mut Out) -> Result<()> {
        let mut units: Vec<_> = self
            .units
            .iter()
            .filter(|unit| !unit.is_private)
            .map(|unit| (weak::runs_on(&self.units, unit), self.cost(unit).unwrap_or_default(), unit))
            .collect();
        units.sort_by_key(|(weak, cost, _)| (weak.is_none(), Reverse((cost.time_ns, cost.ran))));
        if out.is_json() {
            return units.iter().try_for_each(|(_, _, unit)| out.object(&self.row(unit)));
        }
        let (left, right) = (Align::Left, Align::Right);
        let runs_on = |weak: &Option<&str>| weak.unwrap_or("files that meet its preconditions").to_owned();
        let Some(costs) = &self.costs else {
            let mut table = Table::new(&[("rule", left), ("source", left), ("runs on", left)]);
            for (weak, _, unit) in &units {
                table.row([format_rule_names(unit), self.units.namespace(unit).to_owned(), runs_on(weak)]);
            }
            return out.line(table);
        };
        let total = self.total_time();
        let columns = [("rule", left), ("source", left), ("time", right), ("share", right), ("ran on", right)];
        let mut table = Table::new(&[&columns[..], &[("of files", right), ("runs on", left)]].concat());
        for (weak, cost, unit) in &units {
            table.row([
                format_rule_names(unit),
                self.units.namespace(unit).to_owned(),
                format_nanos(cost.time_ns),
                percent(cost.time_ns, total),
                count(cost.ran),
                if cost.files == 0 { "-".to_owned() } else { count(cost.files) },
                runs_on(weak),
            ]);
        }
        out.line(table)?;
        if costs.is_empty() {
            out.line("\nno costs have been reported yet; workers report once a minute")?;
        }
        Ok(())
    }

    fn show_rule(&self, rule: &str, out: &mut Out) -> Result<()> {
        let units: Vec<_> = self.units.iter().filter(|unit| unit.rules.iter().any(|name| name == rule)).collect();
        if units.is_empty() {
            bail!("there is no rule {rule:?} in {}; omit the rule name to list all rules", self.origin);
        }
        for (index, unit) in units.into_iter().enumerate() {
            if out.is_json() {
                out.object(&self.row(unit))?;
                continue;
            }
            if index > 0 {
                out.line("")?;
            }
            for line in self.lines(unit) {
                out.line(line)?;
            }
        }
        Ok(())
    }

    fn lines(&self, unit: &Unit) -> Vec<String> {
        let mut lines = vec![format!("rule     {}, in {}", format_rule_names(unit), self.units.namespace(unit))];
        if let Some(weak) = weak::runs_on(&self.units, unit) {
            lines.push(format!("runs on  {weak}: its preconditions are not selective"));
        }
        if unit.is_private {
            lines.push(
                "runs on  no file by itself: it is private, and runs with the rules that reference it".to_owned(),
            );
        } else if let Some(UnitCost { files, ran, time_ns }) = self.cost(unit) {
            lines.push(format!("ran on   {} of {} files ({})", count(ran), count(files), percent(ran, files)));
            let share = percent(time_ns, self.total_time());
            let each = format_nanos(time_ns / ran.max(1));
            lines.push(format!("cost     {}, {each} per file; {share} of the total", format_nanos(time_ns)));
        } else if self.costs.is_some() {
            lines.push("ran on   no files so far, according to the workers".to_owned());
        }
        lines.push(String::new());
        match unit.precondition {
            Precondition::Always => lines.push("It has no known preconditions, so any file may match.".to_owned()),
            Precondition::Never => lines.push("No file can match it.".to_owned()),
            _ => lines.push("It can match only files that meet all of these preconditions:".to_owned()),
        }
        if unit.precondition != Precondition::Never {
            let requirements = self.units.outline(unit).into_iter();
            lines.extend(requirements.map(|line| format!("{}{}", "  ".repeat(line.depth + 1), line.text)));
        }
        lines
    }
}

/// Formats a unit's rule names. A unit has several rules if its source could not be split.
fn format_rule_names(unit: &Unit) -> String {
    match &unit.rules[..] {
        [one, two, three, _, ..] => format!("{one}, {two}, {three} and {} more", unit.rules.len() - 3),
        few => few.join(", "),
    }
}

/// Formats a duration, for example as `12 µs`, `3.4 ms` or `1.2 s`.
pub(super) fn format_duration(time: Duration) -> String {
    format_nanos(time.as_nanos().try_into().unwrap_or(u64::MAX))
}

fn format_nanos(nanoseconds: u64) -> String {
    match nanoseconds {
        0 => "-".to_owned(),
        1..1_000_000 => format!("{} µs", nanoseconds / 1000),
        1_000_000..1_000_000_000 => format!("{}.{} ms", nanoseconds / 1_000_000, nanoseconds / 100_000 % 10),
        _ => elapsed(Duration::from_nanos(nanoseconds)),
    }
}

#[cfg(test)]
mod tests {
    use types::RulesetSource;

    use super::*;

    #[test]
    fn explains_one_precondition_per_line() {
        let text = "private rule elf { condition: uint32be(0) == 0x7f454c46 }
            rule miner { strings: $a = \"stratum+tcp\" $b = \"xmrig\" nocase condition: elf and any of them }";
        let source = RulesetSource { namespace: "a".to_owned(), text: text.to_owned() };
        let units = rules::program(&rules::split(vec![source]), None).units;
        let miner = units.iter().find(|unit| unit.rules == ["miner"]).unwrap();
        let others = units.iter().find(|unit| unit.rules == ["elf"]).unwrap().digest;
        let cost = |ran| UnitCost { files: 2000, ran, time_ns: 100_000 * ran };
        let costs = HashMap::from([(miner.digest, cost(30)), (others, cost(10))]);
        let explanation = Explanation { units: units.clone(), costs: Some(costs), origin: String::new() };
        assert_eq!(
            explanation.lines(miner).join("\n"),
            "rule     miner, in a\n\
             ran on   30 of 2,000 files (1%)\n\
             cost     3.0 ms, 100 µs per file; 75% of the total\n\
             \n\
             It can match only files that meet all of these preconditions:\n\
             \x20 uint32be(0) == 0x7f454c46\n\
             \x20 one of\n\
             \x20   \"stratum+tcp\"\n\
             \x20   \"XMRIG\" nocase"
        );
    }
}
