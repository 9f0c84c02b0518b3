//! Restores the holes in GNU sparse files, so that rules see data at the same offsets as in the extracted file.

use std::io::{self, BufRead, Read};

use sniff::tar::{BLOCK_BYTES, Block, decimal, number};

use crate::{
    error::{Fault, Result},
    source::to_usize,
    walker::Walker,
};

/// Maximum number of values (offsets and lengths) in a sparse file's map. This limits the map to 8 MiB.
const MAX_MAP_NUMBERS: usize = 1 << 20;

fn invalid() -> Fault {
    Fault::damaged("invalid sparse map")
}

/// Appends an offset or a length to a sparse file's map of data regions.
pub(super) fn push(map: &mut Vec<u64>, value: Option<u64>) -> Result<(), Fault> {
    map.push(value.filter(|_| map.len() < MAX_MAP_NUMBERS).ok_or_else(invalid)?);
    Ok(())
}

/// Reads a sparse file's map from an old-style GNU header and its continuation blocks. Returns the file's size.
pub(super) fn read_gnu_map(
    header: &Block,
    input: &mut impl Read,
    map: &mut Vec<u64>,
    walker: &mut Walker<'_>,
) -> Result<u64> {
    let mut append = |fields: &[u8]| {
        fields.chunks(12).take_while(|field| field[0] != 0).try_for_each(|field| push(map, number(field)))
    };
    append(&header[386..482])?;
    let mut continues = header[482] != 0;
    while continues {
        let mut block = [0; BLOCK_BYTES];
        input.read_exact(&mut block)?;
        walker.count(BLOCK_BYTES as u64)?;
        append(&block[..504])?;
        continues = block[504] != 0;
    }
    Ok(number(&header[483..495]).ok_or_else(invalid)?)
}

/// Reads a sparse file's map in PAX format 1.0, where the map precedes the data. The map has one number per line: first
/// the number of regions, then each region's offset and length.
pub(super) fn read_inline_map(data: &mut impl BufRead, map: &mut Vec<u64>, walker: &mut Walker<'_>) -> Result {
    let (mut line, mut length) = (Vec::new(), 0);
    let mut next = || -> Result<Option<u64>> {
        line.clear();
        length += data.take(32).read_until(b'\n', &mut line)?;
        Ok(line.strip_suffix(b"\n").and_then(decimal))
    };
    for _ in 0..next()?.ok_or_else(invalid)?.saturating_mul(2) {
        push(map, next()?)?;
    }
    let padded = length.next_multiple_of(BLOCK_BYTES);
    data.read_exact(&mut [0; BLOCK_BYTES][..padded - length])?;
    walker.count(padded as u64)
}

/// A reader that fills a sparse file's holes with zeros.
pub(super) struct Expanded<'a, R> {
    data: R,
    /// The offset and length of each data region that still has unread bytes.
    regions: &'a [[u64; 2]],
    position: u64,
    size: u64,
}

impl<'a, R> Expanded<'a, R> {
    /// Creates a reader for a sparse file of `size` bytes. Returns `None` unless the regions in `map` are in order, fit
    /// in the file, and add up to `stored` bytes.
    pub(super) fn new(data: R, stored: u64, map: &'a [u64], size: u64) -> Option<Self> {
        let regions = map.as_chunks().0;
        let (mut end, mut total) = (0, 0);
        for &[offset, length] in regions {
            end = offset.checked_add(length).filter(|_| offset >= end)?;
            total += length;
        }
        (total == stored && end <= size).then_some(Self { data, regions, position: 0, size })
    }
}

impl<R: Read> Read for Expanded<'_, R> {
    fn read(&mut self, output: &mut [u8]) -> io::Result<usize> {
        while let [[offset, length], rest @ ..] = self.regions
            && offset + length <= self.position
        {
            self.regions = rest;
        }
        let [offset, length] = self.regions.first().copied().unwrap_or([self.size, 0]);
        let count = if self.position < offset {
            let count = output.len().min(to_usize(offset - self.position));
            output[..count].fill(0);
            count
        } else {
            let count = output.len().min(to_usize(offset + length - self.position));
            self.data.read(&mut output[..count])?
        };
        self.position += count as u64;
        Ok(count)
    }
}
