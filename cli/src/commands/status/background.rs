//! The part of `dragnet status` that lists the background work that remains in the tenant's corpora.

use client::Cluster;
use protocol::v1;
use serde::Serialize;

use super::TENANT_TIMEOUT;
use crate::render::{one_line, plural};

/// Unfinished background work in one corpus, as `--json` prints it.
#[derive(Debug, Serialize)]
pub(super) struct Work {
    corpus: String,
    kind: &'static str,
    pending_segments: u32,
    #[serde(skip)]
    description: &'static str,
}

impl Work {
    pub(super) fn line(&self) -> String {
        let (corpus, segments) = (one_line(&self.corpus), plural(self.pending_segments.into(), "segment"));
        format!("corpus   {corpus}: {}, {segments} left", self.description)
    }
}

/// Returns the tenant's background work, or none if the request fails. [`super::attention::read`] makes the same
/// request and reports its failure.
pub(super) async fn read(cluster: &Cluster) -> Vec<Work> {
    let listed = tokio::time::timeout(TENANT_TIMEOUT, cluster.corpora()).await;
    listed.ok().and_then(Result::ok).unwrap_or_default().iter().flat_map(work_of).collect()
}

fn work_of(corpus: &v1::Corpus) -> Vec<Work> {
    let name = corpus.key.as_ref().map_or("", |key| &key.name);
    let to_merge = match corpus.merging_into_segments {
        0 => 0,
        merged => corpus.segments.saturating_sub(merged),
    };
    let uncovered = corpus.hash_index.map_or(0, |index| corpus.segments.saturating_sub(index.segments));
    let merging = corpus.hash_index.filter(|index| uncovered == 0 && !index.caught_up).map_or(0, |it| it.segments);
    let kinds = [
        ("hash_index", "building the hash index", uncovered),
        ("hash_index_merge", "merging the hash index", merging),
        ("segment_merges", "merging segments into larger ones", to_merge),
        ("content_index_upgrade", "upgrading the content index", corpus.outdated_index_segments),
    ];
    let work =
        |(kind, description, pending_segments)| Work { corpus: name.to_owned(), kind, pending_segments, description };
    kinds.into_iter().map(work).filter(|work| work.pending_segments > 0).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unfinished_work_is_listed() {
        let key = Some(v1::Key { tenant: "default".to_owned(), name: "mail".to_owned() });
        let done = v1::Corpus { key, segments: 5, indexed_segments: 5, ..v1::Corpus::default() };
        let lines = |corpus: &v1::Corpus| work_of(corpus).iter().map(Work::line).collect::<Vec<_>>();
        assert_eq!(lines(&done), [""; 0]);
        let merging = v1::Corpus { merging_into_segments: 2, ..done.clone() };
        assert_eq!(lines(&merging), ["corpus   mail: merging segments into larger ones, 3 segments left"]);
        let upgrading = v1::Corpus { outdated_index_segments: 2, ..done };
        assert_eq!(lines(&upgrading), ["corpus   mail: upgrading the content index, 2 segments left"]);
    }
}
