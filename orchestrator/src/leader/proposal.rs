//! Tracks a proposed Raft log entry: where each command came from, and whether the entry was committed.

use futures::{FutureExt, future::BoxFuture};
use openraft::{Instant as _, errors::ClientWriteError, impls::ProgressResponder};
use scheduling::{AuditAction, Command, Event, Grant};
use tokio::sync::oneshot;
use tracing::Instrument as _;
use types::{CorpusId, LeaseId};

use super::{Attached, Error, Registration, ToWorker, events::Sender};
use crate::raft::{Applied, AuditedCommand, Instant, LogEntry, Raft, Term};

/// The source of a command. The command's result is sent back to this source.
pub(crate) enum Origin {
    Caller {
        /// The command's audit record. `None` once the record has been moved into the log entry.
        action: Option<Box<AuditAction>>,
        reply: oneshot::Sender<Result<Vec<Event>, Error>>,
    },
    /// A worker's request and its request ID.
    WorkerRequest {
        to: Attached,
        request: u64,
        /// The lease, if the request reports a successful look-up.
        looked_up: Option<LeaseId>,
    },
    /// A request for a full listing, caused by file change events. Once the request is committed, the `keys` from those
    /// events are queued for look-up.
    Relist {
        corpus: CorpusId,
        keys: Vec<Vec<u8>>,
        sender: Sender,
    },
    OpenSession {
        stream: u64,
        worker: Box<Registration>,
        to_worker: ToWorker,
        reply: oneshot::Sender<Result<Attached, Error>>,
    },
    Grants(Vec<Grant>),
    /// A command that the leader's event loop generated itself. No reply is needed.
    Driver,
}

pub(crate) struct Proposal {
    pub(crate) term: Term,
    pub(crate) entry: LogEntry,
    pub(crate) origins: Vec<Origin>,
}

/// The outcome of a proposal.
pub(crate) struct Completed {
    pub(crate) term: Term,
    pub(crate) origins: Vec<Origin>,
    /// The events from applying the entry, or `None` if this leader did not commit it. Another leader may still commit
    /// the entry.
    pub(crate) applied: Option<Applied>,
    pub(crate) submitted_at: Instant,
}

impl Proposal {
    /// Submits the entry to Raft, which rejects the entry if the term has changed since planning. The returned future
    /// completes when the entry is applied or has failed.
    pub(crate) async fn submit(self, raft: &Raft) -> BoxFuture<'static, Completed> {
        let Self { term, entry, origins } = self;
        let submitted_at = Instant::now();
        let span = tracing::info_span!("proposal", commands = entry.commands.len(), index = tracing::field::Empty);
        let (responder, receiver) = ProgressResponder::complete_only();
        let sent =
            raft.write(entry).with_leader(term).responder(responder).into_future().instrument(span.clone()).await;
        let committed = async move {
            let applied = match sent {
                Ok(()) => receiver.await.ok().and_then(|written| match written {
                    Ok(response) => Some(response.data),
                    // Nothing was appended. Workers and callers retry with the next leader, which may be this node.
                    Err(ClientWriteError::ForwardToLeader(forward)) => {
                        let reason = format!("{:?}", forward.reason);
                        tracing::info!(reason, "log entry rejected; its requests will be retried with the next leader");
                        None
                    }
                    Err(error) => {
                        tracing::warn!(%error, "failed to commit a log entry");
                        None
                    }
                }),
                Err(fatal) => {
                    tracing::error!(error = %fatal, "Raft has stopped");
                    None
                }
            };
            if let Some(Applied { index, .. }) = &applied {
                tracing::Span::current().record("index", index);
            }
            Completed { term, origins, applied, submitted_at }
        };
        committed.instrument(span).boxed()
    }
}

impl Completed {
    /// Fails a proposal from a past term. Callers get an error, and workers find out when they reconnect.
    pub(crate) fn abandon(self) {
        for origin in self.origins {
            origin.interrupt();
        }
    }
}

impl Origin {
    pub(crate) fn interrupt(self) {
        match self {
            Self::Caller { reply, .. } => drop(reply.send(Err(Error::Interrupted))), // the caller may have disconnected
            Self::OpenSession { reply, .. } => drop(reply.send(Err(Error::Interrupted))),
            Self::WorkerRequest { .. } | Self::Relist { .. } | Self::Grants(_) | Self::Driver => {}
        }
    }
}

/// The commands of an entry and their origins.
#[derive(Default)]
pub(crate) struct Batch {
    pub(crate) commands: Vec<Command>,
    pub(crate) origins: Vec<Origin>,
}

impl Batch {
    pub(crate) fn push(&mut self, command: Command, origin: Origin) {
        self.commands.push(command);
        self.origins.push(origin);
    }

    /// Removes and returns the commands' audit records.
    pub(crate) fn take_actions(&mut self) -> Vec<AuditedCommand> {
        let actions = self.origins.iter_mut().enumerate().filter_map(|(command, origin)| match origin {
            Origin::Caller { action, .. } => Some(AuditedCommand { command, action: *action.take()? }),
            Origin::WorkerRequest { .. }
            | Origin::Relist { .. }
            | Origin::OpenSession { .. }
            | Origin::Grants(_)
            | Origin::Driver => None,
        });
        actions.collect()
    }
}
