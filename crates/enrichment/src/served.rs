//! Identifies the data that a dataset's lookups see.
//!
//! Lookups and the periodic check of the servers describe a version with the same text, so that they can be compared.

use std::collections::BTreeSet;

use types::Name;

use crate::{
    Datasets, Reason, Version,
    dark::{DarkRead, Percentages, Side},
};

/// The version that a KV server reports for an external RocksDB directory, whatever its contents are.
const DIRECTORY: &str = "directory";

/// The version of a dataset that answers lookups.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AnsweredBy {
    /// No server answered.
    Nothing,
    /// One version. With live dark reads, the text also has the percentage and the candidate's version.
    Version(String),
    /// Servers that have no versions.
    Unversioned,
    /// Several versions, or one that could not be determined.
    Mixed,
}

impl AnsweredBy {
    /// Returns whether every answer came from the version `recorded`. An unversioned dataset has no recorded version.
    pub fn agrees_with(&self, recorded: Option<&str>) -> bool {
        match self {
            Self::Nothing => true,
            Self::Version(version) => recorded == Some(version.as_str()),
            Self::Unversioned => recorded.is_none_or(str::is_empty),
            Self::Mixed => false,
        }
    }

    /// Summarizes the versions that the servers of one source reported.
    pub(crate) fn of_source(versions: &BTreeSet<Version>) -> Self {
        if versions.len() > 1 {
            return Self::Mixed;
        }
        match versions.first().map(Option::as_deref) {
            None => Self::Nothing,
            Some(None | Some(DIRECTORY)) => Self::Unversioned,
            Some(Some(version)) => Self::Version(version.to_owned()),
        }
    }

    /// Combines the versions of the current and the candidate source. A source that answers no keys is ignored.
    pub(crate) fn of_split(current: Self, candidate: Self, percentages: Percentages) -> Self {
        if !percentages.is_answering(Side::Candidate) {
            return current;
        }
        let Some(candidate) = candidate.label() else { return Self::Mixed };
        let live = format!("{}% {candidate}", percentages.live);
        if !percentages.is_answering(Side::Current) {
            return Self::Version(live);
        }
        current.label().map_or(Self::Mixed, |current| Self::Version(format!("{current} + {live}")))
    }

    fn label(&self) -> Option<&str> {
        match self {
            Self::Version(version) => Some(version),
            Self::Unversioned => Some("unversioned"),
            Self::Nothing | Self::Mixed => None,
        }
    }
}

/// The key counts of a version that has lost over half of a dataset's keys, and that awaits confirmation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct KeyLoss {
    pub previous_keys: u64,
    pub keys: u64,
}

/// The state of the servers that answer a dataset's lookups.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Served {
    /// The sorted, distinct versions of the current source's slot owners, or of the candidate's if it answers all keys.
    pub versions: Vec<String>,
    /// The version that lookups report while the servers stay in this state.
    pub answered_by: AnsweredBy,
    /// Whether a source has no versions, so that its changes go unnoticed.
    pub is_unversioned: bool,
    /// Set if any server serves a version that awaits confirmation.
    pub key_loss: Option<KeyLoss>,
}

/// The version that one server serves.
pub(crate) struct ServedVersion {
    pub(crate) version: Version,
    pub(crate) key_loss: Option<KeyLoss>,
}

impl Datasets {
    /// Asks a dataset's slot owners for their versions. Looks up no key.
    ///
    /// `dark_read` may belong to another client. If its candidate answers lookups, that is asked too, without affecting
    /// the circuit breakers of those lookups.
    pub async fn served(&self, name: &Name, dark_read: Option<&DarkRead>) -> Result<Served, Reason> {
        let percentages = dark_read.map(DarkRead::percentages).unwrap_or_default();
        let clients = [self.dataset(name), dark_read.and_then(DarkRead::background_candidate)];
        let mut versions = [BTreeSet::new(), BTreeSet::new()];
        let mut key_loss = None;
        for side in [Side::Current, Side::Candidate].into_iter().filter(|side| percentages.is_answering(*side)) {
            let client = clients[side as usize].ok_or(Reason::NotConfigured)?;
            for served in Box::pin(client.served()).await? {
                versions[side as usize].insert(served.version);
                key_loss = key_loss.or(served.key_loss);
            }
        }
        let [current, candidate] = versions.each_ref().map(AnsweredBy::of_source);
        let first_source = versions.iter().find(|versions| !versions.is_empty());
        Ok(Served {
            versions: first_source.into_iter().flatten().flatten().map(ToString::to_string).collect(),
            is_unversioned: current == AnsweredBy::Unversioned || candidate == AnsweredBy::Unversioned,
            answered_by: AnsweredBy::of_split(current, candidate, percentages),
            key_loss,
        })
    }
}

/// Returns whether `version` is the version of a single source, and does not describe live dark reads.
pub(crate) fn is_single_source(version: &str) -> bool {
    !version.contains("% ")
}
