//! Enforces size and time limits on request bodies before they reach a service.

use std::time::Duration;

use axum::{
    body::{Body, to_bytes},
    extract::Request,
};
use bytes::{Bytes, BytesMut};
use futures::TryStreamExt as _;
use protocol::MAX_MESSAGE_BYTES;
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::timeout,
};
use tonic::Status;

/// Maximum size of an ordinary request. A corpus with the maximum number of patterns takes about 40 KiB.
const MAX_REQUEST_BYTES: usize = 1 << 20;
/// Maximum size of a request that is buffered without a permit. Larger requests need a permit from
/// `LARGE_REQUEST_PERMITS`, which bounds their total size at 256 MiB.
const UNMETERED_BYTES: usize = 64 << 10;
static LARGE_REQUEST_PERMITS: Semaphore = Semaphore::const_new(256);
/// Maximum size of a ruleset push, including gRPC's 5-byte message header.
const MAX_PUSH_BYTES: usize = MAX_MESSAGE_BYTES + 5;
/// Limits concurrent ruleset pushes, which bounds their memory at 4 x 64 MiB.
static PUSH_PERMITS: Semaphore = Semaphore::const_new(4);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for receiving a ruleset push. Allows 64 MiB at 10 Mbit/s.
const PUSH_TIMEOUT: Duration = Duration::from_secs(60);

/// Buffers the whole request. Raft, worker and on-demand streams pass through, because they have their own per-message
/// limits.
pub(super) async fn buffer_request(request: Request) -> Result<(Request, Option<SemaphorePermit<'static>>), Status> {
    let path = request.uri().path();
    let streams = ["/dragnet.v1.Raft/", "/dragnet.v1.Worker/", "/dragnet.v1.OnDemand/"];
    if streams.iter().any(|service| path.starts_with(service)) {
        return Ok((request, None));
    }
    let is_push = path == "/dragnet.v1.Scan/PutRuleset";
    let (head, body) = request.into_parts();
    let (body, permit) = if is_push {
        let permit = acquire(&PUSH_PERMITS).await?;
        let read = with_timeout(PUSH_TIMEOUT, async {
            to_bytes(body, MAX_PUSH_BYTES).await.map_err(|_| too_large(MAX_PUSH_BYTES))
        });
        (read.await?, Some(permit))
    } else {
        with_timeout(REQUEST_TIMEOUT, read_ordinary(body)).await?
    };
    Ok((Request::from_parts(head, Body::from(body)), permit))
}

async fn acquire(permits: &'static Semaphore) -> Result<SemaphorePermit<'static>, Status> {
    permits.acquire().await.map_err(|closed| Status::internal(closed.to_string()))
}

async fn read_ordinary(body: Body) -> Result<(Bytes, Option<SemaphorePermit<'static>>), Status> {
    let (mut buffer, mut permit, mut chunks) = (BytesMut::new(), None, body.into_data_stream());
    while let Some(chunk) = chunks.try_next().await.map_err(|error| Status::cancelled(error.to_string()))? {
        let bytes = buffer.len() + chunk.len();
        if bytes > MAX_REQUEST_BYTES {
            return Err(too_large(MAX_REQUEST_BYTES));
        }
        if bytes > UNMETERED_BYTES && permit.is_none() {
            permit = Some(acquire(&LARGE_REQUEST_PERMITS).await?);
        }
        buffer.extend_from_slice(&chunk);
    }
    Ok((buffer.freeze(), permit))
}

async fn with_timeout<T>(time_limit: Duration, reading: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
    let timed_out = |_| Status::deadline_exceeded(format!("timed out receiving the request after {time_limit:?}"));
    timeout(time_limit, reading).await.map_err(timed_out)?
}

fn too_large(limit: usize) -> Status {
    Status::out_of_range(format!("the request exceeds the limit of {limit} bytes for this call"))
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn size_of(path: &str, bytes: usize) -> Result<usize, Status> {
        let request = Request::builder().uri(path).body(Body::from(vec![0; bytes])).unwrap();
        let (request, _permit) = buffer_request(request).await?;
        Ok(to_bytes(request.into_body(), usize::MAX).await.unwrap().len())
    }

    #[tokio::test]
    async fn only_pushes_and_streams_may_exceed_the_size_limit() {
        let refused = size_of("/dragnet.v1.Scan/ListHunts", MAX_REQUEST_BYTES + 1).await.unwrap_err();
        assert_eq!(refused.code(), tonic::Code::OutOfRange);
        for path in ["/dragnet.v1.Scan/PutRuleset", "/dragnet.v1.Raft/Append"] {
            assert_eq!(size_of(path, MAX_REQUEST_BYTES + 1).await.unwrap(), MAX_REQUEST_BYTES + 1, "{path}");
        }
        assert!(size_of("/dragnet.v1.Scan/PutRuleset", MAX_PUSH_BYTES + 1).await.is_err());
    }

    #[tokio::test]
    async fn stalled_request_times_out() {
        let body = Body::from_stream(futures::stream::pending::<Result<Vec<u8>, std::io::Error>>());
        assert_eq!(
            with_timeout(Duration::from_millis(1), read_ordinary(body)).await.unwrap_err().code(),
            tonic::Code::DeadlineExceeded
        );
    }
}
