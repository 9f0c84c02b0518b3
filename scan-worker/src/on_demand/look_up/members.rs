//! Finds the files and archive members of one segment by their path or name.
//!
//! The names of members are in the identities, which are decoded only if the summary counts a member or a gap.

use std::{convert, sync::Arc};

use corpus::{Identities, Manifest, Summary};
use protocol::v1;

use super::{
    Found, Match,
    hashes::coverage,
    missing::Requirements,
    objects::SegmentObjects,
    paths::{self, PathFilter},
};

pub(super) async fn search(
    objects: &mut SegmentObjects<'_>,
    filter: &Arc<PathFilter>,
    requirements: &Arc<Requirements>,
    segment: &v1::SearchSegment,
) -> Found {
    let overview = objects.overview().await;
    if let Some(summary) = overview.summary.as_ref().filter(|summary| summary.members == 0)
        && let Some(gaps) = requirements.gaps_of_summary(summary, segment)
    {
        return Found { coverage: coverage(summary), gaps, ..paths::search(objects, filter, segment.first_file).await };
    }
    let is_finished = segment.hashed_without_hunt && overview.summary.is_some();
    let Some(manifest) = objects.select_manifest(convert::identity).await.map(Arc::new) else {
        return Found::default();
    };
    let (filter, required, files) = (Arc::clone(filter), Arc::clone(requirements), Arc::clone(&manifest));
    let first_file = segment.first_file;
    let select = move |identities: Identities| {
        let matches = select_matches(&filter, &files, &identities, first_file);
        // A file without hashes hides only its members, and a corpus that opens no archives has a gap of its own.
        let missing = if required.opens_archives { required.find_missing(&identities) } else { Vec::new() };
        (Found { matches, coverage: coverage(&Summary::of(&identities)), ..Found::default() }, missing)
    };
    let (found, missing) = objects.select_identities(overview, select).await.unwrap_or_default();
    Found { gaps: requirements.gaps_of(&missing, segment, Some(&manifest), is_finished), ..found }
}

fn select_matches(filter: &PathFilter, manifest: &Manifest, identities: &Identities, first_file: u32) -> Vec<Match> {
    let (mut matches, mut path) = (Vec::new(), Vec::new());
    for (ordinal, (entry, row)) in (0..).zip(manifest.files.iter().zip(&identities.files)).skip(first_file as usize) {
        let is_selected = filter.selects(&entry.key, &[], &mut path);
        let members = row.iter().flat_map(|row| row.contents.members());
        let members: Vec<_> = members.filter(|it| filter.selects(&entry.key, &it.path, &mut path)).cloned().collect();
        if is_selected || !members.is_empty() {
            let (hashes, first_seen) =
                (row.as_ref().map(|row| row.hashes), row.as_ref().and_then(|row| row.first_seen));
            let modified_at = entry.modified_at().or_else(|| row.as_ref()?.modified_at);
            let (key, size) = (entry.key.clone(), entry.size);
            matches.push(Match { ordinal, key, size, hashes, first_seen, modified_at, is_selected, members });
        }
    }
    matches
}
