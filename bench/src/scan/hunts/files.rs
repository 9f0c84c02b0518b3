//! Creates the corpora of the hunts, in a directory and in a bucket.

use std::collections::BTreeSet;
use std::fmt;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use clap::ValueEnum;
use testcluster::{Delays, S3Proxy, S3Server};

use super::directory::CorpusDir;
use crate::bucket::CLOUD_MS;
use crate::bucket::workloads::{BUCKET, MARKER};
use crate::scan::DEFAULT_SAMPLE_MB;
use crate::scan::command_inputs::scaled;
use crate::scan::many::Options;
use crate::scan::samples::{is_pe, is_program, shuffled};

/// The name of the corpus's directory, and its prefix in the bucket.
pub(super) const PREFIX: &str = "files";

// The sizes of one host at the default `--sample`.
const PE_BYTES: u64 = 155_000_000;
const PROGRAM_BYTES: u64 = 1_500_000_000;
const MANY_PROGRAM_BYTES: u64 = 5_200_000_000;
const LINUX_FILES: u64 = 10_000;
const MAX_LINUX_BYTES: u64 = 1_000_000_000;

/// A file is skipped if it is larger than a host's size divided by this number, because only one core can scan it.
const MAX_FILE_DIVISOR: u64 = 8;
/// Larger files are skipped, to stay below a corpus's default size limit of 512 MiB.
const MAX_FILE_BYTES: u64 = 500_000_000;
/// One in this many files has the marker.
const MARKER_INTERVAL: usize = 50;

/// A corpus that `--corpora` can select.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum CorpusKind {
    /// 155 MB of PE files
    Pe,
    /// 10,000 of the files in `--files`
    Linux,
    /// 10 hosts with those PE files
    PeHosts,
    /// 5 hosts with those Linux files
    LinuxHosts,
    /// 1.5 GB of distinct ELF and PE files from `--programs`
    Programs,
    /// 5.2 GB of such files; skipped if there are fewer
    ManyPrograms,
}

/// The files that each host gets a copy of.
#[derive(Default)]
pub(super) struct Selection {
    pub(super) paths: Vec<PathBuf>,
    bytes: u64,
}

impl CorpusKind {
    /// Returns the directories from which the files are selected.
    pub(super) fn source_dirs<'a>(self, options: &Options<'a>, programs: &'a [PathBuf]) -> &'a [PathBuf] {
        match self {
            Self::Pe | Self::PeHosts => options.pe,
            Self::Linux | Self::LinuxHosts => options.files,
            Self::Programs | Self::ManyPrograms => programs,
        }
    }

    /// Returns the size at which the selection stops.
    pub(super) fn wanted_bytes(self, options: &Options) -> u64 {
        let bytes = match self {
            Self::Pe | Self::PeHosts => PE_BYTES,
            Self::Linux | Self::LinuxHosts => MAX_LINUX_BYTES,
            Self::Programs => PROGRAM_BYTES,
            Self::ManyPrograms => MANY_PROGRAM_BYTES,
        };
        scaled(bytes, options)
    }

    /// Selects the files of one host from `dirs`.
    pub(super) fn select(self, options: &Options, dirs: &[PathBuf]) -> Result<Selection> {
        let bytes = self.wanted_bytes(options);
        match self {
            Self::Pe | Self::PeHosts => sample(dirs, bytes, usize::MAX, |path, _| is_pe(path)),
            Self::Linux | Self::LinuxHosts => {
                let count = usize::try_from(LINUX_FILES * (options.sample_bytes / 1_000_000) / DEFAULT_SAMPLE_MB)?;
                sample(dirs, bytes, count, |path, _| File::open(path).is_ok())
            }
            Self::Programs | Self::ManyPrograms => distinct_programs(dirs, bytes),
        }
    }

    /// Returns the reason to skip this corpus, or `None` if `selection` has enough files.
    pub(super) fn skip_reason(self, selection: &Selection, wanted_bytes: u64) -> Option<String> {
        if self == Self::ManyPrograms && selection.bytes < wanted_bytes {
            return Some(format!(
                "only {} of {} MB were found; add directories of programs with --extra-programs (see bench/README.md)",
                selection.bytes / 1_000_000,
                wanted_bytes / 1_000_000
            ));
        }
        selection.paths.is_empty().then(|| "no files were found".to_owned())
    }

    /// Copies `originals` to each host under `root`, and appends the marker to some of them.
    pub(super) fn copy(self, originals: &[PathBuf], root: &Path) -> Result<()> {
        let hosts: Vec<_> = (0..self.hosts()).map(|host| format!("{PREFIX}/host-{host}")).collect();
        for host in &hosts {
            fs::create_dir_all(root.join(host)).with_context(|| format!("failed to create {host}"))?;
        }
        for (number, original) in originals.iter().enumerate() {
            let mut content = fs::read(original).with_context(|| format!("failed to read {}", original.display()))?;
            if number.is_multiple_of(MARKER_INTERVAL) {
                content.extend_from_slice(MARKER.as_bytes());
            }
            // curl downloads the keys without escaping them.
            let name = original.file_name().unwrap_or_default().to_string_lossy();
            let name = name.replace(|character: char| !character.is_ascii_alphanumeric() && character != '.', "_");
            for host in &hosts {
                let key = format!("{host}/{number:05}-{name}");
                fs::write(root.join(&key), &content).with_context(|| format!("failed to write {key}"))?;
            }
        }
        Ok(())
    }

    fn hosts(self) -> usize {
        match self {
            Self::Pe | Self::Linux | Self::Programs | Self::ManyPrograms => 1,
            Self::PeHosts => 10,
            Self::LinuxHosts => 5,
        }
    }
}

/// Selects programs that differ in size, and therefore in content.
fn distinct_programs(dirs: &[PathBuf], bytes: u64) -> Result<Selection> {
    let mut sizes = BTreeSet::new();
    sample(dirs, bytes, usize::MAX, |path, size| is_program(path) && sizes.insert(size))
}

/// Selects wanted files in a seeded order, until they reach `bytes` or `count`. Skips missing directories.
fn sample(
    dirs: &[PathBuf],
    bytes: u64,
    count: usize,
    mut is_wanted: impl FnMut(&Path, u64) -> bool,
) -> Result<Selection> {
    let dirs: Vec<_> = dirs.iter().filter(|dir| dir.is_dir()).cloned().collect();
    let max_file_bytes = MAX_FILE_BYTES.min(bytes / MAX_FILE_DIVISOR);
    let mut selection = Selection::default();
    for (path, size) in shuffled(&dirs)? {
        if selection.bytes >= bytes || selection.paths.len() >= count {
            break;
        }
        if size <= max_file_bytes && is_wanted(&path, size) {
            selection.paths.push(path);
            selection.bytes += size;
        }
    }
    Ok(selection)
}

/// An S3 server behind a proxy with the delays of a cloud bucket.
pub(super) struct Bucket {
    pub(super) proxy: S3Proxy,
    server: S3Server,
}

impl Bucket {
    fn start() -> Result<Self> {
        let server = S3Server::start_with_keep_alive_or_skip(BUCKET).context("failed to start the S3 server")?;
        let proxy = S3Proxy::start(server.address())?;
        proxy.set_delays(Delays::cloud(Duration::from_millis(CLOUD_MS)));
        Ok(Self { proxy, server })
    }
}

/// The files of all hosts.
pub(super) struct Corpus {
    pub(super) label: String,
    pub(super) path: PathBuf,
    /// A bucket with the same files, if one was requested.
    pub(super) bucket: Option<Bucket>,
    pub(super) files: usize,
    /// Number of files that have the marker.
    pub(super) marked: usize,
    _dir: CorpusDir,
}

impl Corpus {
    /// Reads the files of a filled directory into the page cache, and uploads them if `has_bucket` is set.
    pub(super) fn load(kind: CorpusKind, dir: CorpusDir, has_bucket: bool) -> Result<Self> {
        let path = dir.path().join(PREFIX);
        let bucket = has_bucket.then(Bucket::start).transpose()?;
        let mut files = shuffled(std::slice::from_ref(&path))?;
        files.sort();
        let mut bytes = 0_u64;
        let mut marked = 0;
        for (file, size) in &files {
            let content = fs::read(file).with_context(|| format!("failed to read {}", file.display()))?;
            bytes += size;
            if content.ends_with(MARKER.as_bytes()) {
                marked += 1;
            }
            if let Some(bucket) = &bucket {
                let key = format!("{PREFIX}/{}", relative(&file.to_string_lossy()));
                bucket.server.put(&key, &content)?;
            }
        }
        let label = format!("{kind} ({} MB)", bytes.div_ceil(1_000_000));
        Ok(Self { label, path, bucket, files: files.len(), marked, _dir: dir })
    }
}

/// Returns the host and name of a file, which are the same in the directory and in the bucket.
pub(super) fn relative(path: &str) -> &str {
    path.rmatch_indices('/').nth(1).map_or(path, |(position, _)| &path[position + 1..])
}

impl fmt::Display for CorpusKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Pe => f.write_str("PE files"),
            Self::Linux => f.write_str("Linux files"),
            Self::PeHosts => write!(f, "{} hosts with PE files", self.hosts()),
            Self::LinuxHosts => write!(f, "{} hosts with Linux files", self.hosts()),
            Self::Programs => f.write_str("distinct programs"),
            Self::ManyPrograms => f.write_str("many distinct programs"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_get_equal_copies_with_markers() {
        let dir = tempfile::tempdir().unwrap();
        let originals = ["a b.dll", "c"].map(|name| dir.path().join(name));
        for original in &originals {
            fs::write(original, "text").unwrap();
        }
        let copies = CorpusDir::new(None, "hosts", String::new()).unwrap();
        copies.fill(|root| CorpusKind::LinuxHosts.copy(&originals, root)).unwrap();
        let corpus = Corpus::load(CorpusKind::LinuxHosts, copies, false).unwrap();
        assert_eq!((corpus.files, corpus.marked), (10, 5));
        for host in ["host-0", "host-4"] {
            let read = |name: &str| fs::read_to_string(corpus.path.join(host).join(name)).unwrap();
            assert_eq!(read("00000-a_b.dll"), format!("text{MARKER}"));
            assert_eq!(read("00001-c"), "text");
        }
    }

    #[test]
    fn distinct_programs_exclude_copies_and_data() {
        let dir = tempfile::tempdir().unwrap();
        for (name, content) in [("a", "\x7fELF1"), ("b", "\x7fELF1"), ("c", "MZ1234"), ("d", "plain text")] {
            fs::write(dir.path().join(name), content).unwrap();
        }
        let programs = distinct_programs(&[dir.path().to_owned()], 1_000).unwrap();
        let mut contents: Vec<_> = programs.paths.iter().map(|path| fs::read_to_string(path).unwrap()).collect();
        contents.sort();
        assert_eq!(contents, ["MZ1234", "\x7fELF1"]);
    }

    #[test]
    fn many_programs_are_skipped_below_their_size() {
        let selection = Selection { paths: vec![PathBuf::from("a")], bytes: 2_000_000 };
        assert_eq!(
            CorpusKind::ManyPrograms.skip_reason(&selection, 5_000_000).unwrap(),
            "only 2 of 5 MB were found; add directories of programs with --extra-programs (see bench/README.md)"
        );
        assert_eq!(CorpusKind::ManyPrograms.skip_reason(&selection, 2_000_000), None);
        assert_eq!(CorpusKind::Programs.skip_reason(&selection, 5_000_000), None);
        assert_eq!(CorpusKind::Pe.skip_reason(&Selection::default(), 5_000_000).unwrap(), "no files were found");
    }
}
