//! Describes a file's type, headers and strings, as the sandboxed inspector reports them.
//!
//! All text comes from an untrusted file. Escape it before printing to a terminal.

use serde::{Deserialize, Serialize};

/// The type of a file and, for an executable, the details of its headers.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct FileFormat {
    /// The type as the `file` command prints it.
    pub description: String,
    pub mime_type: String,
    /// The executable format: `pe`, `elf` or `macho`. `None` for other files.
    pub name: Option<String>,
    pub properties: Vec<FileProperty>,
    pub tables: Vec<FileTable>,
    /// The values by which related files can be found.
    pub traits: Vec<FileTrait>,
    /// The reason why the description is incomplete.
    pub error: Option<String>,
}

impl FileFormat {
    /// Maximum number of rows in a table.
    pub const MAX_ROWS: usize = 1_000;
    /// Maximum length of a table cell or a property's value.
    pub const MAX_CELL_BYTES: usize = 256;
    /// Maximum total size of the cells of all tables.
    pub const MAX_TABLES_BYTES: usize = 2 << 20;
}

/// A single value from a header, such as the entry point.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FileProperty {
    pub name: String,
    pub value: String,
}

/// A header value that related files share. Unlike a [`FileProperty`], it is exact.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum FileTrait {
    /// The hash of a PE file's imports, in hex.
    Imphash(String),
    /// The certificate of one of a PE file's signers.
    Signer {
        /// The certificate's SHA-1, in hex.
        thumbprint: String,
        /// The certificate's serial number, as pairs of hex digits between colons.
        serial: String,
        /// The certificate's subject, which is only for display.
        subject: String,
    },
    /// The path of a PE file's debug symbols, in the code page of the machine that built it.
    PdbPath(Vec<u8>),
}

impl FileTrait {
    /// Maximum length of a PDB path. libyara ignores longer ones.
    pub const MAX_PDB_PATH_BYTES: usize = 4095;
    /// Maximum number of signers of one file.
    pub const MAX_SIGNERS: usize = 16;
}

/// A list from a header, such as the sections or the imports.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct FileTable {
    pub name: String,
    pub columns: Vec<String>,
    /// The first rows, each with one cell per column.
    pub rows: Vec<Vec<String>>,
    /// The number of rows in the file, including those that were left out.
    pub total_rows: u64,
}

/// One page of a file's strings.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct FileStrings {
    /// Sorted by offset.
    pub items: Vec<FileString>,
    /// The offset at which the next page starts, or `None` if this is the last page.
    pub next_offset: Option<u64>,
}

impl FileStrings {
    /// Maximum number of strings in a page.
    pub const MAX_ITEMS: usize = 1_000;
    /// Maximum total size of the text in a page.
    pub const MAX_TEXT_BYTES: usize = 64 << 10;
}

/// A run of printable ASCII characters, stored as single bytes or as UTF-16LE.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FileString {
    pub offset: u64,
    pub text: String,
    /// Whether the file stores the string as UTF-16LE.
    pub wide: bool,
    /// Whether the run continues beyond `text`.
    pub truncated: bool,
}

impl FileString {
    /// Minimum length of a run that counts as a string.
    pub const MIN_CHARS: usize = 6;
    /// Length at which a string is truncated.
    pub const MAX_CHARS: usize = 512;
}
