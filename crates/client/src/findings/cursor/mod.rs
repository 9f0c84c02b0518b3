//! Records which findings `dragnet findings` has printed, so that it can resume.
//!
//! A timestamp cannot serve as a cursor, because findings are not committed in timestamp order. Instead, the cursor
//! holds the ID of every printed finding. It also holds the IDs of the findings objects that need not be read again.
//! A finding that reopens is printed again, and recorded under the ID of that alert. The cursor file is a journal:
//!
//! ```text
//! dragnet-cursor 1 since=1795355040000
//! f 5d41402abc4b2a76b9719d911017c592
//! o 7d793037a0760186574b0282f2f435e7
//! ```

use std::{
    collections::{HashMap, HashSet},
    fs::{self, File, TryLockError},
    io::{self, BufRead as _, BufReader, BufWriter, Read as _, Write as _},
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use findings::FindingId;
use types::{Digest, Timestamp};

const HEADER: &str = "dragnet-cursor 1 since=";
/// Maximum length of a line in a cursor file. This limit avoids reading much data if the user names an unrelated file
/// by mistake.
const MAX_LINE_BYTES: u64 = 64;
/// Threshold for rewriting a cursor file. The file is rewritten when its obsolete lines exceed both this number and the
/// number of live lines.
const MAX_OBSOLETE_LINES: usize = 1_000;

#[derive(Debug, thiserror::Error)]
pub enum CursorError {
    #[error("failed to use the cursor file {}", path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error("the cursor file {} is in use by another process", path.display())]
    Locked { path: PathBuf },
    #[error("{} is not a cursor file; name a file that does not exist yet to start a new cursor", path.display())]
    NotACursor { path: PathBuf },
    #[error("line {line} of the cursor file {} is damaged; delete that line, or delete the whole file", path.display())]
    Damaged { path: PathBuf, line: u64 },
}

/// Identifies a findings object together with the filter used to read it.
///
/// This is not the ID of a finding. It wraps `FindingId` only to reuse the text format.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct ObjectId(FindingId);

impl ObjectId {
    pub(super) fn new(digest: Digest) -> Self {
        Self(FindingId::from_bytes(*digest.as_bytes().first_chunk().expect("a digest has 32 bytes")))
    }
}

/// The set of findings that have already been printed. Each finding takes 35 bytes in the cursor file, and about as
/// much in memory.
#[derive(Debug, Default)]
pub struct Cursor {
    since: Option<Timestamp>,
    findings: HashSet<FindingId>,
    /// The number of further lines of each ID that the loaded file has more than once.
    repeats: HashMap<FindingId, usize>,
    objects: HashSet<ObjectId>,
    journal: Option<Journal>,
}

#[derive(Debug)]
struct Journal {
    path: PathBuf,
    file: File,
    obsolete_lines: usize,
    is_synced: bool,
}

impl Cursor {
    /// Returns a cursor that is not saved.
    pub fn in_memory(since: Option<Timestamp>) -> Self {
        Self { since, ..Self::default() }
    }

    /// Opens or creates a cursor file, and locks it until the cursor is dropped. `since` applies only to a new file.
    pub fn open(path: &Path, since: Option<Timestamp>) -> Result<Self, CursorError> {
        let failed = |source| CursorError::Io { path: path.to_owned(), source };
        let mut file = open_locked(path)?;
        let mut cursor = Self::in_memory(since);
        if file.metadata().map_err(failed)?.len() == 0 {
            file.write_all(cursor.header().as_bytes()).map_err(failed)?;
        } else {
            // A crash can leave part of a line.
            let complete_bytes = cursor.load(&file, path)?;
            file.set_len(complete_bytes).map_err(failed)?;
        }
        let path = fs::canonicalize(path).map_err(failed)?;
        cursor.journal = Some(Journal { path, file, obsolete_lines: 0, is_synced: false });
        Ok(cursor)
    }

    /// Returns the `--since` time with which the cursor was created.
    ///
    /// The cursor stores the absolute time, because a relative value such as `1h` would move forward on each run. Runs
    /// more than 1 hour apart would then miss findings.
    pub fn since(&self) -> Option<Timestamp> {
        self.since
    }

    pub fn has_finding(&self, id: &FindingId) -> bool {
        self.findings.contains(id)
    }

    /// Returns the number of rows that earlier runs printed under `id`, if there were several.
    pub(super) fn shared_rows(&self, id: FindingId) -> Option<usize> {
        self.repeats.get(&id).map(|repeats| repeats + 1)
    }

    pub fn has_object(&self, id: &ObjectId) -> bool {
        self.objects.contains(id)
    }

    /// Marks `findings` as printed.
    ///
    /// When a findings object has been printed completely, pass its ID as `object`. It is then not fetched again.
    pub fn record(&mut self, findings: &[FindingId], object: Option<ObjectId>) -> Result<(), CursorError> {
        self.findings.extend(findings);
        self.objects.extend(object);
        let Some(journal) = &mut self.journal else { return Ok(()) };
        journal.is_synced = false;
        let text: String = lines(findings, &object).collect();
        journal.file.write_all(text.as_bytes()).map_err(|source| CursorError::Io { path: journal.path.clone(), source })
    }

    /// Forgets the findings objects that are not in `listed`, the leader's current list. Newer objects have replaced
    /// them.
    pub fn retain_objects(&mut self, listed: &HashSet<ObjectId>) {
        let before = self.objects.len();
        self.objects.retain(|object| listed.contains(object));
        if let Some(journal) = &mut self.journal {
            journal.obsolete_lines += before - self.objects.len();
        }
    }

    /// Flushes the cursor file to disk. Rewrites the file if most of its lines are obsolete.
    pub fn sync(&mut self) -> Result<(), CursorError> {
        let header = self.header();
        let Some(journal) = &mut self.journal else { return Ok(()) };
        let result = if journal.obsolete_lines > MAX_OBSOLETE_LINES.max(self.findings.len() + self.objects.len()) {
            let repeats = self.repeats.iter().flat_map(|(id, count)| std::iter::repeat_n(id, *count));
            journal.rewrite(&mut [header].into_iter().chain(lines(self.findings.iter().chain(repeats), &self.objects)))
        } else if journal.is_synced {
            Ok(())
        } else {
            journal.file.sync_data()
        };
        journal.is_synced = result.is_ok();
        result.map_err(|source| CursorError::Io { path: journal.path.clone(), source })
    }

    fn header(&self) -> String {
        format!("{HEADER}{}\n", self.since.map(|since| since.0.to_string()).unwrap_or_default())
    }

    /// Loads the cursor from a file. Returns the number of bytes up to the end of the last complete line.
    fn load(&mut self, file: &File, path: &Path) -> Result<u64, CursorError> {
        let (mut reader, mut line) = (BufReader::new(file), Vec::new());
        let (mut number, mut complete_bytes) = (0, 0);
        loop {
            line.clear();
            number += 1;
            let read = reader.by_ref().take(MAX_LINE_BYTES).read_until(b'\n', &mut line);
            let bytes = read.map_err(|source| CursorError::Io { path: path.to_owned(), source })? as u64;
            let text = line.strip_suffix(b"\n").and_then(|line| str::from_utf8(line).ok());
            if number == 1 {
                let since = text.and_then(parse_header);
                self.since = since.ok_or_else(|| CursorError::NotACursor { path: path.to_owned() })?;
            } else if !line.ends_with(b"\n") && bytes < MAX_LINE_BYTES {
                return Ok(complete_bytes);
            } else if text.and_then(|text| self.load_line(text)).is_none() {
                return Err(CursorError::Damaged { path: path.to_owned(), line: number });
            }
            complete_bytes += bytes;
        }
    }

    fn load_line(&mut self, line: &str) -> Option<()> {
        match line.split_once(' ')? {
            ("f", id) => {
                let id: FindingId = id.parse().ok()?;
                if !self.findings.insert(id) {
                    *self.repeats.entry(id).or_default() += 1;
                }
            }
            ("o", id) => {
                self.objects.insert(ObjectId(id.parse().ok()?));
            }
            _ => return None,
        }
        Some(())
    }
}

impl Journal {
    /// Replaces the file atomically. The new file is locked before it is renamed into place.
    fn rewrite(&mut self, lines: &mut dyn Iterator<Item = String>) -> io::Result<()> {
        let mut temporary = self.path.clone().into_os_string();
        temporary.push(".tmp");
        let file = File::create(&temporary)?;
        file.try_lock()?;
        file.set_permissions(self.file.metadata()?.permissions())?;
        let mut writer = BufWriter::new(file);
        for line in lines {
            writer.write_all(line.as_bytes())?;
        }
        let file = writer.into_inner()?;
        file.sync_all()?;
        fs::rename(&temporary, &self.path)?;
        (self.file, self.obsolete_lines) = (file, 0);
        Ok(())
    }
}

fn open_locked(path: &Path) -> Result<File, CursorError> {
    let failed = |source| CursorError::Io { path: path.to_owned(), source };
    let file = File::options().read(true).append(true).create(true).open(path).map_err(failed)?;
    let metadata = file.metadata().map_err(failed)?;
    if !metadata.is_file() {
        return Err(CursorError::NotACursor { path: path.to_owned() });
    }
    match file.try_lock() {
        // The inode differs if another process rewrote the file after this one opened it.
        Ok(()) if fs::metadata(path).map_err(failed)?.ino() == metadata.ino() => Ok(file),
        Ok(()) | Err(TryLockError::WouldBlock) => Err(CursorError::Locked { path: path.to_owned() }),
        Err(TryLockError::Error(source)) => Err(failed(source)),
    }
}

fn parse_header(line: &str) -> Option<Option<Timestamp>> {
    match line.strip_prefix(HEADER)? {
        "" => Some(None),
        since => since.parse().ok().map(Timestamp).map(Some),
    }
}

/// Formats finding IDs and object IDs as lines of the cursor file.
///
/// The object IDs come last. Otherwise, a partial write could mark an object as done without recording its findings.
fn lines<'a>(
    findings: impl IntoIterator<Item = &'a FindingId>,
    objects: impl IntoIterator<Item = &'a ObjectId>,
) -> impl Iterator<Item = String> {
    let findings = findings.into_iter().map(|id| format!("f {id}\n"));
    findings.chain(objects.into_iter().map(|id| format!("o {}\n", id.0)))
}

#[cfg(test)]
mod tests;
