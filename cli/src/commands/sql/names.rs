//! Fills in `exceptions.name`, which is stored in manifests and not in the members' state.

use anyhow::{Context as _, Result};
use corpus::Manifest;
use protocol::v1;
use store::{Store, keys};
use types::Digest;

use super::Database;
use crate::{
    client::Cluster,
    commands::{exceptions::Exceptions, findings::open_storage},
    render::one_line,
    report::notify,
};

/// Reads the names from object storage if this client can, and otherwise through the leader.
///
/// A name that cannot be read stays NULL, with a warning. An empty `tenant` means all tenants.
pub(super) async fn fill(database: &mut Database, cluster: &Cluster, storage_url: &str, tenant: String) -> Result<()> {
    let manifests = database.exception_manifests()?;
    let Some(first) = manifests.first() else { return Ok(()) };
    let mut first_error = None;
    match open_storage(cluster, storage_url, &keys::manifest(first)).await {
        Ok(store) => {
            for digest in &manifests {
                let result = from_storage(database, &store, digest).await;
                first_error = first_error.or(result.err());
            }
        }
        Err(_) => first_error = from_leader(database, cluster, tenant).await.err(),
    }
    if let Some(error) = first_error {
        notify(format!("warning: some files in exceptions have no name: {}", one_line(&format!("{error:#}"))));
    }
    Ok(())
}

async fn from_storage(database: &mut Database, store: &Store, digest: &Digest) -> Result<()> {
    let key = keys::manifest(digest);
    let manifest = Manifest::decode(digest, &store.get(&key).await?);
    let manifest = manifest.with_context(|| format!("object {key} is not readable"))?;
    database.set_exception_names(digest, |file| Some(manifest.files.get(file as usize)?.key.as_slice()))
}

async fn from_leader(database: &mut Database, cluster: &Cluster, tenant: String) -> Result<()> {
    let request = v1::ReadExceptionsRequest { tenant, ..v1::ReadExceptionsRequest::default() };
    let mut exceptions = Exceptions::read(cluster, request).await?;
    let mut result = Ok(());
    while let Some(v1::ReadExceptionsResponse { segment, names, error, .. }) = exceptions.next().await? {
        let segment = segment.and_then(|listed| listed.segment).context("the leader's answer is not valid")?;
        database.set_exception_names(&segment.manifest()?, |file| names.get(&file).map(Vec::as_slice))?;
        if !error.is_empty() {
            result = Err(anyhow::Error::msg(error));
        }
    }
    result
}
