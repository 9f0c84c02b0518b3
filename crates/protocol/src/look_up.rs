//! Limits, validation and conversions for the messages that look up stored files by hash or path.

use std::ops::AddAssign;

use types::{ContentHashes, Digest, FileHash, HashKind};

use crate::{ConvertError, convert::digest, coverage::Subject, v1};

/// Maximum number of hashes in one look-up.
pub const MAX_HASHES: usize = 10_000;
/// Minimum length of the text to find in paths. Shorter text would match nearly every file.
pub const MIN_PATH_BYTES: usize = 3;
/// Maximum length of the text to find in paths.
pub const MAX_PATH_BYTES: usize = 4_096;

/// Selects stored files.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Query {
    /// The files and archive members that have any of these hashes.
    Hashes(Vec<FileHash>),
    /// The files whose path contains these bytes, ignoring ASCII case.
    Path(Vec<u8>),
}

impl Query {
    /// Returns a digest that identifies the query in the audit log. For a single SHA-256, it is that hash.
    pub fn digest(&self) -> Digest {
        match self {
            Self::Hashes(hashes) => match hashes[..] {
                [FileHash::Sha256(digest)] => digest,
                _ => Digest::of_parts(hashes.iter().map(FileHash::as_bytes)),
            },
            Self::Path(path) => Digest::of(path),
        }
    }

    /// Returns the distinct kinds of the wanted hashes.
    pub fn kinds(&self) -> Vec<HashKind> {
        let Self::Hashes(hashes) = self else { return Vec::new() };
        HashKind::ALL.into_iter().filter(|kind| hashes.iter().any(|hash| hash.kind() == *kind)).collect()
    }

    pub fn subject(&self) -> Subject {
        match self {
            Self::Hashes(_) => Subject::Contents,
            Self::Path(_) => Subject::Paths,
        }
    }
}

impl From<&Query> for v1::FileQuery {
    fn from(query: &Query) -> Self {
        match query {
            Query::Hashes(hashes) => {
                Self { hashes: hashes.iter().map(|hash| hash.as_bytes().to_vec()).collect(), path: Vec::new() }
            }
            Query::Path(path) => Self { hashes: Vec::new(), path: path.clone() },
        }
    }
}

impl v1::FileQuery {
    /// Validates the query and returns it.
    pub fn parse(&self) -> Result<Query, ConvertError> {
        let problem = match (self.hashes.len(), self.path.len()) {
            (1..=MAX_HASHES, 0) => match self.hashes.iter().map(|hash| FileHash::from_slice(hash)).collect() {
                Some(hashes) => return Ok(Query::Hashes(hashes)),
                None => "a hash must have 16, 20 or 32 bytes, for MD5, SHA-1 or SHA-256".to_owned(),
            },
            (0, MIN_PATH_BYTES..=MAX_PATH_BYTES) => return Ok(Query::Path(self.path.clone())),
            (0, 1..) => format!("the text to find in paths must have {MIN_PATH_BYTES} to {MAX_PATH_BYTES} bytes"),
            (1.., 0) => format!("a look-up can have at most {MAX_HASHES} hashes; split the list"),
            _ => "a look-up needs either hashes or a path".to_owned(),
        };
        Err(ConvertError::Invalid(problem))
    }
}

impl v1::FilePlace {
    /// Returns the hashes of the file or member, or `None` for a file that has not been hashed.
    pub fn hashes(&self) -> Result<Option<ContentHashes>, ConvertError> {
        if self.sha256.is_empty() {
            return Ok(None);
        }
        let sha256 = digest("sha256", &self.sha256)?;
        Ok(Some(ContentHashes { sha256, md5: optional("md5", &self.md5)?, sha1: optional("sha1", &self.sha1)? }))
    }

    /// Sets the hashes of the file or member.
    pub fn set_hashes(&mut self, hashes: &ContentHashes) {
        self.sha256 = hashes.sha256.as_bytes().to_vec();
        self.sha1 = hashes.sha1.map(Vec::from).unwrap_or_default();
        self.md5 = hashes.md5.map(Vec::from).unwrap_or_default();
    }
}

fn optional<const N: usize>(field: &str, bytes: &[u8]) -> Result<Option<[u8; N]>, ConvertError> {
    let invalid = |_| ConvertError::Invalid(format!("the field {field} must be empty or have {N} bytes"));
    (!bytes.is_empty()).then(|| <[u8; N]>::try_from(bytes).map_err(invalid)).transpose()
}

impl v1::HashCounts {
    /// Returns the counts that `count` gives for each kind.
    pub fn from_fn(count: impl Fn(HashKind) -> u64) -> Self {
        Self { sha256: count(HashKind::Sha256), sha1: count(HashKind::Sha1), md5: count(HashKind::Md5) }
    }

    pub fn get(&self, kind: HashKind) -> u64 {
        match kind {
            HashKind::Md5 => self.md5,
            HashKind::Sha1 => self.sha1,
            HashKind::Sha256 => self.sha256,
        }
    }
}

/// Adds the coverage of another page or segment. The counts saturate, because they come from workers.
impl AddAssign for v1::HashCoverage {
    fn add_assign(&mut self, other: Self) {
        let sum = |left: Option<v1::HashCounts>, right: Option<v1::HashCounts>| {
            let (left, right) = (left.unwrap_or_default(), right.unwrap_or_default());
            Some(v1::HashCounts::from_fn(|kind| left.get(kind).saturating_add(right.get(kind))))
        };
        *self = Self {
            files: self.files.saturating_add(other.files),
            members: self.members.saturating_add(other.members),
            files_without: sum(self.files_without, other.files_without),
            members_without: sum(self.members_without, other.members_without),
            incomplete_archives: self.incomplete_archives.saturating_add(other.incomplete_archives),
            unknown_contents: self.unknown_contents.saturating_add(other.unknown_contents),
            unreadable_files: self.unreadable_files.saturating_add(other.unreadable_files),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_queries_round_trip() {
        let mixed = vec![FileHash::Md5([1; 16]), FileHash::Sha1([2; 20]), FileHash::Sha256(Digest::of(b"a"))];
        let most = vec![FileHash::Md5([1; 16]); MAX_HASHES];
        for query in
            [Query::Hashes(mixed), Query::Hashes(most), Query::Path(vec![0xff; 3]), Query::Path(vec![1; 4_096])]
        {
            assert_eq!(v1::FileQuery::from(&query).parse().unwrap(), query);
        }
    }

    #[test]
    fn invalid_queries_are_rejected() {
        for (hashes, hash_bytes, path_bytes, expected) in [
            (0, 0, 0, "either hashes or a path"),
            (1, 16, 3, "either hashes or a path"),
            (1, 17, 0, "16, 20 or 32 bytes"),
            (10_001, 16, 0, "at most 10000 hashes"),
            (0, 0, 2, "3 to 4096 bytes"),
            (0, 0, 4_097, "3 to 4096 bytes"),
        ] {
            let query = v1::FileQuery { hashes: vec![vec![0; hash_bytes]; hashes], path: vec![b'a'; path_bytes] };
            let error = query.parse().unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn place_has_only_the_known_hashes() {
        let mut place = v1::FilePlace::default();
        assert_eq!(place.hashes().unwrap(), None);
        let hashes = ContentHashes { md5: Some([1; 16]), ..ContentHashes::new(Digest::of(b"a")) };
        place.set_hashes(&hashes);
        assert_eq!(place.hashes().unwrap(), Some(hashes));
        place.sha1 = vec![0; 16];
        assert_eq!(place.hashes().unwrap_err().to_string(), "the field sha1 must be empty or have 20 bytes");
    }

    #[test]
    fn coverage_adds_every_count() {
        let times = |n: u64| v1::HashCoverage {
            files: n,
            members: 2 * n,
            files_without: Some(v1::HashCounts { sha256: 3 * n, sha1: 4 * n, md5: 5 * n }),
            members_without: Some(v1::HashCounts { sha256: 0, sha1: 6 * n, md5: 7 * n }),
            incomplete_archives: 8 * n,
            unknown_contents: 9 * n,
            unreadable_files: 10 * n,
        };
        let mut total = v1::HashCoverage::default();
        total += times(1);
        total += times(2);
        assert_eq!(total, times(3));
    }
}
