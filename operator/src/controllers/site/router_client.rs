//! gRPC client for a Site's router, authenticated as an administrator of all tenants.

use std::time::Duration;

use crd::Site;
use kube::ResourceExt as _;
use protocol::{
    Channel,
    v1::{self, site_client::SiteClient},
};
use tokio::time::timeout;
use tonic::{Response, Status};

use super::pins::PinChange;
use crate::{
    pki,
    runtime::{Context, Error},
};

/// Timeout of a call. Long enough to cover the router's wait for a leader election in a cell.
const CALL_TIMEOUT: Duration = Duration::from_secs(15);

pub(super) struct RouterClient(SiteClient<Channel>);

impl RouterClient {
    /// Creates a client of the router's Service. The connection is made by the first call.
    pub(super) async fn connect(ctx: &Context, site: &Site) -> Result<Self, Error> {
        let (namespace, name) = (site.namespace().unwrap_or_default(), site.name_any());
        let address = pki::site::router_address(&namespace, &name);
        let channel = ctx.pki.site_dialer(&namespace, &name, None).await?.channel(&address);
        let channel = channel.map_err(|error| Error::Other(format!("{address} is not a valid address: {error}")))?;
        Ok(Self(SiteClient::new(channel)))
    }

    pub(super) async fn list_tenants(&mut self) -> Result<v1::ListTenantsResponse, Error> {
        call("list the tenants", self.0.list_tenants(v1::ListTenantsRequest::default())).await
    }

    pub(super) async fn pin(&mut self, change: &PinChange) -> Result<(), Error> {
        let PinChange { tenant, cell } = change;
        let request = v1::PinTenantRequest { tenant: tenant.clone(), cell: cell.clone().unwrap_or_default() };
        call(&format!("change the pin of tenant {tenant}"), self.0.pin_tenant(request)).await.map(drop)
    }
}

async fn call<T>(operation: &str, response: impl Future<Output = Result<Response<T>, Status>>) -> Result<T, Error> {
    let response = timeout(CALL_TIMEOUT, response).await;
    let response = response.unwrap_or_else(|_| Err(Status::deadline_exceeded("the router did not respond")));
    response
        .map(Response::into_inner)
        .map_err(|status| Error::Cluster { operation: operation.to_owned(), source: Box::new(status) })
}
