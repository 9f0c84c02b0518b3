//! Reads the text, notes and attachments of a PDF file, and reports the pages whose content is not text.
//!
//! `device` receives the glyphs of each page, and the `layout` module turns them into lines.

mod attachments;
mod device;

use std::collections::BTreeMap;

use encoding_rs::Encoding;
use hayro_interpret::{
    InterpreterCache,
    hayro_syntax::{DecryptionError, LoadPdfError, Pdf, object},
};
use memchr::memmem;

use self::device::Gap;
use crate::{
    Error, Result,
    collector::{Collector, plain_domains},
    layout,
};

const MAX_PAGES: usize = 2000;
/// Maximum number of page numbers in a warning.
const MAX_LISTED_PAGES: usize = 20;
/// Number of bytes at the end of a complete file that contain its end marker.
const TAIL_BYTES: usize = 4096;

pub(crate) fn read(collector: &mut Collector, bytes: &[u8]) -> Result {
    let pdf = Pdf::new(bytes.to_vec()).map_err(|error| match error {
        LoadPdfError::Decryption(DecryptionError::InvalidEncryption) | LoadPdfError::Invalid => {
            Error::damaged("not a valid PDF file")
        }
        LoadPdfError::Decryption(_) => Error::encrypted(),
    })?;
    if pdf.pages().len() > MAX_PAGES {
        return Err(Error::Limit(format!("it has more than {MAX_PAGES} pages; split it")));
    }
    let cache = InterpreterCache::new();
    let (mut fragments, mut gaps, mut margins) = (Vec::new(), BTreeMap::<Gap, Vec<usize>>::new(), Vec::new());
    for (index, page) in pdf.pages().iter().enumerate() {
        let content = device::interpret(page, index + 1, &cache);
        for gap in content.gaps {
            gaps.entry(gap).or_default().push(index + 1);
        }
        margins.push(content.margins);
        fragments.extend(content.fragments);
    }
    let layout::Text { lines, doubtful_pages } = layout::arrange(fragments);
    collector.add_text(&lines)?;
    let notes = notes(&pdf);
    collector.start_file();
    collector.add_text(&notes)?;
    let has_text = lines.contains(char::is_alphanumeric) || notes.contains(char::is_alphanumeric);
    describe(collector, &pdf, &margins);
    let has_attachments = attachments::read(collector, &pdf)?;
    let is_truncated = memmem::find(&bytes[bytes.len().saturating_sub(TAIL_BYTES)..], b"%%EOF").is_none();
    if !has_text && !has_attachments {
        let is_damaged = is_truncated || gaps.contains_key(&Gap::Damaged);
        return Err(if is_damaged { Error::damaged("its pages cannot be read") } else { Error::no_text() });
    }
    if is_truncated {
        collector.warn("the end of the file is missing, and pages may be too; download it again".to_owned());
    }
    for (gap, pages) in gaps {
        collector.warn(format!("{}: {}", list_pages(&pages), gap.description()));
    }
    if !doubtful_pages.is_empty() {
        let pages = list_pages(&doubtful_pages);
        collector.warn(format!("{pages}: lines that may be one wrapped value were read both separately and joined"));
    }
    Ok(())
}

/// Returns the text of notes, comments and text boxes. The interpreter draws only those that have an appearance.
fn notes(pdf: &Pdf) -> String {
    let mut notes = String::new();
    for annotation in pdf.pages().iter().flat_map(|page| attachments::dictionaries(page.raw(), "Annots")) {
        // The text of a link or an attachment only names its target.
        let has_target = ["A", "Dest", "FS"].into_iter().any(|key| annotation.contains_key(key));
        if let Some(text) = annotation.get::<object::String<'_>>("Contents").filter(|_| !has_target) {
            notes.push_str(&decode(text.as_bytes()));
            notes.push_str("\n\n");
        }
    }
    notes
}

/// Records the metadata, and the domains that the headers or footers of at least half of the pages repeat.
fn describe(collector: &mut Collector, pdf: &Pdf, margins: &[String]) {
    let metadata = pdf.metadata();
    let [title, author] = [&metadata.title, &metadata.author].map(|it| decode(it.as_deref().unwrap_or_default()));
    collector.describe(&title, &author);
    collector.add_publishers(plain_domains(&author));
    let mut counts = BTreeMap::<String, usize>::new();
    for domain in margins.iter().flat_map(|text| plain_domains(text)) {
        *counts.entry(domain).or_default() += 1;
    }
    let enough = margins.len().div_ceil(2).max(2);
    collector.add_publishers(counts.into_iter().filter(|(_, pages)| *pages >= enough).map(|(domain, _)| domain));
}

/// Decodes a text string by its byte order mark. Without one it is in PDFDocEncoding.
fn decode(bytes: &[u8]) -> String {
    /// The characters from 0x80 on in which that encoding differs from Latin-1.
    const SPECIAL: &str = "•†‡…—–ƒ⁄‹›−‰„“”‘’‚™ﬁﬂŁŒŠŸŽıłœšž\u{fffd}€";
    if let Some((encoding, _)) = Encoding::for_bom(bytes) {
        return encoding.decode(bytes).0.into_owned();
    }
    let special = |byte: u8| SPECIAL.chars().nth(usize::from(byte.checked_sub(0x80)?));
    bytes.iter().map(|&byte| special(byte).unwrap_or(char::from(byte))).collect()
}

fn list_pages(pages: &[usize]) -> String {
    let numbers: Vec<_> = pages.iter().take(MAX_LISTED_PAGES).map(ToString::to_string).collect();
    let noun = if pages.len() == 1 { "page" } else { "pages" };
    let more =
        if pages.len() > numbers.len() { format!(" and {} more", pages.len() - numbers.len()) } else { String::new() };
    format!("{noun} {}{more}", numbers.join(", "))
}
