//! Reads 7z archives. A solid block is streamed, so only one of its members is in memory at a time.

use std::io::{Cursor, Read};

use sevenz_rust2::{Archive, ArchiveEntry, BlockDecoder, EncoderMethod, Password};
pub(crate) use sniff::is_sevenz as detect;
use types::{ArchiveProblem, Timestamp};

use crate::{
    compression::MAX_WINDOW_BYTES,
    content::Content,
    error::{Error, Fault, Result},
    long_pass::{Poll, crc32, is_zero},
    passwords::MAX_SLOW_SEARCHES,
    source::{clamp, le64},
    time,
    walker::Walker,
};

const START_HEADER_BYTES: u64 = 32;
/// Size limit for the member list. Each member takes about 200 bytes.
const MAX_HEADER_KIB: usize = 64 << 10;
/// A decoder needs this much memory in addition to its dictionary.
const DECODER_STATE_KIB: usize = 8 << 10;

struct Reader<'a> {
    bytes: &'a [u8],
    archive: Archive,
    /// The checksum of each entry. This module verifies the checksums itself, because the decoder would withhold any
    /// data with a wrong checksum.
    checksums: Vec<Option<u64>>,
}

/// The password for a block, and whether it is known to be right.
#[derive(Clone, Copy)]
enum Key<'a> {
    Known(&'a Password),
    Guess(&'a Password),
}

pub(crate) fn unpack(bytes: &[u8], walker: &mut Walker<'_>) -> Result {
    let (offset, size) = le64(bytes, 12).zip(le64(bytes, 20)).ok_or_else(Fault::truncated)?;
    let end = START_HEADER_BYTES.saturating_add(offset).saturating_add(size);
    if end > bytes.len() as u64 {
        return Err(Fault::truncated().into());
    }
    let rest = clamp(bytes, end, u64::MAX);
    if size == 0 {
        // 7-Zip writes the header's position last, so the position is missing if 7-Zip was interrupted.
        return if is_zero(rest, walker.deadline()) {
            Ok(())
        } else {
            Err(Fault::damaged("the archive was not finished").into())
        };
    }
    let (archive, password) = read_header(bytes, walker)?;
    Reader::new(bytes, archive).unpack(password.as_ref(), walker)?;
    walker.trailing(rest)
}

/// Returns the member list. If the list is encrypted, also returns the password that decrypted it.
fn read_header(bytes: &[u8], walker: &mut Walker<'_>) -> Result<(Archive, Option<Password>)> {
    let read = |password: &Password| {
        Archive::read_with_memory_limit(&mut Cursor::new(bytes), password, MAX_HEADER_KIB).map_err(to_fault)
    };
    match read(&Password::empty()) {
        Err(fault) if fault.problem == ArchiveProblem::Encrypted => {}
        result => return Ok((result?, None)),
    }
    let found = walker.try_passwords(|_, password| {
        let Some(password) = to_password(password) else { return Ok(None) };
        match read(&password) {
            Err(fault) if may_be_wrong_password(&fault) => Ok(None),
            result => Ok(Some((result?, Some(password)))),
        }
    })?;
    Ok(found.ok_or_else(Fault::encrypted)?)
}

impl<'a> Reader<'a> {
    fn new(bytes: &'a [u8], mut archive: Archive) -> Self {
        let take_checksum = |entry: &mut ArchiveEntry| std::mem::take(&mut entry.has_crc).then_some(entry.crc);
        let checksums = archive.files.iter_mut().map(take_checksum).collect();
        Self { bytes, archive, checksums }
    }

    fn unpack(&self, header_password: Option<&Password>, walker: &mut Walker<'_>) -> Result {
        let mut failed_searches = 0;
        for (index, block) in self.archive.blocks.iter().enumerate() {
            walker.check_deadline()?;
            let is_encrypted =
                block.coders.iter().any(|coder| coder.encoder_method_id() == EncoderMethod::ID_AES256_SHA256);
            if !is_encrypted || header_password.is_some() {
                self.unpack_block(index, Key::Known(header_password.unwrap_or(&Password::empty())), walker)?;
            } else if failed_searches == MAX_SLOW_SEARCHES || !self.unpack_encrypted_block(index, walker)? {
                failed_searches = MAX_SLOW_SEARCHES.min(failed_searches + 1);
                walker.unreadable(self.first_name(index), Fault::encrypted())?;
            }
        }
        let is_empty_file = |entry: &&ArchiveEntry| !entry.has_stream && !entry.is_directory && !entry.is_anti_item;
        self.archive
            .files
            .iter()
            .filter(is_empty_file)
            .try_for_each(|entry| walker.dated(modified_at(entry), |walker| walker.member(&entry.name, &[])))
    }

    fn unpack_encrypted_block(&self, block: usize, walker: &mut Walker<'_>) -> Result<bool> {
        let found = walker.try_passwords(|walker, password| {
            let Some(password) = to_password(password) else { return Ok(None) };
            Ok(self.unpack_block(block, Key::Guess(&password), walker)?.then_some(()))
        })?;
        Ok(found.is_some())
    }

    /// Scans the members of a block. Returns `false` if `key` is a guessed password that appears to be wrong, judging
    /// by the first member.
    fn unpack_block(&self, block: usize, key: Key<'_>, walker: &mut Walker<'_>) -> Result<bool> {
        let (Key::Known(password) | Key::Guess(password)) = key;
        let mut is_guess = matches!(key, Key::Guess(_));
        let mut checksums = self.checksums.iter().skip(self.archive.stream_map.block_first_file_index[block]);
        let mut outcome = Ok(());
        let mut source = Cursor::new(self.bytes);
        let memory_kib = MAX_WINDOW_BYTES as usize / 1024 + DECODER_STATE_KIB;
        let decoder = BlockDecoder::new_with_memory_limit(1, memory_kib, block, &self.archive, password, &mut source);
        let result = decoder.for_each_entries(&mut |entry, reader| {
            let checksum = checksums.next().copied().flatten();
            if entry.has_stream {
                outcome = unpack_entry(entry, reader, checksum, &mut is_guess, walker);
            }
            Ok(outcome.is_ok())
        });
        let fault = match (outcome, result) {
            (Err(Error::Stop), _) => return Err(Error::Stop),
            (Err(Error::Fault(fault)), _) => fault,
            (Ok(()), Err(error)) => to_fault(error),
            (Ok(()), Ok(_)) => return Ok(true),
        };
        if is_guess && may_be_wrong_password(&fault) {
            return Ok(false);
        }
        walker.problem(fault);
        Ok(true)
    }

    fn first_name(&self, block: usize) -> &str {
        let first = self.archive.stream_map.block_first_file_index[block];
        self.archive.files.get(first).map_or("", ArchiveEntry::name)
    }
}

/// Scans one member. Returns a fault if the rest of the member's block cannot be read.
///
/// `is_guess` is true while the password is unconfirmed. It is set to false if this member shows no sign of a wrong
/// password.
fn unpack_entry(
    entry: &ArchiveEntry,
    reader: &mut dyn Read,
    checksum: Option<u64>,
    is_guess: &mut bool,
    walker: &mut Walker<'_>,
) -> Result {
    let mut content = walker.read_member(reader)?;
    let decoder_fault = content.fault.clone().filter(|fault| fault.problem == ArchiveProblem::Damaged);
    verify(&mut content, checksum, walker.deadline());
    if let Some(fault) = content.fault.take_if(|fault| *is_guess && may_be_wrong_password(fault)) {
        walker.recycle(content);
        return Err(fault.into());
    }
    *is_guess = false;
    walker.dated(modified_at(entry), |walker| walker.emit(&entry.name, content))?;
    match decoder_fault {
        Some(fault) => Err(fault.into()),
        // Read the rest of an oversized member here. If the decoder skipped those bytes, they would not count towards
        // the limits.
        None => walker.skip(reader).map(drop),
    }
}

fn modified_at(entry: &ArchiveEntry) -> Option<Timestamp> {
    time::windows(entry.last_modified_date.into()).filter(|_| entry.has_last_modified_date)
}

fn verify(content: &mut Content, checksum: Option<u64>, poll: Poll<'_>) {
    if content.fault.is_none() && checksum.is_some_and(|crc| crc != u64::from(crc32(content.bytes(), poll))) {
        content.fault = Some(Fault::damaged("wrong checksum"));
    }
}

/// Returns whether `fault` may indicate a wrong password. 7z stores no password check value, so a wrong password looks
/// like damage.
fn may_be_wrong_password(fault: &Fault) -> bool {
    matches!(fault.problem, ArchiveProblem::Damaged | ArchiveProblem::Encrypted)
}

/// Returns `None` for a password in a code page, because 7z derives its keys from Unicode text.
fn to_password(password: &[u8]) -> Option<Password> {
    str::from_utf8(password).ok().map(Password::new)
}

fn to_fault(error: sevenz_rust2::Error) -> Fault {
    use sevenz_rust2::Error;
    match error {
        Error::PasswordRequired => Fault::encrypted(),
        Error::MaxMemLimited { actaul_kb, .. } => {
            Fault::new(ArchiveProblem::MemoryLimit, format!("needs {} MiB", actaul_kb >> 10))
        }
        Error::UnsupportedCompressionMethod(method) => Fault::unsupported(format!("7z method {method}")),
        Error::Unsupported(feature) => Fault::unsupported(feature),
        Error::UnsupportedVersion { .. } | Error::ExternalUnsupported => Fault::unsupported("7z version"),
        Error::Io(error, _) | Error::MaybeBadPassword(error) => error.into(),
        Error::ChecksumVerificationFailed | Error::NextHeaderCrcMismatch => Fault::damaged("wrong checksum"),
        Error::Other(detail) => Fault::damaged(detail),
        _ => Fault::damaged("invalid 7z header"),
    }
}
