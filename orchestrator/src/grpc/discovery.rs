//! The `Discovery` service: passes file change events from webhooks to the leader's scheduling loop.

use std::{sync::Arc, time::Duration};

use protocol::{
    ConvertError, client,
    v1::{self, discovery_server},
};
use scheduling::State;
use tokio::time::timeout;
use tonic::{Request, Response, Status};
use types::{CorpusId, CorpusKey, EventSource};

use super::gate;
use crate::{
    auth::admit,
    leader::hints::{Changes, HintError},
    node::Node,
};

/// Maximum time that a call waits for a worker to look up the changed files. After a timeout, the files stay queued for
/// look-up.
const LOOK_UP_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) struct Service(pub(crate) Arc<Node>);

#[tonic::async_trait]
impl discovery_server::Discovery for Service {
    async fn notify_changes(
        &self,
        request: Request<v1::NotifyChangesRequest>,
    ) -> Result<Response<v1::NotifyChangesResponse>, Status> {
        let (_, v1::NotifyChangesRequest { corpus, changes }) = admit(request)?;
        let key = CorpusKey::try_from(corpus.ok_or_else(ConvertError::missing("corpus"))?)?;
        self.0.replica.ensure_leader().await?;
        let (corpus, url) = self.0.replica.view.read(|state| find(state, &key))?;
        let (changes, ignored) = Changes::parse(changes.unwrap_or_default(), &url).map_err(|error| status(&error))?;
        let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
        let response = v1::NotifyChangesResponse { accepted: count(changes.keys.len()), ignored: count(ignored) };
        let Ok(result) = timeout(LOOK_UP_TIMEOUT, self.0.driver.notify(corpus, changes)).await else {
            return Err(client::failing(format!(
                "no worker looked up the changes to corpus {} within {} s; they stay queued. Check that a worker of this \
                 release is connected",
                key.name,
                LOOK_UP_TIMEOUT.as_secs()
            )));
        };
        result.map_err(|error| self.0.proposer.driver_status(&error))?.map_err(|error| status(&error))?;
        Ok(Response::new(response))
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
