//! The `Discovery` service: passes file change events from webhooks to the leader's scheduling loop.

use std::{sync::Arc, time::Duration};

use protocol::{
    ConvertError, client,
    v1::{self, discovery_server},
};
use scheduling::State;
use tokio::time::timeout;
use tonic::{Request, Response, Status};
use types::{CorpusId, CorpusKey, EventSource, Timestamp};

use super::gate;
use crate::{
    auth::admit,
    leader::{
        Error, Notice,
        hints::{Changes, HintError},
    },
    node::Node,
};

/// Maximum time that a call waits for a worker to look up the changed files. After a timeout, the files stay queued for
/// look-up.
const LOOK_UP_TIMEOUT: Duration = Duration::from_secs(10);
/// Time after which a call succeeds without waiting any longer, if the caller allows that. Event senders give up after
/// a few seconds, and look-ups may have to wait for a listing.
const QUEUED_AFTER: Duration = Duration::from_secs(1);

pub(crate) struct Service(pub(crate) Arc<Node>);

#[tonic::async_trait]
impl discovery_server::Discovery for Service {
    async fn notify_changes(
        &self,
        request: Request<v1::NotifyChangesRequest>,
    ) -> Result<Response<v1::NotifyChangesResponse>, Status> {
        let (_, request) = admit(request)?;
        let v1::NotifyChangesRequest { corpus, changes, may_queue, events_lost, refusal, no_wait, .. } = request;
        let key = CorpusKey::try_from(corpus.ok_or_else(ConvertError::missing("corpus"))?)?;
        self.0.replica.ensure_leader().await?;
        let (corpus, url) = self.0.replica.view.read(|state| find(state, &key))?;
        let changes = changes.filter(|_| !events_lost).unwrap_or_default();
        let (changes, ignored) = Changes::parse(changes, &url).map_err(|error| status(&error))?;
        let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
        let (accepted, ignored) = (count(changes.keys.len()), count(ignored));
        let token_expires_at = Some(Timestamp(request.token_expires_at_ms)).filter(|at| at.0 > 0);
        let notice = if events_lost {
            Notice::Lost { refusal }
        } else if no_wait && !changes.relist {
            Notice::Queue { keys: changes.keys, token_expires_at }
        } else {
            Notice::Changed { changes, token_expires_at }
        };
        let only_queues = matches!(notice, Notice::Queue { .. });
        // For such a call, a timeout means that the keys are not queued yet.
        let may_queue = may_queue && !only_queues;
        let driver_status = |error| self.0.proposer.driver_status(&error);
        let answer = self.0.driver.notify(corpus, notice).await.map_err(driver_status)?;
        let queued = match timeout(if may_queue { QUEUED_AFTER } else { LOOK_UP_TIMEOUT }, answer).await {
            Ok(result) => {
                result.map_err(driver_status)?.map(|()| only_queues && accepted > 0).map_err(|error| status(&error))?
            }
            Err(_) if may_queue => true,
            Err(_) if only_queues => return Err(driver_status(Error::Overloaded)),
            Err(_) => {
                return Err(client::failing(format!(
                    "no worker looked up the changes to corpus {} within {} s; they stay queued. Check that a worker \
                     of this release is connected",
                    key.name,
                    LOOK_UP_TIMEOUT.as_secs()
                )));
            }
        };
        Ok(Response::new(v1::NotifyChangesResponse { accepted, ignored, queued }))
    }
}

/// Returns the ID and URL of a corpus, if it accepts webhook events.
fn find(state: &State, key: &CorpusKey) -> Result<(CorpusId, String), Status> {
    gate::check_write(state, &key.tenant)?;
    let name = &key.name;
    let found = state.corpus_id(key).and_then(|id| Some((id, state.corpus(id)?)));
    let (id, corpus) = found.ok_or_else(|| Status::not_found(format!("there is no corpus {name}")))?;
    if corpus.spec.events != Some(EventSource::Webhook) {
        return Err(Status::failed_precondition(format!(
            "corpus {name} does not accept webhook events; run `dragnet corpus set {name} --events webhook`"
        )));
    }
    Ok((id, corpus.spec.url.clone()))
}

fn status(error: &HintError) -> Status {
    let text = error.to_string();
    match error {
        HintError::TooMany => Status::invalid_argument(text),
        HintError::QueueFull => Status::resource_exhausted(text),
        HintError::Inactive | HintError::Failed(_) => client::failing(text),
    }
}
