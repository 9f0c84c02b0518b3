//! Recognizes disk images and ISO 9660 images.

/// The last bytes of a boot sector.
pub const BOOT_SIGNATURE: [u8; 2] = [0x55, 0xaa];
pub const BOOT_SIGNATURE_OFFSET: usize = 510;
/// The offset of an ISO image's first volume descriptor, which follows 16 sectors of 2 KiB.
pub const ISO_FIRST_DESCRIPTOR: usize = 32 << 10;

/// Returns whether `head` starts like a disk. A bootable ISO image is none, because unpacking it as a disk omits its
/// files.
pub(crate) fn has_signature(head: &[u8]) -> bool {
    let has_boot_sector = head.get(BOOT_SIGNATURE_OFFSET..).is_some_and(|rest| rest.starts_with(&BOOT_SIGNATURE));
    (has_boot_sector || head.starts_with(b"vhdxfile") || head.starts_with(b"conectix")) && !is_iso(head)
}

/// Returns whether `head` starts like an ISO 9660 image.
pub fn is_iso(head: &[u8]) -> bool {
    matches!(head.get(ISO_FIRST_DESCRIPTOR..), Some([0..=3, b'C', b'D', b'0', b'0', b'1', 1 | 2, ..]))
}
