//! Sends the requests of a round.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use scheduling::Destination;
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

use super::Sender;
use crate::{
    endpoint::Endpoint,
    ledger::{Key, Reply},
    response::Attempt,
    round::Outgoing,
    shared::Signal,
};

/// Time after which a delivery round stops sending and commits its progress. A new leader resends uncommitted alerts,
/// so this time limits the number of duplicates.
const ROUND_TIME: Duration = Duration::from_secs(1);
/// Maximum number of consecutive rejected waves (groups of concurrent requests) before the sender backs off.
///
/// This leaves room to isolate one bad alert by repeatedly halving its batch, which takes up to 11 waves.
const MAX_REJECTED_WAVES: u32 = 16;
/// Time after which events that Splunk has not confirmed are sent again.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(5 * 60);

impl Sender<'_> {
    /// Sends one round of alerts, several requests at a time, until all have an outcome, `ROUND_TIME` has passed, the
    /// other lane is throttled, or the destination changes.
    ///
    /// An error holds the failed attempt, and means that the caller should back off.
    pub(super) async fn send(&mut self, destination: &Destination, outgoing: Outgoing) -> Result<(), Attempt> {
        let (mut keys, mut alerts) = (&outgoing.keys[..], &outgoing.alerts[..]);
        let (deadline, mut rejected_waves, mut rejection) = (Instant::now() + ROUND_TIME, 0, None);
        loop {
            let settled = keys.iter().take_while(|key| self.ledger.outcome(**key).is_some()).count();
            (keys, alerts) = (&keys[settled..], &alerts[settled..]);
            if keys.is_empty() || !self.is_current(destination) {
                return Ok(());
            }
            self.note_other_lane();
            let mut wave = self.ledger.next_wave(keys);
            let is_stuck = wave.is_empty() || rejected_waves >= MAX_REJECTED_WAVES;
            if let Some(rejection) = rejection.take().filter(|_| is_stuck) {
                return Err(rejection);
            }
            if wave.is_empty() {
                wave.extend(self.ledger.next_probe(keys).map(|index| vec![index]));
            }
            let endpoint = self.endpoint(destination).await?;
            let requests = wave.iter().map(|batch| batch.iter().map(|index| Arc::clone(&alerts[*index])).collect());
            let give_up = || confirmation_deadline(self.shared.signal.subscribe(), destination.revision);
            let requests: Vec<_> = requests.map(|batch| Arc::clone(&endpoint).send(batch, give_up())).collect();
            self.shared.common.traffic.start_wave(self.shared.lane);
            let attempts = join_all(requests).await;
            if attempts.iter().any(|attempt| matches!(attempt.http_status, None | Some(401 | 403))) {
                // The proxy's password or CA may have been rotated, and a new client reads them again. Some proxies
                // refuse a wrong password with 401 or 403 instead of 407.
                self.endpoint = None;
            }
            let has_settled = self.record(keys, alerts, &wave, &attempts);
            rejected_waves = if has_settled { 0 } else { rejected_waves + 1 };
            match worst(attempts) {
                Some(attempt) if attempt.reply == Reply::Unavailable || attempt.retry_after.is_some() => {
                    return Err(attempt);
                }
                attempt => rejection = attempt,
            }
            if has_settled && (Instant::now() >= deadline || self.shared.common.traffic.must_yield(self.shared.lane)) {
                return Ok(());
            }
        }
    }

    /// Records the other lane's accepted requests, which show that the receiver does not reject everything.
    fn note_other_lane(&mut self) {
        let accepted = self.shared.common.traffic.accepted(self.shared.lane.other());
        if accepted > self.other_wave {
            self.other_wave = accepted;
            self.ledger.record_other_acceptance();
        }
    }

    /// Returns whether the destination's settings and approval are unchanged since this delivery round began.
    fn is_current(&self, destination: &Destination) -> bool {
        let revision = self.context.host.read(|state| self.shared.find(state).map(|(found, _)| found.revision));
        revision == Some(destination.revision)
    }

    async fn endpoint(&mut self, destination: &Destination) -> Result<Arc<Endpoint>, Attempt> {
        if let Some(endpoint) = &self.endpoint {
            return Ok(Arc::clone(endpoint));
        }
        let opened = Endpoint::open(self.context, &self.shared.key, &destination.spec).await;
        Ok(Arc::clone(self.endpoint.insert(opened.map_err(Attempt::unavailable)?)))
    }

    /// Records the responses to a group of concurrent requests. Returns whether any alert was delivered or marked as
    /// failed.
    fn record(
        &mut self,
        keys: &[Key],
        alerts: &[Arc<formats::Alert>],
        wave: &[Vec<usize>],
        attempts: &[Attempt],
    ) -> bool {
        let keys_of = |batch: &Vec<usize>| batch.iter().map(|index| keys[*index]).collect::<Vec<_>>();
        let replies: Vec<_> = wave.iter().map(keys_of).zip(attempts.iter().map(|attempt| attempt.reply)).collect();
        let failed = self.ledger.record(&replies);
        if self.ledger.has_new_rejections() {
            // The receiver may have broken after it accepted a request that the other lane has already sent.
            self.other_wave = self.shared.common.traffic.started(self.shared.lane.other());
        }
        for (batch, attempt) in wave.iter().zip(attempts).filter(|(batch, _)| failed.contains(&keys[batch[0]])) {
            let id = alerts[batch[0]].id(self.shared.key.tenant.0.as_str());
            tracing::warn!(destination = %self.shared.key, %id, status = attempt.http_status, "alert rejected");
            *self.shared.last_loss() = Some(format!("alert {id} was rejected: {}", attempt.message));
        }
        let is_accepted = attempts.iter().any(|attempt| attempt.reply == Reply::Accepted);
        if is_accepted {
            self.note_acceptance();
        }
        is_accepted || !failed.is_empty()
    }
}

/// Completes when the wait for Splunk's confirmation should end: after a timeout, or when the destination changes.
pub(crate) async fn confirmation_deadline(mut signal: watch::Receiver<Signal>, revision: u64) {
    let changed = async { signal.wait_for(|signal| signal.revision > revision).await.is_ok() };
    let _ = timeout(CONFIRMATION_TIMEOUT, changed).await;
}

/// Returns the failed attempt that calls for the longest wait.
fn worst(attempts: Vec<Attempt>) -> Option<Attempt> {
    let failures = attempts.into_iter().filter(|attempt| attempt.reply != Reply::Accepted);
    failures.max_by_key(|attempt| (attempt.is_gone(), attempt.retry_after, attempt.reply == Reply::Unavailable))
}
