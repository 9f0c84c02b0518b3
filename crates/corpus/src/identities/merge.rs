//! Combines stored identities with the results of later scans, and with the stored hashes.

use std::{
    collections::{HashMap, HashSet},
    mem,
};

use types::{ContentHashes, Digest, FileOrdinal};

use super::{Contents, Identities, Identity, MemberIdentity};
use crate::Hashes;

impl Identities {
    /// Adds the results of a later scan.
    ///
    /// A file with another SHA-256 is replaced. Otherwise it keeps its first-seen and modification times, even unknown
    /// ones, its version ID, and every hash that either side has. Members are removed only by a complete result.
    /// A newer encoding replaces the stored one. A file that is hashed for the first time inherits the first-seen time
    /// of a predecessor with the same content.
    pub fn merge(&mut self, newer: Self) {
        self.extend_to(newer.files.len());
        let sha256 = |all: &Self, file| all.get(file).map(|identity| identity.hashes.sha256);
        let mut versions = mem::take(&mut self.versions);
        versions.retain(|file, _| newer.get(*file).is_none() || sha256(&newer, *file) == sha256(self, *file));
        // A version that was not read must not join the identity of one that was.
        for (file, id) in newer.versions.iter().filter(|(it, _)| newer.get(**it).is_some() || self.get(**it).is_none())
        {
            versions.entry(*file).or_insert_with(|| id.clone());
        }
        self.versions = versions;
        let mut encodings = mem::take(&mut self.encodings);
        let mut opaque = mem::take(&mut self.opaque);
        let is_unchanged = |file| newer.get(file).is_none() || sha256(&newer, file) == sha256(self, file);
        encodings.retain(|file, _| is_unchanged(*file));
        opaque.retain(|file, _| is_unchanged(*file));
        encodings.extend(newer.encodings);
        self.encodings = encodings;
        opaque.extend(newer.opaque);
        self.opaque = opaque;
        for (stored, newer) in self.files.iter_mut().zip(newer.files) {
            let Some(newer) = newer else { continue };
            *stored = Some(match stored.take() {
                Some(older) if older.hashes.sha256 == newer.hashes.sha256 => Identity {
                    hashes: combine(newer.hashes, &older.hashes),
                    first_seen: older.first_seen,
                    modified_at: older.modified_at,
                    contents: merge_contents(older.contents, newer.contents),
                },
                Some(_) | None => newer,
            });
        }
        self.inherit_first_seen();
    }

    /// Makes every file with a stored SHA-256 have an identity with that hash, and records the known non-archives.
    ///
    /// An identity with another SHA-256 is discarded. That happens when a worker of an earlier release rewrites the
    /// hashes. Files without a stored SHA-256 are left as they are.
    pub fn align_with(&mut self, hashes: &Hashes) {
        self.extend_to(hashes.0.len());
        for (file, row) in (0..).map(FileOrdinal).zip(&mut self.files) {
            let Some(sha256) = hashes.get(file) else { continue };
            row.take_if(|identity| identity.hashes.sha256 != sha256);
            if row.is_none() {
                self.versions.remove(&file);
                self.encodings.remove(&file);
                self.opaque.remove(&file);
            }
            let identity = row.get_or_insert(Identity {
                hashes: ContentHashes::new(sha256),
                first_seen: None,
                modified_at: None,
                contents: Contents::Unknown,
            });
            if hashes.is_non_archive(file) && !matches!(identity.contents, Contents::Archive { .. }) {
                identity.contents = Contents::NOT_ARCHIVE;
            }
        }
    }

    /// Returns whether [`Self::align_with`] would change nothing.
    pub fn is_aligned_with(&self, hashes: &Hashes) -> bool {
        let is_aligned = |file: FileOrdinal| {
            let Some(sha256) = hashes.get(file) else { return true };
            let Some(Identity { hashes: known, contents, .. }) = self.get(file) else { return false };
            let is_classified = matches!(contents, Contents::Archive { .. }) || *contents == Contents::NOT_ARCHIVE;
            known.sha256 == sha256 && (is_classified || !hashes.is_non_archive(file))
        };
        self.files.len() >= hashes.0.len() && (0..).take(hashes.0.len()).map(FileOrdinal).all(is_aligned)
    }

    fn extend_to(&mut self, files: usize) {
        self.files.resize(files.max(self.files.len()), None);
    }
}

fn combine(hashes: ContentHashes, other: &ContentHashes) -> ContentHashes {
    ContentHashes { sha256: hashes.sha256, md5: hashes.md5.or(other.md5), sha1: hashes.sha1.or(other.sha1) }
}

/// Merges two results for the same content.
fn merge_contents(older: Contents, newer: Contents) -> Contents {
    let (mut kept, mut other) = if supersedes(&newer, &older) { (newer, older) } else { (older, newer) };
    if let (Contents::Archive { is_complete, members, .. }, Contents::Archive { members: others, .. }) =
        (&mut kept, &mut other)
    {
        copy_hashes(members, others);
        copy_times(members, others);
        if !*is_complete {
            add_missing(members, mem::take(others));
        }
    }
    kept
}

fn supersedes(newer: &Contents, older: &Contents) -> bool {
    match (newer, older) {
        (Contents::Unknown, _) => false,
        // Only a release with fewer formats fails to recognize an archive.
        (Contents::NotArchive { .. }, Contents::Archive { .. }) => false,
        (Contents::NotArchive { formats }, Contents::NotArchive { formats: known }) => formats > known,
        // A newer release may find more members with the same settings.
        (Contents::Archive { settings, members, .. }, Contents::Archive { .. }) => {
            older.all_members(*settings).is_none_or(|known| known.len() < members.len())
        }
        (_, Contents::Unknown) | (Contents::Archive { .. }, Contents::NotArchive { .. }) => true,
    }
}

/// Gives each of `members` the hashes that `others` has for the same content.
fn copy_hashes(members: &mut [MemberIdentity], others: &[MemberIdentity]) {
    let known = others.iter().map(|other| &other.hashes).filter(|it| it.md5.is_some() || it.sha1.is_some());
    let known: HashMap<&Digest, &ContentHashes> = known.map(|hashes| (&hashes.sha256, hashes)).collect();
    for member in members {
        if let Some(other) = known.get(&member.hashes.sha256) {
            member.hashes = combine(member.hashes, other);
        }
    }
}

/// Gives each of `members` without a time the one that `others` has for the same path and content.
fn copy_times(members: &mut [MemberIdentity], others: &[MemberIdentity]) {
    if members.iter().all(|member| member.modified_at.is_some()) {
        return;
    }
    let known: HashMap<_, _> =
        others.iter().filter_map(|it| Some(((it.path.as_slice(), &it.hashes.sha256), it.modified_at?))).collect();
    for member in members.iter_mut().filter(|member| member.modified_at.is_none()) {
        member.modified_at = known.get(&(member.path.as_slice(), &member.hashes.sha256)).copied();
    }
}

fn add_missing(members: &mut Vec<MemberIdentity>, mut others: Vec<MemberIdentity>) {
    let listed: HashSet<_> = members.iter().map(|member| (member.path.as_slice(), member.hashes.sha256)).collect();
    others.retain(|other| !listed.contains(&(other.path.as_slice(), other.hashes.sha256)));
    members.append(&mut others);
}
