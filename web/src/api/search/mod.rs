//! Searches stored files for a string, a byte sequence, a header value or the rare strings of another file.

mod export;
mod related;
mod similar;

use authoring::search::SearchPage;
use client::{coverage::Verdict, hints::Term};
use protocol::v1;
use serde::Deserialize;
use types::Name;
use utoipa::ToSchema;
use utoipa_axum::{router::OpenApiRouter, routes};

use crate::{ApiError, AppState, Json, Scope};

pub(super) fn routes() -> OpenApiRouter<AppState> {
    OpenApiRouter::new()
        .routes(routes!(search))
        .routes(routes!(export::export_search))
        .routes(routes!(related::search_related))
        .routes(routes!(similar::draft_similar_rule))
        .routes(routes!(similar::search_similar))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct SearchFiles {
    /// The text to find, or the bytes in hexadecimal. From 2 to 512 bytes, after decoding.
    #[schema(example = "evil.example.com")]
    pattern: String,
    /// Read `pattern` as pairs of hexadecimal digits, in which `?` matches any digit.
    #[serde(default)]
    hex: bool,
    /// Also find the text in UTF-16LE.
    #[serde(default)]
    wide: bool,
    /// Ignore the case of ASCII letters.
    #[serde(default)]
    nocase: bool,
    /// Do not also find the plain form of a defanged text, such as `a.example` for `a[.]example`.
    #[serde(default)]
    exact: bool,
    /// The corpora to search. Empty means all of the tenant's corpora.
    #[serde(default)]
    #[schema(value_type = Vec<String>, max_items = 64)]
    corpora: Vec<Name>,
    /// The `next_cursor` of the previous page.
    cursor: Option<String>,
}

/// Search files
///
/// Each request searches for about 2 s, and returns the files that contain the pattern. To continue, repeat the request
/// with `next_cursor` until it is null. Files are read unless the content index rules them out. A file may be reported
/// twice if compaction moves it between requests. The audit log records the pattern's SHA-256.
#[utoipa::path(post, path = "/tenants/{tenant}/search", operation_id = "search_files", tag = "files",
    request_body = SearchFiles,
    responses(
        (status = 200, description = "One page of the search", body = SearchPage),
        (status = 404, description = "A named corpus does not exist"),
        (status = 409, description = "There is no corpus, a named corpus is suspended, or no worker can search"),
    ))]
async fn search(scope: Scope, Json(request): Json<SearchFiles>) -> Result<Json<SearchPage>, ApiError> {
    let SearchFiles { pattern: query, hex, wide, nocase, exact, corpora, cursor } = request;
    let terms = if hex { Vec::new() } else { vec![Term::Content(query.clone())] };
    let request = v1::SearchRequest {
        tenant: scope.tenant().to_string(),
        pattern: Some(client::search::pattern(query, [hex, wide, nocase, exact])),
        corpora: corpora.iter().map(ToString::to_string).collect(),
        cursor: cursor.unwrap_or_default(),
        ..v1::SearchRequest::default()
    };
    let mut page = SearchPage::from(scope.cluster().search(request).await?);
    if page.verdict != Verdict::Seen && page.next_cursor.is_none() {
        page.hints = scope.hints(&terms).await;
    }
    Ok(Json(page))
}
