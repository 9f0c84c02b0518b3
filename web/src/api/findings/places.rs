//! Finds the places where content with a given hash is stored, from the findings in it and in its archive members.

use std::collections::HashMap;

use authoring::file::FileLocation;
use corpus::display_key;
use findings::FindingId;
use findings_index::{Entry, Filter};
use types::Digest;

use super::view::{View, query};
use crate::{ApiError, Scope};

/// Maximum number of places that are returned.
const MAX_PLACES: usize = 1000;
/// Number of findings that one pass over the index selects.
const PASS_FINDINGS: usize = 100_000;

/// A stored file or archive member with the requested content.
pub(crate) struct Place {
    pub(crate) location: FileLocation,
    /// Size of the content in bytes.
    pub(crate) size: u64,
    /// The ID of a finding in the stored file.
    pub(crate) finding: FindingId,
}

/// Returns the places with the newest findings, and the number of all places. Includes gone files.
pub(crate) async fn places_of(scope: &Scope, sha256: Digest) -> Result<(Vec<Place>, u64), ApiError> {
    query(scope, move |view| collect(view, sha256)).await
}

fn collect(view: &View, sha256: Digest) -> findings_index::Result<(Vec<Place>, u64)> {
    let filter = Filter { sha256: Some(sha256.into()), gone: true, ..Filter::default() };
    // `positions` has every place, with its position in the order in which they were found.
    let (mut places, mut positions, mut cursor) = (Vec::<Place>::new(), HashMap::new(), None);
    loop {
        let page = view.snapshot.page(&filter, &view.triage, cursor, PASS_FINDINGS)?;
        for hit in &page.items {
            let entry = view.snapshot.entry(hit)?;
            let place = place(&entry, view.triage.host(&entry), sha256);
            let FileLocation { corpus, path, file_sha256, member, gone, .. } = &place.location;
            let key = Digest::of_parts([corpus, path, file_sha256].into_iter().chain(member).map(String::as_bytes));
            let next = positions.len();
            let position = *positions.entry(key).or_insert(next);
            match places.get_mut(position) {
                Some(known) if known.location.gone && !gone => *known = place,
                None if position < MAX_PLACES => places.push(place),
                Some(_) | None => {}
            }
        }
        cursor = page.next;
        if cursor.is_none() {
            return Ok((places, positions.len() as u64));
        }
    }
}

/// Returns the part of a finding's path that has the hash: its stored file, an archive inside that, or its member.
fn place(entry: &Entry, host: Option<String>, sha256: Digest) -> Place {
    let (names, size) = match entry.member.as_ref().filter(|_| entry.sha256 != sha256) {
        None => (&[][..], entry.size),
        Some(member) => match member.inner_archives.iter().find(|archive| archive.sha256 == sha256) {
            Some(archive) => (member.path.get(..archive.depth).unwrap_or(&member.path), archive.size),
            None => (&member.path[..], member.size),
        },
    };
    let location = FileLocation {
        corpus: entry.corpus().to_owned(),
        host,
        path: display_key(&entry.path),
        file_sha256: entry.sha256.to_string(),
        member: names.iter().map(|name| display_key(name.as_bytes())).collect(),
        gone: entry.presence.is_gone(),
        ..FileLocation::default()
    };
    Place { location, size, finding: entry.id }
}
