//! Derives hosts from paths for the responses of the leader, and answers `Search/ListHosts` and `PreviewHosts`.

mod cache;
mod catalogs;
mod preview;
mod survey;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap};

use protocol::v1;
use scheduling::{Corpus, State};
use types::{FileOrdinal, HostPattern, SegmentOrdinal, Tenant};

pub(super) use self::{cache::Cache, preview::preview, survey::Survey};
use crate::cell::path_of;

/// Returns the host patterns of a tenant's corpora, as `Policy/GetPolicy` reports them.
pub(super) fn patterns(state: &State, tenant: &Tenant) -> HashMap<String, String> {
    state.host_patterns(tenant).into_iter().map(|(name, pattern)| (name.to_string(), pattern.to_string())).collect()
}

/// Names the hosts of the paths that workers report.
pub(super) struct PathHosts(BTreeMap<String, (Vec<u8>, HostPattern)>);

impl PathHosts {
    pub(super) fn new(state: &State, tenant: &Tenant) -> Self {
        let own = state.corpora().filter(|(_, corpus)| corpus.key.tenant == *tenant);
        let entries = own.filter_map(|(_, corpus)| {
            let pattern = corpus.spec.host_pattern.clone()?;
            Some((corpus.key.name.to_string(), (path_of(&corpus.spec.url, b""), pattern)))
        });
        Self(entries.collect())
    }

    /// Returns the host escaped for display, or an empty string if the path has none.
    pub(super) fn of(&self, corpus: &str, path: &[u8]) -> String {
        let host = self.0.get(corpus).and_then(|(root, pattern)| pattern.host_of(path.strip_prefix(root.as_slice())?));
        host.map(corpus::display_key).unwrap_or_default()
    }

    pub(super) fn add_to_matches(&self, matches: &mut [v1::SampleMatch]) {
        matches.iter_mut().for_each(|found| found.host = self.of(&found.corpus, &found.path));
    }

    /// Sets the host, and when and why the file went, in each of a page's `places`, which are all in `corpus`.
    pub(super) fn add_to_places(&self, corpus: &Corpus, places: &mut [v1::FilePlace]) {
        for place in places {
            place.host = self.of(&place.corpus, &place.path);
            let (segment, file) = (SegmentOrdinal(place.segment), place.file.filter(|_| place.gone));
            place.deleted_at_ms = file.and_then(|file| corpus.gone_at(segment, FileOrdinal(file))).map(|time| time.0);
            let reason = file.and_then(|file| corpus.end_reason(segment, FileOrdinal(file)));
            place.gone_reason = reason.map_or(0, |reason| reason.to_byte().into());
        }
    }
}
