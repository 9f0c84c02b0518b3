//! Decrypts, decompresses and checks the data of ZIP entries.

use std::io::{BufRead, BufReader};

use types::ArchiveProblem;
use zlib_rs::Inflate;

use super::{crypto::Encrypted, entry::Entry};
use crate::{
    compression::{
        Decoder,
        engines::{self, Engine},
    },
    content::Content,
    error::{Fault, Result},
    long_pass::{Poll, crc32},
    source::to_usize,
    walker::Walker,
};

const STORED: u16 = 0;
const DEFLATE: u16 = 8;
/// A password counts as correct once this many bytes have been decompressed. With a wrong password, decompression
/// practically always fails earlier.
const PASSWORD_CHECK_BYTES: usize = 1024;

/// Extracts entries, reusing one decompressor for the most common method.
pub(super) struct Extractor {
    inflate: Inflate,
}

impl Extractor {
    pub(super) fn new() -> Self {
        Self { inflate: engines::deflate() }
    }

    /// Passes an entry to the walker. `data` is shorter than the entry's compressed size if the file is truncated.
    /// `space` is `data` and any unused bytes after it.
    pub(super) fn extract(&mut self, entry: &Entry<'_>, data: &[u8], space: &[u8], walker: &mut Walker<'_>) -> Result {
        let name = entry.name();
        if !walker.wants(&name) {
            return Ok(());
        }
        let is_stored = !entry.is_encrypted() && (entry.method == STORED || data.is_empty());
        if is_stored && check(entry, data, crc32(data, walker.deadline()) == entry.crc).is_none() {
            return if entry.has_nothing_to_scan(data) { Ok(()) } else { walker.member(&name, data) };
        }
        let content = if entry.is_encrypted() {
            self.decrypt(entry, data, walker)?.unwrap_or_else(|fault| {
                let mut content = walker.buffer();
                content.fault = Some(fault);
                content
            })
        } else {
            let mut content = self.decompress(entry, entry.method, data, walker)?;
            verify(&mut content, entry, data, None, walker.deadline());
            content
        };
        if may_have_false_header(entry, &content)
            && let Some((plain, is_conclusive)) = walker.guess(|walker| self.read_plain(entry, data, space, walker))?
        {
            emit(entry, &name, plain, walker)?;
            if is_conclusive && content.bytes().is_empty() {
                walker.recycle(content);
                return Ok(());
            }
        }
        emit(entry, &name, content, walker)
    }

    /// Reads an entry as Android does, which ignores the encryption flag, unknown methods, and the compressed size of
    /// stored data. Malicious apps falsify those fields to stop other tools.
    ///
    /// Returns the content if it has the right size and checksum, and whether other readings can be ruled out.
    fn read_plain(
        &mut self,
        entry: &Entry<'_>,
        data: &[u8],
        space: &[u8],
        walker: &mut Walker<'_>,
    ) -> Result<Option<(Content, bool)>> {
        let stored = space.get(..to_usize(entry.size)).filter(|bytes| !bytes.is_empty() || data.is_empty());
        let (method, input) = match stored {
            Some(bytes) if crc32(bytes, walker.deadline()) == entry.crc => (STORED, bytes),
            _ => (DEFLATE, data),
        };
        let content = self.decompress(entry, method, input, walker)?;
        let bytes = content.bytes();
        if content.fault.is_some() || bytes.len() as u64 != entry.size || crc32(bytes, walker.deadline()) != entry.crc {
            walker.recycle(content);
            return Ok(None);
        }
        let consumed = if method == STORED { entry.size } else { self.inflate.total_in() };
        let is_conclusive =
            consumed >= entry.compressed_size && (method == entry.method || !entry.has_assigned_method());
        Ok(Some((content, is_conclusive)))
    }

    fn decrypt(&mut self, entry: &Entry<'_>, data: &[u8], walker: &mut Walker<'_>) -> Result<Result<Content, Fault>> {
        let encrypted = match Encrypted::parse(entry, data) {
            Ok(encrypted) => encrypted,
            Err(fault) => return Ok(Err(fault)),
        };
        let content = walker.try_passwords(|walker, password| {
            let Some(plaintext) = encrypted.open(password, walker.deadline()) else { return Ok(None) };
            let is_authentic = plaintext.is_authentic();
            let mut content = self.decompress(entry, encrypted.method, BufReader::new(plaintext), walker)?;
            verify(&mut content, entry, data, is_authentic, walker.deadline());
            // Damage usually means that a wrong password has passed the quick test.
            let is_damaged = content.fault.as_ref().is_some_and(|fault| fault.problem == ArchiveProblem::Damaged);
            let is_convincing = match encrypted.method {
                STORED => is_truncated(entry, data),
                _ => content.bytes().len() >= PASSWORD_CHECK_BYTES,
            };
            if is_damaged && !is_convincing && is_authentic != Some(true) {
                walker.recycle(content);
                return Ok(None);
            }
            Ok(Some(content))
        })?;
        Ok(content.ok_or_else(|| if is_truncated(entry, data) { Fault::truncated() } else { Fault::encrypted() }))
    }

    fn decompress(
        &mut self,
        entry: &Entry<'_>,
        method: u16,
        mut input: impl BufRead,
        walker: &mut Walker<'_>,
    ) -> Result<Content> {
        let engine: Result<Box<dyn Engine + '_>, Fault> = match method {
            STORED => return walker.read_member(&mut input),
            DEFLATE => {
                self.inflate.reset(false);
                Ok(Box::new(&mut self.inflate))
            }
            9 => Ok(engines::deflate64()),
            12 => Ok(engines::bzip2()),
            14 => lzma(entry, &mut input),
            20 | 93 => engines::zstd(),
            95 => Ok(engines::xz()),
            _ => Err(Fault::unsupported(format!("ZIP compression method {method}"))),
        };
        walker.read_member(&mut Decoder::new(engine, input, walker.deadline()))
    }
}

/// Returns whether reading an entry as its header describes it has failed in a way that Android may not notice.
fn may_have_false_header(entry: &Entry<'_>, content: &Content) -> bool {
    use ArchiveProblem::{Damaged, Encrypted, Unsupported};
    (entry.is_encrypted() || entry.method != DEFLATE)
        && content.fault.as_ref().is_some_and(|fault| matches!(fault.problem, Damaged | Encrypted | Unsupported))
}

fn emit(entry: &Entry<'_>, name: &str, content: Content, walker: &mut Walker<'_>) -> Result {
    if content.fault.is_none() && entry.has_nothing_to_scan(content.bytes()) {
        walker.recycle(content);
        return Ok(());
    }
    walker.declare_size(entry.size);
    walker.emit(name, content)
}

/// Reads the header that ZIP puts before an LZMA stream.
fn lzma(entry: &Entry<'_>, input: &mut impl BufRead) -> Result<Box<dyn Engine>, Fault> {
    const END_MARKER_FLAG: u16 = 1 << 1;
    let mut header = [0; 9];
    input.read_exact(&mut header)?;
    let [_, _, 5, 0, properties, dictionary @ ..] = header else { return Err(Fault::damaged("invalid LZMA header")) };
    engines::lzma(
        properties,
        u32::from_le_bytes(dictionary),
        (entry.flags & END_MARKER_FLAG == 0).then_some(entry.size),
    )
}

/// Marks `content` as damaged if it fails its integrity check. `is_authentic` is the result of checking the entry's
/// authentication code. If it is `None`, the CRC is checked instead.
fn verify(content: &mut Content, entry: &Entry<'_>, data: &[u8], is_authentic: Option<bool>, poll: Poll<'_>) {
    if content.fault.is_none() {
        let is_intact = is_authentic.unwrap_or_else(|| crc32(content.bytes(), poll) == entry.crc);
        content.fault = check(entry, data, is_intact);
    }
}

fn check(entry: &Entry<'_>, data: &[u8], is_intact: bool) -> Option<Fault> {
    if is_truncated(entry, data) {
        Some(Fault::truncated())
    } else {
        (!is_intact).then(|| Fault::damaged("wrong checksum"))
    }
}

fn is_truncated(entry: &Entry<'_>, data: &[u8]) -> bool {
    (data.len() as u64) < entry.compressed_size
}
