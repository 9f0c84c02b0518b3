//! Identifies the file system of a partition or of a whole disk.

use super::{
    device::{Disk, SECTOR_BYTES},
    fat, ntfs,
};
use crate::{error::Fault, source::clamp};

/// The identifier in the FAT boot sector of a BitLocker To Go volume, and its offset.
const BITLOCKER_TO_GO: (u64, &[u8]) = (424, b"\x3b\xd6\x67\x49\x29\x2e\xd8\x4a\x83\x99\xf6\xa3\x39\xe3\xd0\x01");
const BITLOCKER: (u64, &[u8]) = (3, b"-FVE-FS-");
const ENCRYPTED: [(u64, &[u8]); 3] = [BITLOCKER, BITLOCKER_TO_GO, (0, b"LUKS\xba\xbe")];
/// The names, offsets and signatures of common file systems that cannot be read.
const UNSUPPORTED: [(&str, u64, [u8; 4]); 3] = [("exFAT", 3, *b"EXFA"), ("ReFS", 3, *b"ReFS"), ("XFS", 0, *b"XFSB")];
const EXT_SIGNATURE: (u64, [u8; 2]) = (1080, [0x53, 0xef]);

pub(super) enum FileSystem {
    Fat(fat::Geometry),
    Ntfs(ntfs::Geometry),
    Unreadable(Fault),
}

impl FileSystem {
    /// Returns the file system that starts at `start`. A boot sector without the structures that it describes is none.
    pub(super) fn identify(disk: &Disk<'_>, start: u64) -> Option<Self> {
        let boot = disk.array::<SECTOR_BYTES>(start)?;
        if ENCRYPTED.iter().any(|signature| has_signature(&boot, *signature)) {
            return Some(Self::Unreadable(Fault::encrypted()));
        }
        if let Some(geometry) = ntfs::Geometry::parse(&boot, start) {
            return geometry.is_present(disk).then_some(Self::Ntfs(geometry));
        }
        if let Some(geometry) = fat::Geometry::parse(&boot, start).filter(|geometry| geometry.is_present(disk)) {
            return Some(Self::Fat(geometry));
        }
        let known = UNSUPPORTED.iter().find(|(_, offset, signature)| has_signature(&boot, (*offset, signature)));
        let is_ext = || disk.array(start.saturating_add(EXT_SIGNATURE.0)) == Some(EXT_SIGNATURE.1);
        let name = known.map(|(name, ..)| *name).or_else(|| is_ext().then_some("ext2, ext3 or ext4"))?;
        Some(Self::Unreadable(Fault::unsupported(name)))
    }

    /// Returns whether the file system is known to extend beyond the end of `disk`.
    pub(super) fn exceeds(&self, disk: &Disk<'_>) -> bool {
        match self {
            Self::Fat(geometry) => geometry.end > disk.size,
            // An image of a mounted volume can end with the last whole cluster, before the copy of the boot sector.
            Self::Ntfs(geometry) => geometry.end.saturating_sub(geometry.cluster_bytes) > disk.size,
            Self::Unreadable(_) => false,
        }
    }

    pub(super) fn is_readable(&self) -> bool {
        !matches!(self, Self::Unreadable(_))
    }
}

fn has_signature(bytes: &[u8], (offset, signature): (u64, &[u8])) -> bool {
    clamp(bytes, offset, signature.len() as u64) == signature
}
