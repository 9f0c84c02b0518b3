//! Alert destinations: the receivers to which a cluster delivers a tenant's findings.

mod destination;

use std::time::Duration;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use futures::future::BoxFuture;
use protocol::{ConvertError, v1};
use types::Name;

pub use destination::{DeliveryState, DeliveryStatus, Destination, DestinationReceipt, DestinationSettings};
pub use protocol::v1::Secret;

pub use crate::outbound::{Approval, PutMode};
use crate::{Cluster, Error, ErrorKind, Result, call::TIMEOUT};

/// Timeout for sending a test alert. It is longer than the time that the leader waits for the receiver.
const TEST_TIMEOUT: Duration = Duration::from_secs(60);

/// A request to create a destination or to replace its settings.
#[derive(Clone, Debug, PartialEq)]
pub struct PutDestination {
    pub settings: DestinationSettings,
    /// The receiver's URL. `None` keeps the stored one.
    pub url: Option<Secret>,
    /// A webhook's signing secret, or a Splunk HEC token. `None` keeps the stored secret, unless the URL's origin
    /// changes. A new secret is generated for a webhook that would otherwise have none.
    pub secret: Option<Secret>,
    /// The names and values of the secret headers, which replace all stored ones. `None` keeps those.
    pub headers: Option<Vec<(String, Secret)>>,
    /// Whether to end the pause that follows a 410 Gone, even if nothing else changes.
    pub resume: bool,
    /// If true, the request does not approve the destination, even if the caller is an administrator.
    pub request_approval: bool,
    pub mode: PutMode,
}

/// The result of [`Cluster::put_destination`].
#[derive(Clone, Debug, PartialEq)]
pub struct SavedDestination {
    pub destination: Destination,
    pub created: bool,
    /// Whether the settings, the secrets or the approval differ from before.
    pub changed: bool,
    /// The signing secret, if one was generated. It cannot be read again.
    pub generated_secret: Option<Secret>,
}

/// The result of sending a test alert.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TestOutcome {
    /// The receiver's HTTP status, if it responded.
    pub http_status: Option<u16>,
    /// The reason why the alert was not delivered, or `None` if it was. Escape it before printing to a terminal.
    pub error: Option<String>,
    pub elapsed: Duration,
}

impl PutDestination {
    /// Returns a request that creates or updates a destination. The request does not change the stored secrets.
    pub fn new(settings: DestinationSettings) -> Self {
        Self {
            settings,
            url: None,
            secret: None,
            headers: None,
            resume: false,
            request_approval: false,
            mode: PutMode::default(),
        }
    }
}

/// Returns a random signing secret in the Standard Webhooks format. To rotate a destination's secret, pass the result
/// to `Cluster::put_destination`.
pub fn generate_signing_secret() -> Secret {
    let mut random = [0; 32];
    aws_lc_rs::rand::fill(&mut random).expect("the system provides random bytes");
    Secret::new(format!("whsec_{}", BASE64_STANDARD.encode(random)))
}

impl Cluster {
    /// Creates a destination or replaces its settings.
    ///
    /// Fails with [`Error::Unsupported`] if the leader's release has saved the destination but ignored its headers,
    /// its role or its request for triage changes or verdicts.
    pub fn put_destination<'a>(
        &'a self,
        name: &'a Name,
        put: PutDestination,
    ) -> BoxFuture<'a, Result<SavedDestination>> {
        Box::pin(async move {
            let has_headers = put.headers.as_ref().is_some_and(|headers| !headers.is_empty());
            let (wants_triage, wants_verdicts) = (put.settings.triage, put.settings.verdicts);
            let has_role = put.settings.role_arn.is_some();
            let request = v1::PutDestinationRequest {
                key: Some(self.key(name)),
                settings: Some(put.settings.into()),
                url: put.url,
                secret: put.secret,
                default_secret: Some(generate_signing_secret()),
                request_approval: put.request_approval,
                mode: v1::PutMode::from(put.mode).into(),
                headers: put.headers.map(secret_headers),
                resume: put.resume,
                approved_location: None,
                since_ms: None,
            };
            let v1::PutDestinationResponse { destination, created, changed, generated_secret, .. } =
                self.call(&format!("save destination {name}"), TIMEOUT, request).await?;
            let destination = required(destination)?;
            if has_headers && destination.header_names.is_empty() {
                let operation = format!("set the headers of destination {name}, which was saved without them");
                return Err(Error::Unsupported { operation });
            }
            if wants_triage && !destination.settings.triage {
                let operation = format!("send triage changes to destination {name}, which was saved without them");
                return Err(Error::Unsupported { operation });
            }
            if wants_verdicts && !destination.settings.verdicts {
                let operation = format!("send verdicts to destination {name}, which was saved without them");
                return Err(Error::Unsupported { operation });
            }
            check_role(has_role, &destination)?;
            Ok(SavedDestination { destination, created, changed, generated_secret })
        })
    }

    /// Pauses or resumes a destination. Resuming also ends the pause after a 410 Gone. Its approval does not change.
    pub fn set_destination_paused<'a>(&'a self, name: &'a Name, paused: bool) -> BoxFuture<'a, Result<Destination>> {
        Box::pin(async move {
            let settings = DestinationSettings { paused, ..self.destination(name).await?.settings };
            let put = PutDestination {
                resume: !paused,
                request_approval: true,
                mode: PutMode::Update,
                ..PutDestination::new(settings)
            };
            Ok(self.put_destination(name, put).await?.destination)
        })
    }

    /// Deletes a destination and discards its pending alerts. Returns `false` if it did not exist.
    pub fn delete_destination<'a>(&'a self, name: &'a Name) -> BoxFuture<'a, Result<bool>> {
        Box::pin(async move {
            let request = v1::DeleteDestinationRequest { key: Some(self.key(name)) };
            Ok(self.call(&format!("remove destination {name}"), TIMEOUT, request).await?.deleted)
        })
    }

    /// Lists the tenant's destinations, sorted by name. Returns an empty list if the cluster's release predates alerts.
    pub fn destinations(&self) -> BoxFuture<'_, Result<Vec<Destination>>> {
        Box::pin(async move {
            let request = v1::ListDestinationsRequest { tenant: self.tenant().to_string(), knows_s3_tags: true };
            match self.call("list destinations", TIMEOUT, request).await {
                Err(error) if error.kind() == ErrorKind::Unsupported => Ok(Vec::new()),
                response => response?.destinations.into_iter().map(|wire| Ok(wire.try_into()?)).collect(),
            }
        })
    }

    /// Returns a destination, or [`Error::NoSuchDestination`].
    pub fn destination<'a>(&'a self, name: &'a Name) -> BoxFuture<'a, Result<Destination>> {
        Box::pin(async move {
            let found = self.destinations().await?.into_iter().find(|destination| destination.name == *name);
            found.ok_or_else(|| Error::NoSuchDestination(name.clone()))
        })
    }

    /// Approves a destination if it still has the `origin` and the role that the administrator reviewed.
    pub fn approve_destination<'a>(
        &'a self,
        name: &'a Name,
        origin: &'a str,
        role_arn: Option<&'a str>,
    ) -> BoxFuture<'a, Result<Destination>> {
        Box::pin(async move {
            let request = v1::ApproveDestinationRequest {
                key: Some(self.key(name)),
                origin: origin.to_owned(),
                role_arn: role_arn.unwrap_or_default().to_owned(),
            };
            let response = self.call(&format!("approve destination {name}"), TIMEOUT, request).await?;
            let destination = required(response.destination)?;
            check_role(role_arn.is_some(), &destination)?;
            Ok(destination)
        })
    }

    /// Sends a test alert to an approved destination. A failed delivery is reported in the `TestOutcome`, not as an
    /// `Err`.
    pub fn test_destination<'a>(&'a self, name: &'a Name) -> BoxFuture<'a, Result<TestOutcome>> {
        Box::pin(async move {
            let request = v1::TestDestinationRequest { key: Some(self.key(name)) };
            let operation = format!("test destination {name}");
            let response = self.call(&operation, TEST_TIMEOUT, request).await?;
            Ok(TestOutcome {
                http_status: u16::try_from(response.http_status).ok().filter(|status| *status != 0),
                error: (!response.delivered).then_some(response.error),
                elapsed: Duration::from_millis(response.elapsed_ms),
            })
        })
    }

    /// Queues all current findings for a destination, and the verdicts that it receives. Returns their numbers.
    pub fn replay_destination<'a>(&'a self, name: &'a Name) -> BoxFuture<'a, Result<v1::ReplayDestinationResponse>> {
        Box::pin(async move {
            let request = v1::ReplayDestinationRequest { key: Some(self.key(name)) };
            self.call(&format!("replay findings to destination {name}"), TIMEOUT, request).await
        })
    }
}

/// Fails if the request had a role, and the leader's release ignored it.
fn check_role(has_role: bool, Destination { name, settings, .. }: &Destination) -> Result<()> {
    if has_role && settings.role_arn.is_none() {
        let operation = format!("use a role for destination {name}, which was saved without it");
        return Err(Error::Unsupported { operation });
    }
    Ok(())
}

fn secret_headers(headers: Vec<(String, Secret)>) -> v1::SecretHeaders {
    let headers = headers.into_iter().map(|(name, value)| v1::SecretHeader { name, value: Some(value) });
    v1::SecretHeaders { headers: headers.collect() }
}

fn required(destination: Option<v1::Destination>) -> Result<Destination> {
    Ok(destination.ok_or_else(ConvertError::missing("destination"))?.try_into()?)
}
