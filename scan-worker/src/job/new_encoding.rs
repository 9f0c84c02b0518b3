//! Notices a `Content-Encoding` that was added, replaced or removed after an object's scan. Such an object counts as
//! changed.

use corpus::{Contents, FileEntry, Hashes, Identities};
use types::{Coding, ContentEncoding, FileOrdinal};

use crate::pool::SegmentFiles;

/// Returns the objects that a scan downloaded with another encoding than their `stored` records reflect.
///
/// A full rescan omits the objects that were not decoded before, because it adds their members to the records.
pub(super) fn affected(
    files: &SegmentFiles,
    stored: Option<&Hashes>,
    known: &Identities,
    is_full_rescan: bool,
) -> Vec<FileOrdinal> {
    let Some(hashes) = stored else { return Vec::new() };
    let is_affected = |file: &FileOrdinal| {
        let entry = &files.manifest.files[file.0 as usize];
        let Some(encoding) = files.object_reads(*file).downloaded_encoding() else { return false };
        has_changed(encoding, entry, *file, hashes, known) && (!is_full_rescan || was_decoded(entry, *file, known))
    };
    files.ordinals().filter(is_affected).collect()
}

/// Adds the encoding of each object that the scan downloaded and unpacked to its `rows`.
///
/// Only a full rescan replaces a `known` encoding. Earlier results rest on it, and an event must still find the change.
pub(super) fn record(files: &SegmentFiles, known: &Identities, is_full_rescan: bool, rows: &mut Identities) {
    for file in files.ordinals().filter(|file| is_full_rescan || !known.encodings.contains_key(file)) {
        if rows.get(file).is_some_and(|row| matches!(row.contents, Contents::Archive { .. }))
            && let Some(encoding) = files.object_reads(file).downloaded_encoding()
        {
            rows.encodings.insert(file, encoding);
        }
    }
}

/// Returns whether an object's records show that it was scanned with another encoding than `encoding`.
pub(crate) fn has_changed(
    encoding: ContentEncoding,
    entry: &FileEntry,
    file: FileOrdinal,
    hashes: &Hashes,
    identities: &Identities,
) -> bool {
    match identities.encodings.get(&file) {
        Some(recorded) => *recorded != encoding,
        None if encoding.is_encoded() => was_ignored(encoding, entry, file, hashes, identities),
        None => was_decoded(entry, file, identities),
    }
}

/// Returns whether an object's records show that it was scanned with an encoding.
fn was_decoded(entry: &FileEntry, file: FileOrdinal, identities: &Identities) -> bool {
    if let Some(recorded) = identities.encodings.get(&file) {
        return recorded.is_encoded();
    }
    let Some(identity) = identities.get(file) else { return false };
    let key = String::from_utf8_lossy(&entry.key);
    let file_name = key.rsplit('/').next();
    let mut names = identity.contents.members().iter().filter_map(|member| member.path.first());
    names.any(|name| name.strip_prefix(ContentEncoding::MEMBER_PREFIX) == file_name)
}

/// Returns whether the members of an object without a recorded encoding show that it was not decoded as `encoding`
/// declares.
fn was_ignored(
    encoding: ContentEncoding,
    entry: &FileEntry,
    file: FileOrdinal,
    hashes: &Hashes,
    identities: &Identities,
) -> bool {
    if entry.size == 0 {
        return false;
    }
    match identities.get(file).map(|identity| &identity.contents) {
        Some(Contents::Archive { is_complete, members, .. }) => {
            let mut names = members.iter().filter_map(|member| member.path.first());
            *is_complete
                && !may_be_unpacked_anyway(encoding, &entry.key)
                && !names.any(|name| name.starts_with(ContentEncoding::MEMBER_PREFIX))
        }
        Some(Contents::NotArchive { .. }) => true,
        Some(Contents::Unknown) | None => hashes.is_non_archive(file),
    }
}

/// Returns whether the object may be decoded as an ordinary compressed file, whose member has no special name.
fn may_be_unpacked_anyway(encoding: ContentEncoding, key: &[u8]) -> bool {
    let codings: Vec<_> = encoding.codings().collect();
    let key = key.to_ascii_lowercase();
    match codings[..] {
        [Coding::Deflate] => true,
        [Coding::Brotli] => key.ends_with(b".br") || key.ends_with(b".brotli"),
        _ => false,
    }
}
