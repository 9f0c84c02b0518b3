//! Computes a file's hashes on demand, and finds the units that list them.

use std::cell::OnceCell;

use aws_lc_rs::digest::{Algorithm, SHA1_FOR_LEGACY_USE_ONLY, SHA256, digest};
use hashing::{Hashes, Stitched};
use md5::{Digest as _, Md5};
use rules::{Precondition, Units};
use types::{ContentHashes, Digest, FileHash, HashKind};

use crate::catalog::precondition_of;

/// The hashes of one file. Each kind is computed on first use.
pub(crate) struct FileHashes<'f> {
    pub(crate) file: &'f [u8],
    computed: [OnceCell<FileHash>; HashKind::ALL.len()],
}

impl<'f> FileHashes<'f> {
    pub(crate) fn new(file: &'f [u8]) -> Self {
        Self { file, computed: Default::default() }
    }

    pub(crate) fn get(&self, kind: HashKind) -> FileHash {
        *self.computed[kind.index()].get_or_init(|| match kind {
            HashKind::Md5 => FileHash::Md5(Md5::digest(self.file).into()),
            HashKind::Sha1 => FileHash::Sha1(self.digest(&SHA1_FOR_LEGACY_USE_ONLY)),
            HashKind::Sha256 => FileHash::Sha256(Digest::from_bytes(self.digest(&SHA256))),
        })
    }

    /// Computes all kinds at once, if that is faster than computing `kinds` one by one.
    fn prepare(&self, kinds: &[HashKind]) {
        if kinds.len() > 1
            && kinds.contains(&HashKind::Md5)
            && self.computed[HashKind::Md5.index()].get().is_none()
            && let Some(Hashes { md5, sha1, sha256 }) = Stitched::detect().and_then(|it| it.hash(self.file, &|| false))
        {
            for hash in [FileHash::Md5(md5), FileHash::Sha1(sha1), FileHash::Sha256(Digest::from_bytes(sha256))] {
                self.computed[hash.kind().index()].get_or_init(|| hash);
            }
        }
    }

    /// Hashes with AWS-LC, which has vector code for CPUs without SHA instructions.
    fn digest<const BYTES: usize>(&self, algorithm: &'static Algorithm) -> [u8; BYTES] {
        digest(algorithm, self.file).as_ref().try_into().expect("the array has the algorithm's output length")
    }

    /// Returns the hashes that have been computed.
    pub(crate) fn computed(&self) -> Vec<FileHash> {
        self.computed.iter().filter_map(OnceCell::get).copied().collect()
    }
}

/// An index from hashes to the units that [test only hashes](Precondition::tests_only_hashes).
///
/// Every file is hashed for these units. A unit with other tests, such as `filesize < 9KB`, is evaluated like any
/// other, so that only the files that pass those tests are hashed.
#[derive(Debug, Default)]
pub struct HashTriggers {
    /// Sorted pairs of a hash and a unit.
    units: Vec<(FileHash, usize)>,
    /// The distinct kinds of those hashes.
    kinds: Vec<HashKind>,
}

impl HashTriggers {
    pub(crate) fn new<'p>(preconditions: impl Iterator<Item = (usize, &'p Precondition)>) -> Self {
        let (mut units, mut hashes) = (Vec::<(FileHash, usize)>::new(), Vec::new());
        for (unit, precondition) in preconditions {
            precondition.required_hashes(&mut hashes);
            units.extend(hashes.drain(..).map(|hash| (hash, unit)));
        }
        units.sort_unstable();
        let is_used = |kind: &HashKind| units.iter().any(|(hash, _)| hash.kind() == *kind);
        let kinds = HashKind::ALL.into_iter().filter(is_used).collect();
        Self { units, kinds }
    }

    /// Creates the index without a prefilter. Units are numbered consecutively across `parts`.
    pub fn of_parts<'u>(parts: impl Iterator<Item = &'u Units>) -> Self {
        let preconditions = parts.flat_map(Units::iter).map(precondition_of).enumerate();
        Self::new(preconditions.filter(|(_, precondition)| precondition.tests_only_hashes()))
    }

    /// Returns whether a unit lists an MD5 or a SHA-1.
    pub fn needs_all_hashes(&self) -> bool {
        self.kinds.iter().any(|kind| *kind != HashKind::Sha256)
    }

    /// Returns the units that list one of `hashes`, in ascending order.
    pub fn units_listing(&self, hashes: ContentHashes) -> Vec<usize> {
        let mut units = Vec::new();
        for hash in hashes.known() {
            self.append_listing(hash, &mut units);
        }
        units.sort_unstable();
        units.dedup();
        units
    }

    /// Returns whether no unit tests only hashes.
    pub fn is_empty(&self) -> bool {
        self.units.is_empty()
    }

    /// Appends each unit once for every hash of `file` that it lists.
    pub(crate) fn append_units(&self, file: &FileHashes<'_>, units: &mut Vec<usize>) {
        file.prepare(&self.kinds);
        for kind in &self.kinds {
            self.append_listing(file.get(*kind), units);
        }
    }

    fn append_listing(&self, wanted: FileHash, units: &mut Vec<usize>) {
        let first = self.units.partition_point(|(hash, _)| *hash < wanted);
        units.extend(self.units[first..].iter().take_while(|(hash, _)| *hash == wanted).map(|(_, unit)| *unit));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_a_file_by_each_kind_of_a_mixed_list() {
        let sha256 = Digest::of(b"abc").to_string();
        let listed = ["900150983cd24fb0d6963f7d28e17f72", "a9993e364706816aba3e25717850c26c9cd0d89d", &sha256];
        let listed = listed.map(|hash| Precondition::FileHash(Box::new(hash.parse().unwrap())));
        let mut units = Vec::new();
        HashTriggers::new(listed.iter().enumerate()).append_units(&FileHashes::new(b"abc"), &mut units);
        units.sort_unstable();
        assert_eq!(units, [0, 1, 2]);
    }

    #[test]
    fn computes_only_the_listed_kinds() {
        let listed = |hash: &str| Precondition::FileHash(Box::new(hash.parse().unwrap()));
        let (abc, other) = (listed("a9993e364706816aba3e25717850c26c9cd0d89d"), listed(&"f".repeat(40)));
        let triggers = HashTriggers::new([(7, &abc), (2, &other), (4, &abc)].into_iter());
        let (file, mut units) = (FileHashes::new(b"abc"), Vec::new());
        triggers.append_units(&file, &mut units);
        assert_eq!(units, [4, 7]);
        assert_eq!(file.computed(), ["a9993e364706816aba3e25717850c26c9cd0d89d".parse::<FileHash>().unwrap()]);
    }
}
