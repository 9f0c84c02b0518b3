//! Lists a tenant's audit log, newest first.
//!
//! The cluster can stream the log only oldest first, from a given index. A request therefore works backwards through
//! the log in ranges of increasing length, and keeps only the newest matching records of each range.

mod filter;
mod types;
mod window;

use std::time::Duration;

use auth::identity::Identity;
use client::{Cluster, Error, next_message};
use protocol::{
    MAX_MESSAGE_BYTES,
    v1::{self, scan_client::ScanClient},
};
use utoipa_axum::{router::OpenApiRouter, routes};

use self::{
    filter::Filter,
    types::{AuditQuery, AuditRecord},
    window::{Position, Window},
};
use super::common::{non_empty, page_size, parse_cursor};
use crate::{ApiError, AppState, Json, Page, Query, Scope, Time, UserRole};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Number of Raft log entries in the first range that a request searches. Later ranges are longer. Even the first is
/// large, because most entries hold no audit record.
const FIRST_RANGE: u64 = 4096;
const RANGE_GROWTH: u64 = 4;

pub(super) fn routes() -> OpenApiRouter<AppState> {
    OpenApiRouter::new().routes(routes!(list))
}

/// List the audit log
///
/// Returns the tenant's records, newest first. Requires the admin role. Use `dragnet audit` to also see cluster-wide
/// records. Behind a router, only the log of the tenant's current cell is listed.
#[utoipa::path(get, path = "/tenants/{tenant}/audit", operation_id = "list_audit_records", tag = "cluster",
    params(AuditQuery), responses((status = 200, description = "The records", body = Page<AuditRecord>)))]
async fn list(scope: Scope, Query(query): Query<AuditQuery>) -> Result<Json<Page<AuditRecord>>, ApiError> {
    let (cluster, limit) = (scope.cluster(), page_size(query.limit)?);
    let mut end = match query.cursor.as_deref() {
        Some(cursor) => parse_cursor(cursor)?,
        None => (applied_index(cluster).await?.saturating_add(1), 0),
    };
    let (filter, mut records, mut length) = (Filter::new(query), Vec::new(), FIRST_RANGE);
    loop {
        let after = end.0.saturating_sub(length);
        // One more than the limit shows whether there is another page.
        let window = Window::new(&filter, end, limit + 1 - records.len());
        records.extend(read(cluster, after, window).await?.into_newest_first());
        if after == 0 || records.len() > limit {
            break;
        }
        (end, length) = ((after + 1, 0), length.saturating_mul(RANGE_GROWTH));
    }
    let has_more = records.len() > limit;
    let items: Vec<_> = records.into_iter().take(limit).map(convert).collect();
    let next_cursor = items.last().filter(|_| has_more).map(|last| last.id.clone());
    Ok(Json(Page { items, next_cursor }))
}

/// Returns the last applied index of the Raft log in the tenant's cluster. The index comes from a `ListHunts` response,
/// because a router's status response has no log index.
async fn applied_index(cluster: &Cluster) -> client::Result<u64> {
    let request = v1::ListHuntsRequest { tenant: cluster.tenant().to_string(), ..Default::default() };
    let response = cluster.send(REQUEST_TIMEOUT, request).await.map_err(Error::request("read the audit log"))?;
    Ok(response.get_ref().applied_index)
}

/// Fills `window` with the records whose index is greater than `after_index`.
async fn read<'a>(cluster: &Cluster, after_index: u64, mut window: Window<'a>) -> Result<Window<'a>, ApiError> {
    let list = |channel| async move {
        let request = v1::ListAuditRequest { tenant: cluster.tenant().to_string(), after_index };
        ScanClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES).list_audit(request).await
    };
    let response = cluster.call_with(REQUEST_TIMEOUT, list).await.map_err(Error::request("read the audit log"))?;
    let mut stream = response.into_inner();
    while let Some(record) = next_message(&mut stream).await? {
        if record.gap.is_some_and(|gap| gap.retryable) {
            return Err(ApiError::unavailable(record.about));
        }
        if window.push(record).is_break() {
            break;
        }
    }
    Ok(window)
}

/// Returns the name and the role of the user who made a call.
fn user_of(caller: &str) -> (String, Option<UserRole>) {
    let first = |text: &'_ str, separator| text.find(separator).unwrap_or(text.len());
    let user = &caller[..first(caller, " via ").min(first(caller, protocol::WITH_TOKEN))];
    match user.parse::<Identity>() {
        Ok(identity) => (identity.name.to_string(), UserRole::from_role(identity.role)),
        Err(_) => (user.to_owned(), None),
    }
}

fn convert(((index, number), record): (Position, v1::AuditRecord)) -> AuditRecord {
    let (user, role) = user_of(&record.caller);
    AuditRecord {
        id: format!("{index}.{number}"),
        index,
        time: Time::from_ms(record.at_ms),
        user,
        role,
        caller: record.caller,
        call: record.call,
        object: record.about,
        digest: non_empty(hex::encode(record.digest)),
        change: non_empty(record.change),
        refused: non_empty(record.refused),
        folded: record.folded,
        gap: record.gap.is_some(),
    }
}
