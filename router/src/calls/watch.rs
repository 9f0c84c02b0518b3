//! Keeps a client's `WatchHunts` stream open across leader elections and tenant moves.

use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use protocol::v1;
use tokio::time::sleep;
use tonic::{Response, Status};
use types::{Name, Tenant};

use super::{Call, Missing, Outcome, respond, tenant::Scope};
use crate::{
    cells::Reply,
    codec::{decode, encode},
    upload::Source,
};

/// Delay before reopening a watch. It prevents a busy loop if the cell ends every watch immediately.
const REOPEN_DELAY: Duration = Duration::from_millis(20);
const OWNER_CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The default and minimum polling interval for a watch on all tenants. Each poll makes one call per tenant.
const MIN_POLL_INTERVAL_MS: u64 = 250;
const MAX_POLL_INTERVAL_MS: u64 = 3_600_000;

/// Relays one tenant's `WatchHunts` stream from the tenant's cell to the client.
struct Relay {
    call: Call,
    tenant: Tenant,
    request: Bytes,
    reply: Reply,
}

/// Serves a `WatchHunts` stream for all tenants by polling the cells.
struct Poller {
    call: Call,
    request: v1::WatchHuntsRequest,
    last: Bytes,
    missing: Missing,
}

impl Call {
    pub(super) async fn watch(self, request: Bytes) -> Outcome {
        let decoded: v1::WatchHuntsRequest = decode(&request)?;
        let stop = self.router.stop.clone().cancelled_owned();
        let response = match self.scope(decoded.tenant.clone(), &request).await? {
            Scope::One(tenant) => {
                let reply = self.read_tenant(&tenant, request.clone()).await?;
                Response::new(stream::try_unfold(Relay { call: self, tenant, request, reply }, Relay::next).boxed())
            }
            Scope::All => {
                let (last, missing) = self.poll_hunts(&decoded).await?;
                let first = stream::iter([Ok(last.clone())]);
                let poller = Poller { call: self, request: decoded, last, missing: missing.clone() };
                respond(first.chain(stream::try_unfold(poller, Poller::next)).boxed(), &missing)
            }
            Scope::Invalid => self.forward_to_any_cell(&Source::Message(request)).await?,
        };
        Ok(response.map(|messages| messages.take_until(stop).boxed()))
    }

    /// Returns the hunts of all tenants in the form used by `WatchHunts`, which omits `retries` and `worker_share`.
    async fn poll_hunts(&self, request: &v1::WatchHuntsRequest) -> Result<(Bytes, Missing), Status> {
        let include_superseded = request.include_superseded;
        let request = |tenant: &Tenant| {
            encode(&v1::ListHuntsRequest { tenant: tenant.to_string(), include_superseded, ..Default::default() })
        };
        let tenants = match self.router.directory.age() {
            Some(_) => self.router.directory.cached_tenants_by_cell(),
            None => self.router.directory.tenants_by_cell().await?,
        };
        let (responses, missing) = self.gather(tenants, "/dragnet.v1.Scan/ListHunts", &request).await?;
        let mut response: v1::ListHuntsResponse = decode(&super::merge_hunts(&responses)?)?;
        for hunt in &mut response.hunts {
            (hunt.retries, hunt.worker_share) = (None, None);
        }
        Ok((encode(&response), missing))
    }

    /// Waits until the router's directory maps the tenant to a cell other than `cell`.
    ///
    /// The router cannot rely on `cell` to end the watch stream. If the watch starts before the tenant exists and the
    /// tenant is then created elsewhere, `cell` never finds out.
    async fn wait_until_moved(&self, tenant: &Tenant, cell: Name) {
        while self.router.directory.owner(tenant).is_none_or(|owner| owner.cell == cell) {
            sleep(OWNER_CHECK_INTERVAL).await;
        }
    }
}

impl Relay {
    async fn next(mut self) -> Result<Option<(Bytes, Self)>, Status> {
        loop {
            let moved = self.call.wait_until_moved(&self.tenant, self.reply.cell.name.clone());
            let message = tokio::select! {
                biased;
                () = moved => None,
                message = self.reply.next_from_leader() => message,
            };
            if let Some(message) = message {
                return Ok(Some((message, self)));
            }
            sleep(REOPEN_DELAY).await;
            // Reopen the watch. Each message has the complete state, so the client misses nothing.
            self.reply = self.call.read_tenant(&self.tenant, self.request.clone()).await?;
        }
    }
}

impl Poller {
    async fn next(mut self) -> Result<Option<(Bytes, Self)>, Status> {
        loop {
            sleep(Duration::from_millis(self.request.interval_ms.clamp(MIN_POLL_INTERVAL_MS, MAX_POLL_INTERVAL_MS)))
                .await;
            let (hunts, missing) = self.call.poll_hunts(&self.request).await?;
            // The missing cells are reported in the response's metadata, which has already been sent. If they change,
            // the client must start a new watch.
            if missing != self.missing {
                return Err(Status::unavailable("the set of available cells has changed; restart the watch"));
            }
            if hunts != self.last {
                self.last = hunts.clone();
                return Ok(Some((hunts, self)));
            }
        }
    }
}
