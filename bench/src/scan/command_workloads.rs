//! Runs the whole-command benchmark: finds the installed peers, and pairs each input with its rules.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use clap::ValueEnum;

use super::command_inputs::{Input, InputKind, flush};
use super::many::Options;
use super::peers::Peer;
use super::whole_command::{Cache, Side, WholeCommand};
use super::{command_report, concatenate, plant};
use crate::machine;
use crate::report::{Report, Row};

/// The commands that are always installed.
const REQUIRED_SIDES: [Side; 6] = [
    Side::DragnetYara(Cache::Empty),
    Side::DragnetYara(Cache::Warm),
    Side::DragnetScan(Cache::Empty),
    Side::DragnetScan(Cache::Warm),
    Side::Yara,
    Side::YaraCompiled,
];
/// The programs that are measured only if they are installed, and their commands.
const OPTIONAL_PEERS: [(&str, &[Side]); 2] =
    [("yr", &[Side::Yr, Side::YrCompiled]), ("boreal", &[Side::Boreal, Side::BorealCompiled])];
/// A rule that matches many PE files.
const ONE_RULE: &str = r#"rule one_rule { strings: $a = "GetCurrentProcess" condition: $a }"#;
/// A rule that matches many Linux files.
const ONE_LINUX_RULE: &str = r#"rule one_rule { strings: $a = "Free Software" condition: $a }"#;
const ONE_REGEX: &str = r"rule one_regex { strings: $a = /https?:\/\/[a-z0-9.-]{4,60}/ condition: $a }";
const FREQUENT_RULES: &str = include_str!("frequent.yar");
const LOOP_RULE: &str = "rule every_byte { condition: for all i in (0..filesize - 4) : (uint32(i) != 0x1badcafe) }";

#[derive(Debug, clap::Args)]
#[group(id = "whole_command_args")]
pub(super) struct Args {
    /// Measure only these `whole-command` inputs [default: all]
    #[arg(long, value_name = "INPUT", value_delimiter = ',')]
    inputs: Vec<InputKind>,
    /// Broad rules that match ordinary programs, for the `capability` input of `whole-command`
    #[arg(long, value_name = "FOLDER|FILE")]
    capability_rules: Option<PathBuf>,
    /// An earlier build of `dragnet` to compare with, in `whole-command` and `hunts`
    #[arg(long, value_name = "PROGRAM")]
    pub(super) earlier: Option<PathBuf>,
}

struct Workloads<'a> {
    args: &'a Args,
    options: &'a Options<'a>,
    dir: PathBuf,
    sides: Vec<Side>,
    /// The commands for the main ruleset. They are prepared on first use, because that compiles it several times.
    main: Option<WholeCommand>,
}

pub(super) fn run(args: &Args, options: &Options) -> Result<Vec<Row>> {
    let temporary = tempfile::tempdir().context("failed to create a directory for files and rules")?;
    // Findings are compared by path, and some programs resolve links in their arguments.
    let dir = temporary.path().canonicalize().context("failed to resolve the temporary directory")?;
    let (mut rows, mut sides) = (Vec::new(), REQUIRED_SIDES.to_vec());
    for (program, commands) in OPTIONAL_PEERS {
        match machine::version_of(program) {
            Ok(version) => {
                println!("{program}: {version}");
                sides.extend_from_slice(commands);
            }
            Err(_) => rows.push(Row::skipped(&format!("whole command: skipped {program}, which is not installed"))),
        }
    }

    if args.earlier.is_some() {
        sides.extend([Cache::Empty, Cache::Warm].map(Side::Earlier));
    }

    let mut workloads = Workloads { args, options, dir, sides, main: None };
    let kinds = if args.inputs.is_empty() { InputKind::value_variants() } else { args.inputs.as_slice() };
    for kind in kinds {
        rows.extend(workloads.measure(*kind)?);
    }
    Ok(rows)
}

impl Workloads<'_> {
    fn measure(&mut self, kind: InputKind) -> Result<Vec<Row>> {
        let skipped = |reason: &str| vec![Row::skipped(&format!("whole command: skipped {kind}, because {reason}"))];
        let mut commands = match kind {
            InputKind::SmallFile
            | InputKind::SmallFolder
            | InputKind::Programs
            | InputKind::Libraries
            | InputKind::Linux
            | InputKind::Pe => self.main_rules()?,
            InputKind::MostMatch => {
                let rules = self.main_rules()?.rules;
                WholeCommand::new(self.options, &self.dir, rules)?
            }
            InputKind::Capability | InputKind::YaraX => match &self.args.capability_rules {
                Some(source) => self.capability_rules(source)?,
                None => return Ok(skipped("--capability-rules was not given")),
            },
            InputKind::OneRule | InputKind::OneRuleSmallFile => self.own_rules("string.yar", ONE_RULE)?,
            InputKind::OneRuleLinux => self.own_rules("linux.yar", ONE_LINUX_RULE)?,
            InputKind::OneRegex | InputKind::OneRegexLinux => self.own_rules("regex.yar", ONE_REGEX)?,
            InputKind::Frequent | InputKind::YaraXFrequent => self.own_rules("frequent.yar", FREQUENT_RULES)?,
            InputKind::YaraXLoop => self.own_rules("loop.yar", LOOP_RULE)?,
        };
        (commands.earlier, commands.uses_yara_x) = (self.args.earlier.clone(), kind.uses_yara_x());
        let sides: Vec<_> =
            self.sides.iter().copied().filter(|side| !kind.uses_yara_x() || side.has_yara_x()).collect();
        let Some(input) = Input::create(kind, self.options, &self.dir)? else {
            return Ok(skipped("no files were found"));
        };
        let label = format!("whole command, {}", input.label);
        println!("\n{label}");
        if kind == InputKind::MostMatch {
            let (planted, all) = plant::matches(&commands.rules, &input.path)?;
            println!("  {planted} of {all} files got a match");
            if planted == 0 {
                return Ok(skipped("no rule matches its own text patterns"));
            }
            flush(&input.path)?;
        }
        let results = commands.measure(&sides, |commands, side| commands.run_once(side, &input.path));
        let report = Report(command_report::rows(&label, kind, &sides, results)?);
        print!("{report}");
        Ok(report.0)
    }

    fn main_rules(&mut self) -> Result<WholeCommand> {
        if let Some(commands) = &self.main {
            return Ok(commands.clone());
        }
        let peers: &[Peer] = if self.sides.contains(&Side::Yr) { &[Peer::Yara, Peer::Yr] } else { &[Peer::Yara] };
        let commands = WholeCommand::prepare(self.options, &self.dir, peers)?;
        self.main = Some(commands.clone());
        Ok(commands)
    }

    /// Concatenates the rule files at `source`, including those that a peer cannot compile.
    fn capability_rules(&self, source: &Path) -> Result<WholeCommand> {
        let scratch = tempfile::tempdir_in(&self.dir).context("failed to create a directory for rules")?;
        let rules = self.dir.join("capability.yar");
        concatenate::rules(source, scratch.path(), &[], &rules)?;
        WholeCommand::new(self.options, &self.dir, rules)
    }

    fn own_rules(&self, name: &str, text: &str) -> Result<WholeCommand> {
        let rules = self.dir.join(name);
        fs::write(&rules, text).with_context(|| format!("failed to write {}", rules.display()))?;
        WholeCommand::new(self.options, &self.dir, rules)
    }
}
