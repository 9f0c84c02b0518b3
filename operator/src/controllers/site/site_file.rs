//! Renders a Site's spec as the site file that its routers and controllers read.

use std::path::Path;

use ::site::SiteFile;
use crd::{Site, SiteTenant, reason};
use kube::ResourceExt as _;
use serde_json::{Map, Value, json};

use crate::runtime::orchestrators::{Unresolved, stable_addresses};

/// Returns the site's configuration file as JSON, which is also valid YAML. Fails if the router and the site controller
/// would reject the file.
pub(super) fn render(site: &Site) -> Result<String, Unresolved> {
    let (namespace, spec) = (site.namespace().unwrap_or_default(), &site.spec);
    spec.tenants.iter().try_for_each(check_prefixes)?;
    let cells = spec.cells.iter().map(|cell| {
        (cell.name.clone(), json!({ "addresses": stable_addresses(&namespace, &cell.name), "spare": cell.spare }))
    });
    let tenants =
        spec.tenants.iter().map(|it| (it.namespace.clone(), json!({ "allowed_prefixes": it.allowed_prefixes })));
    let mut document = json!({
        "storage": spec.storage.url,
        "cells": cells.collect::<Map<String, Value>>(),
        // Reject unlisted tenants. An updated file reaches the pods with a delay, during which a new tenant could
        // otherwise be created without its `allowedPrefixes` restriction.
        "listed_tenants_only": true,
        "tenants": tenants.collect::<Map<String, Value>>(),
    });
    if let Some(files) = spec.isolate_above_files {
        document["isolate_above_files"] = files.into();
    }
    if let Some(after) = &spec.isolate_after {
        document["isolate_after"] = after.to_string().into();
    }
    document.sort_all_objects();
    let text = format!("{document:#}\n");
    // Validate the file before publishing it. Running pods would ignore an invalid file, but new pods would fail to
    // start.
    SiteFile::parse(&text, Path::new("/")).map_err(|error| invalid(format!("the spec is invalid: {error}")))?;
    Ok(text)
}

/// Rejects prefixes that are not object storage URLs. The site file's parser would treat them as local paths inside the
/// pods.
fn check_prefixes(tenant: &SiteTenant) -> Result<(), Unresolved> {
    let is_bucket = |url: &str| ["s3://", "gs://", "az://"].iter().any(|scheme| url.starts_with(scheme));
    let Some(prefix) = tenant.allowed_prefixes.iter().find(|url| !is_bucket(url)) else { return Ok(()) };
    Err(invalid(format!(
        "spec.tenants: the allowedPrefixes of {} must begin with s3://, gs:// or az://, but {prefix:?} does not",
        tenant.namespace
    )))
}

fn invalid(message: String) -> Unresolved {
    Unresolved { reason: reason::INVALID_SPEC, message }
}
