//! Reads Office Open XML and OpenDocument files: their text, tables, notes and embedded files.

use std::collections::BTreeSet;

use quick_xml::{Reader, escape::resolve_predefined_entity, events::Event};
use sniff::document::has_extension;

use crate::{
    Error, Result,
    archives::{Archive, Member},
    collector::Collector,
    flow::{Block, Flow, Span},
    sheets,
};

/// The main part of an OpenDocument file.
const OPEN_DOCUMENT: &str = "content.xml";
/// The prefixes of the Office Open XML parts that hold text, apart from the cells of a workbook.
const TEXT_PARTS: [&str; 14] = [
    "word/document",
    "word/footnotes",
    "word/endnotes",
    "word/comments",
    "word/header",
    "word/footer",
    "word/diagrams/data",
    "ppt/slides/",
    "ppt/notesSlides/",
    "ppt/comments/",
    "ppt/diagrams/data",
    "xl/comments",
    "xl/drawings/",
    "xl/diagrams/data",
];

/// Returns whether the members of a ZIP file form an Office document.
pub fn is_office_package<'a>(names: impl Iterator<Item = &'a str>) -> bool {
    let names: Vec<_> = names.collect();
    let has_main_part = names.iter().any(|name| ["word/", "ppt/", "xl/"].iter().any(|dir| name.starts_with(dir)));
    (names.contains(&"[Content_Types].xml") && has_main_part)
        || (names.contains(&"mimetype") && names.contains(&OPEN_DOCUMENT))
}

/// Reads a document whose ZIP file is `bytes`, and returns the name of its format.
pub(crate) fn read(collector: &mut Collector, bytes: &[u8], mut archive: Archive) -> Result<&'static str> {
    let format = format(&archive);
    let mut has_text = false;
    if format == "ODS"
        && let Some(position) = archive.members.iter().position(|it| it.name == OPEN_DOCUMENT)
    {
        has_text = sheets::read_ods(collector, &archive.members.remove(position).bytes)?;
    } else if format == "XLSX" {
        let has_formulas = archive.members.iter().any(|it| memchr::memmem::find(&it.bytes, b"</f>").is_some());
        archive.members.retain(|member| !member.name.starts_with("xl/worksheets/"));
        has_text = sheets::read(collector, bytes, has_formulas)?;
    }
    // The order of the prefixes puts the body first, and the length puts slide 2 before slide 10.
    let rank = |name: &str| TEXT_PARTS.iter().position(|prefix| name.starts_with(prefix));
    archive.members.sort_by_cached_key(|Member { name, .. }| (rank(name), name.len(), name.clone()));
    let mut chunks = alt_chunks(&archive);
    for Member { name, bytes } in &archive.members {
        let is_chunk = chunks.remove(&part_key(name));
        if name == OPEN_DOCUMENT || (rank(name).is_some() && has_extension(name, &["xml"])) {
            let blocks = parse(bytes, name == OPEN_DOCUMENT).map_err(Error::damaged)?;
            has_text |= !blocks.is_empty();
            collector.add_blocks(blocks)?;
        } else if is_chunk || name.contains("/embeddings/") || has_extension(name, &["htm", "html", "mht"]) {
            has_text |= collector.add_part(name, bytes)?;
        }
    }
    for name in chunks {
        collector.inside(&name, |collector| collector.warn("not read, because it is not in the file".to_owned()));
    }
    if has_text { Ok(format) } else { Err(Error::no_text()) }
}

/// Returns the keys of the parts that Word inserts when it opens the document (`altChunk`). They may have any name and
/// format.
fn alt_chunks(archive: &Archive) -> BTreeSet<String> {
    let mut chunks = BTreeSet::new();
    for member in archive.members.iter().filter(|member| member.name.starts_with("word/_rels/")) {
        let xml = String::from_utf8_lossy(&member.bytes);
        let mut reader = Reader::from_str(&xml);
        loop {
            let tag = match reader.read_event() {
                Ok(Event::Start(tag) | Event::Empty(tag)) => tag,
                Ok(Event::Eof) | Err(_) => break,
                Ok(_) => continue,
            };
            let attribute = |name: &str| {
                let found = tag.try_get_attribute(name).ok().flatten();
                found.map(|attribute| attribute.value.to_ascii_lowercase())
            };
            if attribute("Type").is_some_and(|kind| kind.ends_with("/afchunk")) {
                chunks.extend(attribute("Target").map(|target| part_key(&target)));
            }
        }
    }
    chunks
}

/// Returns the same key for a part's name and for a target in `word/_rels` that refers to it.
fn part_key(path: &str) -> String {
    let path = path.to_ascii_lowercase();
    path.trim_start_matches(['.', '/']).trim_start_matches("word/").to_owned()
}

fn format(archive: &Archive) -> &'static str {
    let has = |prefix: &str| archive.names().any(|name| name.starts_with(prefix));
    match archive.members.iter().find(|member| member.name == "mimetype") {
        Some(member) if String::from_utf8_lossy(&member.bytes).contains("spreadsheet") => "ODS",
        Some(_) => "OpenDocument",
        None if has("xl/") => "XLSX",
        None if has("ppt/") => "PPTX",
        None => "DOCX",
    }
}

/// Returns the text and the tables of a part. Office Open XML has text only in `t` and `text` elements, and
/// OpenDocument anywhere in a paragraph.
fn parse(xml: &[u8], is_open_document: bool) -> Result<Vec<Block>, quick_xml::Error> {
    let mut reader = Reader::from_reader(xml);
    reader.config_mut().expand_empty_elements = true;
    let holds_text =
        |name: &str| if is_open_document { matches!(name, "p" | "h") } else { matches!(name, "t" | "text") };
    let (mut flow, mut depth) = (Flow::default(), 0_usize);
    loop {
        match reader.read_event()? {
            Event::Start(tag) => {
                depth += usize::from(holds_text(tag.local_name().as_ref()));
                start(&mut flow, tag.local_name().as_ref());
            }
            Event::End(tag) => {
                depth = depth.saturating_sub(usize::from(holds_text(tag.local_name().as_ref())));
                end(&mut flow, tag.local_name().as_ref());
            }
            Event::Text(text) if depth > 0 => flow.push(&text),
            Event::CData(text) if depth > 0 => flow.push(&text),
            Event::GeneralRef(entity) if depth > 0 => match entity.resolve_char_ref()? {
                Some(character) => flow.push(character.encode_utf8(&mut [0; 4])),
                None => flow.push(resolve_predefined_entity(&entity).unwrap_or(" ")),
            },
            Event::Eof => return Ok(flow.finish()),
            _ => {}
        }
    }
}

fn start(flow: &mut Flow, name: &str) {
    match name {
        "p" | "h" | "br" | "cr" | "line-break" => flow.end_line(),
        "tab" => flow.push("\t"),
        "s" | "note-citation" => flow.push(" "),
        "noBreakHyphen" => flow.push("-"),
        "tbl" | "table" => flow.start_table(),
        "tr" | "table-row" => flow.start_row(),
        "tc" | "table-cell" | "covered-table-cell" => flow.start_cell(Span { columns: 1, rows: 1 }),
        _ => {}
    }
}

fn end(flow: &mut Flow, name: &str) {
    match name {
        "p" | "h" | "comment" | "cm" => flow.end_line(),
        "tbl" | "table" => flow.end_table(),
        "tc" | "table-cell" | "covered-table-cell" => flow.end_cell(),
        _ => {}
    }
}
