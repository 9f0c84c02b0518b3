//! Creates a synthetic tenant. The tenant's files do not exist, but their manifests, hashes and findings are stored as
//! usual.

use std::{path::Path, time::Duration};

use anyhow::{Context as _, Result};
use corpus::{FileEntry, Hashes, Manifest};
use protocol::{
    client::channel,
    v1::{self, scan_client::ScanClient},
};
use store::keys;
use tokio::time::{sleep, timeout};
use types::Digest;

use super::{
    site::{Cell, Site},
    workers::{Workers, with_background},
};
use crate::{scheduler::control, synthetic::write_object};

/// Name of the tenant.
pub(super) const TENANT: &str = "mover";
pub(super) const RULESETS: u32 = 10;
/// Number of files in a segment of the large tenant.
pub(super) const FULL_SEGMENT: u32 = 4_000;
const SWEEP_TIMEOUT: Duration = Duration::from_secs(600);

pub(super) fn key(name: &str) -> v1::Key {
    v1::Key { tenant: TENANT.to_owned(), name: name.to_owned() }
}

/// Creates the tenant in `cell`, with one corpus and [`RULESETS`] hunts that have caught up.
pub(super) async fn create(site: &Site, cell: &Cell, segments: u32, files_per_segment: u32) -> Result<()> {
    site.place(key("files"), cell).await?;
    let members = &cell.members.addresses;
    let storage = cell.members.local_storage();
    let segments = (0..segments).map(|number| store_segment(&storage, number, files_per_segment));
    let request = control::put_corpus_request(key("files"));
    control::corpus_with(members, request, &segments.collect::<Result<Vec<_>>>()?).await?;
    for number in 0..RULESETS {
        control::ruleset(members, key(&format!("r{number}")), "").await?;
    }
    let sweep = async { timeout(SWEEP_TIMEOUT, catch_up(cell)).await.context("the first sweep timed out")? };
    with_background(Workers::new(cell, Duration::ZERO).run(), sweep).await?;
    rustix::fs::sync(); // so that writing back the generated objects does not disturb the measurement
    Ok(())
}

/// Returns the tenant's current hunts, as served at `address`.
pub(super) async fn hunts(address: &str) -> Result<Vec<v1::Hunt>> {
    let request = v1::ListHuntsRequest { tenant: TENANT.to_owned(), ..Default::default() };
    Ok(ScanClient::new(channel(address)?).list_hunts(request).await?.into_inner().hunts)
}

async fn catch_up(cell: &Cell) -> Result<()> {
    let leader = cell.leader().await?;
    while hunts(&leader).await?.iter().any(|hunt| hunt.pending_files > 0) {
        sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}

/// Stores the manifest and the hashes of a segment.
fn store_segment(storage: &Path, number: u32, files: u32) -> Result<v1::Segment> {
    let hashes: Vec<_> = (0..files).map(|file| Digest::of(&[number, file].map(u32::to_le_bytes).concat())).collect();
    let entry = |(file, hash): (u32, &Digest)| {
        let size = 1_000 + u64::from(hash.as_bytes()[0]) * 257 + u64::from(hash.as_bytes()[1]);
        let key = format!("batch-{number:06}/sample-{file:04}.bin").into_bytes();
        FileEntry { key, size, etag: format!("{size:x}-{number:x}{file:03x}") }
    };
    let manifest = Manifest { files: (0..).zip(&hashes).map(entry).collect(), discriminator: 0 };
    let (digest, bytes) = manifest.encode();
    write_object(storage, &keys::manifest(&digest), &bytes)?;
    write_object(storage, &keys::hashes(&digest), &Hashes::new(hashes.into_iter().map(Some).collect()).encode())?;
    let bytes = manifest.files.iter().map(|file| file.size).sum();
    Ok(v1::Segment { ordinal: 0, manifest: digest.as_bytes().to_vec(), files, bytes })
}
