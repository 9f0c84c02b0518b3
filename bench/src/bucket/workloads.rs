//! Fills the bucket with this machine's files, and plants a marker in some of them so that every hunt has findings.

use std::fs;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use download::RANGE_BYTES;
use testcluster::S3Server;

use crate::generate::Distinct;
use crate::scan::{DEMO_DIRS, samples::shuffled};

/// Name of the bucket.
pub(crate) const BUCKET: &str = "bench";
/// The planted text. Each of the following rules matches a part of it.
pub(crate) const MARKER: &str = " quartz-heron-7f3a lantern-moth-91c4 ";
pub(crate) const FIRST_RULE: &str = r#"rule planted { strings: $a = "quartz-heron-7f3a" condition: $a }"#;
pub(crate) const NEW_RULE: &str = r#"rule fresh { strings: $a = "lantern-moth-91c4" condition: $a }"#;

/// One in this many small files has the marker.
const MARKER_INTERVAL: usize = 100;
const FILES_PER_DIR: usize = 1000;
const LARGE_BYTES: usize = 120_000_000;

/// The objects under one prefix.
pub(super) struct Workload {
    /// The prefix, without a slash.
    pub(super) name: &'static str,
    /// Keys relative to the prefix.
    pub(super) keys: Vec<String>,
    /// Number of requests that read each object or range once.
    pub(super) reads: u64,
    /// Number of objects that have the marker.
    pub(super) marked: usize,
    distinct: Distinct,
}

impl Workload {
    fn new(name: &'static str) -> Self {
        Self { name, keys: Vec::new(), reads: 0, marked: 0, distinct: Distinct::default() }
    }

    pub(super) fn url(&self) -> String {
        format!("s3://{BUCKET}/{}", self.name)
    }

    /// Stores the next object. The marker overwrites its middle.
    fn add(&mut self, server: &S3Server, mut content: Vec<u8>, is_marked: bool) -> Result<()> {
        if is_marked {
            let start = content.len().saturating_sub(MARKER.len()) / 2;
            content.resize(content.len().max(MARKER.len()), 0);
            content[start..start + MARKER.len()].copy_from_slice(MARKER.as_bytes());
            self.marked += 1;
        }
        let content = self.distinct.pad(content);
        let key = format!("{:04}/{:07}", self.keys.len() / FILES_PER_DIR, self.keys.len());
        server.put(&format!("{}/{key}", self.name), &content)?;
        self.keys.push(key);
        self.reads += (content.len() as u64).div_ceil(RANGE_BYTES).max(1);
        Ok(())
    }
}

/// Stores the small files, and then the large ones if there are any. Large files are concatenations of small ones.
pub(super) fn create(server: &S3Server, small_files: usize, large_files: usize) -> Result<Vec<Workload>> {
    let dirs: Vec<_> = DEMO_DIRS.into_iter().map(PathBuf::from).filter(|dir| dir.is_dir()).collect();
    let mut files = shuffled(&dirs)?;
    files.retain(|(path, size)| *size <= RANGE_BYTES && fs::File::open(path).is_ok());
    ensure!(!files.is_empty(), "there are no readable files in {}", DEMO_DIRS.join(", "));

    let (mut small, mut large) = (Workload::new("small"), Workload::new("large"));
    let mut bytes = 0;
    for (number, (path, size)) in files.iter().cycle().take(small_files).enumerate() {
        small.add(server, fs::read(path)?, number % MARKER_INTERVAL == 0)?;
        bytes += size;
    }
    println!("small: {small_files} files, {} MB; large: {large_files} files of 120 MB", bytes / 1_000_000);

    let mut paths = files.iter().cycle();
    for _ in 0..large_files {
        let mut content = Vec::new();
        while content.len() < LARGE_BYTES
            && let Some((path, _)) = paths.next()
        {
            content.extend(fs::read(path)?);
        }
        content.truncate(LARGE_BYTES);
        large.add(server, content, true)?;
    }
    Ok([small, large].into_iter().filter(|workload| !workload.keys.is_empty()).collect())
}
