//! Reports which datasets are still starting, and periodically samples the others to warn about keys and values that
//! scans cannot use. Also reports their versions, so that the leader notices when one changes.
//!
//! A dataset is starting until it has answered this process once, or until `--dataset-wait` has passed. Meanwhile the
//! leader grants no scans that use it. It then stays ready, so an outage does not stop scanning.
//!
//! The probe uses separate connections and circuit breakers, so that its failures cannot open the breakers used by
//! scans.

use std::{sync::Arc, time::Duration};

use enrichment::{
    AnsweredBy, Datasets, KeyLoss, Limits, Options, Reason, Served, Source,
    dark::{DarkRead, Side},
};
use futures::future::{join, join_all};
use protocol::v1;
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep},
};
use tracing::{debug, info, warn};
use types::Name;

use crate::job::variables::{set_by, warnings};

/// Interval between samples of a dataset. A new version, which may have a different format, is sampled at once.
const PROBE_INTERVAL: Duration = Duration::from_secs(60);
/// Retry interval while a dataset is unreachable. It is short, because servers may be starting along with the worker.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// Interval between requests for a dataset's versions.
const VERSION_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct DatasetProbe {
    datasets: Datasets,
    /// The client that scans use.
    scan_datasets: Arc<Datasets>,
    started_at: Instant,
    max_wait: Duration,
    report: watch::Sender<v1::SurveyedDatasets>,
}

impl DatasetProbe {
    /// Creates the probe and the receiver for its reports. Every dataset is starting at first, unless `max_wait` is 0.
    pub(crate) fn new(
        sources: Vec<Source>,
        scan_datasets: Arc<Datasets>,
        max_wait: Duration,
    ) -> Result<(Self, watch::Receiver<v1::SurveyedDatasets>), enrichment::Error> {
        let never_open = Limits { failures: u32::MAX, cool_down: Duration::ZERO };
        let datasets = Datasets::new(sources, Options { breaker: never_open, ..Options::default() })?;
        let names: Vec<String> = datasets.names().map(ToString::to_string).collect();
        let (ready, starting) = names.iter().cloned().partition(|_| max_wait.is_zero());
        let states = Some(v1::DatasetStates { ready, starting });
        let (report, receiver) = watch::channel(v1::SurveyedDatasets { datasets: names, states, ..Default::default() });
        Ok((Self { datasets, scan_datasets, started_at: Instant::now(), max_wait, report }, receiver))
    }

    pub(crate) async fn run(self) -> ! {
        let probes: Vec<_> = self.datasets.names().map(|name| self.probe(name)).collect();
        join_all(probes).await;
        std::future::pending().await // the worker has no datasets
    }

    /// Keeps one dataset's part of the report current. Never returns.
    async fn probe(&self, name: &Name) {
        let changed = Notify::new();
        let sampling = async {
            self.wait_until_served(name).await;
            // On-demand scans do not wait, so they may have opened circuit breakers.
            self.scan_datasets.reset(name).await;
            // The leader must know the versions before it grants a scan.
            self.publish_versions(name).await;
            self.keep_sampling(name, &changed).await;
        };
        join(sampling, self.follow_versions(name, &changed)).await;
    }

    /// Notifies `changed` when the dataset has another version, and when an outage begins.
    async fn follow_versions(&self, name: &Name, changed: &Notify) {
        let mut last = None;
        loop {
            sleep(VERSION_INTERVAL).await;
            let served = self.publish_versions(name).await;
            if last.is_some() && last != served {
                changed.notify_one();
            }
            last = served;
        }
    }

    /// Updates a dataset's versions in the report. An outage keeps the last ones, because it does not change the data.
    async fn publish_versions(&self, name: &Name) -> Option<Served> {
        let served = match self.datasets.served(name, self.dark_read(name)).await {
            Ok(served) => served,
            Err(reason) => {
                debug!(dataset = %name, %reason, "failed to get the dataset's version");
                return None;
            }
        };
        let Served { versions, answered_by, is_unversioned, key_loss } = served.clone();
        let version = match answered_by {
            AnsweredBy::Version(version) => version,
            AnsweredBy::Nothing | AnsweredBy::Unversioned | AnsweredBy::Mixed => String::new(),
        };
        let key_loss = key_loss.map(|KeyLoss { previous_keys, keys }| v1::KeyLoss { previous_keys, keys });
        self.update_served(name, |old| v1::ServedDataset { versions, version, is_unversioned, key_loss, ..old });
        Some(served)
    }

    fn update_served(&self, name: &Name, update: impl FnOnce(v1::ServedDataset) -> v1::ServedDataset) {
        self.report.send_if_modified(|report| {
            let Some(served) = report.served.iter_mut().find(|served| served.dataset == name.as_str()) else {
                report.served.push(update(v1::ServedDataset { dataset: name.to_string(), ..Default::default() }));
                return true;
            };
            let old = std::mem::replace(served, update(served.clone()));
            *served != old
        });
    }

    async fn keep_sampling(&self, name: &Name, changed: &Notify) {
        let mut was_down = false;
        loop {
            let sampled = self.datasets.sample(name, self.dark_read(name)).await;
            if was_down && sampled.is_ok() {
                // The leader retries failed lookups when the outage ends, so their circuit breakers must be closed.
                self.scan_datasets.reset(name).await;
            }
            was_down = sampled.is_err();
            let (notes, interval) = match sampled {
                Ok(records) => {
                    let sampled = Some(v1::SampledVariables { variables: set_by(&records) });
                    self.update_served(name, |old| v1::ServedDataset { sampled, ..old });
                    (warnings(&records).into_iter().map(|text| note(name, text, false)).collect(), PROBE_INTERVAL)
                }
                Err(reason) => (vec![unavailable(name, &reason)], RETRY_INTERVAL),
            };
            self.publish(name, notes, true);
            tokio::select! {
                () = sleep(interval) => {}
                () = changed.notified() => {}
            }
        }
    }

    /// Waits until the dataset answers, and reports why it does not.
    async fn wait_until_served(&self, name: &Name) {
        let mut is_starting = !self.max_wait.is_zero();
        let mut has_failed = false;
        while let Err(reason) = self.datasets.check(name, self.dark_read(name)).await {
            if is_starting && !self.is_worth_waiting_for(name) {
                warn!(dataset = %name, %reason, "dataset is not served; scans no longer wait for it");
                is_starting = false;
            }
            if is_starting && !has_failed {
                info!(dataset = %name, %reason, max_wait = ?self.max_wait, "scans wait for a dataset");
            }
            has_failed = true;
            let waiting = || note(name, format!("not served yet ({reason}); scans wait for it"), true);
            self.publish(name, vec![if is_starting { waiting() } else { unavailable(name, &reason) }], !is_starting);
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Returns false once the wait is over, or if the dataset's candidate source answers all lookups.
    fn is_worth_waiting_for(&self, name: &Name) -> bool {
        let percentages = self.dark_read(name).map(DarkRead::percentages).unwrap_or_default();
        self.started_at.elapsed() < self.max_wait && percentages.is_answering(Side::Current)
    }

    fn dark_read(&self, name: &Name) -> Option<&DarkRead> {
        self.scan_datasets.dark_reads()?.get(name).map(Arc::as_ref)
    }

    /// Replaces a dataset's notes. If `is_ready`, the dataset is no longer starting.
    fn publish(&self, name: &Name, notes: Vec<v1::DatasetNote>, is_ready: bool) {
        self.report.send_if_modified(|report| {
            let before = report.clone();
            report.notes.retain(|note| note.dataset != name.as_str());
            report.notes.extend(notes);
            report.notes.sort_by(|a, b| a.dataset.cmp(&b.dataset));
            let states = report.states.get_or_insert_default();
            if is_ready && let Some(index) = states.starting.iter().position(|starting| starting == name.as_str()) {
                states.ready.push(states.starting.remove(index));
                states.ready.sort();
            }
            *report != before
        });
    }
}

fn note(name: &Name, note: String, passing: bool) -> v1::DatasetNote {
    v1::DatasetNote { dataset: name.to_string(), note, passing }
}

fn unavailable(name: &Name, reason: &Reason) -> v1::DatasetNote {
    note(name, format!("currently unavailable: {reason}"), true)
}
