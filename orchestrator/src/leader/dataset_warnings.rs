//! Collects workers' warnings about datasets, and the versions that they see. Each warning is displayed with the
//! corpora that use the dataset. The reports also show whether any worker can look up all of a corpus's datasets.
//!
//! Warnings are kept only in the leader's memory. The leader drops a worker's warnings when its stream ends, and the
//! worker resends them on each new stream.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Mutex,
};

use protocol::v1;
use types::{Lock as _, Name, Tenant};

use super::served_datasets::{Served, ServedDatasets, WorkerView, Workers};

/// Maximum number of warnings kept per worker.
const MAX_WARNINGS: usize = 64;
const MAX_CHARS: usize = 500;
/// Maximum number of datasets whose versions are kept per worker.
const MAX_DATASETS: usize = 1_024;
/// Maximum number of versions or variables kept per dataset, and the maximum length of each.
const MAX_TEXTS: usize = 16;
const MAX_TEXT_BYTES: usize = 128;
/// Maximum number of workers named for a missing dataset.
const MAX_NAMED_WORKERS: usize = 3;
const UNKNOWN_DATASET: &str = "no worker has an address for this dataset, so its lookups are unavailable; add it to \
                               the workers, or remove it from the corpus";
const SPLIT_DATASETS: &str = "no worker has this dataset together with the corpus's others, so some lookups are \
                              unavailable; add it to the workers that lack it";

#[derive(Default)]
pub(crate) struct DatasetWarnings(Mutex<Streams>);

#[derive(Default)]
struct Streams {
    last_id: u64,
    /// Grows whenever `reports` changes.
    revision: u64,
    reports: BTreeMap<u64, WorkerReport>,
}

/// The datasets and warnings reported by one worker.
struct WorkerReport {
    worker: String,
    /// The only tenant that the worker serves, if it is restricted to one.
    tenant: Option<Tenant>,
    datasets: BTreeSet<String>,
    /// The part of `datasets` that the worker still waits for.
    starting: BTreeSet<String>,
    warnings: Vec<v1::DatasetNote>,
    /// Whether the worker records the dataset values that rules see.
    records_values: bool,
    served: BTreeMap<String, v1::ServedDataset>,
}

impl WorkerReport {
    fn serves(&self, tenant: &Tenant) -> bool {
        self.tenant.as_ref().is_none_or(|own| own == tenant)
    }

    fn has(&self, dataset: &Name) -> bool {
        self.datasets.contains(dataset.as_str())
    }

    fn has_all(&self, datasets: &[Name]) -> bool {
        datasets.iter().all(|dataset| self.has(dataset))
    }

    fn is_down(&self, dataset: &Name) -> bool {
        self.warnings.iter().any(|note| note.passing && note.dataset == dataset.as_str())
    }

    fn view(&self, dataset: &Name) -> WorkerView<'_> {
        let is_up = !self.starting.contains(dataset.as_str()) && !self.is_down(dataset);
        WorkerView { report: self.served.get(dataset.as_str()), is_up }
    }
}

impl Streams {
    fn of(&self, tenant: &Tenant) -> Vec<&WorkerReport> {
        self.reports.values().filter(|report| report.serves(tenant)).collect()
    }
}

/// A handle for updating the dataset warnings of one worker's stream. Dropping the handle removes the warnings.
pub(crate) struct Registration<'n> {
    warnings: &'n DatasetWarnings,
    stream: u64,
    worker: String,
    tenant: Option<Tenant>,
    records_values: bool,
}

impl DatasetWarnings {
    pub(crate) fn register(&self, worker: String, tenant: Option<Tenant>, records_values: bool) -> Registration<'_> {
        let mut streams = self.0.locked();
        streams.last_id += 1;
        Registration { warnings: self, stream: streams.last_id, worker, tenant, records_values }
    }

    /// Returns a number that changes with the report of any worker.
    pub(crate) fn revision(&self) -> u64 {
        self.0.locked().revision
    }

    /// Returns the distinct warnings that the tenant's workers have reported for the given datasets, in the order of
    /// `datasets`.
    pub(crate) fn for_datasets(&self, tenant: &Tenant, datasets: &[Name]) -> Vec<v1::DatasetNote> {
        let streams = self.0.locked();
        let reports = streams.of(tenant);
        let is_complete = reports.iter().any(|report| report.has_all(datasets));
        let mut all = Vec::new();
        for dataset in datasets {
            if !is_complete && reports.iter().any(|report| !report.has(dataset)) {
                let is_known = reports.iter().any(|report| report.has(dataset));
                let note = if is_known { SPLIT_DATASETS } else { UNKNOWN_DATASET }.to_owned();
                all.push(v1::DatasetNote { dataset: dataset.to_string(), note, passing: false });
            }
            let warnings = reports.iter().flat_map(|report| &report.warnings);
            for note in warnings.filter(|note| note.dataset == dataset.as_str()) {
                if !all.contains(note) {
                    all.push(note.clone());
                }
            }
        }
        all
    }

    /// Returns the `datasets` that some of the tenant's workers lack, unless one worker has them all. The planner gives
    /// all scans to such a worker.
    pub(crate) fn missing(&self, tenant: &Tenant, datasets: &[Name]) -> Vec<v1::MissingDataset> {
        let streams = self.0.locked();
        let reports = streams.of(tenant);
        if reports.iter().any(|report| report.has_all(datasets)) {
            return Vec::new();
        }
        let mut missing = Vec::new();
        for dataset in datasets {
            let lacking = reports.iter().filter(|report| !report.has(dataset));
            let names: BTreeSet<_> = lacking.map(|report| &report.worker).collect();
            if !names.is_empty() {
                let workers = names.into_iter().take(MAX_NAMED_WORKERS).cloned().collect();
                missing.push(v1::MissingDataset { dataset: dataset.to_string(), workers });
            }
        }
        missing
    }

    /// Returns whether a scan that starts now should reach all `datasets`: a worker is ready to use them all, and no
    /// such worker reports an outage.
    pub(crate) fn are_served(&self, tenant: &Tenant, datasets: &[Name]) -> bool {
        if datasets.is_empty() {
            return true;
        }
        let streams = self.0.locked();
        let mut scanning = streams.of(tenant);
        scanning
            .retain(|report| datasets.iter().all(|name| report.has(name) && !report.starting.contains(name.as_str())));
        !scanning.is_empty() && !scanning.iter().any(|report| datasets.iter().any(|name| report.is_down(name)))
    }

    /// Returns the state of a corpus's `datasets`, according to the tenant's workers that would check them.
    pub(crate) fn served(&self, tenant: &Tenant, datasets: &[Name]) -> ServedDatasets {
        let streams = self.0.locked();
        let mut reports = streams.of(tenant);
        let has_workers = !reports.is_empty();
        reports.retain(|report| report.records_values);
        let workers = match (has_workers, reports.is_empty()) {
            (false, _) => Workers::None,
            (true, true) => Workers::Older,
            (true, false) => Workers::Capable,
        };
        // The planner gives all scans to the workers that have all datasets, if there are any.
        if reports.iter().any(|report| report.has_all(datasets)) {
            reports.retain(|report| report.has_all(datasets));
        }
        let combine = |name: &Name| {
            let mut having: Vec<_> = reports.iter().filter(|report| report.has(name)).collect();
            // A worker gets no scans while it waits for a dataset, so it need not delay the others.
            if having.iter().any(|report| !report.starting.contains(name.as_str())) {
                having.retain(|report| !report.starting.contains(name.as_str()));
            }
            Served::new(name.clone(), &having.iter().map(|report| report.view(name)).collect::<Vec<_>>())
        };
        ServedDatasets { workers, datasets: datasets.iter().map(combine).collect() }
    }
}

/// Removes the texts that are too long or unfit for a terminal. Such a version counts as unknown, because altering it
/// could hide a change.
fn sanitize(served: &v1::ServedDataset) -> v1::ServedDataset {
    let is_valid = |text: &&String| text.len() <= MAX_TEXT_BYTES && !text.contains(char::is_control);
    let keep_valid = |texts: &[String]| texts.iter().filter(is_valid).take(MAX_TEXTS).cloned().collect();
    v1::ServedDataset {
        dataset: served.dataset.clone(),
        versions: keep_valid(&served.versions),
        version: if is_valid(&&served.version) { served.version.clone() } else { String::new() },
        is_unversioned: served.is_unversioned,
        key_loss: served.key_loss,
        sampled: (served.sampled.as_ref())
            .map(|sampled| v1::SampledVariables { variables: keep_valid(&sampled.variables) }),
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
        let served = surveyed.served.iter().take(MAX_DATASETS).map(sanitize);
        let report = WorkerReport {
            worker: self.worker.clone(),
            tenant: self.tenant.clone(),
            datasets: surveyed.datasets.iter().cloned().collect(),
            starting: surveyed.states.iter().flat_map(|states| &states.starting).cloned().collect(),
            warnings,
            records_values: self.records_values,
            served: served.map(|served| (served.dataset.clone(), served)).collect(),
        };
        let mut streams = self.warnings.0.locked();
        streams.reports.insert(self.stream, report);
        streams.revision += 1;
    }
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        let mut streams = self.warnings.0.locked();
        streams.reports.remove(&self.stream);
        streams.revision += 1;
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
            ..Default::default()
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
        let first = warnings.register(String::new(), None, true);
        let second = warnings.register(String::new(), None, true);
        assert_eq!(warnings_for(&warnings, &["a"]), [""; 0], "no worker has reported yet");
        first.replace(&surveyed(&["a", "b"], &[("a", "odd keys"), ("b", "away")]));
        second.replace(&surveyed(&["a"], &[("a", "odd keys")]));
        assert_eq!(warnings_for(&warnings, &["b", "a"]), ["b: away", "a: odd keys"]);
        assert!(warnings_for(&warnings, &["c"])[0].starts_with("c: no worker has an address"));
    }

    #[test]
    fn datasets_are_missing_until_one_worker_has_them_all() {
        let (warnings, names) = (DatasetWarnings::default(), ["a", "b"].map(|name| Name::new(name).unwrap()));
        let missing = || -> Vec<String> {
            let missing = warnings.missing(&Tenant::default(), &names);
            missing.iter().map(|missing| format!("{} {}", missing.dataset, missing.workers.join(" "))).collect()
        };
        let first = warnings.register("one".to_owned(), None, true);
        let second = warnings.register("two".to_owned(), None, true);
        assert_eq!(missing(), [""; 0]);
        first.replace(&surveyed(&["a"], &[]));
        assert_eq!(missing(), ["b one"]);
        second.replace(&surveyed(&["b"], &[]));
        assert_eq!(missing(), ["a two", "b one"]);
        assert_eq!(warnings_for(&warnings, &["a", "b"])[0], format!("a: {SPLIT_DATASETS}"));
        second.replace(&surveyed(&["a", "b"], &[]));
        assert_eq!((missing().len(), warnings_for(&warnings, &["a", "b"]).len()), (0, 0));
    }

    #[test]
    fn dataset_is_served_unless_it_is_missing_starting_or_down() {
        let warnings = DatasetWarnings::default();
        let is_served = || warnings.are_served(&Tenant::default(), &[Name::new("a").unwrap()]);
        let old = warnings.register(String::new(), None, true);
        let new = warnings.register(String::new(), None, true);
        old.replace(&surveyed(&[], &[]));
        assert!(!is_served());
        let states = Some(v1::DatasetStates { ready: Vec::new(), starting: vec!["a".to_owned()] });
        new.replace(&v1::SurveyedDatasets { states, ..surveyed(&["a"], &[]) });
        assert!(!is_served());
        let mut report = surveyed(&["a"], &[("a", "odd keys")]);
        new.replace(&report);
        assert!(is_served());
        report.notes[0].passing = true;
        new.replace(&report);
        assert!(!is_served());
    }

    #[test]
    fn dedicated_worker_warns_only_its_tenant() {
        let warnings = DatasetWarnings::default();
        let own = warnings.register(String::new(), Some(Tenant::default()), true);
        let other = warnings.register(String::new(), Some("red".parse().unwrap()), true);
        own.replace(&surveyed(&["a"], &[("a", "ours")]));
        other.replace(&surveyed(&["a"], &[("a", "theirs")]));
        assert_eq!(warnings_for(&warnings, &["a"]), ["a: ours"]);
    }

    #[test]
    fn only_the_workers_that_would_check_a_corpus_decide_its_versions() {
        let warnings = DatasetWarnings::default();
        let names = ["a", "b"].map(|name| Name::new(name).unwrap());
        let state = || {
            let served = warnings.served(&Tenant::default(), &names);
            (served.workers, served.datasets[0].version_to_record().map(str::to_owned))
        };
        let worker = |tenant: Option<&str>, records_values, datasets: &[&str], version: &str| {
            let served = v1::ServedDataset { dataset: "a".into(), version: version.into(), ..Default::default() };
            let stream = warnings.register(String::new(), tenant.map(|tenant| tenant.parse().unwrap()), records_values);
            stream.replace(&v1::SurveyedDatasets { served: vec![served], ..surveyed(datasets, &[]) });
            stream
        };
        let _foreign = worker(Some("red"), true, &["a", "b"], "1");
        assert_eq!(state(), (Workers::None, None));
        let _older = worker(None, false, &["a", "b"], "2");
        assert_eq!(state(), (Workers::Older, None));
        let _partial = worker(None, true, &["a"], "3");
        assert_eq!(state(), (Workers::Capable, Some("3".to_owned())));
        let complete = worker(None, true, &["a", "b"], "4");
        assert_eq!(state(), (Workers::Capable, Some("4".to_owned())));
        drop(complete);
        let _garbled = worker(None, true, &["a", "b"], "5\u{1b}[2J");
        assert_eq!(state(), (Workers::Capable, None));
    }

    #[test]
    fn warnings_are_removed_with_their_stream() {
        let warnings = DatasetWarnings::default();
        let stream = warnings.register(String::new(), None, true);
        stream.replace(&surveyed(&["a"], &[("a", "odd keys")]));
        stream.replace(&surveyed(&["a"], &[]));
        assert_eq!(warnings_for(&warnings, &["a"]), [""; 0]);
        drop(stream);
        assert_eq!(warnings_for(&warnings, &["b"]), [""; 0]);
    }
}
