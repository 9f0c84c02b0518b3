//! Encodes a password-protected ZIP archive piece by piece, without I/O.

use std::{
    io::{self, Write},
    mem,
    sync::{Arc, Mutex},
};

use types::Lock as _;
use zip::{
    CompressionMethod, ZipWriter,
    unstable::write::FileOptionsExt as _,
    write::{SimpleFileOptions, StreamWriter},
};

/// The customary ZIP password for malware samples. It is not secret. Encryption prevents accidental execution, and
/// stops antivirus software from quarantining the file.
pub const PASSWORD: &str = "infected";

/// A ZIP encoder. Each method returns the next bytes of the archive. Entries must be smaller than 4 GiB.
///
/// Only [`Self::finish`] returns the central directory, so an abandoned archive is not a valid one.
pub struct ProtectedZip {
    writer: Box<ZipWriter<StreamWriter<Output>>>,
    output: Output,
}

/// The bytes that have been encoded and not yet returned.
#[derive(Clone, Default)]
struct Output(Arc<Mutex<Vec<u8>>>);

impl Default for ProtectedZip {
    fn default() -> Self {
        let output = Output::default();
        Self { writer: Box::new(ZipWriter::new_stream(output.clone())), output }
    }
}

impl ProtectedZip {
    /// Ends the previous entry, and starts a file that is not executable. `name` must not come from untrusted input.
    pub fn start_entry(&mut self, name: &str) -> io::Result<Vec<u8>> {
        let options = SimpleFileOptions::default().compression_method(CompressionMethod::Stored);
        // Unlike AES, the traditional encryption is supported by every tool that opens ZIP archives.
        let options = options.unix_permissions(0o644).with_deprecated_encryption(PASSWORD.as_bytes())?;
        self.writer.start_file(name, options)?;
        Ok(self.output.take())
    }

    /// Appends to the current entry.
    pub fn write(&mut self, data: &[u8]) -> io::Result<Vec<u8>> {
        self.writer.write_all(data)?;
        Ok(self.output.take())
    }

    /// Ends the archive.
    pub fn finish(self) -> io::Result<Vec<u8>> {
        self.writer.finish()?;
        Ok(self.output.take())
    }
}

impl Output {
    fn take(&self) -> Vec<u8> {
        mem::take(&mut *self.0.locked())
    }
}

impl Write for Output {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        self.0.locked().write(data)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
