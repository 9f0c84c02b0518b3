//! Lists and exports the matches of a query.

use authoring::{
    query::{QueryExport, QueryMatch},
    search_export::SearchExportFormat,
};
use axum::{
    body::Body,
    http::header,
    response::{IntoResponse as _, Response},
};
use client::{
    coverage::{Coverage, Gap, Verdict},
    queries::{MatchPage, MatchReader, Query as RuleQuery, QueryState},
};
use futures::{FutureExt as _, StreamExt as _, future::BoxFuture, stream};
use serde::{Deserialize, Serialize};
use service::budget::{self, Charge};
use utoipa::{IntoParams, ToSchema};

use super::QueryPath;
use crate::{
    ApiError, Json, Path, Query, Scope,
    api::{common::page_size, page::PageQuery},
    memory,
};

/// Memory for remembering one match: an ID in a hash table that may be half empty.
const SEEN_BYTES: usize = 40;

#[derive(Debug, Serialize, ToSchema)]
pub(super) struct QueryMatchPage {
    /// The query's state before the page was read. While it is `running`, matches can appear before a cursor.
    state: QueryState,
    verdict: Verdict,
    /// The files that the query does not account for.
    #[schema(value_type = Vec<Gap>)]
    gaps: Coverage,
    items: Vec<QueryMatch>,
    /// The number of matches that belong on this page, but could not be read from storage.
    lost_matches: u64,
    /// The `cursor` that requests the next page, or null on the last page.
    #[schema(required)]
    next_cursor: Option<String>,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct ExportQuery {
    /// The file format.
    #[param(inline)]
    format: SearchExportFormat,
}

/// List a query's matches
///
/// Returns one item for each rule and matching file or archive member, roughly in the order in which they were found.
/// If segments are compacted between two requests, a later page can repeat a match.
#[utoipa::path(get, path = "/tenants/{tenant}/queries/{query}/matches", operation_id = "list_query_matches",
    tag = "rules", params(QueryPath, PageQuery),
    responses(
        (status = 200, description = "A page of matches", body = QueryMatchPage),
        (status = 404, description = "There is no such query"),
    ))]
pub(super) async fn list(
    scope: Scope,
    Path(QueryPath { query: name }): Path<QueryPath>,
    Query(PageQuery { cursor, limit }): Query<PageQuery>,
) -> Result<Json<QueryMatchPage>, ApiError> {
    let (cursor, limit) = (cursor.unwrap_or_default(), page_size(limit)?);
    let query = scope.cluster().query(&name).await?;
    memory::reserve(segment_bytes(&query)).await?;
    let RuleQuery { state, verdict, gaps, .. } = query;
    let MatchPage { items, lost, next_cursor } = scope.cluster().query_matches(&name, &cursor, limit).await?;
    let verdict = if items.is_empty() { verdict } else { Verdict::Seen };
    let items = items.into_iter().map(QueryMatch::from).collect();
    Ok(Json(QueryMatchPage { state, verdict, gaps, items, lost_matches: lost, next_cursor }))
}

/// Returns the memory for decoding the matches of one segment, which may have all of them.
fn segment_bytes(query: &RuleQuery) -> usize {
    memory::times(query.counts.matches, memory::FINDING_BYTES)
}

/// Export a query's matches
///
/// Streams the matches so far, with the columns of a search's export and `rule`. The export is complete only if no row
/// has an `error`. Such rows report the query's gaps, and a failure after the response has started.
#[utoipa::path(get, path = "/tenants/{tenant}/queries/{query}/export", operation_id = "export_query", tag = "rules",
    params(QueryPath, ExportQuery),
    responses(
        (
            status = 200,
            description = "The matches",
            content((String = "text/csv"), (String = "application/x-ndjson")),
        ),
        (status = 404, description = "There is no such query"),
    ))]
pub(super) async fn export(
    scope: Scope,
    Path(QueryPath { query: name }): Path<QueryPath>,
    Query(ExportQuery { format }): Query<ExportQuery>,
) -> Result<Response, ApiError> {
    let query = scope.cluster().query(&name).await?;
    let mut reader = MatchReader::new(&name);
    reader.list(scope.cluster()).await?;
    let (content_type, extension) = match format {
        SearchExportFormat::Csv => ("text/csv; charset=utf-8", "csv"),
        SearchExportFormat::Ndjson => ("application/x-ndjson", "ndjson"),
    };
    let (format, ended) = (QueryExport(format), scope.ended().boxed());
    let _seen = budget::charge(memory::times(query.counts.matches, SEEN_BYTES)).await?;
    let export = Export { scope, ended, format, query, reader, _seen, is_finished: false };
    let chunks = stream::iter([format.header()]).chain(stream::unfold(export, Export::next_chunk));
    let disposition = format!("attachment; filename=\"{name}.{extension}\"");
    let headers = [(header::CONTENT_TYPE, content_type.to_owned()), (header::CONTENT_DISPOSITION, disposition)];
    Ok((headers, Body::from_stream(chunks.map(Ok::<String, !>))).into_response())
}

/// An export in progress. It reads a segment's matches only when the client has read the previous ones.
struct Export {
    scope: Scope,
    /// Completes when the server stops or the user's session ends.
    ended: BoxFuture<'static, ()>,
    format: QueryExport,
    query: RuleQuery,
    reader: MatchReader,
    /// The memory of the IDs by which `reader` skips repeated matches.
    _seen: Charge,
    is_finished: bool,
}

impl Export {
    /// Returns the next part of the body. A failure becomes the last row, so that the earlier rows are not lost.
    async fn next_chunk(mut self) -> Option<(String, Self)> {
        if self.is_finished {
            return None;
        }
        let read = async {
            let charge = budget::charge(segment_bytes(&self.query)).await?;
            Ok((self.reader.next(self.scope.cluster()).await?, charge))
        };
        let next: Result<_, ApiError> = tokio::select! {
            biased;
            () = &mut self.ended => Err(ApiError::unavailable("the session ended or the server stopped")),
            matches = read => matches,
        };
        self.is_finished = !matches!(next, Ok((Some(_), _)));
        let chunk = match next {
            Ok((Some(matches), _charge)) => matches.into_iter().map(|found| self.format.row(&found.into())).collect(),
            Ok((None, _)) => self.format.gaps(&self.query, self.reader.lost()),
            Err(error) => self.format.error(format!("the export is incomplete: {error}")),
        };
        Some((chunk, self))
    }
}
