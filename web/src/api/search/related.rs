//! Searches for the files that share an imphash, a signer or a PDB path, and adds their findings.

use authoring::{related::RelatedBy, search::SearchPage};
use protocol::v1;
use serde::{Deserialize, Serialize};
use types::Name;
use utoipa::ToSchema;

use crate::{
    ApiError, Json, Scope,
    api::findings::{self, types::FindingsCoverage},
};

/// A header value to search for. `format.traits` in a file's details has these fields.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct SearchRelated {
    by: RelatedBy,
    /// The imphash, the SHA-1 thumbprint of the signer's certificate, or the PDB path. Double the backslashes of a path,
    /// because `\xNN` stands for a byte.
    #[schema(example = "61a0c73db3cdd7892bf4bd3bcbdc212f")]
    value: String,
    /// The serial number of the signer's certificate, such as `0a:1b:2c`. With it, the content index can rule out the
    /// files of other signers. Ignored for other values.
    serial: Option<String>,
    /// The corpora to search. Empty means all of the tenant's corpora.
    #[serde(default)]
    #[schema(value_type = Vec<String>, max_items = 64)]
    corpora: Vec<Name>,
    /// The `next_cursor` of the previous page.
    cursor: Option<String>,
}

/// One page of a search for related or similar files. Each item has `findings`.
#[derive(Serialize, ToSchema)]
pub(super) struct RelatedPage {
    #[serde(flatten)]
    search: SearchPage,
    /// Whether the items may have more findings than are listed.
    findings_coverage: FindingsCoverage,
}

/// Search for related files
///
/// Returns the PE files that have an imphash, a signer or a PDB path, with their hosts and findings. Pages, coverage
/// and the audit record are those of any search. Signatures are not verified.
#[utoipa::path(post, path = "/tenants/{tenant}/search/related", operation_id = "search_related_files", tag = "files",
    request_body = SearchRelated,
    responses(
        (status = 200, description = "One page of the search", body = RelatedPage),
        (status = 404, description = "A named corpus does not exist"),
        (status = 409, description = "There is no corpus, a named corpus is suspended, or no worker can search"),
    ))]
pub(super) async fn search_related(
    scope: Scope,
    Json(request): Json<SearchRelated>,
) -> Result<Json<RelatedPage>, ApiError> {
    let SearchRelated { by, value, serial, corpora, cursor } = request;
    RelatedPage::search(&scope, by.pattern(&value, serial.as_deref()), &corpora, cursor).await.map(Json)
}

impl RelatedPage {
    /// Searches the page at `cursor`, and adds the findings of its matches.
    pub(super) async fn search(
        scope: &Scope,
        pattern: v1::SearchPattern,
        corpora: &[Name],
        cursor: Option<String>,
    ) -> Result<Self, ApiError> {
        let corpora: Vec<String> = corpora.iter().map(ToString::to_string).collect();
        let request = v1::SearchRequest {
            tenant: scope.tenant().to_string(),
            pattern: Some(pattern),
            corpora: corpora.clone(),
            cursor: cursor.unwrap_or_default(),
            ..v1::SearchRequest::default()
        };
        let mut search = SearchPage::from(scope.cluster().search(request).await?);
        let findings_coverage = Box::pin(findings::attach_to_matches(scope, corpora, &mut search.items)).await?;
        Ok(Self { search, findings_coverage })
    }
}
