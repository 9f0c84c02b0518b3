//! The encodings of the Raft messages whose types in openraft have changed since a release.
//!
//! Members of two releases exchange these messages during a rolling upgrade, so their fields and names are fixed.

use openraft::raft::{self, AppendError, AppendResult};
use serde::{Deserialize, Serialize};

use super::{LogId, TypeConfig, Vote};

/// A request for a vote or a pre-vote.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct VoteRequest {
    vote: Vote,
    last_log_id: Option<LogId>,
    /// Whether a leader asked for this election. Releases up to 0.7 write and read only this field.
    #[serde(default)]
    leadership_transfer: bool,
    /// The vote of that leader.
    #[serde(default)]
    leadership_transfer_from: Option<Vote>,
}

impl From<raft::VoteRequest<TypeConfig>> for VoteRequest {
    fn from(request: raft::VoteRequest<TypeConfig>) -> Self {
        let raft::VoteRequest { vote, last_log_id, leadership_transfer_from } = request;
        Self { vote, last_log_id, leadership_transfer: leadership_transfer_from.is_some(), leadership_transfer_from }
    }
}

impl VoteRequest {
    /// Converts the request for a member whose current vote is `own`.
    ///
    /// A voter ignores the lease of its leader only if that leader asked for the election. A candidate of release 0.7
    /// does not name the leader, but its term is the next after that leader's. A delayed request from an earlier
    /// transfer therefore cannot end the lease of a leader in a later term.
    pub(crate) fn for_voter(self, own: Vote) -> raft::VoteRequest<TypeConfig> {
        let Self { vote, last_log_id, leadership_transfer, mut leadership_transfer_from } = self;
        let is_next_term = own.leader_id.term.checked_add(1) == Some(vote.leader_id.term);
        if leadership_transfer && leadership_transfer_from.is_none() && is_next_term {
            leadership_transfer_from = Some(own);
        }
        raft::VoteRequest { vote, last_log_id, leadership_transfer_from }
    }
}

/// The response to each request of `Raft/StreamAppend`: the last log ID that the follower accepted, or its rejection.
pub(crate) type StreamAppendResponse = Result<Option<LogId>, Rejection>;

/// A follower's reason to reject log entries.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Rejection {
    /// The follower lacks this entry, which precedes the new ones.
    Conflict(LogId),
    HigherVote(Vote),
}

impl From<AppendError<TypeConfig>> for Rejection {
    fn from(error: AppendError<TypeConfig>) -> Self {
        match error {
            // Without the hint, the leader finds the last common entry by binary search.
            AppendError::Conflict { log_id, hint: _ } => Self::Conflict(log_id),
            AppendError::HigherVote(vote) => Self::HigherVote(vote),
        }
    }
}

impl From<Rejection> for AppendError<TypeConfig> {
    fn from(rejection: Rejection) -> Self {
        match rejection {
            Rejection::Conflict(log_id) => Self::Conflict { log_id, hint: None },
            Rejection::HigherVote(vote) => Self::HigherVote(vote),
        }
    }
}

/// The response of `Raft/Append`. Members serve that RPC, but send all entries and heartbeats with `Raft/StreamAppend`.
#[derive(Debug, Serialize)]
pub(crate) enum AppendResponse {
    Success,
    Conflict,
    HigherVote(Vote),
}

impl From<AppendResult<TypeConfig>> for AppendResponse {
    fn from(result: AppendResult<TypeConfig>) -> Self {
        match result.map_err(Rejection::from) {
            Ok(_) => Self::Success,
            Err(Rejection::Conflict(_)) => Self::Conflict,
            Err(Rejection::HigherVote(vote)) => Self::HigherVote(vote),
        }
    }
}

#[cfg(test)]
mod tests {
    use openraft::vote::RaftLeaderId as _;
    use serde_json::{Value, json};

    use super::{
        super::{Term, codec},
        *,
    };

    fn encoded(message: &impl Serialize) -> Value {
        codec::decode(&codec::encode(message).unwrap()).unwrap()
    }

    fn vote(term: u64, node_id: u64, committed: bool) -> Value {
        json!({"leader_id": {"term": term, "node_id": node_id}, "committed": committed})
    }

    /// Returns the leader that a voter takes to have asked for the election of `request`.
    fn transfer_from(request: &Value, own: Vote) -> Option<Vote> {
        let request: VoteRequest = codec::decode(&codec::encode(request).unwrap()).unwrap();
        request.for_voter(own).leadership_transfer_from
    }

    #[test]
    fn transfer_is_marked_for_voters_of_both_releases() {
        let mut request = raft::VoteRequest::new(Vote::new(5, 2), None);
        assert_eq!(encoded(&VoteRequest::from(request.clone()))["leadership_transfer"], false);
        request.leadership_transfer_from = Some(Vote::new_committed(4, 1));
        let expected = json!({
            "vote": vote(5, 2, false),
            "last_log_id": null,
            "leadership_transfer": true,
            "leadership_transfer_from": vote(4, 1, true),
        });
        assert_eq!(encoded(&VoteRequest::from(request)), expected);
        assert_eq!(transfer_from(&expected, Vote::new_committed(4, 3)), Some(Vote::new_committed(4, 1)));
    }

    #[test]
    fn transfer_of_release_0_7_ends_only_the_lease_of_the_preceding_term() {
        let request = |is_transfer: bool| json!({"vote": vote(5, 2, false), "last_log_id": null, "leadership_transfer": is_transfer});
        let leader = Vote::new_committed(4, 1);
        assert_eq!(transfer_from(&request(true), leader), Some(leader));
        assert_eq!(transfer_from(&request(false), leader), None);
        assert_eq!(transfer_from(&request(true), Vote::new_committed(5, 1)), None);
    }

    #[test]
    fn responses_to_entries_keep_the_encoding_of_release_0_7() {
        let log_id = LogId::new(Term::new(4, 1), 9);
        let id = json!({"leader_id": {"term": 4, "node_id": 1}, "index": 9});
        let higher = json!({"HigherVote": vote(5, 2, false)});
        for (result, unary, streamed) in [
            (Ok(Some(log_id)), json!("Success"), json!({"Ok": id})),
            (Err(AppendError::Conflict { log_id, hint: None }), json!("Conflict"), json!({"Err": {"Conflict": id}})),
            (Err(AppendError::HigherVote(Vote::new(5, 2))), higher.clone(), json!({"Err": higher})),
        ] {
            assert_eq!(encoded(&AppendResponse::from(result.clone())), unary);
            let response: StreamAppendResponse = result.map_err(Rejection::from);
            assert_eq!(encoded(&response), streamed);
        }
    }
}
