//! Detects formats by content, and dispatches to their modules.

use crate::{
    compression::{self, Codec},
    error::Result,
    overlay,
    source::Source,
    tar,
    walker::Walker,
    zip,
};

/// The number of bytes at the start of a file that identify its format. ISO 9660 has its signature after 32 KiB.
const HEAD_BYTES: usize = 36 << 10;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Format {
    Zip,
    Tar,
    Compressed(Codec),
}

impl Format {
    /// Returns the format of a file and the offset at which its archive starts.
    pub(crate) fn detect(mut bytes: &[u8]) -> Option<(Self, usize)> {
        let (format, start) = Self::locate(&mut bytes)?;
        Some((format, usize::try_from(start).ok()?))
    }

    /// Like [`Self::detect`], for a file that need not be in memory.
    pub(crate) fn locate(file: &mut impl Source) -> Option<(Self, u64)> {
        if let Some(format) = Self::from_head(file.read(0, HEAD_BYTES)) {
            return Some((format, 0));
        }
        let appended =
            overlay::find(file).and_then(|start| Some((Self::from_head(file.read(start, HEAD_BYTES))?, start)));
        match appended {
            // The offsets in a ZIP file may count from the start of the program.
            Some((Self::Zip, _)) => Some((Self::Zip, 0)),
            Some(found) => Some(found),
            None => zip::has_directory(file).then_some((Self::Zip, 0)),
        }
    }

    /// Identifies a format by the first [`HEAD_BYTES`] of a file. This runs on every file, so it must be cheap.
    fn from_head(head: &[u8]) -> Option<Self> {
        // A tar file starts with a name, which can look like any signature.
        if tar::detect(head) {
            Some(Self::Tar)
        } else if zip::detect(head) {
            Some(Self::Zip)
        } else {
            Codec::detect(head).map(Self::Compressed)
        }
    }

    /// Passes the members of the archive in `bytes` to the walker.
    pub(crate) fn unpack(self, bytes: &[u8], walker: &mut Walker<'_>) -> Result {
        match self {
            Self::Zip => zip::unpack(bytes, walker),
            Self::Tar => tar::unpack(bytes, walker),
            Self::Compressed(codec) => compression::unpack(codec, bytes, walker),
        }
    }
}
