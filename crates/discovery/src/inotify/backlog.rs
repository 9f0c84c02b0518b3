//! Queues the keys of changed files. The inotify thread adds the keys, and they stay queued until they are sent to the
//! cluster.

use std::{
    collections::{HashSet, VecDeque},
    sync::Mutex,
};

use tokio::sync::Notify;
use types::Lock as _;

use crate::Changes;

/// Maximum number of queued keys. With 100-byte keys, a full queue takes about 20 MB. If the queue overflows, a full
/// listing finds the remaining changes.
pub(super) const MAX_KEYS: usize = 65_536;

/// A bounded queue of file keys, without duplicates. The inotify thread fills the queue, and one async task drains it.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    queue: Mutex<Queue>,
    changed: Notify,
}

#[derive(Debug, Default)]
struct Queue {
    order: VecDeque<Vec<u8>>,
    keys: HashSet<Vec<u8>>,
    relist: bool,
}

impl Backlog {
    pub(super) fn push(&self, key: Vec<u8>) {
        let mut queue = self.queue.locked();
        if queue.keys.len() >= MAX_KEYS {
            queue.relist |= !queue.keys.contains(&key);
        } else if queue.keys.insert(key.clone()) {
            queue.order.push_back(key);
        }
        self.changed.notify_one();
    }

    /// Requests a full listing.
    pub(super) fn relist(&self) {
        self.queue.locked().relist = true;
        self.changed.notify_one();
    }

    /// Waits for changes, then removes and returns up to `limit` keys, oldest first.
    pub(super) async fn take(&self, limit: usize) -> Changes {
        loop {
            let changes = self.take_now(limit);
            if !changes.is_empty() {
                return changes;
            }
            self.changed.notified().await;
        }
    }

    fn take_now(&self, limit: usize) -> Changes {
        let mut queue = self.queue.locked();
        let count = limit.min(queue.order.len());
        let keys: Vec<_> = queue.order.drain(..count).collect();
        for key in &keys {
            queue.keys.remove(key);
        }
        Changes { keys, objects: Vec::new(), relist: std::mem::take(&mut queue.relist) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overflow_requests_a_listing() {
        let backlog = Backlog::default();
        (0..MAX_KEYS).chain(0..10).for_each(|number| backlog.push(number.to_string().into_bytes()));
        assert_eq!(backlog.take_now(1), Changes { keys: vec![b"0".to_vec()], ..Changes::default() });
        backlog.push(b"0".to_vec());
        backlog.push(b"one too many".to_vec());
        let rest = backlog.take_now(usize::MAX);
        assert_eq!((rest.len(), rest.relist, rest.keys.last()), (MAX_KEYS, true, Some(&b"0".to_vec())));
        assert!(backlog.take_now(1).is_empty());
    }
}
