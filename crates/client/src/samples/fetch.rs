//! Downloads one content from any place that still has it, and explains why the others do not.

use corpus::display_key;
use protocol::{client::Error as CallError, files::missing, v1};
use tonic::{Code, Status};

use super::{
    Error,
    manifest::{Omission, Reason},
    plan::{Content, Hits, MAX_FILE_BYTES, Place},
    spool::Spool,
};
use crate::{Cluster, ErrorKind, text::error_chain};

/// Writes `content` to `spool`. If no place has it, returns an omission for each place, in their order.
pub(super) async fn any_copy(
    cluster: &Cluster,
    content: &Content,
    spool: &mut Spool,
) -> Result<Result<(), Vec<Omission>>, Error> {
    if content.size > MAX_FILE_BYTES {
        let detail = format!("a file in a download of matches may have at most {} MiB", MAX_FILE_BYTES >> 20);
        return Ok(Err(vec![Omission { reason: Reason::TooLarge, detail }; content.places.len()]));
    }
    // Stored files are cheaper to read than members. A gone file may have been restored, or only touched.
    let mut places: Vec<_> = content.places.iter().enumerate().collect();
    places.sort_by_key(|(_, (place, hits))| (hits.is_gone, !place.member.is_empty()));
    let mut omissions = Vec::new();
    for (position, (place, hits)) in places {
        let mut result = copy(cluster, content, place, hits, spool).await;
        // The client retries only the start of a call, but a change of leader may also break its stream.
        if matches!(&result, Err(Error::Cluster(error)) if is_broken_stream(error)) {
            result = copy(cluster, content, place, hits, spool).await;
        }
        match result {
            Ok(()) => return Ok(Ok(())),
            Err(Error::Cluster(error)) => omissions.push((position, explain(cluster, place, error).await?)),
            Err(error @ Error::Disk(_)) => return Err(error),
        }
    }
    omissions.sort_by_key(|(position, _)| *position);
    Ok(Err(omissions.into_iter().map(|(_, omission)| omission).collect()))
}

async fn copy(
    cluster: &Cluster,
    content: &Content,
    place: &Place,
    hits: &Hits,
    spool: &mut Spool,
) -> Result<(), Error> {
    let file = v1::StoredFile {
        corpus: place.corpus.clone(),
        path: place.path.clone(),
        sha256: place.file_sha256.as_bytes().to_vec(),
        segment: Some(hits.segment),
    };
    let mut member = v1::WantedMember { sha256: content.sha256.as_bytes().to_vec(), path: place.member.clone() };
    if member.digest().is_err() {
        member.path.clear(); // it is too long, and only a hint
    }
    let member = if place.member.is_empty() { None } else { Some(member) };
    let is_member = member.is_some();
    let mut download = cluster.download(Some(file), member).await?;
    // A large container is sent before its hash is known.
    if download.size() <= MAX_FILE_BYTES {
        spool.clear().await?;
        while let Some(chunk) = download.next_chunk().await? {
            spool.append(chunk).await?;
        }
        if spool.sha256() == content.sha256 {
            return Ok(());
        }
    }
    // Workers verify what they send, so other content for a member is its archive.
    Err(Error::Cluster(if is_member {
        crate::Error::Unsupported { operation: "download an archive member".to_owned() }
    } else {
        crate::Error::NoSuchFile(format!("{} {}", display_key(&place.path), missing::OTHER_CONTENT))
    }))
}

fn is_broken_stream(error: &crate::Error) -> bool {
    matches!(error, crate::Error::Interrupted { .. } | crate::Error::Truncated { .. }) && not_found(error).is_none()
}

/// Returns the message of an error that means that a place does not have the content.
fn not_found(error: &crate::Error) -> Option<&str> {
    let status: &Status = match error {
        crate::Error::NoSuchFile(message) => return Some(message),
        crate::Error::Request { source: CallError::Rejected(status), .. } => status,
        crate::Error::Interrupted { source: Some(status) } => status,
        _ => return None,
    };
    (status.code() == Code::NotFound).then(|| status.message())
}

/// Turns a failure that concerns one file or corpus into an omission. Returns any other, which ends the archive.
async fn explain(cluster: &Cluster, place: &Place, error: crate::Error) -> crate::Result<Omission> {
    if let Some(message) = not_found(&error) {
        return Ok(Omission { reason: reason_of(message, &place.path), detail: message.to_owned() });
    }
    let is_local = match &error {
        _ if error.is_worker_starting() || error.moved_hint().is_some() => false,
        // A suspended corpus and a missing worker have the same status.
        _ if error.kind() == ErrorKind::Conflict => cluster.pool(false).await?.state() == v1::PoolState::Ready,
        // A failure of the leader's own storage would repeat for every file.
        crate::Error::Request { source: CallError::Failing { source, .. }, .. } => {
            source.message().starts_with("worker ")
        }
        crate::Error::Request { source: CallError::Rejected(status), .. } => {
            matches!(status.code(), Code::DeadlineExceeded | Code::InvalidArgument | Code::Internal)
        }
        _ => is_broken_stream(&error),
    };
    if is_local { Ok(Omission { reason: Reason::Unreadable, detail: error_chain(&error) }) } else { Err(error) }
}

/// Classifies the message of a `NOT_FOUND` error about the file at `path`.
fn reason_of(message: &str, path: &[u8]) -> Reason {
    // The leader's own message is about a removed corpus.
    let Some(predicate) = message.strip_prefix(&format!("{} ", display_key(path))) else { return Reason::Gone };
    let is_any = |texts: &[&str]| texts.iter().any(|text| predicate.starts_with(text));
    if is_any(&[missing::NOT_LISTED, missing::DELETED, missing::CHANGED_OR_DELETED]) {
        Reason::Gone
    } else if is_any(&[missing::MODIFIED, missing::OTHER_CONTENT, missing::NO_SUCH_MEMBER]) {
        Reason::Changed
    } else if is_any(&[missing::TOO_LARGE, missing::MEMBER_TOO_LARGE, missing::TOO_SLOW]) {
        Reason::TooLarge
    } else {
        Reason::Unreadable
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reason_comes_from_the_text_after_the_path() {
        let reason = |path: &str, predicate: &str| reason_of(&format!("{path} {predicate}"), path.as_bytes());
        assert_eq!(reason("/a was deleted", missing::MODIFIED), Reason::Changed);
        assert_eq!(reason("/a", "is not in corpus mail at present"), Reason::Gone);
        assert_eq!(reason("/a", "is larger than its corpus's limit of 9 bytes"), Reason::TooLarge);
        assert_eq!(reason("/a", "is in a corpus with archive scanning off"), Reason::Unreadable);
        assert_eq!(reason_of("there is no corpus mail", b"/a"), Reason::Gone);
    }
}
