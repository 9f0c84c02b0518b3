//! Reads the cells of an OpenDocument spreadsheet.

use quick_xml::{
    Reader,
    escape::{resolve_predefined_entity, unescape},
    events::{BytesStart, Event},
};

use super::{Cells, Sheet};

/// Maximum number of columns in which a cell is repeated. A repeated row adds no value, and is read once.
const MAX_REPEATS: usize = 16;
/// The attributes that hold a cell's value without its formatting.
const VALUE_ATTRIBUTES: [&str; 5] = ["string-value", "value", "date-value", "time-value", "boolean-value"];

/// Returns the sheets in `content.xml`, or `None` if it is damaged.
pub(super) fn sheets(content: &[u8]) -> Option<Vec<Sheet>> {
    let mut reader = Reader::from_reader(content);
    reader.config_mut().expand_empty_elements = true;
    let mut sheets = Vec::new();
    loop {
        match reader.read_event().ok()? {
            Event::Start(tag) if tag.local_name().as_ref() == "table" => {
                sheets.push((attribute(&tag, "name").unwrap_or_default(), Ok(read_table(&mut reader)?)));
            }
            Event::Eof => return Some(sheets),
            _ => {}
        }
    }
}

fn read_table(reader: &mut Reader<&[u8]>) -> Option<Cells> {
    let (mut cells, mut row, mut next_row, mut column) = (Cells::default(), 0_usize, 0_usize, 0_usize);
    loop {
        match reader.read_event().ok()? {
            Event::Start(tag) => match tag.local_name().as_ref() {
                "table-row" => {
                    (row, column) = (next_row, 0);
                    next_row = row.checked_add(count(&tag, "number-rows-repeated"))?;
                }
                "table-cell" | "covered-table-cell" => {
                    let shown = read_text(reader)?;
                    let text = VALUE_ATTRIBUTES.iter().find_map(|name| attribute(&tag, name)).unwrap_or(shown);
                    let end = column.checked_add(count(&tag, "number-columns-repeated"))?;
                    (column..end).take(MAX_REPEATS).for_each(|column| cells.fill((row, column), text.clone()));
                    column = end;
                }
                // A drawing may contain a table.
                "shapes" => _ = reader.read_to_end(tag.name()).ok()?,
                _ => {}
            },
            Event::End(tag) if tag.local_name().as_ref() == "table" => return Some(cells),
            Event::Eof => return None,
            _ => {}
        }
    }
}

/// Returns the text up to the end of the current cell, without its comment.
fn read_text(reader: &mut Reader<&[u8]>) -> Option<String> {
    let (mut text, mut depth) = (String::new(), 0_usize);
    loop {
        match reader.read_event().ok()? {
            Event::Start(tag) if tag.local_name().as_ref() == "annotation" => {
                _ = reader.read_to_end(tag.name()).ok()?
            }
            Event::Start(tag) => {
                depth += 1;
                match tag.local_name().as_ref() {
                    "p" | "h" | "line-break" => text.push('\n'),
                    "tab" => text.push('\t'),
                    // A file name has at most 255 bytes.
                    "s" => text.push_str(&" ".repeat(count(&tag, "c").min(255))),
                    _ => {}
                }
            }
            Event::End(_) if depth == 0 => return Some(text.trim().to_owned()),
            Event::End(_) => depth -= 1,
            Event::Text(part) if depth > 0 => text.push_str(&part),
            Event::CData(part) => text.push_str(&part),
            Event::GeneralRef(entity) => match entity.resolve_char_ref().ok()? {
                Some(character) => text.push(character),
                None => text.push_str(resolve_predefined_entity(&entity).unwrap_or(" ")),
            },
            Event::Eof => return None,
            _ => {}
        }
    }
}

/// Returns the value of the attribute with this local name, unless it is empty.
fn attribute(tag: &BytesStart<'_>, name: &str) -> Option<String> {
    let found = tag.attributes().map_while(Result::ok).find(|attribute| attribute.key.local_name().as_ref() == name)?;
    let value = unescape(&found.value).ok()?.into_owned();
    (!value.is_empty()).then_some(value)
}

fn count(tag: &BytesStart<'_>, name: &str) -> usize {
    attribute(tag, name).and_then(|it| it.parse::<usize>().ok()).unwrap_or(1).max(1)
}
