//! Finds all archives in a file, and passes them to their modules or to the walker.
//!
//! The members of a container that starts the file, that directly follows a program or a script, or that is a ZIP file
//! at the end belong to the file itself. Every other archive is a member that is named after its offset.

use std::ops::Range;

use memchr::memchr;
use types::ContentEncoding;

use crate::{
    compression::Codec,
    content_encoding, disk,
    embedded::{self, Program, Scope},
    error::{Error, Fault, Result},
    format::{AppendedZip, COMPRESSED, DISK, Format, NSIS, SEVENZ, TAR, ZIP, ZLIB_START},
    long_pass::{self, Poll},
    walker::Walker,
    zip,
};

/// The formats that are unpacked even if they exceed the size limit for members.
static CONTAINERS: [Format; 5] = [TAR, ZIP, COMPRESSED, SEVENZ, DISK];

/// The archives in one file.
pub(crate) struct Layout<'a> {
    bytes: &'a [u8],
    /// The containers whose members belong to the file itself. Each one extends to the end of the file.
    direct: Vec<(&'static Format, &'a [u8])>,
    /// A ZIP file that is the member `[trailing data]`.
    trailing: Option<&'a [u8]>,
    embedded: Vec<Range<usize>>,
    /// The part of the file that no container in `direct` or `trailing` accounts for.
    unclaimed: Range<usize>,
    appended_zip: AppendedZip,
    encoding: ContentEncoding,
    /// Whether the file is oversized, and starts with no known format.
    is_large: bool,
    /// Whether `embedded` may hold fragments, because the file is large and is no installer.
    has_fragments: bool,
}

impl<'a> Layout<'a> {
    /// Returns `None` if the file neither is nor holds an archive. `name` is the last component of the file's path.
    pub(crate) fn detect(bytes: &'a [u8], name: &str) -> Option<Self> {
        Self::detect_encoded(bytes, name, ContentEncoding::default())
    }

    /// Like [`Self::detect`]. A file with an `encoding` is always an archive, unless it is empty.
    pub(crate) fn detect_encoded(bytes: &'a [u8], name: &str, encoding: ContentEncoding) -> Option<Self> {
        let encoding = if bytes.is_empty() { ContentEncoding::default() } else { encoding };
        Self::starting_with(Format::detect(bytes, name), bytes, encoding).with_embedded(&|| false)
    }

    /// Returns the layout of oversized content that starts with no known format, or `None` if it holds no archive.
    pub(crate) fn of_large_file(bytes: &'a [u8], poll: Poll<'_>) -> Option<Self> {
        Self { is_large: true, ..Self::starting_with(None, bytes, ContentEncoding::default()) }.with_embedded(poll)
    }

    /// Adds the archives that do not start the file. Returns `None` if there is nothing to unpack.
    fn with_embedded(mut self, poll: Poll<'_>) -> Option<Self> {
        let bytes = self.bytes;
        // Every archive that the searches can find has a zero byte near its start, and text has none.
        if self.appended_zip != AppendedZip::Handled
            && let Some(first_zero) =
                long_pass::steps(bytes, 0, poll).find_map(|(start, step)| Some(start + memchr(0, step)?))
        {
            let program = if self.appended_zip == AppendedZip::Direct { Program::parse(bytes) } else { None };
            match program {
                Some(program) => self.search_program(&program, poll),
                None => self.search_data(first_zero, poll),
            }
            self.add_overlapping_nsis();
            if self.has(&ZIP) {
                // The ZIP module searches the whole file for entries.
                self.embedded.retain(|range| !ZIP.matches(&bytes[range.clone()], ""));
            }
        }
        (!self.direct.is_empty() || !self.embedded.is_empty() || self.encoding.is_encoded()).then_some(self)
    }

    /// Returns the layout of oversized content, or `None` if it is no container. Embedded archives are not searched.
    pub(crate) fn of_container(bytes: &'a [u8], encoding: ContentEncoding) -> Option<Self> {
        if !crate::may_be_container(bytes) {
            return None;
        }
        let format = CONTAINERS.iter().find(|format| format.matches(bytes, ""))?;
        Some(Self::starting_with(Some(format), bytes, encoding))
    }

    fn starting_with(format: Option<&'static Format>, bytes: &'a [u8], encoding: ContentEncoding) -> Self {
        let (direct, embedded, unclaimed) = (Vec::new(), Vec::new(), 0..bytes.len());
        let mut layout = Self {
            bytes,
            direct,
            trailing: None,
            embedded,
            unclaimed,
            appended_zip: AppendedZip::Direct,
            encoding,
            is_large: false,
            has_fragments: false,
        };
        if let Some(format) = format {
            layout.add(format, 0);
            if content_encoding::is_decoded_by(format, encoding, bytes) {
                layout.encoding = ContentEncoding::default();
            }
            // A gzip header or a skippable zstd frame can hold a tar header, and HTTP clients still decode the stream.
            if format.is(&TAR) && matches!(Codec::detect(bytes), Some(Codec::Gzip | Codec::Zstd)) {
                layout.direct.push((&COMPRESSED, bytes));
            }
            if !format.is(&DISK) && disk::is_polyglot(bytes) {
                layout.direct.push((&DISK, bytes));
                layout.unclaimed.start = bytes.len();
            }
        }
        layout
    }

    /// Passes all members to the walker. A fault in one container does not affect the others.
    pub(crate) fn unpack(&self, walker: &mut Walker<'_>) -> Result {
        for (format, bytes) in &self.direct {
            if walker.is_oversized(bytes) && !CONTAINERS.iter().any(|container| container.is(format)) {
                walker.problem(Fault::unsupported("an embedded archive is too large to unpack"));
                continue;
            }
            match format.unpack(bytes, walker) {
                Err(Error::Fault(fault)) => walker.problem(fault),
                result => result?,
            }
        }
        // Skip archives that a container stores unchanged and has passed on already.
        let mut opened = walker.take_opened();
        opened.sort_unstable_by_key(|member| member.start);
        for range in &self.embedded {
            let archive = &self.bytes[range.clone()];
            let Range { start, end } = archive.as_ptr_range();
            if opened[..opened.partition_point(|member| member.start <= start)].last().is_none_or(|it| it.end < end) {
                let name = format!("[offset {}]", range.start);
                if self.has_fragments && !walker.is_oversized(archive) {
                    walker.fragment(&name, archive)?;
                } else {
                    walker.member(&name, archive)?;
                }
            }
        }
        self.trailing.map_or(Ok(()), |zip| walker.trailing(zip))?;
        content_encoding::unpack(self.encoding, self.bytes, walker)
    }

    fn add(&mut self, format: &'static Format, start: usize) {
        let rest = &self.bytes[start..];
        self.unclaimed.start = start.saturating_add((format.search_from)(rest));
        self.appended_zip = format.appended_zip;
        // In a self-extracting ZIP file, offsets may be relative to the start of the program.
        self.direct.push((format, if format.is(&ZIP) { self.bytes } else { rest }));
    }

    /// Adds the ZIP file at the end of the file, if there is one.
    fn add_appended_zip(&mut self) {
        if self.appended_zip == AppendedZip::Handled || !zip::has_directory(self.bytes) {
            return;
        }
        let appended = zip::appended(self.bytes);
        self.unclaimed.end -= appended.map_or(0, <[u8]>::len);
        if self.appended_zip == AppendedZip::Trailing {
            self.trailing = appended;
        } else {
            self.direct.push((&ZIP, self.bytes));
        }
    }

    /// Adds NSIS data that starts inside the sections that its program declares, or in unrecognized data. An installer
    /// ignores its own section table and tests every multiple of 512 bytes, and so does 7-Zip.
    fn add_overlapping_nsis(&mut self) {
        const STEP_BYTES: usize = 512;
        const MAX_PROGRAM_BYTES: usize = 1 << 20;
        if !(self.bytes.starts_with(b"MZ") || self.direct.is_empty()) || self.has(&NSIS) {
            return;
        }
        let mut starts = (0..self.bytes.len().min(MAX_PROGRAM_BYTES)).step_by(STEP_BYTES);
        let start = starts.find(|start| NSIS.matches(&self.bytes[*start..], ""));
        if let Some(start) = start.filter(|start| !self.embedded.iter().any(|range| range.contains(start))) {
            self.direct.push((&NSIS, &self.bytes[start..]));
        }
    }

    fn search_data(&mut self, first_zero: usize, poll: Poll<'_>) {
        let payload = embedded::after_script(self.bytes, first_zero);
        if let Some((format, start)) = payload.filter(|_| self.appended_zip == AppendedZip::Direct) {
            // A ZIP file at the end is opened directly, although the payload's module passes it on too.
            self.add_appended_zip();
            return self.add(format, start);
        }
        self.search_unclaimed(first_zero.saturating_sub(embedded::MAX_SIGNATURE_BYTES), poll);
    }

    /// Searches the unclaimed data after `from`, which is no installer's payload.
    fn search_unclaimed(&mut self, from: usize, poll: Poll<'_>) {
        self.add_appended_zip();
        self.has_fragments = self.is_large;
        let scope = if self.is_large { Scope::Image } else { Scope::Data };
        let range = self.unclaimed.start.max(from)..self.unclaimed.end;
        self.embedded.extend(embedded::search(self.bytes, range, scope, poll));
    }

    fn search_program(&mut self, program: &Program, poll: Poll<'_>) {
        self.embedded = embedded::in_resources(self.bytes, program, poll);
        self.unclaimed.start = program.end;
        if let Some((format, start)) = self.payload(program, poll) {
            self.embedded.extend(embedded::search(self.bytes, program.end..start, Scope::Overlay, poll));
            self.add(format, start);
        } else if self.is_large
            && program.payload_starts(self.bytes).any(|start| Program::parse(&self.bytes[start..]).is_some())
        {
            // Programs contain compressed data and the signatures of installers, which would extend to the file's end.
            return self.search_unclaimed(program.end, poll);
        }
        self.add_appended_zip();
        let mut appended = embedded::search(self.bytes, self.unclaimed.clone(), Scope::Overlay, poll);
        if let Some(index) = appended.iter().position(|range| NSIS.matches(&self.bytes[range.start..], "")) {
            self.direct.push((&NSIS, &self.bytes[appended.remove(index).start..]));
        }
        if self.direct.is_empty() && appended.is_empty() {
            appended.extend(embedded::first_stream(self.bytes, self.unclaimed.clone()));
        }
        self.embedded.extend(appended);
    }

    /// Returns the container that directly follows a program, and its offset.
    fn payload(&self, program: &Program, poll: Poll<'_>) -> Option<(&'static Format, usize)> {
        program.payload_starts(self.bytes).find_map(|start| {
            let rest = &self.bytes[start..];
            let format = if self.is_large { Format::detect_large(rest, "", poll)? } else { Format::detect(rest, "")? };
            // A format that is detected by its end, such as PyInstaller, may start with a zlib stream.
            let is_known = self.has(format) || (!self.direct.is_empty() && self.bytes[start] == ZLIB_START);
            (!is_known).then_some((format, start))
        })
    }

    pub(crate) fn has(&self, format: &Format) -> bool {
        self.direct.iter().any(|(known, _)| known.is(format))
    }
}
