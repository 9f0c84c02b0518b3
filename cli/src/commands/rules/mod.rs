//! `dragnet rules`: checks, tests, pushes and manages rulesets.

mod catalog;
mod changes;
mod check;
mod comparison;
mod compile;
mod default_severity;
mod diff;
mod effects;
mod explain;
mod export;
mod find;
mod input;
pub(super) mod overrides;
pub(super) mod preview;
mod push;
mod query;
mod read_ahead;
pub(super) mod reads;
mod retire;
mod rollback;
mod selective;
mod show;
mod state;
mod stopped;
mod test;
mod test_files;
mod test_local;
pub(super) mod unrouted;
mod unset_variables;
mod weak;

use std::path::PathBuf;

use anyhow::Result;
use clap::Subcommand;
use protocol::v1;
use types::{Name, RuleRef};

pub use self::{
    check::compile,
    compile::Options,
    push::{Priority, default_name, describe_reuse, put, rule_count},
};
pub(super) use self::{
    check::{compile_for_scanners, compile_with_program, describe_skipped, offer_yara_x, warn_unused},
    compile::{Loaded, combine_for_scanners, compile_input},
    input::{FEED_PREFIX, RuleInput},
    push::{current_engine, describe_engine_change},
    retire::close_command,
};
use super::Context;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Compile rules and report errors and warnings, without pushing them
    #[command(
        after_help = "Examples:\n  dragnet rules check my-rules/\n  dragnet rules check webshells.yar && echo fine\n  \
                      dragnet rules check my-rules/ --define environment=production"
    )]
    Check {
        /// A .yar or .yara file, a directory or ZIP file of them, a list of hashes, or a public feed as feed:NAME
        path: PathBuf,
        #[command(flatten)]
        options: Options,
    },
    /// Run rules without pushing them: on a sample of the corpora, on chosen files, or on a ruleset's findings
    Test(test::Test),
    /// Search every existing file with rules, without alerts, and deploy them if the matches are right
    Query(query::Args),
    /// Compile rules, preview their effects, push them as a new ruleset version, and start hunting
    Push(push::Push),
    /// Compare two versions of a ruleset, or local rules with the deployed version
    Diff(diff::Diff),
    /// Restore the sources of an earlier version, after a preview of what that gains and loses
    Rollback(rollback::Rollback),
    /// Write the sources of a version to a directory
    Export(export::Export),
    /// Accept a version's lost findings, or what could not be scanned in a corpus, so that it no longer needs attention
    #[command(alias = "ack")]
    Acknowledge(effects::Acknowledge),
    /// Show how much of each corpus a ruleset's current version reads, and the rules that a read budget holds
    #[command(after_help = "Examples:\n  dragnet rules estimate public\n  dragnet rules estimate public --json")]
    Estimate {
        /// Name of the ruleset
        name: Name,
    },
    /// Let the rules that exceed a read budget run on existing files
    Approve(reads::Approve),
    /// Write the bundled example rules to a directory
    #[command(after_help = "Example:\n  dragnet rules examples my-rules      and then: dragnet rules push my-rules")]
    Examples {
        /// Output directory, which must be new or empty
        dir: PathBuf,
    },
    /// List rulesets
    #[command(after_help = "Examples:\n  dragnet rules list\n  dragnet rules list --json | jq .name")]
    List,
    /// Show a ruleset and its versions, or one rule with its source, findings and cost
    #[command(after_help = "Examples:\n  dragnet rules show webshells\n  dragnet rules show webshells --version 3\n  \
                            dragnet rules show webshells php_eval")]
    Show {
        /// Name of the ruleset
        name: Name,
        /// Name of a rule. The rules of that name in all source files are shown
        #[arg(value_parser = crate::parse::rule)]
        rule: Option<RuleRef>,
        /// Show what this version changed, and list up to 1,000 findings that it lost
        #[arg(long, value_name = "N", conflicts_with = "rule")]
        version: Option<u32>,
    },
    /// Search the names, tags, metadata and strings of rules, and sort them by findings, cost or last change
    Find(find::Find),
    /// Stop running some rules and suppress their findings, without editing the ruleset
    Disable(overrides::Disable),
    /// Enable disabled rules again
    Enable(overrides::Enable),
    /// Override a rule's severity, without editing the ruleset
    Severity(overrides::SetSeverity),
    /// Show or set the severity of a ruleset's rules that state none
    DefaultSeverity(default_severity::DefaultSeverity),
    /// List disabled rules and severity overrides
    #[command(
        after_help = "Examples:\n  dragnet rules overrides\n  dragnet rules overrides public --json | jq -r .rule"
    )]
    Overrides {
        /// Name of the ruleset [default: all rulesets]
        ruleset: Option<Name>,
    },
    /// Show each rule's prefilter requirements, run count and scan time
    Explain(explain::Explain),
    /// Pause a ruleset's hunts; its findings are kept
    #[command(after_help = "Example:\n  dragnet rules pause webshells      and later: dragnet rules resume webshells")]
    Pause {
        /// Name of the ruleset
        name: Name,
    },
    /// Resume a paused or retired ruleset, which then scans the files it missed
    #[command(after_help = "Example:\n  dragnet rules resume webshells")]
    Resume {
        /// Name of the ruleset
        name: Name,
    },
    /// End a ruleset's hunts, and optionally close its findings; push it again to reactivate it
    Retire(retire::Retire),
}

pub async fn run(command: Command, ctx: &mut Context) -> Result<()> {
    match command {
        Command::Check { path, options } => check::run(&path, &options, ctx),
        Command::Test(args) => test::run(args, ctx).await,
        Command::Push(args) => push::run(args, ctx).await,
        Command::Diff(args) => Box::pin(diff::run(args, ctx)).await,
        Command::Rollback(args) => Box::pin(rollback::run(args, ctx)).await,
        Command::Export(args) => export::run(args, ctx).await,
        Command::Acknowledge(args) => effects::acknowledge(args, ctx).await,
        Command::Query(args) => Box::pin(query::run(args, ctx)).await,
        Command::Estimate { name } => reads::estimate(&name, ctx).await,
        Command::Approve(args) => reads::approve(args, ctx).await,
        Command::Examples { dir } => check::write_examples(&dir, &mut ctx.out),
        Command::List => show::list(ctx).await,
        Command::Show { name, rule: None, version: Some(version) } => effects::show(&name, version, ctx).await,
        Command::Show { name, rule: None, version: None } => show::show(&name, ctx).await,
        Command::Show { name, rule: Some(rule), .. } => Box::pin(catalog::show(&name, &rule.rule, ctx)).await,
        Command::Find(args) => Box::pin(find::find(args, ctx)).await,
        Command::Disable(args) => overrides::disable(args, ctx).await,
        Command::Enable(args) => overrides::enable(args, ctx).await,
        Command::DefaultSeverity(args) => Box::pin(default_severity::run(args, ctx)).await,
        Command::Severity(args) => overrides::set_severity(args, ctx).await,
        Command::Overrides { ruleset } => overrides::list(ruleset.as_ref(), ctx).await,
        Command::Explain(args) => explain::run(args, ctx).await,
        Command::Pause { name } => state::set(&name, v1::RulesetState::Paused, ctx).await,
        Command::Resume { name } => state::set(&name, v1::RulesetState::Active, ctx).await,
        Command::Retire(args) => Box::pin(retire::run(args, ctx)).await,
    }
}
