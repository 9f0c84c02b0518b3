//! Finds files whose content changed although their size and modification time did not.
//!
//! Such a file has a new change time (ctime), but so may a file with unchanged content. To tell them apart, the file is
//! hashed and compared with the SHA-256 from its scan. If the hashes match, only the recorded ctime is updated.
//!
//! Files with neither a scan result nor a hash are skipped, because their scan will read the current content anyway. If
//! a job is reading their segment, it may have read them already, so the leader has them looked up again after it.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, Read as _},
    time::Duration,
};

use corpus::{Ctimes, FileEntry, ListedFile, TouchedFile, ended, heartbeat::BeatingReader};
use protocol::{client::LeaderClient, v1};
use store::{Store, keys};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use types::{Digest, Exception, FileOrdinal, SegmentDescriptor, SegmentOrdinal, lifecycle::Ended};

use super::{
    Error, Job, LIST_SEGMENTS_TIMEOUT, Lister,
    changes::{Changes, Decision},
    index,
    uploads::ScannedVersions,
};
use crate::{
    job::Corpus,
    origin::{Bucket, OpenError, Origin},
};

/// Time that one listing may spend verifying files that have no recorded change time, as after an upgrade. Later
/// listings handle the rest, because reading a large corpus all at once could delay the discovery of new files for
/// hours.
const BACKFILL_PER_LISTING: Duration = Duration::from_secs(60);

/// The result of checking for rewritten files.
#[derive(Debug, Default)]
pub(super) struct Rewritten {
    /// Files to store in new segments.
    pub(super) files: Vec<ListedFile>,
    /// The entries of the rewritten files in their old segments.
    pub(super) gone: Vec<Ended>,
    /// Files that have a new change time, but whose content is unchanged since their scan.
    pub(super) verified: Vec<(SegmentOrdinal, TouchedFile)>,
    /// Files that could not be read for the comparison. The next listing tries again.
    pub(super) unreadable: u64,
}

impl Lister {
    /// Checks which files in `touched` have new content. `touched` holds the files with a new change time (ctime).
    pub(super) async fn find_rewrites(
        &self,
        job: &Job<'_>,
        origin: &Origin,
        touched: BTreeMap<SegmentOrdinal, Vec<TouchedFile>>,
    ) -> Result<Rewritten, Error> {
        let check = Check {
            store: &self.store,
            leader: &self.leader,
            corpus: job.corpus,
            changes: &job.changes,
            origin,
            cancel: job.cancel,
        };
        Box::pin(check.run(touched)).await
    }
}

struct Check<'a> {
    store: &'a Store,
    leader: &'a LeaderClient,
    corpus: &'a Corpus,
    changes: &'a Changes,
    origin: &'a Origin,
    cancel: &'a CancellationToken,
}

pub(super) enum Content {
    Same,
    Different,
    Unreadable,
    /// The file was deleted or its etag changed after the walk. The next listing will detect that change.
    Gone,
    /// A running job may have read the file, but has not stored its hash yet.
    Unknown,
}

/// The leader's record of a segment that has touched files.
struct Status {
    ordinal: SegmentOrdinal,
    descriptor: SegmentDescriptor,
    /// The files that have no result, ascending. `None` if the segment was never scanned.
    without_result: Option<Vec<u32>>,
    is_being_read: bool,
}

impl Status {
    fn has_result(&self, file: FileOrdinal) -> bool {
        self.without_result.as_ref().is_some_and(|files| files.binary_search(&file.0).is_err())
    }
}

impl Check<'_> {
    async fn run(&self, mut touched: BTreeMap<SegmentOrdinal, Vec<TouchedFile>>) -> Result<Rewritten, Error> {
        let mut rewritten = Rewritten::default();
        if touched.is_empty() {
            return Ok(rewritten);
        }
        // Query the leader before reading any hashes, because a job writes its hashes before it commits.
        let statuses = self.statuses(touched.keys().map(|segment| segment.0).collect()).await?;
        let backfill_until = Instant::now() + BACKFILL_PER_LISTING;
        for status in statuses {
            let Some(files) = touched.remove(&status.ordinal) else { continue };
            self.segment(&status, files, backfill_until, &mut rewritten).await?;
        }
        Ok(rewritten)
    }

    /// Fetches the status of `segments`. It includes their manifests' digests, because a cached one may have been
    /// replaced.
    async fn statuses(&self, segments: Vec<u32>) -> Result<Vec<Status>, Error> {
        let (corpus_id, scanned_of) = (self.corpus.id.0, segments.clone());
        let request = v1::ListSegmentsRequest {
            corpus_id,
            ordinals: segments,
            scanned_of,
            omit_gone: true,
            ..Default::default()
        };
        let pages = self.leader.call(LIST_SEGMENTS_TIMEOUT, |channel| index::pages(channel, request.clone())).await?;
        let scanned: BTreeMap<_, _> = pages.iter().flat_map(|page| &page.scanned).map(|it| (it.ordinal, it)).collect();
        let being_read: BTreeSet<_> = pages.iter().flat_map(|page| &page.being_read).collect();
        let status = |segment: &v1::Segment| -> Result<Status, Error> {
            Ok(Status {
                ordinal: SegmentOrdinal(segment.ordinal),
                descriptor: segment.descriptor()?,
                without_result: scanned.get(&segment.ordinal).map(|it| it.files.clone()),
                is_being_read: being_read.contains(&segment.ordinal),
            })
        };
        pages.iter().flat_map(|page| &page.segments).map(status).collect()
    }

    async fn segment(
        &self,
        status: &Status,
        files: Vec<TouchedFile>,
        backfill_until: Instant,
        rewritten: &mut Rewritten,
    ) -> Result<(), Error> {
        let (segment, digest, count) = (status.ordinal, status.descriptor.manifest, status.descriptor.files as usize);
        // Do not cache the stored change times, because another worker may have verified the files already.
        let stored = objects::ctimes(digest).read(self.store).await?.ok().filter(|ctimes| ctimes.files() == count);
        let stored = stored.unwrap_or_else(|| Ctimes::unknown(count));
        let is_untouched = |touched: &TouchedFile| {
            stored.get(touched.file).map_or(touched.ctime.is_mtime, |recorded| recorded == touched.ctime.ns)
        };
        let (mut same, mut suspects): (Vec<_>, Vec<_>) = files.into_iter().partition(is_untouched);
        if Instant::now() >= backfill_until {
            suspects.retain(|touched| stored.get(touched.file).is_some());
        }

        let mut unverified = Vec::new();
        for (touched, entry, content) in self.compare(status, suspects, &stored).await? {
            match content {
                Content::Same => same.push(touched),
                Content::Different => {
                    let version = format!("{}@{}", entry.etag, touched.ctime.ns);
                    if self.changes.decide(&entry.key, &version, (segment, touched.file)) == Decision::Replace {
                        rewritten.gone.push(ended::replaced(&entry.key, segment, touched.file));
                        rewritten.files.push(ListedFile { entry, ctime: Some(touched.ctime) });
                    }
                }
                Content::Unreadable => rewritten.unreadable += 1,
                Content::Gone => {}
                Content::Unknown => unverified.push(entry.key),
            }
        }
        if !unverified.is_empty() {
            self.changes.record_unverified(segment, unverified);
        }

        let mut ctimes = stored.clone();
        same.iter().for_each(|touched| ctimes.set(touched.file, touched.ctime.ns));
        if ctimes != stored {
            self.store.put(&keys::ctimes(&digest), ctimes.encode()).await?;
        }
        rewritten.verified.extend(same.into_iter().map(|touched| (segment, touched)));
        Ok(())
    }

    async fn compare(
        &self,
        status: &Status,
        mut suspects: Vec<TouchedFile>,
        ctimes: &Ctimes,
    ) -> Result<Vec<(TouchedFile, FileEntry, Content)>, Error> {
        if suspects.is_empty() {
            return Ok(Vec::new());
        }
        if let Origin::Bucket(bucket) = self.origin {
            let compared = self.cancel.run_until_cancelled(Box::pin(self.compare_objects(bucket, status, &suspects)));
            return compared.await.unwrap_or(Err(Error::Dropped));
        }
        let digest = status.descriptor.manifest;
        let hashes = objects::hashes(digest).read(self.store).await?.unwrap_or_default();
        // A file with a hash is checked even if it has no result, because scans and look-ups rely on that hash.
        let unread = suspects.iter().map(|touched| touched.file);
        let unread: BTreeSet<_> =
            unread.filter(|file| !status.has_result(*file) && hashes.get(*file).is_none()).collect();
        suspects.retain(|touched| status.is_being_read || !unread.contains(&touched.file));
        if suspects.is_empty() {
            return Ok(Vec::new());
        }
        // A lost manifest must not stop the listing. Scan jobs report the loss.
        let Ok(manifest) = objects::manifest(digest).read(self.store).await? else { return Ok(Vec::new()) };
        let (origin, cancel, ctimes) = (self.origin.clone(), self.cancel.clone(), ctimes.clone());
        let (max_bytes, oversized) = (self.corpus.max_file_bytes, self.corpus.oversized());
        let compare = move || {
            let mut compared = Vec::with_capacity(suspects.len());
            for touched in suspects {
                if cancel.is_cancelled() {
                    return Err(Error::Dropped);
                }
                let Some(entry) = manifest.files.get(touched.file.0 as usize) else { continue };
                let content = match (hashes.get(touched.file), ctimes.get(touched.file)) {
                    // Hashing a container would hold up the listing.
                    (Some(_), _) if oversized.contains(&entry.size) => Content::Different,
                    (Some(expected), _) => compare_file(&origin, entry, expected, max_bytes)?,
                    (None, _) if unread.contains(&touched.file) => Content::Unknown,
                    // The file was touched after its scan, and there is no hash to show that its content is unchanged.
                    (None, Some(_)) => Content::Different,
                    // An earlier release stored neither a hash nor a change time, so there is no sign of a change.
                    (None, None) => Content::Same,
                };
                compared.push((touched, entry.clone(), content));
            }
            Ok(compared)
        };
        crate::stall::blocking(compare).await?
    }

    async fn compare_objects(
        &self,
        bucket: &Bucket,
        status: &Status,
        suspects: &[TouchedFile],
    ) -> Result<Vec<(TouchedFile, FileEntry, Content)>, Error> {
        let (digest, is_being_read) = (status.descriptor.manifest, status.is_being_read);
        let (manifest, identities, hashes) = tokio::try_join!(
            objects::manifest(digest).read(self.store),
            objects::identities(&self.corpus.key.tenant, digest).read(self.store),
            objects::hashes(digest).read(self.store)
        )?;
        let Ok(manifest) = &manifest else { return Ok(Vec::new()) };
        let (identities, hashes) = (&identities.unwrap_or_default(), &hashes.unwrap_or_default());
        ScannedVersions { bucket, manifest, hashes, identities, is_being_read }.compare(suspects).await
    }
}

fn compare_file(origin: &Origin, entry: &FileEntry, expected: Digest, max_bytes: u64) -> Result<Content, Error> {
    let opened = origin.opener(u64::MAX)(entry);
    let file = match opened {
        Ok(open) => open.file,
        Err(OpenError::Outcome(Exception::Gone)) => return Ok(Content::Gone),
        Err(OpenError::Outcome(_)) => return Ok(Content::Unreadable),
        Err(OpenError::Transient(reason)) => return Err(Error::Compare(reason)),
    };
    // Allow reading past the listed size, because some file systems under-report file sizes.
    let mut content = BeatingReader((&*file).take(entry.size.max(max_bytes)));
    Ok(match Digest::of_stream(|hasher| io::copy(&mut content, hasher).map(drop)) {
        _ if !origin.is_unchanged(entry, &file) => Content::Gone,
        Ok(found) if found == expected => Content::Same,
        Ok(_) => Content::Different,
        Err(_) => Content::Unreadable,
    })
}
