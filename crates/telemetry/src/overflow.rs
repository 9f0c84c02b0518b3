//! The file that receives the audit records that standard error does not accept.

use std::{
    env,
    fs::File,
    io::{self, ErrorKind, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::PathBuf,
    process,
    time::SystemTime,
};

/// Maximum size of the file. This is about a million records.
const MAX_BYTES: usize = 256 << 20;

/// A file that is created on first use.
#[derive(Debug, Default)]
pub(crate) struct OverflowFile {
    /// `None` selects the temporary directory.
    dir: Option<PathBuf>,
    opened: Option<(File, PathBuf)>,
    bytes: usize,
}

impl OverflowFile {
    pub(crate) fn set_dir(&mut self, dir: PathBuf) {
        self.dir = Some(dir);
    }

    /// Appends whole lines, and returns the file's path.
    pub(crate) fn append(&mut self, records: &[u8]) -> io::Result<PathBuf> {
        if self.bytes + records.len() > MAX_BYTES {
            return Err(ErrorKind::FileTooLarge.into());
        }
        let opened = match self.opened.take() {
            Some(opened) => opened,
            None => self.create()?,
        };
        let (file, path) = self.opened.insert(opened);
        file.write_all(records)?;
        self.bytes += records.len();
        Ok(path.clone())
    }

    fn create(&self) -> io::Result<(File, PathBuf)> {
        // In a container, every run has the same process ID.
        let nanos = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos();
        let name = format!("dragnet-audit-{nanos}-{}.log", process::id());
        let path = self.dir.clone().unwrap_or_else(env::temp_dir).join(name);
        let file = File::options().append(true).create_new(true).mode(0o600).open(&path)?;
        Ok((file, path))
    }
}
