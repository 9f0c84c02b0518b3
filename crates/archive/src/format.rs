//! Detects formats by content, and dispatches to their modules.

use crate::{
    ar, cab,
    compression::{self, Codec},
    cpio,
    error::{Error, Fault, Result},
    iso, mail, ole, overlay, rar, rpm, sevenz,
    source::Source,
    tar, unsupported,
    walker::Walker,
    zip,
};

/// Number of leading bytes needed to identify a file's format. It must reach the ISO 9660 signature, which is 32 KiB
/// into the file.
const HEAD_BYTES: usize = 36 << 10;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Format {
    Zip,
    Tar,
    Compressed(Codec),
    SevenZip,
    Rar,
    Cab,
    Ar,
    Cpio,
    Rpm,
    Ole,
    Iso,
    Mail,
    /// A format that is recognized but cannot be unpacked. Holds the format's name.
    Unsupported(&'static str),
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
            // In a self-extracting ZIP file, offsets may be relative to the start of the executable.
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
        } else if let Some(codec) = Codec::detect(head) {
            Some(Self::Compressed(codec))
        } else if sevenz::detect(head) {
            Some(Self::SevenZip)
        } else if rar::detect(head) {
            Some(Self::Rar)
        } else if cab::detect(head) {
            Some(Self::Cab)
        } else if ar::detect(head) {
            Some(Self::Ar)
        } else if cpio::detect(head) {
            Some(Self::Cpio)
        } else if rpm::detect(head) {
            Some(Self::Rpm)
        } else if ole::detect(head) {
            Some(Self::Ole)
        } else if iso::detect(head) {
            Some(Self::Iso)
        } else if mail::detect(head) {
            Some(Self::Mail)
        } else {
            unsupported::detect(head).map(Self::Unsupported)
        }
    }

    /// Passes the members of the archive in `bytes` to the walker.
    pub(crate) fn unpack(self, bytes: &[u8], walker: &mut Walker<'_>) -> Result {
        match self.dispatch(bytes, walker) {
            Err(Error::Fault(fault)) => walker.problem(fault),
            result => result?,
        }
        // Look for an appended ZIP file: malware appends JAR files to signed MSI files, for example. The formats that
        // are not listed here know where their archive ends and handle trailing data themselves.
        let has_open_end = matches!(self, Self::Rar | Self::Ole | Self::Iso | Self::Mail | Self::Unsupported(_));
        if has_open_end && let Some(appended) = zip::appended(bytes) {
            walker.trailing(appended)?;
        }
        Ok(())
    }

    fn dispatch(self, bytes: &[u8], walker: &mut Walker<'_>) -> Result {
        match self {
            Self::Zip => zip::unpack(bytes, walker),
            Self::Tar => tar::unpack(bytes, walker),
            Self::Compressed(codec) => compression::unpack(codec, bytes, walker),
            Self::SevenZip => sevenz::unpack(bytes, walker),
            Self::Rar => rar::unpack(bytes, walker),
            Self::Cab => cab::unpack(bytes, walker),
            Self::Ar => ar::unpack(bytes, walker),
            Self::Cpio => cpio::unpack(bytes, walker),
            Self::Rpm => rpm::unpack(bytes, walker),
            Self::Ole => ole::unpack(bytes, walker),
            Self::Iso => iso::unpack(bytes, walker),
            Self::Mail => mail::unpack(bytes, walker),
            Self::Unsupported(name) => Err(Fault::unsupported(name).into()),
        }
    }
}
