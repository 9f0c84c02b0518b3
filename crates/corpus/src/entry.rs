//! The description of a listed file.

/// The key, size and etag of a file, as reported by a listing.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FileEntry {
    /// Path relative to the corpus root, with `/` as separator. Not necessarily UTF-8.
    pub key: Vec<u8>,
    /// Size in bytes.
    pub size: u64,
    /// Identifies the content: for a given key, equal etags mean equal content.
    pub etag: String,
}

impl FileEntry {
    /// Maximum key length: Linux's `PATH_MAX` without the terminating NUL. Files with longer keys are skipped.
    pub const MAX_KEY_BYTES: usize = 4095;
    /// Maximum etag length. Files with longer etags are skipped; object stores use fewer than 100 bytes.
    pub const MAX_ETAG_BYTES: usize = 1024;
}
