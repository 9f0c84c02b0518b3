//! Periodically samples each dataset, to warn about keys and values that scans cannot use.
//!
//! Sampling uses separate connections and circuit breakers, so that a failed sample cannot open the breakers used by
//! scans.

use std::{convert::Infallible, time::Duration};

use enrichment::{Datasets, Limits, Options, Source};
use futures::future::join_all;
use protocol::v1;
use tokio::{sync::watch, time::sleep};
use types::Name;

use crate::job::variables::warnings;

/// Interval between samples of a dataset. Sampling repeats because a new dataset version may have a different format.
const PROBE_INTERVAL: Duration = Duration::from_secs(60);
/// Retry interval while a dataset is unreachable. It is short, because servers may be starting along with the worker.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

pub(crate) struct DatasetProbe {
    datasets: Datasets,
    report: watch::Sender<Option<v1::SurveyedDatasets>>,
}

impl DatasetProbe {
    /// Creates the probe and the receiver for its reports.
    pub(crate) fn new(
        sources: Vec<Source>,
    ) -> Result<(Self, watch::Receiver<Option<v1::SurveyedDatasets>>), enrichment::Error> {
        let never_open = Limits { failures: u32::MAX, cool_down: Duration::ZERO };
        let datasets = Datasets::new(sources, Options { breaker: never_open, ..Options::default() })?;
        let (report, receiver) = watch::channel(None);
        Ok((Self { datasets, report }, receiver))
    }

    pub(crate) async fn run(self) -> Infallible {
        loop {
            let names: Vec<_> = self.datasets.names().collect();
            let samples = join_all(names.iter().map(|name| self.sample(name))).await;
            let all_reachable = samples.iter().all(Result::is_ok);
            let notes = names.iter().zip(samples).flat_map(|(name, notes)| {
                let is_transient = notes.is_err();
                let notes = notes.unwrap_or_else(|reason| vec![format!("currently unavailable: {reason}")]);
                notes.into_iter().map(move |note| v1::DatasetNote {
                    dataset: name.to_string(),
                    note,
                    passing: is_transient,
                })
            });
            let dataset_report = v1::SurveyedDatasets {
                datasets: names.iter().map(ToString::to_string).collect(),
                notes: notes.collect(),
            };
            self.report.send_if_modified(|report| {
                let has_changed = report.as_ref() != Some(&dataset_report);
                *report = Some(dataset_report);
                has_changed
            });
            sleep(if all_reachable { PROBE_INTERVAL } else { RETRY_INTERVAL }).await;
        }
    }

    /// Samples a dataset and returns its warnings, or the reason why it is unavailable.
    async fn sample(&self, name: &Name) -> Result<Vec<String>, enrichment::Reason> {
        self.datasets.sample(name).await.map(|records| warnings(&records))
    }
}
