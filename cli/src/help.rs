//! Lists the commands in `dragnet --help` by purpose, which clap cannot do itself.

use clap::Command;

/// The headings, and the commands below each.
const GROUPS: [(&str, &[&str]); 9] = [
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
    let (header, literal) = (*cli.get_styles().get_header(), *cli.get_styles().get_literal());
    let width = GROUPS.iter().flat_map(|(_, names)| *names).map(|name| name.len()).max().unwrap_or_default();
    let about = |name: &str| match cli.find_subcommand(name) {
        Some(command) => command.get_about().map(ToString::to_string),
        None => SERVER_COMMANDS.iter().find(|(command, _)| *command == name).map(|(_, about)| (*about).to_owned()),
    };
    let line = |name: &&str| Some(format!("  {literal}{name:<width$}{literal:#}  {}\n", about(name)?));
    let group = |(heading, names): (&str, &[&str])| {
        format!("{header}{heading}:{header:#}\n{}\n", names.iter().filter_map(&line).collect::<String>())
    };
    let groups = GROUPS.map(group).concat();
    cli.help_template(format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{groups}{header}Options:{header:#}\n{{options}}{{after-help}}"
    ))
}
