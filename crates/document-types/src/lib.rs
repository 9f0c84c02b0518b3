//! The result of reading a document, and the reasons for refusing one.
//!
//! `documents` produces these values in the sandbox. They have a crate of their own, so that the servers that receive
//! them do not depend on its parsers.

use indicators::{ReadError, Reading};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Size limit for a file that is not plain text.
pub const MAX_DOCUMENT_BYTES: usize = 64 << 20;

/// The indicators in a file, and what the file says about its origin.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Document {
    pub reading: Reading,
    /// The title of a PDF file or a web page, or the subject of an e-mail.
    pub title: Option<String>,
    /// The author of a PDF file, the name of a web site, or the name of an e-mail's sender.
    pub author: Option<String>,
    /// The publisher's own domains, in lower case and without `www.`. They come from a web page's canonical URL, an
    /// e-mail's sender, and a PDF file's author, headers and footers.
    pub publisher_domains: Vec<String>,
}

/// The reason why a file is refused, as a clause that follows the file's name.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, thiserror::Error)]
pub enum Error {
    /// The file is damaged, encrypted, without text, or of an unsupported format.
    #[error("{0}")]
    Unreadable(String),
    /// The file exceeds a limit.
    #[error("{0}")]
    Limit(String),
}

impl Error {
    /// Returns whether the file exceeds a limit.
    pub fn is_limit(&self) -> bool {
        matches!(self, Self::Limit(_))
    }

    /// Returns an error that gives `reason`.
    pub fn unreadable(reason: impl Into<String>) -> Self {
        Self::Unreadable(reason.into())
    }

    /// Returns the error for a damaged file.
    pub fn damaged(detail: impl std::fmt::Display) -> Self {
        Self::Unreadable(format!("it is damaged ({detail}); download or save it again"))
    }

    /// Returns the error for an encrypted file.
    pub fn encrypted() -> Self {
        Self::unreadable("it is encrypted; save a copy without a password")
    }

    /// Returns the error for a file without text.
    pub fn no_text() -> Self {
        Self::unreadable("it has no text, and images are not read; run OCR on it, or paste the indicators")
    }
}

impl From<ReadError> for Error {
    fn from(error: ReadError) -> Self {
        let reason = error.to_string();
        if matches!(error, ReadError::NotText { .. }) { Self::Unreadable(reason) } else { Self::Limit(reason) }
    }
}

/// Fails if a container exceeds [`MAX_DOCUMENT_BYTES`].
pub fn check_size(bytes: &[u8]) -> Result<(), Error> {
    if bytes.len() > MAX_DOCUMENT_BYTES {
        let limit = MAX_DOCUMENT_BYTES >> 20;
        return Err(Error::Limit(format!("it exceeds the size limit of {limit} MiB for a document; split it")));
    }
    Ok(())
}
