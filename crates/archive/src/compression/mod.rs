//! Compressed files: gzip, bzip2, xz, zstd, LZMA, zlib, LZ4 and Brotli.
//!
//! A compressed tar file is streamed as one archive. Any other compressed file has a single member.

mod decoder;
pub(crate) mod engines;
mod lz4;
mod probe;

use std::io::{BufReader, Read as _};

use sniff::{
    compression::{Signature, skippable_frame_bytes},
    name::BROTLI_EXTENSIONS,
};
use zlib_rs::Inflate;

pub(crate) use self::{
    decoder::{Decoder, MultiDecoder},
    engines::MAX_WINDOW_BYTES,
};
use self::{engines::Engine, lz4::Lz4};
use crate::{
    error::{Error, Fault, Result},
    source::{clamp, le32, le64},
    tar, time,
    walker::Walker,
};

/// Buffer size for a compressed tar file. It is large enough to decompress efficiently and to scan most members without
/// copying them.
const TAR_BUFFER_BYTES: usize = 256 << 10;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Codec {
    Gzip,
    Bzip2,
    Xz,
    Zstd,
    Lzma,
    Zlib,
    Deflate,
    Lz4,
    Brotli,
}

impl Codec {
    /// Identifies any codec but Brotli and Deflate, which have no header.
    pub(crate) fn detect(mut head: &[u8]) -> Option<Self> {
        if skippable_frame_bytes(head).is_none() {
            return Self::from_header(head);
        }
        // Both zstd and LZ4 have skippable frames, so the first other frame decides.
        while let Some(length) = skippable_frame_bytes(head) {
            head = clamp(head, length, u64::MAX);
        }
        Self::from_header(head).filter(|codec| codec.has_skippable_frames())
    }

    /// Returns the codec of a Deflate stream that may have a zlib header.
    pub(crate) fn of_deflate(bytes: &[u8]) -> Self {
        if probe::has_zlib_header(bytes) { Self::Zlib } else { Self::Deflate }
    }

    /// Returns a reader of the concatenated streams in `bytes`.
    pub(crate) fn decoder<'a>(self, bytes: &'a [u8], is_expired: &'a dyn Fn() -> bool) -> MultiDecoder<'a> {
        MultiDecoder::new(self, bytes, is_expired)
    }

    fn from_header(bytes: &[u8]) -> Option<Self> {
        match Signature::detect(bytes) {
            Some(Signature::Gzip) => Some(Self::Gzip),
            Some(Signature::Bzip2) => Some(Self::Bzip2),
            Some(Signature::Xz) => Some(Self::Xz),
            Some(Signature::Zstd) => Some(Self::Zstd),
            _ if matches!(le32(bytes, 0), Some(lz4::MAGIC | lz4::LEGACY_MAGIC)) => Some(Self::Lz4),
            _ if probe::is_zlib(bytes) => Some(Self::Zlib),
            _ if probe::is_lzma(bytes) => Some(Self::Lzma),
            _ => None,
        }
    }

    fn has_skippable_frames(self) -> bool {
        matches!(self, Self::Zstd | Self::Lz4)
    }

    fn starts_stream(self, bytes: &[u8]) -> bool {
        Self::from_header(bytes) == Some(self)
            || (self.has_skippable_frames() && skippable_frame_bytes(bytes).is_some())
    }

    /// Returns an engine for the stream at the start of `bytes`, and the input for that engine.
    fn start(self, bytes: &[u8]) -> (Result<Box<dyn Engine>, Fault>, &[u8]) {
        let engine: Result<Box<dyn Engine>, Fault> = match self {
            Self::Gzip => Ok(engines::gzip()),
            Self::Bzip2 => Ok(engines::bzip2()),
            Self::Xz => Ok(engines::xz()),
            Self::Zstd => engines::zstd(),
            Self::Lzma => return (lzma(bytes), bytes.get(probe::LZMA_HEADER_BYTES..).unwrap_or_default()),
            Self::Zlib => Ok(Box::new(Inflate::new(true, 15))),
            Self::Deflate => Ok(Box::new(engines::deflate())),
            Self::Lz4 => Ok(Box::<Lz4>::default()),
            Self::Brotli => engines::brotli(bytes),
        };
        (engine, bytes)
    }

    /// Returns a file's name without the suffix of this codec, if it has one.
    fn strip_suffix(self, name: &str) -> Option<&str> {
        let suffixes: &[&str] = match self {
            Self::Gzip | Self::Bzip2 | Self::Xz | Self::Zstd => &["gz", "gzip", "bz2", "bzip2", "xz", "zst", "zstd"],
            Self::Lzma => &["lzma"],
            Self::Zlib | Self::Deflate => &["zlib", "zz", "z"],
            Self::Lz4 => &["lz4"],
            Self::Brotli => &BROTLI_EXTENSIONS,
        };
        let (stem, suffix) = name.rsplit_once('.')?;
        (!stem.is_empty() && suffixes.iter().any(|known| suffix.eq_ignore_ascii_case(known))).then_some(stem)
    }
}

/// Creates an engine from the header of an LZMA file.
fn lzma(header: &[u8]) -> Result<Box<dyn Engine>, Fault> {
    let (dictionary_bytes, size) = le32(header, 1).zip(le64(header, 5)).ok_or_else(Fault::truncated)?;
    engines::lzma(header[0], dictionary_bytes, (size != u64::MAX).then_some(size))
}

pub(crate) fn detect(bytes: &[u8]) -> bool {
    Codec::detect(bytes).is_some()
}

/// Returns whether a file that is named like a Brotli file decodes as one. Breton translations have the same suffix.
pub(crate) fn detect_brotli(bytes: &[u8]) -> bool {
    probe::decodes(Codec::Brotli, bytes)
}

pub(crate) fn unpack_brotli(bytes: &[u8], walker: &mut Walker<'_>) -> Result {
    unpack_as(Codec::Brotli, bytes, walker)
}

pub(crate) fn unpack(bytes: &[u8], walker: &mut Walker<'_>) -> Result {
    unpack_as(Codec::detect(bytes).ok_or_else(Fault::truncated)?, bytes, walker)
}

fn unpack_as(codec: Codec, bytes: &[u8], walker: &mut Walker<'_>) -> Result {
    let mut decoder = codec.decoder(bytes, walker.deadline());
    decoder.position = walker.position().cloned();
    let mut head = Vec::with_capacity(tar::BLOCK_BYTES);
    // An error can be ignored here, because the decoder returns it again on the next read.
    _ = decoder.by_ref().take(tar::BLOCK_BYTES as u64).read_to_end(&mut head);
    if tar::detect(&head) {
        match tar::unpack(head.chain(BufReader::with_capacity(TAR_BUFFER_BYTES, &mut decoder)), walker) {
            Err(Error::Fault(fault)) => walker.problem(fault),
            result => result?,
        }
    } else {
        let name = codec.strip_suffix(walker.archive_name()).unwrap_or(walker.archive_name()).to_owned();
        let modified_at = le32(bytes, 4).filter(|_| codec == Codec::Gzip).map(u64::from).and_then(time::unix);
        walker.dated(modified_at, |walker| walker.stream(&name, &mut head.chain(&mut decoder)))?;
    }
    walker.trailing(decoder.trailing())
}
