//! Reads RAR archives of versions 1.5 to 7.
//!
//! The decoder extracts all members in one pass, into writers that cannot borrow the `Walker`. Each member is therefore
//! buffered, and scanned when the next one starts. A failed member ends the pass, so another pass picks up after it.

mod services;

use std::{
    cell::RefCell,
    io::{self, Cursor, Write},
    rc::Rc,
    sync::Arc,
};

use rars::{Archive, ArchiveMember, ArchiveReadOptions, ErrorKind, ExtractionDecision, StoredTimestamp};
use types::ArchiveProblem;

use crate::{
    compression::MAX_WINDOW_BYTES,
    error::{Error, Fault, Result},
    names,
    passwords::MAX_SLOW_SEARCHES,
    source::{le16, le32},
    time,
    walker::Walker,
};

const SIGNATURE_V4: &[u8] = b"Rar!\x1a\x07\0";
const SIGNATURE_V5: &[u8] = b"Rar!\x1a\x07\x01\0";
/// Size limit for the member list. Each member takes about 100 bytes.
const MAX_HEADER_BYTES: u64 = 16 << 20;
/// Maximum size of a member that the RAR decoder holds in memory. Larger members are streamed.
const MAX_BUFFERED_BYTES: u64 = 16 << 20;
/// Maximum number of passes over an archive. Each failed member forces a new pass, so this bounds the time spent
/// skipping earlier members. Giving up is never silent, because those failures were already reported.
const MAX_PASSES: usize = 1_000;

struct Reader {
    archive: Archive,
    is_solid: bool,
}

/// A member that could not be extracted, which ended the current pass over the archive.
struct Failure {
    index: usize,
    name: String,
    fault: Fault,
    /// The part of the member that was decoded.
    start: Vec<u8>,
}

/// The first `length` bytes of the archive. The bytes are a copy, because the decoder needs to own its input.
#[derive(Clone)]
struct Prefix {
    bytes: Arc<Vec<u8>>,
    length: usize,
}

/// A writer that receives one member. Writing fails if the member exceeds its declared size.
struct Sink {
    /// The buffer that receives the member's bytes, or `None` to discard the bytes.
    buffer: Option<Rc<RefCell<Vec<u8>>>>,
    remaining: u64,
}

enum Selection {
    Scan,
    /// Decode the member without scanning it, because later members of a solid archive depend on it.
    Discard,
    Skip,
    Stop,
}

pub(crate) fn detect(head: &[u8]) -> bool {
    head.starts_with(SIGNATURE_V4) || head.starts_with(SIGNATURE_V5)
}

pub(crate) fn unpack(bytes: &[u8], walker: &mut Walker<'_>) -> Result {
    let (archive, password) = read_headers(bytes, walker)?;
    services::unpack_legacy(&archive, bytes, walker)?;
    let files = Reader::new(archive, walker);
    match unpack_files(&files, password.as_deref(), walker) {
        Err(Error::Fault(fault)) => walker.problem(fault),
        result => result?,
    }
    let services = Reader::new(services::as_files(files.archive, bytes), walker);
    unpack_files(&services, password.as_deref(), walker)
}

fn unpack_files(reader: &Reader, password: Option<&[u8]>, walker: &mut Walker<'_>) -> Result {
    let mut failure = reader.pass(0, password, walker)?;
    let mut failed_searches = 0;
    for _ in 0..MAX_PASSES {
        let Some(Failure { index, name, fault, start }) = failure else { return Ok(()) };
        if fault.problem == ArchiveProblem::Encrypted && failed_searches < MAX_SLOW_SEARCHES {
            let found = walker.try_passwords(|walker, password| {
                let next = reader.pass(index, Some(password), walker)?;
                let is_wrong = |next: &Failure| next.index == index && next.fault.problem == ArchiveProblem::Encrypted;
                Ok((!next.as_ref().is_some_and(is_wrong)).then_some(next))
            })?;
            if let Some(next) = found {
                failure = next;
                continue;
            }
            failed_searches += 1;
        }
        let is_worth_scanning = fault.problem == ArchiveProblem::Damaged && !start.is_empty();
        walker.unreadable(&name, fault)?;
        if is_worth_scanning {
            walker.member(&name, &start)?;
        }
        if reader.is_solid {
            return Ok(());
        }
        failure = reader.pass(index + 1, password, walker)?;
    }
    failure.map_or(Ok(()), |failure| Err(failure.fault.into()))
}

/// Returns the member list. If the list is encrypted, also returns the password that decrypted it.
fn read_headers(bytes: &[u8], walker: &mut Walker<'_>) -> Result<(Archive, Option<Vec<u8>>)> {
    let mut copy = Vec::new();
    copy.try_reserve_exact(bytes.len()).map_err(|_| Fault::out_of_memory())?;
    copy.extend_from_slice(bytes);
    let whole = Prefix { bytes: Arc::new(copy), length: bytes.len() };
    let error = match whole.parse(None) {
        Ok(archive) => return Ok((archive, None)),
        Err(error) => error,
    };
    if error.kind() == ErrorKind::PasswordRequired {
        let found = walker.try_passwords(|_, password| match whole.parse(Some(password)) {
            Ok(archive) => Ok(Some((archive, Some(password.to_vec())))),
            Err(error) if is_wrong_password(&error, bytes.starts_with(SIGNATURE_V4)) => Ok(None),
            Err(error) => Err(to_fault(&error).into()),
        })?;
        return Ok(found.ok_or_else(Fault::encrypted)?);
    }
    // The members before an invalid or truncated block can still be read.
    walker.problem(to_fault(&error));
    let length = match error {
        rars::Error::AtArchiveOffset { offset, .. } => offset.min(bytes.len()),
        _ => complete_v4_blocks(bytes),
    };
    Ok((Prefix { length, ..whole }.parse(None).map_err(|error| to_fault(&error))?, None))
}

/// Returns the end offset of the archive's last complete block. Supports RAR versions 1.5 to 4.
fn complete_v4_blocks(bytes: &[u8]) -> usize {
    const HAS_DATA: u16 = 0x8000;
    let block_end = |start: usize| {
        let header = le16(bytes, start + 5).filter(|&size| size >= 7)?;
        let data = if le16(bytes, start + 3)? & HAS_DATA == 0 { 0 } else { le32(bytes, start + 7)? };
        Some(start + usize::from(header) + data as usize).filter(|&end| end <= bytes.len())
    };
    std::iter::successors(Some(0), |&start| block_end(start)).last().unwrap_or(0)
}

impl Reader {
    fn new(archive: Archive, walker: &mut Walker<'_>) -> Self {
        let mut is_solid = archive.members().any(|member| member.is_solid());
        if let Some(archive) = archive.as_rar15_40() {
            is_solid |= archive.main.is_solid();
        }
        if let Some(archive) = archive.as_rar50() {
            is_solid |= archive.main.is_solid();
            if !matches!(archive.blocks.last(), Some(rars::rar50::Block::End(_))) {
                walker.problem(Fault::truncated());
            }
        }
        Self { archive, is_solid }
    }

    /// Scans the members, starting at index `first`. Stops when a member fails, and returns that failure.
    fn pass(&self, first: usize, password: Option<&[u8]>, walker: &mut Walker<'_>) -> Result<Option<Failure>> {
        let options = ArchiveReadOptions::with_optional_password(password)
            .with_rar50_buffered_decode_limit(MAX_BUFFERED_BYTES)
            .with_max_reader_workspace_bytes(2 * u64::from(MAX_WINDOW_BYTES));
        let buffer = Rc::new(RefCell::new(Vec::new()));
        let mut current: Option<(usize, ArchiveMember)> = None;
        let mut is_scanning = false;
        let mut outcome = Ok(());
        let result = self.archive.extract_with_control(options, |member| {
            let index = current.as_ref().map_or(0, |(index, _)| index + 1);
            let finished = current.replace((index, member.clone())).filter(|_| is_scanning);
            let decision = finished
                .map_or(Ok(()), |(_, finished)| emit(&finished, &buffer.take(), walker))
                .and_then(|()| self.select(member, index >= first, walker));
            is_scanning = matches!(decision, Ok(Selection::Scan));
            let sink = |buffer| Box::new(Sink { buffer, remaining: member.meta.unpacked_size });
            Ok(match decision {
                Ok(Selection::Scan) => ExtractionDecision::Extract(sink(Some(Rc::clone(&buffer)))),
                Ok(Selection::Discard) => ExtractionDecision::Extract(sink(None)),
                Ok(Selection::Skip) => ExtractionDecision::Skip,
                Ok(Selection::Stop) => ExtractionDecision::Stop,
                Err(error) => {
                    outcome = Err(error);
                    ExtractionDecision::Stop
                }
            })
        });
        outcome?;
        let content = buffer.take();
        match (result, current) {
            (Ok(_), Some((_, last))) if is_scanning => emit(&last, &content, walker).map(|()| None),
            (Ok(_), _) => Ok(None),
            (Err(error), None) => Err(to_fault(&error).into()),
            (Err(error), Some((index, member))) => {
                let is_locked =
                    member.meta.is_encrypted && is_wrong_password(&error, self.archive.as_rar50().is_none());
                let fault = if is_locked { Fault::encrypted() } else { to_fault(&error) };
                // In a solid archive, a member before `first` can fail because it has a different password. Attribute
                // that failure to `first`.
                Ok(Some(Failure { index: index.max(first), name: name_of(&member), fault, start: content }))
            }
        }
    }

    fn select(&self, member: &ArchiveMember, is_wanted: bool, walker: &mut Walker<'_>) -> Result<Selection> {
        walker.check_deadline()?;
        let meta = &member.meta;
        if meta.is_directory || meta.is_redirection {
            return Ok(Selection::Skip);
        }
        let is_split = meta.is_split_before || meta.is_split_after;
        if is_wanted {
            let limit = walker.max_member_bytes();
            let fault = if is_split {
                Fault::unsupported("split across volumes")
            } else if meta.unpacked_size > limit {
                Fault::too_large(limit)
            } else {
                return Ok(Selection::Scan);
            };
            walker.unreadable(&name_of(member), fault)?;
        }
        if !self.is_solid {
            return Ok(Selection::Skip);
        }
        if is_split {
            return Ok(Selection::Stop);
        }
        walker.count(meta.unpacked_size)?;
        Ok(Selection::Discard)
    }
}

impl Prefix {
    fn parse(&self, password: Option<&[u8]>) -> rars::Result<Archive> {
        let options = ArchiveReadOptions::with_optional_password(password).with_max_header_bytes(MAX_HEADER_BYTES);
        rars::ArchiveReader::read_reader_with_options(Cursor::new(self.clone()), options)
    }
}

impl AsRef<[u8]> for Prefix {
    fn as_ref(&self) -> &[u8] {
        &self.bytes[..self.length]
    }
}

impl Write for Sink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let remaining = self.remaining.checked_sub(bytes.len() as u64);
        self.remaining = remaining.ok_or_else(|| Fault::damaged("larger than its declared size"))?;
        if let Some(buffer) = &self.buffer {
            let mut buffer = buffer.borrow_mut();
            buffer.try_reserve(bytes.len())?;
            buffer.extend_from_slice(bytes);
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn emit(member: &ArchiveMember, content: &[u8], walker: &mut Walker<'_>) -> Result {
    let modified_at = match member.meta.stored_modification_time() {
        Some(StoredTimestamp::DosLocal(packed)) => time::dos(packed),
        Some(StoredTimestamp::UnixSeconds(seconds)) => time::unix(seconds.into()),
        _ => None,
    };
    walker.dated(modified_at, |walker| walker.member(&name_of(member), content))
}

fn name_of(member: &ArchiveMember) -> String {
    names::dos(&member.meta.name)
}

/// Returns whether `error` may indicate a wrong password. Before version 5, RAR stores no password check value, so a
/// wrong password looks like damage.
fn is_wrong_password(error: &rars::Error, is_before_v5: bool) -> bool {
    match error.kind() {
        ErrorKind::PasswordRequired | ErrorKind::BadPassword => true,
        ErrorKind::ResourceLimit => false,
        _ => is_before_v5,
    }
}

fn to_fault(error: &rars::Error) -> Fault {
    if matches!(error.root_cause(), rars::Error::Io(error) if error.kind == io::ErrorKind::OutOfMemory) {
        return Fault::out_of_memory();
    }
    let detail = error.root_cause().to_string();
    match error.kind() {
        ErrorKind::PasswordRequired | ErrorKind::BadPassword => Fault::encrypted(),
        ErrorKind::UnsupportedFormat | ErrorKind::UnsupportedFeature => Fault::unsupported(detail),
        ErrorKind::ResourceLimit => Fault::new(ArchiveProblem::MemoryLimit, detail),
        ErrorKind::ChecksumMismatch => Fault::damaged("wrong checksum"),
        _ => Fault::damaged(detail),
    }
}
