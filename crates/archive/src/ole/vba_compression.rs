//! Decompresses VBA streams with `calamine`, one chunk at a time.
//!
//! `calamine` can only decompress whole projects, and has 3 problems: it does not limit its output, it does not support
//! the project path that Word uses, and it loses its position if a chunk ends with a full group of tokens.
//!
//! This module avoids them by wrapping each chunk in a minimal project with one module. That works because chunks are
//! independent and expand to about 4 KiB.

use std::io::{self, Cursor, Write};

use calamine::vba::VbaProject;
use cfb::{CompoundFile, Version};

use crate::{
    content::Content,
    error::{Error, Fault, Result, catch_panic},
    source::le16,
    walker::Walker,
};

const SIGNATURE: u8 = 1;
const CHUNK_BYTES: usize = 4096;
const CHUNK_SIZE_MASK: u16 = 0x0fff;
const CHUNK_IS_STORED: u16 = 0x3000;
const CHUNK_IS_COMPRESSED: u16 = 0xb000;
const MODULE: &str = "m";

/// The records that `calamine` requires in a `dir` stream, for code page 1252 and one module.
const DIR_RECORDS: &[(u16, &[u8])] = &[
    (0x01, &[0; 4]),
    (0x02, &[0; 4]),
    (0x14, &[0; 4]),
    (0x03, &1252_u16.to_le_bytes()),
    (0x04, &[]),
    (0x05, &[]),
    (0x40, &[]),
    (0x06, &[]),
    (0x3d, &[]),
    (0x07, &[0; 4]),
    (0x08, &[0; 4]),
    (0x09, &[0; 6]),
    (0x0c, &[]),
    (0x3c, &[]),
    (0x0f, &1_u16.to_le_bytes()),
    (0x13, &[0; 2]),
    (0x19, MODULE.as_bytes()),
    (0x1a, MODULE.as_bytes()),
    (0x32, &[]),
    (0x1c, &[]),
    (0x48, &[]),
    (0x31, &[0; 4]),
    (0x1e, &[0; 4]),
    (0x2c, &[0; 2]),
    (0x21, &[]),
    (0x2b, &[]),
];

pub(super) struct Decompressor {
    /// An OLE compound file that serves as a template. Adding a module stream turns it into a minimal VBA project.
    project: Vec<u8>,
}

impl Decompressor {
    pub(super) fn new() -> io::Result<Self> {
        let mut dir = Vec::new();
        for (kind, value) in DIR_RECORDS {
            dir.extend([&kind.to_le_bytes(), &value.len().to_le_bytes()[..4], value].concat());
        }
        dir.resize(CHUNK_BYTES, 0);
        let mut file = CompoundFile::create_with_version(Version::V3, Cursor::new(Vec::new()))?;
        file.create_storage("VBA")?;
        write_stream(&mut file, "dir", CHUNK_IS_STORED | CHUNK_SIZE_MASK, &dir)?;
        Ok(Self { project: file.into_inner().into_inner() })
    }

    /// Returns the content of a compressed stream, up to the first fault.
    pub(super) fn decompress(&self, stream: &[u8], walker: &mut Walker<'_>) -> Result<Content> {
        let mut content = walker.buffer();
        match self.append_chunks(stream, &mut content, walker) {
            Err(Error::Fault(fault)) => walker.fail(&mut content, fault),
            result => result?,
        }
        Ok(content)
    }

    fn append_chunks(&self, stream: &[u8], content: &mut Content, walker: &mut Walker<'_>) -> Result {
        let mut rest = stream.strip_prefix(&[SIGNATURE]).ok_or_else(invalid)?;
        while let Some(header) = le16(rest, 0) {
            walker.check_deadline()?;
            let size = usize::from(header & CHUNK_SIZE_MASK) + 1;
            let chunk;
            (chunk, rest) = rest[2..].split_at_checked(size).ok_or_else(Fault::truncated)?;
            match header & !CHUNK_SIZE_MASK {
                CHUNK_IS_STORED => walker.append(content, chunk)?,
                CHUNK_IS_COMPRESSED => {
                    walker.append(content, &catch_panic(|| self.decompress_chunk(header, chunk))?)?
                }
                _ => return Err(invalid().into()),
            }
        }
        Ok(())
    }

    fn decompress_chunk(&self, header: u16, chunk: &[u8]) -> io::Result<Vec<u8>> {
        let mut file = CompoundFile::open(Cursor::new(self.project.clone()))?;
        write_stream(&mut file, MODULE, header, chunk)?;
        let project = VbaProject::new(&mut file.into_inner()).map_err(|_| invalid())?;
        Ok(project.get_module_raw(MODULE).map_err(|_| invalid())?.to_vec())
    }
}

/// Adds a stream with one chunk to the project.
fn write_stream(file: &mut CompoundFile<Cursor<Vec<u8>>>, name: &str, header: u16, chunk: &[u8]) -> io::Result<()> {
    let mut stream = file.create_stream(format!("VBA/{name}"))?;
    stream.write_all(&[&[SIGNATURE], &header.to_le_bytes()[..], chunk].concat())?;
    stream.flush()
}

fn invalid() -> Fault {
    Fault::damaged("invalid VBA compression")
}
