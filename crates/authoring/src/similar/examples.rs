//! Finds the samples and the rejected files, and reads their strings.

use client::{
    Cluster, Error, FileCandidates,
    locate::{self, Located},
    look_up::{FilePlace, LookUpOptions},
};
use protocol::v1;
use types::{Digest, FileHash, Name};

use super::Request;
use crate::local_file::{self, LocalFile};

/// A stored file that is or contains some content. With it, the content can be read even if its hash is not recorded.
#[derive(Clone, Debug)]
pub struct KnownPlace {
    /// The SHA-256 of the content.
    pub sha256: Digest,
    pub file: v1::StoredFile,
}

/// The content at a path.
#[derive(Clone, Debug)]
pub enum AtPath {
    Stored(KnownPlace),
    Local(LocalFile),
}

impl KnownPlace {
    /// Returns the place of the content `sha256` in the stored file at `path`, which is escaped for display. The content
    /// can be a member only if that file's own hash is recorded.
    pub async fn at_path(cluster: &Cluster, sha256: Digest, path: &str) -> client::Result<Self> {
        let report = cluster.look_up_path(path, false, &LookUpOptions::default()).await?;
        let Some(place) = report.places.iter().find(|place| place.path == path && !place.gone) else {
            let headline = format!("no file has the path {path}");
            return Err(Error::NoSuchFile(report.gaps.summarize(headline, None)));
        };
        let file = locate::stored_file(&place.corpus, &place.path, place.file_sha256.unwrap_or(sha256));
        Ok(Self { sha256, file: v1::StoredFile { segment: Some(place.segment), ..file } })
    }
}

impl AtPath {
    /// Finds the stored file at an absolute path or URL, or else the local one. `path` may continue with `!/` and the
    /// name of a member.
    pub async fn find(cluster: &Cluster, path: &str) -> client::Result<Self> {
        let corpora = cluster.corpora().await?;
        let mut is_unhashed = false;
        for (file_path, member) in local_file::split_member(path) {
            let Some(place) = Box::pin(stored_at(cluster, &corpora, file_path)).await? else { continue };
            let Some((file, file_sha256)) = place.stored_file().zip(place.file_sha256) else {
                is_unhashed = true;
                break;
            };
            let sha256 = match member {
                Some(name) => Box::pin(member_named(cluster, &file, name)).await?,
                None => file_sha256,
            };
            return Ok(Self::Stored(KnownPlace { sha256, file }));
        }
        match Box::pin(LocalFile::find(path)).await {
            Ok((file, _)) => Ok(Self::Local(file)),
            Err(error @ local_file::Error::Read { .. }) if error.is_absence() => {
                let path = corpus::display_key(path.as_bytes());
                Err(Error::NoSuchFile(if is_unhashed {
                    format!("{path} has not been hashed yet; name it as SHA256@PATH, or wait for its first scan")
                } else {
                    format!("no stored or local file has the path {path}")
                }))
            }
            Err(error) => Err(error.into()),
        }
    }

    pub fn sha256(&self) -> Digest {
        match self {
            Self::Stored(place) => place.sha256,
            Self::Local(file) => file.sha256(),
        }
    }
}

/// Returns the existing file at `path` in any of the `corpora`.
async fn stored_at(cluster: &Cluster, corpora: &[v1::Corpus], path: &str) -> client::Result<Option<FilePlace>> {
    for corpus in corpora {
        // Ask only the corpora that can have the path. A directory's URL differs from its path after an escape.
        let root = corpus.url.strip_prefix("file://").unwrap_or(&corpus.url);
        if !path.starts_with(root.split_once('%').map_or(root, |(start, _)| start)) {
            continue;
        }
        let Ok(name) = Name::new(client::names::key_name(corpus.key.as_ref())) else { continue };
        match cluster.look_up_file(&name, path).await {
            Ok(place) if !place.gone => return Ok(Some(place)),
            Ok(_) | Err(Error::NoSuchFile(_) | Error::Inconclusive(_)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(None)
}

/// Returns the hash of the first member of a stored file that has this name.
async fn member_named(cluster: &Cluster, file: &v1::StoredFile, name: &str) -> client::Result<Digest> {
    let mut skipped_members = 0;
    loop {
        let inspection = v1::Inspection { details: true, skipped_members, ..Default::default() };
        let page = cluster.inspect_file(file.clone(), inspection).await?;
        if let Some(member) = page.members.iter().find(|member| local_file::has_name(&member.path, name)) {
            return Ok(types::Member::try_from(member.clone())?.sha256);
        }
        if page.has_more_members != Some(true) || page.members.is_empty() {
            let path = corpus::display_key(&file.path);
            return Err(Error::NoSuchFile(format!("found no such member in {path}; `dragnet file show` lists them")));
        }
        skipped_members += page.members.len() as u64;
    }
}

/// A sample or a rejected file.
pub(super) struct Example {
    pub(super) sha256: Digest,
    /// `None` if it is not known.
    bytes: Option<u64>,
    content: Content,
}

enum Content {
    /// The stored files that may have it, best first.
    Stored(Vec<v1::StoredFile>),
    Local(LocalFile),
    /// Only the candidates are known.
    Uploaded(FileCandidates),
}

impl Example {
    async fn find(cluster: &Cluster, hash: FileHash, request: &Request) -> client::Result<Self> {
        let has_hash = |sha256: Digest| FileHash::Sha256(sha256) == hash;
        if let Some((sha256, candidates)) = request.uploaded.as_ref().filter(|(sha256, _)| has_hash(*sha256)) {
            return Ok(Self { sha256: *sha256, bytes: None, content: Content::Uploaded(candidates.clone()) });
        }
        if let Some(file) = request.local_files.iter().find(|file| has_hash(file.sha256())) {
            let bytes = Some(file.file_bytes());
            return Ok(Self { sha256: file.sha256(), bytes, content: Content::Local(file.clone()) });
        }
        Self::stored(cluster.locate(hash).await, request.places.iter().find(|place| has_hash(place.sha256)))
    }

    /// Combines the result of a look-up with the place that the request has for the same content.
    fn stored(located: client::Result<Located>, known: Option<&KnownPlace>) -> client::Result<Self> {
        let located = match (located, known) {
            (Ok(located), _) => located,
            (Err(Error::NoSuchFile(_) | Error::Inconclusive(_)), Some(known)) => {
                let content = Content::Stored(vec![known.file.clone()]);
                return Ok(Self { sha256: known.sha256, bytes: None, content });
            }
            (Err(error), _) => return Err(error),
        };
        let mut files: Vec<_> = located.candidates().into_iter().map(|(_, file)| file).collect();
        if let Some(known) = known {
            // Only a few files are tried, and all of the recorded ones may be gone.
            files.insert(files.len().min(1), known.file.clone());
        }
        let bytes = located.result.places.first().map(|place| place.size);
        Ok(Self { sha256: located.sha256, bytes, content: Content::Stored(files) })
    }

    /// Returns a key that is lowest for the sample from which to take the candidates.
    pub(super) fn rank(&self) -> (bool, u64, Digest) {
        // An upload cannot be searched for another file's strings. Otherwise, the smallest sample has the largest share
        // of its strings in common with the others.
        let is_searchable = !matches!(self.content, Content::Uploaded(_));
        (is_searchable, self.bytes.unwrap_or(u64::MAX), self.sha256)
    }

    pub(super) async fn candidate_strings(&self, cluster: &Cluster) -> client::Result<FileCandidates> {
        match &self.content {
            Content::Stored(files) => cluster.candidate_strings(self.sha256, files).await,
            Content::Local(file) => Ok(file.candidate_strings().await?),
            Content::Uploaded(candidates) => Ok(candidates.clone()),
        }
    }

    /// Returns for each of the `strings` whether the content has it.
    pub(super) async fn has_strings(
        &self,
        cluster: &Cluster,
        strings: &[v1::StringPattern],
    ) -> client::Result<Vec<bool>> {
        match &self.content {
            Content::Stored(files) => cluster.has_strings(self.sha256, files, strings).await,
            Content::Local(file) => Ok(file.has_strings(strings).await?),
            Content::Uploaded(_) => Err(Error::InvalidInput("an uploaded file can only be a sample".to_owned())),
        }
    }
}

/// Finds the contents with these hashes, each once.
pub(super) async fn locate_all(
    cluster: &Cluster,
    hashes: &[FileHash],
    request: &Request,
) -> client::Result<Vec<Example>> {
    let mut examples: Vec<Example> = Vec::new();
    for hash in hashes {
        let example = Example::find(cluster, *hash, request).await?;
        if examples.iter().all(|earlier| earlier.sha256 != example.sha256) {
            examples.push(example);
        }
    }
    Ok(examples)
}
