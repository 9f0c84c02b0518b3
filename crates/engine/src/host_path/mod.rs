//! Derives the path that a collected file had on its host, from the path at which it is stored.
//!
//! The result depends only on the stored path, and takes linear time.

mod root;

use types::{ContentEncoding, MEMBER_SEPARATOR};

use self::root::Root;

/// The suffixes of the formats that compress a single file.
const COMPRESSED_SUFFIXES: [&[u8]; 7] = [b".gz", b".bz2", b".xz", b".zst", b".lz4", b".lzma", b".br"];

/// A file's place on its host.
#[derive(Debug)]
pub(crate) struct HostPath {
    /// The directory with a final separator, or empty if the file has none.
    prefix: Vec<u8>,
    /// The length of `prefix` without that separator. A root keeps it.
    directory_bytes: usize,
    name: Vec<u8>,
}

/// One name in a stored path.
#[derive(Clone, Copy)]
struct Component<'a> {
    name: &'a [u8],
    /// The number of archives that contain it.
    depth: usize,
    /// Whether it is the first name in the path of a member.
    starts_member: bool,
}

impl HostPath {
    /// Interprets `stored`, in which [`MEMBER_SEPARATOR`] leads into an archive. Archives below the root of the host
    /// count as directories. A path that shows no root stays as it is.
    pub(crate) fn new(stored: &[u8]) -> Self {
        let components = components(stored);
        let root = Root::find(&components);
        let (file, directories) = components.split_last().expect("a path has at least one component");
        let name_of = |component: &Component<'_>| match &root {
            Some(root) if root.escaped_depth == Some(component.depth) => unescape(component.name),
            Some(_) | None => component.name.to_vec(),
        };
        let (mut prefix, separator, start) = match &root {
            Some(Root { drive: Some(drive), start, .. }) => ([drive.as_slice(), b"\\"].concat(), b'\\', *start),
            Some(Root { drive: None, start, .. }) => (b"/".to_vec(), b'/', *start),
            None => (Vec::new(), b'/', 0),
        };
        let root_bytes = prefix.len().max(1);
        for directory in &directories[start..] {
            prefix.extend(name_of(directory));
            prefix.push(separator);
        }
        let directory_bytes = if prefix.len() > root_bytes { prefix.len() - 1 } else { prefix.len() };
        Self { prefix, directory_bytes, name: name_of(file) }
    }

    pub(crate) fn directory(&self) -> &[u8] {
        &self.prefix[..self.directory_bytes]
    }

    /// Returns the directory with a final separator.
    pub(crate) fn prefix(&self) -> &[u8] {
        &self.prefix
    }

    pub(crate) fn name(&self) -> &[u8] {
        &self.name
    }
}

/// Splits a stored path. The content of a compressed file takes that file's place.
fn components(stored: &[u8]) -> Vec<Component<'_>> {
    let mut components: Vec<Component<'_>> = Vec::new();
    let mut start = 0;
    let separators = (0..stored.len()).filter(|at| stored[*at..].starts_with(MEMBER_SEPARATOR.as_bytes()));
    for end in separators.chain([stored.len()]) {
        let member = &stored[start..end];
        start = end + MEMBER_SEPARATOR.len();
        if let Some(container) = components.last_mut()
            && let Some(name) = decompressed_name(container.name, member)
        {
            container.name = name;
            continue;
        }
        let depth = components.last().map_or(0, |container| container.depth + 1);
        for (position, name) in member.split(|byte| *byte == b'/').enumerate() {
            // A tar file may hold absolute paths.
            let is_first = components.last().is_some_and(|last| last.depth < depth);
            let is_leading_slash = depth > 0 && position == 0 && name.is_empty() && !member.is_empty();
            if !is_leading_slash {
                components.push(Component { name, depth, starts_member: is_first });
            }
        }
    }
    components
}

/// Returns the name of `member` if it is the whole content of the compressed file `container`.
fn decompressed_name<'a>(container: &[u8], member: &'a [u8]) -> Option<&'a [u8]> {
    if let Some(name) = member.strip_prefix(ContentEncoding::MEMBER_PREFIX.as_bytes()) {
        return (name == container).then_some(name);
    }
    let suffix = container.strip_prefix(member)?;
    COMPRESSED_SUFFIXES.iter().any(|known| known.eq_ignore_ascii_case(suffix)).then_some(member)
}

/// Decodes the `%XX` escapes of a name, except that of the NUL byte.
fn unescape(name: &[u8]) -> Vec<u8> {
    let digit = |byte: &u8| char::from(*byte).to_digit(16);
    let mut decoded = Vec::with_capacity(name.len());
    let mut rest = name;
    while let Some((first, others)) = rest.split_first() {
        if let [b'%', high, low, after @ ..] = rest
            && let (Some(high), Some(low)) = (digit(high), digit(low))
            && let Ok(byte @ 1..) = u8::try_from(high * 16 + low)
        {
            decoded.push(byte);
            rest = after;
        } else {
            decoded.push(*first);
            rest = others;
        }
    }
    decoded
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assert_directories(cases: &[(&str, &str)]) {
        for (stored, expected) in cases {
            let path = HostPath::new(stored.as_bytes());
            assert_eq!(String::from_utf8_lossy(path.directory()), *expected, "{stored}");
        }
    }

    #[test]
    fn kape_collections_have_their_drives() {
        assert_directories(&[
            ("/in/2026-01-02T100000_WS.zip!/C/Windows/System32/config/SAM", r"C:\Windows\System32\config"),
            ("/in/WS.zip!/D/data/a.exe", r"D:\data"),
            ("/in/WS.zip!/C/$MFT", r"C:\"),
            ("/in/WS.zip!/out/c/Users/ada/a", r"C:\Users\ada"),
            ("/in/WS.zip!/WS.vhdx!/partition 1/E/tools/a", r"E:\tools"),
            ("/in/WS.zip!/VSS3/Windows/System32/config/SAM", r"C:\Windows\System32\config"),
            ("/cases/WS/C/Users/ada/[root]/a.zip!/D/Users/b", r"C:\Users\ada\[root]\a.zip\D\Users"),
            ("/mnt/d/Users/analyst/WS.zip!/C/tools/a", r"C:\tools"),
            ("/mnt/d/Users/ada/a", r"D:\Users\ada"),
            ("/mnt/E/cases/WS/C/tools/R/a", r"C:\tools\R"),
            ("/mnt/c/Users/analyst/WS/D/Users/ada/a", r"D:\Users\ada"),
            ("s3://cases/WS/C/Program Files (x86)/ScreenConnect/a", r"C:\Program Files (x86)\ScreenConnect"),
        ]);
    }

    #[test]
    fn velociraptor_collections_are_unescaped() {
        let shadow = "/c.zip!/uploads/ntfs/%5C%5C%3F%5CGLOBALROOT%5CDevice%5CHarddiskVolumeShadowCopy1/Windows/a";
        assert_directories(&[
            ("/c.zip!/uploads/auto/C%3A/Users/ada/%2Essh/id", r"C:\Users\ada\.ssh"),
            ("/c.zip!/data.zip!/uploads/ntfs/%5C%5C.%5CD%3A/$Extend/$UsnJrnl%3A$J", r"D:\$Extend"),
            ("/c.zip!/uploads/file/C/tools/a", r"C:\tools"),
            (shadow, r"\\?\GLOBALROOT\Device\HarddiskVolumeShadowCopy1\Windows"),
            ("/cases/WS/uploads/auto/C%3A/100%25/a.zip!/50%25/b", r"C:\100%\a.zip\50%25"),
            ("/c.zip!/uploads/auto/flash/nsconfig/a", "/flash/nsconfig"),
            ("/cases/web/uploads/file/var/log/bash.log", "/var/log"),
        ]);
        let name = |stored: &str| HostPath::new(stored.as_bytes()).name().to_vec();
        assert_eq!(name("/c.zip!/uploads/auto/root/%2Ebash_history"), b".bash_history");
        assert_eq!(name("/c.zip!/uploads/auto/root/a%00%zz%4"), b"a%00%zz%4");
        assert_eq!(name("/in/100%25.txt"), b"100%25.txt");
    }

    #[test]
    fn unix_collections_start_at_their_root() {
        assert_directories(&[
            ("/in/uac-ns-netscaler-20260102100000.tar.gz!/[root]/var/log/bash.log", "/var/log"),
            ("/in/uac.tar.gz!/[root]/var/log/bash.log.0.gz!/bash.log.0", "/var/log"),
            ("/in/uac.tar.gz!/[root]/usr/share/help/C/Windows/a", "/usr/share/help/C/Windows"),
            ("/mnt/c/Users/analyst/uac/[root]/a", "/"),
            ("/in/logs.tar!//var/log/sh.log", "/var/log"),
        ]);
    }

    #[test]
    fn volumes_without_a_letter_are_drive_c() {
        assert_directories(&[
            ("/in/a.vhdx!/partition 2/tools/a.zip!/b/c", r"C:\tools\a.zip\b"),
            ("/in/a.img!/tools/a", r"C:\tools"),
            ("/in/a.zip!/Windows/Temp/a", r"C:\Windows\Temp"),
            ("/mnt/image/Windows/System32/config/SAM", r"C:\Windows\System32\config"),
            ("/mnt/image/Users/ada/AppData/a", r"C:\Users\ada\AppData"),
        ]);
    }

    #[test]
    fn other_files_keep_their_directories() {
        assert_directories(&[
            ("/var/log/bash.log", "/var/log"),
            ("/a", "/"),
            ("a", ""),
            ("", ""),
            ("!/dir/a", "/dir"),
            ("/Users/ada/a.zip!/b/c", "/Users/ada/a.zip/b"),
            ("/usr/share/help/C/index", "/usr/share/help/C"),
            ("/srv/www/uploads/file/shell.php", "/srv/www/uploads/file"),
            ("/in/C", "/in"),
            ("s3://bucket/dir/a!/content-encoding/a", "s3://bucket/dir"),
        ]);
    }
}
