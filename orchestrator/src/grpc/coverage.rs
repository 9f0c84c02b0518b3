//! Reports the coverage of the corpora that a look-up, a search or a rule test selects.

use protocol::{
    coverage::Subject,
    v1::{self, CoverageGapKind},
};
use scheduling::State;
use types::CorpusId;

use super::views;
use crate::{leader::job, node::Node};

/// Returns the gaps between the locations of `corpora` and their stored files. `state` must be the one whose segments
/// are searched, or a listing could finish in between.
pub(super) fn of_listings(
    node: &Node,
    state: &State,
    corpora: impl IntoIterator<Item = CorpusId>,
    subject: Subject,
) -> v1::AnswerCoverage {
    let mut coverage = v1::AnswerCoverage::default();
    for (id, corpus) in corpora.into_iter().filter_map(|id| Some((id, state.corpus(id)?))) {
        if job::corpus_ref(state, id).is_some() {
            coverage.add_listing(&views::corpus(node, state, id, corpus), subject);
        } else {
            coverage.add(v1::CoverageGap::new(CoverageGapKind::Suspended, corpus.key.name.as_str(), 0));
        }
    }
    coverage
}

/// Returns an error for each gap that makes an answer unknown, for clients that do not read gaps. Omits the files that
/// a page failed to read, which it already reports.
pub(super) fn as_errors(coverage: &v1::AnswerCoverage) -> impl Iterator<Item = String> {
    let is_reported = |gap: &v1::CoverageGap| {
        gap.kind().is_read_failure() || (gap.kind() == CoverageGapKind::Suspended && gap.count > 0)
    };
    coverage.gaps.iter().filter(move |gap| !gap.permanent && !is_reported(gap)).map(|gap| {
        let (corpus, cause) = (&gap.corpus, gap.kind().name().replace('_', " "));
        format!("corpus {corpus} was not searched completely ({cause}); upgrade the client for details")
    })
}
