//! `dragnet triage undo`, and the files in which a change of several findings saves their earlier triage.

use std::{
    fs,
    io::Write as _,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use client::{Cluster, triage::TriageUpdate};
use findings::FindingId;
use findings_index::{Triage, UndoStep};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::{
    commands::Context,
    dirs::cache_dir,
    render::{one_line, plural},
    report::notify,
};

/// Age at which the next change deletes an undo file.
const MAX_FILE_AGE: Duration = Duration::from_secs(7 * 24 * 3_600);

#[derive(Serialize, Deserialize)]
struct UndoFile {
    tenant: String,
    steps: Vec<UndoStep>,
}

/// The earlier triage of the findings that a command is about to change.
pub(super) struct Recording {
    steps: Vec<UndoStep>,
    /// The position in the tenant's triage before the change.
    cursor: String,
}

impl Recording {
    pub(super) async fn start(ids: &[FindingId], update: TriageUpdate<'_>, cluster: &Cluster) -> Result<Self> {
        let (triage, cursor) = read_triage(cluster, "").await?;
        Ok(Self { steps: triage.undo_steps(ids, update), cursor })
    }

    /// Saves the undo file, and prints the command that uses it. Prints nothing if no finding would change.
    pub(super) async fn finish(mut self, cluster: &Cluster) {
        if self.steps.is_empty() {
            return;
        }
        // Without the user of the change, an undo still compares the values.
        if let Ok((changed, _)) = read_triage(cluster, &self.cursor).await {
            changed.set_undo_user(&mut self.steps);
        }
        match save(&UndoFile { tenant: cluster.tenant().to_string(), steps: self.steps }) {
            Ok(path) => notify(format!("note: to undo this, run `dragnet triage undo {}`", path.display())),
            Err(error) => notify(format!("warning: this change cannot be undone: {error:#}")),
        }
    }
}

pub(super) async fn run(path: &Path, ctx: &mut Context) -> Result<()> {
    let bytes = fs::read(path).with_context(|| format!("failed to read {}", path.display()))?;
    let UndoFile { tenant, steps } = serde_json::from_slice(&bytes)
        .with_context(|| format!("{} is not an undo file; pass the path that the change printed", path.display()))?;
    let current_tenant = ctx.cluster.tenant().to_string();
    ensure!(tenant == current_tenant, "the change was made in another tenant; add --tenant {}", one_line(&tenant));

    let (triage, _) = read_triage(&ctx.cluster, "").await?;
    let plan = triage.plan_undo(&steps);
    for (update, ids) in &plan.updates {
        ctx.cluster.update_triage(ids, *update).await.context("the undo is incomplete; run the command again")?;
    }
    if let Some(warning) = plan.warning() {
        notify(format!("warning: {}", one_line(&warning)));
    }
    if ctx.out.is_json() {
        let skipped: Vec<_> = plan.skipped.iter().map(|(id, user)| json!({ "id": id, "user": user })).collect();
        return ctx.out.value(&json!({ "restored": plan.restored, "skipped": skipped }));
    }
    ctx.out.line(format!("restored the triage of {}", plural(plan.restored, "finding")))
}

/// Returns the decisions after `cursor`, and the position after them.
async fn read_triage(cluster: &Cluster, cursor: &str) -> Result<(Triage, String)> {
    let changes = cluster.triage_changes(cursor).await?;
    let cursor = changes.cursor.clone();
    let mut triage = Triage::default();
    triage.apply(changes);
    Ok((triage, cursor))
}

/// Writes a new file that only this user can read, and returns its path.
fn save(undo: &UndoFile) -> Result<PathBuf> {
    let dir = cache_dir()?.join("undo");
    let failed = || format!("failed to write to {}", dir.display());
    fs::create_dir_all(&dir).with_context(failed)?;
    remove_old_files(&dir);
    let mut file = tempfile::Builder::new().prefix("triage-").suffix(".json").tempfile_in(&dir).with_context(failed)?;
    file.write_all(&serde_json::to_vec(undo)?).with_context(failed)?;
    let (_, path) = file.keep().with_context(failed)?;
    Ok(path)
}

fn remove_old_files(dir: &Path) {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let modified = entry.metadata().and_then(|metadata| metadata.modified());
        if modified.is_ok_and(|time| time.elapsed().is_ok_and(|age| age > MAX_FILE_AGE)) {
            _ = fs::remove_file(entry.path());
        }
    }
}
