//! Accounts for a response until its client has read it.

use std::{
    io::{Seek as _, Write as _},
    sync::Arc,
};

use axum::{
    body::{Body, Bytes},
    http::header,
    response::Response,
};
use http_body_util::BodyExt as _;
use hyper::body::Body as _;
use service::budget::{self, Download, UNMETERED_BYTES};
use tokio::task::spawn_blocking;

use super::{Reservation, routes::Bound, times};
use crate::{ApiError, api::files::file_body};

/// Size above which a response waits for its client in a temporary file, if it can.
const MAX_BUFFERED_BYTES: u64 = 4 << 20;

/// Replaces the handler's charges with one for its response.
///
/// The budget disconnects a client that reads too slowly while other requests wait for memory.
pub(super) async fn charge(reservation: Arc<Reservation>, response: Response) -> Result<Response, ApiError> {
    let (mut parts, body) = response.into_parts();
    let body = match (body.size_hint().exact(), reservation.bound) {
        (Some(size), _) if size <= UNMETERED_BYTES as u64 => body,
        (Some(size), _) => {
            let account = reservation.account.clone();
            let client = reservation.client.clone();
            let state = reservation.state.clone();
            let charge = account.charge_now(times(size, 1));
            drop(reservation);
            let bytes = body.collect().await.map_err(|error| ApiError::internal(&error))?.to_bytes();
            let mut spooled = None;
            if size > MAX_BUFFERED_BYTES
                && let Ok((file, permit)) = state.features.files.spool.create_for(client).await
            {
                spooled = write(file, bytes.clone()).await.map(|file| file_body(file, permit));
            }
            parts.headers.insert(header::CONTENT_LENGTH, size.into());
            match spooled {
                Some(chunks) => Body::from_stream(chunks),
                None => budget::download(Body::from(bytes), charge, Download::Whole),
            }
        }
        (None, Bound::Stream(bytes)) => budget::download(body, reservation.account.charge_now(bytes), Download::Stream),
        (None, Bound::Fixed | Bound::Request(_) | Bound::Body { .. } | Bound::Measured) => body,
    };
    Ok(Response::from_parts(parts, body))
}

/// Writes a file and rewinds it. Returns `None` if that fails, for example on a full disk.
async fn write(mut file: std::fs::File, bytes: Bytes) -> Option<std::fs::File> {
    spawn_blocking(move || file.write_all(&bytes).and_then(|()| file.rewind()).map(|()| file)).await.ok()?.ok()
}
