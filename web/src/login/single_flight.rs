//! Lets concurrent requests for the same key share one call to the cluster.

use std::{
    collections::HashMap,
    hash::Hash,
    sync::{Arc, Mutex, Weak},
};

use tokio::sync::OnceCell;
use types::Lock as _;

/// The calls in progress. There is at most one for each open connection.
pub(super) struct SingleFlight<K, V>(Mutex<HashMap<K, Weak<OnceCell<V>>>>);

impl<K, V> Default for SingleFlight<K, V> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Eq + Hash, V: Clone> SingleFlight<K, V> {
    /// Returns the result of the call in progress for `key`. Runs `call` if there is none, or if that one is cancelled.
    pub(super) async fn run(&self, key: K, call: impl Future<Output = V>) -> V {
        let result = self.join(key);
        result.get_or_init(|| call).await.clone()
    }

    fn join(&self, key: K) -> Arc<OnceCell<V>> {
        let mut calls = self.0.locked();
        if let Some(result) = calls.get(&key).and_then(Weak::upgrade).filter(|result| !result.initialized()) {
            return result;
        }
        calls.retain(|_, result| result.strong_count() > 0);
        let result = Arc::new(OnceCell::new());
        calls.insert(key, Arc::downgrade(&result));
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_concurrent_calls_for_one_key_are_shared() {
        let calls = SingleFlight::default();
        let call = async |value: u32| {
            tokio::task::yield_now().await;
            value
        };
        assert_eq!(tokio::join!(calls.run("a", call(1)), calls.run("a", call(2)), calls.run("b", call(3))), (1, 1, 3));
        assert_eq!(calls.run("a", call(4)).await, 4);
        assert_eq!(calls.0.locked().len(), 1);
    }
}
