//! `dragnet alerts`: the destinations to which findings are sent.

mod actions;
mod headers;
mod save;
pub(super) mod secrets;
mod settings;
mod show;
pub(super) mod view;

use anyhow::Result;
use clap::Subcommand;
use types::Name;

use super::Context;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Add a destination: a webhook, Splunk, Slack or the tags of an S3 bucket
    #[command(after_help = "\
The destination receives the findings that are committed from now on; `dragnet alerts replay` sends the earlier ones. \
Nothing is sent until an admin approves it. If an admin adds it, it is approved at once.

Most public rules state no severity, so they pass no --min-severity until their ruleset has a default: see `dragnet \
rules default-severity`.

A webhook without a secret gets a generated one, which is printed once. Standard output then contains only the secret.

Examples:
  dragnet alerts add soar --url https://soar.example.com/dragnet > soar.secret
  dragnet alerts add siem --format ocsf --url https://siem.example.com/in --secret-file siem.secret
  dragnet alerts add splunk --format splunk-hec --url https://splunk.example.com:8088 --secret-env HEC_TOKEN
  dragnet alerts add logs --url https://logs.example.com/in --header-env X-Api-Key=LOGS_KEY
  dragnet alerts add chat --format slack --url-file slack.url --min-severity high
  dragnet alerts add tags --format s3-tags --corpus incoming --url https://s3.amazonaws.com --secret-file tagger.key")]
    Add(Box<save::AddArgs>),
    /// Change a destination's settings, URL or secrets
    #[command(after_help = "\
Settings that you do not name are kept, and so are pending alerts. A filter option replaces the earlier values of that \
option, and header options replace all headers. A new origin needs the headers again, or --no-headers. Unless you are \
an admin, changing the origin, the role, the CA, the headers' names or --include-matches withdraws the approval.

Examples:
  dragnet alerts set soar --ruleset webshells --ruleset miners --unscanned
  dragnet alerts set soar --clear ruleset,min-severity
  dragnet alerts set soar --rotate-secret > soar.secret")]
    Set(Box<save::SetArgs>),
    /// List destinations with their state and counts
    #[command(after_help = "\
Examples:
  dragnet alerts list
  dragnet alerts list --json | jq '{name, pending: .receipt.pending}'")]
    List,
    /// Show a destination's settings, last error and receipt
    #[command(after_help = "\
Only the URL's origin (scheme, host and port) is shown. Secrets are never shown.

Example:
  dragnet alerts show soar")]
    Show(Target),
    /// Send a test alert
    #[command(after_help = "\
The leader sends one alert, without retries. The command fails unless the receiver accepts it. Tests do not count in \
the receipt. For s3-tags, the leader instead checks the access key or role and the bucket's versioning.

Example:
  dragnet alerts test soar")]
    Test(Target),
    /// Allow the cluster to contact a destination
    #[command(after_help = "\
Requires the admin role, because the cluster can reach internal addresses. Review the destination with `dragnet alerts \
show` first. The command fails if the destination's origin or role has changed.

Example:
  dragnet alerts approve soar https://soar.example.com")]
    Approve {
        #[command(flatten)]
        target: Target,
        /// The origin that `dragnet alerts show` prints
        #[arg(value_parser = actions::parse_origin)]
        origin: String,
        /// The role that `dragnet alerts show` prints. Required if the destination has one
        #[arg(long, value_name = "ARN")]
        role_arn: Option<String>,
    },
    /// Stop sending, and keep new alerts pending
    #[command(after_help = "Example:\n  dragnet alerts pause soar")]
    Pause(Target),
    /// Continue sending, starting with the pending alerts
    #[command(after_help = "\
Also resumes a destination that was paused because its receiver responded with 410 Gone.

Example:
  dragnet alerts resume soar")]
    Resume(Target),
    /// Send all current findings to a destination
    #[command(after_help = "\
The alerts keep their IDs and are marked as retroactive. The destination's filter and cap apply, and false positives \
and suppressed findings are held back. A destination with --triage also gets the current triage of the findings. \
One with --verdicts or s3-tags gets the verdict of every existing file. Tagging takes 2 requests per object.

Example:
  dragnet alerts replay siem")]
    Replay(Target),
    /// Remove a destination, and discard its pending alerts
    #[command(alias = "delete")]
    #[command(after_help = "\
In Kubernetes, delete the AlertDestination instead if there is one.

Example:
  dragnet alerts remove soar")]
    Remove(Target),
}

#[derive(Debug, clap::Args)]
pub struct Target {
    /// Name of the destination
    name: Name,
}

pub async fn run(command: Command, ctx: &mut Context) -> Result<()> {
    match command {
        Command::Add(args) => Box::pin(save::add(*args, ctx)).await,
        Command::Set(args) => Box::pin(save::set(*args, ctx)).await,
        Command::List => show::list(ctx).await,
        Command::Show(Target { name }) => show::show(&name, ctx).await,
        Command::Test(Target { name }) => actions::test(&name, ctx).await,
        Command::Approve { target, origin, role_arn } => {
            actions::approve(&target.name, &origin, role_arn.as_deref(), ctx).await
        }
        Command::Pause(Target { name }) => actions::set_paused(&name, true, ctx).await,
        Command::Resume(Target { name }) => actions::set_paused(&name, false, ctx).await,
        Command::Replay(Target { name }) => actions::replay(&name, ctx).await,
        Command::Remove(Target { name }) => actions::remove(&name, ctx).await,
    }
}
