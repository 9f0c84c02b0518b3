//! Reads ISO 9660 images, including the Joliet and Rock Ridge extensions for file names.
//!
//! An image can have several directory trees, for different naming schemes. All are read, because a file may be listed
//! in only one.

use std::collections::HashSet;

use sniff::disk::ISO_FIRST_DESCRIPTOR;
pub(crate) use sniff::disk::is_iso as detect;

use crate::{
    error::{Fault, Result},
    names,
    source::{array, clamp, le16, le32},
    time,
    walker::Walker,
};

const SECTOR_BYTES: usize = 2048;
const MAX_DESCRIPTORS: usize = 64;
const ROOT_RECORD: usize = 156;
const IS_DIRECTORY: u8 = 0x02;
const HAS_MORE_EXTENTS: u8 = 0x80;
const MAX_CONTINUATION_AREAS: usize = 8;

/// The offset and the size of a file or a directory, in bytes.
type Extent = (u64, u64);

struct Tree<'a> {
    image: &'a [u8],
    root: Extent,
    block_bytes: u64,
    is_joliet: bool,
}

struct Record<'a> {
    extent: Extent,
    recorded: [u8; 7],
    flags: u8,
    is_interleaved: bool,
    name: &'a [u8],
    /// The Rock Ridge entries.
    system_use: &'a [u8],
}

pub(crate) fn unpack(bytes: &[u8], walker: &mut Walker<'_>) -> Result {
    let (mut trees, mut boot_catalog) = (Vec::new(), None);
    for descriptor in bytes[ISO_FIRST_DESCRIPTOR..].as_chunks::<SECTOR_BYTES>().0.iter().take(MAX_DESCRIPTORS) {
        match &descriptor[..6] {
            b"\x01CD001" | b"\x02CD001" => trees.push(Tree::parse(bytes, descriptor).ok_or_else(invalid_directory)?),
            b"\0CD001" if descriptor[7..].starts_with(b"EL TORITO") => boot_catalog = le32(descriptor, 71),
            // The image also has a UDF tree. Windows shows that tree, and it may list different files.
            b"\0NSR02" | b"\0NSR03" => walker.problem(Fault::unsupported("UDF")),
            [_, b'C', b'D', b'0', b'0', b'1'] | b"\0BEA01" => {}
            _ => break,
        }
    }
    if trees.is_empty() {
        return Err(Fault::damaged("no volume descriptor").into());
    }
    // A file gets its name from the first tree that has it.
    trees.sort_by_key(|tree| (!tree.has_rock_ridge(), !tree.is_joliet));
    let mut scanned = HashSet::new();
    for (index, tree) in trees.iter().enumerate() {
        tree.walk(walker, &mut |path, extent, walker| {
            let is_new = extent.1 > 0 && scanned.insert(extent);
            if index > 0 && !is_new {
                return Ok(());
            }
            let content = clamp(bytes, extent.0, extent.1);
            if (content.len() as u64) < extent.1 {
                walker.problem(Fault::truncated());
                if content.is_empty() {
                    return walker.unreadable(path, Fault::truncated());
                }
            }
            walker.member(path, content)
        })?;
    }
    let starts: HashSet<_> = scanned.into_iter().map(|(start, _)| start).collect();
    let images = boot_catalog.into_iter().flat_map(|sector| boot_images(bytes, sector));
    for (start, size) in images.filter(|(start, _)| (1..bytes.len() as u64).contains(start) && !starts.contains(start))
    {
        walker.member(&format!("[boot image {start}]"), clamp(bytes, start, size))?;
    }
    Ok(())
}

/// Returns the extents in an El Torito boot catalog. They need not be files of any directory.
fn boot_images(image: &[u8], sector: u32) -> impl Iterator<Item = Extent> {
    const ENTRY_BYTES: usize = 32;
    let offset = |sector: u32| u64::from(sector) * SECTOR_BYTES as u64;
    let (entries, _) = clamp(image, offset(sector), SECTOR_BYTES as u64).as_chunks::<ENTRY_BYTES>();
    // Other values of the first byte mark headers and extensions.
    entries.iter().filter(|entry| matches!(entry[0], 0 | 0x88)).filter_map(move |entry| {
        let size = match (entry[1] & 0x0f, le16(entry, 6)?) {
            // These are the 3 sizes of emulated floppy disks.
            (1, _) => 1200 << 10,
            (2, _) => 1440 << 10,
            (3, _) => 2880 << 10,
            (0, sectors @ 2..) => u64::from(sectors) * 512,
            // Hard disks and large EFI images have no size in the catalog.
            _ => u64::MAX,
        };
        Some((offset(le32(entry, 8)?), size))
    })
}

impl<'a> Tree<'a> {
    fn parse(image: &'a [u8], descriptor: &[u8]) -> Option<Self> {
        let block_bytes = le16(descriptor, 128).filter(|size| matches!(size, 512 | 1024 | 2048))?.into();
        let root = Record::parse(&descriptor[ROOT_RECORD..], block_bytes)?.extent;
        let is_joliet = descriptor[0] == 2 && descriptor[88..].starts_with(b"%/");
        Some(Self { image, root, block_bytes, is_joliet })
    }

    fn has_rock_ridge(&self) -> bool {
        let first = Record::parse(clamp(self.image, self.root.0, self.root.1), self.block_bytes);
        first.is_some_and(|record| record.system_use.starts_with(b"SP"))
    }

    /// Calls `visit` with the path and the extent of each file.
    fn walk(&self, walker: &mut Walker<'_>, visit: &mut dyn FnMut(&str, Extent, &mut Walker<'_>) -> Result) -> Result {
        let mut pending = vec![(String::new(), self.root)];
        // Limit the total size of the directories to the image size. Only directories that loop or overlap can exceed
        // it.
        let mut unclaimed = self.image.len() as u64;
        while let Some((parent, (offset, size))) = pending.pop() {
            let directory = clamp(self.image, offset, size);
            if (directory.len() as u64) < size {
                walker.problem(Fault::truncated());
            }
            for record in self.records(directory, walker)? {
                let path = names::normalize(&format!("{parent}{}", self.name(&record)));
                if record.flags & IS_DIRECTORY != 0 {
                    let size = clamp(self.image, record.extent.0, record.extent.1).len() as u64;
                    unclaimed = unclaimed.checked_sub(size.max(self.block_bytes)).ok_or_else(invalid_directory)?;
                    pending.push((path + "/", record.extent));
                } else if record.is_interleaved || record.flags & HAS_MORE_EXTENTS != 0 {
                    walker.unreadable(&path, Fault::unsupported("fragmented file"))?;
                } else if record.extent.1 > 0 || !self.rock_ridge(&record).iter().any(|entry| entry.starts_with(b"SL"))
                {
                    walker.dated(time::iso(record.recorded), |walker| visit(&path, record.extent, walker))?;
                }
            }
        }
        Ok(())
    }

    /// Returns the records of a directory, except those for `.` and `..`.
    fn records(&self, directory: &'a [u8], walker: &mut Walker<'_>) -> Result<Vec<Record<'a>>> {
        let mut records = Vec::new();
        for mut sector in directory.chunks(SECTOR_BYTES) {
            walker.check_deadline()?;
            while let Some(&length @ 1..) = sector.first() {
                let Some(record) = Record::parse(sector, self.block_bytes) else {
                    walker.problem(invalid_directory());
                    break;
                };
                if record.flags & IS_DIRECTORY == 0 || !matches!(record.name, [0 | 1]) {
                    records.push(record);
                }
                sector = &sector[length.into()..];
            }
        }
        Ok(records)
    }

    fn name(&self, record: &Record<'a>) -> String {
        let entries = self.rock_ridge(record);
        let parts: Vec<_> = entries.iter().filter_map(|entry| entry.strip_prefix(b"NM")?.get(3..)).collect();
        if !parts.is_empty() {
            return names::unix(&parts.concat());
        }
        let name = if self.is_joliet {
            let units: Vec<_> = record.name.as_chunks().0.iter().copied().map(u16::from_be_bytes).collect();
            String::from_utf16_lossy(&units)
        } else {
            names::unix(record.name)
        };
        // Names end with a version, and have a dot even without an extension.
        let name = name.strip_suffix(";1").unwrap_or(&name);
        name.strip_suffix('.').unwrap_or(name).to_owned()
    }

    /// Returns the Rock Ridge entries of a record. Each starts with its type, its length and its version.
    fn rock_ridge(&self, record: &Record<'a>) -> Vec<&'a [u8]> {
        let mut entries = Vec::new();
        let mut area = record.system_use;
        for _ in 0..=MAX_CONTINUATION_AREAS {
            let mut next: &[u8] = &[];
            while let Some((entry, rest)) = area.get(2).and_then(|&size| area.split_at_checked(size.max(4).into())) {
                if let (b"CE", Some(block), Some(offset), Some(size)) =
                    (&entry[..2], le32(entry, 4), le32(entry, 12), le32(entry, 20))
                {
                    let start = u64::from(block) * self.block_bytes + u64::from(offset);
                    next = clamp(self.image, start, self.block_bytes.min(size.into()));
                }
                entries.push(entry);
                area = rest;
            }
            area = next;
        }
        entries
    }
}

impl<'a> Record<'a> {
    fn parse(bytes: &'a [u8], block_bytes: u64) -> Option<Self> {
        let record = bytes.get(..usize::from(*bytes.first()?))?;
        let name_end = 33 + usize::from(*record.get(32)?);
        // Extended attributes come before the content.
        let first_block = u64::from(le32(record, 2)?) + u64::from(record[1]);
        Some(Self {
            extent: (first_block * block_bytes, le32(record, 10)?.into()),
            recorded: array(record, 18)?,
            flags: record[25],
            is_interleaved: record[27] != 0,
            name: record.get(33..name_end)?,
            system_use: record.get(name_end.next_multiple_of(2)..).unwrap_or_default(),
        })
    }
}

fn invalid_directory() -> Fault {
    Fault::damaged("invalid directory")
}
