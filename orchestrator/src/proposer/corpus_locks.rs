//! Locks that serialize the changes to each corpus.

use std::{
    collections::HashMap,
    sync::{Arc, Weak},
};

use tokio::sync::{Mutex, OwnedMutexGuard};
use types::CorpusKey;

/// One lock for each corpus that is being changed.
///
/// A log command holds all of a corpus's settings. A change must therefore hold the lock from reading the settings
/// until its command is committed, or it could undo another change.
#[derive(Default)]
pub(crate) struct CorpusLocks(Mutex<HashMap<CorpusKey, Weak<Mutex<()>>>>);

impl CorpusLocks {
    /// Waits for the lock of a corpus, which need not exist.
    pub(crate) async fn lock(&self, key: &CorpusKey) -> OwnedMutexGuard<()> {
        let mut locks = self.0.lock().await;
        locks.retain(|_, lock| lock.strong_count() > 0);
        let lock = locks.get(key).and_then(Weak::upgrade).unwrap_or_default();
        locks.insert(key.clone(), Arc::downgrade(&lock));
        drop(locks);
        lock.lock_owned().await
    }
}
