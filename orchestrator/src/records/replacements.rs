//! Removes a deleted, unopened file from a record once the search has reached a new upload of it.
//!
//! The new file need not be readable, because it then is a gap itself.

use std::collections::{BTreeMap, BTreeSet};

use scheduling::{Corpus, Coverage};
use tokio::time::Instant;
use types::{Digest, Exception, FileOrdinal, HostPattern, SegmentOrdinal};

use super::{Record, Subject, update::Update};

/// The suffixes that transfer programs give to a file until it is complete.
const TEMPORARY_SUFFIXES: [&str; 5] = [".part", ".partial", ".filepart", ".crdownload", ".tmp"];
/// Number of digits in a date with a time of day.
const TIME_DIGITS: usize = 14;

fn final_key(key: &[u8]) -> &[u8] {
    TEMPORARY_SUFFIXES.iter().find_map(|suffix| key.strip_suffix(suffix.as_bytes())).unwrap_or(key)
}

fn without_times(name: &[u8]) -> Vec<&[u8]> {
    let is_time = |byte: u8| byte.is_ascii_digit() || b"T-_:".contains(&byte);
    let runs = name.chunk_by(|a, b| is_time(*a) == is_time(*b));
    runs.filter(|run| run.iter().copied().filter(u8::is_ascii_digit).count() < TIME_DIGITS).collect()
}

/// Splits a key after its last slash.
fn split(key: &[u8]) -> (&[u8], &[u8]) {
    key.split_at(key.iter().rposition(|byte| *byte == b'/').map_or(0, |at| at + 1))
}

/// Returns whether `new` is the key `old`, or that of a later collection of the same host.
fn replaces(pattern: &HostPattern, old: &[u8], new: &[u8]) -> bool {
    let ((directory, old_name), (new_directory, new_name)) = (split(final_key(old)), split(new));
    // Dated files in a host's directory, such as rotated logs, do not replace each other.
    let is_later = || {
        new_name > old_name
            && pattern.host_of(directory).is_none()
            && pattern.host_of(old) == pattern.host_of(new)
            && without_times(old_name) == without_times(new_name)
    };
    old == new || (directory == new_directory && (old_name == new_name || is_later()))
}

impl Record {
    /// Returns the searched segments that are left to check for replacements, with their manifests.
    fn unchecked(&self, corpus: &Corpus, hunt: &Coverage) -> Vec<(SegmentOrdinal, Digest)> {
        let Some(part) = self.part(corpus).filter(|it| !it.unopened.files.is_empty()) else { return Vec::new() };
        let all = corpus.segments().map(|(segment, it)| (segment, it.manifest));
        all.filter(|(it, digest)| hunt.done_version(*it).is_some() && !part.unopened.checked.contains(digest)).collect()
    }

    /// Returns whether an update may find that a deleted, unopened file has been replaced.
    pub(crate) fn may_lack_replacements(&self, subject: Subject<'_>) -> bool {
        !self.has_unopened(subject)
            || subject.corpora().into_iter().any(|(id, corpus)| {
                corpus.spec.host_pattern.is_some()
                    && subject.state.coverage(id, subject.id).is_some_and(|it| !self.unchecked(corpus, it).is_empty())
            })
    }
}

impl Update<'_> {
    /// Removes the unopened files that have been replaced. Returns false if the time ran out.
    pub(super) async fn read_replacements(&mut self) -> Result<bool, String> {
        let subject = self.subject;
        for (id, corpus) in subject.corpora() {
            let Some(hunt) = subject.state.coverage(id, subject.id) else { continue };
            let Some(pattern) = &corpus.spec.host_pattern else { continue };
            // A replacement is most likely in a new segment.
            for (segment, digest) in self.record.unchecked(corpus, hunt).into_iter().rev() {
                let unopened = &mut self.record.part_mut(corpus).unopened;
                let mut gone: BTreeSet<FileOrdinal> = corpus.gone_of(segment).collect();
                gone.extend(hunt.excepted_of(segment).filter(|(_, it)| *it == Exception::Gone).map(|(file, _)| file));
                let (keys, pattern) = (unopened.files.keys().cloned().collect::<Vec<_>>(), pattern.clone());
                let object = objects::manifest(digest).map(move |manifest| {
                    let files = (0..).map(FileOrdinal).zip(&manifest.files);
                    let present = files.filter(|(file, entry)| entry.size > 0 && !gone.contains(file));
                    replaced_keys(&pattern, keys, present.map(|(_, entry)| entry.key.as_slice()))
                });
                for key in self.records.read(object).await?.unwrap_or_default() {
                    unopened.replace(key);
                }
                if unopened.files.is_empty() {
                    unopened.checked.clear();
                    break;
                }
                unopened.checked.insert(digest);
                if Instant::now() >= self.deadline {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }
}

/// Returns those `deleted` keys that one of the `present` keys replaces.
fn replaced_keys<'k>(
    pattern: &HostPattern,
    mut deleted: Vec<Vec<u8>>,
    present: impl Iterator<Item = &'k [u8]>,
) -> Vec<Vec<u8>> {
    let mut by_directory = BTreeMap::<&[u8], Vec<&[u8]>>::new();
    for key in present {
        by_directory.entry(split(key).0).or_default().push(key);
    }
    deleted.retain(|old| {
        by_directory.get(split(old).0).is_some_and(|keys| keys.iter().any(|new| replaces(pattern, old, new)))
    });
    deleted
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_file_or_a_later_collection_is_a_replacement() {
        let pattern: HostPattern = "C-{host}-????-??-??T*\n{host}/".parse().unwrap();
        let collection = "C-WS-01-2026-01-02T10_00_00Z.zip";
        for (old, new, expected) in [
            (collection, collection, true),
            (collection, "C-WS-01-2026-01-03T09_00_00Z.zip", true),
            (collection, "C-WS-01-2026-01-01T11_00_00Z.zip", false),
            (collection, "C-WS-02-2026-01-03T09_00_00Z.zip", false),
            (collection, "C-WS-01-2026-01-03T09_00_00Z.log", false),
            ("a/c.zip.filepart", "a/c.zip", true),
            ("a/c.zip", "b/c.zip", false),
            ("a/disk1.vhdx", "a/disk2.vhdx", false),
            ("a/log-20260102100000.gz", "a/log-20260103100000.gz", false),
        ] {
            assert_eq!(replaces(&pattern, old.as_bytes(), new.as_bytes()), expected, "{old} by {new}");
        }
    }
}
