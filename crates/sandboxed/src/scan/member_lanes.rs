//! Hashes the small archive members of a batch together, in the vector lanes of the CPU.
//!
//! A compressed file has only one member, so members wait as copies until the end of their batch. Until then, their
//! entries in the results have placeholders for hashes.

use std::ops::Range;

use corpus::MemberIdentity;
use hashing::Lanes;
use scanner::wire::{FileResult, ScanOutcome};
use types::{ContentHashes, Digest};

/// Limits for the waiting members. Hashing that much takes under 50 ms, which no timeout needs to cover.
const MAX_BYTES: usize = 4 << 20;
const MAX_MEMBERS: usize = 1024;
/// Size of the largest member that waits. A larger one would be alone in its lane for most of the time.
const MAX_MEMBER_BYTES: usize = MAX_BYTES / 4;

/// The members that wait for their hashes.
pub(super) struct MemberLanes {
    lanes: Lanes,
    contents: Vec<u8>,
    waiting: Vec<(Place, Range<usize>)>,
    /// The hashes that belong to earlier files of the batch.
    hashed: Vec<(Place, ContentHashes)>,
    /// The sequence number of the file that is being scanned.
    sequence: u64,
}

/// The entry of a member in the results.
#[derive(Clone, Copy)]
struct Place {
    sequence: u64,
    position: usize,
}

impl MemberLanes {
    pub(super) const PLACEHOLDER: ContentHashes = ContentHashes::new(Digest::from_bytes([0; 32]));

    pub(super) fn new(lanes: Lanes) -> Self {
        Self { lanes, contents: Vec::new(), waiting: Vec::new(), hashed: Vec::new(), sequence: 0 }
    }

    pub(super) fn accepts(content: &[u8]) -> bool {
        content.len() <= MAX_MEMBER_BYTES
    }

    pub(super) fn start_file(&mut self, sequence: u64) {
        self.sequence = sequence;
    }

    /// Adds the `content` of the last of the current file's `members`. That member must stay at its position.
    pub(super) fn add(&mut self, content: &[u8], members: &mut [MemberIdentity]) {
        if self.contents.len() + content.len() > MAX_BYTES || self.waiting.len() == MAX_MEMBERS {
            self.fill_members(members);
        }
        let start = self.contents.len();
        self.contents.extend_from_slice(content);
        let place = Place { sequence: self.sequence, position: members.len() - 1 };
        self.waiting.push((place, start..self.contents.len()));
    }

    /// Hashes all waiting members, and replaces the placeholders among the current file's `members`.
    pub(super) fn fill_members(&mut self, members: &mut [MemberIdentity]) {
        self.hash_waiting();
        for (place, hashes) in self.hashed.extract_if(.., |(place, _)| place.sequence == self.sequence) {
            members[place.position].hashes = hashes;
        }
    }

    /// Replaces all remaining placeholders. `results` has the files since the last call, in order.
    pub(super) fn fill_results(&mut self, results: &mut [FileResult]) {
        self.hash_waiting();
        for (place, hashes) in self.hashed.drain(..) {
            let result = results.binary_search_by_key(&place.sequence, |result| result.sequence);
            let outcome = &mut results[result.expect("each scanned file has a result")].outcome;
            if let ScanOutcome::Scanned { unpacked: Some(unpacked), .. } = outcome
                && let Some(member) = unpacked.members.get_mut(place.position)
            {
                member.hashes = hashes;
            }
        }
    }

    fn hash_waiting(&mut self) {
        let messages: Vec<_> = self.waiting.iter().map(|(_, range)| &self.contents[range.clone()]).collect();
        let hashes = self.lanes.hash_each(&messages);
        for ((place, _), all) in self.waiting.drain(..).zip(hashes) {
            self.hashed.push((place, scanner::one_pass::content_hashes(all)));
        }
        self.contents.clear();
    }
}
