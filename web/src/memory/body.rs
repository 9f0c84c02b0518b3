//! Reads a request body that a handler needs in memory.
//!
//! The memory for parsing and handling it is charged only after its last byte, so a slow client holds none of that.

use std::{
    io::{Read as _, Seek as _},
    sync::Arc,
};

use axum::body::Body;
use hyper::body::Body as _;
use service::budget;

use super::{RESERVATION, Reservation, routes::Bound, spawn_blocking, times};
use crate::{ApiError, LimitedBody, extract::too_large};

/// Size up to which a body arrives without a charge. All connections together can hold 24 MiB of those.
const MAX_UNCHARGED_BYTES: u64 = 32 << 10;
/// Size above which a body waits in a temporary file.
const MAX_BUFFERED_BYTES: u64 = 2 << 20;

/// Returns a body of at most `limit` bytes, once the request has the memory that its route declares.
pub(crate) async fn read_body(body: Body, limit: u64) -> Result<Vec<u8>, ApiError> {
    let Ok(reservation) = RESERVATION.try_with(Arc::clone) else {
        return LimitedBody::new(body, limit.min(MAX_UNCHARGED_BYTES))?.read_to_end().await;
    };
    let size = body.size_hint().exact().unwrap_or(limit);
    if size > limit {
        return Err(too_large(limit));
    }
    if size > MAX_BUFFERED_BYTES {
        return Box::pin(read_through_file(&reservation, body, limit)).await;
    }
    let body = if size > MAX_UNCHARGED_BYTES {
        reservation.add(times(size, 1)).await?;
        budget::upload(body, &reservation.account)
    } else {
        body
    };
    let bytes = LimitedBody::new(body, limit)?.read_to_end().await?;
    reservation.add(memory_for(reservation.bound, bytes.len() as u64)).await?;
    Ok(bytes)
}

async fn read_through_file(reservation: &Reservation, body: Body, limit: u64) -> Result<Vec<u8>, ApiError> {
    let spool = &reservation.state.features.files.spool;
    let received = spool.receive_from(reservation.client.clone(), body, limit).await?;
    reservation.add(memory_for(reservation.bound, received.size)).await?;
    let read = spawn_blocking(move || {
        let mut bytes = Vec::new();
        let mut file = &*received.file;
        file.rewind().and_then(|()| file.read_to_end(&mut bytes)).map(|_| bytes)
    });
    read.await?.map_err(|error| ApiError::internal(&error))
}

fn memory_for(bound: Bound, body_bytes: u64) -> usize {
    match bound {
        Bound::Body { bytes, factor } => bytes.saturating_add(times(body_bytes, factor)),
        Bound::Fixed | Bound::Request(_) | Bound::Stream(_) | Bound::Measured => times(body_bytes, 1),
    }
}
