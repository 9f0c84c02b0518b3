//! Combines the workers' reports into the state of a corpus's datasets, and decides whether checks can run.

use std::collections::BTreeSet;

use protocol::v1::{self, CheckDelay};
use types::Name;

/// The datasets of one corpus, as the connected workers of its tenant see them.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ServedDatasets {
    pub(crate) workers: Workers,
    /// In the corpus's order.
    pub(crate) datasets: Vec<Served>,
}

/// The kind of workers that serve a tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Workers {
    None,
    /// All of them run a release that records no dataset values.
    Older,
    Capable,
}

/// One dataset, as the capable workers see it.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Served {
    pub(crate) name: Name,
    pub(crate) agreement: Agreement,
    /// Whether a worker has the dataset, and none that has it still waits for it or reports an outage.
    pub(crate) is_up: bool,
    pub(crate) versions: BTreeSet<String>,
    pub(crate) is_unversioned: bool,
    pub(crate) key_loss: Option<v1::KeyLoss>,
    /// The rule variables that sampled records set, or `None` until a worker has sampled the dataset.
    pub(crate) variables: Option<BTreeSet<String>>,
}

/// The result of comparing the versions of the workers that can reach a dataset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Agreement {
    /// No worker can reach it.
    Unknown,
    /// The workers, or the servers of one worker, have different versions.
    Switching,
    /// All see this version. It is empty if the servers report none.
    On(String),
}

/// One worker's view of a dataset.
pub(super) struct WorkerView<'r> {
    /// Absent until the dataset has answered. An outage keeps the last report.
    pub(super) report: Option<&'r v1::ServedDataset>,
    pub(super) is_up: bool,
}

impl Served {
    /// Combines the views of the workers that have the dataset.
    pub(super) fn new(name: Name, views: &[WorkerView<'_>]) -> Self {
        let mut served = Self {
            name,
            agreement: Agreement::Unknown,
            is_up: !views.is_empty() && views.iter().all(|view| view.is_up && view.report.is_some()),
            versions: BTreeSet::new(),
            is_unversioned: false,
            key_loss: None,
            variables: None,
        };
        for view in views {
            let Some(report) = view.report else { continue };
            if let Some(sampled) = &report.sampled {
                served.variables.get_or_insert_default().extend(sampled.variables.iter().cloned());
            }
            if view.is_up {
                served.add(report);
            }
        }
        served
    }

    fn add(&mut self, report: &v1::ServedDataset) {
        self.is_unversioned |= report.is_unversioned;
        self.key_loss = self.key_loss.or(report.key_loss);
        if report.version.is_empty() {
            self.versions.extend(report.versions.iter().cloned());
        } else {
            self.versions.insert(report.version.clone());
        }
        let is_settled = !report.version.is_empty() || (report.is_unversioned && report.versions.is_empty());
        let is_same = match &self.agreement {
            Agreement::Unknown => true,
            Agreement::Switching => false,
            Agreement::On(version) => *version == report.version,
        };
        self.agreement =
            if is_settled && is_same { Agreement::On(report.version.clone()) } else { Agreement::Switching };
    }

    /// Returns the version that hunts should follow, if there is one.
    ///
    /// A version with an unconfirmed key loss is never recorded. Results that see it then count as unchecked, and even a
    /// check that is already running changes no earlier result.
    pub(crate) fn version_to_record(&self) -> Option<&str> {
        match &self.agreement {
            Agreement::On(version) if self.key_loss.is_none() => Some(version),
            Agreement::On(_) | Agreement::Switching | Agreement::Unknown => None,
        }
    }
}

/// A reason why checks wait, with the datasets that cause it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Delay {
    pub(crate) reason: CheckDelay,
    pub(crate) datasets: Vec<Name>,
}

impl ServedDatasets {
    /// Returns whether the workers agree on a version that is about to replace the `recorded` one of its dataset.
    pub(crate) fn has_unrecorded_change<'a>(&self, recorded: impl Fn(&Name) -> Option<&'a str>) -> bool {
        let is_changed = |served: &Served| {
            served.version_to_record().zip(recorded(&served.name)).is_some_and(|(new, old)| new != old)
        };
        self.datasets.iter().any(is_changed)
    }

    /// Returns the most important reason why checks must wait. Without workers there is none, because only pending
    /// checks start a pool that is scaled to zero.
    pub(crate) fn delay(&self) -> Option<Delay> {
        let caused_by = |reason, is_cause: fn(&Served) -> bool| {
            let causes = self.datasets.iter().filter(|served| is_cause(served));
            let datasets: Vec<_> = causes.map(|served| served.name.clone()).collect();
            (!datasets.is_empty()).then_some(Delay { reason, datasets })
        };
        match self.workers {
            Workers::None => None,
            Workers::Older => Some(Delay { reason: CheckDelay::OlderWorkers, datasets: Vec::new() }),
            Workers::Capable => caused_by(CheckDelay::KeyLoss, |served| served.key_loss.is_some())
                .or_else(|| caused_by(CheckDelay::Unavailable, |served| !served.is_up))
                .or_else(|| caused_by(CheckDelay::Switching, |served| served.agreement == Agreement::Switching)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(version: &str) -> v1::ServedDataset {
        v1::ServedDataset { version: version.to_owned(), ..Default::default() }
    }

    /// Returns the version to record and the delay, for workers with these reports that are up or down.
    fn outcome(workers: &[(Option<&v1::ServedDataset>, bool)]) -> (Option<String>, Option<CheckDelay>) {
        let views: Vec<_> = workers.iter().map(|&(report, is_up)| WorkerView { report, is_up }).collect();
        let served = Served::new("nsrl".parse().unwrap(), &views);
        let version = served.version_to_record().map(str::to_owned);
        let all = ServedDatasets { workers: Workers::Capable, datasets: vec![served] };
        (version, all.delay().map(|delay| delay.reason))
    }

    #[test]
    fn version_is_recorded_only_when_all_workers_agree() {
        let [old, new] = ["1", "2"].map(report);
        let mixed = v1::ServedDataset { versions: vec!["1".to_owned(), "2".to_owned()], ..report("") };
        assert_eq!(outcome(&[(Some(&new), true), (Some(&new), true)]), (Some("2".to_owned()), None));
        for other in [&old, &mixed] {
            let workers = [(Some(&new), true), (Some(other), true), (Some(&new), true)];
            assert_eq!(outcome(&workers), (None, Some(CheckDelay::Switching)));
        }
        assert_eq!(outcome(&[(Some(&mixed), true)]), (None, Some(CheckDelay::Switching)));
    }

    #[test]
    fn outage_is_no_change_and_delays_checks() {
        let [old, new] = ["1", "2"].map(report);
        for workers in [&[][..], &[(None, false)], &[(Some(&new), false)]] {
            assert_eq!(outcome(workers), (None, Some(CheckDelay::Unavailable)));
        }
        let one_cut_off = [(Some(&old), false), (Some(&new), true)];
        assert_eq!(outcome(&one_cut_off), (Some("2".to_owned()), Some(CheckDelay::Unavailable)));
    }

    #[test]
    fn key_loss_is_not_recorded_while_any_worker_reports_it() {
        let confirmed = report("2");
        let cut = v1::ServedDataset { key_loss: Some(v1::KeyLoss { previous_keys: 20_025, keys: 50 }), ..report("2") };
        assert_eq!(outcome(&[(Some(&cut), true), (Some(&confirmed), true)]), (None, Some(CheckDelay::KeyLoss)));
    }

    #[test]
    fn change_is_unrecorded_only_if_it_will_replace_a_recorded_version() {
        let is_unrecorded = |report: v1::ServedDataset, recorded: Option<&str>| {
            let served = Served::new("nsrl".parse().unwrap(), &[WorkerView { report: Some(&report), is_up: true }]);
            ServedDatasets { workers: Workers::Capable, datasets: vec![served] }.has_unrecorded_change(|_| recorded)
        };
        let by_recorded = [Some("1"), Some("2"), None].map(|recorded| is_unrecorded(report("2"), recorded));
        assert_eq!(by_recorded, [true, false, false]);
        let cut = v1::ServedDataset { key_loss: Some(v1::KeyLoss { previous_keys: 9, keys: 1 }), ..report("2") };
        assert!(!is_unrecorded(cut, Some("1")));
    }

    #[test]
    fn dataset_without_versions_has_the_empty_version() {
        let plain = v1::ServedDataset { is_unversioned: true, ..report("") };
        assert_eq!(outcome(&[(Some(&plain), true)]), (Some(String::new()), None));
    }
}
