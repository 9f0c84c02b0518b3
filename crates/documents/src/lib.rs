//! Reads the indicators in PDF files, spreadsheets, Office documents, web pages, e-mail and archives.
//!
//! Each format's module converts a file to text and tables, and `collector` passes those to the [`indicators`] reader.
//! A file that cannot be read is an [`Error`], and a part that cannot be read is named in a warning.
//!
//! The formats are complex, so programs call this crate through `scanner::document`, which runs it in the sandbox. Only
//! [`is_container`] and [`is_list_container`] are safe to call elsewhere.
//!
//! # Examples
//!
//! ```
//! let page = b"<html><title>Lantern</title><p>The loader contacts 203.0.113&#91;.&#93;7.</p></html>";
//! let document = documents::read("report.html", page, indicators::Limits::DEFAULT).unwrap();
//! assert_eq!(document.title.as_deref(), Some("Lantern"));
//! assert_eq!(document.reading.indicators[0].value, "203.0.113.7");
//! ```

mod alternative;
mod archives;
mod collector;
mod detect;
mod flow;
mod hex;
mod html;
mod layout;
mod list;
mod mail;
mod office;
mod outlook;
mod pdf;
mod sheets;

use indicators::{Limits, ReadError, Reading};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::collector::Collector;
pub use crate::{
    list::{is_list_container, open_list},
    office::is_office_package,
};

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
    pub fn is_limit(&self) -> bool {
        matches!(self, Self::Limit(_))
    }

    fn unreadable(reason: impl Into<String>) -> Self {
        Self::Unreadable(reason.into())
    }

    fn damaged(detail: impl std::fmt::Display) -> Self {
        Self::Unreadable(format!("it is damaged ({detail}); download or save it again"))
    }

    fn encrypted() -> Self {
        Self::unreadable("it is encrypted; save a copy without a password")
    }

    fn no_text() -> Self {
        Self::unreadable("it has no text, and images are not read; run OCR on it, or paste the indicators")
    }
}

impl From<ReadError> for Error {
    fn from(error: ReadError) -> Self {
        let reason = error.to_string();
        if matches!(error, ReadError::NotText { .. }) { Self::Unreadable(reason) } else { Self::Limit(reason) }
    }
}

type Result<T = (), E = Error> = std::result::Result<T, E>;

/// Returns whether a file must be opened in the sandbox. Looks only at its name and its first 64 KiB.
pub fn is_container(name: &str, bytes: &[u8]) -> bool {
    detect::container(name, bytes).is_some()
}

/// Fails if a container exceeds [`MAX_DOCUMENT_BYTES`].
pub fn check_size(bytes: &[u8]) -> Result<(), Error> {
    if bytes.len() > MAX_DOCUMENT_BYTES {
        let limit = MAX_DOCUMENT_BYTES >> 20;
        return Err(Error::Limit(format!("it exceeds the size limit of {limit} MiB for a document; split it")));
    }
    Ok(())
}

/// Reads the indicators in a file of any supported format. `name` is a hint for formats without a signature.
pub fn read(name: &str, bytes: &[u8], limits: Limits) -> Result<Document, Error> {
    let mut collector = Collector::new(limits);
    let format = collector.add_file(name, bytes)?;
    Ok(collector.finish(format))
}
