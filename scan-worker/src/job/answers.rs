//! Looks up hashes in a corpus's datasets, and records how far the answers can be trusted.

use std::collections::BTreeMap;

use enrichment::{Answer, Datasets, FileAnswers, Lookup, Reason};
use findings::{Enrichment, LookupResult};
use futures::{FutureExt as _, future::join_all};
use protocol::v1::{self, file_fact::Knowledge};
use types::{ContentHashes, DatasetRoles, Name};

/// The datasets in which files are looked up.
#[derive(Clone, Debug, Default)]
pub struct CorpusDatasets {
    /// Highest precedence first.
    pub names: Vec<Name>,
    pub roles: DatasetRoles,
    /// The versions that the leader has recorded. Empty outside hunts.
    pub recorded: BTreeMap<Name, String>,
}

impl CorpusDatasets {
    /// Returns whether files are also looked up by SHA-1 and MD5.
    pub fn needs_all_hashes(&self) -> bool {
        !self.roles.is_empty()
    }
}

/// The answers of all datasets for one file or archive member.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Answers {
    /// In the order of [`CorpusDatasets::names`].
    pub results: Vec<Enrichment>,
    pub flaws: Flaws,
}

/// The problems of one or more lookups.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Flaws {
    /// A dataset was unavailable.
    pub is_unavailable: bool,
    /// A value is too large to use. Unlike an outage, this lasts as long as the dataset's version.
    pub is_too_large: bool,
    /// Another version than the recorded one answered.
    pub is_other_version: bool,
}

impl Flaws {
    pub const NONE: Self = Self { is_unavailable: false, is_too_large: false, is_other_version: false };

    pub fn add(&mut self, other: Self) {
        self.is_unavailable |= other.is_unavailable;
        self.is_too_large |= other.is_too_large;
        self.is_other_version |= other.is_other_version;
    }

    /// Returns whether rules get default values in place of a dataset's.
    pub fn lacks_values(self) -> bool {
        self.is_unavailable || self.is_too_large
    }

    /// Returns whether the answers are those of the recorded versions.
    pub fn is_current(self) -> bool {
        !self.is_unavailable && !self.is_other_version
    }
}

impl Answers {
    /// Returns the memory that the answers use, in bytes. Counts only the lookups that found a value.
    pub fn found_bytes(&self) -> usize {
        let bytes = |Enrichment { dataset, version, result, source }: &Enrichment| match result {
            LookupResult::Found(value) => {
                size_of::<Enrichment>() + dataset.len() + version.len() + source.len() + value.len()
            }
            LookupResult::Missing | LookupResult::Unavailable(_) => 0,
        };
        self.results.iter().map(bytes).sum()
    }
}

/// Returns the answers for each of `hashes`.
pub(crate) async fn fetch(client: &Datasets, datasets: &CorpusDatasets, hashes: &[ContentHashes]) -> Vec<Answers> {
    let mut all = vec![Answers::default(); hashes.len()];
    if hashes.is_empty() {
        return all;
    }
    let look_up = |name| client.lookup_files(name, datasets.roles.get(name).copied(), hashes).boxed();
    let responses = join_all(datasets.names.iter().map(look_up)).await;
    for (name, FileAnswers { answers, answered_by }) in datasets.names.iter().zip(responses) {
        let is_other_version = !answered_by.agrees_with(datasets.recorded.get(name).map(String::as_str));
        for (Answers { results, flaws }, answer) in all.iter_mut().zip(answers) {
            flaws.is_other_version |= is_other_version;
            match answer.lookup {
                Lookup::Unavailable(Reason::TooLarge { .. }) => flaws.is_too_large = true,
                Lookup::Unavailable(_) => flaws.is_unavailable = true,
                Lookup::Found { .. } | Lookup::Missing { .. } => {}
            }
            results.push(to_enrichment(name, answer));
        }
    }
    all
}

fn to_enrichment(name: &Name, Answer { lookup, source }: Answer) -> Enrichment {
    let (result, version) = match lookup {
        Lookup::Found { value, version } => (LookupResult::Found(value), version),
        Lookup::Missing { version } => (LookupResult::Missing, version),
        Lookup::Unavailable(reason) => (LookupResult::Unavailable(reason.to_string()), None),
    };
    Enrichment {
        dataset: name.to_string(),
        version: version.map(|version| version.to_string()).unwrap_or_default(),
        result,
        source: source.map(|side| side.label().to_owned()).unwrap_or_default(),
    }
}

pub(crate) fn to_wire(Enrichment { dataset, version, result, source }: Enrichment) -> v1::FileFact {
    let knowledge = match result {
        LookupResult::Found(value) => Some(Knowledge::Value(value)),
        LookupResult::Missing => None,
        LookupResult::Unavailable(reason) => Some(Knowledge::Unavailable(reason)),
    };
    v1::FileFact { dataset, version, knowledge, source }
}
