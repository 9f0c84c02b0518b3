//! Builds a file's signature, which is its entry in the content index. A signature consists of a bitmap of the file's
//! 4-grams and a few facts, such as the file's first bytes. That of an archive also describes the members.

use types::Digest;

use crate::{
    Members, Unpacking,
    bitmap::{Bitmap, BitmapBuilder, byte_len, width},
    facts::{Facts, take},
    keys::LAST_TIER,
};

/// The part of an index that describes one file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Signature {
    pub(crate) facts: Facts,
    pub(crate) bitmap: Bitmap,
    /// `None` unless the file is an archive that was unpacked completely.
    pub(crate) members: Option<Box<Members>>,
}

impl Signature {
    /// Adds the members of an archive to its signature.
    #[must_use]
    pub fn with_members(self, members: Option<Members>) -> Self {
        Self { members: members.map(Box::new), ..self }
    }

    /// Records the settings with which the members were unpacked. Drops the members if `unpacking` is `None`.
    #[must_use]
    pub fn unpacked_with(self, unpacking: Option<Unpacking>) -> Self {
        let members = self.members.zip(unpacking).map(|(mut members, unpacking)| {
            members.summary.unpacking = unpacking;
            members
        });
        Self { members, ..self }
    }

    /// Marks the file as a possible archive.
    pub fn assume_archive(&mut self) {
        self.facts.assume_archive();
    }

    /// Returns whether the file is an archive whose members the signature does not describe.
    pub fn lacks_members(&self) -> bool {
        self.facts.is_archive() && self.members.is_none()
    }

    /// Encodes the signature so that a scanner can send it to its worker.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![self.bitmap.last_tier];
        self.facts.encode(&mut bytes);
        bytes.extend_from_slice(&self.bitmap.bytes);
        if let Some(members) = &self.members {
            members.encode_layout(&mut bytes);
            members.parts.iter().for_each(|part| bytes.extend_from_slice(&part.bitmap.bytes));
        }
        bytes
    }

    /// Decodes the signature of a file of `size` bytes. Returns `None` if the encoding is invalid, or if the bitmaps'
    /// lengths do not fit `size` and `percent`.
    pub fn decode(mut bytes: &[u8], size: u64, percent: u8) -> Option<Self> {
        let ([last_tier], facts) = (take(&mut bytes)?, Facts::decode(&mut bytes)?);
        let (bitmap, rest) = bytes.split_at_checked(byte_len(width(size, percent)))?;
        let members = if rest.is_empty() { None } else { Some(Box::new(Members::decode(rest, size, percent)?)) };
        (last_tier <= LAST_TIER).then(|| Self { facts, bitmap: Bitmap { last_tier, bytes: bitmap.to_vec() }, members })
    }
}

/// Builds signatures, and reuses its scratch space between files.
#[derive(Debug, Default)]
pub struct Builder(BitmapBuilder);

impl Builder {
    /// Returns the signature of `content`. The bitmap's size is `percent` percent of the content's size.
    ///
    /// Polls `is_expired` about once per MB, and returns `None` if the deadline has passed.
    pub fn build(
        &mut self,
        content: &[u8],
        sha256: &Digest,
        is_archive: bool,
        percent: u8,
        is_expired: &dyn Fn() -> bool,
    ) -> Option<Signature> {
        let bitmap = self.0.build(content, width(content.len() as u64, percent), is_expired)?;
        Some(Signature { facts: Facts::of(content, sha256, is_archive), bitmap, members: None })
    }
}
