//! Defines size limits for change hints, and converts the hints to file keys relative to a corpus's root. A change hint
//! is a notification that a file may have changed.

use percent_encoding::percent_decode_str;

use crate::v1;

/// Maximum number of changed files in one [`v1::Changes`], counting both `keys` and `objects`.
pub const MAX_CHANGES: usize = 10_000;
/// Maximum length of a file's key in a change notification. Equals Linux's `PATH_MAX`.
pub const MAX_KEY_BYTES: usize = 4096;

impl v1::Changes {
    /// Returns the number of changed files, counting both `keys` and `objects`.
    pub fn count(&self) -> usize {
        self.keys.len() + self.objects.len()
    }

    /// Converts the reported changes to file keys relative to the corpus at `url`.
    ///
    /// Returns the sorted, distinct keys and the number of ignored changes. A change is ignored if it cannot refer to a
    /// file in the corpus.
    pub fn into_keys(self, url: &str) -> (Vec<Vec<u8>>, usize) {
        let (count, location) = (self.count(), bucket_and_prefix(url));
        let objects = self.objects.iter().filter_map(|object| {
            let (_, prefix) = location.as_ref().filter(|(bucket, _)| *bucket == object.bucket)?;
            Some(object.name.strip_prefix(prefix.as_slice())?.to_vec())
        });
        let mut keys: Vec<_> = self.keys.into_iter().chain(objects).filter(|key| is_valid(key)).collect();
        let ignored = count - keys.len();
        keys.sort_unstable();
        keys.dedup();
        (keys, ignored)
    }
}

/// Splits a corpus URL into its bucket or container and its object name prefix. Returns `None` for a local directory.
fn bucket_and_prefix(url: &str) -> Option<(&str, Vec<u8>)> {
    let (_, rest) = url.split_once("://").filter(|(scheme, _)| *scheme != "file")?;
    let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
    let bucket = authority.split_once('@').map_or(authority, |(container, _)| container);
    let path: Vec<u8> = percent_decode_str(path).collect();
    let names = path.split(|byte| *byte == b'/').filter(|name| !name.is_empty());
    Some((bucket, names.flat_map(|name| [name, b"/"]).flatten().copied().collect()))
}

/// Returns whether `key` can name a file below a corpus's root.
fn is_valid(key: &[u8]) -> bool {
    let is_name = |name: &[u8]| !matches!(name, b"" | b"." | b"..") && !name.contains(&0);
    key.len() <= MAX_KEY_BYTES && key.split(|byte| *byte == b'/').all(is_name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn object_becomes_a_key_only_below_the_corpus_url() {
        for (url, bucket, name, expected) in [
            ("s3://samples", "samples", "a/b c+d", Some("a/b c+d")),
            ("s3://samples/in/", "samples", "in/a", Some("a")),
            ("gs://samples/in%20box", "samples", "in box/a%20b", Some("a%20b")),
            ("az://samples@acme.blob.core.windows.net/in", "samples", "in/a", Some("a")),
            ("s3://samples/in", "samples", "inbox/a", None),
            ("s3://samples/in", "samples", "in/", None),
            ("s3://samples/in", "samples", "in/../out", None),
            ("s3://samples/in", "other", "in/a", None),
            ("file:///in", "", "in/a", None),
        ] {
            let objects = vec![v1::ChangedObject { bucket: bucket.to_owned(), name: name.into() }];
            let keys: Vec<Vec<u8>> = expected.into_iter().map(Vec::from).collect();
            let ignored = usize::from(expected.is_none());
            assert_eq!(v1::Changes { objects, ..Default::default() }.into_keys(url), (keys, ignored), "{url} {name}");
        }
    }

    #[test]
    fn keys_are_deduplicated_and_invalid_ones_are_counted() {
        let long = "a".repeat(MAX_KEY_BYTES + 1);
        let keys = ["b", "a/..b", "b", "", "/etc/passwd", "../a", "a//b", "a/./b", "a\0", &long].map(Vec::from).into();
        let expected = vec![b"a/..b".to_vec(), b"b".to_vec()];
        assert_eq!(v1::Changes { keys, ..Default::default() }.into_keys("file:///in"), (expected, 7));
    }
}
