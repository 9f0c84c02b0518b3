//! Enrichment: looks up the files of one segment, and their members, in the corpus's datasets.
//!
//! ```text
//!  hashes of the files ──► one lookup per dataset ──► answers ──► external variables of rules ──► record of values
//!                                                        └──────► findings
//! ```
//!
//! If no rule uses the enrichment variables, only files with findings are looked up, after the scan. An unavailable
//! dataset never fails a scan. The finding records that it was unavailable, and if rules use the variables, the file
//! counts as not fully scanned and is retried.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use corpus::{Identities, ValueDigests};
use engine::EnrichmentVars;
use enrichment::Datasets;
use findings::{Enrichment, Finding};
use types::{ContentHashes, Digest, FileOrdinal};

use super::{
    answers::{Answers, CorpusDatasets, Flaws, fetch},
    values::FileValues,
    variables::from_lookups,
};
use crate::pool::SegmentFiles;

/// Number of archive members per dataset lookup. This equals the maximum number of files in a segment.
const MEMBERS_PER_LOOKUP: usize = 4096;
/// Maximum total size of the dataset values cached for archive members in one scan round. A value that does not fit is
/// fetched again if its member turns out to have a finding.
const MAX_ROUND_VALUE_BYTES: usize = 32 << 20;

/// The hashes of everything in a file that rules run on.
#[derive(Clone, Debug)]
pub struct FileContents {
    pub own: ContentHashes,
    /// `None` if the file could not be searched for members.
    pub members: Option<Vec<ContentHashes>>,
}

impl FileContents {
    pub fn members(&self) -> &[ContentHashes] {
        self.members.as_deref().unwrap_or_default()
    }
}

/// The dataset lookup results for each file and archive member.
#[derive(Debug, Default)]
pub struct LookupResults {
    pub datasets: CorpusDatasets,
    /// The identities whose hashes may be looked up in place of computed ones.
    pub stored: Arc<Identities>,
    by_file: BTreeMap<FileOrdinal, (ContentHashes, Answers)>,
    by_member: BTreeMap<Digest, Arc<Answers>>,
    /// The latest values of each file that was looked up together with its members.
    values: BTreeMap<FileOrdinal, FileValues>,
    /// The places of earlier findings, and whether a round has reached them. `None` stands for the file itself.
    watched: BTreeMap<(FileOrdinal, Option<Digest>), bool>,
}

/// The variables and flaws of the members that have any, by SHA-256.
type MemberValues = BTreeMap<Digest, (EnrichmentVars, Flaws)>;

impl LookupResults {
    pub fn new(datasets: CorpusDatasets) -> Self {
        Self { datasets, ..Self::default() }
    }

    /// Returns the file's results, in the order of the corpus's datasets.
    pub fn for_file(&self, file: FileOrdinal) -> &[Enrichment] {
        self.by_file.get(&file).map_or(&[], |(_, answers)| &answers.results)
    }

    pub fn for_member(&self, sha256: &Digest) -> &[Enrichment] {
        self.by_member.get(sha256).map_or(&[], |answers| &answers.results)
    }

    /// Returns the values of a file and its members, or `None` if they were not looked up.
    pub fn values(&self, file: FileOrdinal) -> Option<&FileValues> {
        if self.datasets.names.is_empty() { Some(&FileValues::WITHOUT_DATASETS) } else { self.values.get(&file) }
    }

    /// Returns whether the rules may have seen default variables because a lookup failed.
    pub fn is_incomplete(&self, file: FileOrdinal) -> bool {
        self.values(file).is_some_and(|values| values.flaws.lacks_values())
    }

    /// Returns whether the rules saw the values of other content than that with this `sha256`.
    pub fn is_of_other_content(&self, file: FileOrdinal, sha256: Digest) -> bool {
        self.values(file).and_then(|values| values.sha256).is_some_and(|looked_up| looked_up != sha256)
    }

    /// Returns the files that are known to be in no bad set, along with all their members.
    pub fn unlisted(&self) -> BTreeSet<FileOrdinal> {
        self.values.iter().filter(|(_, values)| values.is_unlisted()).map(|(file, _)| *file).collect()
    }

    /// Records that `files` have only default values, because the corpus has no datasets.
    pub fn set_defaults(&mut self, files: impl Iterator<Item = FileOrdinal>) {
        self.values.extend(files.map(|file| (file, FileValues::WITHOUT_DATASETS)));
    }

    /// Makes [`Self::has_reached`] answer for an earlier finding.
    pub fn watch(&mut self, row: &Finding) {
        self.watched.entry(place_of(row)).or_default();
    }

    /// Returns whether a round has passed the file or member of a watched finding to the rules.
    pub fn has_reached(&self, row: &Finding) -> bool {
        self.watched.get(&place_of(row)) == Some(&true)
    }

    /// Looks up files and their members only to learn their [values](Self::values).
    pub async fn look_up_values(&mut self, client: &Datasets, contents: &BTreeMap<FileOrdinal, FileContents>) {
        self.look_up_contents(client, contents, false).await;
    }

    /// Looks up the files of a scan round and their members, and stores their variables in `files`.
    ///
    /// The answers are kept, so that findings report the same values that the rules saw. After the scan, call
    /// [`Self::retain_members`] to free those that are not needed.
    pub async fn look_up_round(
        &mut self,
        client: &Datasets,
        contents: &BTreeMap<FileOrdinal, FileContents>,
        files: &mut SegmentFiles,
    ) {
        let members = self.look_up_contents(client, contents, true).await;
        files.enrichment.clear();
        files.member_enrichment.clear();
        for (file, contents) in contents {
            let own = from_lookups(self.for_file(*file), &self.datasets.roles);
            if own != EnrichmentVars::default() {
                files.enrichment.insert(*file, own);
            }
            // A container's own bytes may not be scanned.
            if !files.is_oversized(*file) {
                self.watched.entry((*file, None)).and_modify(|is_reached| *is_reached = true);
            }
            for ContentHashes { sha256, .. } in contents.members() {
                self.watched.entry((*file, Some(*sha256))).and_modify(|is_reached| *is_reached = true);
                if let Some((vars, _)) = members.get(sha256).filter(|(vars, _)| *vars != EnrichmentVars::default()) {
                    files.member_enrichment.entry(*file).or_default().insert(*sha256, vars.into());
                }
            }
        }
    }

    /// Looks up the files and members that have findings, unless they were looked up before the scan.
    pub async fn look_up_matches(
        &mut self,
        client: &Datasets,
        mut files: Vec<(FileOrdinal, ContentHashes)>,
        mut members: Vec<ContentHashes>,
    ) {
        files.retain(|(file, hashes)| self.by_file.get(file).is_none_or(|(known, _)| known.sha256 != hashes.sha256));
        self.look_up_files(client, files).await;
        members.retain(|member| !self.by_member.contains_key(&member.sha256));
        for chunk in members.chunks(MEMBERS_PER_LOOKUP) {
            let answers = fetch(client, &self.datasets, chunk).await;
            self.by_member.extend(chunk.iter().map(|member| member.sha256).zip(answers.into_iter().map(Arc::new)));
        }
    }

    /// Discards the results of all members except those in `wanted`.
    pub fn retain_members(&mut self, wanted: &BTreeSet<Digest>) {
        self.by_member.retain(|member, _| wanted.contains(member));
    }

    async fn look_up_contents(
        &mut self,
        client: &Datasets,
        contents: &BTreeMap<FileOrdinal, FileContents>,
        keeps_members: bool,
    ) -> MemberValues {
        let own = contents.iter().map(|(file, contents)| (*file, contents.own));
        let new = own.filter(|(file, hashes)| self.by_file.get(file).is_none_or(|(known, _)| known != hashes));
        let new = new.collect();
        self.look_up_files(client, new).await;
        let members = distinct(contents.values().flat_map(FileContents::members).copied().collect());
        let members = self.look_up_members(client, members, keeps_members).await;

        for (file, contents) in contents {
            let (_, answers) = &self.by_file[file];
            let mut values = FileValues {
                sha256: Some(contents.own.sha256),
                has_members: contents.members.is_some(),
                digests: ValueDigests::DEFAULT,
                flaws: Flaws::NONE,
            };
            values.add(None, &from_lookups(&answers.results, &self.datasets.roles), answers.flaws);
            // Stored lists repeat identical members, and computed ones do not.
            let listed = contents.members().iter().filter_map(|member| members.get_key_value(&member.sha256));
            for (sha256, (vars, flaws)) in listed.collect::<BTreeMap<_, _>>() {
                values.add(Some(sha256), vars, *flaws);
            }
            self.values.insert(*file, values);
        }
        members
    }

    async fn look_up_files(&mut self, client: &Datasets, files: Vec<(FileOrdinal, ContentHashes)>) {
        let hashes: Vec<_> = files.iter().map(|(_, hashes)| *hashes).collect();
        let answers = fetch(client, &self.datasets, &hashes).await;
        self.by_file.extend(files.into_iter().zip(answers).map(|((file, hashes), answers)| (file, (hashes, answers))));
    }

    /// Returns the values of `members`. With `keeps_answers`, also caches the answers.
    async fn look_up_members(
        &mut self,
        client: &Datasets,
        members: Vec<ContentHashes>,
        keeps_answers: bool,
    ) -> MemberValues {
        let mut values = MemberValues::new();
        let mut add = |sha256: Digest, answers: &Answers| {
            let vars = from_lookups(&answers.results, &self.datasets.roles);
            if vars != EnrichmentVars::default() || answers.flaws != Flaws::NONE {
                values.insert(sha256, (vars, answers.flaws));
            }
        };
        let mut pending = Vec::new();
        for member in members {
            match self.by_member.get(&member.sha256) {
                Some(answers) => add(member.sha256, answers),
                None => pending.push(member),
            }
        }
        // Equal answers are shared. Most members are missing from every dataset, or belong to the same few packages.
        let mut shared = BTreeSet::<Arc<Answers>>::new();
        let mut value_bytes = 0;
        for chunk in pending.chunks(MEMBERS_PER_LOOKUP) {
            for (member, answers) in chunk.iter().zip(fetch(client, &self.datasets, chunk).await) {
                add(member.sha256, &answers);
                let bytes = answers.found_bytes();
                if keeps_answers && !shared.contains(&answers) && value_bytes + bytes <= MAX_ROUND_VALUE_BYTES {
                    value_bytes += bytes;
                    shared.insert(Arc::new(answers.clone()));
                }
                self.by_member.extend(shared.get(&answers).map(|answers| (member.sha256, Arc::clone(answers))));
            }
        }
        values
    }
}

/// Returns one entry for each SHA-256 in `hashes`. Prefers those that also have an MD5 and a SHA-1.
pub(super) fn distinct(mut hashes: Vec<ContentHashes>) -> Vec<ContentHashes> {
    hashes.sort_unstable_by_key(|hashes| (hashes.sha256, !hashes.is_complete()));
    hashes.dedup_by_key(|hashes| hashes.sha256);
    hashes
}

fn place_of(row: &Finding) -> (FileOrdinal, Option<Digest>) {
    (FileOrdinal(row.file), row.member.as_ref().map(|member| member.sha256))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unconfigured() -> LookupResults {
        LookupResults::new(CorpusDatasets { names: vec!["packages".parse().unwrap()], ..CorpusDatasets::default() })
    }

    #[tokio::test]
    async fn unconfigured_dataset_is_unavailable_in_each_finding() {
        let contents = FileContents { own: ContentHashes::new(Digest::of(b"x")), members: Some(Vec::new()) };
        let mut lookups = unconfigured();
        lookups.look_up_values(&Datasets::default(), &[(FileOrdinal(1), contents)].into()).await;
        let [lookup] = lookups.for_file(FileOrdinal(1)) else { panic!("expected one lookup result") };
        assert_eq!((lookup.dataset.as_str(), lookup.result.state()), ("packages", "unavailable"));
        assert!(lookups.is_incomplete(FileOrdinal(1)) && lookups.unlisted().is_empty());
    }

    #[tokio::test]
    async fn only_members_with_hits_outlive_their_round() {
        let members = (0..=MEMBERS_PER_LOOKUP).map(|number| ContentHashes::new(Digest::of(&number.to_le_bytes())));
        let members: Vec<_> = members.collect();
        let matched = members.last().unwrap().sha256;
        let mut lookups = unconfigured();
        lookups.look_up_members(&Datasets::default(), members, true).await;
        lookups.retain_members(&[matched].into());
        assert_eq!((lookups.by_member.len(), lookups.for_member(&matched)[0].result.state()), (1, "unavailable"));
    }
}
