//! Asks a worker for a file's current dataset values.

use std::collections::BTreeSet;

use ::types::Name;
use client::dataset_values::{FileDatasets, KnownCorpora};

use super::types::{DatasetsQuery, FilePath};
use crate::{ApiError, Json, Path, Query, Scope, api::findings};

/// Get a file's current dataset values
///
/// A worker looks up the hash in the datasets of the corpora that have or had the content. It does not read the file.
/// The look-up is recorded in the audit log. A dataset that cannot be queried is `unavailable`, with the reason. If no
/// corpus with datasets has the content, there are no values.
#[utoipa::path(
    get,
    path = "/tenants/{tenant}/files/{sha256}/datasets",
    operation_id = "get_file_datasets",
    tag = "files",
    params(FilePath, DatasetsQuery),
    responses((status = 200, description = "The file's dataset values", body = FileDatasets))
)]
pub(super) async fn get_file_datasets(
    scope: Scope,
    Path(path): Path<FilePath>,
    Query(query): Query<DatasetsQuery>,
) -> Result<Json<FileDatasets>, ApiError> {
    let sha256 = path.digest()?;
    let mut names = BTreeSet::new();
    if let Some(corpus) = query.corpus {
        // The parameter only adds a corpus to those that are searched. An invalid name is like an unknown one.
        if Name::new(&corpus).is_ok() {
            names.insert(corpus);
        }
    }
    // The findings name corpora even while no worker answers. This also rejects a user who may not read findings.
    let (places, _) = findings::places_of(&scope, sha256).await?;
    names.extend(places.into_iter().map(|place| place.location.corpus));
    Ok(Json(scope.cluster().dataset_values(sha256, KnownCorpora { names, is_complete: false }).await))
}
