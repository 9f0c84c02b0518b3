//! Groups a query's matches by their content, and checks the limits of one archive.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use findings::Finding;
use types::{Digest, Name};

use crate::{
    Cluster, Error, Result,
    queries::{Match, MatchReader},
    text::count,
};

/// Maximum number of distinct contents.
const MAX_FILES: usize = 10_000;
/// Maximum size of the distinct contents. With the manifest, an archive stays below 4 GiB and needs no ZIP64.
const MAX_TOTAL_BYTES: u64 = 3 << 30;
/// Maximum size of one content. It equals the limit for uploads, which share the space for temporary files.
pub(super) const MAX_FILE_BYTES: u64 = 512 << 20;
/// Maximum number of places. They take about 50 MB, plus their names.
const MAX_PLACES: usize = 100_000;
/// Maximum size of the paths and rule names of all places.
const MAX_NAME_BYTES: usize = 32 << 20;

/// The contents that a query has matched.
#[derive(Default)]
pub(super) struct Plan {
    contents: BTreeMap<Digest, Content>,
    places: usize,
    name_bytes: usize,
    /// The size of the contents that are not too large.
    total_bytes: u64,
    /// Number of matches whose stored records are lost.
    pub(super) lost_matches: u64,
}

/// The bytes of a stored file or an archive member, with all places in which they matched.
pub(super) struct Content {
    pub(super) sha256: Digest,
    pub(super) size: u64,
    pub(super) places: BTreeMap<Place, Hits>,
}

/// A stored file, or an archive member inside one.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    pub(super) corpus: String,
    pub(super) path: Vec<u8>,
    /// The member's name in each nested archive. Empty for the stored file itself.
    pub(super) member: Vec<String>,
    pub(super) file_sha256: Digest,
}

/// The matches in one place.
pub(super) struct Hits {
    pub(super) rules: BTreeSet<String>,
    pub(super) segment: u32,
    /// Whether a listing has found the stored file deleted or changed.
    pub(super) is_gone: bool,
}

impl Plan {
    pub(super) async fn read(cluster: &Cluster, query: &Name) -> Result<Self> {
        let mut plan = Self::default();
        let mut reader = MatchReader::new(query);
        reader.list(cluster).await?;
        while let Some(batch) = reader.next(cluster).await? {
            for Match { finding, is_gone, .. } in batch {
                plan.add(finding, is_gone);
                plan.check_limits()?;
            }
        }
        plan.lost_matches = reader.lost();
        Ok(plan)
    }

    fn add(&mut self, finding: Finding, is_gone: bool) {
        let Finding { corpus, path, sha256: file_sha256, size, member, rule, segment, .. } = finding;
        let (sha256, size, member) = match member {
            Some(member) => (member.sha256, member.size, member.path),
            None => (file_sha256, size, Vec::new()),
        };
        self.insert(sha256, size, Place { corpus, path, member, file_sha256 }, rule, segment, is_gone);
    }

    fn insert(&mut self, sha256: Digest, size: u64, place: Place, rule: String, segment: u32, is_gone: bool) {
        let content = self.contents.entry(sha256).or_insert_with(|| {
            if size <= MAX_FILE_BYTES {
                self.total_bytes += size;
            }
            Content { sha256, size, places: BTreeMap::new() }
        });
        let path_bytes = place.corpus.len() + place.path.len() + place.member.iter().map(String::len).sum::<usize>();
        let hits = content.places.entry(place).or_insert_with(|| {
            self.places += 1;
            self.name_bytes += path_bytes;
            Hits { rules: BTreeSet::new(), segment, is_gone }
        });
        // A file that was only touched has matches in both of its versions.
        if !is_gone {
            hits.segment = segment;
            hits.is_gone = false;
        }
        let rule_bytes = size_of::<String>() + rule.len();
        if hits.rules.insert(rule) {
            self.name_bytes += rule_bytes;
        }
    }

    fn check_limits(&self) -> Result<()> {
        let excess = if self.contents.len() > MAX_FILES {
            format!("{} distinct files", count(MAX_FILES as u64))
        } else if self.total_bytes > MAX_TOTAL_BYTES {
            format!("{} GiB of distinct files", MAX_TOTAL_BYTES >> 30)
        } else if self.places > MAX_PLACES {
            format!("{} files and archive members", count(MAX_PLACES as u64))
        } else if self.name_bytes > MAX_NAME_BYTES {
            format!("{} MiB of paths and rule names", MAX_NAME_BYTES >> 20)
        } else {
            return Ok(());
        };
        Err(Error::Conflict(format!(
            "the query's matches exceed the limit of {excess} in one download; run a query with narrower rules or \
             fewer corpora"
        )))
    }

    /// Returns the contents in the order of their paths, so that consecutive ones tend to share a segment.
    pub(super) fn into_contents(self) -> VecDeque<Content> {
        let mut contents: Vec<_> = self.contents.into_values().collect();
        contents.sort_by(|a, b| a.places.keys().next().cmp(&b.places.keys().next()));
        contents.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn place(path: &str) -> Place {
        Place { corpus: "files".to_owned(), path: path.into(), member: Vec::new(), file_sha256: Digest::of(b"") }
    }

    /// Plans files, each with a path, a content and a size. Returns the error about a limit.
    fn refusal(files: impl Iterator<Item = (String, String, u64)>) -> Option<String> {
        let mut plan = Plan::default();
        for (path, content, size) in files {
            plan.insert(Digest::of(content.as_bytes()), size, place(&path), "rule".to_owned(), 0, false);
        }
        plan.check_limits().err().map(|error| error.to_string())
    }

    #[test]
    fn equal_content_is_planned_once_with_all_places_and_rules() {
        let sha256 = Digest::of(b"same");
        let mut plan = Plan::default();
        for (path, rule, is_gone) in [("/a", "one", true), ("/a", "two", false), ("/b", "one", true)] {
            plan.insert(sha256, 4, place(path), rule.to_owned(), 0, is_gone);
        }
        assert_eq!((plan.contents.len(), plan.places, plan.total_bytes), (1, 2, 4));
        let hits: Vec<_> =
            plan.contents[&sha256].places.values().map(|hits| (hits.rules.len(), hits.is_gone)).collect();
        assert_eq!(hits, [(2, false), (1, true)]);
    }

    #[test]
    fn each_limit_is_reached_but_not_exceeded() {
        let distinct = |files: usize, size| (0..files).map(move |index| ("/a".to_owned(), index.to_string(), size));
        assert_eq!(refusal(distinct(MAX_FILES, 1)), None);
        assert!(refusal(distinct(MAX_FILES + 1, 1)).unwrap().contains("10,000 distinct files"));
        assert_eq!(refusal(distinct(6, MAX_FILE_BYTES)), None);
        assert!(refusal(distinct(7, MAX_FILE_BYTES)).unwrap().contains("3 GiB"));
        assert_eq!(refusal(distinct(7, MAX_FILE_BYTES + 1)), None, "files that are left out take no space");

        let copies = |files: usize, width: usize| {
            (0..files).map(move |index| (format!("{}{index}", "/".repeat(width)), String::new(), 1))
        };
        assert_eq!(refusal(copies(MAX_PLACES, 1)), None);
        assert!(refusal(copies(MAX_PLACES + 1, 1)).unwrap().contains("100,000 files"));
        assert!(refusal(copies(9_000, 4_000)).unwrap().contains("32 MiB"));
    }
}
