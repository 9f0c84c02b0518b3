//! The top-level command line. Each subcommand's arguments are defined in its own module.
//!
//! The executable adds `up`; see [`crate::program::Bundle`].

use std::path::PathBuf;

use clap::{Parser, Subcommand};
use types::Tenant;

use crate::{
    commands::{
        alerts, approval, audit, clamd, cluster, completions, corpus, dataset, feeds, file, findings, host, hunt,
        identity, lint, login, lookup, man, receipt, rules, scan, search, sql, storage, suppression, tenant, token,
        triage, ui, user, verdict, yara,
    },
    parse,
};

/// The addresses on which `dragnet up` listens by default. Other commands connect to them by default.
pub const DEFAULT_CLUSTER: &str = "127.0.0.1:7601,127.0.0.1:7602,127.0.0.1:7603";

const LONG_ABOUT: &str = "\
Dragnet hunts for malware with YARA rules in large, growing sets of files. Add the files (corpora) and the rules \
(rulesets) once. Every existing and future file is scanned with every ruleset, and a receipt accounts for each of \
them.";

/// The end of `-h`.
const FIRST_COMMANDS: &str = "\
Getting started:
  dragnet scan ~/Downloads     scan once
  dragnet up --demo            run a guided tour

`dragnet --help` lists all commands, and `dragnet COMMAND --help` has examples.";

/// The end of `--help`.
const GETTING_STARTED: &str = "\
Getting started:
  dragnet scan ~/Downloads               scan once
  dragnet yara my-rules.yar /usr/bin     scan once, as the yara command does

  dragnet up                             start a local cluster; then, in another terminal:
  dragnet web login                      get a new link to the web UI
  dragnet corpus add programs /usr/bin   add files
  dragnet rules examples my-rules        write the example rules
  dragnet rules push my-rules            start hunting
  dragnet hunt watch --until-caught-up   watch the progress
  dragnet findings                       show the findings
  dragnet receipt                        account for every file

  dragnet up --demo                      run a guided tour

Singular and plural both work, as in `dragnet rule` and `dragnet hunts`.

For scripts: --json prints one JSON object per line. Exit codes: 0 done, 1 failed, 2 and 64 usage error, \
3 a rule matched (`scan --fail-on`, `rules test`, `verdict`), 4 not scanned, pending or unknown, 5 the verdict is \
incomplete, 130 interrupted.";

#[derive(Debug, Parser)]
#[command(name = "dragnet", version = telemetry::build_info())]
#[command(about = "Hunts with YARA rules in large, growing sets of files")]
#[command(long_about = LONG_ABOUT, max_term_width = 110)]
#[command(after_help = FIRST_COMMANDS, after_long_help = GETTING_STARTED)]
pub struct Args {
    #[command(flatten)]
    pub global: Global,
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Debug, clap::Args)]
pub struct Global {
    /// Orchestrator addresses; one reachable member is enough
    #[arg(long, global = true, env = "DRAGNET_CLUSTER", value_name = "HOST:PORT,..", value_delimiter = ',')]
    #[arg(default_value = DEFAULT_CLUSTER, value_parser = parse::address, help_heading = "Global options")]
    pub cluster: Vec<String>,

    /// Tenant that owns the corpora and rulesets [default: the tenant of --identity, or "default"]
    #[arg(long, global = true, env = "DRAGNET_TENANT", value_name = "NAME", help_heading = "Global options")]
    pub tenant: Option<Tenant>,

    /// Directory with your client certificate, for clusters that require mTLS. See `dragnet identity`
    #[arg(long, global = true, env = "DRAGNET_IDENTITY", value_name = "DIR", help_heading = "Global options")]
    pub identity: Option<PathBuf>,

    /// Read findings from the cluster's bucket with your own cloud credentials instead of through the leader
    #[arg(long, global = true, env = "DRAGNET_READ_BUCKET", help_heading = "Global options")]
    #[arg(value_parser = clap::builder::BoolishValueParser::new())]
    pub read_bucket: bool,

    /// Print one JSON object per line instead of tables
    #[arg(long, global = true, help_heading = "Global options")]
    pub json: bool,
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Scan like the yara command, with the same arguments and output, on all cores
    Yara(yara::Args),
    /// Compile rules like the yarac command, for `dragnet yara -C`
    Yarac(yara::YaracArgs),
    /// Scan files once, locally or at top priority on a cluster
    Scan(scan::Args),
    /// Scan for applications that use ClamAV's clamd protocol
    Clamd(clamd::Args),
    /// Manage corpora, the directories and buckets to scan
    #[command(subcommand, alias = "corpora")]
    Corpus(corpus::Command),
    /// Check a bucket or directory before you use it
    #[command(subcommand)]
    Storage(storage::Command),
    /// Approve the locations in which analysts may add corpora
    #[command(subcommand, alias = "approvals")]
    Approval(approval::Command),
    /// Check, push and manage rulesets
    #[command(subcommand, alias = "rule")]
    Rules(rules::Command),
    /// Keep rulesets up to date with git repositories and URLs
    #[command(subcommand, alias = "feed")]
    Feeds(feeds::Command),
    /// List, watch and rescan hunts
    #[command(subcommand, alias = "hunts")]
    Hunt(hunt::Command),
    /// Show findings with their rule, file, offset and matched bytes
    #[command(alias = "finding")]
    Findings(findings::Args),
    /// Find the files that contain a string or a byte sequence
    Search(search::Args),
    /// Find the hosts that have the indicators of a threat report
    #[command(subcommand, alias = "reports")]
    Report(crate::commands::report::Command),
    /// Find files by SHA-256, SHA-1, MD5 or path, including clean and deleted ones
    #[command(alias = "lookups")]
    Lookup(lookup::Args),
    /// Print whether a file is clean, or wait until that is known
    #[command(alias = "verdicts")]
    Verdict(verdict::Args),
    /// List hosts, and show a host's findings and coverage
    #[command(subcommand, alias = "hosts")]
    Host(host::Command),
    /// Show a file's type, headers, strings and bytes
    #[command(subcommand, alias = "files")]
    File(file::Command),
    /// Set and list the states, notes and assignees of findings
    #[command(subcommand)]
    Triage(triage::Command),
    /// Stop alerts for known findings, by hash or by rule and path
    #[command(subcommand, alias = "suppressions")]
    Suppression(suppression::Command),
    /// Send findings to webhooks, Splunk and Slack
    #[command(subcommand, alias = "alert")]
    Alerts(alerts::Command),
    /// Show a coverage report that accounts for every file
    #[command(alias = "receipts")]
    Receipt(receipt::Args),
    /// Query the cluster's current state with SQL
    Sql(sql::Args),
    /// Show the cluster's health, what needs attention, hunts and workers
    #[command(after_help = "\
Queries every member, so it works while some are down. For members that cannot be reached from here, and under \
`kubectl dragnet`, it shows what the leader knows.

The members are listed only if one of them is down, not ready, not a voter, lagging, or runs another version. --json \
always has them, with their Raft terms and log indexes.

Examples:
  dragnet status
  dragnet status --cluster 127.0.0.1:7602
  dragnet status --json | jq -r '.attention.items[]?.message'
  dragnet status --json | jq -r '.member.address // empty'")]
    Status {
        /// Also list every background job, with its failures and last success
        #[arg(long)]
        jobs: bool,
    },
    /// Write a diagnostic bundle for a bug report, without secrets, files or rules
    Diagnose(crate::commands::diagnose::Args),
    /// Administer the cluster: members, leadership, backups and garbage collection
    #[command(subcommand, alias = "clusters")]
    Cluster(cluster::Command),
    /// List, move and pin the tenants of a site of several cells
    #[command(subcommand, alias = "tenants")]
    Tenant(tenant::Command),
    /// Build and manage versioned key-value datasets
    #[command(subcommand, alias = "datasets")]
    Dataset(dataset::Command),
    /// Show the audit log, which records who made changes and who read findings
    Audit(audit::Args),
    /// Get a client certificate for your current kubectl user
    Login(login::Args),
    /// Open the web UI of a cluster in Kubernetes
    Ui(ui::Args),
    /// List users, and remove or restore their access
    #[command(subcommand, alias = "users")]
    User(user::Command),
    /// Create, list and revoke tokens for the HTTP API
    #[command(subcommand, alias = "tokens")]
    Token(token::Command),
    /// Create a certificate authority (CA) and issue mTLS certificates
    #[command(subcommand, alias = "identities")]
    Identity(identity::Command),
    /// Validate Dragnet's Kubernetes manifests without a cluster
    Lint(lint::Args),
    /// Print a shell completion script
    #[command(alias = "completion")]
    Completions(completions::Args),
    /// Generate man pages
    #[command(alias = "manual")]
    Man(man::Args),
}

impl Command {
    /// Returns whether the command connects to a cluster.
    pub fn needs_cluster(&self) -> bool {
        match self {
            Self::Rules(rules::Command::Explain(explain)) => !explain.is_local(),
            Self::Rules(command) => !matches!(command, rules::Command::Check { .. } | rules::Command::Examples { .. }),
            Self::Scan(scan) => scan.on_cluster,
            Self::Clamd(clamd) => !clamd.rulesets.is_empty(),
            Self::Report(command) => command.needs_cluster(),
            Self::Alerts(_)
            | Self::Approval(_)
            | Self::Audit(_)
            | Self::Cluster(_)
            | Self::Corpus(_)
            | Self::Diagnose(_)
            | Self::Feeds(_)
            | Self::File(_)
            | Self::Findings(_)
            | Self::Host(_)
            | Self::Hunt(_)
            | Self::Lookup(_)
            | Self::Verdict(_)
            | Self::Receipt(_)
            | Self::Search(_)
            | Self::Sql(_)
            | Self::Status { .. }
            | Self::Suppression(_)
            | Self::Tenant(_)
            | Self::Token(_)
            | Self::Triage(_)
            | Self::User(_) => true,
            Self::Completions(_)
            | Self::Dataset(_)
            | Self::Identity(_)
            | Self::Lint(_)
            | Self::Login(_)
            | Self::Man(_)
            | Self::Storage(_)
            | Self::Ui(_)
            | Self::Yara(_)
            | Self::Yarac(_) => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn command_tree_is_valid() {
        Args::command().debug_assert();
    }

    #[test]
    fn every_command_has_help_and_an_example() {
        fn visit(command: &clap::Command, path: &str) {
            for sub in command.get_subcommands().filter(|sub| sub.get_name() != "help") {
                let path = format!("{path} {}", sub.get_name());
                assert!(!sub.is_hide_set(), "{path} is hidden");
                assert!(sub.get_about().is_some(), "{path} has no description");
                if sub.get_subcommands().next().is_none() {
                    let help = sub.get_after_help().map(ToString::to_string).unwrap_or_default();
                    assert!(help.contains("dragnet"), "{path} has no example");
                }
                visit(sub, &path);
            }
        }
        visit(&Args::command(), "dragnet");
    }

    #[test]
    fn every_noun_works_in_singular_and_plural() {
        let verbs_and_mass_nouns =
            "audit clamd diagnose lint login man scan search sql status storage triage ui yara yarac";
        let cli = Args::command();
        for name in cli.get_subcommands().map(clap::Command::get_name) {
            let other = match name {
                "corpus" => "corpora".to_owned(),
                "identity" => "identities".to_owned(),
                _ if verbs_and_mass_nouns.split(' ').any(|it| it == name) => continue,
                _ => name.strip_suffix('s').map_or_else(|| format!("{name}s"), str::to_owned),
            };
            assert_eq!(cli.find_subcommand(&other).map(clap::Command::get_name), Some(name), "add the alias {other}");
        }
        assert!(Args::parse_from(["dragnet", "corpora", "list"]).command.needs_cluster());
    }

    #[test]
    fn old_spellings_parse_to_the_same_command() {
        let parse =
            |line: &str| format!("{:?}", Args::try_parse_from(format!("dragnet {line}").split(' ')).expect(line));
        let build = "dataset build --from a.csv --key k --value v --to file:///d --keep 2";
        let prune = "dataset prune file:///d --keep 2";
        for (old, new) in [
            ("hunt again web --corpus files", "hunt rescan web --corpus files"),
            ("cluster found a:1 --name blue", "cluster init a:1 --name blue"),
            ("cluster forget --after 30d", "cluster gc --older-than 30d"),
            ("cluster share blue --most-jobs 5", "cluster share blue --max-jobs 5"),
            ("cluster check --within 5m", "cluster check --timeout 5m"),
            ("cluster restore a:1 --from s3://b --of blue", "cluster restore a:1 --from s3://b --source-cluster blue"),
            ("identity authority dir --replace", "identity ca dir --rotate"),
            (
                "identity issue admin ada --out ada --authority dir --days 30",
                "identity issue admin ada --out ada --ca dir --expires 30d",
            ),
            (&format!("{build} --spare 000006-77aa01c3"), &format!("{build} --keep-version 000006-77aa01c3")),
            (&format!("{prune} --spare 000006-77aa01c3"), &format!("{prune} --keep-version 000006-77aa01c3")),
            ("manual dir", "man dir"),
            ("rules query download a --output a.zip", "rules query download a --out a.zip"),
            ("dataset fetch s3://b --to dir", "dataset fetch s3://b --out dir"),
            ("diagnose --output a.zip", "diagnose --out a.zip"),
            (
                "identity issue admin ada --to ada --ca dir --valid-for 30d",
                "identity issue admin ada --out ada --ca dir --expires 30d",
            ),
            ("rules query a.yar --detach", "rules query a.yar --no-wait"),
            ("rules query delete a", "rules query remove a"),
            ("rules ack web", "rules acknowledge web"),
            ("cluster promote 4 --wait 1m", "cluster promote 4 --timeout 1m"),
            ("cluster backups --at s3://b", "cluster backups --from s3://b"),
        ] {
            assert_eq!(parse(old), parse(new));
        }
    }

    #[test]
    fn one_name_is_shown_for_each_thing() {
        let mut commands = vec![Args::command()];
        while let Some(command) = commands.pop() {
            let name = command.get_name();
            assert!(name != "delete" && command.get_visible_aliases().next().is_none(), "{name}");
            if matches!(name, "remove" | "revoke") {
                assert!(command.get_all_aliases().any(|alias| alias == "delete"), "{:?}", command.get_about());
            }
            for option in command.get_arguments().filter_map(clap::Arg::get_long) {
                assert!(!matches!(option, "output" | "detach" | "valid-for"), "{name} --{option}");
            }
            commands.extend(command.get_subcommands().cloned());
        }
    }

    #[test]
    fn certificate_validity_is_bounded() {
        let parses = |validity: &str| {
            let line = format!("dragnet identity issue admin ada --out ada --ca dir --expires {validity}");
            Args::try_parse_from(line.split(' ')).is_ok()
        };
        assert!(["1h", "1", "825", "825d"].into_iter().all(parses));
        assert!(!["0", "59m", "826", "826d", "70000", "soon"].into_iter().any(parses));
    }

    #[test]
    fn incomplete_and_conflicting_options_are_rejected() {
        let hash = "ab".repeat(32);
        for (line, is_valid) in [
            ("suppression add --rule a --reason r", true),
            ("suppression add --path vendor/* --dry-run", true),
            ("suppression add --rule a", false),
            ("suppression add --ruleset web --reason r", false),
            (format!("suppression add --sha256 {hash} --reason r").as_str(), true),
            (format!("suppression add --sha256 {hash} --rule a --reason r").as_str(), true),
            (format!("suppression add --sha256 {hash} --rule a --path b --reason r").as_str(), false),
            ("rules severity web a low --reason r", true),
            ("rules severity web a --reset", true),
            ("rules severity web a low", false),
            ("rules severity web a", false),
            ("rules severity web a low --reset", false),
            ("feeds accept web 1234567 --without a b --reason r", true),
            ("feeds accept web 1234567 --without a", false),
            ("feeds accept web 1234567 --reason r", false),
            ("feeds accept web 1234567 --without a --without-matching --reason r", false),
            ("findings --sort severity --follow", false),
            ("findings --assignee ada --follow", false),
            ("findings --open --state resolved", false),
            ("alerts set soar --header-env a=A --header-env b=B --header-file c=c.txt", true),
            ("alerts set soar --no-headers", true),
            ("alerts set soar --no-headers --header-env a=A", false),
            ("alerts set soar --no-headers --header-file a=a.txt", false),
            ("token create sender --role ingest", true),
            ("token create sender --role worker", false),
            ("ui --port 8080 --role viewer -n red", true),
            ("ui --port 0", false),
            ("ui --role ingest", false),
            ("user remove ada bob --force --this-tenant", true),
            ("user remove", false),
            ("lookup", false),
            (format!("lookup {hash} --path abc").as_str(), false),
        ] {
            assert_eq!(Args::try_parse_from(format!("dragnet {line}").split(' ')).is_ok(), is_valid, "{line}");
        }
    }

    #[test]
    fn explaining_local_rules_needs_no_cluster() {
        let needs_cluster = |line: &str| Args::parse_from(line.split(' ')).command.needs_cluster();
        assert!(!needs_cluster("dragnet rules explain --rules web.yar"));
        assert!(needs_cluster("dragnet rules explain web"));
    }

    #[test]
    fn global_flags_may_follow_the_command() {
        let args = Args::parse_from(["dragnet", "status", "--json", "--cluster", "a:1,b:2"]);
        assert!(args.global.json);
        assert_eq!(args.global.cluster, ["a:1", "b:2"]);
    }
}
