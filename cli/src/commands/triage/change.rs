//! Sends a change of triage to the cluster, and saves its undo file even if the change fails or is interrupted.

use std::{
    pin::pin,
    sync::atomic::{AtomicBool, Ordering},
};

use anyhow::{Context as _, Result};
use authoring::copies::Plan;
use client::{
    Cluster,
    triage::{MAX_FINDINGS_PER_CALL, TriageUpdate},
};
use findings::FindingId;

use super::undo::Recording;
use crate::{
    render::{count, one_line, plural},
    report::notify,
    signals::Interrupt,
};

/// Changes the triage of findings, and prints the command that undoes the change.
pub(in crate::commands) async fn change(
    findings: &[FindingId],
    update: TriageUpdate<'_>,
    cluster: &Cluster,
) -> Result<()> {
    Box::pin(change_with(None, findings, update, cluster)).await
}

/// Like [`change`], but first adds the suppressions of `plan`, which the undo also removes.
pub(super) async fn change_with(
    plan: Option<&Plan>,
    findings: &[FindingId],
    update: TriageUpdate<'_>,
    cluster: &Cluster,
) -> Result<()> {
    let recording = Recording::start(findings, update, cluster).await?;
    let interrupt = Interrupt::listen()?;
    let is_stopping = AtomicBool::new(false);
    let mut sending = pin!(async {
        let added = match plan {
            Some(plan) => Box::pin(plan.suppress(cluster, update.note)).await?,
            None => Vec::new(),
        };
        let result = in_batches(findings, &is_stopping, |batch| cluster.update_triage(batch, update)).await;
        // A failure may follow batches that succeeded.
        if result.is_ok() || findings.len() > MAX_FINDINGS_PER_CALL {
            recording.finish(added.clone(), cluster).await;
        }
        if result.is_err()
            && let Some(warning) = Plan::withdraw(cluster, &added).await
        {
            notify(format!("warning: {}", one_line(&warning)));
        }
        result
    });
    let interrupted = tokio::select! {
        result = &mut sending => {
            result?;
            // A script that changes one finding at a time must still see the signal.
            interrupt.try_recv()
        }
        interrupted = interrupt.recv() => {
            is_stopping.store(true, Ordering::Relaxed);
            notify("note: stopping once the change can be undone; press Ctrl-C again to exit without an undo file");
            sending.await?;
            Some(interrupted)
        }
    };
    match interrupted {
        Some(interrupted) => Err(interrupted.into()),
        None => Ok(()),
    }
}

/// Applies `change` to findings, one call to the cluster at a time. Stops after a call if `is_stopping` is set.
pub(super) async fn in_batches<'a, F: Future<Output = client::Result<()>>>(
    findings: &'a [FindingId],
    is_stopping: &AtomicBool,
    change: impl Fn(&'a [FindingId]) -> F,
) -> Result<()> {
    let progress =
        |done: usize| format!("stopped after {} of {}", count(done as u64), plural(findings.len() as u64, "finding"));
    let mut done = 0;
    for batch in findings.chunks(MAX_FINDINGS_PER_CALL) {
        let result = Box::pin(change(batch)).await;
        match done {
            0 => result?,
            _ => result.with_context(|| progress(done))?,
        }
        done += batch.len();
        if is_stopping.load(Ordering::Relaxed) {
            notify(format!("note: {}", progress(done)));
            break;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::{cell::Cell, future::ready};

    use super::*;

    #[tokio::test]
    async fn signal_stops_a_change_after_the_current_call() {
        let findings = vec![FindingId::from_bytes([1; 16]); 3 * MAX_FINDINGS_PER_CALL];
        let is_stopping = AtomicBool::new(false);
        let calls = Cell::new(0);
        let change = |_| {
            calls.set(calls.get() + 1);
            is_stopping.store(calls.get() == 2, Ordering::Relaxed);
            ready(Ok(()))
        };
        in_batches(&findings, &is_stopping, change).await.unwrap();
        assert_eq!(calls.get(), 2);
    }
}
