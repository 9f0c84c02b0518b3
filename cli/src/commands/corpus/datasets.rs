//! A corpus's datasets, as `dragnet corpus` prints them.

use client::datasets::{DatasetInUse, DatasetStatus};
use types::{CorpusSpec, DatasetDeclaration, Timestamp};

use super::join_names;
use crate::render::{one_line, utc};

/// Lists the datasets as `--dataset` takes them. Returns `None` if there are none.
pub(super) fn declarations(spec: &CorpusSpec) -> Option<String> {
    protocol::non_empty(join_names(&DatasetDeclaration::join(&spec.datasets, &spec.dataset_roles)))
}

/// Formats the version of each dataset and the last change, as lines for `corpus show`.
pub(super) fn lines(status: &DatasetStatus) -> Vec<String> {
    let mut lines = Vec::new();
    for dataset in &status.datasets {
        lines.push(format!("version      {}: {}", dataset.name, one_line(&version(dataset))));
    }
    if let Some(change) = &status.last_change {
        lines.push(format!("last change  {}, {}", time(change.changed_at), one_line(&change.summary)));
    }
    lines
}

fn version(dataset: &DatasetInUse) -> String {
    let in_use = match &dataset.version {
        Some(version) => format!("{version} since {}", time(dataset.in_use_since)),
        None if dataset.unversioned => return "none".to_owned(),
        None => "none yet".to_owned(),
    };
    match (dataset.served_versions.as_slice(), dataset.last_seen_at) {
        ([], Some(seen)) => format!("{in_use}; no worker reports a version, last seen {}", utc(seen.0)),
        ([], None) => format!("{in_use}; no worker reports a version"),
        (served, _) if served == dataset.version.as_slice() => in_use,
        (served, _) => format!("{in_use}; workers see {}", served.join(", ")),
    }
}

fn time(time: Option<Timestamp>) -> String {
    time.map_or_else(|| "an unknown time".to_owned(), |time| utc(time.0))
}

#[cfg(test)]
mod tests {
    use protocol::v1;

    use super::*;

    #[test]
    fn versions_are_shown_with_what_the_workers_see_and_with_the_last_change() {
        let dataset = |name: &str, served: &[&str]| v1::DatasetInUse {
            dataset: name.to_owned(),
            version: "v2".to_owned(),
            recorded_at_ms: Some(60_000),
            served_versions: served.iter().map(ToString::to_string).collect(),
            last_seen_at_ms: Some(120_000),
            ..Default::default()
        };
        let datasets = vec![
            dataset("steady", &["v2"]),
            dataset("switching", &["v2", "v3\n"]),
            dataset("idle", &[]),
            v1::DatasetInUse { dataset: "new".to_owned(), ..Default::default() },
            v1::DatasetInUse { dataset: "redis".to_owned(), is_unversioned: true, ..Default::default() },
        ];
        let change = v1::DatasetChange {
            changed_at_ms: 60_000,
            versions: vec![v1::VersionChange { dataset: "steady".into(), from: "v1".into(), to: "v2".into() }],
            changed_files: 3,
            started_findings: 1,
            ended_findings: 2,
            is_running: true,
        };
        let state = v1::CorpusDatasets { datasets, last_change: Some(change), unset_variables: Vec::new() };
        let status = DatasetStatus::from_corpus(&v1::Corpus { dataset_state: Some(state), ..Default::default() });
        let expected = r"version      steady: v2 since 1970-01-01 00:01:00Z
version      switching: v2 since 1970-01-01 00:01:00Z; workers see v2, v3\n
version      idle: v2 since 1970-01-01 00:01:00Z; no worker reports a version, last seen 1970-01-01 00:02:00Z
version      new: none yet; no worker reports a version
version      redis: none
last change  1970-01-01 00:01:00Z, steady from v1 to v2: 3 files rescanned, 1 finding started, 2 ended so far";
        assert_eq!(lines(&status).join("\n"), expected);
    }
}
