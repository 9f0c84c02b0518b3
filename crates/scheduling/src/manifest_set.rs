//! The manifests of a corpus's live segments.

use std::{collections::BTreeMap, fmt, sync::Arc};

use serde::{Deserialize, Deserializer, Serialize, Serializer, ser::SerializeSeq as _};
use types::Digest;

/// Maximum number of digests in a page, which then takes 4 kB.
const PAGE_DIGESTS: usize = if cfg!(test) { 4 } else { 128 };
const LOWEST: Digest = Digest::from_bytes([0; 32]);

/// A set in sorted copy-on-write pages, each stored under a lower bound of its digests. It is serialized as a plain
/// sequence.
///
/// Unlike those of a [`PagedMap`](crate::paged::PagedMap), the pages split as they fill. No fixed prefix of a digest
/// would suit both ten segments and millions.
#[derive(Clone, Default)]
pub(crate) struct ManifestSet(Arc<BTreeMap<Digest, Arc<Vec<Digest>>>>);

impl ManifestSet {
    pub(crate) fn len(&self) -> usize {
        self.0.values().map(|page| page.len()).sum()
    }

    pub(crate) fn contains(&self, manifest: &Digest) -> bool {
        self.0.range(..=*manifest).next_back().is_some_and(|(_, page)| page.binary_search(manifest).is_ok())
    }

    pub(crate) fn insert(&mut self, manifest: Digest) {
        let pages = Arc::make_mut(&mut self.0);
        let bound = pages.range(..=manifest).next_back().map_or(LOWEST, |(bound, _)| *bound);
        let page = Arc::make_mut(pages.entry(bound).or_default());
        let Err(position) = page.binary_search(&manifest) else { return };
        page.insert(position, manifest);
        if page.len() > PAGE_DIGESTS {
            let upper = page.split_off(PAGE_DIGESTS / 2);
            page.shrink_to_fit();
            pages.insert(upper[0], Arc::new(upper));
        }
    }

    pub(crate) fn remove(&mut self, manifest: &Digest) {
        let pages = Arc::make_mut(&mut self.0);
        let Some((&bound, page)) = pages.range_mut(..=*manifest).next_back() else { return };
        let Ok(position) = page.binary_search(manifest) else { return };
        Arc::make_mut(page).remove(position);
        if page.is_empty() {
            pages.remove(&bound);
        }
    }

    fn iter(&self) -> impl Iterator<Item = &Digest> {
        self.0.values().flat_map(|page| page.iter())
    }
}

impl From<Vec<Digest>> for ManifestSet {
    fn from(mut manifests: Vec<Digest>) -> Self {
        manifests.sort_unstable();
        manifests.dedup();
        Self(Arc::new(manifests.chunks(PAGE_DIGESTS).map(|page| (page[0], Arc::new(page.to_vec()))).collect()))
    }
}

/// Ignores the page boundaries, which depend on the set's history.
impl PartialEq for ManifestSet {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.iter().eq(other.iter())
    }
}

impl fmt::Debug for ManifestSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}

impl Serialize for ManifestSet {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut sequence = serializer.serialize_seq(Some(self.len()))?;
        self.iter().try_for_each(|manifest| sequence.serialize_element(manifest))?;
        sequence.end()
    }
}

impl<'de> Deserialize<'de> for ManifestSet {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Vec::<Digest>::deserialize(deserializer).map(Self::from)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn digest(number: u32) -> Digest {
        Digest::of(&number.to_le_bytes())
    }

    #[test]
    fn behaves_and_is_encoded_like_a_sorted_set() {
        let (mut set, mut plain) = (ManifestSet::default(), BTreeSet::new());
        for (round, (added, removed)) in
            [(0..60, 5..55), (50..90, 0..100), (0..20, 3..9), (0..99, 0..9)].into_iter().enumerate()
        {
            for manifest in added.map(digest) {
                set.insert(manifest);
                plain.insert(manifest);
            }
            for manifest in removed.map(digest) {
                set.remove(&manifest);
                plain.remove(&manifest);
            }
            assert!((0..100).map(digest).all(|it| set.contains(&it) == plain.contains(&it)), "round {round}");
            let encoded = rmp_serde::to_vec_named(&plain).unwrap();
            assert_eq!(rmp_serde::to_vec_named(&set).unwrap(), encoded);
            let decoded: ManifestSet = rmp_serde::from_slice(&encoded).unwrap();
            assert_eq!(decoded, set);
            if round == 2 {
                set = decoded;
            }
        }
    }

    #[test]
    fn insertion_copies_only_its_page() {
        let mut set = ManifestSet::default();
        (0..100).for_each(|number| set.insert(digest(number)));
        let before = set.clone();
        set.insert(digest(100));
        let copied = before.0.iter().filter(|(bound, page)| !Arc::ptr_eq(page, &set.0[*bound]));
        assert!(copied.map(|(_, page)| page.len()).sum::<usize>() <= PAGE_DIGESTS);
        assert_eq!((before.len(), set.len()), (100, 101));
    }
}
