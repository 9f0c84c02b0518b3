//! Stores the segments of the synthetic corpus, and starts a cluster that has them.

use anyhow::Result;
use corpus::{FileEntry, Hashes, Identities, Identity, Manifest};
use protocol::v1;
use store::keys;
use types::{ArchiveLimits, FileOrdinal, Tenant};

use super::{BUCKET, Files, PREFIX, etag, in_parallel, is_archive, key};
use crate::cluster::{Cluster, Environments};
use crate::machine;
use crate::scheduler::control;

/// Name of the corpus.
pub(crate) const CORPUS: &str = "files";
/// The corpus's file size limit. Identities record it among their unpack settings.
const MAX_FILE_BYTES: u64 = 512 << 20;

/// The stored segments of a corpus.
pub(crate) struct Segments {
    descriptors: Vec<v1::Segment>,
    /// Total size of the manifests, hashes and identities.
    pub(crate) object_bytes: usize,
}

impl Segments {
    /// Passes the key and content of each object to `put`, for a corpus of `total` files.
    pub(crate) fn write(
        files: &Files,
        total: u32,
        per_segment: u32,
        put: impl Fn(&str, &[u8]) -> Result<()> + Sync,
    ) -> Result<Self> {
        let written = in_parallel(total.div_ceil(per_segment), |segment| {
            let first = segment * per_segment;
            write_segment(files, first, per_segment.min(total - first), &put)
        })?;
        rustix::fs::sync(); // so that writing back the objects does not disturb the measurement
        let object_bytes = written.iter().map(|(_, bytes)| bytes).sum();
        Ok(Self { descriptors: written.into_iter().map(|(descriptor, _)| descriptor).collect(), object_bytes })
    }

    /// Starts a cluster whose `storage` has the objects. `environments` must select an S3 server on loopback.
    pub(crate) fn start_cluster(&self, storage: &str, environments: Environments<'_>) -> Result<Cluster> {
        let request = v1::PutCorpusRequest {
            url: format!("s3://{BUCKET}/{PREFIX}"),
            max_file_bytes: MAX_FILE_BYTES,
            archives: Some(v1::ArchiveSetting { enabled: true, limits: None }),
            no_compaction: Some(true),
            all_hashes: Some(true),
            ..control::put_corpus_request(control::key(CORPUS))
        };
        // A real worker would take the listing job, so the segments are registered before it starts.
        Cluster::start_prepared(machine::cores()?, &[], Some(storage), environments, |address| {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            let members = [address.to_owned()];
            runtime.block_on(control::corpus_with(&members, request, &self.descriptors))
        })
    }
}

/// Stores a segment of `count` files. Returns its descriptor and the size of its objects.
fn write_segment(
    files: &Files,
    first: u32,
    count: u32,
    put: &impl Fn(&str, &[u8]) -> Result<()>,
) -> Result<(v1::Segment, usize)> {
    let settings = corpus::unpack_settings(&ArchiveLimits::DEFAULT, MAX_FILE_BYTES);
    let rows: Vec<_> = (first..first + count).map(|number| files.identity(number, settings)).collect();
    let entry = |(number, row): (u32, &Identity)| FileEntry {
        key: key(number).into_bytes(),
        size: files.size(number),
        etag: etag(&row.hashes),
    };
    let manifest = Manifest { files: (first..).zip(&rows).map(entry).collect(), discriminator: 0 };
    let mut hashes = Hashes::new(rows.iter().map(|row| Some(row.hashes.sha256)).collect());
    for ordinal in (0..count).filter(|ordinal| !is_archive(first + ordinal)) {
        hashes.set_non_archive(FileOrdinal(ordinal));
    }
    let identities = Identities::new(rows.into_iter().map(Some).collect());

    let (digest, encoded) = manifest.encode();
    let objects = [
        (keys::manifest(&digest), encoded),
        (keys::hashes(&digest), hashes.encode()),
        (keys::identities(&Tenant::default(), &digest), identities.encode(&digest)),
    ];
    for (key, content) in &objects {
        put(key.as_str(), &content[..])?;
    }
    let bytes = manifest.files.iter().map(|file| file.size).sum();
    let descriptor = v1::Segment { ordinal: 0, manifest: digest.as_bytes().to_vec(), files: count, bytes };
    Ok((descriptor, objects.iter().map(|(_, content)| content.len()).sum()))
}
