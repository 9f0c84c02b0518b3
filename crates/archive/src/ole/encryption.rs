//! Recognizes the streams of encrypted Office documents.

use crate::source::{le16, le32};

const WORD_IS_ENCRYPTED: u16 = 0x0100;
const POWERPOINT_IS_ENCRYPTED: u32 = 0xf3d1_c4df;
const EXCEL_FILE_PASS: u16 = 0x002f;
/// Number of records at the start of a workbook that are searched for `FilePass`, which marks encryption.
const EXCEL_FIRST_RECORDS: usize = 8;

/// Returns true if a stream shows that its document is encrypted. `name` is in lower case.
pub(super) fn is_encrypted(name: &str, stream: &[u8]) -> bool {
    match name {
        "encryptedpackage" => true,
        "worddocument" => le16(stream, 10).is_some_and(|flags| flags & WORD_IS_ENCRYPTED != 0),
        "current user" => le32(stream, 12) == Some(POWERPOINT_IS_ENCRYPTED),
        "workbook" | "book" => std::iter::successors(Some(0), |at| Some(at + 4 + usize::from(le16(stream, at + 2)?)))
            .take(EXCEL_FIRST_RECORDS)
            .any(|at| le16(stream, at) == Some(EXCEL_FILE_PASS)),
        _ => false,
    }
}
