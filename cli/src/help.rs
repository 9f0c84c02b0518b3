//! Lists the commands in `dragnet -h` and `dragnet --help` by purpose, which clap cannot do itself.

use std::fmt::Write as _;

use clap::Command;

/// A heading, and the commands below it.
type Group = (&'static str, &'static [&'static str]);

/// The commands that `-h` lists.
const EVERYDAY: [Group; 4] = [
    ("Start", &["scan", "yara", "up", "web login", "status"]),
    ("Add files and rules", &["corpus", "rules", "feeds", "hunt", "receipt"]),
    ("Investigate", &["report", "findings", "host", "lookup", "search", "file"]),
    ("Respond", &["triage", "suppression", "alerts"]),
];
/// The commands that `--help` lists.
const ALL: [Group; 9] = [
    ("Scan without a cluster", &["scan", "yara", "yarac", "clamd"]),
    ("Start and log in", &["up", "web login", "ui", "login"]),
    ("Add files and rules", &["corpus", "rules", "feeds", "hunt", "receipt"]),
    ("Investigate", &["report", "findings", "host", "lookup", "search", "file", "verdict", "sql"]),
    ("Respond", &["triage", "suppression", "alerts"]),
    ("Control access", &["user", "token", "identity", "approval", "audit"]),
    ("Operate", &["status", "diagnose", "cluster", "storage", "tenant", "dataset", "lint"]),
    ("Run a server", &["orchestrator", "scan-worker", "web", "kv-server", "shadow", "router", "site"]),
    ("Set up the shell", &["completions", "man"]),
];
/// The servers' commands, which are not in the CLI's command tree. Building their own trees would slow every start.
const SERVER_COMMANDS: [(&str, &str); 8] = [
    ("orchestrator", "Schedule scans, and record their results in a Raft log"),
    ("scan-worker", "Scan files for a cluster"),
    ("web", "Serve the web UI and the HTTP API"),
    ("web login", "Print a new login link for the web UI of `dragnet up` or `dragnet web`"),
    ("kv-server", "Serve read-only datasets over the Redis protocol"),
    ("shadow", "Run a Redis proxy that compares a current server with a candidate"),
    ("router", "Send each tenant's calls to that tenant's cell"),
    ("site", "Run the controller of a site of several cells"),
];

/// Makes the help of the whole CLI list its commands in groups. A command that is in no group is not listed.
pub fn with_groups(cli: Command) -> Command {
    let header = *cli.get_styles().get_header();
    let everyday = list(&cli, &EVERYDAY);
    let all = list(&cli, &ALL);
    // There is one template for both kinds of help, but `before-help` has a short and a long form.
    cli.before_help(everyday).before_long_help(all).help_template(format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{{before-help}}{header}Options:{header:#}\n\
         {{options}}{{after-help}}"
    ))
}

fn list(cli: &Command, groups: &[Group]) -> String {
    let header = cli.get_styles().get_header();
    let literal = cli.get_styles().get_literal();
    let width = groups.iter().flat_map(|(_, names)| *names).map(|name| name.len()).max().unwrap_or_default();
    let format_group = |(heading, names): &Group| {
        let mut text = format!("{header}{heading}:{header:#}");
        for (name, about) in names.iter().filter_map(|name| Some((name, about(cli, name)?))) {
            write!(text, "\n  {literal}{name:<width$}{literal:#}  {about}").expect("writing to a string does not fail");
        }
        text
    };
    groups.iter().map(format_group).collect::<Vec<_>>().join("\n\n")
}

fn about(cli: &Command, name: &str) -> Option<String> {
    match cli.find_subcommand(name) {
        Some(command) => command.get_about().map(ToString::to_string),
        None => SERVER_COMMANDS.iter().find(|(command, _)| *command == name).map(|(_, about)| (*about).to_owned()),
    }
}
