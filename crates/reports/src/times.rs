//! Dates the hits in contents. Findings have no times, so their files and members are looked up by hash.

use std::collections::{BTreeSet, HashMap};

use client::{
    Cluster,
    look_up::{FilePlace, LookUpOptions},
};
use types::{Digest, FileHash};

use crate::{
    Grade, MAX_INDICATORS, ReportMatch, ReportPlace,
    evidence::look_up_all,
    places::{self, Places},
};

/// Adds the missing times. Returns whether every hit in contents then has a first time.
pub(crate) async fn look_up(cluster: &Cluster, by_indicator: &mut [Places], options: &LookUpOptions) -> bool {
    let (mut hashes, mut strong) = undated(by_indicator);
    let mut is_capped = options.is_bounded && hashes.len() > MAX_INDICATORS;
    if is_capped {
        hashes.truncate(MAX_INDICATORS);
    }
    let mut found = Found::default();
    for hashes in hashes.chunks(MAX_INDICATORS) {
        // Weak hits are often in system files that every host has. Their times do not justify a slow look-up.
        let Ok(report) = look_up_all(cluster, hashes, strong, options).await else { break };
        strong = strong.saturating_sub(hashes.len());
        is_capped |= report.cursor.is_some() || report.results.iter().any(|result| result.copies_capped);
        report.results.into_iter().flat_map(|result| result.places).for_each(|place| found.insert(place));
    }
    let mut is_complete = true;
    for places in by_indicator {
        for place in places.kept.iter_mut().filter(|place| place.matched == ReportMatch::Content) {
            if place.needs_times && !found.date(place) {
                places.is_capped |= is_capped;
            }
            is_complete &= place.first_seen.is_some();
        }
    }
    is_complete
}

/// Returns the hashes of the files and members that need times, and how many have a strong hit. Those come first.
fn undated(by_indicator: &[Places]) -> (Vec<FileHash>, usize) {
    let (mut strong, mut weak) = (BTreeSet::<Digest>::new(), BTreeSet::<Digest>::new());
    for place in by_indicator.iter().flat_map(|places| &places.kept).filter(|place| place.needs_times) {
        let hashes = if place.grade == Grade::Strong { &mut strong } else { &mut weak };
        hashes.extend(place.file_sha256.into_iter().chain(place.sha256));
    }
    let hashes = strong.iter().chain(weak.difference(&strong));
    (hashes.filter_map(|it| FileHash::from_slice(it.as_bytes())).collect(), strong.len())
}

/// The results of look-ups, by [`places::key`].
#[derive(Default)]
struct Found(HashMap<Digest, FilePlace>);

impl Found {
    fn insert(&mut self, place: FilePlace) {
        self.0.insert(places::key(&place.corpus, &place.path, [place.file_sha256, place.sha256], &place.member), place);
    }

    /// Sets the times of a hit, and returns whether its own file or member was found.
    ///
    /// A member that is not listed arrived with its archive, but was not modified with it.
    fn date(&self, place: &mut ReportPlace) -> bool {
        let own = self.0.get(&place.key());
        let stored = own.or_else(|| self.0.get(&places::key(&place.corpus, &place.path, [place.file_sha256; 2], &[])));
        if let Some(stored) = stored {
            (place.first_seen, place.deleted_at) = (stored.first_seen, stored.deleted_at);
        }
        place.modified_at = own.and_then(|it| it.modified_at).or(place.modified_at);
        own.is_some()
    }
}

#[cfg(test)]
mod tests {
    use protocol::v1;
    use types::Timestamp;

    use super::*;
    use crate::places::tests::{recorded, wire};

    #[test]
    fn member_gets_neither_the_time_of_its_twin_nor_that_of_its_archive() {
        let mut found = Found::default();
        for (member, modified) in [("", 9), ("a", 1), ("twin", 2)] {
            let place = v1::FilePlace { first_seen_ms: Some(10), modified_at_ms: Some(modified), ..wire(member) };
            found.insert(place.try_into().unwrap());
        }
        for (member, modified) in [("", Some(9)), ("a", Some(1)), ("twin", Some(2)), ("unlisted", None)] {
            let mut place = recorded("token", wire(member));
            assert_eq!(found.date(&mut place), modified.is_some());
            assert_eq!((place.first_seen, place.modified_at), (Some(Timestamp(10)), modified.map(Timestamp)));
        }
    }
}
