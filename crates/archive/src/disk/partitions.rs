//! Reads MBR and GPT partition tables.
//!
//! Systems disagree on which table of a disk counts, so the result is the union of the MBR and both copies of the GPT.

use std::ops::Range;

use sniff::disk::{BOOT_SIGNATURE, BOOT_SIGNATURE_OFFSET};

use super::device::{Disk, SECTOR_BYTES};
use crate::{
    error::Fault,
    source::{is_zero, le32, le64},
};

const MBR_ENTRIES: Range<usize> = 446..BOOT_SIGNATURE_OFFSET;
const EXTENDED_TYPES: [u8; 3] = [0x05, 0x0f, 0x85];
const PROTECTIVE_TYPE: u8 = 0xee;
const FIRST_LOGICAL_NUMBER: u32 = 5;
/// Maximum length of a GPT or of a chain of extended partitions.
const MAX_ENTRIES: u32 = 1024;

pub(super) struct Partition {
    /// The number that Linux gives the partition.
    pub(super) number: u32,
    pub(super) range: Range<u64>,
}

#[derive(Default)]
pub(super) struct Table {
    /// The partitions, in ascending order of their distinct offsets.
    pub(super) partitions: Vec<Partition>,
    /// The parts of the disk that hold the table itself.
    pub(super) metadata: Vec<Range<u64>>,
    /// Whether the boot code of a program can be ruled out as the source of the entries.
    pub(super) is_plausible: bool,
    pub(super) fault: Option<Fault>,
    sector_bytes: u64,
}

struct MbrEntry {
    status: u8,
    kind: u8,
    first_sector: u64,
    sectors: u64,
}

impl Partition {
    pub(super) fn name(&self) -> String {
        format!("partition {}", self.number)
    }
}

impl Table {
    pub(super) fn read(disk: &Disk<'_>, sector_bytes: u64) -> Self {
        let mut table = Self { sector_bytes, ..Self::default() };
        let entries = table.mbr_entries(disk, 0).unwrap_or_default();
        if entries.iter().all(MbrEntry::is_unused) || entries.iter().any(|entry| entry.kind == PROTECTIVE_TYPE) {
            let backup = table.read_gpt(disk, 1);
            if backup.is_some_and(|sector| sector >= disk.size / sector_bytes) {
                table.fault = Some(Fault::truncated());
            }
            table.read_gpt(disk, backup.unwrap_or((disk.size / sector_bytes).saturating_sub(1)));
        }
        table.is_plausible = !table.partitions.is_empty();
        for (number, entry) in (1..).zip(&entries).filter(|(_, entry)| !entry.is_unused()) {
            if entry.is_extended() {
                table.read_extended(disk, entry.first_sector);
            } else if entry.kind != PROTECTIVE_TYPE {
                table.add(number, entry.first_sector, entry.sectors);
            }
        }
        table.partitions.sort_by_key(|partition| partition.range.start);
        table.partitions.dedup_by_key(|partition| partition.range.start);
        table.is_plausible |= entries.iter().all(|entry| matches!(entry.status, 0 | 0x80))
            && table.partitions.iter().any(|it| it.range.start > 0 && it.range.end <= disk.size);
        table
    }

    fn range(&self, first_sector: u64, sectors: u64) -> Range<u64> {
        let offset = |sector: u64| sector.saturating_mul(self.sector_bytes);
        offset(first_sector)..offset(first_sector.saturating_add(sectors))
    }

    fn add(&mut self, number: u32, first_sector: u64, sectors: u64) {
        self.partitions.push(Partition { number, range: self.range(first_sector, sectors) });
    }

    fn mbr_entries(&mut self, disk: &Disk<'_>, sector: u64) -> Option<Vec<MbrEntry>> {
        let range = self.range(sector, 1);
        let record = disk.array::<SECTOR_BYTES>(range.start).filter(|record| record.ends_with(&BOOT_SIGNATURE))?;
        self.metadata.push(range);
        record[MBR_ENTRIES].as_chunks().0.iter().map(MbrEntry::parse).collect()
    }

    /// Follows the chain of boot records in an extended partition.
    fn read_extended(&mut self, disk: &Disk<'_>, first_sector: u64) {
        let (mut sector, mut number) = (first_sector, FIRST_LOGICAL_NUMBER);
        for _ in 0..MAX_ENTRIES {
            let Some(entries) = self.mbr_entries(disk, sector) else {
                // An extended partition without logical partitions may lack its first record.
                if sector == first_sector && self.range(sector, 1).end <= disk.size {
                    return;
                }
                break;
            };
            let (links, logical): (Vec<_>, Vec<_>) =
                entries.into_iter().filter(|entry| !entry.is_unused()).partition(MbrEntry::is_extended);
            for entry in logical {
                self.add(number, sector + entry.first_sector, entry.sectors);
                number += 1;
            }
            let Some(link) = links.first() else { return };
            sector = first_sector + link.first_sector;
        }
        self.fault = Some(Fault::damaged("invalid extended partition"));
    }

    /// Reads one copy of the GPT, and returns the sector of the other.
    fn read_gpt(&mut self, disk: &Disk<'_>, sector: u64) -> Option<u64> {
        let range = self.range(sector, 1);
        let header = disk.array::<SECTOR_BYTES>(range.start).filter(|header| header.starts_with(b"EFI PART"))?;
        let (count, entry_bytes) = (le32(&header, 80)?, u64::from(le32(&header, 84)?));
        if count > MAX_ENTRIES {
            self.fault = Some(Fault::unsupported(format!("more than {MAX_ENTRIES} partitions")));
        }
        let count = count.min(MAX_ENTRIES);
        let entries = self.range(le64(&header, 72)?, (u64::from(count) * entry_bytes).div_ceil(self.sector_bytes));
        self.metadata.extend([range, entries.clone()]);
        for index in 0..count {
            let Some(entry) = disk.array::<48>(entries.start.saturating_add(u64::from(index) * entry_bytes)) else {
                self.fault = Some(Fault::truncated());
                break;
            };
            if !is_zero(&entry[..16]) {
                let (first, last) = (le64(&entry, 32)?, le64(&entry, 40)?);
                self.add(index + 1, first, last.saturating_sub(first).saturating_add(1));
            }
        }
        le64(&header, 32)
    }
}

impl MbrEntry {
    fn parse(entry: &[u8; 16]) -> Option<Self> {
        let (first_sector, sectors) = (le32(entry, 8)?.into(), le32(entry, 12)?.into());
        Some(Self { status: entry[0], kind: entry[4], first_sector, sectors })
    }

    /// Returns whether the entry is empty. Linux mounts a partition even if its type is 0.
    fn is_unused(&self) -> bool {
        self.sectors == 0
    }

    fn is_extended(&self) -> bool {
        EXTENDED_TYPES.contains(&self.kind)
    }
}
