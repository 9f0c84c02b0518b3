//! Maps this machine's files to their packages, using the dpkg database.
//!
//! Hunts look up files by SHA-256, but dpkg records only the MD5 of each installed file. This module computes both
//! digests in one pass. If the MD5 equals dpkg's, the file is unmodified and its SHA-256 is mapped to the package.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    fs::{self, File},
    io::{self, BufWriter, Read as _, Write as _},
    ops::Bound,
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
    sync::atomic::{AtomicU64, AtomicUsize, Ordering},
};

use anyhow::{Context as _, Result, anyhow};
use cli::render::{bytes, count};
use md5::Md5;
use serde::Serialize;
use sha2::{Digest as _, Sha256};

const DPKG: &str = "/var/lib/dpkg";
const READ_BYTES: usize = 256 << 10;

/// The dataset row for one file content.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(super) struct Row {
    /// The key, in lowercase hex.
    sha256: String,
    pub(super) package: String,
    pub(super) version: String,
    arch: String,
    known_good: bool,
    /// Number of packaged files with this content. Only the second version of the demo dataset has this column.
    #[serde(skip_serializing_if = "Option::is_none")]
    prevalence: Option<u64>,
}

/// The result of hashing the files of all packages.
#[derive(Debug, Default)]
pub(super) struct Packages {
    /// Rows by SHA-256. If several packages contain identical files, the row names the first of them in dpkg's `status`
    /// file.
    rows: BTreeMap<[u8; 32], Row>,
    pub(super) packages: usize,
    pub(super) files: u64,
}

/// The progress of [`Packages::read`], which another thread can display.
#[derive(Debug, Default)]
pub(super) struct HashProgress {
    /// Number of files to hash, or 0 while the dpkg database is being read.
    files: AtomicU64,
    files_done: AtomicU64,
    bytes_done: AtomicU64,
}

impl fmt::Display for HashProgress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [files, done, size] =
            [&self.files, &self.files_done, &self.bytes_done].map(|counter| counter.load(Ordering::Relaxed));
        match files {
            0 => f.write_str("reading the dpkg database"),
            _ => write!(f, "hashed {}/{} files  {}", count(done), count(files), bytes(size)),
        }
    }
}

/// A file in the dpkg database.
#[derive(Debug, PartialEq, Eq)]
struct PackagedFile {
    path: PathBuf,
    md5: [u8; 16],
    package: usize,
}

#[derive(Debug, PartialEq, Eq)]
struct Package {
    name: String,
    version: String,
    arch: String,
}

/// Returns whether this machine has a dpkg database.
pub(super) fn has_dpkg() -> bool {
    Path::new(DPKG).join("status").is_file()
}

impl Packages {
    /// Hashes the packaged files at or below `paths`, which must not overlap. Blocks, and uses all cores.
    pub(super) fn read(paths: &BTreeSet<PathBuf>, progress: &HashProgress) -> Result<Self> {
        Self::read_from(Path::new(DPKG), Path::new("/"), paths, progress)
    }

    fn read_from(dpkg: &Path, root: &Path, paths: &BTreeSet<PathBuf>, progress: &HashProgress) -> Result<Self> {
        let status = dpkg.join("status");
        let status = fs::read_to_string(&status).with_context(|| format!("failed to read {}", status.display()))?;
        let packages = installed_packages(&status);
        let mut recorded = Vec::new();
        for (number, package) in packages.iter().enumerate() {
            recorded.extend(package_files(dpkg, root, number, package, paths)?);
        }
        progress.files.store(recorded.len() as u64, Ordering::Relaxed);
        let next = AtomicUsize::new(0);
        let threads = std::thread::available_parallelism().map_or(1, usize::from);
        let read = std::thread::scope(|scope| {
            let threads: Vec<_> =
                (0..threads).map(|_| scope.spawn(|| hash_files(&recorded, &next, progress))).collect();
            threads
                .into_iter()
                .map(|thread| thread.join().map_err(|_| anyhow!("a hashing thread panicked")))
                .collect::<Result<Vec<_>>>()
        })?;
        let mut found: Vec<_> = read.into_iter().flatten().collect();
        // Sort, so that the result does not depend on thread scheduling.
        found.sort_unstable_by_key(|(number, _)| *number);
        let mut all = Self::default();
        let mut seen = BTreeSet::new();
        for (number, sha256) in found {
            let index = recorded[number].package;
            let Package { name, version, arch } = &packages[index];
            seen.insert(index);
            all.files += 1;
            let row = all.rows.entry(sha256).or_insert_with(|| Row {
                sha256: types::Digest::from_bytes(sha256).to_string(),
                package: name.clone(),
                version: version.clone(),
                arch: arch.clone(),
                known_good: true,
                prevalence: Some(0),
            });
            row.prevalence = row.prevalence.map(|files| files + 1);
        }
        all.packages = seen.len();
        Ok(all)
    }

    /// Writes the rows as JSON Lines, ordered by digest. If `prevalence` is true, the rows include the prevalence
    /// column.
    pub(super) fn write(&self, path: &Path, prevalence: bool) -> Result<()> {
        let failed = || format!("failed to write {}", path.display());
        let mut file = BufWriter::new(File::create(path).with_context(failed)?);
        for row in self.rows.values() {
            let row = Row { prevalence: row.prevalence.filter(|_| prevalence), ..row.clone() };
            serde_json::to_writer(&mut file, &row).with_context(failed)?;
            file.write_all(b"\n").with_context(failed)?;
        }
        file.into_inner().map_err(io::IntoInnerError::into_error).and_then(|file| file.sync_all()).with_context(failed)
    }
}

/// Parses the installed packages from dpkg's `status` file.
fn installed_packages(status: &str) -> Vec<Package> {
    let paragraph = |text: &str| {
        let field = |name: &str| text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
        (field("Status")? == "install ok installed").then_some(())?;
        let owned = |name| field(name).map(str::to_owned);
        Some(Package { name: owned("Package")?, version: owned("Version")?, arch: owned("Architecture")? })
    };
    status.split("\n\n").filter_map(paragraph).collect()
}

/// Returns a package's recorded files. dpkg does not list configuration files here, since users change them.
fn package_files(
    dpkg: &Path,
    root: &Path,
    number: usize,
    package: &Package,
    paths: &BTreeSet<PathBuf>,
) -> Result<Vec<PackagedFile>> {
    let Package { name, arch, .. } = package;
    let info = dpkg.join("info");
    // Multi-arch packages have the architecture in the file name.
    for file in [format!("{name}.md5sums"), format!("{name}:{arch}.md5sums")] {
        let path = info.join(file);
        match fs::read_to_string(&path) {
            Ok(text) => {
                let files = text.lines().filter_map(|line| parse_md5sums_line(line, root, number));
                return Ok(files.filter(|file| is_below(&file.path, root, paths)).collect());
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error).with_context(|| format!("failed to read {}", path.display())),
        }
    }
    Ok(Vec::new()) // a package without files
}

/// Parses a line of the form `MD5  PATH`, where the path has no leading slash.
fn parse_md5sums_line(line: &str, root: &Path, package: usize) -> Option<PackagedFile> {
    let (digits, path) = line.split_once("  ")?;
    let mut md5 = [0; 16];
    for (byte, offset) in md5.iter_mut().zip((0..).step_by(2)) {
        *byte = u8::from_str_radix(digits.get(offset..offset + 2)?, 16).ok()?;
    }
    (digits.len() == 32).then(|| PackagedFile { path: root.join(path), md5, package })
}

/// Returns whether `path` is at or below one of `paths`, which must not overlap. To support a merged `/usr`, a path
/// such as `/bin/ls` also counts as `/usr/bin/ls`.
fn is_below(path: &Path, root: &Path, paths: &BTreeSet<PathBuf>) -> bool {
    let Ok(relative) = path.strip_prefix(root) else { return false };
    let first = relative.iter().next().and_then(|name| name.to_str());
    let merged = matches!(first, Some("bin" | "sbin" | "lib" | "lib32" | "lib64" | "libx32"))
        .then(|| root.join("usr").join(relative));
    // Paths sort by component, so only the nearest predecessor can be an ancestor.
    let is_covered = |path: &Path| {
        let nearest = paths.range::<Path, _>((Bound::Unbounded, Bound::Included(path))).next_back();
        nearest.is_some_and(|nearest| path.starts_with(nearest))
    };
    is_covered(path) || merged.as_deref().is_some_and(is_covered)
}

/// Hashes files from the shared list until none is left. Returns the index and SHA-256 of each unmodified file.
fn hash_files(recorded: &[PackagedFile], next: &AtomicUsize, progress: &HashProgress) -> Vec<(usize, [u8; 32])> {
    let mut found = Vec::new();
    let mut buffer = vec![0; READ_BYTES];
    loop {
        let number = next.fetch_add(1, Ordering::Relaxed);
        let Some(file) = recorded.get(number) else { return found };
        // An unreadable file cannot be verified, so it is treated as modified.
        if let Ok((md5, sha256, bytes)) = digests(&file.path, &mut buffer) {
            progress.bytes_done.fetch_add(bytes, Ordering::Relaxed);
            if md5 == file.md5 {
                found.push((number, sha256));
            }
        }
        progress.files_done.fetch_add(1, Ordering::Relaxed);
    }
}

fn digests(path: &Path, buffer: &mut [u8]) -> io::Result<([u8; 16], [u8; 32], u64)> {
    // Do not follow links, which hunts skip too, and do not block on a FIFO.
    let flags = rustix::fs::OFlags::NOFOLLOW | rustix::fs::OFlags::NONBLOCK;
    let flags = i32::try_from(flags.bits()).map_err(io::Error::other)?;
    let mut file = File::options().read(true).custom_flags(flags).open(path)?;
    if !file.metadata()?.is_file() {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    corpus::atime::preserve(&file);
    let (mut md5, mut sha256, mut bytes) = (Md5::new(), Sha256::new(), 0);
    loop {
        match file.read(buffer) {
            Ok(0) => return Ok((md5.finalize().into(), sha256.finalize().into(), bytes)),
            Ok(read) => {
                md5.update(&buffer[..read]);
                sha256.update(&buffer[..read]);
                bytes += read as u64;
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hex(digest: &[u8]) -> String {
        digest.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    /// Creates a file system with 2 packages. The second has been removed except for its configuration.
    fn machine() -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path();
        let write = |path: &str, text: &str| {
            let path = root.join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        };
        write("usr/bin/same", "as installed");
        write("usr/share/copy", "as installed");
        write("usr/bin/changed", "by somebody");
        write("etc/elsewhere", "as installed");
        let md5 = hex(&Md5::digest("as installed"));
        let lines = ["usr/bin/same", "usr/bin/changed", "usr/bin/gone", "usr/share/copy", "etc/elsewhere"];
        let lines: String = lines.iter().map(|path| format!("{md5}  {path}\n")).collect();
        write("dpkg/info/tool:amd64.md5sums", &format!("{lines}nonsense\n"));
        write("dpkg/info/old.md5sums", &format!("{md5}  usr/bin/same\n"));
        write(
            "dpkg/status",
            "Package: old\nStatus: deinstall ok config-files\nVersion: 1\nArchitecture: all\n\n\
             Package: tool\nStatus: install ok installed\nArchitecture: amd64\nVersion: 2:1.0-3\nDescription: x\n",
        );
        dir
    }

    #[test]
    fn only_unmodified_files_get_rows() {
        let machine = machine();
        let root = machine.path();
        let progress = HashProgress::default();
        assert_eq!(progress.to_string(), "reading the dpkg database");
        let packages = Packages::read_from(&root.join("dpkg"), root, &[root.join("usr")].into(), &progress).unwrap();
        assert_eq!(progress.to_string(), "hashed 4/4 files  35 B");
        assert_eq!((packages.packages, packages.files, packages.rows.len()), (1, 2, 1));
        let sha256 = hex(&Sha256::digest("as installed"));
        let row = packages.rows.values().next().unwrap();
        assert_eq!(
            (row.sha256.as_str(), row.package.as_str(), row.version.as_str()),
            (sha256.as_str(), "tool", "2:1.0-3")
        );
        let file = root.join("facts.jsonl");
        packages.write(&file, false).unwrap();
        let line = format!(
            "{{\"sha256\":\"{sha256}\",\"package\":\"tool\",\"version\":\"2:1.0-3\",\"arch\":\"amd64\",\"known_good\":true}}\n"
        );
        assert_eq!(fs::read_to_string(&file).unwrap(), line);
        packages.write(&file, true).unwrap();
        assert!(fs::read_to_string(&file).unwrap().contains("\"prevalence\":2"));
    }

    #[test]
    fn merged_usr_paths_are_recognized() {
        let dirs = BTreeSet::from([PathBuf::from("/usr/bin")]);
        assert!(is_below(Path::new("/bin/ls"), Path::new("/"), &dirs));
        assert!(is_below(Path::new("/usr/bin/ls"), Path::new("/"), &dirs));
        assert!(!is_below(Path::new("/usr/lib/x"), Path::new("/"), &dirs));
    }

    #[test]
    fn files_and_directories_select_only_themselves_and_their_contents() {
        let paths = BTreeSet::from(["/usr/bin/ls", "/usr/lib", "/usr/lib-old"].map(PathBuf::from));
        for (path, expected) in
            [("/bin/ls", true), ("/usr/bin/lsblk", false), ("/usr/bin/cp", false), ("/usr/lib/z/z", true)]
        {
            assert_eq!(is_below(Path::new(path), Path::new("/"), &paths), expected, "{path}");
        }
    }

    #[test]
    fn links_and_directories_are_not_hashed() {
        let dir = tempfile::tempdir().unwrap();
        let link = dir.path().join("link");
        std::os::unix::fs::symlink("/bin/true", &link).unwrap();
        assert!(digests(&link, &mut [0; 16]).is_err());
        assert!(digests(dir.path(), &mut [0; 16]).is_err());
    }
}
