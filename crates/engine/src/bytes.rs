//! Reads or maps an open file with as little copying as possible.

use std::{fs::File, io::ErrorKind, os::unix::fs::FileExt};

use types::FileKind;

use crate::{ReadBuffer, ScanError, mmap};

/// Size of the chunks in which a file is read and searched. A chunk is small enough to stay in the CPU core's cache
/// between the read and the search.
const CHUNK_BYTES: usize = 256 << 10;
/// Maximum size of a file that is read into a buffer instead of memory-mapped. Up to this size, reading into a reused
/// buffer is faster. Copying larger files would also use memory that the kernel cannot reclaim.
const MAX_READ_BYTES: u64 = 4 << 20;

fn read_at(file: &File, buffer: &mut [u8], offset: u64) -> Result<usize, ScanError> {
    loop {
        match file.read_at(buffer, offset) {
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            read => return read.map_err(|_| ScanError::Unreadable),
        }
    }
}

/// Reads from the start of the file until the buffer is full or the file ends. Returns the number of bytes read.
fn fill(file: &File, buffer: &mut [u8]) -> Result<usize, ScanError> {
    let mut filled = 0;
    while filled < buffer.len() {
        match read_at(file, &mut buffer[filled..], filled as u64)? {
            0 => break,
            more => filled += more,
        }
    }
    Ok(filled)
}

pub(crate) fn kind_of(file: &File) -> Result<FileKind, ScanError> {
    let mut first = [0; FileKind::MAGIC_BYTES];
    let filled = fill(file, &mut first)?;
    Ok(FileKind::detect(&first[..filled]))
}

pub(crate) fn size_of(file: &File) -> Result<u64, ScanError> {
    // `File::metadata` calls `statx`, which the sandbox rejects.
    Ok(rustix::fs::fstat(file).map_err(|_| ScanError::Unreadable)?.st_size.cast_unsigned())
}

/// Returns whether [`with_contents`] maps a file of this size, so that writes to the file change its bytes.
pub fn is_mapped(size: u64) -> bool {
    size > MAX_READ_BYTES
}

/// Calls `consume` with the file's whole content. `buffer` is reusable scratch space.
pub fn with_contents<T>(
    file: &File,
    buffer: &mut ReadBuffer,
    consume: impl FnOnce(&[u8]) -> T,
) -> Result<T, ScanError> {
    let size = size_of(file)?;
    if is_mapped(size) {
        let mapped = mmap::Mapped::new(file, 0, size).map_err(|_| ScanError::Unreadable)?;
        return Ok(consume(mapped.bytes()));
    }
    let size = usize::try_from(size).map_err(|_| ScanError::Unreadable)?;
    // The caller handles files that report a wrong size or change during the scan.
    let buffer = buffer.first(size);
    let filled = fill(file, buffer)?;
    Ok(consume(&buffer[..filled]))
}

/// Returns whether `predicate` accepts any chunk of the file. `overlap` is the number of bytes that consecutive chunks
/// share, so that no match is split between chunks.
pub(crate) fn any_chunk(
    file: &File,
    buffer: &mut ReadBuffer,
    overlap: usize,
    mut predicate: impl FnMut(&[u8]) -> Result<bool, ScanError>,
) -> Result<bool, ScanError> {
    // Each read starts at this aligned position, and the bytes kept from the last chunk end there.
    let start = overlap.next_multiple_of(ReadBuffer::ALIGNMENT);
    let buffer = buffer.first(start + CHUNK_BYTES);
    let (mut offset, mut kept) = (0, 0);
    loop {
        let read = read_at(file, &mut buffer[start..], offset)?;
        if read == 0 {
            return Ok(false);
        }
        let end = start + read;
        if predicate(&buffer[start - kept..end])? {
            return Ok(true);
        }
        offset += read as u64;
        kept = overlap.min(kept + read);
        buffer.copy_within(end - kept..end, start - kept);
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn chunks_cover_the_file_and_overlap() {
        let content: Vec<u8> = (0..=250).cycle().take(2 * CHUNK_BYTES + 5).collect();
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(&content).unwrap();
        let mut buffer = ReadBuffer::default();
        for overlap in [0, 15, 64, 1000] {
            let mut chunks = Vec::new();
            let collect = |chunk: &[u8]| {
                chunks.push(chunk.to_vec());
                Ok(false)
            };
            assert!(!any_chunk(&file, &mut buffer, overlap, collect).unwrap());
            let second = &content[CHUNK_BYTES - overlap..2 * CHUNK_BYTES];
            assert!(chunks == [&content[..CHUNK_BYTES], second, &content[2 * CHUNK_BYTES - overlap..]], "{overlap}");
        }
    }
}
