//! Reads the indicators in PDF files, spreadsheets, Office documents, web pages, e-mail and archives.
//!
//! Each format's module converts a file to text and tables, and `collector` passes those to the [`indicators`] reader.
//! A file that cannot be read is an [`Error`], and a part that cannot be read is named in a warning.
//!
//! The formats are complex, so programs call this crate through `scanner::document`, which runs it in the sandbox.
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

pub use document_types::{Document, Error};
use indicators::Limits;
pub use sniff::document::is_container;

use crate::collector::Collector;
pub use crate::{list::open_list, office::is_office_package};

type Result<T = (), E = Error> = std::result::Result<T, E>;

/// Reads the indicators in a file of any supported format. `name` is a hint for formats without a signature.
pub fn read(name: &str, bytes: &[u8], limits: Limits) -> Result<Document, Error> {
    let mut collector = Collector::new(limits);
    let format = collector.add_file(name, bytes)?;
    Ok(collector.finish(format))
}
