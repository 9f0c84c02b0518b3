//! Finds a stored file that still has the content with a given hash.

use ::types::{Digest, Name};
use protocol::v1;

use super::{
    summary::findings_of,
    types::{FileLocation, LocationQuery},
};
use crate::{ApiError, ErrorCode, Scope, api::findings};

/// Maximum number of stored files that one request tries to read.
const MAX_ATTEMPTS: usize = 5;

/// A stored file or archive member that may have the requested content.
pub(super) struct Candidate {
    pub(super) location: FileLocation,
    source: Source,
}

enum Source {
    Named(v1::StoredFile),
    /// The ID of a finding in the file.
    Finding(String),
}

/// Returns the stored files that may hold the content with hash `sha256`, best first. They are located through that
/// hash's findings, unless `query` names a specific file.
pub(super) async fn candidates(
    scope: &Scope,
    sha256: Digest,
    query: LocationQuery,
) -> Result<Vec<Candidate>, ApiError> {
    match (query.corpus, query.path) {
        (None, None) => {}
        (Some(corpus), Some(path)) => return Ok(vec![named(Name::new(corpus)?, &path, sha256)]),
        (Some(_), None) | (None, Some(_)) => return Err(ApiError::invalid("pass both corpus and path, or neither")),
    }
    let (places, _) = findings::places_of(scope, sha256).await?;
    if places.is_empty() {
        // Fails with the reason why there are no findings.
        findings_of(scope, sha256).await?;
    }
    let candidates = places
        .into_iter()
        .map(|it| Candidate { location: it.location, source: Source::Finding(it.finding.to_string()) });
    let mut candidates: Vec<_> = candidates.collect();
    candidates.sort_by_key(|candidate| (candidate.location.gone, !candidate.location.member.is_empty()));
    Ok(candidates)
}

fn named(corpus: Name, path: &str, sha256: Digest) -> Candidate {
    let (corpus, path) = (corpus.to_string(), corpus::parse_key(path));
    let location = FileLocation {
        corpus: corpus.clone(),
        path: corpus::display_key(&path),
        file_sha256: sha256.to_string(),
        member: Vec::new(),
        gone: false,
    };
    let file = v1::StoredFile { corpus, path, sha256: sha256.as_bytes().to_vec(), segment: None };
    Candidate { location, source: Source::Named(file) }
}

/// Reads the first available copy of some content. `candidates` are the stored files that hold it. `read` receives a
/// file, and `true` if the content is an archive member inside that file.
///
/// Falls back to the next copy only if a file is gone or the cluster reports a conflict, such as a suspended corpus.
/// Returns the first error once the copies or `MAX_ATTEMPTS` are exhausted.
pub(super) async fn read_first<T, Fut: Future<Output = client::Result<T>>>(
    scope: &Scope,
    candidates: Vec<Candidate>,
    read: impl Fn(v1::StoredFile, bool) -> Fut,
) -> Result<(FileLocation, T), ApiError> {
    let (mut errors, mut refusing_corpora) = (Vec::new(), Vec::new());
    for Candidate { location, source } in candidates {
        if errors.len() == MAX_ATTEMPTS || refusing_corpora.contains(&location.corpus) {
            continue;
        }
        let file = match source {
            Source::Named(file) => file,
            Source::Finding(id) => stored_file(&findings::load(scope, &id).await?.finding),
        };
        match read(file, !location.member.is_empty()).await.map_err(ApiError::from) {
            Ok(value) => return Ok((FileLocation { gone: false, ..location }, value)),
            Err(error) if error.code == ErrorCode::NotFound => errors.push(error),
            Err(error) if error.code == ErrorCode::Conflict => {
                refusing_corpora.push(location.corpus);
                errors.push(error);
            }
            Err(error) => return Err(error),
        }
    }
    Err(errors.into_iter().next().unwrap_or_else(|| ApiError::not_found("no stored file has this content")))
}

/// Returns the stored file that a finding is in.
pub(super) fn stored_file(finding: &::findings::Finding) -> v1::StoredFile {
    v1::StoredFile {
        corpus: finding.corpus.clone(),
        path: finding.path.clone(),
        sha256: finding.sha256.as_bytes().to_vec(),
        segment: Some(finding.segment),
    }
}
