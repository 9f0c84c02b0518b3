//! Reads the cells in the workbook stream of Excel 97 to 2003 (BIFF8).

use std::iter;

use super::{Cells, Sheet, invalid};
use crate::{Error, Result};

const FORMULA: u16 = 0x0006;
const EOF: u16 = 0x000a;
const FILE_PASS: u16 = 0x002f;
const CONTINUE: u16 = 0x003c;
const BOUND_SHEET: u16 = 0x0085;
const MUL_RK: u16 = 0x00bd;
const RICH_LABEL: u16 = 0x00d6;
const SHARED_STRINGS: u16 = 0x00fc;
const SHARED_LABEL: u16 = 0x00fd;
const NUMBER: u16 = 0x0203;
const LABEL: u16 = 0x0204;
const BOOL_OR_ERROR: u16 = 0x0205;
const FORMULA_STRING: u16 = 0x0207;
const RK: u16 = 0x027e;
const BOF: u16 = 0x0809;

/// A position in the stream. The methods return `None` if the stream is damaged.
struct Records<'a> {
    /// The unread part of the current record.
    data: &'a [u8],
    rest: &'a [u8],
}

pub(super) fn is_biff8(stream: &[u8]) -> bool {
    matches!(stream, [0x09, 0x08, _, _, 0x00, 0x06, ..])
}

/// Returns the sheets, and reads each when it is reached.
pub(super) fn sheets(stream: &[u8]) -> Result<impl Iterator<Item = Sheet>> {
    let mut records = Records { data: &[], rest: stream };
    let (mut sheets, mut strings) = (Vec::new(), Vec::new());
    loop {
        match records.advance().ok_or_else(invalid)? {
            FILE_PASS => return Err(Error::encrypted()),
            BOUND_SHEET => sheets.push(records.sheet().ok_or_else(invalid)?),
            SHARED_STRINGS => strings = records.shared_strings().ok_or_else(invalid)?,
            EOF => break,
            _ => {}
        }
    }
    Ok(sheets.into_iter().map(move |(name, offset): (String, usize)| {
        let cells = stream.get(offset..).and_then(|rest| read_sheet(Records { data: &[], rest }, &strings));
        (name, cells.ok_or_else(|| Error::damaged("not a valid sheet")))
    }))
}

fn read_sheet(mut records: Records<'_>, strings: &[String]) -> Option<Cells> {
    let (mut cells, mut position, mut depth) = (Cells::default(), (0, 0), 0_usize);
    loop {
        match records.advance()? {
            BOF => depth += 1,
            EOF if depth <= 1 => return Some(cells),
            EOF => depth -= 1,
            // An embedded chart has cells of its own.
            _ if depth > 1 => {}
            FORMULA_STRING => cells.fill(position, records.string()?),
            MUL_RK => {
                let (row, first) = (records.short()?, records.short()?);
                for column in first..first + records.data.len() / 6 {
                    cells.fill((row, column), records.value(RK, strings)?);
                }
            }
            kind @ (SHARED_LABEL | LABEL | RICH_LABEL | RK | NUMBER | FORMULA | BOOL_OR_ERROR) => {
                position = (records.short()?, records.short()?);
                cells.fill(position, records.value(kind, strings)?);
            }
            _ => {}
        }
    }
}

impl Records<'_> {
    /// Moves to the next record, and returns its type.
    fn advance(&mut self) -> Option<u16> {
        let (&[a, b, c, d], rest) = self.rest.split_first_chunk::<4>()?;
        (self.data, self.rest) = rest.split_at_checked(usize::from(u16::from_le_bytes([c, d])))?;
        Some(u16::from_le_bytes([a, b]))
    }

    /// Reads bytes from the current record and from those that continue it.
    fn bytes<const N: usize>(&mut self) -> Option<[u8; N]> {
        let mut bytes = [0; N];
        for byte in &mut bytes {
            while self.data.is_empty() && self.rest.starts_with(&CONTINUE.to_le_bytes()) {
                self.advance()?;
            }
            *byte = *self.data.split_off_first()?;
        }
        Some(bytes)
    }

    fn byte(&mut self) -> Option<u8> {
        self.bytes().map(u8::from_le_bytes)
    }

    fn short(&mut self) -> Option<usize> {
        self.bytes().map(u16::from_le_bytes).map(usize::from)
    }

    fn long(&mut self) -> Option<usize> {
        Some(u32::from_le_bytes(self.bytes()?) as usize)
    }

    fn discard(&mut self, count: usize) -> Option<()> {
        (0..count).try_for_each(|_| self.byte().map(drop))
    }

    /// Reads the name of a sheet and its offset in the stream.
    fn sheet(&mut self) -> Option<(String, usize)> {
        let offset = self.long()?;
        let [_visibility, _kind, length] = self.bytes::<3>()?;
        Some((self.characters(usize::from(length))?, offset))
    }

    /// Reads all strings, whatever their declared number. A sheet that refers to a missing one is damaged.
    fn shared_strings(&mut self) -> Option<Vec<String>> {
        self.discard(8)?;
        Some(iter::from_fn(|| self.string()).collect())
    }

    fn string(&mut self) -> Option<String> {
        let length = self.short()?;
        self.characters(length)
    }

    /// Reads a string after its length, and discards its formatting runs and phonetic data.
    fn characters(&mut self, length: usize) -> Option<String> {
        // An empty string at the end of a record may lack its flags.
        let mut flags = self.byte().or((length == 0).then_some(0))?;
        let runs = if flags & 8 == 0 { 0 } else { self.short()? };
        let phonetic_bytes = if flags & 4 == 0 { 0 } else { self.long()? };
        let mut units = Vec::new();
        for _ in 0..length {
            // Each continuation declares the width of its characters.
            while self.data.is_empty() {
                flags = self.byte()?;
            }
            units.push(if flags & 1 == 0 { u16::from(self.byte()?) } else { u16::from_le_bytes(self.bytes()?) });
        }
        self.discard(4 * runs + phonetic_bytes)?;
        Some(String::from_utf16_lossy(&units))
    }

    /// Reads a cell after its position. The text is empty for an error, and for a formula whose string follows.
    fn value(&mut self, kind: u16, strings: &[String]) -> Option<String> {
        let _format = self.short()?;
        Some(match kind {
            SHARED_LABEL => strings.get(self.long()?)?.clone(),
            LABEL | RICH_LABEL => self.string()?,
            RK => rk_number(u32::from_le_bytes(self.bytes()?)).to_string(),
            BOOL_OR_ERROR => match self.bytes::<2>()? {
                [value, 0] => (value != 0).to_string(),
                _ => String::new(),
            },
            _ => match self.bytes::<8>()? {
                [1, _, value, .., 0xff, 0xff] => (value != 0).to_string(),
                [.., 0xff, 0xff] => String::new(),
                number => f64::from_le_bytes(number).to_string(),
            },
        })
    }
}

/// Decodes 30 bits of an integer or a float, which may count hundredths.
fn rk_number(bits: u32) -> f64 {
    let number =
        if bits & 2 == 0 { f64::from_bits(u64::from(bits & !3) << 32) } else { f64::from(bits.cast_signed() >> 2) };
    if bits & 1 == 0 { number } else { number / 100.0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stream(records: &[(u16, &[u8])]) -> Vec<u8> {
        let mut stream = Vec::new();
        for (kind, data) in records {
            stream.extend(kind.to_le_bytes());
            stream.extend(u16::try_from(data.len()).unwrap().to_le_bytes());
            stream.extend_from_slice(data);
        }
        stream
    }

    #[test]
    fn continued_strings_numbers_and_distant_cells_are_read() {
        let mut workbook = stream(&[
            (BOF, b"\0\x06"),
            (BOUND_SHEET, b"\x64\0\0\0\0\0\x01\0S"),
            (SHARED_STRINGS, b"\x02\0\0\0\x02\0\0\0\x03\0\x08\x01\0ab"),
            (CONTINUE, b"\x01\x4f\x04\0\0\0\0\x01\0\0z"),
            (EOF, b""),
        ]);
        workbook.resize(100, 0);
        workbook.extend(stream(&[
            (BOF, b"\0\x06"),
            (SHARED_LABEL, &[0; 10]),
            (MUL_RK, b"\0\0\x01\0\0\0\x1e\0\0\0\0\0\x01\0\xf0\x3f\x02\0"),
            (FORMULA, b"\0\0\x03\0\0\0\0\0\0\0\0\0\xff\xff"),
            (FORMULA_STRING, b"\x01\0\0f"),
            (BOF, b"\0\x06"),
            (LABEL, b"\0\0\x04\0\0\0\x05\0\0chart"),
            (EOF, b""),
            (SHARED_LABEL, b"\xff\xff\xff\0\0\0\x01\0\0\0"),
            (EOF, b""),
        ]));
        let (name, cells) = sheets(&workbook).unwrap().next().unwrap();
        let rows = cells.unwrap().into_rows().unwrap();
        assert_eq!([name, rows[0].join(","), rows[65_535].join(",")], ["S", "abя,7,0.01,f", ",,,,,z"]);
        for length in 0..workbook.len() {
            assert!(sheets(&workbook[..length]).into_iter().flatten().all(|(_, cells)| cells.is_err()), "{length}");
        }
    }
}
