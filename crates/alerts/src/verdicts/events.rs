//! Sends verdicts as events.

use std::sync::Arc;

use futures::future::join_all;
use types::DestinationSpec;

use super::{Batch, Item, Outcome, VerdictSender};
use crate::{
    endpoint::Endpoint,
    ledger::Reply,
    response::Attempt,
    sender::{CONCURRENT_REQUESTS, confirmation_deadline},
};

/// Returns the number of files in a full batch.
pub(super) fn batch_files(spec: &DestinationSpec) -> usize {
    (spec.batch_size as usize * CONCURRENT_REQUESTS).clamp(32, 1_000)
}

impl VerdictSender<'_> {
    /// Sends the items that have no outcome. A rejected request is halved until it has one event.
    pub(super) async fn send_events(
        &self,
        endpoint: &Arc<Endpoint>,
        batch: &Batch,
        items: &mut [Item],
    ) -> Result<(), Attempt> {
        let mut due: Vec<_> = items.iter_mut().filter(|item| item.outcome.is_none()).collect();
        let mut requests: Vec<_> = due.chunks_mut(batch.destination.spec.batch_size as usize).collect();
        while !requests.is_empty() {
            self.confirm(batch).await?;
            let wave: Vec<_> = requests.drain(..requests.len().min(CONCURRENT_REQUESTS)).collect();
            let (mut attempts, mut failure) = (Vec::new(), None);
            for request in &wave {
                let alerts = request.iter().filter_map(|item| item.alert.clone()).collect();
                let give_up = confirmation_deadline(self.shared.signal.subscribe(), batch.destination.revision);
                attempts.push(Arc::clone(endpoint).send(alerts, give_up));
            }
            let attempts = join_all(attempts).await;
            for (request, attempt) in wave.into_iter().zip(attempts) {
                match (attempt.reply, request) {
                    (Reply::Accepted, all) => all.iter_mut().for_each(|item| item.outcome = Some(Outcome::Delivered)),
                    (Reply::Rejected, [item]) => item.outcome = Some(Outcome::Rejected(attempt.message)),
                    (Reply::Rejected, all) => requests.extend(all.chunks_mut(all.len().div_ceil(2))),
                    (Reply::Unavailable, _) => {
                        failure = failure.into_iter().chain([attempt]).max_by_key(|it| it.retry_after)
                    }
                }
            }
            failure.map_or(Ok(()), Err)?;
        }
        Ok(())
    }
}
