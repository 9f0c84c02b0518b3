//! Status requests to individual members, which work without a leader.

use std::time::Duration;

use futures::future::{BoxFuture, select_ok};
use protocol::{
    DOMAIN_METADATA,
    client::{is_retryable, missing_cells},
    dialer::Dialer,
    v1,
};
use tokio::time::timeout;
use tonic::{Code, Status};

use crate::{Error, Result};

/// Timeout for a status request, which a member serves from memory.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// The status of a member or a router.
#[derive(Debug)]
pub struct StatusReport {
    pub status: v1::StatusResponse,
    /// The cells that a router's status does not cover.
    pub missing_cells: Vec<String>,
}

/// Returns the status of one member, which need not be the leader.
pub fn member_status<'a>(dialer: &'a Dialer, address: &'a str) -> BoxFuture<'a, Result<v1::StatusResponse>> {
    Box::pin(async move { Ok(status_report(dialer, address).await?.status) })
}

/// Like [`member_status`], for an address that may be a router's.
pub fn status_report<'a>(dialer: &'a Dialer, address: &'a str) -> BoxFuture<'a, Result<StatusReport>> {
    Box::pin(async move {
        let channel = dialer.channel(address).map_err(Error::request("connect"))?;
        let time_limit = dialer.timeout(STATUS_TIMEOUT);
        let response =
            timeout(time_limit, channel.send(v1::StatusRequest { brief: false, ..Default::default() })).await;
        match response.map_err(|_| Error::Timeout(time_limit))? {
            Ok(response) => {
                Ok(StatusReport { missing_cells: missing_cells(response.metadata()), status: response.into_inner() })
            }
            Err(status) if matches!(status.code(), Code::PermissionDenied | Code::Unauthenticated) => {
                Err(Error::AccessDenied(Box::new(status)))
            }
            Err(status) => Err(Error::Member { address: address.to_owned(), source: Box::new(status) }),
        }
    })
}

/// Returns a member's status without its sessions and backlog.
pub(crate) async fn brief_status(dialer: &Dialer, address: &str) -> Result<v1::StatusResponse, Status> {
    let channel = dialer.channel(address).map_err(|error| Status::invalid_argument(error.to_string()))?;
    let response =
        timeout(dialer.timeout(STATUS_TIMEOUT), channel.send(v1::StatusRequest { brief: true, ..Default::default() }))
            .await;
    Ok(response.unwrap_or_else(|_| Err(Status::deadline_exceeded("the request timed out")))?.into_inner())
}

/// Returns the cluster's trust domain if the cluster requires a client certificate. Returns `None` if no certificate is
/// required, or if no member responds.
pub fn required_trust_domain(addresses: &[String]) -> BoxFuture<'_, Option<String>> {
    Box::pin(async move {
        let (domain, _) =
            select_ok(addresses.iter().map(|address| Box::pin(probe_trust_domain(address)))).await.ok()?;
        domain
    })
}

/// Returns one member's trust domain if that member requires a client certificate. Fails if the member is unreachable.
async fn probe_trust_domain(address: &str) -> Result<Option<String>, ()> {
    let channel = Dialer::default().channel(address).map_err(drop)?;
    match timeout(STATUS_TIMEOUT, channel.send(v1::StatusRequest { brief: true, ..Default::default() }))
        .await
        .map_err(drop)?
    {
        Err(status) if status.code() == Code::Unauthenticated => {
            let domain = status.metadata().get(DOMAIN_METADATA).and_then(|domain| domain.to_str().ok());
            Ok(domain.map(str::to_owned))
        }
        Err(status) if is_retryable(&status) => Err(()),
        Ok(_) | Err(_) => Ok(None),
    }
}
