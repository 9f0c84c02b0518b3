//! `dragnet alerts add` and `dragnet alerts set`.

use anyhow::Result;
use client::{
    alerts::{
        Destination, DestinationSettings, PutDestination, PutMode, SavedDestination, Secret, generate_signing_secret,
    },
    names,
};
use types::{AlertFormat, Name};

use super::{
    secrets::{SecretArgs, Secrets},
    settings::{Setting, SettingArgs},
    view,
};
use crate::{
    commands::{Context, rules::unrouted},
    render::{one_line, plural},
    report::{UsageError, notify},
};

#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("url_source").required(true))]
pub struct AddArgs {
    /// Name of the destination
    name: Name,
    /// Keep alerts pending until `dragnet alerts resume`
    #[arg(long)]
    paused: bool,
    /// Do not approve the destination, even if you are an admin
    #[arg(long)]
    request_approval: bool,
    #[command(flatten)]
    settings: SettingArgs,
    #[command(flatten)]
    secrets: SecretArgs,
}

#[derive(Debug, clap::Args)]
pub struct SetArgs {
    /// Name of the destination
    name: Name,
    /// Reset these options to their defaults
    #[arg(long, value_name = "OPTION,..", value_delimiter = ',')]
    clear: Vec<Setting>,
    /// Generate a new signing secret and print it once. For 24 hours, requests are also signed with the old secret
    #[arg(long, conflicts_with = "secret_source")]
    rotate_secret: bool,
    /// Remove all secret headers
    #[arg(long, conflicts_with_all = ["header_file", "header_env"])]
    no_headers: bool,
    #[command(flatten)]
    settings: SettingArgs,
    #[command(flatten)]
    secrets: SecretArgs,
}

pub(super) async fn add(args: AddArgs, ctx: &mut Context) -> Result<()> {
    let mut settings = DestinationSettings { paused: args.paused, ..DestinationSettings::new(AlertFormat::Json) };
    args.settings.apply(&mut settings)?;
    let Secrets { url, secret, headers } = args.secrets.read(settings.format)?;
    let expects_secret = settings.format.is_webhook() && secret.is_none();
    let request_approval = args.request_approval;
    let put = PutDestination { settings, url, secret, headers, resume: false, request_approval, mode: PutMode::Create };
    let saved = ctx.cluster.put_destination(&args.name, put).await?;
    if expects_secret && saved.generated_secret.is_none() && !ctx.out.is_json() {
        // Print to standard error, because standard output may be redirected to the file that should hold the secret.
        let rotate = format!("dragnet alerts set {} --rotate-secret", args.name);
        notify(format!("{}\nits signing secret cannot be shown again; to replace it: {rotate}", summary(&saved)));
        return Ok(());
    }
    let settings = saved.destination.settings.clone();
    report(saved, ctx).await?;
    ctx.out.flush()?;
    note_existing_objects(&args.name, &settings, ctx).await;
    Ok(())
}

/// Prints the number of objects that a new destination for tags leaves to a replay.
async fn note_existing_objects(name: &Name, settings: &DestinationSettings, ctx: &Context) {
    if let (AlertFormat::S3Tags, [tagged]) = (settings.format, &settings.filter.corpora[..])
        && let Ok(corpora) = ctx.cluster.corpora().await
        && let Some(corpus) = corpora.iter().find(|it| names::has_name(it.key.as_ref(), tagged.as_str()))
    {
        let objects = plural(corpus.files.saturating_sub(corpus.gone_files), "existing object");
        notify(format!(
            "note: existing objects that are clean get no tag. Corpus {tagged} has {objects} so far; to tag \
             them once they are scanned, with 2 requests each: dragnet alerts replay {name}"
        ));
    }
}

pub(super) async fn set(args: SetArgs, ctx: &mut Context) -> Result<()> {
    let current = ctx.cluster.destination(&args.name).await?;
    let mut settings = current.settings.clone();
    args.clear.iter().for_each(|setting| setting.reset(&mut settings));
    args.settings.apply(&mut settings)?;
    let rotated = args.rotate_secret.then(|| new_secret(settings.format)).transpose()?;
    let Secrets { url, secret, headers } = args.secrets.read(settings.format)?;
    let headers = headers.or(args.no_headers.then(Vec::new));
    let request_approval = !renews_approval(&current, &settings, url.is_some() || headers.is_some());
    let secret = rotated.clone().or(secret);
    let put = PutDestination { settings, url, secret, headers, resume: false, request_approval, mode: PutMode::Update };
    let saved = ctx.cluster.put_destination(&args.name, put).await?;
    report(SavedDestination { generated_secret: rotated.or(saved.generated_secret), ..saved }, ctx).await
}

fn new_secret(format: AlertFormat) -> Result<Secret, UsageError> {
    match format {
        AlertFormat::Json | AlertFormat::Ocsf | AlertFormat::Ecs => Ok(generate_signing_secret()),
        AlertFormat::SplunkHec => Err(UsageError("Splunk issues its tokens; set one with --secret-file".to_owned())),
        AlertFormat::S3Tags => Err(UsageError("S3 issues its access keys; set one with --secret-file".to_owned())),
        AlertFormat::Slack => Err(UsageError("a Slack webhook's secret is its URL; set it with --url-file".to_owned())),
    }
}

/// Returns whether to approve a destination again as part of an admin's edit.
///
/// This is done only for edits that can withdraw an existing approval: setting the URL or headers, or changing the
/// CAs, the role, `include_matches` or the tagged corpus. An unrelated edit, such as a new filter, must not approve an
/// unreviewed receiver.
fn renews_approval(current: &Destination, settings: &DestinationSettings, has_url_or_headers: bool) -> bool {
    let old = &current.settings;
    let is_retargeted = [old.format, settings.format] == [AlertFormat::S3Tags; 2] && old.filter != settings.filter;
    current.approval.is_some()
        && (has_url_or_headers
            || is_retargeted
            || (old.format == AlertFormat::S3Tags && settings.role_arn != old.role_arn)
            || settings.ca_pem != old.ca_pem
            || settings.include_matches != old.include_matches)
}

async fn report(saved: SavedDestination, ctx: &mut Context) -> Result<()> {
    let SavedDestination { destination, created, changed, generated_secret } = &saved;
    warn_about_unknown_names(&destination.settings, ctx).await;
    let warnings = unrouted::check_destination(&ctx.cluster, &destination.name).await;
    if ctx.out.is_json() {
        let mut object = view::to_json(destination);
        object["warnings"] = serde_json::json!(warnings);
        (object["created"], object["changed"]) = ((*created).into(), (*changed).into());
        if let Some(secret) = generated_secret {
            object["secret"] = secret.expose().into();
        }
        return ctx.out.value(&object);
    }
    for line in warnings.iter().flat_map(unrouted::describe_destination) {
        notify(format!("warning: {line}"));
    }
    let Some(secret) = generated_secret else { return ctx.out.line(summary(&saved)) };
    notify(format!("{}\nthe signing secret is shown only once", summary(&saved)));
    ctx.out.line(secret.expose())
}

/// Returns a message that reports the result of saving a destination and suggests the next command.
fn summary(saved: &SavedDestination) -> String {
    let Destination { name, settings, origin, .. } = &saved.destination;
    let target = format!("{} to {}", settings.format, one_line(origin));
    let result = match (saved.created, saved.changed) {
        (true, _) => format!("added {name}, which sends {target}"),
        (false, true) => format!("updated {name}, which sends {target}"),
        (false, false) => format!("{name} already has these settings"),
    };
    match view::approval_hint(&saved.destination).or_else(|| view::resume_hint(&saved.destination)) {
        Some(hint) => format!("{result}\n{hint}"),
        None if settings.paused => format!("{result}\nit is paused; to start sending: dragnet alerts resume {name}"),
        None if saved.created => format!("{result}\nto send a test alert: dragnet alerts test {name}"),
        None => result,
    }
}

/// Warns about ruleset and corpus names in a destination's filter that do not exist. A misspelled name would filter out
/// every alert.
async fn warn_about_unknown_names(settings: &DestinationSettings, ctx: &Context) {
    let filter = &settings.filter;
    let warn =
        |kind: &str, name: &Name| notify(format!("warning: the filter names {kind} {name}, which does not exist"));
    // The destination is saved by now, so a failed lookup must not fail the command.
    if !filter.rulesets.is_empty()
        && let Ok(rulesets) = ctx.cluster.rulesets().await
    {
        let exists = |name: &Name| rulesets.iter().any(|it| names::has_name(it.key.as_ref(), name.as_str()));
        filter.rulesets.iter().filter(|name| !exists(name)).for_each(|name| warn("the ruleset", name));
    }
    if !filter.corpora.is_empty()
        && let Ok(corpora) = ctx.cluster.corpora().await
    {
        let exists = |name: &Name| corpora.iter().any(|it| names::has_name(it.key.as_ref(), name.as_str()));
        filter.corpora.iter().filter(|name| !exists(name)).for_each(|name| warn("the corpus", name));
    }
}
