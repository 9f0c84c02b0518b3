//! Collects workers' warnings about datasets. Each warning is displayed with the corpora that use the dataset.
//!
//! Warnings are kept only in the leader's memory. The leader drops a worker's warnings when its stream ends, and the
//! worker resends them on each new stream.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Mutex,
};

use protocol::v1;
use types::{Lock as _, Name, Tenant};

/// Maximum number of warnings kept per worker.
const MAX_WARNINGS: usize = 64;
const MAX_CHARS: usize = 500;
const UNKNOWN_DATASET: &str = "no worker has an address for this dataset, so its lookups are unavailable; add it to \
                               the workers, or remove it from the corpus";

#[derive(Default)]
pub(crate) struct DatasetWarnings(Mutex<Streams>);

#[derive(Default)]
struct Streams {
    last_id: u64,
    reports: BTreeMap<u64, WorkerReport>,
}

/// The datasets and warnings reported by one worker.
struct WorkerReport {
    /// The only tenant that the worker serves, if it is restricted to one.
    tenant: Option<Tenant>,
    datasets: BTreeSet<String>,
    warnings: Vec<v1::DatasetNote>,
}

/// A handle for updating the dataset warnings of one worker's stream. Dropping the handle removes the warnings.
pub(crate) struct Registration<'n> {
    warnings: &'n DatasetWarnings,
    stream: u64,
    tenant: Option<Tenant>,
}

impl DatasetWarnings {
    pub(crate) fn register(&self, tenant: Option<Tenant>) -> Registration<'_> {
        let mut streams = self.0.locked();
        streams.last_id += 1;
        Registration { warnings: self, stream: streams.last_id, tenant }
    }

    /// Returns the distinct warnings that the tenant's workers have reported for the given datasets, in the order of
    /// `datasets`.
    pub(crate) fn for_datasets(&self, tenant: &Tenant, datasets: &[Name]) -> Vec<v1::DatasetNote> {
        let streams = self.0.locked();
        let reports = || streams.reports.values().filter(|it| it.tenant.as_ref().is_none_or(|own| own == tenant));
        let mut all = Vec::new();
        for dataset in datasets {
            let has_dataset = |report: &WorkerReport| report.datasets.contains(dataset.as_str());
            if reports().next().is_some() && !reports().any(has_dataset) {
                let note = UNKNOWN_DATASET.to_owned();
                all.push(v1::DatasetNote { dataset: dataset.to_string(), note, passing: false });
            }
            let warnings = reports().flat_map(|report| &report.warnings);
            for note in warnings.filter(|note| note.dataset == dataset.as_str()) {
                if !all.contains(note) {
                    all.push(note.clone());
                }
            }
        }
        all
    }
}

impl Registration<'_> {
    pub(crate) fn replace(&self, surveyed: &v1::SurveyedDatasets) {
        let bounded = |note: &v1::DatasetNote| v1::DatasetNote {
            dataset: note.dataset.clone(),
            passing: note.passing,
            // Replace control characters, because the text may quote a server's response and is printed to terminals.
            note: note.note.chars().take(MAX_CHARS).map(|char| if char.is_control() { ' ' } else { char }).collect(),
        };
        let warnings = surveyed.notes.iter().take(MAX_WARNINGS).map(bounded).collect();
        let report = WorkerReport {
            tenant: self.tenant.clone(),
            datasets: surveyed.datasets.iter().cloned().collect(),
            warnings,
        };
        self.warnings.0.locked().reports.insert(self.stream, report);
    }
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        self.warnings.0.locked().reports.remove(&self.stream);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn surveyed(datasets: &[&str], warnings: &[(&str, &str)]) -> v1::SurveyedDatasets {
        let note = |(dataset, note): &(&str, &str)| v1::DatasetNote {
            dataset: (*dataset).into(),
            note: (*note).into(),
            passing: false,
        };
        v1::SurveyedDatasets {
            datasets: datasets.iter().map(ToString::to_string).collect(),
            notes: warnings.iter().map(note).collect(),
            states: None,
        }
    }

    fn warnings_for(warnings: &DatasetWarnings, datasets: &[&str]) -> Vec<String> {
        let names: Vec<Name> = datasets.iter().map(|name| name.parse().unwrap()).collect();
        warnings
            .for_datasets(&Tenant::default(), &names)
            .into_iter()
            .map(|note| format!("{}: {}", note.dataset, note.note))
            .collect()
    }

    #[test]
    fn returns_distinct_warnings_for_requested_datasets() {
        let warnings = DatasetWarnings::default();
        let (first, second) = (warnings.register(None), warnings.register(None));
        assert_eq!(warnings_for(&warnings, &["a"]), [""; 0], "no worker has reported yet");
        first.replace(&surveyed(&["a", "b"], &[("a", "odd keys"), ("b", "away")]));
        second.replace(&surveyed(&["a"], &[("a", "odd keys")]));
        assert_eq!(warnings_for(&warnings, &["b", "a"]), ["b: away", "a: odd keys"]);
        assert!(warnings_for(&warnings, &["c"])[0].starts_with("c: no worker has an address"));
    }

    #[test]
    fn dedicated_worker_warns_only_its_tenant() {
        let warnings = DatasetWarnings::default();
        let (own, other) =
            (warnings.register(Some(Tenant::default())), warnings.register(Some("red".parse().unwrap())));
        own.replace(&surveyed(&["a"], &[("a", "ours")]));
        other.replace(&surveyed(&["a"], &[("a", "theirs")]));
        assert_eq!(warnings_for(&warnings, &["a"]), ["a: ours"]);
    }

    #[test]
    fn warnings_are_removed_with_their_stream() {
        let warnings = DatasetWarnings::default();
        let stream = warnings.register(None);
        stream.replace(&surveyed(&["a"], &[("a", "odd keys")]));
        stream.replace(&surveyed(&["a"], &[]));
        assert_eq!(warnings_for(&warnings, &["a"]), [""; 0]);
        drop(stream);
        assert_eq!(warnings_for(&warnings, &["b"]), [""; 0]);
    }
}
