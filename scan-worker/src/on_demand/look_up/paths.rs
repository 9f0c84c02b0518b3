//! Finds the files of one segment whose path contains some text. Only a segment with a match has its hashes read.

use std::{os::unix::ffi::OsStringExt as _, sync::Arc};

use corpus::{FileEntry, Identities, Manifest};
use memchr::memmem::Finder;
use types::FileOrdinal;
use url::Url;

use super::{Found, Match, objects::SegmentObjects};

/// The text to find in the paths of one corpus. Both fields are in lower case.
pub(super) struct PathFilter {
    root: Vec<u8>,
    text: Finder<'static>,
}

impl PathFilter {
    pub(super) fn new(root: &[u8], text: &[u8]) -> Self {
        let text = text.to_ascii_lowercase();
        Self { root: root.to_ascii_lowercase(), text: Finder::new(&text).into_owned() }
    }

    /// Returns the matches from `first_file` on, without their hashes.
    fn select(&self, manifest: Manifest, first_file: u32) -> Vec<Match> {
        let (mut matches, mut path) = (Vec::new(), self.root.clone());
        for (ordinal, FileEntry { key, size, .. }) in (0..).zip(manifest.files).skip(first_file as usize) {
            path.truncate(self.root.len());
            path.extend(key.iter().map(u8::to_ascii_lowercase));
            if self.text.find(&path).is_some() {
                matches.push(Match { ordinal, key, size, is_selected: true, ..Match::default() });
            }
        }
        matches
    }
}

/// Returns the prefix that turns a key of the corpus at `url` into its path in findings.
///
/// It does not open the corpus, so a look-up also works on a worker that cannot reach it.
pub(in crate::on_demand) fn root_of(url: &str) -> Vec<u8> {
    let local = Url::parse(url).ok().filter(|parsed| parsed.scheme() == "file");
    let mut root = match local.and_then(|parsed| parsed.to_file_path().ok()) {
        Some(directory) => directory.into_os_string().into_vec(),
        None => url.trim_end_matches('/').as_bytes().to_vec(),
    };
    if !root.ends_with(b"/") {
        root.push(b'/');
    }
    root
}

pub(super) async fn search(objects: &mut SegmentObjects<'_>, filter: &Arc<PathFilter>, first_file: u32) -> Found {
    let filter = Arc::clone(filter);
    let selected = objects.select_manifest(move |manifest| filter.select(manifest, first_file)).await;
    let mut matches = selected.unwrap_or_default();
    if !matches.is_empty() {
        add_hashes(objects, &mut matches).await;
    }
    Found { matches, ..Found::default() }
}

async fn add_hashes(objects: &mut SegmentObjects<'_>, matches: &mut [Match]) {
    let ordinals: Vec<_> = matches.iter().map(|file| FileOrdinal(file.ordinal)).collect();
    let select = move |identities: Identities| -> Vec<_> {
        ordinals.iter().map(|file| identities.get(*file).map(|row| (row.hashes, row.first_seen))).collect()
    };
    let overview = objects.overview().await;
    let rows = objects.select_identities(overview, select).await.unwrap_or_default();
    for (file, row) in matches.iter_mut().zip(rows) {
        if let Some((hashes, first_seen)) = row {
            (file.hashes, file.first_seen) = (Some(hashes), first_seen);
        }
    }
}

#[cfg(test)]
mod tests {
    use corpus::Source;

    use super::*;

    #[test]
    fn root_is_that_of_findings() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("a b")).unwrap();
        let empty = FileEntry { key: Vec::new(), size: 0, etag: String::new() };
        for name in ["a%20b", "a b/"] {
            let url = format!("file://{}/{name}", dir.path().display());
            assert_eq!(root_of(&url), Source::open(&url).unwrap().path_of(&empty));
        }
        assert_eq!(root_of("file:///"), b"/");
        assert_eq!(root_of("s3://bucket/a%20b//"), b"s3://bucket/a%20b/");
    }
}
