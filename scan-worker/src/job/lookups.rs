//! Enrichment: looks up the files of one segment, and their members, in the corpus's datasets.
//!
//! ```text
//!  SHA-256 of the files ──► enrichment: one lookup per dataset ──► results ──► external variables of rules
//!                                                                    └───────► findings
//! ```
//!
//! If no rule uses the enrichment variables, only files with findings are looked up, after the scan. An unavailable
//! dataset never fails a scan. The finding records that it was unavailable, and if rules use the variables, the file
//! counts as not fully scanned and is retried.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use corpus::Hashes;
use enrichment::{Answer, Datasets, Lookup};
use findings::{Enrichment, LookupResult};
use futures::future::join_all;
use protocol::v1::{self, file_fact::Knowledge};
use scanner::wire::EnrichmentVars;
use types::{Digest, FileOrdinal, Name};

use super::variables::{from_lookups, other_key_encodings};

/// Number of archive members per dataset lookup. This equals the maximum number of files in a segment.
const MEMBERS_PER_LOOKUP: usize = 4096;
/// Maximum total size of the dataset values cached for archive members in one scan round. A value that does not fit is
/// fetched again if its member turns out to have a finding.
const MAX_ROUND_VALUE_BYTES: usize = 32 << 20;

/// The dataset lookup results for each file and archive member. Each list of results follows the order of the corpus's
/// datasets.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LookupResults {
    by_file: BTreeMap<FileOrdinal, Vec<Enrichment>>,
    by_member: BTreeMap<Digest, Arc<[Enrichment]>>,
    /// The archive members of the current round for which a lookup failed.
    failed_members: BTreeSet<Digest>,
    /// The files that were scanned without the values of some dataset, for themselves or for a member.
    incomplete: BTreeSet<FileOrdinal>,
}

impl LookupResults {
    pub fn for_file(&self, file: FileOrdinal) -> &[Enrichment] {
        self.by_file.get(&file).map_or(&[], Vec::as_slice)
    }

    pub fn for_member(&self, sha256: &Digest) -> &[Enrichment] {
        self.by_member.get(sha256).map_or(&[], |results| results)
    }

    pub fn contains(&self, file: FileOrdinal) -> bool {
        self.by_file.contains_key(&file)
    }

    /// Returns whether the rules may have seen default variables because a lookup failed.
    pub fn is_incomplete(&self, file: FileOrdinal) -> bool {
        self.incomplete.contains(&file)
    }

    /// Records the files of a round for which a lookup failed. `members` has each file with its archive members.
    pub fn record_failures(&mut self, members: &BTreeMap<FileOrdinal, Vec<Digest>>) {
        let failed_members = std::mem::take(&mut self.failed_members);
        for (file, members) in members {
            let member_failed = |member| failed_members.contains(member) || has_failed(self.for_member(member));
            if has_failed(self.for_file(*file)) || members.iter().any(member_failed) {
                self.incomplete.insert(*file);
            }
        }
    }

    /// Returns each file's enrichment variables. Omits files whose variables all have default values.
    pub fn variables(&self) -> BTreeMap<FileOrdinal, engine::EnrichmentVars> {
        let vars = self.by_file.iter().map(|(file, lookups)| (*file, from_lookups(lookups)));
        vars.filter(|(_, vars)| *vars != engine::EnrichmentVars::default()).collect()
    }

    /// Looks up `files` and stores the results. Skips files that have no hash or were already looked up.
    pub async fn look_up(
        &mut self,
        datasets: &Datasets,
        names: &[Name],
        hashes: &Hashes,
        files: impl Iterator<Item = FileOrdinal>,
    ) {
        let pending = files.filter(|file| !self.contains(*file)).filter_map(|file| Some((file, hashes.get(file)?)));
        let (files, hashes): (Vec<_>, Vec<_>) = pending.unzip();
        if !files.is_empty() && !names.is_empty() {
            self.by_file.extend(files.into_iter().zip(fetch(datasets, names, &hashes).await));
        }
    }

    /// Looks up the members that have findings and stores the results. Skips members that were already looked up.
    pub async fn look_up_members(&mut self, datasets: &Datasets, names: &[Name], members: BTreeSet<Digest>) {
        let pending: Vec<_> = members.into_iter().filter(|member| !self.by_member.contains_key(member)).collect();
        for chunk in pending.chunks(MEMBERS_PER_LOOKUP).filter(|_| !names.is_empty()) {
            let results = fetch(datasets, names, chunk).await;
            self.by_member.extend(chunk.iter().copied().zip(results.into_iter().map(Arc::from)));
        }
    }

    /// Looks up archive members before they are scanned, and returns their enrichment variables. Omits members that
    /// have only default values.
    ///
    /// The results are kept, so that findings report the same values that the rules saw. After the scan, call
    /// [`Self::retain_members`] to free those that are not needed.
    pub async fn member_variables(
        &mut self,
        datasets: &Datasets,
        names: &[Name],
        members: BTreeSet<Digest>,
    ) -> BTreeMap<Digest, EnrichmentVars> {
        let (known, pending): (Vec<_>, Vec<_>) =
            members.into_iter().partition(|member| self.by_member.contains_key(member));
        let entry = |member: Digest, results: &[Enrichment]| {
            let vars = from_lookups(results);
            (vars != engine::EnrichmentVars::default()).then(|| (member, EnrichmentVars::from(&vars)))
        };
        let mut variables: BTreeMap<_, _> =
            known.into_iter().filter_map(|member| entry(member, self.for_member(&member))).collect();
        // Equal results are shared. Most members are missing from every dataset, or belong to the same few packages.
        let (mut distinct, mut value_bytes) = (BTreeSet::<Arc<[Enrichment]>>::new(), 0);
        for chunk in pending.chunks(MEMBERS_PER_LOOKUP) {
            for (member, results) in chunk.iter().zip(fetch(datasets, names, chunk).await) {
                variables.extend(entry(*member, &results));
                self.failed_members.extend(has_failed(&results).then_some(*member));
                let bytes = found_bytes(&results);
                if !distinct.contains(results.as_slice()) && value_bytes + bytes <= MAX_ROUND_VALUE_BYTES {
                    value_bytes += bytes;
                    distinct.insert(results.as_slice().into());
                }
                self.by_member.extend(distinct.get(results.as_slice()).map(|shared| (*member, Arc::clone(shared))));
            }
        }
        variables
    }

    /// Discards the results of all members except those in `wanted`.
    pub fn retain_members(&mut self, wanted: &BTreeSet<Digest>) {
        self.by_member.retain(|member, _| wanted.contains(member));
    }
}

fn has_failed(results: &[Enrichment]) -> bool {
    results.iter().any(|enrichment| matches!(enrichment.result, LookupResult::Unavailable(_)))
}

/// Returns the results for each hash, in the order of `names`.
pub(crate) async fn fetch(datasets: &Datasets, names: &[Name], hashes: &[Digest]) -> Vec<Vec<Enrichment>> {
    let keys: Vec<_> = hashes.iter().map(ToString::to_string).collect();
    let lookups = names.iter().map(|name| datasets.lookup_with_variants(name, &keys, other_key_encodings));
    let responses = join_all(lookups).await;
    let mut results = vec![Vec::new(); hashes.len()];
    for (name, responses) in names.iter().zip(responses) {
        for (result, response) in results.iter_mut().zip(responses) {
            result.push(to_enrichment(name, response));
        }
    }
    results
}

/// Returns the memory used by `results`, in bytes. Counts only the lookups that found a value.
fn found_bytes(results: &[Enrichment]) -> usize {
    let bytes = |Enrichment { dataset, version, result, source }: &Enrichment| match result {
        LookupResult::Found(value) => {
            size_of::<Enrichment>() + dataset.len() + version.len() + source.len() + value.len()
        }
        LookupResult::Missing | LookupResult::Unavailable(_) => 0,
    };
    results.iter().map(bytes).sum()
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

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn unconfigured_dataset_is_unavailable_in_each_finding() {
        let mut hashes = Hashes::unknown(3);
        hashes.set(FileOrdinal(1), types::Digest::of(b"x"));
        let mut lookups = LookupResults::default();
        let name: Name = "packages".parse().unwrap();
        lookups.look_up(&Datasets::default(), &[name], &hashes, (0..3).map(FileOrdinal)).await;
        let [lookup] = lookups.for_file(FileOrdinal(1)) else { panic!("expected one lookup result") };
        assert_eq!((lookup.dataset.as_str(), lookup.result.state()), ("packages", "unavailable"));
        assert_eq!(lookups.for_file(FileOrdinal(0)), [], "a file without a hash is not looked up");
        assert!(lookups.variables().is_empty());
    }

    #[tokio::test]
    async fn only_members_with_hits_outlive_their_round() {
        let members: BTreeSet<_> = (0..=MEMBERS_PER_LOOKUP).map(|number| Digest::of(&number.to_le_bytes())).collect();
        let matched = *members.last().unwrap();
        let mut lookups = LookupResults::default();
        let variables = lookups.member_variables(&Datasets::default(), &["packages".parse().unwrap()], members).await;
        assert!(variables.is_empty());
        lookups.retain_members(&[matched].into());
        assert_eq!((lookups.by_member.len(), lookups.for_member(&matched)[0].result.state()), (1, "unavailable"));
    }
}
