//! A sink that records the output of a watch.

use std::{collections::BTreeSet, time::Duration};

use futures::future::BoxFuture;
use tokio::{sync::watch, time::timeout};

use crate::{Changes, Sink};

#[derive(Debug, Default)]
pub(crate) struct Recorded {
    pub(crate) keys: BTreeSet<String>,
    pub(crate) relists: usize,
    pub(crate) problem: Option<String>,
    pub(crate) invalid: usize,
    /// Whether deliveries fail.
    pub(crate) is_down: bool,
    pub(crate) refused: usize,
}

#[derive(Default)]
pub(crate) struct Recorder(pub(crate) watch::Sender<Recorded>);

impl Recorder {
    pub(crate) async fn wait_for(&self, condition: impl FnMut(&Recorded) -> bool) {
        let met = timeout(Duration::from_secs(60), self.0.subscribe().wait_for(condition)).await.is_ok();
        assert!(met, "timed out: {:?}", *self.0.borrow());
    }

    /// Waits until `keys` have been delivered, and asserts that no others were. Then clears the recorded keys.
    pub(crate) async fn expect(&self, keys: &[&str]) {
        self.wait_for(|recorded| keys.iter().all(|key| recorded.keys.contains(*key))).await;
        self.0.send_modify(|recorded| assert_eq!(Vec::from_iter(std::mem::take(&mut recorded.keys)), keys));
    }
}

impl Sink for Recorder {
    fn deliver(&self, changes: Changes) -> BoxFuture<'_, Result<(), String>> {
        let mut result = Ok(());
        self.0.send_modify(|recorded| {
            if recorded.is_down {
                recorded.refused += 1;
                result = Err("no leader".to_owned());
            } else {
                recorded.keys.extend(changes.keys.iter().map(|key| key.escape_ascii().to_string()));
                recorded.relists += usize::from(changes.relist);
            }
        });
        Box::pin(std::future::ready(result))
    }

    fn set_problem(&self, problem: Option<String>) {
        self.0.send_modify(|recorded| recorded.problem = problem);
    }

    fn count_invalid(&self) {
        self.0.send_modify(|recorded| recorded.invalid += 1);
    }
}

/// Runs `test` while a watch runs.
pub(crate) async fn during(watch: impl Future<Output = !>, test: impl Future<Output = ()>) {
    tokio::select! {
        never = watch => match never {},
        () = test => {}
    }
}
