//! The gRPC services. They validate requests and delegate to the driver or the state.

pub(crate) mod approvals;
pub(crate) mod cluster;
mod findings;
pub(crate) mod on_demand;
pub(crate) mod raft;
pub(crate) mod receipts;
pub(crate) mod retention;
mod ruleset;
pub(crate) mod scan;
pub(crate) mod storage;
pub(crate) mod tables;
mod views;
pub(crate) mod worker;

use std::time::Duration;

use openraft::ReadPolicy;
use protocol::client::not_leader;
use scheduling::{AuditAction, Command, Event, Rejection};
use tokio::time::timeout;
use tonic::{Status, Streaming};

use crate::{leader, node::Node};

/// Timeout for the first message of a stream, so that unused streams do not hold resources.
const FIRST_MESSAGE_TIMEOUT: Duration = Duration::from_secs(10);

/// Reads the first message of a stream, with a timeout.
async fn first_message<T>(messages: &mut Streaming<T>) -> Result<Option<T>, Status> {
    let first = timeout(FIRST_MESSAGE_TIMEOUT, messages.message()).await;
    first.unwrap_or_else(|_| {
        Err(Status::deadline_exceeded(format!("nothing was said within {FIRST_MESSAGE_TIMEOUT:?}")))
    })
}

impl Node {
    /// Returns a status that redirects the caller to the known leader.
    pub(crate) fn redirect(&self) -> Status {
        not_leader(self.leader().map(|(_, address)| address).as_deref())
    }

    /// Checks that this node holds the leader lease, so that reads of its state are linearizable.
    pub(crate) async fn ensure_leader(&self) -> Result<(), Status> {
        match self.raft.ensure_linearizable(ReadPolicy::LeaseRead).await {
            Ok(_) => Ok(()),
            Err(_) => Err(self.redirect()),
        }
    }

    /// Proposes a command and returns its events, or a status if it is rejected. `action` is the audit record, or `None`
    /// for internal commands.
    pub(crate) async fn propose(&self, command: Command, action: Option<AuditAction>) -> Result<Vec<Event>, Status> {
        self.require_format(command.format()).await?;
        let action = match action {
            Some(action) => self.prepare_action(action, &command).await?,
            None => None,
        };
        let events = self.driver.propose(command, action).await.map_err(|error| self.driver_status(&error))?;
        for event in &events {
            if let Event::Rejected { rejection } = event {
                return Err(refusal_status(rejection));
            }
        }
        Ok(events)
    }

    pub(crate) fn driver_status(&self, error: &leader::Error) -> Status {
        match error {
            leader::Error::NotLeader => self.redirect(),
            leader::Error::Interrupted | leader::Error::Stopping => Status::unavailable(error.to_string()),
            leader::Error::Overloaded => Status::resource_exhausted(error.to_string()),
            leader::Error::TooLarge => Status::invalid_argument(error.to_string()),
        }
    }
}

pub(crate) fn refusal_status(refusal: &Rejection) -> Status {
    let text = refusal.to_string();
    match refusal {
        Rejection::UnknownCorpus | Rejection::UnknownRuleset => Status::not_found(text),
        Rejection::UnknownApproval { .. } => Status::not_found(text),
        Rejection::NotApproved { .. } | Rejection::Curated { .. } => Status::permission_denied(text),
        Rejection::UrlImmutable { .. } => Status::already_exists(text),
        Rejection::Malformed { .. } => Status::invalid_argument(text),
        Rejection::SessionNotLive | Rejection::LeaseNotLive | Rejection::NotPending | Rejection::WrongWork => {
            Status::failed_precondition(text)
        }
    }
}
