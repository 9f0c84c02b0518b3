//! Fills in the file names in the column `exceptions.name`. The names are stored in segment manifests, not in the
//! members' replicated state.

use client::{Cluster, exceptions::Exceptions, storage, text::error_chain};
use futures::future::join_all;
use protocol::v1;
use store::keys;

use crate::{Error, Result, database::Database};

/// Number of manifests that are fetched at once. Each lists at most 4,096 files.
const CONCURRENT_READS: usize = 32;

/// Fills in the file names of the `exceptions` table. Reads the names from object storage if this client has access,
/// and otherwise through the leader.
///
/// A name that cannot be read stays NULL, and the reason is returned. An empty `tenant` means all tenants.
pub(crate) async fn fill(
    database: &mut Database,
    cluster: &Cluster,
    storage_url: &str,
    tenant: String,
) -> Result<Option<String>> {
    let manifests = Vec::from_iter(database.exception_manifests()?);
    let Some(first) = manifests.first() else { return Ok(None) };
    let Ok(store) = storage::open(cluster, storage_url, &keys::manifest(first)).await else {
        return Ok(from_leader(database, cluster, tenant).await.unwrap_or_else(|error| Some(error_chain(&error))));
    };
    let mut first_error = None;
    for batch in manifests.chunks(CONCURRENT_READS) {
        let reads: Vec<_> = batch.iter().map(|digest| storage::read_manifest(&store, digest)).collect();
        let read = join_all(reads).await;
        for (digest, manifest) in batch.iter().zip(read) {
            let result = manifest.map_err(Error::from).and_then(|manifest| {
                database.set_exception_names(digest, |file| Some(manifest.files.get(file as usize)?.key.as_slice()))
            });
            first_error = first_error.or(result.err());
        }
    }
    Ok(first_error.map(|error| error_chain(&error)))
}

/// Like [`fill`], but for rows that a router merged from several cells. Sends one request per tenant, because only a
/// tenant's own cell has the manifests that hold its file names.
pub(crate) async fn fill_by_tenant(database: &mut Database, cluster: &Cluster) -> Result<Option<String>> {
    let mut first_error = None;
    for tenant in database.exception_tenants()? {
        let error = from_leader(database, cluster, tenant).await.unwrap_or_else(|error| Some(error_chain(&error)));
        first_error = first_error.or(error);
    }
    Ok(first_error)
}

/// Fetches file names from the leader and stores them in the `exceptions` table. If the leader could not read some of
/// the names, returns its last error message.
async fn from_leader(database: &mut Database, cluster: &Cluster, tenant: String) -> Result<Option<String>> {
    let request = v1::ReadExceptionsRequest { tenant, ..v1::ReadExceptionsRequest::default() };
    let mut exceptions = Exceptions::read(cluster, request).await?;
    let mut last_error = None;
    while let Some(v1::ReadExceptionsResponse { segment, names, error, .. }) = exceptions.next().await? {
        let segment = segment.and_then(|listed| listed.segment).ok_or(Error::InvalidResponse)?;
        let manifest = segment.manifest().map_err(client::Error::from)?;
        database.set_exception_names(&manifest, |file| names.get(&file).map(Vec::as_slice))?;
        if !error.is_empty() {
            last_error = Some(error);
        }
    }
    Ok(last_error)
}
