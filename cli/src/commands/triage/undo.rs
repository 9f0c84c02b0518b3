//! `dragnet triage undo`, and the files in which each change saves the earlier triage of its findings.

use std::{
    fs,
    io::Write as _,
    path::{Path, PathBuf},
    time::UNIX_EPOCH,
};

use anyhow::{Context as _, Result, ensure};
use authoring::copies::{self, AddedSuppression};
use client::{
    Cluster,
    triage::{TimelineEntry, TriageChanges, TriageUpdate},
};
use findings::FindingId;
use findings_index::{Triage, UndoStep};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::check_ids;
use crate::{
    commands::Context,
    dirs::cache_dir,
    render::{one_line, plural},
    report::notify,
};

/// Number of whole days after which the next change deletes an undo file.
const MAX_AGE_DAYS: u64 = 7;
const SECONDS_PER_DAY: u64 = 24 * 3_600;
const INCOMPLETE: &str = "the undo is incomplete; run the command again";

#[derive(Serialize, Deserialize)]
struct UndoFile {
    tenant: String,
    steps: Vec<UndoStep>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    suppressions: Vec<AddedSuppression>,
}

/// The earlier triage of the findings that a command is about to change.
pub(super) struct Recording {
    steps: Vec<UndoStep>,
    source: Source,
}

/// The way to read the findings' triage again after the change.
enum Source {
    Timeline(FindingId),
    /// The position in the tenant's triage before the change.
    Cursor(String),
}

impl Recording {
    pub(super) async fn start(ids: &[FindingId], update: TriageUpdate<'_>, cluster: &Cluster) -> Result<Self> {
        // Reading all triage would slow down a script that changes one finding at a time.
        if let [id] = ids
            && let Some(triage) = read_one(cluster, *id).await
        {
            return Ok(Self { steps: triage.undo_steps(ids, update), source: Source::Timeline(*id) });
        }
        let (triage, cursor) = read_triage(cluster, "").await?;
        Ok(Self { steps: triage.undo_steps(ids, update), source: Source::Cursor(cursor) })
    }

    /// Saves the undo file, and prints the command that uses it. Prints nothing if there is nothing to undo.
    pub(super) async fn finish(mut self, suppressions: Vec<AddedSuppression>, cluster: &Cluster) {
        if self.steps.is_empty() && suppressions.is_empty() {
            return;
        }
        let changed = match &self.source {
            Source::Timeline(id) => read_one(cluster, *id).await,
            Source::Cursor(cursor) => read_triage(cluster, cursor).await.ok().map(|(triage, _)| triage),
        };
        // Without the user of the change, an undo still compares the values.
        if let Some(changed) = changed {
            changed.set_undo_user(&mut self.steps);
        }
        match save(&UndoFile { tenant: cluster.tenant().to_string(), steps: self.steps, suppressions }) {
            Ok(path) => notify(format!("note: to undo this, run `dragnet triage undo {}`", path.display())),
            Err(error) => notify(format!("warning: this change cannot be undone: {error:#}")),
        }
    }
}

pub(super) async fn run(path: &Path, ctx: &mut Context) -> Result<()> {
    let bytes = fs::read(path).with_context(|| format!("failed to read {}", path.display()))?;
    let UndoFile { tenant, steps, suppressions } = serde_json::from_slice(&bytes)
        .with_context(|| format!("{} is not an undo file; pass the path that the change printed", path.display()))?;
    let current_tenant = ctx.cluster.tenant().to_string();
    ensure!(tenant == current_tenant, "the change was made in another tenant; add --tenant {}", one_line(&tenant));

    let (mut triage, cursor) = read_triage(&ctx.cluster, "").await?;
    let origins: Vec<_> = suppressions.iter().map(AddedSuppression::origin).collect();
    let later = triage.later_false_positives(&steps, &origins);
    let undone = Box::pin(copies::undo(&ctx.cluster, &suppressions, later)).await.context(INCOMPLETE)?;
    // That may have read all findings, and others may have decided meanwhile.
    triage.apply(ctx.cluster.triage_changes(&cursor).await?);
    let plan = triage.plan_undo(&steps);
    plan.execute(&ctx.cluster).await.context(INCOMPLETE)?;
    // The object of a kept finding may have been deleted since the finding was closed.
    let mut reopened: Vec<FindingId> = Vec::new();
    for (update, ids) in &plan.updates {
        if update.state.is_some_and(|state| state.is_open()) {
            reopened.extend(ids);
        }
    }
    if !reopened.is_empty() {
        check_ids(&reopened, &ctx.cluster).await.message.into_iter().for_each(notify);
    }
    for warning in plan.warnings() {
        notify(format!("warning: {}", one_line(&warning)));
    }
    for id in &undone.kept {
        notify(format!(
            "warning: kept suppression {id}, which still hides its findings; it was changed or copied, or a later \
             decision relies on it; `dragnet suppression remove {id}` removes it"
        ));
    }
    if ctx.out.is_json() {
        let skipped: Vec<_> = plan.skipped.iter().map(|(id, user)| json!({ "id": id, "user": user })).collect();
        let mut result = json!({ "restored": plan.restored, "skipped": skipped, "changed": plan.changed });
        if !suppressions.is_empty() {
            result["removed_suppressions"] = json!(undone.removed);
            result["kept_suppressions"] = json!(undone.kept);
        }
        return ctx.out.value(&result);
    }
    ctx.out.line(format!("restored the triage of {}", plural(plan.restored, "finding")))?;
    if undone.removed > 0 {
        ctx.out.line(format!("removed {}", plural(undone.removed, "suppression")))?;
    }
    Ok(())
}

/// Returns the decision about one finding, or `None` if its timeline cannot be read or does not identify the decision.
async fn read_one(cluster: &Cluster, id: FindingId) -> Option<Triage> {
    let mut decisions = Vec::new();
    for entry in cluster.timeline(id).await.ok()? {
        match entry {
            TimelineEntry::Decision(decision) => decisions.push((decision, vec![id])),
            // The timeline mixes the decisions about all versions.
            TimelineEntry::Version(_) => return None,
        }
    }
    decisions.truncate(1);
    let mut triage = Triage::default();
    triage.apply(TriageChanges { decisions, ..TriageChanges::default() });
    Some(triage)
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
    let root = cache_dir()?.join("undo");
    let today = UNIX_EPOCH.elapsed().map_or(0, |time| time.as_secs() / SECONDS_PER_DAY);
    remove_old_days(&root, today);
    // With a directory for each day, no change has to list the files of all earlier ones.
    let dir = root.join(today.to_string());
    let failed = || format!("failed to write to {}", dir.display());
    fs::create_dir_all(&dir).with_context(failed)?;
    let mut file = tempfile::Builder::new().prefix("triage-").suffix(".json").tempfile_in(&dir).with_context(failed)?;
    file.write_all(&serde_json::to_vec(undo)?).with_context(failed)?;
    let (_, path) = file.keep().with_context(failed)?;
    Ok(path)
}

fn remove_old_days(root: &Path, today: u64) {
    for entry in fs::read_dir(root).into_iter().flatten().flatten() {
        let day = entry.file_name().to_str().and_then(|name| name.parse::<u64>().ok());
        if day.is_some_and(|day| today.saturating_sub(day) > MAX_AGE_DAYS) {
            _ = fs::remove_dir_all(entry.path());
        }
    }
}
