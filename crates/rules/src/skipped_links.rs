//! Records the links and files that a feed does not load, so that their rules are not lost silently.

use crate::{Problem, Severity, directory::WRONG_EXTENSION};

/// Maximum number of paths in one generated file.
const MAX_PATHS: usize = 1000;

/// Returns the path and content of a file without rules that lists `links` as skipped files, or `None` if there are no
/// links.
pub fn skipped_links_file<'a>(links: impl Iterator<Item = &'a str>) -> Option<(&'static str, Vec<u8>)> {
    let reason = "feeds follow only links to files and directories of the same git repository, and no submodules";
    Some(("dragnet-skipped-links.yar", records(links, reason)?))
}

/// Like [`skipped_links_file`], but for files that are skipped because of their extension.
pub fn skipped_extensions_file<'a>(paths: impl Iterator<Item = &'a str>) -> Option<(&'static str, Vec<u8>)> {
    Some(("dragnet-skipped-files.yar", records(paths, WRONG_EXTENSION)?))
}

/// Like [`skipped_links_file`], but for documents beside hash lists that cannot be read or have no hashes.
pub fn skipped_documents_file<'a>(paths: impl Iterator<Item = &'a str>) -> Option<(&'static str, Vec<u8>)> {
    let reason = "it cannot be read or has no hashes; `dragnet rules check` on the file gives the reason";
    Some(("dragnet-skipped-documents.yar", records(paths, reason)?))
}

/// Like [`skipped_links_file`], but for files beside rules that are named like hash lists, and too large to examine.
pub fn skipped_lists_file<'a>(paths: impl Iterator<Item = &'a str>) -> Option<(&'static str, Vec<u8>)> {
    let reason = "too large to examine; if it is a hash list, the feed's setting for hash lists loads it";
    Some(("dragnet-skipped-lists.yar", records(paths, reason)?))
}

fn records<'a>(paths: impl Iterator<Item = &'a str>, reason: &str) -> Option<Vec<u8>> {
    let record = |path: &str| Problem::for_file(path, Severity::Warning, reason).to_skipped(path).to_comment();
    let text: String = paths.take(MAX_PATHS).map(record).collect();
    (!text.is_empty()).then(|| text.into_bytes())
}
