//! Selects the segments that can have a stored file with some SHA-256, so that a worker need not search the others.

use std::collections::BTreeSet;

use protocol::{look_up::Query, v1};
use scheduling::State;
use tonic::Status;
use types::{CorpusId, Digest, FileHash};

use super::{
    can_read_index,
    indexed::IndexedLookUp,
    page::{Cursor, Page},
    snapshots::Corpora,
};
use crate::node::Node;

/// Returns the segments in which the hash index has an existing stored file with this hash, and those that it does not
/// cover. Returns `None` if the corpus has no index, or if the index cannot answer.
pub(in crate::grpc) async fn segments_with(
    node: &Node,
    state: &State,
    id: CorpusId,
    sha256: Digest,
) -> Result<Option<BTreeSet<u32>>, Status> {
    let Some(corpus) = state.shared_corpus(id).filter(|corpus| can_read_index(node, &corpus.key.tenant)) else {
        return Ok(None);
    };
    let selected = Corpora::from([(id, corpus)]);
    let Some(page) = Page::of_hash_index(state, &selected, &Cursor::default()) else { return Ok(None) };
    let (corpus, query) = (&selected[&id], Query::Hashes(vec![FileHash::Sha256(sha256)]));
    let look_up = IndexedLookUp { node, page: &page, corpus, query: &query, allows_capping: true };
    let found = Box::pin(look_up.run(&mut v1::AnswerCoverage::default())).await?;
    let copies = found.places.iter().filter(|place| !place.gone && place.member.is_empty());
    let copies: Vec<_> = copies.map(|place| place.segment).collect();
    // Only a finished look-up has a coverage. A capped one may have listed nothing but archive members.
    let is_answered = found.coverage.is_some() && (found.capped_hashes.is_empty() || !copies.is_empty());
    Ok(is_answered.then(|| corpus.uncovered().into_iter().chain(copies).collect()))
}
