//! Loads a shard's files into the page cache, estimates the fraction that is cached, and maps resident records.
//!
//! Newly written or downloaded files may not be in memory. Without preloading, the first reads after a server switches
//! to the shard would be slow.

use std::{
    fs::File,
    io::{self, IoSliceMut},
    ops::ControlFlow,
    os::unix::fs::FileExt as _,
    path::Path,
};

use rustix::{
    fs::Advice,
    io::{Errno, ReadWriteFlags},
};

use crate::{Error, Shard, locator::Locator, mapped};

/// Bytes to read between calls to the `throttle` callback. Reading one chunk takes under 0.1 ms of CPU if it is already
/// cached.
const CHUNK_BYTES: usize = 128 << 10;
/// Number of pages to sample when estimating how much of a shard is in the page cache. The estimate's error is almost
/// always below 3%.
const SAMPLES: u64 = 2048;
/// Number of samples between calls to the `throttle` callback. One batch takes about 50 µs of CPU.
const SAMPLES_PER_BATCH: u32 = 64;

impl Shard {
    /// Reads all files once to load them into the page cache, as far as it has room. Returns the number of bytes read.
    ///
    /// `throttle` is called with the size of each chunk. It may sleep to limit the rate, or return `Break` to stop.
    pub fn warm(&self, mut throttle: impl FnMut(u64) -> ControlFlow<()>) -> Result<u64, Error> {
        let mut total = 0;
        let mut buffer = vec![0; CHUNK_BYTES];
        for path in self.files() {
            let failed = |source| Error::File { file: path.clone(), source };
            let file = File::open(path).map_err(failed)?;
            let mut offset = 0;
            loop {
                let read = file.read_at(&mut buffer, offset).map_err(failed)? as u64;
                if read == 0 {
                    break;
                }
                offset += read;
                total += read;
                if throttle(read).is_break() {
                    return Ok(total);
                }
            }
        }
        Ok(total)
    }

    /// Maps all records, so that lookups need no system call. Call this only if the shard is resident, because it reads
    /// the pages that are not. `throttle` is called after every 2 MiB.
    ///
    /// Returns [`Shard::has_mapped_records`]. That becomes true only if the process maps and unmaps no file page during
    /// the call, so the first call returns `false`. It is always false for a shard without locators.
    pub fn map_records(&self, throttle: impl FnMut() -> ControlFlow<()>) -> bool {
        self.locator().is_some_and(|locator| locator.map_records(throttle))
    }

    /// Returns whether lookups read mapped records, all of which are then resident. This ends as soon as the process
    /// maps or loses any file page, until [`Shard::map_records`] succeeds again.
    pub fn has_mapped_records(&self) -> bool {
        self.locator().is_some_and(Locator::has_mapped_records)
    }

    /// Undoes [`Shard::map_records`]. The records stay in the page cache, but are easier to evict.
    pub fn unmap_records(&self) {
        self.locator().inspect(|locator| locator.unmap_records());
    }

    /// Estimates the fraction of the files' pages in the page cache, from 0.0 to 1.0. Returns `None` if the file system
    /// cannot report it.
    ///
    /// Makes about 2,000 non-blocking 1-byte reads, which take 1 to 2 ms of CPU. `throttle` is called after every 64
    /// reads. It may sleep to yield the core, or return `Break` to estimate from the samples so far.
    pub fn resident_fraction(&self, mut throttle: impl FnMut() -> ControlFlow<()>) -> Result<Option<f64>, Error> {
        let (mut sampled, mut resident) = (0_u32, 0_u32);
        let (bytes, page_bytes) = (self.bytes().max(1), mapped::page_bytes() as u64);
        'files: for path in self.files() {
            let failed = |source| Error::File { file: path.clone(), source };
            let (file, pages) = open_for_samples(path, page_bytes).map_err(failed)?;
            let share = SAMPLES.saturating_mul(pages.saturating_mul(page_bytes)) / bytes;
            let stride = (pages / share.clamp(1, pages.max(1))).max(1);
            for page in (0..pages).step_by(usize::try_from(stride).unwrap_or(usize::MAX)) {
                match is_resident(&file, page * page_bytes).map_err(failed)? {
                    Some(is_resident) => {
                        sampled += 1;
                        resident += u32::from(is_resident);
                    }
                    None => return Ok(None),
                }
                if sampled % SAMPLES_PER_BATCH == 0 && throttle().is_break() {
                    break 'files;
                }
            }
        }
        Ok(Some(if sampled == 0 { 1.0 } else { f64::from(resident) / f64::from(sampled) }))
    }
}

fn open_for_samples(path: &Path, page_bytes: u64) -> io::Result<(File, u64)> {
    let file = File::open(path)?;
    // Disable readahead, which would load neighbouring pages and skew later samples.
    rustix::fs::fadvise(&file, 0, None, Advice::Random)?;
    let pages = file.metadata()?.len().div_ceil(page_bytes);
    Ok((file, pages))
}

/// Returns whether the page at `offset` is in memory, or `None` if the file system cannot report it.
fn is_resident(file: &File, offset: u64) -> io::Result<Option<bool>> {
    let mut byte = [0];
    loop {
        return match rustix::io::preadv2(file, &mut [IoSliceMut::new(&mut byte)], offset, ReadWriteFlags::NOWAIT) {
            Ok(_) => Ok(Some(true)),
            Err(Errno::AGAIN) => Ok(Some(false)),
            Err(Errno::INTR) => continue,
            Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL) => Ok(None),
            Err(error) => Err(error.into()),
        };
    }
}
