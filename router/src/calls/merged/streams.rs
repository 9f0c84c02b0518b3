//! Streams the responses of all tenants, one tenant after another.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, future::join_all, stream};
use protocol::v1;
use tonic::{Code, Status};
use types::Tenant;

use crate::{
    calls::{Call, Missing, Outcome, Responses, respond},
    cells::Cell,
    codec::encode,
    error::Error,
    rules::TenantField,
};

const PING_TIMEOUT: Duration = Duration::from_secs(4);

/// The reachable cells and their tenants. A merged response stream includes only these.
pub(super) struct Reachable {
    pub(super) cells: Vec<Arc<Cell>>,
    /// The tenants of the reachable cells, sorted by name.
    pub(super) tenants: Vec<Tenant>,
    pub(super) missing: Missing,
}

impl Call {
    /// Concatenates the response streams of all tenants. Each stream starts with `header` header messages, which are
    /// forwarded only once.
    pub(super) async fn chain(&self, field: TenantField, request: Bytes, header: usize) -> Outcome {
        let Reachable { cells, tenants, missing } = self.reachable().await?;
        let mut requests = tenants.into_iter().map(move |tenant| ((field.set)(&request, tenant.0.as_str()), tenant));
        // Open the first stream before responding, so that an invalid request fails immediately, as it would on a
        // single cluster.
        let first = match requests.next() {
            Some((request, tenant)) => self.read_tenant(&tenant, request).await?.boxed(),
            // There are no tenants, so send only the header. An empty message decodes as a header with default values.
            None if !cells.is_empty() => stream::repeat(Bytes::new()).take(header).map(Ok).boxed(),
            None => return Err(all_missing()),
        };
        let call = self.clone();
        let rest =
            stream::iter(requests).then(move |(request, tenant)| call.clone().without_header(tenant, request, header));
        Ok(respond(first.chain(rest.try_flatten()).boxed(), &missing))
    }

    async fn without_header(self, tenant: Tenant, request: Bytes, header: usize) -> Result<Responses, Status> {
        let mut reply = self.read_tenant(&tenant, request).await?;
        for _ in 0..header {
            reply.try_next().await?;
        }
        Ok(reply.boxed())
    }

    /// Checks which cells are reachable before a merged response stream starts. Unreachable cells can be reported only
    /// before the first message. If a cell fails later, the stream ends with an error.
    pub(super) async fn reachable(&self) -> Result<Reachable, Status> {
        let mut by_cell = self.router.directory.tenants_by_cell().await?;
        let pings: Vec<_> = self.router.cells.all().into_iter().map(|cell| self.ping(cell)).collect();
        let cells = responders(join_all(pings).await)?;
        let mut tenants: Vec<_> = cells.iter().filter_map(|cell| by_cell.remove(&cell.name)).flatten().collect();
        tenants.sort();
        Ok(Reachable { cells, tenants, missing: by_cell.into_keys().collect() })
    }

    async fn ping(&self, cell: Arc<Cell>) -> Result<Arc<Cell>, Error> {
        let request = encode(&v1::StatusRequest { brief: true, ..Default::default() });
        cell.unary("/dragnet.v1.Cluster/Status", self.forwarded.as_ref(), request, PING_TIMEOUT).await?;
        Ok(cell)
    }
}

/// Returns the cells whose ping succeeded. If there are none and a cell denied the caller, returns that error, because
/// the client would retry an outage.
fn responders<T>(pings: Vec<Result<T, Error>>) -> Result<Vec<T>, Status> {
    let (mut cells, mut denial) = (Vec::new(), None);
    for ping in pings {
        match ping {
            Ok(cell) => cells.push(cell),
            Err(Error::Rejected(status)) if status.code() == Code::PermissionDenied => denial = Some(status),
            Err(Error::Rejected(_) | Error::Unavailable { .. }) => {}
        }
    }
    match denial {
        Some(status) if cells.is_empty() => Err(status),
        Some(_) | None => Ok(cells),
    }
}

pub(super) fn all_missing() -> Status {
    protocol::client::failing("no cell is available; see `dragnet status`")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removed_user_gets_the_denial_instead_of_an_outage() {
        let denied = || Err::<u8, _>(Error::Rejected(admission::removed_status("ada")));
        let down = || Err::<u8, _>(Error::Unavailable { cell: "a".parse().unwrap(), message: String::new() });
        assert_eq!(responders(vec![denied(), down()]).unwrap_err().code(), Code::PermissionDenied);
        assert_eq!(responders(vec![denied(), Ok(7)]).unwrap(), [7_u8]);
        assert!(responders(vec![down()]).unwrap().is_empty());
    }
}
