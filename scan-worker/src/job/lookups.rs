//! Enrichment: looks up the files of one segment in the corpus's datasets.
//!
//! ```text
//!  SHA-256 of the files ──► enrichment: one lookup per dataset ──► results ──► external variables of rules
//!                                                                    └───────► findings
//! ```
//!
//! If no rule uses the enrichment variables, only files with findings are looked up, after the scan. An unavailable
//! dataset never fails a scan; the finding records that it was unavailable.

use std::collections::BTreeMap;

use corpus::Hashes;
use enrichment::{Datasets, Lookup};
use findings::{Enrichment, LookupResult};
use futures::future::join_all;
use types::{FileOrdinal, Name};

use super::variables::{from_lookups, other_key_encodings};

/// Lookup results for each file, in the corpus's dataset order.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LookupResults {
    by_file: BTreeMap<FileOrdinal, Vec<Enrichment>>,
}

impl LookupResults {
    pub fn for_file(&self, file: FileOrdinal) -> &[Enrichment] {
        self.by_file.get(&file).map_or(&[], Vec::as_slice)
    }

    pub fn contains(&self, file: FileOrdinal) -> bool {
        self.by_file.contains_key(&file)
    }

    /// Returns the enrichment variables of the files for which they differ from the defaults.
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
        if files.is_empty() || names.is_empty() {
            return;
        }
        let keys: Vec<_> = hashes.iter().map(ToString::to_string).collect();
        let other_keys = |index: usize| other_key_encodings(hashes[index]);
        let responses = join_all(names.iter().map(|name| datasets.lookup_with_variants(name, &keys, other_keys))).await;
        for (name, responses) in names.iter().zip(responses) {
            for (file, response) in files.iter().zip(responses) {
                self.by_file.entry(*file).or_default().push(to_enrichment(name, response));
            }
        }
    }
}

fn to_enrichment(name: &Name, response: Lookup) -> Enrichment {
    let (result, version) = match response {
        Lookup::Found { value, version } => (LookupResult::Found(value), version),
        Lookup::Missing { version } => (LookupResult::Missing, version),
        Lookup::Unavailable(reason) => (LookupResult::Unavailable(reason.to_string()), None),
    };
    Enrichment {
        dataset: name.to_string(),
        version: version.map(|version| version.to_string()).unwrap_or_default(),
        result,
    }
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
}
