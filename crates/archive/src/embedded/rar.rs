//! Follows the block headers of a RAR archive, to verify a signature and to find the archive's end.

use crate::source::{le16, le32, to_usize};

const SIGNATURE_V4: &[u8] = b"Rar!\x1a\x07\0";
const SIGNATURE_V5: &[u8] = b"Rar!\x1a\x07\x01\0";
/// Maximum size of a version 5 main header. It bounds the time spent on a false signature.
const MAX_MAIN_HEADER_BYTES: usize = 512;
const V4_MAIN_HEADER_BYTES: usize = 13;

/// The readable blocks of an archive.
pub(crate) struct Blocks {
    /// The offset after the last readable block.
    pub(crate) end: usize,
    /// Whether that block ends the archive. Otherwise, the archive is encrypted, truncated or has no end marker.
    pub(crate) is_complete: bool,
    /// Whether encrypted headers follow that block.
    pub(crate) is_encrypted: bool,
    /// Whether the main header is followed by another block or by encrypted headers.
    pub(crate) has_content: bool,
}

enum Next {
    Block,
    End,
    Encrypted,
}

/// Returns `None` unless `bytes` starts with a signature and a main header with a valid checksum.
pub(crate) fn walk(bytes: &[u8]) -> Option<Blocks> {
    let is_v5 = bytes.starts_with(SIGNATURE_V5);
    let mut rest = bytes.strip_prefix(if is_v5 { SIGNATURE_V5 } else { SIGNATURE_V4 })?;
    if !(if is_v5 { is_main_header_v5(rest) } else { is_main_header_v4(rest) })? {
        return None;
    }
    let (mut next, mut count) = (Next::Block, 0_usize);
    while let Next::Block = next
        && let Some((length, following)) = if is_v5 { block_v5(rest) } else { block_v4(rest) }
    {
        rest = rest.get(to_usize(length)..).unwrap_or_default();
        (next, count) = (following, count + 1);
    }
    let is_encrypted = matches!(next, Next::Encrypted);
    let has_content = count > 1 || is_encrypted;
    Some(Blocks { end: bytes.len() - rest.len(), is_complete: matches!(next, Next::End), is_encrypted, has_content })
}

fn is_main_header_v4(block: &[u8]) -> Option<bool> {
    let checksum = crc32fast::hash(block.get(2..V4_MAIN_HEADER_BYTES)?) & 0xffff;
    Some(block[2] == 0x73 && checksum == u32::from(le16(block, 0)?))
}

fn is_main_header_v5(block: &[u8]) -> Option<bool> {
    let mut fields = block.get(4..)?;
    let size = Some(to_usize(number(&mut fields)?)).filter(|size| (1..=MAX_MAIN_HEADER_BYTES).contains(size))?;
    Some(crc32fast::hash(block.get(4..block.len() - fields.len() + size)?) == le32(block, 0)?)
}

/// Returns the length of a block with its data, and what follows it.
fn block_v4(block: &[u8]) -> Option<(u64, Next)> {
    const HAS_ENCRYPTED_HEADERS: u16 = 0x80;
    const HAS_LARGE_SIZES: u16 = 0x100;
    const HAS_DATA: u16 = 0x8000;
    let (kind, flags, size) = (*block.get(2)?, le16(block, 3)?, le16(block, 5).filter(|size| *size >= 7)?);
    let low = if flags & HAS_DATA == 0 { 0 } else { le32(block, 7)? };
    let high = if matches!(kind, 0x74 | 0x7a) && flags & HAS_LARGE_SIZES != 0 { le32(block, 32)? } else { 0 };
    let next = match kind {
        0x73 if flags & HAS_ENCRYPTED_HEADERS != 0 => Next::Encrypted,
        0x73..=0x7a => Next::Block,
        0x7b => Next::End,
        _ => return None,
    };
    Some(((u64::from(high) << 32 | u64::from(low)).saturating_add(size.into()), next))
}

/// Returns the length of a block with its data, and what follows it.
fn block_v5(block: &[u8]) -> Option<(u64, Next)> {
    const HAS_EXTRA_AREA: u64 = 1;
    const HAS_DATA: u64 = 2;
    let mut fields = block.get(4..)?;
    let header_bytes = number(&mut fields)?.checked_add((block.len() - fields.len()) as u64)?;
    let (kind, flags) = (number(&mut fields)?, number(&mut fields)?);
    if flags & HAS_EXTRA_AREA != 0 {
        number(&mut fields)?;
    }
    let data_bytes = if flags & HAS_DATA == 0 { 0 } else { number(&mut fields)? };
    let next = match kind {
        1..=3 => Next::Block,
        4 => Next::Encrypted,
        5 => Next::End,
        _ => return None,
    };
    Some((header_bytes.saturating_add(data_bytes), next))
}

/// Reads an integer that has 7 bits in each byte.
fn number(bytes: &mut &[u8]) -> Option<u64> {
    let last = bytes.iter().take(10).position(|byte| byte & 0x80 == 0)?;
    let digits = bytes.split_off(..=last)?;
    Some(digits.iter().rev().fold(0, |value, byte| value << 7 | u64::from(byte & 0x7f)))
}
