//! Keeps the descriptions of changes that are too long for an audit record, such as the IDs of 10,000 triaged findings.
//!
//! Every member holds the recent records in memory, so a long description goes to object storage before its command is
//! proposed. The record holds the description's digest and its start, and the reader restores the rest.

use std::time::Duration;

use scheduling::{AuditAction, redact};
use store::{Store, keys};
use tokio::time::timeout;
use types::Digest;

/// The start of a description that refers to an object. The digest and a colon follow. No other description starts
/// like this.
const REFERENCE: &str = "shortened from ";
/// Timeout for a storage request. Kept short because a caller is waiting.
const STORAGE_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns `action` with the description `change`. If the storage is unavailable, the record holds the whole text.
pub(crate) async fn attach(store: &Store, action: AuditAction, change: &str) -> AuditAction {
    let (action, change) = (action.with_change(change), redact(change));
    if action.change == change {
        return action;
    }
    let digest = Digest::of(change.as_bytes());
    let key = keys::audit_change(action.tenant.as_ref(), &digest);
    match timeout(STORAGE_TIMEOUT, Box::pin(store.put(&key, change.clone().into_bytes().into()))).await {
        Ok(Ok(_)) => action.with_change(format!("{REFERENCE}{digest}: {change}")),
        Ok(Err(_)) | Err(_) => AuditAction { change, ..action },
    }
}

/// Replaces a shortened description with the whole text. It stays shortened, and says so, if its object cannot be read.
pub(crate) async fn restore(store: &Store, action: &mut AuditAction) {
    let reference = action.change.strip_prefix(REFERENCE).and_then(|rest| rest.split_once(':'));
    let Some(digest) = reference.and_then(|(digest, _)| digest.parse::<Digest>().ok()) else { return };
    let key = keys::audit_change(action.tenant.as_ref(), &digest);
    if let Ok(Ok(bytes)) = timeout(STORAGE_TIMEOUT, Box::pin(store.get(&key))).await
        && Digest::of(&bytes) == digest
    {
        action.change = String::from_utf8_lossy(&bytes).into_owned();
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[tokio::test]
    async fn long_description_is_restored_without_its_secrets() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&format!("file://{}", dir.path().display())).unwrap();
        let action = || AuditAction::automatic("Scan/PutCorpus");
        assert_eq!(attach(&store, action(), "created").await.change, "created");

        let change = |password: &str| format!("{} url s3://{password}@bucket/in", "x".repeat(5_000));
        let shortened = attach(&store, action(), &change("key:hunter2")).await;
        assert_eq!(shortened.change.chars().count(), 1_000);
        let mut restored = shortened.clone();
        restore(&store, &mut restored).await;
        assert_eq!(restored.change, change("***"));

        fs::remove_dir_all(dir.path().join("audit")).unwrap();
        let mut lost = shortened.clone();
        restore(&store, &mut lost).await;
        assert_eq!(lost, shortened);

        fs::write(dir.path().join("audit"), "not a directory").unwrap();
        assert_eq!(attach(&store, action(), &change("key:hunter2")).await.change, change("***"));
    }
}
