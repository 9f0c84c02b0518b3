//! Decodes CSV and JSON Lines files that may be compressed, have a byte order mark or use UTF-16. The encoding is
//! detected from the first bytes, because file names are unreliable.
//!
//! ```text
//! file ──► decompress (by magic number) ──► convert to UTF-8 (by byte order mark) ──► rows
//! ```

use std::{
    cell::Cell,
    fs::File,
    io::{self, BufReader, Chain, Cursor, Read},
    rc::Rc,
};

use flate2::bufread::MultiGzDecoder;

use crate::build::RowError;

/// Number of leading bytes needed to detect a file's type.
pub(super) const MAGIC_BYTES: u64 = 10;
const BUFFER: usize = 1 << 17;

/// zstd's error message for files made with `zstd --long`, which need up to 2 GiB of memory to decompress.
const ZSTD_WINDOW_ERROR: &str = "Frame requires too much memory";

/// Decodes two bytes as a UTF-16 code unit.
type DecodeUnit = fn([u8; 2]) -> u16;

const BYTE_ORDER_MARKS: [(&[u8], Option<DecodeUnit>); 3] =
    [(b"\xef\xbb\xbf", None), (b"\xff\xfe", Some(u16::from_le_bytes)), (b"\xfe\xff", Some(u16::from_be_bytes))];

/// A reader of a file's decoded text, without a byte order mark. UTF-8 input is not validated here.
pub(super) struct Text {
    inner: Box<dyn Read>,
    /// Number of bytes read from the underlying file so far.
    pub(super) bytes_read: Rc<Cell<u64>>,
}

/// The compression or container format of a whole file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FileKind {
    Gzip,
    Zstd,
    /// A Parquet file. It is binary, and its compression applies only to parts of the file.
    Parquet,
    /// An unsupported format: its name and the command that unpacks it.
    Other(&'static str, &'static str),
}

impl FileKind {
    /// Detects the format from its magic number. Returns `None` for plain text and unknown formats.
    pub(super) fn detect(head: &[u8]) -> Option<Self> {
        let known: [(&[u8], Self); 7] = [
            (b"\x1f\x8b", Self::Gzip),
            (b"\x28\xb5\x2f\xfd", Self::Zstd),
            (b"\xfd7zXZ\0", Self::Other("xz", "xz -d")),
            (b"\x04\x22\x4d\x18", Self::Other("lz4", "lz4 -d")),
            (
                b"PK\x03\x04",
                Self::Other("zip (also used by spreadsheet workbooks)", "unzip, or save a workbook as CSV"),
            ),
            (b"\xff\x06\0\0sNaPpY", Self::Other("snappy", "snzip -d")),
            (b"PAR1", Self::Parquet),
        ];
        let is_bzip2 = head.starts_with(b"BZh") && head.get(4..7) == Some(b"1AY"); // byte 3 is the compression level
        let found = known.into_iter().find(|(magic, _)| head.starts_with(magic)).map(|(_, compression)| compression);
        found.or(is_bzip2.then_some(Self::Other("bzip2", "bunzip2")))
    }

    /// Returns the error to report when the caller cannot read a file of this format.
    pub(super) fn to_error(self) -> RowError {
        match self {
            Self::Gzip => RowError::Compressed { compression: "gzip", command: "gunzip" },
            Self::Zstd => RowError::Compressed { compression: "zstd", command: "zstd -d" },
            Self::Parquet => RowError::Parquet,
            Self::Other(compression, command) => RowError::Compressed { compression, command },
        }
    }
}

impl Text {
    /// Opens a file as text. Fails on an I/O error, or with a [`RowError`] if the compression is unsupported.
    pub(super) fn open(file: File) -> io::Result<Self> {
        let bytes_read = Rc::new(Cell::new(0));
        let (head, file) = peek(CountingReader { inner: file, bytes: Rc::clone(&bytes_read) })?;
        let decompressed: Box<dyn Read> = match FileKind::detect(&head) {
            None => Box::new(file),
            Some(FileKind::Gzip) => {
                let file = BufReader::with_capacity(BUFFER, file);
                Box::new(Decompressor { inner: MultiGzDecoder::new(file), compression: "gzip" })
            }
            Some(FileKind::Zstd) => Box::new(Decompressor { inner: zstd::Decoder::new(file)?, compression: "zstd" }),
            Some(other) => return Err(io::Error::other(other.to_error())),
        };
        let (head, mut decompressed) = peek(decompressed)?;
        let mark = BYTE_ORDER_MARKS.iter().find(|(mark, _)| head.starts_with(mark));
        let (mark, unit) = mark.map_or((&b""[..], None), |(mark, unit)| (*mark, *unit));
        io::copy(&mut (&mut decompressed).take(mark.len() as u64), &mut io::sink())?;
        let inner: Box<dyn Read> = match unit {
            Some(unit) => Box::new(Utf16 { inner: decompressed, unit, rest: Vec::new(), text: Cursor::default() }),
            None => Box::new(decompressed),
        };
        Ok(Self { inner, bytes_read })
    }
}

impl Read for Text {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.inner.read(buffer)
    }
}

type Peeked<R> = Chain<Cursor<Vec<u8>>, R>;

/// Reads the first bytes of `reader`. Returns those bytes, and a reader that yields the whole input from the start.
fn peek<R: Read>(mut reader: R) -> io::Result<(Vec<u8>, Peeked<R>)> {
    let mut head = Vec::new();
    (&mut reader).take(MAGIC_BYTES).read_to_end(&mut head)?;
    Ok((head.clone(), Cursor::new(head).chain(reader)))
}

/// A reader that counts bytes.
struct CountingReader<R> {
    inner: R,
    bytes: Rc<Cell<u64>>,
}

impl<R: Read> Read for CountingReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.inner.read(buffer)?;
        self.bytes.set(self.bytes.get() + read as u64);
        Ok(read)
    }
}

/// A reader that adds context to decompression errors, which indicate a truncated or corrupt file.
struct Decompressor<R> {
    inner: R,
    compression: &'static str,
}

impl<R: Read> Read for Decompressor<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let to_error = |error: io::Error| match error.kind() {
            io::ErrorKind::Interrupted => error,
            _ if error.to_string().contains(ZSTD_WINDOW_ERROR) => {
                let compression = "zstd with a window above 128 MiB";
                io::Error::other(RowError::Compressed { compression, command: "zstd -d --long=31" })
            }
            kind => io::Error::new(kind, format!("the {} data is truncated or corrupt: {error}", self.compression)),
        };
        self.inner.read(buffer).map_err(to_error)
    }
}

/// A reader that converts UTF-16 to UTF-8.
struct Utf16<R> {
    inner: R,
    unit: DecodeUnit,
    /// The bytes of an incomplete character.
    rest: Vec<u8>,
    /// Converted text that has not been read yet.
    text: Cursor<Vec<u8>>,
}

impl<R: Read> Utf16<R> {
    /// Converts the next block. Returns `false` at the end of the input.
    fn fill(&mut self) -> io::Result<bool> {
        let read = (&mut self.inner).take(BUFFER as u64).read_to_end(&mut self.rest)?;
        let mut units: Vec<u16> = self.rest.as_chunks().0.iter().map(|pair| (self.unit)(*pair)).collect();
        // Hold back a trailing high surrogate until more input arrives.
        if read > 0 && units.last().is_some_and(|unit| (0xd800..0xdc00).contains(unit)) {
            units.pop();
        }
        let invalid = || io::Error::other(RowError::Utf16);
        let text = char::decode_utf16(units.iter().copied()).collect::<Result<String, _>>().map_err(|_| invalid())?;
        self.rest.drain(..units.len() * 2);
        if read == 0 && !self.rest.is_empty() {
            return Err(invalid());
        }
        self.text = Cursor::new(text.into_bytes());
        Ok(read > 0)
    }
}

impl<R: Read> Read for Utf16<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let read = self.text.read(buffer)?;
            if read > 0 || buffer.is_empty() || !self.fill()? {
                return Ok(read);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Seek as _, Write as _};

    use flate2::{Compression, write::GzEncoder};

    use super::*;

    fn read(bytes: &[u8]) -> io::Result<String> {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(bytes).unwrap();
        file.rewind().unwrap();
        let mut text = Vec::new();
        let mut opened = Text::open(file)?;
        opened.read_to_end(&mut text)?;
        assert_eq!(opened.bytes_read.get(), bytes.len() as u64, "progress counts the bytes on disk");
        Ok(String::from_utf8(text).unwrap())
    }

    fn gzip(text: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
        encoder.write_all(text).unwrap();
        encoder.finish().unwrap()
    }

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        format!("\u{feff}{text}").encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn decodes_all_encodings_to_the_same_text() {
        let long = "id,name\n1,Zoë 🦀\n".repeat(20_000);
        for text in ["", "a", "id,name\n1,Zoë 🦀\n", &long] {
            let plain = text.as_bytes();
            let marked = format!("\u{feff}{text}");
            let in_parts = [gzip(&plain[..plain.len() / 2]), gzip(&plain[plain.len() / 2..])].concat();
            let encodings = [
                plain.to_vec(),
                marked.clone().into_bytes(),
                gzip(plain),
                in_parts,
                zstd::encode_all(plain, 1).unwrap(),
                utf16(text, u16::to_le_bytes),
                utf16(text, u16::to_be_bytes),
                gzip(&utf16(text, u16::to_le_bytes)),
            ];
            for (variant, bytes) in encodings.iter().enumerate() {
                assert!(read(bytes).unwrap() == text, "encoding {variant} of {} bytes", text.len());
            }
        }
    }

    #[test]
    fn reports_truncated_and_unsupported_files() {
        let compressed = gzip("id,name\n1,x\n".repeat(1000).as_bytes());
        let surrogates = utf16("🦀", u16::to_le_bytes);
        let mut wide = zstd::Encoder::new(Vec::new(), 1).unwrap();
        wide.window_log(28).unwrap();
        wide.write_all(b"id,name").unwrap();
        let wide = wide.finish().unwrap();
        let cases: [(&[u8], &str); 7] = [
            (&wide, "decompress the file first: zstd -d --long=31"),
            (&compressed[..compressed.len() / 2], "the gzip data is truncated or corrupt"),
            (&zstd::encode_all(&b"id,name"[..], 1).unwrap()[..10], "the zstd data is truncated or corrupt"),
            (b"BZh91AY&SY", "unsupported compression: bzip2"),
            (b"PK\x03\x04 and so on", "unzip"),
            (&surrogates[..4], "not valid UTF-16"),
            (b"\xff\xfea", "not valid UTF-16"),
        ];
        for (bytes, expected) in cases {
            let message = read(bytes).unwrap_err().to_string();
            assert!(message.contains(expected), "{message}");
        }
    }
}
