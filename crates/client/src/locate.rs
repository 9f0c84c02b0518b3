//! Finds a stored file that still has the content with a given hash.

use std::collections::BTreeSet;

use futures::future::BoxFuture;
use protocol::v1;
use types::{Digest, FileHash};

use crate::{
    Cluster, Error, ErrorKind, Result,
    answer::FileAnswer,
    look_up::{FilePlace, HashReport, HashResult, LookUpOptions, absence_error},
};

/// Maximum number of stored files that [`read_first`] tries to read.
const MAX_ATTEMPTS: usize = 5;
/// Maximum number of places that [`Cluster::locate`] returns.
const MAX_PLACES: usize = 1_000;

/// Content that the corpora have or had.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Located {
    pub sha256: Digest,
    /// The result of the look-up, with 1 to 1,000 places.
    pub result: HashResult,
    /// False if the look-up stopped early, so that there may be other places.
    pub is_finished: bool,
}

impl Located {
    fn new(hash: FileHash, mut report: HashReport) -> Result<Self> {
        let Some(result) = report.results.pop().filter(|result| !result.places.is_empty()) else {
            let message = format!("{hash}: {}", report.describe_absence(hash.kind()));
            return Err(absence_error(message, &report.gaps, Some(hash.kind())));
        };
        let contents: BTreeSet<Digest> = result.places.iter().filter_map(|place| place.sha256).collect();
        match (contents.first(), contents.len()) {
            (Some(&sha256), 1) => Ok(Self { sha256, result, is_finished: report.cursor.is_none() }),
            _ => Err(Error::Conflict(format!("different files have the {} {hash}; use a SHA-256", hash.kind()))),
        }
    }

    /// Returns the places with their stored files, best first, for [`read_first`].
    pub fn candidates(&self) -> Vec<(FilePlace, v1::StoredFile)> {
        self.result.places.iter().filter_map(|place| Some((place.clone(), place.stored_file()?))).collect()
    }
}

impl Cluster {
    /// Finds the places of the content that has `hash`, with a bounded look-up. If it finds none, fails with
    /// [`Error::NoSuchFile`], or with [`Error::Inconclusive`] if the verdict is unknown.
    pub fn locate(&self, hash: FileHash) -> BoxFuture<'_, Result<Located>> {
        Box::pin(async move { Located::new(hash, self.look_up_hashes(&[hash], &options()).await?) })
    }

    /// Like [`Self::locate`], but also returns the results of all hunts for the content.
    pub fn answer_hash(&self, hash: FileHash) -> BoxFuture<'_, Result<(Located, FileAnswer)>> {
        Box::pin(async move {
            let mut located = Located::new(hash, self.answer_hashes(&[hash], &options()).await?)?;
            let answer = located.result.answer.take().expect("a hash with places has an answer");
            Ok((located, *answer))
        })
    }
}

fn options() -> LookUpOptions {
    LookUpOptions { max_places: MAX_PLACES, is_bounded: true, ..LookUpOptions::default() }
}

/// Names a stored file by its corpus, its path as it is displayed, and its SHA-256.
pub fn stored_file(corpus: &str, path: &str, sha256: Digest) -> v1::StoredFile {
    let (corpus, path) = (corpus.to_owned(), corpus::parse_key(path));
    v1::StoredFile { corpus, path, sha256: sha256.as_bytes().to_vec(), segment: None }
}

/// Returns the `member_sha256` of a request for the content `sha256` in `file`. It is empty for the file itself.
pub fn member_sha256(file: &v1::StoredFile, sha256: Digest) -> Vec<u8> {
    if file.sha256 == sha256.as_bytes().as_slice() { Vec::new() } else { sha256.as_bytes().to_vec() }
}

/// Reads the first available copy of some content. Each candidate is a stored file that holds the content, with a
/// label that is returned if the file was read.
///
/// Falls back to the next copy only if a file is gone or the cluster reports a conflict, such as a suspended corpus.
/// Returns the first error after 5 attempts, or when no copy is left.
pub async fn read_first<Label, T, Fut: Future<Output = Result<T>>>(
    candidates: Vec<(Label, v1::StoredFile)>,
    read: impl Fn(v1::StoredFile) -> Fut,
) -> Result<(Label, T)> {
    let (mut errors, mut refusing_corpora) = (Vec::new(), Vec::new());
    for (label, file) in candidates {
        let corpus = file.corpus.clone();
        if errors.len() == MAX_ATTEMPTS || refusing_corpora.contains(&corpus) {
            continue;
        }
        match read(file).await {
            Ok(value) => return Ok((label, value)),
            Err(error) if error.kind() == ErrorKind::NotFound => errors.push(error),
            Err(error) if error.kind() == ErrorKind::Conflict => {
                refusing_corpora.push(corpus);
                errors.push(error);
            }
            Err(error) => return Err(error),
        }
    }
    Err(errors.into_iter().next().unwrap_or_else(|| Error::NoSuchFile("no file has this content".to_owned())))
}

#[cfg(test)]
mod tests {
    use std::{future::ready, time::Duration};

    use super::*;
    use crate::{coverage::GapKind, look_up::HashCoverage};

    /// Reads files that are named `CORPUS/OUTCOME`. Returns the one that was read, or the error.
    async fn first_of(files: &[&str]) -> String {
        let candidates = files.iter().map(|name| (*name, stored_file(&name[..1], &name[2..], Digest::of(b""))));
        let read = |file: v1::StoredFile| {
            ready(match file.path.as_slice() {
                b"gone" => Err(Error::NoSuchFile(format!("gone from {}", file.corpus))),
                b"suspended" => Err(Error::Conflict("suspended".to_owned())),
                b"slow" => Err(Error::Timeout(Duration::from_secs(1))),
                _ => Ok(()),
            })
        };
        match read_first(candidates.collect(), read).await {
            Ok((name, ())) => name.to_owned(),
            Err(error) => error.to_string(),
        }
    }

    #[tokio::test]
    async fn next_copy_is_read_only_if_a_file_is_gone_or_refused() {
        assert_eq!(first_of(&["a/gone", "a/suspended", "a/here", "b/here"]).await, "b/here");
        assert_eq!(first_of(&["a/slow", "b/here"]).await, "no response within 1 s");
        assert_eq!(first_of(&["a/gone", "b/gone", "c/gone", "d/gone", "e/gone", "f/here"]).await, "gone from a");
        assert_eq!(first_of(&[]).await, "no file has this content");
    }

    #[test]
    fn only_other_content_is_requested_as_a_member() {
        let (archive, member) = (Digest::of(b"archive"), Digest::of(b"member"));
        let file = stored_file("files", "/a.zip", archive);
        assert!(member_sha256(&file, archive).is_empty());
        assert_eq!(member_sha256(&file, member), member.as_bytes().to_vec());
    }

    #[test]
    fn absent_hash_is_not_found_only_if_every_gap_is_permanent() {
        let hash = FileHash::Md5([0; 16]);
        let error = |kind| {
            let coverage = HashCoverage { files: 9, ..HashCoverage::default() };
            let gaps = v1::AnswerCoverage { gaps: vec![v1::CoverageGap::new(kind, "mail", 1)], skipped: None }.into();
            let report = HashReport {
                results: Vec::new(),
                coverage,
                gaps,
                skipped: Default::default(),
                errors: Vec::new(),
                cursor: None,
            };
            let error = Located::new(hash, report).unwrap_err();
            (error.kind(), error.to_string())
        };
        let expected = format!("{hash}: not seen; compared with 9 files; 1 archive not fully opened in corpus mail");
        assert_eq!(error(GapKind::IncompleteArchives), (ErrorKind::NotFound, expected));
        let expected = format!(
            "{hash}: unknown; compared with 9 files; listing not finished in corpus mail; try again once \
             `dragnet corpus show mail` reports a listing"
        );
        assert_eq!(error(GapKind::Unlisted), (ErrorKind::Conflict, expected));
    }
}
