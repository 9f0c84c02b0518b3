//! Runs requests to cells that no client waits for.

use std::sync::Mutex;

use tokio::task::JoinSet;
use types::Lock as _;

/// Maximum number of tasks. Each makes at most one call to a cell, so they use at most 1/4 of its limit of 4,096.
const MAX_TASKS: usize = 1024;

/// A bounded set of short tasks. Those that are running when the router stops are cancelled.
#[derive(Default)]
pub(crate) struct Background(Mutex<JoinSet<()>>);

impl Background {
    /// Starts `task`, or drops it if the set is full. Use this only for work that is repeated or repaired later.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let mut tasks = self.0.locked();
        while let Some(result) = tasks.try_join_next() {
            if let Err(error) = result {
                tracing::error!(%error, "background request failed");
            }
        }
        if tasks.len() < MAX_TASKS {
            tasks.spawn(task);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use super::*;

    #[tokio::test]
    async fn full_set_drops_further_tasks() {
        let background = Background::default();
        for _ in 0..=MAX_TASKS {
            background.spawn(pending());
        }
        assert_eq!(background.0.lock().unwrap().len(), MAX_TASKS);
    }
}
