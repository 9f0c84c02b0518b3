//! Watches one tenant's hunts and corpora, and triggers reconciles of the resources whose status changed.

use std::{
    collections::{BTreeMap, BTreeSet},
    pin::pin,
    sync::Arc,
    time::Duration,
};

use crd::{Corpus, YaraRuleset};
use kube::runtime::reflector::ObjectRef;
use protocol::v1;
use tokio::{
    sync::mpsc,
    time::{Instant, MissedTickBehavior, interval, sleep, sleep_until, timeout},
};
use tracing::{debug, info};

use super::{
    client::{CachedStatus, Error, HuntStatus, TenantClient},
    eta::Speed,
};

/// Minimum time between hunt status updates on the orchestrator's watch stream.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);
/// Time after which a silent watch is reopened. Silence can mean either that nothing has changed or that the connection
/// is dead.
pub(super) const WATCH_IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// Poll interval for corpora, which change with every listing and have no watch.
const CORPORA_POLL_INTERVAL: Duration = Duration::from_secs(5);
/// Interval between batches of reconcile triggers.
const TRIGGER_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of reconciles to trigger per resource kind and `TRIGGER_INTERVAL`, to limit the rate of status
/// writes.
///
/// The rest are queued in order. The start or end of a hunt bypasses the limit.
const MAX_TRIGGERS_PER_TICK: usize = 20;
/// Delay before reconnecting.
const RECONNECT_DELAY: Duration = Duration::from_secs(2);
/// Time without a response after which the cached status is discarded.
const STALE_AFTER: Duration = Duration::from_secs(30);

#[derive(Clone)]
pub(super) struct TriggerSenders {
    pub(super) ruleset: mpsc::Sender<ObjectRef<YaraRuleset>>,
    pub(super) corpus: mpsc::Sender<ObjectRef<Corpus>>,
}

/// Watches a tenant until `client` is closed. The watch is reopened if it is silent for `idle_timeout`.
pub(super) async fn watch_tenant(client: Arc<TenantClient>, senders: TriggerSenders, idle_timeout: Duration) {
    let mut watcher = Watcher {
        client: Arc::clone(&client),
        senders,
        idle_timeout,
        status: CachedStatus::default(),
        speeds: BTreeMap::new(),
        pending: PendingTriggers::default(),
    };
    info!(orchestrator = %client.key(), "watching orchestrator");
    tokio::select! {
        () = client.closed() => {}
        () = watcher.run() => {}
    }
    client.set_cached_status(None);
    info!(orchestrator = %client.key(), "stopped watching orchestrator");
}

struct Watcher {
    client: Arc<TenantClient>,
    senders: TriggerSenders,
    idle_timeout: Duration,
    status: CachedStatus,
    speeds: BTreeMap<(u32, u32), (u32, Speed)>,
    pending: PendingTriggers,
}

/// Resources to reconcile, oldest first.
#[derive(Default)]
struct PendingTriggers {
    rulesets: Queue,
    corpora: Queue,
}

#[derive(Default)]
struct Queue {
    immediate: BTreeSet<String>,
    deferred: Vec<String>,
}

impl Queue {
    fn add(&mut self, name: &str, immediately: bool) {
        if immediately {
            self.immediate.insert(name.to_owned());
            self.deferred.retain(|waiting| waiting != name);
        } else if !self.immediate.contains(name) && !self.deferred.iter().any(|waiting| waiting == name) {
            self.deferred.push(name.to_owned());
        }
    }

    fn take(&mut self) -> Vec<String> {
        let mut names: Vec<_> = std::mem::take(&mut self.immediate).into_iter().collect();
        names.extend(self.deferred.drain(..self.deferred.len().min(MAX_TRIGGERS_PER_TICK)));
        names
    }
}

impl Watcher {
    async fn run(&mut self) {
        let mut last_response = Instant::now();
        loop {
            match self.open().await {
                Ok(stream) => self.consume(stream, &mut last_response).await,
                Err(error) => debug!(orchestrator = %self.client.key(), %error, "failed to watch hunts"),
            }
            if last_response.elapsed() > STALE_AFTER && self.client.cached_status().is_some() {
                self.client.set_cached_status(None);
                // Every resource must report that its status is unknown.
                self.status.hunts.keys().for_each(|name| self.pending.rulesets.add(name, false));
                self.status.corpora.keys().for_each(|name| self.pending.corpora.add(name, false));
                self.status = CachedStatus::default();
            }
            self.send_triggers().await;
            sleep(RECONNECT_DELAY).await;
        }
    }

    /// Opens the watch, and keeps sending triggers while it waits.
    async fn open(&mut self) -> Result<tonic::Streaming<v1::ListHuntsResponse>, Error> {
        let client = Arc::clone(&self.client);
        let mut opening = pin!(client.watch_hunts(WATCH_INTERVAL));
        loop {
            match timeout(TRIGGER_INTERVAL, &mut opening).await {
                Ok(opened) => return opened,
                Err(_) => self.send_triggers().await,
            }
        }
    }

    /// Consumes the stream until it ends or fails.
    async fn consume(&mut self, mut stream: tonic::Streaming<v1::ListHuntsResponse>, last_response: &mut Instant) {
        let mut tick = interval(TRIGGER_INTERVAL);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut corpora_at = Instant::now();
        let mut idle_at = Instant::now() + self.idle_timeout;
        loop {
            tokio::select! {
                message = stream.message() => match message {
                    Ok(Some(response)) => {
                        *last_response = Instant::now();
                        idle_at = *last_response + self.idle_timeout;
                        if self.update_hunts(response.hunts) {
                            // Files arrived or were scanned, so refresh the corpora before any ruleset is reported as
                            // complete.
                            corpora_at = Instant::now();
                        }
                    }
                    // The connection failed or the leader changed, so reopen the watch.
                    Ok(None) | Err(_) => return,
                },
                () = sleep_until(idle_at) => return,
                () = sleep_until(corpora_at) => {
                    corpora_at = Instant::now() + CORPORA_POLL_INTERVAL;
                    match self.client.corpora().await {
                        Ok(corpora) => {
                            *last_response = Instant::now();
                            self.update_corpora(corpora);
                        }
                        Err(Error::Unreachable(_)) => return,
                        Err(error @ (Error::Busy(_) | Error::Rejected { .. })) => {
                            debug!(orchestrator = %self.client.key(), %error, "failed to list corpora");
                        }
                    }
                }
                _ = tick.tick(), if Instant::now() < corpora_at => self.send_triggers().await,
            }
        }
    }

    /// Updates the cached hunts. Returns whether any changed.
    fn update_hunts(&mut self, hunts: Vec<v1::Hunt>) -> bool {
        let now = Instant::now();
        let mut by_ruleset: BTreeMap<String, Vec<HuntStatus>> = BTreeMap::new();
        let mut live = BTreeSet::new();
        for hunt in hunts {
            let Some(name) = hunt.ruleset.as_ref().map(|key| key.name.clone()) else { continue };
            let hunt_key = (hunt.ruleset_id, hunt.corpus_id);
            live.insert(hunt_key);
            let version = hunt.version.as_ref().and_then(|it| it.version.as_ref()).map_or(0, |version| version.number);
            let (measured_version, speed) = self.speeds.entry(hunt_key).or_default();
            if *measured_version != version {
                (*measured_version, *speed) = (version, Speed::default());
            }
            let done = hunt.stored_files.saturating_sub(hunt.pending_files);
            speed.record(now, done);
            let is_scanning = hunt.pending_files > hunt.held_files && hunt.awaited_datasets.is_empty();
            let eta = is_scanning.then(|| speed.estimate(hunt.pending_files)).flatten();
            by_ruleset.entry(name).or_default().push(HuntStatus { hunt, eta });
        }
        self.speeds.retain(|hunt_key, _| live.contains(hunt_key));
        let before = std::mem::replace(&mut self.status.hunts, by_ruleset);
        let names: BTreeSet<_> = before.keys().chain(self.status.hunts.keys()).collect();
        let mut changed = false;
        for name in names {
            let (old, new) = (before.get(name), self.status.hunts.get(name));
            if let Some(immediately) = classify_change(old, new) {
                self.pending.rulesets.add(name, immediately);
                changed = true;
            }
        }
        self.client.set_cached_status(Some(self.status.clone()));
        changed
    }

    fn update_corpora(&mut self, corpora: BTreeMap<String, v1::Corpus>) {
        let before = std::mem::replace(&mut self.status.corpora, corpora);
        let is_first = !std::mem::replace(&mut self.status.has_corpora, true);
        if is_first || before.keys().ne(self.status.corpora.keys()) {
            // A ruleset's completeness depends on the set of corpora, which can change while no hunt does.
            self.status.hunts.keys().for_each(|name| self.pending.rulesets.add(name, false));
        }
        let names: BTreeSet<_> = before.keys().chain(self.status.corpora.keys()).collect();
        for name in names {
            let (old, new) = (before.get(name), self.status.corpora.get(name));
            let comparable = |corpus: Option<&v1::Corpus>| {
                // Ignore fields that change with every listing.
                corpus.map(|it| v1::Corpus {
                    last_listed_at_ms: it.last_listed_at_ms.map(|_| 0),
                    listing_now: false,
                    ..it.clone()
                })
            };
            if comparable(old) != comparable(new) {
                let has_files = |corpus: Option<&v1::Corpus>| corpus.is_some_and(|corpus| corpus.files > 0);
                self.pending.corpora.add(name, old.is_none() != new.is_none() || has_files(old) != has_files(new));
            }
        }
        self.client.set_cached_status(Some(self.status.clone()));
    }

    async fn send_triggers(&mut self) {
        let namespace = self.client.key().namespace.clone();
        for name in self.pending.corpora.take() {
            let _ = self.senders.corpus.send(ObjectRef::new(&name).within(&namespace)).await;
        }
        for name in self.pending.rulesets.take() {
            let _ = self.senders.ruleset.send(ObjectRef::new(&name).within(&namespace)).await;
        }
    }
}

/// Compares a ruleset's old and new status. Returns `None` if it is unchanged, `Some(true)` if the ruleset should be
/// reconciled immediately, and `Some(false)` if the reconcile can wait.
fn classify_change(old: Option<&Vec<HuntStatus>>, new: Option<&Vec<HuntStatus>>) -> Option<bool> {
    let (Some(old), Some(new)) = (old, new) else { return Some(true) };
    let summary = |hunt_status: &HuntStatus| {
        let v1::Hunt { state, version, stored_files, outcomes, pending_files, findings, listing_error, gaps, .. } =
            &hunt_status.hunt;
        let numbers = (
            *stored_files,
            *outcomes,
            *pending_files,
            *findings,
            gaps.clone(),
            hunt_status.hunt.held_rules().is_some(),
        );
        let datasets = (hunt_status.hunt.awaited_datasets.clone(), hunt_status.hunt.dataset_check.clone());
        (*state, version.clone(), numbers, listing_error.clone(), datasets)
    };
    let phases = |hunt_statuses: &[HuntStatus]| -> Vec<_> {
        hunt_statuses.iter().map(|it| (it.hunt.corpus_id, it.hunt.state, it.hunt.version.clone())).collect()
    };
    match (phases(old) == phases(new), old.iter().map(summary).eq(new.iter().map(summary))) {
        (true, true) => None,
        (true, false) => Some(false),
        (false, _) => Some(true),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hunt_statuses(pending: u64, state: v1::HuntState) -> Vec<HuntStatus> {
        let hunt = v1::Hunt { stored_files: 10, pending_files: pending, state: state.into(), ..v1::Hunt::default() };
        vec![HuntStatus { hunt, eta: Some(Duration::from_secs(pending)) }]
    }

    #[test]
    fn state_changes_trigger_at_once_and_progress_is_deferred() {
        let (running, done) = (v1::HuntState::Running, v1::HuntState::CaughtUp);
        let summary = |old: &Vec<HuntStatus>, new: &Vec<HuntStatus>| classify_change(Some(old), Some(new));
        assert_eq!(summary(&hunt_statuses(5, running), &hunt_statuses(5, running)), None);
        assert_eq!(summary(&hunt_statuses(5, running), &hunt_statuses(4, running)), Some(false));
        assert_eq!(summary(&hunt_statuses(1, running), &hunt_statuses(0, done)), Some(true));
        assert_eq!(classify_change(None, Some(&hunt_statuses(5, running))), Some(true));
        let mut later = hunt_statuses(5, running);
        later[0].eta = None;
        assert_eq!(summary(&hunt_statuses(5, running), &later), None, "only the estimate changed");
        later[0].hunt.awaited_datasets = vec!["known".to_owned()];
        assert_eq!(summary(&hunt_statuses(5, running), &later), Some(false));
    }

    #[test]
    fn triggers_are_bounded_and_deduplicated() {
        let mut queue = Queue::default();
        for number in 0..50 {
            queue.add(&format!("r{number:02}"), false);
            queue.add(&format!("r{number:02}"), false);
        }
        queue.add("r49", true);
        let first = queue.take();
        assert_eq!((first.len(), first[0].as_str(), first[1].as_str()), (21, "r49", "r00"));
        assert_eq!((queue.take().len(), queue.take().len(), queue.take().len()), (20, 9, 0));
    }
}
