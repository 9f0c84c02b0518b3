//! Builds the merged segment's content index from the indexes of the source segments, so that no file is read again.

use content_index::{FORMAT, Signature};
use corpus::Manifest;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use store::{Store, keys};
use tokio::task::spawn_blocking;
use types::Digest;

use super::{
    CONCURRENT_READS, Error,
    layout::{Layout, Source},
};
use crate::job::index;

/// Writes the content index of the merged segment, whose manifest digest is `merged`. `manifests` holds the manifest of
/// each source segment.
///
/// `format` is the oldest format of the sources' indexes. The result has it too, so that an index job upgrades it.
pub(super) async fn merge(
    store: &Store,
    layout: &Layout,
    manifests: &[Manifest],
    merged: Digest,
    format: u32,
) -> Result<(), Error> {
    let reads: Vec<_> =
        layout.sources.iter().zip(manifests).map(|(source, files)| read(store, source, files, format)).collect();
    let signatures = stream::iter(reads).buffered(CONCURRENT_READS).try_concat().await?;
    let bytes = spawn_blocking(move || content_index::encode_as(format, &merged, &signatures)).await?;
    Ok(store.put(&keys::index(format, &merged), bytes.into()).await?)
}

/// Reads a source segment's content index, and returns the signatures of the files that the merged segment keeps.
async fn read(
    store: &Store,
    source: &Source,
    manifest: &Manifest,
    oldest_format: u32,
) -> Result<Vec<Option<Signature>>, Error> {
    let sizes: Vec<_> = manifest.files.iter().map(|file| file.size).collect();
    let mut format = FORMAT;
    let mut signatures = loop {
        match index::signatures(store, source.manifest, format, sizes.clone()).await {
            Ok(signatures) => break signatures,
            Err(error) if error.is_not_found() && format > oldest_format => format -= 1,
            Err(index::Error::Store(error)) => return Err(error.into()),
            Err(error) => return Err(Error::damaged(&keys::index(format, &source.manifest), &error)),
        }
    };
    Ok(source.moves().map(|(old, _)| signatures.get_mut(old.0 as usize)?.take()).collect())
}
