//! Carries out the deletions that garbage collection has planned.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use scheduling::{AuditAction, State};
use store::{ObjectInfo, Store};
use tonic::Status;

use super::Deletions;
use crate::{audit::AuditLog, maintenance::Pins};

/// Maximum number of concurrent deletions.
const MAX_CONCURRENT_REQUESTS: usize = 64;
/// Number of objects per batch of deletions. Before each batch, the collector confirms that its plan is still valid.
const BATCH_SIZE: usize = 256;

#[derive(Debug, thiserror::Error)]
pub(crate) enum SweepError {
    #[error(transparent)]
    Storage(#[from] store::Error),
    /// Garbage collection stopped because the leader changed, or because a tenant began moving to this cell.
    #[error(transparent)]
    Interrupted(#[from] Status),
}

impl From<SweepError> for Status {
    fn from(error: SweepError) -> Self {
        match error {
            // The store has retried the request, and a client's retry would repeat the whole collection.
            SweepError::Storage(error) => protocol::client::failing_persistently(format!(
                "failed to collect garbage in the object storage: {}",
                error.summary()
            )),
            SweepError::Interrupted(status) => status,
        }
    }
}

/// Changes to the object storage, in the order in which they are made.
#[derive(Default)]
pub(super) struct Plan {
    pub(super) overdue: Vec<ObjectInfo>,
    /// The keys and contents of new mark files.
    pub(super) new_marks: Vec<(String, Bytes)>,
    /// The keys of the mark files that the new ones replace.
    pub(super) old_marks: Vec<String>,
}

/// Executes plans. Only tests leave out any of the optional parts.
pub(crate) struct Sweeper<'a> {
    pub(crate) store: &'a Store,
    /// The state from which the plans are computed.
    pub(crate) state: &'a State,
    pub(crate) deletions: Option<&'a Deletions>,
    /// Spares the objects of started findings that the state did not know.
    pub(crate) pins: Option<&'a Pins>,
    pub(crate) audit: Option<(&'a AuditLog, AuditAction)>,
}

impl Sweeper<'_> {
    /// Deletes the objects whose retention period has ended, and then replaces the mark files.
    pub(super) async fn sweep(&self, plan: Plan) -> Result<(), SweepError> {
        // Write the audit record first, so that no object is deleted without one.
        if let Some((audit, action)) = &self.audit
            && !plan.overdue.is_empty()
        {
            audit.record(action.clone().with_change(describe(&plan.overdue))).await?;
        }
        for batch in plan.overdue.chunks(BATCH_SIZE) {
            let batch = match self.pins {
                Some(pins) => Box::pin(pins.spare_started(batch)).await?,
                None => batch.to_vec(),
            };
            let _permit = match self.deletions {
                Some(deletions) => Some(deletions.permit(self.state).await?),
                None => None,
            };
            remove(self.store, batch).await?;
        }
        for (key, content) in plan.new_marks {
            self.store.put(&key, content).await?;
        }
        for key in plan.old_marks {
            self.store.remove(&key).await?;
        }
        Ok(())
    }
}

/// Summarizes deletions for the audit log. Objects are counted by kind. Findings objects are also broken down by
/// tenant.
fn describe(overdue: &[ObjectInfo]) -> String {
    let mut prefixes: BTreeMap<String, u64> = BTreeMap::new();
    for object in overdue {
        let depth = if object.key.starts_with("findings/") { 2 } else { 1 };
        *prefixes.entry(object.key.split('/').take(depth).collect::<Vec<_>>().join("/")).or_default() += 1;
    }
    let prefixes: Vec<_> = prefixes.iter().map(|(prefix, objects)| format!("{objects} in {prefix}")).collect();
    let bytes: u64 = overdue.iter().map(|object| object.bytes).sum();
    format!("deleting unreferenced objects of {bytes} bytes: {}", prefixes.join(", "))
}

/// Deletes the objects in `listed`. Spares any that may have been rewritten since the listing, because the state may be
/// about to reference them again.
async fn remove(store: &Store, listed: Vec<ObjectInfo>) -> Result<(), store::Error> {
    let removals = stream::iter(listed).map(async |listed: ObjectInfo| match store.stat(&listed.key).await? {
        Some(now) if (1..=listed.written_at_ms).contains(&now.written_at_ms) => store.remove(&listed.key).await,
        Some(_) | None => Ok(()),
    });
    removals.buffer_unordered(MAX_CONCURRENT_REQUESTS).try_collect().await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn object_rewritten_during_a_sweep_is_kept() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&format!("file://{}", dir.path().display())).unwrap();
        store.put("manifests/a", "files".into()).await.unwrap();
        let listed = store.stat("manifests/a").await.unwrap().unwrap();
        remove(&store, vec![ObjectInfo { written_at_ms: listed.written_at_ms - 1, ..listed.clone() }]).await.unwrap();
        assert_eq!(store.stat("manifests/a").await.unwrap().as_ref(), Some(&listed));
        // A server may omit fractional seconds when queried for a single object.
        remove(&store, vec![ObjectInfo { written_at_ms: listed.written_at_ms + 250, ..listed }]).await.unwrap();
        assert_eq!(store.stat("manifests/a").await.unwrap(), None);

        store.put("manifests/b", "files".into()).await.unwrap();
        let listed = store.stat("manifests/b").await.unwrap().unwrap();
        let file = std::fs::File::options().write(true).open(dir.path().join("manifests/b")).unwrap();
        file.set_modified(std::time::UNIX_EPOCH).unwrap();
        remove(&store, vec![listed]).await.unwrap();
        assert!(store.stat("manifests/b").await.unwrap().is_some(), "the modification time is unknown");
    }
}
