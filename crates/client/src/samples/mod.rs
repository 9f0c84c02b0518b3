//! Packs files that may be malware into password-protected ZIP archives: one file, or all matches of a query.
//!
//! ```text
//! Plan ──► for each content: worker ──► temporary file ──► ProtectedZip ──► caller ... manifest, central directory
//! ```
//!
//! A content enters the archive only after its hash has been verified, so a file that changes or vanishes costs only
//! its own entry. The temporary file also keeps a slow caller from tying up a worker.

mod fetch;
mod manifest;
mod plan;
mod protected_zip;
mod spool;

use std::{collections::VecDeque, fs::File, io};

use futures::future::BoxFuture;
use types::Name;

pub use self::{
    manifest::{MANIFEST_NAME, Summary},
    protected_zip::{PASSWORD, ProtectedZip},
};
use self::{
    manifest::{Manifest, WARNING_NAME},
    plan::{Content, Plan},
    spool::Spool,
};
use crate::Cluster;

/// A failure that ends an archive. The bytes that were returned before must be discarded.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Cluster(#[from] crate::Error),
    #[error("failed to write the archive's temporary file")]
    Disk(#[from] io::Error),
}

/// A protected ZIP archive of a query's matches, which is produced as it is read.
///
/// It has one entry for each distinct content, named after its SHA-256, and ends with a manifest. An archive that is
/// dropped or has failed lacks both the manifest and the central directory, so no tool takes it for complete.
pub struct MatchArchive {
    /// The contents that have not been requested yet.
    remaining: VecDeque<Content>,
    manifest: Manifest,
    spool: Spool,
    stage: Stage,
}

/// The part of the archive that follows the current entry.
#[derive(Clone, Copy)]
enum Stage {
    Contents,
    Manifest,
    Directory,
    End,
}

impl MatchArchive {
    /// Lists the matches of a query. Reads no stored file yet. `spool` must be an empty temporary file.
    ///
    /// Fails if the caller may not download files, and with [`crate::Error::Conflict`] if the matches exceed a limit.
    pub fn open<'a>(cluster: &'a Cluster, query: &'a Name, spool: File) -> BoxFuture<'a, crate::Result<Self>> {
        Box::pin(async move {
            cluster.require_download().await?;
            // The state comes first, so that a query that counts as finished has no later matches.
            let state = cluster.query(query).await?;
            let plan = Plan::read(cluster, query).await?;
            let manifest = Manifest::new(state, plan.lost_matches);
            Ok(Self { remaining: plan.into_contents(), manifest, spool: Spool::new(spool), stage: Stage::Contents })
        })
    }

    /// Returns the number of distinct contents that have not been requested yet.
    pub fn remaining_files(&self) -> usize {
        self.remaining.len()
    }

    /// Returns the counts so far. They are final once [`Self::next_chunk`] has returned `None`.
    pub fn summary(&self) -> &Summary {
        &self.manifest.summary
    }

    /// Returns the next bytes of the archive, or `None` after its end. Requests at most one content, so a chunk may be
    /// empty. Each file that a worker sends gets an audit record.
    pub fn next_chunk<'a>(&'a mut self, cluster: &'a Cluster) -> BoxFuture<'a, Result<Option<Vec<u8>>, Error>> {
        Box::pin(async move {
            if let Some(chunk) = self.spool.next_chunk().await? {
                return Ok(Some(chunk));
            }
            if let Some(content) = self.remaining.pop_front() {
                return self.start_content(cluster, content).await.map(Some);
            }
            let chunk = match self.stage {
                Stage::Contents => {
                    self.stage = Stage::Manifest;
                    self.start_warning().await?
                }
                Stage::Manifest => {
                    self.stage = Stage::Directory;
                    self.start_manifest().await?
                }
                Stage::Directory => {
                    self.stage = Stage::End;
                    self.spool.finish()?
                }
                Stage::End => return Ok(None),
            };
            Ok(Some(chunk))
        })
    }

    async fn start_content(&mut self, cluster: &Cluster, content: Content) -> Result<Vec<u8>, Error> {
        match fetch::any_copy(cluster, &content, &mut self.spool).await? {
            Ok(()) => {
                let header = self.spool.start_entry(&content.sha256.to_string())?;
                self.manifest.add_included(content);
                Ok(header)
            }
            Err(omissions) => {
                self.manifest.add_missing(content, omissions);
                Ok(Vec::new())
            }
        }
    }

    /// Marks an incomplete archive with an entry, whose name shows even without the password.
    async fn start_warning(&mut self) -> io::Result<Vec<u8>> {
        let Some(warning) = self.manifest.summary.warning() else { return Ok(Vec::new()) };
        self.spool.clear().await?;
        self.spool.append(format!("{warning}\n").into_bytes()).await?;
        self.spool.start_entry(WARNING_NAME)
    }

    async fn start_manifest(&mut self) -> io::Result<Vec<u8>> {
        let document = self.manifest.take_document();
        self.spool.replace_with_json(document).await?;
        self.spool.start_entry(MANIFEST_NAME)
    }
}
