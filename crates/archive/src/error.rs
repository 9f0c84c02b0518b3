//! Errors during unpacking. An error can abort one archive member, one archive or the whole top-level file.

use std::{
    fmt, io,
    panic::{self, AssertUnwindSafe},
};

use types::ArchiveProblem;

pub(crate) type Result<T = (), E = Error> = std::result::Result<T, E>;

/// The reason why a format module returns early.
#[derive(Debug)]
pub(crate) enum Error {
    /// Stop unpacking the top-level file. The walker has already recorded the reason.
    Stop,
    /// The rest of the current archive cannot be read. The fault is recorded, and unpacking continues in the enclosing
    /// archive.
    Fault(Fault),
}

/// A problem found while unpacking, with a human-readable explanation.
///
/// A `Read` implementation can report a specific problem by wrapping a `Fault` in an [`io::Error`]. Most other I/O
/// errors are reported as a damaged archive.
#[derive(Clone, Debug)]
pub(crate) struct Fault {
    pub(crate) problem: ArchiveProblem,
    pub(crate) detail: String,
}

impl Fault {
    pub(crate) fn new(problem: ArchiveProblem, detail: impl Into<String>) -> Self {
        Self { problem, detail: detail.into() }
    }

    pub(crate) fn damaged(detail: impl Into<String>) -> Self {
        Self::new(ArchiveProblem::Damaged, detail)
    }

    pub(crate) fn unsupported(detail: impl Into<String>) -> Self {
        Self::new(ArchiveProblem::Unsupported, detail)
    }

    pub(crate) fn truncated() -> Self {
        Self::damaged("truncated")
    }

    pub(crate) fn encrypted() -> Self {
        Self::new(ArchiveProblem::Encrypted, "")
    }

    pub(crate) fn out_of_memory() -> Self {
        Self::new(ArchiveProblem::MemoryLimit, "")
    }

    pub(crate) fn too_large(limit: u64) -> Self {
        Self::new(ArchiveProblem::MemberSizeLimit, format!("more than {limit} bytes"))
    }

    pub(crate) fn panicked() -> Self {
        Self::damaged("the decoder failed")
    }
}

/// Runs a third-party decoder, and turns a panic into a fault.
pub(crate) fn catch_panic<T>(decode: impl FnOnce() -> io::Result<T>) -> Result<T, Fault> {
    Ok(panic::catch_unwind(AssertUnwindSafe(decode)).map_err(|_| Fault::panicked())??)
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.detail)
    }
}

impl std::error::Error for Fault {}

impl From<io::Error> for Fault {
    fn from(error: io::Error) -> Self {
        error.downcast().unwrap_or_else(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => Self::truncated(),
            io::ErrorKind::OutOfMemory => Self::out_of_memory(),
            io::ErrorKind::Unsupported => Self::unsupported(error.to_string()),
            _ => Self::damaged(error.to_string()),
        })
    }
}

impl From<Fault> for io::Error {
    fn from(fault: Fault) -> Self {
        Self::other(fault)
    }
}

impl From<Fault> for Error {
    fn from(fault: Fault) -> Self {
        Self::Fault(fault)
    }
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        Self::Fault(error.into())
    }
}
