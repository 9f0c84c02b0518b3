//! The bytes around the matches of a finding.

use ::findings::Match;
use protocol::{
    files::{MAX_WINDOW_BYTES, MAX_WINDOWS},
    v1,
};

use super::{
    locate::stored_file,
    types::{ContextPath, ContextSource, MatchContext, MatchWindow},
};
use crate::{
    ApiError, ErrorCode, Json, Path, Scope,
    api::{
        findings,
        pool::{self, Pool, PoolState},
    },
};

/// Get the bytes around a finding's matches
///
/// A worker reads the file, and the read is recorded in the audit log. If the file cannot be read, the response gives
/// the reason and contains only the matched bytes stored in the finding.
#[utoipa::path(
    get,
    path = "/tenants/{tenant}/findings/{id}/context",
    operation_id = "get_match_context",
    tag = "files",
    params(ContextPath),
    responses(
        (status = 200, description = "The matches and their context", body = MatchContext),
        (status = 404, description = "There is no such finding"),
    )
)]
pub(super) async fn get_match_context(
    scope: Scope,
    Path(ContextPath { id }): Path<ContextPath>,
) -> Result<Json<MatchContext>, ApiError> {
    let finding = findings::load(&scope, &id).await?.finding;
    let file = stored_file(&finding);
    let mut matches = finding.matches;
    let truncated = finding.matches_truncated || matches.len() > MAX_WINDOWS;
    matches.sort_by_key(|found| found.offset);
    matches.truncate(MAX_WINDOWS);

    let inspection = v1::Inspection {
        member_sha256: finding.member.map(|member| member.sha256.as_bytes().to_vec()).unwrap_or_default(),
        windows: matches.iter().map(range_around).collect(),
        ..Default::default()
    };
    let (source, unavailable_reason, windows) = match inspect(&scope, file, inspection).await {
        Ok(windows) => {
            let read = |(found, data): (&Match, &Vec<u8>)| window(found, range_around(found).offset, data);
            (ContextSource::File, None, matches.iter().zip(&windows).map(read).collect())
        }
        Err(error) if error.code == ErrorCode::PermissionDenied => return Err(error),
        Err(error) => (ContextSource::Finding, Some(error.message), matches.iter().map(stored_window).collect()),
    };
    Ok(Json(MatchContext { source, unavailable_reason, windows, truncated }))
}

/// Asks a worker for the bytes. Fails at once if a worker has to start, because the finding's own bytes can be shown.
async fn inspect(scope: &Scope, file: v1::StoredFile, inspection: v1::Inspection) -> Result<Vec<Vec<u8>>, ApiError> {
    if let Ok(Pool { state: PoolState::Starting, message }) = pool::wake(scope).await {
        return Err(ApiError::new(ErrorCode::WorkerStarting, message));
    }
    Ok(scope.cluster().inspect_file(file, inspection).await?.windows)
}

fn range_around(found: &Match) -> v1::ByteRange {
    v1::ByteRange::around_match(found.offset, found.length)
}

/// Returns a `MatchWindow` without surrounding context, using only the matched bytes stored in the finding.
pub(super) fn stored_window(found: &Match) -> MatchWindow {
    window(found, found.offset, &found.data[..found.data.len().min(MAX_WINDOW_BYTES as usize)])
}

fn window(found: &Match, offset: u64, data: &[u8]) -> MatchWindow {
    MatchWindow {
        pattern: found.pattern.clone(),
        match_offset: found.offset,
        match_length: found.length,
        xor_key: found.xor_key,
        offset,
        data_hex: hex::encode(data),
        wide_text: crate::api::findings::wide_text(found),
    }
}
