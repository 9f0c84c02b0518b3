//! Sums up the hits of a report by host.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use crate::{ReportHost, ReportPlace, definition::Entry, places::Places};

/// Maximum number of indicators that are named for a host.
const MAX_VALUES: usize = 4;

/// A place, with the position of its indicator.
type Hit<'a> = (usize, &'a ReportPlace);

/// Returns the hosts that have any of the places, by grade and then by time, and the number of places without a host.
pub(crate) fn summarize(entries: &[&Entry], by_indicator: &[Places]) -> (Vec<ReportHost>, u64) {
    let mut by_host = BTreeMap::<Option<&str>, Vec<Hit<'_>>>::new();
    for (at, places) in by_indicator.iter().enumerate() {
        for place in &places.kept {
            by_host.entry(place.host.as_deref()).or_default().push((at, place));
        }
    }
    let without_host = by_host.get(&None).map_or(0, |hits| count_places(hits));
    let mut hosts: Vec<_> = by_host.into_iter().filter_map(|(name, hits)| host(name?, &hits, entries)).collect();
    hosts.sort_by_key(|host| (host.grade, host.first_seen.is_none(), host.first_seen));
    (hosts, without_host)
}

fn host(name: &str, hits: &[Hit<'_>], entries: &[&Entry]) -> Option<ReportHost> {
    let grade = hits.iter().map(|(_, place)| place.grade).min()?;
    // An old system file with a possible hit must not date an intrusion.
    let best: Vec<_> = hits.iter().filter(|(_, place)| place.grade == grade).collect();
    let named: BTreeSet<usize> = best.iter().map(|(at, _)| *at).collect();
    Some(ReportHost {
        name: name.to_owned(),
        grade,
        values: named.into_iter().take(MAX_VALUES).map(|at| entries[at].indicator.name().to_owned()).collect(),
        indicators: hits.iter().map(|(at, _)| *at).collect::<HashSet<_>>().len() as u64,
        places: count_places(hits),
        first_seen: best.iter().filter_map(|(_, place)| place.first_seen).min(),
        first_modified: best.iter().filter_map(|(_, place)| place.modified_at).min(),
    })
}

fn count_places(hits: &[Hit<'_>]) -> u64 {
    hits.iter().map(|(_, place)| place.key()).collect::<HashSet<_>>().len() as u64
}
