//! Keeps a copy of each cluster's access ledger in object storage, so that a restore does not undo a removal or logout.

use scheduling::{Fact, Ledger};
use store::{Store, keys};
use types::Digest;

use super::{damage::Problem, revocations::Error};

/// Number of times that the copies are listed, if a running cluster keeps replacing its copy.
const READ_ATTEMPTS: usize = 5;

/// Describes a copy as it was written.
pub(crate) struct Written {
    pub(crate) key: String,
    pub(crate) bytes: usize,
    digest: Digest,
    /// Whether older copies remain, because [`remove_before`] failed. The caller repeats it.
    pub(crate) has_older: bool,
}

/// Writes the ledger that a cluster had at the log index `index`, and deletes the cluster's older copies.
pub(crate) async fn write(
    store: &Store,
    cluster_id: &str,
    index: u64,
    ledger: &Ledger,
) -> Result<Written, store::Error> {
    let key = keys::access_ledger(cluster_id, index);
    let json = serde_json::to_vec(&ledger.facts().collect::<Vec<_>>()).expect("a fact consists of strings and numbers");
    let (bytes, digest) = (json.len(), Digest::of(&json));
    // The index determines the content, so this replaces only an equal or a damaged copy.
    Box::pin(store.put(&key, json.into())).await?;
    let has_older = Box::pin(remove_before(store, cluster_id, &key)).await.is_err();
    Ok(Written { key, bytes, digest, has_older })
}

/// Reads a copy, and returns its problem if it is damaged. Fails if the storage's marker is missing.
pub(crate) async fn verify(store: &Store, cluster_id: &str, copy: &Written) -> Result<Option<Problem>, store::Error> {
    if let Some(content) = store.get_optional(&copy.key).await? {
        return Ok((Digest::of(&content) != copy.digest).then_some(Problem::Corrupt));
    }
    store.check_marker().await?;
    // Another member may have been the leader meanwhile, and replaced the copy.
    let listed = store.list(&format!("{}/{cluster_id}", keys::ACCESS)).await?;
    Ok(listed.iter().all(|object| object.key < copy.key).then_some(Problem::Missing))
}

/// Deletes only older copies, because another member may have become the leader and written a newer one.
pub(crate) async fn remove_before(store: &Store, cluster_id: &str, key: &str) -> Result<(), store::Error> {
    for object in store.list(&format!("{}/{cluster_id}", keys::ACCESS)).await? {
        if object.key.as_str() < key {
            store.remove(&object.key).await?;
        }
    }
    Ok(())
}

/// Returns the facts of all copies, without merging them.
pub(super) async fn read(store: &Store) -> Result<Vec<Fact>, Error> {
    let mut attempt = 1;
    loop {
        match Box::pin(read_listed(store)).await {
            Err(Error::Storage(store::Error::NotFound { .. })) if attempt < READ_ATTEMPTS => attempt += 1,
            result => return result,
        }
    }
}

async fn read_listed(store: &Store) -> Result<Vec<Fact>, Error> {
    let mut facts = Vec::new();
    for object in store.list(keys::ACCESS).await? {
        if object.key.ends_with(".json") {
            let copy = serde_json::from_slice::<Vec<Fact>>(&store.get(&object.key).await?);
            facts.extend(copy.map_err(|source| Error::Corrupt { key: object.key, source })?);
        }
    }
    Ok(facts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn damaged_copy_is_detected_and_replaced_at_the_same_index() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&format!("file://{}", dir.path().display())).unwrap();
        let write_at = async |index| write(&store, "blue", index, &Ledger::default()).await.unwrap();
        let copy = write_at(9).await;
        let problem = async || verify(&store, "blue", &copy).await.unwrap();
        store.put(&copy.key, "[ ]".into()).await.unwrap();
        assert_eq!(problem().await, Some(Problem::Corrupt));
        write_at(9).await;
        assert_eq!(problem().await, None);
        store.remove(&copy.key).await.unwrap();
        assert_eq!(problem().await, Some(Problem::Missing));
        write_at(10).await;
        assert_eq!(problem().await, None);
    }

    #[tokio::test]
    async fn copy_replaces_only_older_copies_of_its_cluster() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&format!("file://{}", dir.path().display())).unwrap();
        for (cluster_id, index) in [("blue-2", 1), ("blue", 9), ("blue", 12), ("blue", 10)] {
            write(&store, cluster_id, index, &Ledger::default()).await.unwrap();
        }
        let stored: Vec<_> = store.list(keys::ACCESS).await.unwrap().into_iter().map(|object| object.key).collect();
        assert_eq!(stored, [("blue-2", 1), ("blue", 10), ("blue", 12)].map(|(id, at)| keys::access_ledger(id, at)));

        store.put(&stored[0], "[".into()).await.unwrap();
        assert!(matches!(read(&store).await, Err(Error::Corrupt { key, .. }) if key == stored[0]));
        assert!(read(&store).await.unwrap_err().to_string().contains("Deleting it can undo logouts"));
    }
}
