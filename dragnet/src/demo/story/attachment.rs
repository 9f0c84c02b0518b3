//! Builds the attachment of the story's e-mail: a ZIP file with a script that poses as an invoice.

use std::io::{Cursor, Write as _};

use anyhow::Result;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use jiff::civil::DateTime;
use zip::{CompressionMethod, ZipWriter, write::SimpleFileOptions};

use super::text;

const DROPPER_NAME: &str = "Invoice.pdf.cmd";
/// Number of bytes that fill a MIME line of 76 characters.
const LINE_BYTES: usize = 57;

/// Returns the script, which has only an exit and comments.
pub(super) fn dropper() -> String {
    text!("dropper.txt")
}

/// Returns the ZIP file as lines of base64.
pub(super) fn encode(modified: DateTime) -> Result<String> {
    let modified = zip::DateTime::from_date_and_time(
        modified.year().try_into()?,
        modified.month().try_into()?,
        modified.day().try_into()?,
        modified.hour().try_into()?,
        modified.minute().try_into()?,
        0,
    )?;
    // If the script were stored as it is, rules would match both it and the ZIP file.
    let options = SimpleFileOptions::default().compression_method(CompressionMethod::Deflated);
    let mut archive = ZipWriter::new(Cursor::new(Vec::new()));
    archive.start_file(DROPPER_NAME, options.last_modified_time(modified).unix_permissions(0o644))?;
    archive.write_all(dropper().as_bytes())?;
    let bytes = archive.finish()?.into_inner();
    let lines: Vec<_> = bytes.chunks(LINE_BYTES).map(|line| STANDARD.encode(line)).collect();
    Ok(lines.join("\n"))
}
