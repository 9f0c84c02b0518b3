//! Passes the blocks of a cabinet's folder to a decompressor.

use std::io::{self, Read};

use lzxd::WindowSize;
use zlib_rs::{Inflate, InflateFlush};

use super::lzx::Lzx;
use crate::{
    error::Fault,
    source::{clamp, le16, le32},
};

const BLOCK_HEADER_BYTES: usize = 8;
const MAX_BLOCK_BYTES: usize = 32 << 10;
const MSZIP_SIGNATURE: &[u8] = b"CK";
const MSZIP_WINDOW_BITS: u8 = 15;

#[derive(Clone, Copy)]
pub(super) struct Folder<'a> {
    /// The rest of the cabinet, starting at the folder's next block.
    bytes: &'a [u8],
    blocks: u16,
    method: u16,
    /// The number of bytes between the header and the data of each block.
    reserved: usize,
}

/// The decompressed content of a folder. Reading beyond its end is an error.
pub(super) struct FolderReader<'a> {
    rest: Folder<'a>,
    decoder: Decoder,
    block: Vec<u8>,
    consumed: usize,
    position: u64,
    has_checksum_failure: bool,
}

enum Decoder {
    Stored,
    MsZip { inflate: Inflate, history: Vec<u8> },
    Lzx(Box<Lzx>),
}

impl<'a> Folder<'a> {
    pub(super) fn parse(cabinet: &'a [u8], at: usize, reserved: usize) -> Option<Self> {
        let bytes = clamp(cabinet, le32(cabinet, at)?.into(), u64::MAX);
        Some(Self { bytes, blocks: le16(cabinet, at + 4)?, method: le16(cabinet, at + 6)?, reserved })
    }

    /// Returns the compressed data of the next block, its decompressed size, and whether its checksum is right.
    fn next_block(&mut self) -> Option<(&'a [u8], usize, bool)> {
        self.blocks = self.blocks.checked_sub(1)?;
        let start = BLOCK_HEADER_BYTES + self.reserved;
        let (block, rest) = self.bytes.split_at_checked(start + usize::from(le16(self.bytes, 4)?))?;
        self.bytes = rest;
        // Writers differ in whether the checksum covers the reserved bytes.
        let (stored, sizes) = (le32(block, 0)?, le32(block, 4)?);
        let is_intact =
            stored == 0 || [start, BLOCK_HEADER_BYTES].iter().any(|&at| checksum(&block[at..]) ^ sizes == stored);
        Some((&block[start..], le16(block, 6)?.into(), is_intact))
    }
}

impl<'a> FolderReader<'a> {
    pub(super) fn new(folder: &Folder<'a>) -> Result<Self, Fault> {
        let decoder = Decoder::new(folder.method)?;
        Ok(Self { rest: *folder, decoder, block: Vec::new(), consumed: 0, position: 0, has_checksum_failure: false })
    }

    pub(super) fn position(&self) -> u64 {
        self.position
    }

    /// Returns true if any block had a wrong checksum since this method was last called. Such blocks are decompressed
    /// anyway.
    pub(super) fn take_checksum_failure(&mut self) -> bool {
        std::mem::take(&mut self.has_checksum_failure)
    }

    fn load_block(&mut self) -> Result<(), Fault> {
        let (data, size, is_intact) = self.rest.next_block().ok_or_else(Fault::truncated)?;
        self.has_checksum_failure |= !is_intact;
        match size {
            // Zeros or other foreign data in place of a block also have this size.
            0 if is_intact && !data.is_empty() => return Err(Fault::unsupported("split across cabinets")),
            1..=MAX_BLOCK_BYTES => self.block.resize(size, 0),
            _ => return Err(Fault::damaged("invalid block size")),
        }
        self.consumed = 0;
        self.decoder.decode(data, &mut self.block).ok_or_else(|| Fault::damaged("invalid compressed data"))
    }
}

impl Read for FolderReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.consumed == self.block.len() {
            self.load_block()?;
        }
        let count = (&self.block[self.consumed..]).read(buffer)?;
        self.consumed += count;
        self.position += count as u64;
        Ok(count)
    }
}

impl Decoder {
    fn new(method: u16) -> Result<Self, Fault> {
        use WindowSize::{KB32, KB64, KB128, KB256, KB512, MB1, MB2};
        match (method & 0xf, usize::from(method >> 8 & 0x1f)) {
            (0, _) => Ok(Self::Stored),
            (1, _) => Ok(Self::MsZip { inflate: Inflate::new(false, MSZIP_WINDOW_BITS), history: Vec::new() }),
            (2, _) => Err(Fault::unsupported("CAB method Quantum")),
            (3, bits @ 15..=21) => {
                Ok(Self::Lzx(Box::new(Lzx::new([KB32, KB64, KB128, KB256, KB512, MB1, MB2][bits - 15]))))
            }
            _ => Err(Fault::unsupported(format!("CAB method {method:#x}"))),
        }
    }

    /// Decompresses `data` into `block`. Returns `None` if `data` is invalid or does not expand to the size of `block`.
    fn decode(&mut self, data: &[u8], block: &mut [u8]) -> Option<()> {
        match self {
            Self::Stored => (data.len() == block.len()).then(|| block.copy_from_slice(data)),
            Self::Lzx(decoder) => decoder.decode(data, block),
            // Each block is a Deflate stream that can refer to the blocks before it.
            Self::MsZip { inflate, history } => {
                inflate.reset(false);
                inflate.set_dictionary(history).ok()?;
                inflate.decompress(data.strip_prefix(MSZIP_SIGNATURE)?, block, InflateFlush::Finish).ok()?;
                history.extend_from_slice(block);
                history.drain(..history.len().saturating_sub(1 << MSZIP_WINDOW_BITS));
                (inflate.total_out() == block.len() as u64).then_some(())
            }
        }
    }
}

fn checksum(bytes: &[u8]) -> u32 {
    let (words, rest) = bytes.as_chunks();
    let rest = rest.iter().fold(0, |word, &byte| word << 8 | u32::from(byte));
    words.iter().fold(rest, |sum, &word| sum ^ u32::from_le_bytes(word))
}
