//! The part of an archive's signature that describes its members.
//!
//! The members are divided into *parts*, each with its own bitmap. A part is one member, or a [`Pool`] of small ones.
//! Integers are little endian.
//!
//! ```text
//! summary   unpack settings, password ID, whether passwords were used, members, unpacked bytes, number of parts
//! per part  bits per row, last tier, and either a member's size and facts or a pool
//! ```

mod builder;
mod pool;

pub use builder::MembersBuilder;
pub(crate) use pool::{HEAD_BYTES, Pool};

use crate::{
    bitmap::{Bitmap, MAX_PERCENT, MAX_WIDTH, byte_len},
    facts::{FACTS_BYTES, Facts, take},
    keys::LAST_TIER,
};

/// Maximum size of a part without its bitmap.
const PART_BYTES: usize = 4 + 1 + 1 + 8 + FACTS_BYTES;
/// The compression ratio up to which members get bitmaps of the full size. Content that compresses better has few
/// distinct grams, and a decompression bomb must not inflate the index.
const MAX_RATIO: u64 = 4;
/// Size that the parts of any archive may take, however small it is.
const MIN_BUDGET_BYTES: usize = 4 << 10;
/// Maximum total size of the parts of one archive.
pub const MAX_MEMBERS_BYTES: usize = 32 << 20;

const FILE_TAG: u8 = 0;
const POOL_TAG: u8 = 1;

/// The settings that determine which members a scan finds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Unpacking {
    /// A fingerprint of the limits and the archive formats.
    pub settings: u64,
    /// The ID of the password list.
    pub passwords: u32,
}

/// The bitmaps and facts of all members of an archive, at all depths.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Members {
    pub(crate) summary: Summary,
    pub(crate) parts: Vec<Part>,
}

/// The result of unpacking an archive, and the settings for which it holds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Summary {
    pub(crate) unpacking: Unpacking,
    uses_passwords: bool,
    pub(crate) members: u64,
    pub(crate) expanded_bytes: u64,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Part {
    pub(crate) content: Content,
    pub(crate) bitmap: Bitmap,
}

/// The facts about the content of a bitmap.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Content {
    /// A stored file or one member.
    File {
        facts: Facts,
        size: u64,
    },
    Pool(Pool),
}

/// The description of a bitmap that precedes its bits.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Layout {
    pub(crate) width: usize,
    pub(crate) last_tier: u8,
    pub(crate) content: Content,
}

/// Returns the maximum total size of the parts of an archive of `size` bytes.
fn budget(size: u64, percent: u8) -> usize {
    let bytes = size.saturating_mul(MAX_RATIO * u64::from(percent.min(MAX_PERCENT))) / 100;
    usize::try_from(bytes).unwrap_or(usize::MAX).saturating_add(MIN_BUDGET_BYTES).min(MAX_MEMBERS_BYTES)
}

impl Summary {
    /// Returns whether unpacking the archive with these settings would give the same result.
    pub(crate) fn holds_for(&self, Unpacking { settings, passwords }: Unpacking) -> bool {
        self.unpacking.settings == settings && (!self.uses_passwords || self.unpacking.passwords == passwords)
    }
}

impl Content {
    /// Returns the size of the file, or of the largest member in the pool.
    pub(crate) fn size(&self) -> u64 {
        match self {
            Self::File { size, .. } => *size,
            Self::Pool(pool) => pool.max_size.into(),
        }
    }
}

impl Members {
    /// Appends everything except the bits to `out`.
    pub(crate) fn encode_layout(&self, out: &mut Vec<u8>) {
        let Summary { unpacking, uses_passwords, members, expanded_bytes } = self.summary;
        out.extend(unpacking.settings.to_le_bytes());
        out.extend(unpacking.passwords.to_le_bytes());
        out.push(uses_passwords.into());
        out.extend(members.to_le_bytes());
        out.extend(expanded_bytes.to_le_bytes());
        out.extend(u32::try_from(self.parts.len()).expect("the budget limits the parts").to_le_bytes());
        for Part { content, bitmap } in &self.parts {
            out.extend(u32::try_from(bitmap.width()).expect("widths are limited").to_le_bytes());
            out.push(bitmap.last_tier);
            match content {
                Content::File { facts, size } => {
                    out.push(FILE_TAG);
                    out.extend(size.to_le_bytes());
                    facts.encode(out);
                }
                Content::Pool(pool) => {
                    out.push(POOL_TAG);
                    pool.encode(out);
                }
            }
        }
    }

    /// Decodes the output of [`Self::encode_layout`] for an archive of `size` bytes, and advances `input` past it.
    /// Returns `None` if the encoding is invalid or the parts exceed their budget.
    pub(crate) fn decode_layout(input: &mut &[u8], size: u64, percent: u8) -> Option<(Summary, Vec<Layout>)> {
        let (settings, passwords) = (u64::from_le_bytes(take(input)?), u32::from_le_bytes(take(input)?));
        let summary = Summary {
            unpacking: Unpacking { settings, passwords },
            uses_passwords: u8::from_le_bytes(take(input)?) != 0,
            members: u64::from_le_bytes(take(input)?),
            expanded_bytes: u64::from_le_bytes(take(input)?),
        };
        let (mut layouts, mut left) = (Vec::new(), budget(size, percent));
        for _ in 0..u32::from_le_bytes(take(input)?) {
            let layout = Layout::decode(input)?;
            left = left.checked_sub(PART_BYTES + byte_len(layout.width))?;
            layouts.push(layout);
        }
        Some((summary, layouts))
    }

    /// Decodes a layout that is followed by exactly the bits of its parts.
    pub(crate) fn decode(mut bytes: &[u8], size: u64, percent: u8) -> Option<Self> {
        let (summary, layouts) = Self::decode_layout(&mut bytes, size, percent)?;
        let mut parts = Vec::with_capacity(layouts.len());
        for Layout { width, last_tier, content } in layouts {
            let bits;
            (bits, bytes) = bytes.split_at_checked(byte_len(width))?;
            parts.push(Part { content, bitmap: Bitmap { last_tier, bytes: bits.to_vec() } });
        }
        bytes.is_empty().then_some(Self { summary, parts })
    }
}

impl Layout {
    fn decode(input: &mut &[u8]) -> Option<Self> {
        let (width, [last_tier, tag]) = (u32::from_le_bytes(take(input)?) as usize, take(input)?);
        let content = match tag {
            FILE_TAG => Content::File { size: u64::from_le_bytes(take(input)?), facts: Facts::decode(input)? },
            POOL_TAG => Content::Pool(Pool::decode(input)?),
            _ => return None,
        };
        ((1..=MAX_WIDTH).contains(&width) && last_tier <= LAST_TIER).then_some(Self { width, last_tier, content })
    }
}
