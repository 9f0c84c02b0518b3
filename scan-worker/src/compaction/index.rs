//! Builds the merged segment's content index from the indexes of the source segments, so that no file is read again.

use content_index::{FORMAT, Index, Signature};
use corpus::Manifest;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use store::{Store, keys};
use tokio::task::spawn_blocking;
use types::Digest;

use super::{
    CONCURRENT_READS, Error,
    layout::{Layout, Source},
};

/// Writes the content index of the merged segment, whose manifest digest is `merged`. `manifests` holds the manifest of
/// each source segment.
pub(super) async fn merge(store: &Store, layout: &Layout, manifests: &[Manifest], merged: Digest) -> Result<(), Error> {
    let reads: Vec<_> =
        layout.sources.iter().zip(manifests).map(|(source, files)| read(store, source, files)).collect();
    let signatures = stream::iter(reads).buffered(CONCURRENT_READS).try_concat().await?;
    let bytes = spawn_blocking(move || content_index::encode(&merged, &signatures)).await?;
    Ok(store.put(&keys::index(FORMAT, &merged), bytes.into()).await?)
}

/// Reads a source segment's content index, and returns the signatures of the files that the merged segment keeps.
async fn read(store: &Store, source: &Source, manifest: &Manifest) -> Result<Vec<Option<Signature>>, Error> {
    let (key, source) = (keys::index(FORMAT, &source.manifest), source.clone());
    let sizes: Vec<_> = manifest.files.iter().map(|file| file.size).collect();
    let bytes = store.get(&key).await?;
    let decode = move || {
        let index = Index::open(&bytes, &source.manifest, &sizes)?;
        if !index.is_complete() {
            return Err(content_index::Error::Truncated);
        }
        Ok(source.moves().map(|(old, _)| index.signature(old.0 as usize)).collect())
    };
    spawn_blocking(decode).await?.map_err(|error| Error::damaged(&key, &error))
}
