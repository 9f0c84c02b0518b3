//! Enforces each call's [bound](crate::bounds): limits the size and the duration of its request, and charges the
//! request, the handler and the response to the memory budget.

use std::time::Duration;

use axum::{
    body::{Body, BodyDataStream},
    extract::Request,
    middleware::Next,
    response::Response,
};
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _};
use protocol::schema::Method;
use service::budget::{self, Account, Budget, Charge, Download, KIB, MIB, TooSlow, UNMETERED_BYTES};
use tokio::time::timeout;
use tonic::Status;
use types::Tenant;

use crate::{
    Caller,
    bounds::{self, Bound, Payer},
    busy, reservation,
};

/// The size of the header of a gRPC message: a flag and a 32-bit length.
const HEADER_BYTES: usize = 5;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for receiving a request that may exceed 1 MiB. Allows 160 MiB at 10 Mbit/s.
const PUSH_TIMEOUT: Duration = Duration::from_secs(140);
/// The most by which a decoded request may exceed 4 times its size. Only a flood of empty items gets there.
const MAX_EXPANSION_BYTES: usize = 64 * MIB;
/// A router's reservation for a call that may have a large response. The cell does the work.
const RELAY_BYTES: usize = 16 * KIB;
/// The owner of [`Payer::Cluster`]'s calls. No tenant can have this name.
const CLUSTER: &str = "(cluster)";
/// Time for which a call of a worker or a move waits. A refusal could fail its job.
const CLUSTER_WAIT: Duration = Duration::from_secs(60);

/// The way in which a server handles its calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Handling {
    /// An orchestrator answers them.
    Answer,
    /// A router passes them to a cell.
    Relay,
}

pub(crate) struct Limits {
    pub(crate) budget: Budget,
    pub(crate) handling: Handling,
}

/// A call whose memory has been charged.
struct Admitted {
    body: Body,
    account: Account,
    /// The handler's memory.
    work: Charge,
    /// The request in all its forms.
    request: Charge,
}

impl Limits {
    /// Runs a call within its bound.
    pub(crate) async fn run(&self, caller: &Caller, request: Request, next: Next) -> Result<Response, Status> {
        let path = request.uri().path();
        let unknown = || Status::unimplemented("this server does not know the call; upgrade it");
        let (method, bound) = bounds::find(path).ok_or_else(unknown)?;
        if bound.payer == Payer::Exempt {
            return Ok(next.run(request).await);
        }
        let (head, body) = request.into_parts();
        let call = Call { limits: self, caller, method, bound: self.adapt(bound) };
        let Admitted { body, account, work, request } =
            if method.streams_requests { call.admit_stream(body).await? } else { call.admit_message(body).await? };
        let (response, mut charge) = reservation::run(&account, work, next.run(Request::from_parts(head, body))).await;
        if method.streams_responses {
            charge.merge(request); // the stream may keep parts of it
        }
        let kind = if method.streams_responses { Download::Stream } else { Download::Whole };
        Ok(response.map(|body| budget::download(body, charge, kind)))
    }

    fn adapt(&self, bound: Bound) -> Bound {
        match self.handling {
            Handling::Answer => bound,
            Handling::Relay => {
                let work_bytes = if bound.grows { RELAY_BYTES } else { 0 };
                Bound { request_copies: 1, work_bytes, ..bound }
            }
        }
    }
}

struct Call<'a> {
    limits: &'a Limits,
    caller: &'a Caller,
    method: &'static Method,
    bound: Bound,
}

impl Call<'_> {
    /// Admits a call whose handler reads the messages one by one.
    async fn admit_stream(&self, body: Body) -> Result<Admitted, Status> {
        let account = self.account(&[]);
        let (work, request) = self.charge(&account, 0).await?;
        let mut framing = Framing::new(self.bound.request_bytes);
        let chunks = body.into_data_stream().map(move |chunk| -> Result<Bytes, axum::Error> {
            let chunk = chunk?;
            framing.check(&chunk).map_err(axum::Error::new)?;
            Ok(chunk)
        });
        Ok(Admitted { body: Body::from_stream(chunks), account, work, request })
    }

    /// Reads a request into memory. Beyond its start, it is charged first, by the length in its header.
    async fn admit_message(&self, body: Body) -> Result<Admitted, Status> {
        let time_limit = if self.bound.request_bytes > MIB { PUSH_TIMEOUT } else { REQUEST_TIMEOUT };
        let mut buffer = Vec::new();
        let mut chunks = body.into_data_stream();
        let is_complete = read(&mut chunks, &mut buffer, UNMETERED_BYTES, time_limit).await?;
        let account = self.account(message_of(&buffer));
        let length = if is_complete { buffer.len() } else { self.declared_length(&buffer)? };

        // There are two copies of the encoded request: this one, and the decoder's.
        let copies = (2 + self.bound.request_copies) * length;
        let expected = if is_complete { self.decoded_bytes(&buffer)? } else { length };
        let (work, mut request) = self.charge(&account, metered(copies + expected)).await?;
        if !is_complete {
            buffer.reserve_exact(length.saturating_sub(buffer.len()));
            let mut rest = budget::upload(Body::from_stream(chunks), &account).into_data_stream();
            if !read(&mut rest, &mut buffer, length, time_limit).await? {
                return Err(Status::invalid_argument("the request is longer than its message"));
            }
            request.resize(metered(copies + self.decoded_bytes(&buffer)?)).await.map_err(busy)?;
        }
        Ok(Admitted { body: Body::from(buffer), account, work, request })
    }

    /// Charges the handler and the request together, so that a call never waits while it holds a part.
    async fn charge(&self, account: &Account, request_bytes: usize) -> Result<(Charge, Charge), Status> {
        let mut work = account.charge(self.bound.work_bytes + request_bytes).await.map_err(busy)?;
        let request = work.split_off(request_bytes);
        Ok((work, request))
    }

    /// Opens the call's account. Only a caller that may access all tenants can name the one that pays.
    fn account(&self, message: &[u8]) -> Account {
        let budget = &self.limits.budget;
        if self.bound.payer == Payer::Cluster {
            return budget.account(CLUSTER).with_max_wait(CLUSTER_WAIT);
        }
        let named = || self.method.tenant(message)?.parse::<Tenant>().ok();
        match self.caller.tenant().cloned().or_else(named) {
            Some(tenant) => budget.account(tenant.0.as_str()),
            None => budget.account(&format!("({})", self.caller)),
        }
    }

    /// Returns the size of the body that starts with `start`.
    fn declared_length(&self, start: &[u8]) -> Result<usize, Status> {
        let length = start.first_chunk().map_or(0, |header| message_length(*header));
        if length > self.bound.request_bytes {
            return Err(too_large(self.bound.request_bytes));
        }
        Ok(HEADER_BYTES + length)
    }

    fn decoded_bytes(&self, body: &[u8]) -> Result<usize, Status> {
        let bytes = self.method.decoded_bytes(message_of(body));
        if bytes > 4 * body.len() + MAX_EXPANSION_BYTES {
            return Err(Status::out_of_range("the request has too many items; divide it into several calls"));
        }
        Ok(bytes)
    }
}

fn metered(bytes: usize) -> usize {
    if bytes > UNMETERED_BYTES { bytes } else { 0 }
}

fn message_of(body: &[u8]) -> &[u8] {
    body.get(HEADER_BYTES..).unwrap_or_default()
}

fn message_length([_compressed, length @ ..]: [u8; HEADER_BYTES]) -> usize {
    u32::from_be_bytes(length) as usize
}

/// Appends chunks to `buffer` until it exceeds `limit`. Returns true if the body ended before that.
async fn read(
    chunks: &mut BodyDataStream,
    buffer: &mut Vec<u8>,
    limit: usize,
    time_limit: Duration,
) -> Result<bool, Status> {
    let failed = |error: axum::Error| match TooSlow::caused(&error) {
        true => too_slow(),
        false => Status::cancelled(error.to_string()),
    };
    let reading = async {
        while buffer.len() <= limit {
            let Some(chunk) = chunks.try_next().await.map_err(failed)? else { return Ok(true) };
            buffer.extend_from_slice(&chunk);
        }
        Ok::<_, Status>(false)
    };
    let timed_out = |_| Status::deadline_exceeded(format!("timed out receiving the request after {time_limit:?}"));
    timeout(time_limit, reading).await.map_err(timed_out)?
}

pub(crate) fn too_slow() -> Status {
    Status::resource_exhausted(TooSlow.to_string())
}

fn too_large(limit: usize) -> Status {
    Status::out_of_range(format!("the request exceeds the limit of {limit} bytes for this call"))
}

/// Follows the messages of a request stream, to reject one that is too large before it is buffered.
struct Framing {
    limit: usize,
    /// The bytes of the next header that have arrived.
    header: Vec<u8>,
    /// Number of bytes until the next header.
    remaining: usize,
}

impl Framing {
    fn new(limit: usize) -> Self {
        Self { limit, header: Vec::new(), remaining: 0 }
    }

    fn check(&mut self, mut chunk: &[u8]) -> Result<(), Status> {
        loop {
            let skipped = self.remaining.min(chunk.len());
            self.remaining -= skipped;
            let Some((byte, rest)) = chunk[skipped..].split_first() else { return Ok(()) };
            chunk = rest;
            self.header.push(*byte);
            if let Some(header) = self.header.first_chunk().copied() {
                self.header.clear();
                self.remaining = message_length(header);
                if self.remaining > self.limit {
                    return Err(too_large(self.limit));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests;
