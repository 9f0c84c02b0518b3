//! Builds the response of `Scan/ListSegments`.

use protocol::v1;
use scheduling::State;
use tonic::Status;
use types::SegmentOrdinal;

use super::lookup;

/// Maximum number of segments per stream message.
const SEGMENTS_PER_MESSAGE: usize = 1_000;

/// Returns the messages with the corpus's segments, then its gone files, then the scanned segments.
pub(super) fn list(state: &State, request: v1::ListSegmentsRequest) -> Result<Vec<v1::ListSegmentsResponse>, Status> {
    let v1::ListSegmentsRequest { tenant, corpus, corpus_id, from_ordinal, omit_gone, mut scanned_of } = request;
    let found = lookup::corpus(state, &tenant, &corpus, corpus_id)?.and_then(|id| Some((id, state.corpus(id)?)));
    let (id, corpus) = found.ok_or_else(|| Status::not_found("there is no such corpus"))?;
    let end = corpus.next_ordinal().0;
    let segments = (from_ordinal..end).map(SegmentOrdinal);
    let segments = segments.filter_map(|ordinal| Some(v1::Segment::new(ordinal, corpus.segment(ordinal)?)));
    let gone = corpus.gone().take_while(|_| !omit_gone);
    let gone = gone.map(|(ordinal, files)| v1::SegmentFiles { ordinal: ordinal.0, files: files.iter().collect() });
    scanned_of.sort_unstable();
    scanned_of.dedup();
    let scanned = scanned_of.into_iter().take_while(|ordinal| *ordinal < end).filter_map(|ordinal| {
        let files = state.files_without_result(id, SegmentOrdinal(ordinal))?;
        Some(v1::SegmentFiles { ordinal, files: files.into_iter().map(|file| file.0).collect() })
    });
    let segments = pages(segments).map(|segments| v1::ListSegmentsResponse { segments, ..Default::default() });
    let gone = pages(gone).map(|gone| v1::ListSegmentsResponse { gone, ..Default::default() });
    let scanned = pages(scanned).map(|scanned| v1::ListSegmentsResponse { scanned, ..Default::default() });
    Ok(segments.chain(gone).chain(scanned).collect())
}

fn pages<T>(items: impl Iterator<Item = T>) -> impl Iterator<Item = Vec<T>> {
    let mut items = items.fuse();
    std::iter::repeat_with(move || items.by_ref().take(SEGMENTS_PER_MESSAGE).collect::<Vec<_>>())
        .take_while(|page| !page.is_empty())
}
