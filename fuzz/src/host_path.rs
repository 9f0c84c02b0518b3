//! Fuzzes the derivation of a collected file's path on its host. It must not panic, and may change a file's name only by
//! decoding escapes. The prefilter relies on that.

// Include this one module, because the engine's crate would need both YARA implementations.
#[path = "../../crates/engine/src/host_path/mod.rs"]
mod included;

use included::HostPath;

/// The words that bytes from 0x80 stand for, because random input rarely has a collector's layout.
const WORDS: [&str; 16] = [
    "!/",
    "uploads/auto/",
    "uploads/ntfs/",
    "C%3A/",
    "%5C%5C.%5C",
    "[root]/",
    "partition 1/",
    "Windows/",
    "System32/",
    "Users/",
    "$MFT",
    "var/",
    "mnt/",
    ".vhdx",
    ".gz",
    "content-encoding/",
];

pub(crate) fn check(data: &[u8]) {
    check_path(data);
    let mut expanded = Vec::new();
    for &byte in data {
        match WORDS.get(usize::from(byte.wrapping_sub(0x80))) {
            Some(word) => expanded.extend(word.bytes()),
            None => expanded.push(byte),
        }
    }
    check_path(&expanded);
}

fn check_path(stored: &[u8]) {
    let path = HostPath::new(stored);
    let (prefix, directory, name) = (path.prefix(), path.directory(), path.name());
    assert!(matches!(prefix.last(), None | Some(b'/' | b'\\')), "the prefix lacks its separator");
    assert!(prefix.starts_with(directory) && prefix.len() - directory.len() <= 1);
    assert!(prefix.len() + name.len() <= stored.len() + r"C:\".len(), "the path grew by more than a drive");
    assert!(stored.contains(&0) || !(prefix.contains(&0) || name.contains(&0)), "an escape became a NUL byte");

    let stored_name = stored.rsplit(|byte| *byte == b'/').next().expect("a split has at least one part");
    assert!(name == stored_name || stored_name.contains(&b'%'), "a name without escapes was changed");
}
