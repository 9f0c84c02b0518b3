//! Lets the caller of a [`RuleLoader`](crate::RuleLoader) open compressed files and documents, which need a sandbox.

use indicators::Reading;
use serde::{Deserialize, Serialize};

use crate::HashList;

/// A function that opens a file, given its name and content. It returns `None` for plain text, and the reason if the
/// file cannot be read.
pub type Opener = fn(&str, &[u8]) -> Result<Option<Opened>, String>;

/// The content of a file that is not plain text.
#[derive(Debug, Serialize, Deserialize)]
pub enum Opened {
    /// A decompressed file, which may hold rules or a hash list.
    Text(Vec<u8>),
    /// The indicators in a document or in the members of an archive.
    Document(Reading),
}

impl HashList {
    /// Like [`Self::from_reading`], but the error also names the parts of the document that could not be read.
    pub fn from_document(reading: &Reading) -> Result<Self, String> {
        Self::from_reading(reading).map_err(|error| [&[error.to_string()][..], &reading.warnings].concat().join("; "))
    }
}
