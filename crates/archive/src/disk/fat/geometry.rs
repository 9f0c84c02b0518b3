//! Parses the boot sector of a FAT file system, and follows its cluster chains.

use std::iter;

use sniff::disk::{BOOT_SIGNATURE, BOOT_SIGNATURE_OFFSET};

use super::directory::ENTRY_BYTES;
use crate::{
    disk::device::{Disk, Span},
    error::{Fault, Result},
    source::{array, le16, le32},
};

const FIRST_CLUSTER: u32 = 2;
/// The smallest number of clusters that makes a volume FAT16. Windows and other systems differ.
const MIN_FAT16_CLUSTERS: u64 = 4085;
const MIN_FAT16_CLUSTERS_ON_WINDOWS: u64 = 4087;
const MAX_TABLES: u8 = 4;
/// The FAT32 flag that only the table in the low 4 bits is current.
const IS_NOT_MIRRORED: u8 = 0x80;

/// The layout of a volume. Offsets are relative to the disk.
pub(in crate::disk) struct Geometry {
    table: u64,
    entry_bits: u64,
    /// The offset of the root directory of FAT12 and FAT16.
    pub(super) root: u64,
    pub(super) root_entries: u64,
    /// The first cluster of the root directory of FAT32.
    pub(super) root_cluster: Option<u32>,
    data: u64,
    cluster_bytes: u64,
    has_signature: bool,
    pub(in crate::disk) end: u64,
}

impl Geometry {
    pub(in crate::disk) fn parse(boot: &[u8], start: u64) -> Option<Self> {
        let sector_bytes = u64::from(le16(boot, 11).filter(|size| matches!(size, 512 | 1024 | 2048 | 4096))?);
        let cluster_bytes = sector_bytes * u64::from(*boot.get(13).filter(|sectors| sectors.is_power_of_two())?);
        let reserved_bytes = sector_bytes * u64::from(le16(boot, 14).filter(|sectors| *sectors > 0)?);
        let tables = u64::from(*boot.get(16).filter(|count| (1..=MAX_TABLES).contains(count))?);
        // Each of these sizes has a field of 16 bits, which is 0 if the field of 32 bits applies.
        let size = |short, long| {
            let sectors = le16(boot, short).filter(|sectors| *sectors > 0).map(u32::from).or_else(|| le32(boot, long));
            sectors.filter(|sectors| *sectors > 0).map(|sectors| u64::from(sectors) * sector_bytes)
        };
        let (volume_bytes, table_bytes) = (size(19, 32)?, size(22, 36)?);
        let root_entries = u64::from(le16(boot, 17)?);
        let root = reserved_bytes + tables * table_bytes;
        let data = root + (root_entries * ENTRY_BYTES as u64).next_multiple_of(sector_bytes);
        let clusters = volume_bytes.checked_sub(data)? / cluster_bytes;
        let is_fat32 = le16(boot, 22)? == 0;
        let is_fat16 = clusters >= MIN_FAT16_CLUSTERS_ON_WINDOWS
            || (clusters >= MIN_FAT16_CLUSTERS && table_bytes >= 2 * clusters);
        let flags = *boot.get(40)?;
        let active = if is_fat32 && flags & IS_NOT_MIRRORED != 0 { u64::from(flags & 0x0f) % tables } else { 0 };
        let end = start.checked_add(volume_bytes)?;
        Some(Self {
            table: start + reserved_bytes + active * table_bytes,
            entry_bits: if is_fat32 { 32 } else { 12 + 4 * u64::from(is_fat16) },
            root: start + root,
            root_entries,
            root_cluster: le32(boot, 44).filter(|_| is_fat32),
            data: start + data,
            cluster_bytes,
            has_signature: array(boot, BOOT_SIGNATURE_OFFSET) == Some(BOOT_SIGNATURE)
                && matches!(boot[0], 0xe9 | 0xeb | 0x49),
            end,
        })
    }

    /// Returns whether the disk has more than the boot code: a table with its usual first entry, or, after a regular
    /// boot sector, everything up to the first cluster.
    pub(in crate::disk) fn is_present(&self, disk: &Disk<'_>) -> bool {
        matches!(disk.array(self.table), Some([0xf0 | 0xf8..=0xff, 0xff, 0xff]))
            || (self.has_signature && self.data < disk.size)
    }

    /// Returns the content of the chain that starts at cluster `first`.
    pub(super) fn chain<'a>(&self, disk: &Disk<'a>, first: u32) -> impl Iterator<Item = Result<Span<'a>, Fault>> {
        self.clusters(disk, first).flat_map(move |cluster| {
            let spans = cluster.as_ref().ok().map(|cluster| {
                let offset = u64::from(cluster - FIRST_CLUSTER) * self.cluster_bytes;
                disk.spans(self.data.saturating_add(offset), self.cluster_bytes)
            });
            spans.into_iter().flatten().chain(cluster.err().map(Err))
        })
    }

    fn clusters(&self, disk: &Disk<'_>, first: u32) -> impl Iterator<Item = Result<u32, Fault>> {
        let mask = u32::MAX >> (32 - self.entry_bits.min(28));
        let bad_cluster = mask - 8;
        // Brent's algorithm finds a loop without storing the chain.
        let (mut next, mut checkpoint, mut steps) = (Some(first), 0, 0_u64);
        iter::from_fn(move || {
            let cluster = next.take().filter(|cluster| steps == 0 || *cluster <= bad_cluster)?;
            if !(FIRST_CLUSTER..bad_cluster).contains(&cluster) || cluster == checkpoint {
                return Some(Err(Fault::damaged("invalid cluster chain")));
            }
            steps += 1;
            if steps.is_power_of_two() {
                checkpoint = cluster;
            }
            let bit = u64::from(cluster) * self.entry_bits;
            let entry = disk.array(self.table.saturating_add(bit / 8)).map_or(0, u32::from_le_bytes);
            next = Some((entry >> (bit % 8)) & mask);
            Some(Ok(cluster))
        })
    }
}
