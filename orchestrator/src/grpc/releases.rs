//! Answers `Search/ReleaseFile` and `Search/ListReleases`.

use std::{collections::BTreeMap, ops::Bound, sync::Arc};

use protocol::{ConvertError, v1};
use scheduling::{Command, FileRelease, State, VerdictCommand};
use tonic::Status;
use types::{Cause, CorpusId, CorpusKey, Digest, FileVerdict};
use verdicts::Queries;

use super::{gate, outbound::writable_state, verdicts::not_gated};
use crate::{auth::Caller, node::Node, proposer::actions::long_changes, storage::revocations::Access};

const PAGE_SIZE: usize = 1_000;

type Releases = BTreeMap<Digest, FileRelease>;

/// Adds or withdraws a release. Returns whether that changed anything.
pub(super) async fn change(
    node: &Node,
    queries: &Queries,
    caller: &Caller,
    request: v1::ReleaseFileRequest,
) -> Result<bool, Status> {
    let v1::ReleaseFileRequest { corpus, sha256, key, reason, withdraw } = request;
    let corpus_key: CorpusKey = corpus.clone().ok_or_else(ConvertError::missing("corpus"))?.try_into()?;
    // The ID comes first, so that a corpus that replaces this one cannot get a release that was checked here.
    let (id, releases) = find(&writable_state(node, &corpus_key.tenant).await?, &corpus_key)?;
    let sha256 = parse_sha256(&sha256)?;
    let existing = releases.get(&sha256).cloned();
    drop(releases); // the state must copy a map that is shared
    let action = caller.audit_action("Search/ReleaseFile").about(&corpus_key.tenant, &corpus_key.name);
    let access = Access::release(&corpus_key.name, sha256);
    let (command, change) = match (withdraw, existing) {
        // An earlier call may have failed to record the withdrawal, or the corpus may have lost the release with its
        // gate. A backup can still have it.
        (true, None) => return Box::pin(node.storage.record_absence(&action, access)).await.map(|()| false),
        (false, Some(_)) => return Ok(false),
        (true, Some(FileRelease { by, reason, .. })) => (
            VerdictCommand::Withdraw { sha256 },
            format!("withdrawn; sha256 {sha256}; released by {by}; reason {reason:?}"),
        ),
        (false, None) => {
            let by = caller.user_name();
            FileRelease::check(&by, &reason).map_err(Status::invalid_argument)?;
            let query = v1::GetVerdictRequest { corpus, key, sha256: Some(sha256.to_string()), ..Default::default() };
            let answer = Box::pin(super::verdicts::get(node, queries, query)).await?;
            check_releasable(&answer, sha256).map_err(Status::failed_precondition)?;
            let (key, causes) = (String::from_utf8_lossy(&answer.key), answer.causes.join(", "));
            let change = format!("released; sha256 {sha256}; key {key:?}; causes [{causes}]; reason {reason:?}");
            (VerdictCommand::Release { sha256, by, reason }, change)
        }
    };
    let action = Box::pin(long_changes::attach(&node.storage.store, action, &change)).await;
    Box::pin(node.proposer.propose(Command::Verdicts { corpus: id, command }, Some(action.clone()))).await?;
    if withdraw {
        Box::pin(node.storage.record_revocation(&action, access)).await?;
    }
    Ok(true)
}

pub(super) async fn list(node: &Node, request: v1::ListReleasesRequest) -> Result<v1::ListReleasesResponse, Status> {
    let key: CorpusKey = request.corpus.ok_or_else(ConvertError::missing("corpus"))?.try_into()?;
    let (_, state) = gate::read_snapshot(node, key.tenant.0.as_str()).await?;
    let (_, releases) = find(&state, &key)?;
    Ok(v1::ListReleasesResponse { releases: page(&releases, &request.after)? })
}

fn page(releases: &Releases, after: &str) -> Result<Vec<v1::FileRelease>, Status> {
    let start = if after.is_empty() { Bound::Unbounded } else { Bound::Excluded(parse_sha256(after)?) };
    let rows = releases.range((start, Bound::Unbounded)).take(PAGE_SIZE).map(|(sha256, release)| v1::FileRelease {
        sha256: sha256.to_string(),
        user: release.by.clone(),
        at_ms: release.at.0,
        reason: release.reason.clone(),
    });
    Ok(rows.collect())
}

/// Returns the ID and the releases of a gated corpus.
fn find(state: &State, key: &CorpusKey) -> Result<(CorpusId, Arc<Releases>), Status> {
    let id = state.corpus_id(key).ok_or_else(|| Status::not_found(format!("there is no corpus {}", key.name)))?;
    let gate = state.gate(id).ok_or_else(|| not_gated(key))?;
    Ok((id, Arc::clone(gate.corpus.verdicts.releases())))
}

fn parse_sha256(hex: &str) -> Result<Digest, Status> {
    hex.parse().map_err(|_| Status::invalid_argument("the SHA-256 must have 64 hex digits"))
}

/// Checks that `answer` is about the content `sha256`, and that only lasting causes keep it from being clean.
fn check_releasable(answer: &v1::GetVerdictResponse, sha256: Digest) -> Result<(), String> {
    if answer.verdict != FileVerdict::Incomplete.as_str() {
        let refusal = format!("only an incomplete file can be released, and this one is {}", answer.verdict);
        return Err(answer.reasons.iter().fold(refusal, |text, reason| format!("{text}; {reason}")));
    }
    if let Some(cause) = answer.causes.iter().find(|code| !Cause::from_code(code).is_lasting()) {
        return Err(format!(
            "a file with the cause {cause} cannot be released; a release covers only encrypted, unsupported, damaged \
             and too_large"
        ));
    }
    // A file that was not read answers for any hash.
    if answer.sha256 != sha256.to_string() {
        return Err("the file cannot be released, because no scan has recorded its SHA-256; if it is too large to be \
                    read, raise the corpus's --max-file-size"
            .to_owned());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_read_file_with_lasting_causes_can_be_released() {
        let sha256 = Digest::of(b"file");
        let check = |verdict: &str, causes: &str, is_read: bool| {
            let answer = v1::GetVerdictResponse {
                verdict: verdict.to_owned(),
                causes: causes.split_whitespace().map(str::to_owned).collect(),
                sha256: if is_read { sha256.to_string() } else { String::new() },
                ..Default::default()
            };
            check_releasable(&answer, sha256)
        };
        assert_eq!(check("incomplete", "encrypted unsupported damaged too_large", true), Ok(()));
        for (result, expected) in [
            (check("clean", "", true), "this one is clean"),
            (check("pending", "", false), "this one is pending"),
            (check("matched", "encrypted", true), "this one is matched"),
            (check("incomplete", "encrypted timed_out", true), "the cause timed_out"),
            (check("incomplete", "encrypted no_rules", true), "the cause no_rules"),
            (check("incomplete", "excluded", false), "the cause excluded"),
            (check("incomplete", "too_large", false), "no scan has recorded its SHA-256"),
        ] {
            assert!(result.unwrap_err().contains(expected), "{expected}");
        }
    }

    #[test]
    fn pages_have_each_release_once() {
        let release = FileRelease { by: "ada".to_owned(), at: types::Timestamp(1), reason: "known".to_owned() };
        let releases: Releases = (0..=PAGE_SIZE).map(|it| (Digest::of(&it.to_le_bytes()), release.clone())).collect();
        let first = page(&releases, "").unwrap();
        let second = page(&releases, &first[PAGE_SIZE - 1].sha256).unwrap();
        assert_eq!([first.len(), second.len(), page(&releases, &second[0].sha256).unwrap().len()], [PAGE_SIZE, 1, 0]);
    }
}
