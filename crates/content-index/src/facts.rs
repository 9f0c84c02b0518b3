//! Per-file metadata that the content index stores in addition to 4-grams. It covers the file's identity, first bytes
//! and PE headers.

use prefilter::pe::{self, Imphash};
use types::Digest;

pub(crate) const FACTS_BYTES: usize = 49;
const HEAD_BYTES: usize = 16;
/// The offset of the DOS header field `e_lfanew`, which points to the PE signature.
pub(crate) const POINTER_OFFSET: u64 = 0x3c;

const IS_ARCHIVE: u8 = 1;
const HAS_OVERLAY_FIELDS: u8 = 2;
const HAS_CERTIFICATE_FIELD: u8 = 4;
const HAS_IMPHASH: u8 = 8;
const IMPHASH_IS_KNOWN: u8 = 16;

/// The data that an index stores about one file in addition to its 4-grams. Bytes past the end of the file are stored
/// as zeros.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Facts {
    flags: u8,
    /// The start of the content's SHA-256.
    sha256: [u8; 8],
    pub(crate) head: [u8; HEAD_BYTES],
    /// The bytes at [`POINTER_OFFSET`].
    pub(crate) pointer: [u8; 4],
    /// The bytes that `pointer` points to.
    pub(crate) pointee: [u8; 4],
    imphash: [u8; 4],
    certificates: u32,
    /// The offset of the PE overlay, or 0 if there is no overlay. An overlay extends to the end of the file.
    overlay_offset: u64,
}

impl Facts {
    pub(crate) fn of(content: &[u8], sha256: &Digest, is_archive: bool) -> Self {
        let (overlay, imphash) = (pe::overlay(content), pe::imphash(content));
        let certificates = pe::certificates(content).map(|offset| u32::try_from(offset).expect("a 4-byte field"));
        let known_imphash = if let Imphash::Known(hash) = imphash { Some(bytes_at(&hash, 0)) } else { None };
        let flags = [
            (IS_ARCHIVE, is_archive),
            (HAS_OVERLAY_FIELDS, overlay.is_some()),
            (HAS_CERTIFICATE_FIELD, certificates.is_some()),
            (HAS_IMPHASH, imphash != Imphash::Undefined),
            (IMPHASH_IS_KNOWN, known_imphash.is_some()),
        ];
        let pointer = bytes_at(content, POINTER_OFFSET);
        Self {
            flags: flags.iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| flag).sum(),
            sha256: bytes_at(sha256.as_bytes(), 0),
            head: bytes_at(content, 0),
            pointer,
            pointee: bytes_at(content, u32::from_le_bytes(pointer).into()),
            imphash: known_imphash.unwrap_or_default(),
            certificates: certificates.unwrap_or_default(),
            overlay_offset: overlay.map_or(0, |(offset, _)| offset as u64),
        }
    }

    pub(crate) fn is_archive(&self) -> bool {
        self.has(IS_ARCHIVE)
    }

    /// Marks the file as a possible archive.
    pub(crate) fn assume_archive(&mut self) {
        self.flags |= IS_ARCHIVE;
    }

    pub(crate) fn has_content(&self, sha256: &Digest) -> bool {
        sha256.as_bytes().starts_with(&self.sha256)
    }

    pub(crate) fn may_have_imphash(&self, imphash: &[u8; 16]) -> bool {
        self.has(HAS_IMPHASH) && (!self.has(IMPHASH_IS_KNOWN) || imphash.starts_with(&self.imphash))
    }

    /// Returns the offset of the certificate table, or `None` if it is undefined.
    pub(crate) fn certificates(&self) -> Option<u32> {
        self.has(HAS_CERTIFICATE_FIELD).then_some(self.certificates)
    }

    /// Returns the offset and size of the PE overlay (data appended to the executable), or `None` if they are
    /// undefined. `size` is the size of the file.
    pub(crate) fn overlay(&self, size: u64) -> Option<(u64, u64)> {
        let offset = self.overlay_offset;
        self.has(HAS_OVERLAY_FIELDS).then_some((offset, if offset == 0 { 0 } else { size.saturating_sub(offset) }))
    }

    fn has(&self, flag: u8) -> bool {
        self.flags & flag != 0
    }

    /// Appends the encoded facts to `out`. The encoding is [`FACTS_BYTES`] bytes long.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        let Self { flags, sha256, head, pointer, pointee, imphash, certificates, overlay_offset } = self;
        out.push(*flags);
        let (certificates, overlay_offset) = (certificates.to_le_bytes(), overlay_offset.to_le_bytes());
        for field in [&sha256[..], head, pointer, pointee, imphash, &certificates, &overlay_offset] {
            out.extend_from_slice(field);
        }
    }

    /// Decodes facts from the start of `input`, and advances `input` past them. Returns `None` if `input` is too short.
    pub(crate) fn decode(input: &mut &[u8]) -> Option<Self> {
        Some(Self {
            flags: u8::from_le_bytes(take(input)?),
            sha256: take(input)?,
            head: take(input)?,
            pointer: take(input)?,
            pointee: take(input)?,
            imphash: take(input)?,
            certificates: u32::from_le_bytes(take(input)?),
            overlay_offset: u64::from_le_bytes(take(input)?),
        })
    }
}

/// Removes the first `N` bytes from `input` and returns them.
pub(crate) fn take<const N: usize>(input: &mut &[u8]) -> Option<[u8; N]> {
    let (first, rest) = input.split_first_chunk()?;
    *input = rest;
    Some(*first)
}

/// Returns the `N` bytes at `offset`, padded with zeros.
pub(crate) fn bytes_at<const N: usize>(bytes: &[u8], offset: u64) -> [u8; N] {
    let rest = usize::try_from(offset).ok().and_then(|offset| bytes.get(offset..)).unwrap_or_default();
    std::array::from_fn(|at| rest.get(at).copied().unwrap_or(0))
}
