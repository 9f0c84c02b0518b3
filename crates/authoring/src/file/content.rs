//! The format, strings and bytes of a file. All text is safe to print to a terminal.

use serde::Serialize;
use utoipa::ToSchema;

use crate::related::FileTrait;

/// The type of a file and, for an executable, the details of its headers. Unprintable characters become `\xNN`.
#[derive(Debug, Serialize, ToSchema)]
pub struct FileFormat {
    /// The type as the `file` command prints it.
    pub description: String,
    pub mime_type: String,
    /// The executable format: `pe`, `elf` or `macho`. Null for other files.
    #[schema(required)]
    pub name: Option<String>,
    pub properties: Vec<FileProperty>,
    pub tables: Vec<FileTable>,
    /// The values by which related files can be found: the imphash, the signers and the PDB path of a PE file.
    pub traits: Vec<FileTrait>,
    /// The reason why the description is incomplete.
    #[schema(required)]
    pub error: Option<String>,
}

/// A single value from a header, such as the entry point.
#[derive(Debug, Serialize, ToSchema)]
pub struct FileProperty {
    pub name: String,
    pub value: String,
}

/// A list from a header, such as the sections or the imports.
#[derive(Debug, Serialize, ToSchema)]
pub struct FileTable {
    pub name: String,
    pub columns: Vec<String>,
    /// The first rows, each with one cell per column. At most 1,000.
    pub rows: Vec<Vec<String>>,
    /// Number of rows, including those that are not listed.
    pub total_rows: u64,
}

/// One page of a file's strings.
#[derive(Debug, Serialize, ToSchema)]
pub struct FileStrings {
    /// Sorted by offset. At most 1,000.
    pub items: Vec<FileString>,
    /// The `offset` that requests the next page, or null on the last page.
    #[schema(required)]
    pub next_offset: Option<u64>,
}

/// A run of at least 6 printable ASCII characters.
#[derive(Debug, Serialize, ToSchema)]
pub struct FileString {
    pub offset: u64,
    /// The first 512 characters, without escapes.
    pub text: String,
    /// Whether the file stores the string as UTF-16LE.
    pub wide: bool,
    /// Whether the run continues beyond `text`.
    pub truncated: bool,
}

/// A range of a file's bytes.
#[derive(Debug, Serialize, ToSchema)]
pub struct FileBytes {
    /// Offset of the first byte.
    pub offset: u64,
    /// Size of the whole file in bytes.
    pub size: u64,
    /// The bytes in hex. Shorter than requested at the end of the file.
    pub data_hex: String,
}

impl FileBytes {
    /// Describes the bytes at `offset` in a file of `size` bytes.
    pub fn new(offset: u64, size: u64, data: &[u8]) -> Self {
        Self { offset, size, data_hex: hex::encode(data) }
    }
}

impl From<types::FileFormat> for FileFormat {
    fn from(format: types::FileFormat) -> Self {
        let property = |it: &types::FileProperty| FileProperty { name: escape(&it.name), value: escape(&it.value) };
        let table = |it: &types::FileTable| FileTable {
            name: escape(&it.name),
            columns: escape_all(&it.columns),
            rows: it.rows.iter().map(|row| escape_all(row)).collect(),
            total_rows: it.total_rows,
        };
        Self {
            description: escape(&format.description),
            mime_type: escape(&format.mime_type),
            name: format.name.as_deref().map(escape),
            properties: format.properties.iter().map(property).collect(),
            tables: format.tables.iter().map(table).collect(),
            traits: format.traits.iter().map(FileTrait::from).collect(),
            error: format.error.as_deref().map(escape),
        }
    }
}

impl From<types::FileStrings> for FileStrings {
    fn from(strings: types::FileStrings) -> Self {
        // Escaping changes a string only if the inspector misbehaves.
        let item = |types::FileString { offset, text, wide, truncated }| FileString {
            offset,
            text: escape(&text),
            wide,
            truncated,
        };
        Self { items: strings.items.into_iter().map(item).collect(), next_offset: strings.next_offset }
    }
}

/// Escapes text like a path, but keeps backslashes, so that Windows paths can be read, copied and searched for.
fn escape(text: &str) -> String {
    text.split('\\').map(|part| corpus::display_key(part.as_bytes())).collect::<Vec<_>>().join("\\")
}

fn escape_all(texts: &[String]) -> Vec<String> {
    texts.iter().map(String::as_str).map(escape).collect()
}
