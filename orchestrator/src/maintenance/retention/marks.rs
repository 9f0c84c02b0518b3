//! Reads and writes mark files, which record when each object was first seen unreferenced.
//!
//! A file has one line per object, with a time and a key. It is named after its content, so an unchanged file is not
//! written again.

use bytes::Bytes;
use store::{Store, keys};
use types::{Digest, Timestamp};

/// Maximum size of one read. Release 0.4 and earlier wrote all marks to one file, which can have gigabytes.
const MAX_READ_BYTES: u64 = 8 << 20;

/// The times at which objects were first seen unreferenced, sorted by a hash of their key. Takes 16 bytes per object.
///
/// A collision of hashes can only shorten the retention period of an object that is unreferenced anyway.
#[derive(Default)]
pub(super) struct Marks(Vec<(u64, Timestamp)>);

impl Marks {
    /// Adds the marks in `files`, which are pairs of key and size.
    pub(super) async fn read(&mut self, store: &Store, files: Vec<(String, u64)>) -> Result<(), store::Error> {
        for (key, bytes) in files {
            if bytes <= MAX_READ_BYTES {
                self.parse(&store.get_optional(&key).await?.unwrap_or_default());
                continue;
            }
            let (mut text, mut start) = (Vec::new(), 0);
            while start < bytes {
                text.extend_from_slice(&store.get_range(&key, start..bytes.min(start + MAX_READ_BYTES)).await?);
                let end = text.iter().rposition(|byte| *byte == b'\n').map_or(text.len(), |at| at + 1);
                self.parse(&text[..end]);
                text.drain(..end);
                start += MAX_READ_BYTES;
            }
        }
        self.0.sort_unstable();
        Ok(())
    }

    fn parse(&mut self, text: &[u8]) {
        // Skipping a corrupt line only delays the deletion of its object.
        for (since, key) in String::from_utf8_lossy(text).lines().filter_map(|line| line.split_once(' ')) {
            self.0.extend(since.parse().ok().map(|since| (hash(key), Timestamp(since))));
        }
    }

    /// Returns the time of an object's earliest mark. There can be several if a leader failed while replacing a file.
    pub(super) fn since(&self, key: &str) -> Option<Timestamp> {
        let wanted = hash(key);
        let first = self.0.get(self.0.partition_point(|(hash, _)| *hash < wanted))?;
        (first.0 == wanted).then_some(first.1)
    }
}

fn hash(key: &str) -> u64 {
    short_digest(&Digest::of(key.as_bytes()))
}

/// Returns the first 8 bytes of a digest.
pub(super) fn short_digest(digest: &Digest) -> u64 {
    u64::from_le_bytes(digest.as_bytes().first_chunk().copied().unwrap_or_default())
}

/// Returns the key and content of a file with marks for objects under `dir`.
pub(super) fn encode(dir: &str, marks: &[(Timestamp, String)]) -> (String, Bytes) {
    let lines: String = marks.iter().map(|(since, key)| format!("{since} {key}\n")).collect();
    (keys::gc_candidates(dir, &Digest::of(lines.as_bytes())), lines.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn large_file_is_read_in_parts_without_losing_a_line() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&format!("file://{}", dir.path().display())).unwrap();
        let corrupt = "x".repeat(usize::try_from(MAX_READ_BYTES).unwrap() - 16);
        let text = format!("9 first\n{corrupt}\n1234 across\n7 first\n5 last\n");
        let files = vec![("litter/1.txt".to_owned(), text.len() as u64)];
        store.put("litter/1.txt", text.into()).await.unwrap();
        let mut marks = Marks::default();
        marks.read(&store, files).await.unwrap();
        let since = ["first", "across", "last", "other"].map(|key| marks.since(key).map(|at| at.0));
        assert_eq!(since, [Some(7), Some(1234), Some(5), None]);
    }
}
