//! `dragnet corpus add` and `set`: save the settings of a corpus, and name those that changed.

use std::{fs, path::PathBuf, time::Duration};

use anyhow::{Result, bail};
use client::{
    corpora::Saved,
    datasets::{DatasetStatus, KNOWN_BAD_RULESET},
    text::error_chain,
};
use protocol::corpus_settings::{self, Change};
use serde_json::json;
use tokio::time::{Instant, sleep};
use types::{ArchivePatch, CorpusPatch, CorpusSpec, DatasetRole, Name};

use super::{
    bucket_url, dataset_warnings, datasets, file_url, join_names,
    options::SettingArgs,
    resolve_dir,
    status::{Settings, on_or_off},
};
use crate::{
    commands::Context,
    render::{archives, bytes, one_line},
    report::notify,
};

/// Time to wait for transient dataset warnings to clear. They occur, for example, just after the dataset servers start.
const DATASET_WARNING_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The location is listed periodically, and new files are scanned as they arrive. Scan workers must be able to read it \
under the same path.

Repeating the command resets --max-file-size, --list-every, --dataset, --include and --exclude if they are omitted. \
`dragnet corpus set` keeps them.

Examples:
  dragnet corpus add programs /usr/bin
  dragnet corpus add incoming /srv/incoming --list-every 2s --max-file-size 1GiB
  dragnet corpus add programs /usr/bin --dataset nsrl:good --dataset bazaar:bad
  dragnet corpus add windows s3://bucket/uploads --include '**/*.exe' --include '**/*.dll'
  dragnet corpus add samples s3://bucket/samples --events webhook --index
  dragnet corpus add programs file:///usr/bin")]
pub struct Add {
    /// Name of the corpus, from a-z, 0-9, '-' and '.'
    name: Name,
    /// A directory, or a URL that begins with file://, s3://, gs:// or az://
    #[arg(value_name = "PATH|URL")]
    location: PathBuf,
    #[command(flatten)]
    settings: SettingArgs,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Turning archives on or off rescans the corpus. Raising a limit rescans only the files that reached it, and changing \
the datasets only those whose values change. The other settings cause no rescan. In Kubernetes, change the Corpus resource instead.

Examples:
  dragnet corpus set programs --archives
  dragnet corpus set programs --all-hashes
  dragnet corpus set programs --dataset nsrl:good --dataset bazaar:bad
  dragnet corpus set programs --exclude '**/*.log' --no-datasets
  dragnet corpus set incoming --max-archive-depth 12 --max-archive-size 16GiB
  dragnet corpus set incoming --events inotify --list-every auto --index")]
pub struct Set {
    /// Name of the corpus
    name: Name,
    #[command(flatten)]
    settings: SettingArgs,
}

pub(super) async fn add(Add { name, location, settings }: Add, ctx: &mut Context) -> Result<()> {
    let url = match bucket_url(&location) {
        Some(url) => url,
        None => {
            let dir = resolve_dir(&location)?;
            if let Err(error) = fs::read_dir(&dir) {
                // This is only a warning, because the workers may run as another user that can read the directory.
                notify(format!("warning: you cannot read {} ({error}); make sure that the workers can", dir.display()));
            }
            file_url(&dir)?
        }
    };
    let mut patch = CorpusPatch { default_containers: true, ..settings.patch()? };
    patch.adaptive_listing.get_or_insert(true);
    // Repeat the current archive limits, because the cluster would reset the omitted ones.
    if let Some(ArchivePatch::On(_)) = patch.archives
        && let Some(existing) = ctx.cluster.corpus(&name).await?
        && let Ok(spec) = patch.clone().apply(existing.spec())
    {
        patch.archives = spec.archives.map(ArchivePatch::On);
    }
    let mut saved = ctx.cluster.add_corpus(&name, url, patch).await?;
    let bad_sets = check_datasets(&name, &mut saved, ctx).await;
    if saved.before.is_some() && !ctx.out.is_json() {
        ctx.out.line(format!("corpus {name} already exists"))?;
    }
    report(&name, saved, &bad_sets, ctx)
}

pub(super) async fn set(Set { name, settings }: Set, ctx: &mut Context) -> Result<()> {
    let patch = settings.patch()?;
    if patch == CorpusPatch::default() {
        bail!("nothing to change; pass --archives, --events, --index or another option that --help lists");
    }
    let has_datasets = patch.datasets.is_some();
    let mut saved = ctx.cluster.set_corpus(&name, patch).await?;
    let bad_sets = if has_datasets { check_datasets(&name, &mut saved, ctx).await } else { Vec::new() };
    report(&name, saved, &bad_sets, ctx)
}

/// Adds the warnings about the corpus's datasets, and returns the bad sets for which [`KNOWN_BAD_RULESET`] hunts.
///
/// A failure is only a warning, because the corpus is saved.
async fn check_datasets(name: &Name, saved: &mut Saved, ctx: &Context) -> Vec<Name> {
    let checked = async {
        add_dataset_warnings(name, saved, ctx).await?;
        hunted_bad_sets(name, &saved.after, ctx).await
    };
    checked.await.unwrap_or_else(|error| {
        saved.warnings.push(format!("failed to check the datasets: {}", error_chain(&error)));
        Vec::new()
    })
}

/// Polls until no dataset warning is transient or `DATASET_WARNING_TIMEOUT` has elapsed, and adds the remaining ones.
async fn add_dataset_warnings(name: &Name, saved: &mut Saved, ctx: &Context) -> client::Result<()> {
    let started = Instant::now();
    while let Some(corpus) = ctx.cluster.corpus(name).await? {
        if corpus.dataset_notes.iter().any(|note| note.passing) && started.elapsed() < DATASET_WARNING_TIMEOUT {
            sleep(DATASET_WARNING_TIMEOUT / 20).await;
            continue;
        }
        saved
            .warnings
            .extend(corpus.dataset_notes.iter().map(|note| format!("dataset {}: {}", note.dataset, note.note)));
        saved.warnings.extend(DatasetStatus::from_corpus(&corpus).warnings());
        saved.dataset_notes = corpus.dataset_notes;
        break;
    }
    Ok(())
}

async fn hunted_bad_sets(name: &Name, spec: &CorpusSpec, ctx: &Context) -> client::Result<Vec<Name>> {
    let is_bad = |dataset: &&Name| spec.dataset_roles.get(*dataset) == Some(&DatasetRole::Bad);
    let bad_sets: Vec<Name> = spec.datasets.iter().filter(is_bad).cloned().collect();
    if !bad_sets.is_empty() && ctx.cluster.hunts_known_bad(name).await? { Ok(bad_sets) } else { Ok(Vec::new()) }
}

fn report(name: &Name, saved: Saved, bad_sets: &[Name], ctx: &mut Context) -> Result<()> {
    let Saved { id, created, before, after, dataset_notes, warnings } = saved;
    warnings.iter().for_each(|warning| notify(format!("warning: {}", one_line(warning))));
    let changes = corpus_settings::changes(before.as_ref().unwrap_or(&after), &after);
    if ctx.out.is_json() {
        let change = |it: &Change| json!({"setting": it.setting, "before": it.before, "after": it.after});
        let mut value = json!(Settings::from(after));
        (value["name"], value["id"], value["created"]) = (json!(name), json!(id), json!(created));
        (value["changes"], value["warnings"]) = (changes.iter().map(change).collect(), json!(warnings));
        value["dataset_notes"] = json!(dataset_warnings(&dataset_notes));
        value["known_bad_ruleset"] = json!((!bad_sets.is_empty()).then_some(KNOWN_BAD_RULESET));
        return ctx.out.value(&value);
    }
    let hunted = format!("ruleset {KNOWN_BAD_RULESET} hunts for the files listed in {}", join_names(bad_sets));
    let Some(before) = before else {
        let enrichment =
            datasets::declarations(&after).map(|datasets| format!("; its files are looked up in {datasets}"));
        ctx.out.line(format!("corpus {name} added: {}{}", after.url, enrichment.unwrap_or_default()))?;
        if !bad_sets.is_empty() {
            ctx.out.line(hunted)?;
        }
        return ctx.out.line("listing its files; see `dragnet corpus list` and `dragnet hunt watch`");
    };
    if changes.is_empty() {
        return ctx.out.line(format!("corpus {name}: no setting changed"));
    }
    for change in changes {
        let (label, new) = describe(change.setting, &change.after, &after);
        let (_, old) = describe(change.setting, &change.before, &before);
        ctx.out.line(format!("corpus {name}: {} {new} (was {old})", label.replace('_', " ")))?;
    }
    if before.archives.is_some() != after.archives.is_some() {
        ctx.out.line(format!("corpus {name}: its files will be rescanned"))?;
    }
    if datasets::declarations(&before) != datasets::declarations(&after) {
        ctx.out.line(format!("corpus {name}: files whose dataset values change will be rescanned"))?;
        if !bad_sets.is_empty() {
            ctx.out.line(hunted)?;
        }
    }
    Ok(())
}

/// Returns the label and the readable form of a setting that has `value` in `spec`.
fn describe<'a>(setting: &'a str, value: &str, spec: &CorpusSpec) -> (&'a str, String) {
    match setting {
        "max_file_bytes" => ("size limit", bytes(spec.max_file_bytes)),
        "max_container_bytes" => ("container size limit", archives::container_limit(spec.max_container_bytes())),
        "scan_large_files" => ("scanning of large files", value.to_owned()),
        "listing_interval_ms" => ("listing interval", format!("{:?}", Duration::from_millis(spec.listing_interval_ms))),
        "archives" => (setting, archives::setting(spec.archives)),
        "no_compaction" => ("compaction", on_or_off(!spec.no_compaction).to_owned()),
        _ if value == "[]" => (setting, "none".to_owned()),
        _ => (setting, one_line(value.strip_prefix('[').and_then(|list| list.strip_suffix(']')).unwrap_or(value))),
    }
}
