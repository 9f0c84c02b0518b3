//! Finds stored copies of the samples and the rejected files.

use client::{
    Cluster, Error,
    locate::{self, Located},
    look_up::LookUpOptions,
};
use protocol::v1;
use types::{Digest, FileHash};

/// A stored file that is or contains some content. With it, the content can be read even if its hash is not recorded.
#[derive(Clone, Debug)]
pub struct KnownPlace {
    /// The SHA-256 of the content.
    pub sha256: Digest,
    pub file: v1::StoredFile,
}

impl KnownPlace {
    /// Returns the place of the content `sha256` in the stored file at `path`, which is escaped for display. The content
    /// can be a member only if that file's own hash is recorded.
    pub async fn at_path(cluster: &Cluster, sha256: Digest, path: &str) -> client::Result<Self> {
        let report = cluster.look_up_path(path, false, &LookUpOptions::default()).await?;
        let Some(place) = report.places.iter().find(|place| place.path == path && !place.gone) else {
            let headline = format!("no stored file has the path {path}");
            return Err(Error::NoSuchFile(report.gaps.summarize(headline, None)));
        };
        let file = locate::stored_file(&place.corpus, &place.path, place.file_sha256.unwrap_or(sha256));
        Ok(Self { sha256, file: v1::StoredFile { segment: Some(place.segment), ..file } })
    }
}

/// A sample or a rejected file.
pub(super) struct Example {
    pub(super) sha256: Digest,
    /// `None` if its hash is not recorded.
    pub(super) bytes: Option<u64>,
    /// The stored files that may have it, best first.
    pub(super) files: Vec<v1::StoredFile>,
}

impl Example {
    /// Combines the result of a look-up with the place that the request has for the same content.
    fn new(located: client::Result<Located>, known: Option<&KnownPlace>) -> client::Result<Self> {
        let located = match (located, known) {
            (Ok(located), _) => located,
            (Err(Error::NoSuchFile(_) | Error::Inconclusive(_)), Some(known)) => {
                return Ok(Self { sha256: known.sha256, bytes: None, files: vec![known.file.clone()] });
            }
            (Err(error), _) => return Err(error),
        };
        let mut files: Vec<_> = located.candidates().into_iter().map(|(_, file)| file).collect();
        if let Some(known) = known {
            // Only a few files are tried, and all of the recorded ones may be gone.
            files.insert(files.len().min(1), known.file.clone());
        }
        Ok(Self { sha256: located.sha256, bytes: located.result.places.first().map(|place| place.size), files })
    }
}

/// Finds the contents with these hashes, each once.
pub(super) async fn locate_all(
    cluster: &Cluster,
    hashes: &[FileHash],
    places: &[KnownPlace],
) -> client::Result<Vec<Example>> {
    let mut examples: Vec<Example> = Vec::new();
    for hash in hashes {
        let known = places.iter().find(|place| FileHash::Sha256(place.sha256) == *hash);
        let example = Example::new(cluster.locate(*hash).await, known)?;
        if examples.iter().all(|earlier| earlier.sha256 != example.sha256) {
            examples.push(example);
        }
    }
    Ok(examples)
}
