//! Collects the identities of a segment's files: their hashes, first-seen times and archive members.
//!
//! A scan records what it learns about the files that it reads anyway. An index job reads the files that still lack
//! something. Both keep a result only if it describes the content of the file's stored SHA-256.

mod backfill;
mod first_hashes;
mod scan;

use std::{mem, sync::Arc};

use corpus::{Contents, Hashes, Identities, Identity};
use protocol::v1;
use tokio::task::spawn_blocking;
use types::{ContentHashes, Exception, IdentityLevel};

use crate::{
    identities::{Error, StoredIdentities},
    pool::{FileOutcome, FileResult, SegmentFiles},
};

/// The identities of a segment at the start of a job.
pub(super) struct SegmentIdentities {
    /// The stored rows, aligned with the stored hashes.
    pub(super) known: Arc<Identities>,
    /// `None` if the job records no identities.
    stored: Option<StoredIdentities>,
}

/// The rows that a job adds to a segment's identities.
pub(super) struct IdentityUpdate {
    stored: StoredIdentities,
    rows: Identities,
    /// The segment's hashes after the job.
    hashes: Hashes,
    level: IdentityLevel,
}

/// The result of updating a segment's identities.
#[derive(Clone, Copy)]
pub(super) struct Identified {
    pub(super) level: IdentityLevel,
    /// Whether an object was written.
    pub(super) is_changed: bool,
    pub(super) members: v1::MemberCounts,
}

impl SegmentIdentities {
    pub(super) async fn new(stored: Option<StoredIdentities>, hashes: Option<Hashes>) -> Result<Self, Error> {
        Ok(Self { known: align(stored.as_ref(), hashes).await?, stored })
    }

    /// Returns the number of archive members in the stored rows.
    pub(super) fn members(&self) -> u64 {
        self.known.files.iter().flatten().map(|identity| identity.contents.members().len() as u64).sum()
    }
}

impl IdentityUpdate {
    /// Stores the rows if they add anything, and returns the level to report.
    pub(super) async fn write(self) -> Result<Identified, Error> {
        let Self { stored, rows, hashes, level } = self;
        stored.update(rows, hashes).await.map(|(is_changed, members)| Identified { level, is_changed, members })
    }
}

/// Returns the `stored` rows with a row for each of `hashes`. They are copied only if that changes them.
async fn align(stored: Option<&StoredIdentities>, hashes: Option<Hashes>) -> Result<Arc<Identities>, Error> {
    let rows = stored.and_then(|stored| stored.rows.clone());
    let Some(hashes) = hashes else { return Ok(Arc::default()) };
    let aligned = spawn_blocking(move || {
        let mut rows = rows.unwrap_or_default();
        if !rows.is_aligned_with(&hashes) {
            Arc::make_mut(&mut rows).align_with(&hashes);
        }
        rows
    });
    Ok(aligned.await?)
}

/// Returns whether reading a file could add to its identity.
///
/// MD5 and SHA-1 count only with `all_hashes`, and members only if there are unpack `settings`.
fn is_incomplete(identity: Option<&Identity>, all_hashes: bool, settings: Option<u64>) -> bool {
    let Some(Identity { hashes, contents, first_seen: _, modified_at: _ }) = identity else { return true };
    let members_lack_hashes = || contents.members().iter().any(|member| !member.hashes.is_complete());
    let lacks_members = |settings| contents.all_members(settings).is_none() || (all_hashes && members_lack_hashes());
    (all_hashes && !hashes.is_complete()) || settings.is_some_and(lacks_members)
}

/// Returns whether a file was absent or unreadable. Unlike other failures, that can end without a change to the file.
fn is_away(outcome: &FileOutcome) -> bool {
    matches!(outcome, FileOutcome::Excepted(Exception::Gone | Exception::Unreadable))
}

/// Returns the identities of the files in `results` whose content has the SHA-256 in `hashes`, without their
/// times. Moves the members out of `results`.
fn take_rows(files: &SegmentFiles, results: &mut [FileResult], hashes: &Hashes) -> Identities {
    let (mut rows, settings) = (Identities::unknown(files.manifest.files.len()), files.unpack_fingerprint());
    for FileResult { file, outcome, .. } in results {
        let (FileOutcome::Scanned { hashes: computed, archive, .. }, Some(sha256)) = (outcome, hashes.get(*file))
        else {
            continue;
        };
        if computed.is_some_and(|computed| computed.sha256 == sha256) {
            rows.versions.extend(files.object_reads(*file).version_id().map(|id| (*file, id)));
        }
        // A scan does not hash a file again unless it may have changed.
        let computed = computed.unwrap_or(ContentHashes::new(sha256));
        if computed.sha256 != sha256 {
            continue;
        }
        if let Some(archive) = archive.as_ref().filter(|archive| archive.report.has_all_members()) {
            rows.opaque.extend(archive.report.evidence.map(|bytes| (*file, bytes)));
        }
        let contents = match (settings, archive) {
            (None, _) => Contents::Unknown,
            (Some(_), None) => Contents::NOT_ARCHIVE,
            (Some(_), Some(archive)) if archive.report.is_opaque_file() => Contents::NOT_ARCHIVE,
            (Some(settings), Some(archive)) => {
                let members = mem::take(&mut archive.members);
                // A complete list from before the object's `Content-Encoding` was known would let other rulesets skip
                // the object. An incomplete list replaces it only if their settings differ.
                let is_undecoded = !archive.report.has_all_members() && files.is_encoded(*file);
                Contents::archive(if is_undecoded { !settings } else { settings }, &archive.report, members)
            }
        };
        let identity = Some(Identity { hashes: computed, first_seen: None, modified_at: None, contents });
        let row = &mut rows.files[file.0 as usize];
        if row.is_none() {
            *row = identity;
            continue;
        }
        // A file has several results if it was retried with each ruleset.
        let mut merged = Identities::new(vec![row.take()]);
        merged.merge(Identities::new(vec![identity]));
        *row = merged.files.pop().flatten();
    }
    rows
}

#[cfg(test)]
mod tests {
    use types::{Digest, FileOrdinal, Tenant};

    use super::*;

    #[tokio::test]
    async fn job_shares_the_stored_rows_unless_the_hashes_differ() {
        let (store, tenant) = (testbucket::Bucket::in_memory().store(), Tenant::default());
        let read = || StoredIdentities::read(&store, &tenant, Digest::of(b"manifest"));
        let (old, new) = (Digest::of(b"old"), Digest::of(b"new"));
        read().await.unwrap().update(Identities::default(), Hashes::new(vec![Some(old)])).await.unwrap();
        let stored = read().await.unwrap();
        for sha256 in [old, new] {
            let known = align(Some(&stored), Some(Hashes::new(vec![Some(sha256)]))).await.unwrap();
            assert_eq!(known.get(FileOrdinal(0)).unwrap().hashes.sha256, sha256);
            assert_eq!(Arc::ptr_eq(&known, stored.rows.as_ref().unwrap()), sha256 == old);
        }
    }
}
