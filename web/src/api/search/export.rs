//! Streams all pages of a search as CSV or NDJSON.

use authoring::{
    search::SearchPage,
    search_export::{SearchExportFormat, SeenMatches},
};
use axum::{
    body::Body,
    http::header,
    response::{IntoResponse as _, Response},
};
use futures::{FutureExt as _, StreamExt as _, future::BoxFuture, stream};
use protocol::v1;
use serde::Deserialize;
use service::budget::{self, Charge};
use types::Name;
use utoipa::IntoParams;

use crate::{ApiError, Query, Scope};

/// Memory for remembering one match: a digest in a hash table that may be half empty.
const SEEN_BYTES: usize = 72;
/// The names of all query parameters. Others are rejected, because a misspelled one would change the result.
const PARAMETERS: [&str; 7] = ["format", "pattern", "hex", "wide", "nocase", "exact", "corpus"];

/// The query parameters that cannot be repeated.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct ExportQuery {
    /// The file format.
    #[param(inline)]
    format: SearchExportFormat,
    /// The text to find, or the bytes in hexadecimal. From 2 to 512 bytes, after decoding.
    #[param(example = "evil.example.com")]
    pattern: String,
    /// Read `pattern` as pairs of hexadecimal digits, in which `?` matches any digit.
    hex: Option<bool>,
    /// Also find the text in UTF-16LE.
    wide: Option<bool>,
    /// Ignore the case of ASCII letters.
    nocase: Option<bool>,
    /// Do not also find the plain form of a defanged text.
    exact: Option<bool>,
}

/// Export a search
///
/// Runs a whole search, and streams a row for each matching file or archive member, with its first occurrence. The
/// columns are `corpus`, `path`, `member`, `sha256`, `member_sha256`, `bytes`, `offset`, `text` and `error`. The export
/// is complete only if no row has an `error`. Such rows report unreadable files, and a failure after the first page.
/// CSV cells that look like spreadsheet formulas are prefixed with an apostrophe.
#[utoipa::path(get, path = "/tenants/{tenant}/search/export", operation_id = "export_search", tag = "files",
    params(
        ExportQuery,
        ("corpus" = Option<Vec<String>>, Query, description = "The corpora to search. Default: all of them."),
    ),
    responses(
        (
            status = 200,
            description = "The matches",
            content((String = "text/csv"), (String = "application/x-ndjson")),
        ),
        (status = 404, description = "A named corpus does not exist"),
        (status = 409, description = "There is no corpus, a named corpus is suspended, or no worker can search"),
    ))]
pub(super) async fn export_search(
    scope: Scope,
    Query(query): Query<ExportQuery>,
    Query(parameters): Query<Vec<(String, String)>>,
) -> Result<Response, ApiError> {
    let ExportQuery { format, pattern, hex, wide, nocase, exact } = query;
    let flags = [hex, wide, nocase, exact].map(Option::unwrap_or_default);
    let request = v1::SearchRequest {
        tenant: scope.tenant().to_string(),
        pattern: Some(client::search::pattern(pattern, flags)),
        corpora: corpora_of(parameters)?,
        ..v1::SearchRequest::default()
    };
    let ended = scope.ended().boxed();
    let seen = SeenMatches::default();
    let seen_charge = budget::charge(0).await?;
    let mut export = Export { scope, ended, format, request, seen, seen_charge, is_finished: false };
    // The response starts after the first page, so that a rejected search has an error status.
    let first = export.next_page().await?;
    let chunks = stream::iter([format.header(), first]).chain(stream::unfold(export, Export::next_chunk));
    let (content_type, disposition) = match format {
        SearchExportFormat::Csv => ("text/csv; charset=utf-8", "attachment; filename=\"search.csv\""),
        SearchExportFormat::Ndjson => ("application/x-ndjson", "attachment; filename=\"search.ndjson\""),
    };
    let headers = [(header::CONTENT_TYPE, content_type), (header::CONTENT_DISPOSITION, disposition)];
    Ok((headers, Body::from_stream(chunks.map(Ok::<String, !>))).into_response())
}

/// Returns the values of the parameter `corpus`. Fails if a parameter is unknown.
fn corpora_of(parameters: Vec<(String, String)>) -> Result<Vec<String>, ApiError> {
    if parameters.iter().any(|(name, _)| !PARAMETERS.contains(&name.as_str())) {
        let known = PARAMETERS.join(", ");
        return Err(ApiError::invalid(format!("invalid query: unknown parameter; expected one of {known}")));
    }
    let corpora = parameters.into_iter().filter(|(name, _)| name == "corpus");
    corpora.map(|(_, corpus)| Name::new(corpus).map(|name| name.to_string()).map_err(ApiError::from)).collect()
}

/// An export in progress. It requests a page only when the client has read the previous one.
struct Export {
    scope: Scope,
    /// Completes when the server stops or the user's session ends.
    ended: BoxFuture<'static, ()>,
    format: SearchExportFormat,
    /// The request for the next page.
    request: v1::SearchRequest,
    seen: SeenMatches,
    /// The memory of `seen`.
    seen_charge: Charge,
    is_finished: bool,
}

impl Export {
    /// Returns the next part of the body. A failure becomes the last row, so that the earlier rows are not lost.
    async fn next_chunk(mut self) -> Option<(String, Self)> {
        if self.is_finished {
            return None;
        }
        let result = self.next_page().await;
        self.is_finished |= result.is_err();
        let chunk = result.unwrap_or_else(|error| self.format.error(format!("the export is incomplete: {error}")));
        Some((chunk, self))
    }

    /// Searches the next page, and returns its rows.
    async fn next_page(&mut self) -> Result<String, ApiError> {
        let search = self.scope.cluster().search(self.request.clone());
        let response = tokio::select! {
            biased;
            () = &mut self.ended => return Err(ApiError::unavailable("the session ended or the server stopped")),
            response = search => response?,
        };
        self.request.cursor.clone_from(&response.page.cursor);
        self.is_finished = response.page.cursor.is_empty();
        let mut page = SearchPage::from(response);
        self.seen_charge.resize(self.seen_charge.bytes() + page.items.len() * SEEN_BYTES).await?;
        self.seen.remove_repeats(&mut page);
        Ok(self.format.page(&page))
    }
}
