//! Finds the place in a stored path at which the file system of a host begins.
//!
//! | layout | example |
//! |---|---|
//! | KAPE | `C/Windows/…` |
//! | Velociraptor | `uploads/auto/C%3A/…`, `uploads/ntfs/%5C%5C.%5CC%3A/…`, `uploads/auto/var/…` |
//! | UAC | `[root]/var/…` |
//! | Disk images | `partition 1/Windows/…` |

use super::{Component, unescape};

/// The drive of a volume whose letter is unknown.
const SYSTEM_DRIVE: &[u8] = b"C:";
/// The directories below `uploads` in which Velociraptor stores files.
const ACCESSORS: [&str; 7] = ["auto", "file", "lazy_ntfs", "mft", "ntfs", "ntfs_vss", "raw_ntfs"];
const DISK_SUFFIXES: [&str; 6] = [".dd", ".img", ".ntfs", ".raw", ".vhd", ".vhdx"];
/// Names that occur only at the top of a Windows volume.
const WINDOWS_ONLY: [&str; 10] = [
    "$Extend",
    "$MFT",
    "$Recycle.Bin",
    "Documents and Settings",
    "inetpub",
    "Program Files",
    "Program Files (x86)",
    "ProgramData",
    "System Volume Information",
    "Windows.old",
];
/// Names at the top of a Windows volume that are also common elsewhere.
const WINDOWS_COMMON: [&str; 5] = ["PerfLogs", "Recovery", "Temp", "Users", "Windows"];
/// Subdirectories that identify the directory `Windows`.
const IN_WINDOWS: [&str; 7] = ["Microsoft.NET", "Prefetch", "System32", "SysWOW64", "Tasks", "Temp", "WinSxS"];
const UNIX_TOP: [&str; 7] = ["etc", "home", "opt", "root", "tmp", "usr", "var"];
/// Unix directories in which a one-letter name is a locale or an index, not a drive.
const UNIX_SYSTEM: [&str; 4] = ["etc", "private", "share", "usr"];

/// The root of a host's file system.
pub(super) struct Root {
    /// The drive or device without a final backslash, or `None` on Unix.
    pub(super) drive: Option<Vec<u8>>,
    /// The position of the first component below the root.
    pub(super) start: usize,
    /// The depth of the components that have Velociraptor's escapes.
    pub(super) escaped_depth: Option<usize>,
}

impl Root {
    /// Returns the root that the strongest evidence points to.
    pub(super) fn find(components: &[Component<'_>]) -> Option<Self> {
        let path = Path(components);
        let directories = 0..components.len().saturating_sub(1);
        let first = |test: &dyn Fn(usize) -> Option<Self>| directories.clone().find_map(test);
        // The outermost root wins, so that no directory on the host can replace it. A mounted drive comes late, because
        // it may only store a collection.
        first(&|at| if path.is_mount_point(at) { None } else { path.collector(at) })
            .or_else(|| (0..components.len()).find_map(|at| path.volume(at)))
            .or_else(|| first(&|at| path.windows_directory(at)))
            .or_else(|| path.bare_letter(directories.end))
            .or_else(|| first(&|at| path.collector(at)))
            .or_else(|| first(&|at| path.unix_directory(at)))
    }

    fn windows(drive: &[u8], start: usize) -> Self {
        Self { drive: Some(drive.to_vec()), start, escaped_depth: None }
    }

    fn unix(start: usize) -> Self {
        Self { drive: None, start, escaped_depth: None }
    }
}

/// A stored path. Its methods return the root that the component at a position shows, if any.
struct Path<'a>(&'a [Component<'a>]);

impl Path<'_> {
    /// Recognizes the unmistakable layouts of collectors. `at` must be a directory.
    fn collector(&self, at: usize) -> Option<Root> {
        let Component { name, depth, .. } = self.0[at];
        if name == b"[root]" {
            return Some(Root::unix(at + 1));
        }
        if self.is(at, &["uploads"]) && self.is(at + 1, &ACCESSORS) && self.is_directory(at + 1) {
            return Some(Root { escaped_depth: Some(depth), ..self.velociraptor(at)? });
        }
        if let Some(drive) = device(name) {
            let escaped_depth = name.contains(&b'%').then_some(depth);
            return Some(Root { escaped_depth, ..Root::windows(&drive, at + 1) });
        }
        let is_volume = self.is(at + 1, &WINDOWS_ONLY) || self.is(at + 1, &WINDOWS_COMMON);
        letter(name).filter(|_| is_volume).map(|drive| Root::windows(&drive, at + 1))
    }

    /// Returns the root below `uploads/ACCESSOR`, unless those may be the directories of a web application.
    fn velociraptor(&self, uploads: usize) -> Option<Root> {
        let top = uploads + 2;
        let name = self.0[top].name;
        if let Some(drive) = device(name).or_else(|| letter(name)).filter(|_| self.is_directory(top)) {
            return Some(Root::windows(&drive, top + 1));
        }
        let parent = uploads.checked_sub(1).map_or(&b""[..], |parent| self.0[parent].name);
        let is_collection = self.0[uploads].starts_member
            || parent.starts_with(b"Collection-")
            || parent.starts_with(b"F.")
            || (self.is(top, &UNIX_TOP) && self.is_directory(top));
        is_collection.then(|| Root::unix(top))
    }

    /// Recognizes a member whose path starts with a drive letter, or that is in a disk image.
    fn volume(&self, at: usize) -> Option<Root> {
        let Component { name, starts_member, .. } = self.0[at];
        if !starts_member {
            return None;
        }
        let number = name.strip_prefix(b"partition ");
        let is_partition = number.is_some_and(|number| number.iter().all(u8::is_ascii_digit)) && self.is_directory(at);
        let top = at + usize::from(is_partition);
        if let Some(drive) = upper_case_letter(self.0[top].name).filter(|_| self.is_directory(top)) {
            return Some(Root::windows(&drive, top + 1));
        }
        let container = self.0[at - 1].name.to_ascii_lowercase();
        let is_disk = is_partition || DISK_SUFFIXES.iter().any(|suffix| container.ends_with(suffix.as_bytes()));
        is_disk.then(|| Root::windows(SYSTEM_DRIVE, top))
    }

    /// Recognizes a directory at the top of a mounted or copied Windows volume.
    fn windows_directory(&self, at: usize) -> Option<Root> {
        let is_top = self.is(at, &WINDOWS_ONLY)
            || (self.is(at, &["Windows"]) && self.is(at + 1, &IN_WINDOWS))
            || (self.is(at, &["Users"]) && self.is(at + 2, &["AppData"]));
        if !is_top {
            return None;
        }
        let drive = at.checked_sub(1).and_then(|parent| letter(self.0[parent].name));
        Some(Root::windows(drive.as_deref().unwrap_or(SYSTEM_DRIVE), at))
    }

    /// Recognizes the drive of an extracted collection among the first `count` components. Prefers `C`.
    fn bare_letter(&self, count: usize) -> Option<Root> {
        let candidates = (0..count).take_while(|at| !self.is(*at, &UNIX_SYSTEM));
        let drives = candidates.filter_map(|at| Some((upper_case_letter(self.0[at].name)?, at)));
        let (drive, at) = drives.min_by_key(|(drive, at)| (drive != SYSTEM_DRIVE, *at))?;
        Some(Root::windows(&drive, at + 1))
    }

    /// Recognizes an archive of a Unix file system.
    fn unix_directory(&self, at: usize) -> Option<Root> {
        (self.0[at].starts_member && self.is(at, &UNIX_TOP)).then(|| Root::unix(at))
    }

    fn is(&self, at: usize, names: &[&str]) -> bool {
        let is_named =
            |component: &Component<'_>| names.iter().any(|name| name.as_bytes().eq_ignore_ascii_case(component.name));
        self.0.get(at).is_some_and(is_named)
    }

    /// Returns whether a component is a drive such as `/mnt/c` on the machine that stores the file.
    fn is_mount_point(&self, at: usize) -> bool {
        let Component { name, depth, .. } = self.0[at];
        depth == 0 && at > 0 && self.is(at - 1, &["cygdrive", "media", "mnt"]) && letter(name).is_some()
    }

    fn is_directory(&self, at: usize) -> bool {
        at + 1 < self.0.len()
    }
}

/// Returns the drive for a name such as `C` or `c`.
fn letter(name: &[u8]) -> Option<Vec<u8>> {
    match name {
        [letter] if letter.is_ascii_alphabetic() => Some(vec![letter.to_ascii_uppercase(), b':']),
        _ => None,
    }
}

/// Returns the drive for a name from `C` to `Z`.
fn upper_case_letter(name: &[u8]) -> Option<Vec<u8>> {
    if matches!(name, [b'C'..=b'Z']) { letter(name) } else { None }
}

/// Returns the drive or device for a name such as `C:`, `\\.\C:` or `\\?\GLOBALROOT\Device\…`, which may be escaped.
fn device(name: &[u8]) -> Option<Vec<u8>> {
    if !name.iter().any(|byte| matches!(byte, b'%' | b':' | b'\\')) {
        return None;
    }
    let name = unescape(name);
    let Some(device) = name.strip_prefix(br"\\.\").or_else(|| name.strip_prefix(br"\\?\")) else {
        return letter(name.strip_suffix(b":")?);
    };
    device.strip_suffix(b":").and_then(letter).or_else(|| Some(name.clone()))
}
