//! Recognizes ZIP files.

/// The signature of a member's local header.
pub const LOCAL_SIGNATURE: &[u8] = b"PK\x03\x04";
/// The signature of the record that ends the central directory.
pub const END_SIGNATURE: &[u8] = b"PK\x05\x06";

/// Returns whether `head` starts like a ZIP file.
pub fn detect(head: &[u8]) -> bool {
    // The first part of a split archive starts with a marker.
    let first = head.strip_prefix(b"PK\x07\x08").or_else(|| head.strip_prefix(b"PK00")).unwrap_or(head);
    first.starts_with(LOCAL_SIGNATURE) || is_empty_archive(head)
}

/// Returns whether `bytes` starts with the end record of an archive without members.
pub fn is_empty_archive(bytes: &[u8]) -> bool {
    bytes.starts_with(END_SIGNATURE) && bytes.get(4..20).is_some_and(|fields| fields == [0; 16])
}
