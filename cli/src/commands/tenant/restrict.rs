//! `dragnet tenant restrict`: sets the locations in which a tenant may have corpora.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use protocol::v1;
use serde_json::json;
use types::Tenant;

use super::TIMEOUT;
use crate::commands::{Context, corpus};

/// Replaces the tenant's allowed prefixes. `None` allows any location.
pub(super) async fn run(tenant: &Tenant, prefixes: Option<&[PathBuf]>, ctx: &mut Context) -> Result<()> {
    let urls: Option<Vec<_>> = prefixes.map(|all| all.iter().map(|prefix| url(prefix)).collect()).transpose()?;
    let request = v1::SetAllowedPrefixesRequest {
        tenant: tenant.to_string(),
        allowed_prefixes: urls.clone().map(|urls| v1::AllowedPrefixes { urls }),
    };
    let response = ctx.cluster.leader().send(TIMEOUT, request).await;
    response.with_context(|| format!("failed to set the allowed prefixes of tenant {tenant}"))?;
    if ctx.out.is_json() {
        return ctx.out.value(&json!({ "tenant": tenant, "allowed_prefixes": urls }));
    }
    match urls {
        Some(urls) => ctx.out.line(format!("tenant {tenant} may have corpora only in {}", urls.join(", "))),
        None => ctx.out.line(format!("tenant {tenant} may have corpora anywhere")),
    }
}

/// Converts `prefix` to a URL in the same way as `dragnet corpus add`. A `file://` URL may name a directory that does
/// not exist on this machine.
fn url(prefix: &Path) -> Result<String> {
    if let Some(url) = corpus::bucket_url(prefix) {
        return Ok(url);
    }
    match (corpus::resolve_dir(prefix), prefix.to_str()) {
        (Ok(dir), _) => corpus::file_url(&dir),
        (Err(_), Some(url)) if url.starts_with("file:///") => Ok(url.to_owned()),
        (Err(error), _) if prefix.is_absolute() && !prefix.exists() => {
            bail!("{error}; if the directory exists only on the workers, write it as file://{}", prefix.display())
        }
        (Err(error), _) => Err(error),
    }
}
