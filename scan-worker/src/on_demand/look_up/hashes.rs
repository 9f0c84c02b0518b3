//! Finds the files and archive members of one segment that have any of the wanted hashes.
//!
//! The summary rules out most segments. The identities are decoded only if a prefix matches, and the manifest only if
//! a whole hash does. Both are also read to explain why a file lacks hashes.

use std::{convert, sync::Arc};

use corpus::{Hashes, Identities, Identity, Summary};
use protocol::v1;
use types::{ContentHashes, FileHash, HashKind};

use super::{
    Found, Match,
    missing::Requirements,
    objects::{Overview, SegmentObjects},
};

/// Number of leading bits by which a hash is rejected without a search. The bitmap takes 128 KiB, and 10,000 hashes set
/// 1% of it.
const BITMAP_BITS: u32 = 20;
/// The key of a deleted or changed file whose manifest is lost.
pub(super) const LOST_KEY: &[u8] = b"[name lost]";

/// The wanted hashes. A look-up tests millions of stored hashes against them.
pub(super) struct HashFilter {
    /// The kinds that occur in `hashes`.
    kinds: Vec<HashKind>,
    /// Sorted, and therefore also sorted by kind and prefix.
    hashes: Vec<FileHash>,
    bitmap: Vec<u64>,
}

impl HashFilter {
    pub(super) fn new(mut hashes: Vec<FileHash>) -> Self {
        hashes.sort_unstable();
        let mut kinds: Vec<_> = hashes.iter().map(FileHash::kind).collect();
        kinds.dedup();
        let mut bitmap = vec![0; (1 << BITMAP_BITS) / u64::BITS as usize];
        for hash in &hashes {
            let (word, mask) = bit_of(hash.prefix());
            bitmap[word] |= mask;
        }
        Self { kinds, hashes, bitmap }
    }

    fn is_in_bitmap(&self, prefix: u32) -> bool {
        let (word, mask) = bit_of(prefix);
        self.bitmap[word] & mask != 0
    }

    fn has_prefix(&self, kind: HashKind, prefix: u32) -> bool {
        self.is_in_bitmap(prefix)
            && self.hashes.binary_search_by_key(&(kind, prefix), |hash| (hash.kind(), hash.prefix())).is_ok()
    }

    fn contains(&self, hash: &FileHash) -> bool {
        self.is_in_bitmap(hash.prefix()) && self.hashes.binary_search(hash).is_ok()
    }

    pub(super) fn selects(&self, content: &ContentHashes) -> bool {
        self.kinds.iter().any(|kind| content.get(*kind).is_some_and(|hash| self.contains(&hash)))
    }

    /// Returns the summary if the overview shows that nothing matches and that the summary's counts are current.
    fn rule_out<'o>(&self, overview: &'o Overview) -> Option<&'o Summary> {
        let summary = overview.summary.as_ref()?;
        let may_match = |kind: &HashKind| summary.prefixes(*kind).any(|prefix| self.has_prefix(*kind, prefix));
        // A worker of an earlier release stores hashes without updating the identities.
        let adds_to_summary = |hashes: &Hashes| {
            let unhashed = hashes.0.iter().filter(|hash| hash.is_none()).count();
            unhashed < summary.files_without[HashKind::Sha256.index()] as usize
                || hashes.0.iter().flatten().any(|sha256| self.contains(&FileHash::Sha256(*sha256)))
        };
        let must_decode = self.kinds.iter().any(may_match) || overview.hashes.as_ref().is_some_and(adds_to_summary);
        (!must_decode).then_some(summary)
    }

    /// Returns the match for a file, without its key and size.
    fn match_file(&self, ordinal: u32, identity: &Identity) -> Option<Match> {
        let is_selected = self.selects(&identity.hashes);
        let members = identity.contents.members().iter().filter(|member| self.selects(&member.hashes));
        let members: Vec<_> = members.cloned().collect();
        if !is_selected && members.is_empty() {
            return None;
        }
        let (hashes, first_seen, modified_at) = (Some(identity.hashes), identity.first_seen, identity.modified_at);
        Some(Match { ordinal, hashes, first_seen, modified_at, is_selected, members, ..Match::default() })
    }
}

/// Returns the word and the mask of a prefix's bit in the bitmap.
fn bit_of(prefix: u32) -> (usize, u64) {
    let bit = prefix >> (u32::BITS - BITMAP_BITS);
    ((bit / u64::BITS) as usize, 1 << (bit % u64::BITS))
}

pub(super) async fn search(
    objects: &mut SegmentObjects<'_>,
    filter: &Arc<HashFilter>,
    requirements: &Arc<Requirements>,
    segment: &v1::SearchSegment,
) -> Found {
    let overview = objects.overview().await;
    if let Some(summary) = filter.rule_out(&overview)
        && let Some(gaps) = requirements.gaps_of_summary(summary, segment)
    {
        return Found { coverage: coverage(summary), gaps, ..Found::default() };
    }
    // If the identities are lost, a backfill will read the files again.
    let is_finished = segment.hashed_without_hunt && overview.summary.is_some();
    let stored_coverage = overview.summary.as_ref().filter(|_| overview.hashes.is_none()).map(coverage);
    let (filter, required, first_file) = (Arc::clone(filter), Arc::clone(requirements), segment.first_file as usize);
    let select = move |identities: Identities| {
        let rows = (0..).zip(&identities.files).skip(first_file);
        let found = Found {
            matches: rows.filter_map(|(ordinal, row)| filter.match_file(ordinal, row.as_ref()?)).collect(),
            coverage: stored_coverage.unwrap_or_else(|| coverage(&Summary::of(&identities))),
            ..Found::default()
        };
        (found, required.find_missing(&identities))
    };
    let (mut found, missing) = objects.select_identities(overview, select).await.unwrap_or_default();
    let needs_manifest = !found.matches.is_empty() || missing.iter().any(|it| it.needs_size(segment));
    let manifest = if needs_manifest { objects.select_manifest(convert::identity).await } else { None };
    found.gaps = requirements.gaps_of(&missing, segment, manifest.as_ref(), is_finished);
    found.matches.retain(|_| manifest.is_some() || objects.is_lost_for_good(segment));
    for file in &mut found.matches {
        let entry = manifest.as_ref().map(|manifest| &manifest.files[file.ordinal as usize]);
        (file.key, file.size) = entry.map_or_else(|| (LOST_KEY.to_vec(), 0), |entry| (entry.key.clone(), entry.size));
        file.modified_at = entry.and_then(corpus::FileEntry::modified_at).or(file.modified_at);
    }
    found
}

pub(super) fn coverage(summary: &Summary) -> v1::HashCoverage {
    let by_kind = |counts: [u32; 3]| Some(v1::HashCounts::from_fn(|kind| counts[kind.index()].into()));
    v1::HashCoverage {
        members: summary.members.into(),
        files_without: by_kind(summary.files_without),
        members_without: by_kind(summary.members_without),
        incomplete_archives: summary.incomplete_archives.into(),
        unknown_contents: summary.unknown_contents.into(),
        ..v1::HashCoverage::default()
    }
}
