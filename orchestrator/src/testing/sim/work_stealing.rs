//! Work stealing in a simulated worker.
//!
//! A stolen part of a job (a piece) is simulated by a few unique bytes. The result echoes these bytes, so the job's
//! owner can verify that the leader routed the result correctly.

use std::collections::BTreeSet;

use protocol::v1::{self, leader_message::Message as LeaderMessage, worker_message::Message};
use testkit::Rng;
use types::LeaseId;

use super::tally;

/// The worker that does not take part in work stealing.
const WITHOUT_FORMAT: u64 = 13;
const RESULT_RECEIVED: &str = "an owner received the result of its piece";

pub(super) struct WorkStealing {
    worker: u64,
    offered: BTreeSet<(LeaseId, Vec<u8>)>,
}

impl WorkStealing {
    pub(super) fn new(worker: u64) -> Self {
        Self { worker, offered: BTreeSet::new() }
    }

    pub(super) fn format(&self) -> String {
        if self.worker == WITHOUT_FORMAT { String::new() } else { "simulated".to_owned() }
    }

    /// Returns the worker's reply to a work-stealing message.
    ///
    /// # Panics
    /// If the leader should not have sent the message to this worker.
    pub(super) fn handle(
        &mut self,
        message: LeaderMessage,
        holding: &BTreeSet<LeaseId>,
        rng: &mut Rng,
    ) -> Option<Message> {
        assert_ne!(self.worker, WITHOUT_FORMAT, "a worker without a piece format received a work-stealing message");
        match message {
            LeaderMessage::AskForPiece(ask) => {
                let held = ask.leases.into_iter().map(LeaseId::from).find(|lease| holding.contains(lease));
                let lease = if rng.one_in(4) { None } else { held };
                let piece = format!("{} {}", self.worker, self.offered.len()).into_bytes();
                if let Some(lease) = lease {
                    self.offered.insert((lease, piece.clone()));
                }
                Some(Message::PieceOffer(v1::PieceOffer {
                    borrower: ask.borrower,
                    lease: lease.map(Into::into),
                    piece,
                }))
            }
            LeaderMessage::Piece(piece) => {
                let results = if rng.one_in(10) { Vec::new() } else { piece.piece };
                Some(Message::PieceDone(v1::PieceDone { lease: piece.lease, answers: results }))
            }
            LeaderMessage::PieceDone(done) => {
                let lease = LeaseId::from(done.lease.unwrap());
                let is_owned = self.offered.contains(&(lease, done.answers));
                assert!(
                    is_owned,
                    "worker {} received the result of a piece of {lease} that it did not offer",
                    self.worker
                );
                tally::count(RESULT_RECEIVED);
                None
            }
            // Ignore the cancellation and still send the result, because the leader must handle results that are
            // already in flight.
            LeaderMessage::DropPiece(_) => None,
            LeaderMessage::Welcome(_)
            | LeaderMessage::Grant(_)
            | LeaderMessage::Answer(_)
            | LeaderMessage::Revoke(_)
            | LeaderMessage::Watches(_)
            | LeaderMessage::Tick(_)
            | LeaderMessage::SessionEnded(_) => {
                unreachable!("the worker handles these itself")
            }
        }
    }
}

#[test]
fn owners_receive_results_of_their_pieces() {
    tally::assert_all_occur(&[1], &[RESULT_RECEIVED]);
}
