//! Reads Microsoft cabinet (CAB) files.
//!
//! A cabinet consists of folders and files. Each folder is one compressed stream. Each file is a byte range in a
//! folder's decompressed data.

mod folder;
mod lzx;

use std::io::Read;

use types::{ArchiveProblem, Timestamp};

use self::folder::{Folder, FolderReader};
use crate::{
    error::{Error, Fault, Result},
    names,
    source::{array, clamp, le16, le32},
    time,
    walker::Walker,
};

const SIGNATURE: &[u8] = b"MSCF\0\0\0\0";
const HEADER_BYTES: usize = 36;
const HAS_PREVIOUS_CABINET: u16 = 1;
const HAS_NEXT_CABINET: u16 = 2;
const HAS_RESERVED_AREAS: u16 = 4;
/// The lowest reserved folder number. A file with this folder number or a higher one is partly stored in another
/// cabinet.
const FIRST_CONTINUED_FOLDER: u16 = 0xfffd;
const MAX_STRING_BYTES: u64 = 1024;

struct Cabinet<'a> {
    size: u32,
    folders: Vec<Folder<'a>>,
    files: Vec<File<'a>>,
}

struct File<'a> {
    folder: u16,
    offset: u32,
    size: u32,
    name: &'a [u8],
    modified_at: Option<Timestamp>,
}

pub(crate) fn detect(head: &[u8]) -> bool {
    head.starts_with(SIGNATURE)
}

pub(crate) fn unpack(bytes: &[u8], walker: &mut Walker<'_>) -> Result {
    let mut cabinet = Cabinet::parse(bytes).ok_or_else(|| Fault::damaged("invalid or truncated CAB header"))?;
    cabinet.files.sort_by_key(|file| (file.folder, file.offset, file.size));
    for files in cabinet.files.chunk_by(|a, b| a.folder == b.folder) {
        let result = match cabinet.folders.get(usize::from(files[0].folder)) {
            Some(folder) => unpack_folder(folder, files, walker),
            None if files[0].folder >= FIRST_CONTINUED_FOLDER => {
                Err(Fault::unsupported("split across cabinets").into())
            }
            None => Err(Fault::damaged("invalid folder number").into()),
        };
        match result {
            Err(Error::Fault(fault)) => walker.problem(fault),
            result => result?,
        }
    }
    walker.trailing(clamp(bytes, cabinet.size.into(), u64::MAX))
}

/// Scans `files`, which are sorted by their position in `folder`.
fn unpack_folder(folder: &Folder<'_>, files: &[File<'_>], walker: &mut Walker<'_>) -> Result {
    let mut reader = FolderReader::new(folder)?;
    // Installers store identical files once, so several files can share one range.
    for copies in files.chunk_by(|a, b| (a.offset, a.size) == (b.offset, b.size)) {
        let File { offset, size, name, modified_at, .. } = copies[0];
        if size > 0 {
            if u64::from(offset) < reader.position() {
                reader = FolderReader::new(folder)?;
            }
            let gap = u64::from(offset) - reader.position();
            walker.skip(&mut (&mut reader).take(gap))?;
        }
        let mut content = walker.read(&mut (&mut reader).take(size.into()))?;
        let decoder_fault = content.fault.clone().filter(|fault| fault.problem != ArchiveProblem::MemberSizeLimit);
        if content.fault.is_none() {
            copies[1..].iter().try_for_each(|copy| {
                walker.dated(copy.modified_at, |walker| walker.member(&names::dos(copy.name), content.bytes()))
            })?;
        }
        if reader.take_checksum_failure() {
            content.fault.get_or_insert_with(|| Fault::damaged("wrong checksum"));
        }
        walker.dated(modified_at, |walker| walker.emit(&names::dos(name), content))?;
        if let Some(fault) = decoder_fault {
            return Err(fault.into());
        }
    }
    Ok(())
}

impl<'a> Cabinet<'a> {
    fn parse(bytes: &'a [u8]) -> Option<Self> {
        let flags = le16(bytes, 30)?;
        let mut at = HEADER_BYTES;
        let (mut folder_reserved, mut block_reserved) = (0, 0);
        if flags & HAS_RESERVED_AREAS != 0 {
            [folder_reserved, block_reserved] = array(bytes, at + 2)?.map(usize::from);
            at += 4 + usize::from(le16(bytes, at)?);
        }
        // Skip the file name and disk name of the previous and next cabinets in the set.
        for _ in 0..2 * (flags & (HAS_PREVIOUS_CABINET | HAS_NEXT_CABINET)).count_ones() {
            at += string(bytes, at)?.len() + 1;
        }
        let folders = (0..usize::from(le16(bytes, 26)?))
            .map(|index| Folder::parse(bytes, at + index * (8 + folder_reserved), block_reserved))
            .collect::<Option<_>>()?;
        let mut at = le32(bytes, 16)? as usize;
        let files = (0..le16(bytes, 28)?)
            .map(|_| {
                let name = string(bytes, at + 16)?;
                // The date precedes the time.
                let modified_at = time::dos(le32(bytes, at + 10)?.rotate_left(16));
                let file = File {
                    size: le32(bytes, at)?,
                    offset: le32(bytes, at + 4)?,
                    folder: le16(bytes, at + 8)?,
                    name,
                    modified_at,
                };
                at += 16 + name.len() + 1;
                Some(file)
            })
            .collect::<Option<_>>()?;
        Some(Self { size: le32(bytes, 8).filter(|&size| size as usize >= HEADER_BYTES)?, folders, files })
    }
}

fn string(bytes: &[u8], offset: usize) -> Option<&[u8]> {
    let text = clamp(bytes, offset as u64, MAX_STRING_BYTES);
    Some(&text[..memchr::memchr(0, text)?])
}
