//! Fuzzes the readers of XLS and ODS cells, which must not panic.
//!
//! They are included by path, like the modules in [`crate::document`]. The types here stand in for those of their crate.

#[path = "../../crates/documents/src/sheets/ods.rs"]
mod ods;
#[path = "../../crates/documents/src/sheets/xls.rs"]
mod xls;

/// The start of a workbook whose only sheet is the whole stream, so that every record reaches both loops.
const WORKBOOK: &[u8] = b"\x09\x08\x02\0\0\x06\x85\0\x08\0\0\0\0\0\0\0\0\0";
const RECORD_TYPES: [u16; 14] =
    [0x06, 0x0a, 0x3c, 0x85, 0xbd, 0xd6, 0xfc, 0xfd, 0x203, 0x204, 0x205, 0x207, 0x27e, 0x809];
/// The markup that the lowest byte values stand for.
const MARKUP: [&str; 12] = [
    "<table-row number-rows-repeated='",
    "<table-cell number-columns-repeated='",
    "<s c='",
    "' value='",
    "'>",
    "'/>",
    "</table-row>",
    "</table-cell>",
    "<p>a&amp;</p>",
    "<annotation/>",
    "<shapes/>",
    "18446744073709551615",
];

pub(crate) struct Error;
pub(crate) type Result<T> = std::result::Result<T, Error>;
type Sheet = (String, Result<Cells>);

#[derive(Default)]
struct Cells(Vec<((usize, usize), String)>);

impl Error {
    fn encrypted() -> Self {
        Self
    }

    fn damaged(_: &str) -> Self {
        Self
    }
}

impl Cells {
    fn fill(&mut self, position: (usize, usize), text: String) {
        self.0.push((position, text));
    }
}

fn invalid() -> Error {
    Error
}

pub(crate) fn check(data: &[u8]) {
    let (mut workbook, mut rest) = (WORKBOOK.to_vec(), data);
    while let [kind, length, tail @ ..] = rest
        && let Some((content, tail)) = tail.split_at_checked(usize::from(*length))
    {
        workbook.extend(RECORD_TYPES[usize::from(*kind) % RECORD_TYPES.len()].to_le_bytes());
        workbook.extend([*length, 0]);
        workbook.extend_from_slice(content);
        rest = tail;
    }
    workbook.extend([0x0a, 0, 0, 0]);
    assert!(xls::is_biff8(&workbook));
    for stream in [data, workbook.as_slice()] {
        xls::sheets(stream).into_iter().flatten().for_each(drop);
    }

    let mut content = b"<table>".to_vec();
    for byte in data {
        content
            .extend_from_slice(MARKUP.get(usize::from(*byte)).map_or(std::slice::from_ref(byte), |it| it.as_bytes()));
    }
    content.extend_from_slice(b"</table>");
    ods::sheets(data);
    ods::sheets(&content);
}
