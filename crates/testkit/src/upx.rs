//! Builds files with the headers of a program that UPX has packed. They contain no code.

/// Returns a valid pack header for the format with UPX's number `format`.
pub fn pack_header(format: u8) -> Vec<u8> {
    let mut header = b"UPX!".to_vec();
    header.extend([13, format, 2, 8]);
    header.extend([0x55; 23]);
    let sum: u32 = header[4..].iter().copied().map(u32::from).sum();
    header.push((sum % 251).to_le_bytes()[0]);
    header
}

/// Returns a packed x86-64 ELF file of `size` bytes, which must be at least 300.
pub fn elf(size: usize) -> Vec<u8> {
    let mut bytes = b"\x7fELF\x02\x01\x01".to_vec();
    bytes.resize(56, 0);
    bytes.push(3); // the number of program headers
    bytes.resize(64 + 3 * 56 + 4, 0);
    bytes.extend(b"UPX!");
    bytes.resize(size - 36, 0);
    bytes.extend(pack_header(22));
    bytes.extend(244_u32.to_le_bytes()); // the offset of the compressed data
    bytes
}
