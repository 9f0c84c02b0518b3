//! `dragnet up --restore`: creates the cluster from a backup.
//!
//! The first member's directory is written before any process starts. The others then join it, as in a new cluster.

use std::{path::Path, time::Duration};

use anyhow::{Context as _, Result, bail};
use cli::report::UsageError;
use orchestrator::offline_restore::{self, Restored};
use url::Url;

use super::{
    layout::{Layout, MEMBER_COUNTS, Settings},
    ports, print_status,
};

/// Restores the backup at `backup`, or the newest one under it. Fails if any member has data.
pub(super) async fn run(backup: &str, layout: &Layout, settings: &Settings) -> Result<()> {
    check_directory(layout, settings)?;
    let backup = to_url(backup)?;
    // The member's address becomes part of its data.
    ports::check_free(settings.port, settings.orchestrators, &[], Duration::ZERO, settings.bootstrapped).await?;
    let storage = settings.storage.clone().map_or_else(|| layout.storage_url(), Ok)?;
    // The directory's lock already keeps other clusters away from the default storage.
    if settings.storage.is_some() {
        let on_wait = || print_status("waiting up to 1 minute, to make sure that the old cluster has stopped");
        offline_restore::wait_until_unused(&storage, on_wait).await?;
    }
    let address = settings.addresses().remove(0);
    let restored = match offline_restore::restore_into(&layout.orchestrator(1), &address, &backup, &storage).await {
        Ok(restored) => restored,
        Err(error) if error.is_wrong_storage() => {
            return Err(error).context(format!(
                "a backup has no rules or findings; copy the old cluster's `objects` directory into {}, or pass its \
                 --storage",
                layout.root().display()
            ));
        }
        Err(error) => return Err(error).context("failed to restore the backup"),
    };
    layout.save(&Settings { bootstrapped: true, ..settings.clone() })?;
    report(&restored, layout);
    Ok(())
}

fn check_directory(layout: &Layout, settings: &Settings) -> Result<()> {
    if settings.is_site() {
        bail!(UsageError(
            "this directory has a site, whose cells are restored one by one; use another --dir".to_owned()
        ));
    }
    let members = 1..=MEMBER_COUNTS.into_iter().max().unwrap_or(1);
    if members.map(|member| layout.orchestrator(member)).any(|dir| offline_restore::has_data(&dir)) {
        bail!(UsageError(format!(
            "{} already has a cluster, and nothing was changed; omit --restore to start it. To replace it, first move \
             its orchestrator-* directories elsewhere",
            layout.root().display()
        )));
    }
    Ok(())
}

/// Converts a path to a URL, and returns a URL unchanged.
fn to_url(backup: &str) -> Result<String> {
    if backup.contains("://") {
        return Ok(backup.to_owned());
    }
    let path = Path::new(backup).canonicalize().with_context(|| UsageError(format!("failed to find {backup}")))?;
    Ok(Url::from_file_path(path).ok().context("failed to convert the path to a URL")?.into())
}

fn report(Restored { url, taken_at }: &Restored, layout: &Layout) {
    print_status(&format!(
        "restored {url}. Changes after {taken_at} are lost, such as new corpora, rules, triage and suppressions. Files \
         that were scanned since then are scanned again, and their alerts may be repeated"
    ));
    if !layout.keyring().exists() {
        print_status(&format!(
            "warning: {} was missing, so the secrets of alert destinations and feeds cannot be decrypted; copy the old \
             keys there, or set the secrets again",
            layout.keyring().display()
        ));
    }
}
