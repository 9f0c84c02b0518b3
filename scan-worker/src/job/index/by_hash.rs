//! Finds the files that a hunt for hashes or for `known_bad` need not read. Does no I/O.

use std::{
    collections::{BTreeSet, HashSet},
    iter,
};

use corpus::{Identities, Identity};
use rules::Units;
use types::{ContentHashes, FileHash, FileOrdinal, HashKind};

/// The ways in which a file can match some units: it has one of `hashes`, or it is known bad.
#[derive(Default)]
struct Required {
    hashes: Vec<FileHash>,
    known_bad: bool,
}

impl Required {
    /// Returns `None` if a public unit can match in another way, or if no unit can match at all.
    fn by(units: &Units) -> Option<Self> {
        let mut required = Self::default();
        for unit in units.iter().filter(|unit| !unit.is_private) {
            if unit.precondition.required_hashes(&mut required.hashes) {
                continue;
            }
            if !unit.requires_known_bad {
                return None;
            }
            required.known_bad = true;
        }
        (required.known_bad || !required.hashes.is_empty()).then_some(required)
    }
}

/// Returns whether stored hashes can rule out all of `units` for a file.
pub(in crate::job) fn hunts_hashes(units: &Units) -> bool {
    Required::by(units).is_some()
}

/// Returns whether ruling out `units` takes a lookup of the stored hashes in the corpus's datasets.
pub(in crate::job) fn skips_unlisted(units: &Units) -> bool {
    Required::by(units).is_some_and(|required| required.known_bad)
}

/// Returns the `files` whose stored hashes, and those of their members, rule out all of `units`.
///
/// Returns none unless every public unit requires `known_bad` or one of a set of hashes. `unlisted` has the files that
/// are in no bad set, and have no member that is. `settings` are the scan's [`corpus::unpack_settings`], or `None` if it
/// opens no archives. Runs in O(units + files + members).
pub(super) fn excluded(
    units: &Units,
    files: &[FileOrdinal],
    identities: &Identities,
    unlisted: &BTreeSet<FileOrdinal>,
    settings: Option<u64>,
) -> BTreeSet<FileOrdinal> {
    let Some(Required { hashes: required, known_bad }) = Required::by(units) else { return BTreeSet::new() };
    let is_used = |kind: &HashKind| required.iter().any(|hash| hash.kind() == *kind);
    let kinds: Vec<_> = HashKind::ALL.into_iter().filter(is_used).collect();
    let files = files.iter().filter(|file| !known_bad || unlisted.contains(file));
    let known: Vec<_> =
        files.filter_map(|file| Some((*file, scanned_hashes(identities.get(*file)?, settings)?))).collect();

    // A list is usually much longer than a segment, so index the segment.
    let mut unwanted: HashSet<FileHash> =
        known.iter().flat_map(|(_, contents)| contents).flat_map(|hashes| hashes.known()).collect();
    for hash in &required {
        unwanted.remove(hash);
    }
    let is_ruled_out = |hashes: &ContentHashes| {
        kinds.iter().all(|kind| hashes.get(*kind).is_some_and(|hash| unwanted.contains(&hash)))
    };
    known.iter().filter(|(_, contents)| contents.iter().all(is_ruled_out)).map(|(file, _)| *file).collect()
}

/// Returns the hashes of everything that a scan of the file would pass to the engine, or `None` if some are unknown.
fn scanned_hashes(identity: &Identity, settings: Option<u64>) -> Option<Vec<ContentHashes>> {
    let members = match settings {
        Some(settings) => identity.contents.all_members(settings)?,
        None => &[],
    };
    Some(iter::once(identity.hashes).chain(members.iter().map(|member| member.hashes)).collect())
}

#[cfg(test)]
mod tests {
    use corpus::{Contents, MemberIdentity};
    use types::{Digest, RulesetSource};

    use super::*;

    const SETTINGS: u64 = 7;

    fn hashes(byte: u8, has_md5: bool) -> ContentHashes {
        ContentHashes { md5: has_md5.then_some([byte; 16]), ..ContentHashes::new(Digest::from_bytes([byte; 32])) }
    }

    fn archive(settings: u64, is_complete: bool, hashes: ContentHashes) -> Contents {
        let members = vec![MemberIdentity { path: vec!["member".to_owned()], size: 1, hashes, modified_at: None }];
        Contents::Archive { settings, is_complete, expanded_bytes: 1, members }
    }

    /// Returns the files that must be read for rules with these conditions. A bad set lists file 1 and a member of 4.
    fn read(conditions: &[&str], settings: Option<u64>) -> Vec<u32> {
        let files = [
            (hashes(0x11, true), Contents::NOT_ARCHIVE),
            (hashes(1, true), Contents::NOT_ARCHIVE),
            (hashes(2, false), Contents::NOT_ARCHIVE),
            (hashes(3, true), Contents::Unknown),
            (hashes(4, true), archive(SETTINGS, true, hashes(1, true))),
            (hashes(5, true), archive(SETTINGS, true, hashes(0x11, true))),
            (hashes(6, true), archive(SETTINGS, true, hashes(2, false))),
            (hashes(7, true), archive(SETTINGS, false, hashes(1, true))),
            (hashes(8, true), archive(SETTINGS + 1, true, hashes(1, true))),
        ];
        let files = files
            .map(|(hashes, contents)| Some(Identity { hashes, first_seen: None, modified_at: None, contents }))
            .to_vec();
        let rule = |(number, condition): (usize, &&str)| format!("rule r{number} {{ condition: {condition} }}\n");
        let text = iter::once("import \"hash\"\n".to_owned()).chain(conditions.iter().enumerate().map(rule)).collect();
        let units = rules::program(&rules::split(vec![RulesetSource { namespace: "n".to_owned(), text }]), None).units;
        let ordinals: Vec<_> = (0..9).map(FileOrdinal).collect();
        let unlisted = [0, 2, 3, 5, 6, 7, 8].map(FileOrdinal).into();
        let excluded = excluded(&units, &ordinals, &Identities::new(files), &unlisted, settings);
        (0..9).filter(|file| !excluded.contains(&FileOrdinal(*file))).collect()
    }

    #[test]
    fn rules_that_require_known_bad_read_listed_files_and_incomplete_archives() {
        let sha256 = format!("hash.sha256(0, filesize) == \"{}\"", "1".repeat(64));
        assert_eq!(read(&["known_bad", "known_bad and filesize > 1"], None), [1, 4]);
        assert_eq!(read(&["known_bad"], Some(SETTINGS)), [1, 3, 4, 7, 8]);
        assert_eq!(read(&["known_bad", &sha256], None), [0, 1, 4]);
        assert_eq!(read(&["known_bad", "known_good"], None).len(), 9);
        assert_eq!(read(&["not known_bad"], None).len(), 9);
    }

    #[test]
    fn file_is_read_if_it_is_listed_or_something_about_it_is_unknown() {
        let sha256 = format!("hash.sha256(0, filesize) == \"{}\"", "1".repeat(64));
        let md5 = format!("hash.md5(0, filesize) == \"{}\"", "1".repeat(32));
        assert_eq!(read(&[&sha256], None), [0]);
        assert_eq!(read(&[&md5], None), [0, 2]);
        assert_eq!(read(&[&sha256], Some(SETTINGS)), [0, 3, 5, 7, 8]);
        assert_eq!(read(&[&sha256, &md5], Some(SETTINGS)), [0, 2, 3, 5, 6, 7, 8]);
        assert_eq!(read(&[&sha256, "filesize > 1"], None).len(), 9);
        assert_eq!(read(&[&format!("not ({sha256})")], None).len(), 9);
    }
}
