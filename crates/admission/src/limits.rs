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
/// Maximum size of a small request. Buffering a larger request requires a semaphore permit.
const UNMETERED_BYTES: usize = 64 << 10;
/// Maximum number of concurrent ordinary requests larger than `UNMETERED_BYTES`. This bounds their total size at 256
/// MiB.
const MAX_LARGE_REQUESTS: usize = 256;
/// Maximum size of a ruleset push, including gRPC's 5-byte message header.
const MAX_PUSH_BYTES: usize = MAX_MESSAGE_BYTES + 5;
/// Maximum number of concurrent ruleset pushes. This limits their memory use to 4 x 160 MiB.
const MAX_PUSHES: usize = 4;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for receiving a ruleset push. Allows 160 MiB at 10 Mbit/s.
const PUSH_TIMEOUT: Duration = Duration::from_secs(140);

/// Path prefixes of the calls whose requests are not buffered: streaming calls and transfers of a tenant's state. These
/// calls have their own per-message size limits.
const UNBUFFERED: [&str; 4] =
    ["/dragnet.v1.Raft/", "/dragnet.v1.Worker/", "/dragnet.v1.OnDemand/", "/dragnet.v1.Tenancies/"];
/// The calls that can carry rulesets.
const PUSHES: [&str; 6] = [
    "/dragnet.v1.Queries/StartQuery",
    "/dragnet.v1.Scan/PutRuleset",
    "/dragnet.v1.Rules/Save",
    "/dragnet.v1.Batch/Write",
    "/dragnet.v1.Reports/PutReport",
    "/dragnet.v1.Reports/ChangeReport",
];
/// The gRPC method that tests draft rules.
///
/// Both tests and pushes upload a ruleset, but they have separate limits. A test can run for a minute, and must not
/// block pushes.
const RULE_TEST: &str = "/dragnet.v1.Rules/Test";
/// The call with which a scan asks for earlier findings. Its 50,000 IDs and 50,000 hashes alone take 2.4 MB.
const FIND_EARLIER: &str = "/dragnet.v1.Scan/FindEarlier";
const MAX_FIND_EARLIER_BYTES: usize = 16 << 20;
/// Maximum number of such calls larger than `UNMETERED_BYTES`. This bounds their total size at 256 MiB.
const MAX_LARGE_FIND_EARLIER: usize = 16;

/// The memory budget for the request bodies of one server.
pub(crate) struct Limits {
    large_requests: Semaphore,
    pushes: Semaphore,
    large_rule_tests: Semaphore,
    large_find_earlier: Semaphore,
}

impl Limits {
    pub(crate) fn new() -> Self {
        Self {
            large_requests: Semaphore::new(MAX_LARGE_REQUESTS),
            pushes: Semaphore::new(MAX_PUSHES),
            large_rule_tests: Semaphore::new(MAX_PUSHES),
            large_find_earlier: Semaphore::new(MAX_LARGE_FIND_EARLIER),
        }
    }

    /// Reads the whole request into memory. For a large request or a ruleset push, also returns a semaphore permit. The
    /// caller must hold the permit for as long as the body is in memory.
    pub(crate) async fn buffer_request(
        &self,
        request: Request,
    ) -> Result<(Request, Option<SemaphorePermit<'_>>), Status> {
        let path = request.uri().path();
        if UNBUFFERED.iter().any(|service| path.starts_with(service)) {
            return Ok((request, None));
        }
        let (is_push, is_rule_test) = (PUSHES.contains(&path), path == RULE_TEST);
        let is_find_earlier = path == FIND_EARLIER;
        let (head, body) = request.into_parts();
        let (body, permit) = if is_push {
            let permit = acquire(&self.pushes).await?;
            let read = with_timeout(PUSH_TIMEOUT, async {
                to_bytes(body, MAX_PUSH_BYTES).await.map_err(|_| too_large(MAX_PUSH_BYTES))
            });
            (read.await?, Some(permit))
        } else if is_rule_test {
            with_timeout(PUSH_TIMEOUT, read_metered(body, MAX_PUSH_BYTES, &self.large_rule_tests)).await?
        } else if is_find_earlier {
            with_timeout(REQUEST_TIMEOUT, read_metered(body, MAX_FIND_EARLIER_BYTES, &self.large_find_earlier)).await?
        } else {
            with_timeout(REQUEST_TIMEOUT, self.read_ordinary(body)).await?
        };
        Ok((Request::from_parts(head, Body::from(body)), permit))
    }

    async fn read_ordinary(&self, body: Body) -> Result<(Bytes, Option<SemaphorePermit<'_>>), Status> {
        read_metered(body, MAX_REQUEST_BYTES, &self.large_requests).await
    }
}

/// Reads a body of up to `limit` bytes. To bound total memory use, waits for one of `permits` before buffering more
/// than `UNMETERED_BYTES`.
async fn read_metered(
    body: Body,
    limit: usize,
    permits: &Semaphore,
) -> Result<(Bytes, Option<SemaphorePermit<'_>>), Status> {
    let (mut buffer, mut permit, mut chunks) = (BytesMut::new(), None, body.into_data_stream());
    while let Some(chunk) = chunks.try_next().await.map_err(|error| Status::cancelled(error.to_string()))? {
        let bytes = buffer.len() + chunk.len();
        if bytes > limit {
            return Err(too_large(limit));
        }
        if bytes > UNMETERED_BYTES && permit.is_none() {
            permit = Some(acquire(permits).await?);
        }
        buffer.extend_from_slice(&chunk);
    }
    Ok((buffer.freeze(), permit))
}

async fn acquire(permits: &Semaphore) -> Result<SemaphorePermit<'_>, Status> {
    permits.acquire().await.map_err(|closed| Status::internal(closed.to_string()))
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
        let (request, _) = Limits::new().buffer_request(request).await?;
        Ok(to_bytes(request.into_body(), usize::MAX).await.unwrap().len())
    }

    #[tokio::test]
    async fn only_pushes_and_streams_may_exceed_the_size_limit() {
        let refused = size_of("/dragnet.v1.Scan/ListHunts", MAX_REQUEST_BYTES + 1).await.unwrap_err();
        assert_eq!(refused.code(), tonic::Code::OutOfRange);
        for path in [
            "/dragnet.v1.Scan/PutRuleset",
            "/dragnet.v1.Batch/Write",
            "/dragnet.v1.Reports/PutReport",
            "/dragnet.v1.Reports/ChangeReport",
            "/dragnet.v1.Raft/Append",
        ] {
            assert_eq!(size_of(path, MAX_REQUEST_BYTES + 1).await.unwrap(), MAX_REQUEST_BYTES + 1, "{path}");
        }
        assert!(size_of("/dragnet.v1.Scan/PutRuleset", MAX_PUSH_BYTES + 1).await.is_err());
    }

    #[tokio::test]
    async fn stalled_request_times_out() {
        let body = Body::from_stream(futures::stream::pending::<Result<Vec<u8>, std::io::Error>>());
        assert_eq!(
            with_timeout(Duration::from_millis(1), Limits::new().read_ordinary(body)).await.unwrap_err().code(),
            tonic::Code::DeadlineExceeded
        );
    }
}
