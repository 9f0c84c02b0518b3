//! Reads files whose reported size cannot be trusted.
//!
//! Files in `/proc` report a size of 0, files in `/sys` report 4096, and FUSE file systems may report anything. Their
//! content ends where `read` returns end of file.

use std::{fs::File, io, os::unix::fs::FileExt as _};

use engine::ReadBuffer;
use rustix::fs::fstat;

/// Maximum number of bytes read from a file whose real size is unknown. Such a file cannot be memory-mapped, so it must
/// be copied into memory. It may also be endless.
pub const MAX_UNSIZED_BYTES: usize = 64 << 20;
const PAGE_BYTES: usize = 4096;
/// Length of the read that probes for the end of a file. One byte would not do, because some kernel files can be read
/// only in whole records.
const PROBE_BYTES: usize = 8;

/// Reads a file from its start to its end into `buffer`, and returns the content.
///
/// `size` is the reported size. If that size is correct, reading the file usually takes one system call.
///
/// Errors: [`io::ErrorKind::FileTooLarge`] if the content exceeds [`MAX_UNSIZED_BYTES`], and any error of `pread`.
pub fn read_to_end<'b>(file: &File, size: u64, buffer: &'b mut ReadBuffer) -> io::Result<&'b [u8]> {
    let size = usize::try_from(size).unwrap_or(usize::MAX).min(MAX_UNSIZED_BYTES);
    let mut capacity = (size + 1).next_multiple_of(PAGE_BYTES);
    let mut filled = 0;
    loop {
        let read = read_at(file, &mut buffer.first(capacity)[filled..], filled as u64)?;
        filled += read;
        if filled > MAX_UNSIZED_BYTES {
            let message =
                format!("the file reports a wrong size, and its content exceeds {} MiB", MAX_UNSIZED_BYTES >> 20);
            return Err(io::Error::new(io::ErrorKind::FileTooLarge, message));
        }
        // If a short read ends at the reported size, assume end of file and save a system call. This does not apply at
        // a page boundary, because some files return whole pages per read.
        if read == 0 || (filled == size && !size.is_multiple_of(PAGE_BYTES)) {
            return Ok(buffer.first(filled));
        }
        if filled == capacity {
            capacity = (2 * capacity).min(MAX_UNSIZED_BYTES + PAGE_BYTES);
        }
    }
}

/// Returns whether the file's real length differs from its reported `size`, as it does for files in `/proc`.
///
/// A file whose reported size has since changed was modified rather than misreported, and yields `false`.
pub fn has_wrong_size(file: &File, size: u64) -> io::Result<bool> {
    let has_byte = |offset| read_at(file, &mut [0; PROBE_BYTES], offset).map(|read| read > 0);
    let ends_at_size = !has_byte(size)? && (size == 0 || has_byte(size - 1)?);
    Ok(!ends_at_size && u64::try_from(fstat(file)?.st_size) == Ok(size))
}

fn read_at(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
    loop {
        match file.read_at(buffer, offset) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            read => return read,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    fn file_with(content: &[u8]) -> File {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(content).unwrap();
        file
    }

    #[test]
    fn reads_all_content_regardless_of_reported_size() {
        let mut buffer = ReadBuffer::default();
        for length in [100_000, 0, 1, 4095, 4096, 4097, 8192] {
            let content: Vec<u8> = (0..=250).cycle().take(length).collect();
            let file = file_with(&content);
            for size in [0, 1, 4095, 4096, length as u64, 1 << 20] {
                assert!(read_to_end(&file, size, &mut buffer).unwrap() == content, "{length} bytes as {size}");
            }
        }
    }

    #[test]
    fn endless_content_is_an_error() {
        let error = read_to_end(&File::open("/dev/zero").unwrap(), 0, &mut ReadBuffer::default()).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::FileTooLarge);
    }

    #[test]
    fn pseudo_file_has_wrong_size_but_modified_file_does_not() {
        assert!(has_wrong_size(&File::open("/proc/self/cmdline").unwrap(), 0).unwrap());
        assert!(!has_wrong_size(&file_with(b""), 0).unwrap());
        for size in [0, 3, 5, 9] {
            assert!(!has_wrong_size(&file_with(b"12345"), size).unwrap(), "{size}");
        }
    }
}
