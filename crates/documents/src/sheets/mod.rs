//! Reads each sheet of an XLSX, XLSB, XLS or ODS workbook as a table, including hidden sheets.
//!
//! XLS and ODS have readers of their own, because calamine allocates the rectangle around each sheet's cells when it
//! opens them. It still reads the XLS files of Excel 95, whose sheets are smaller.

mod ods;
mod xls;

use std::{
    collections::{BTreeMap, BTreeSet},
    io::Cursor,
};

use calamine::{Data, Reader as _, Sheets, XlsxError};

use crate::{
    Error, Result,
    collector::{Collector, one_line},
};

/// Excel's limit on the rows of a sheet.
const MAX_ROWS: usize = 1 << 20;

/// The cells that have a value, by row and column.
#[derive(Default)]
struct Cells(BTreeMap<(usize, usize), String>);

/// The name of a sheet, and its cells or the reason why they cannot be read.
type Sheet = (String, Result<Cells>);

/// Reads all sheets with calamine, and returns whether any has a value.
///
/// With `has_formulas`, a formula stands in for its missing result. Libraries that write `=HYPERLINK(..)` store none.
pub(crate) fn read(collector: &mut Collector, bytes: &[u8], has_formulas: bool) -> Result<bool> {
    let mut workbook = calamine::open_workbook_auto_from_rs(Cursor::new(bytes)).map_err(|_| invalid())?;
    let names = workbook.sheet_names();
    let sheets = names.into_iter().map(|name| {
        let cells = read_cells(&mut workbook, &name, has_formulas);
        (name, cells.map_err(|error| Error::damaged(one_line(&error.to_string()))))
    });
    add(collector, sheets)
}

/// Like [`read`], for an XLS file and its workbook stream.
pub(crate) fn read_xls(collector: &mut Collector, bytes: &[u8], stream: &[u8]) -> Result<bool> {
    if xls::is_biff8(stream) { add(collector, xls::sheets(stream)?) } else { read(collector, bytes, false) }
}

/// Like [`read`], for the main part of an ODS file.
pub(crate) fn read_ods(collector: &mut Collector, content: &[u8]) -> Result<bool> {
    add(collector, ods::sheets(content).ok_or_else(invalid)?)
}

fn add(collector: &mut Collector, sheets: impl IntoIterator<Item = Sheet>) -> Result<bool> {
    let (mut has_values, mut has_failed) = (false, false);
    for (name, cells) in sheets {
        let is_read = collector.try_part(&format!("sheet {name}"), |collector| {
            let rows = cells?.into_rows()?;
            collector.start_file();
            has_values |= !rows.is_empty();
            collector.add_table(rows)
        })?;
        has_failed |= !is_read;
    }
    if has_failed && !has_values { Err(collector.nothing_read()) } else { Ok(has_values) }
}

fn invalid() -> Error {
    Error::damaged("not a valid workbook")
}

/// Reads a sheet cell by cell where calamine can, because its ranges allocate the whole rectangle around the cells.
fn read_cells(workbook: &mut Sheets<Cursor<&[u8]>>, name: &str, has_formulas: bool) -> Result<Cells, calamine::Error> {
    let mut cells = Cells::default();
    match workbook {
        Sheets::Xlsx(workbook) => {
            let mut values = match workbook.worksheet_cells_reader(name) {
                Err(XlsxError::NotAWorksheet(_)) => return Ok(cells),
                values => values?,
            };
            while let Some(cell) = values.next_cell()? {
                cells.fill(widen(cell.get_position()), Data::from(cell.get_value().clone()).to_string());
            }
        }
        Sheets::Xlsb(workbook) => {
            let mut values = workbook.worksheet_cells_reader(name)?;
            while let Some(cell) = values.next_cell()? {
                cells.fill(widen(cell.get_position()), Data::from(cell.get_value().clone()).to_string());
            }
        }
        Sheets::Xls(_) | Sheets::Ods(_) => {
            let values = workbook.worksheet_range(name)?;
            let (top, left) = widen(values.start().unwrap_or_default());
            for (row, column, value) in values.used_cells() {
                cells.fill((top + row, left + column), value.to_string());
            }
        }
    }
    if has_formulas && let Sheets::Xlsx(workbook) = workbook {
        let mut formulas = workbook.worksheet_cells_reader(name)?;
        while let Some(cell) = formulas.next_formula()? {
            let literals: Vec<_> = cell.get_value().split('"').skip(1).step_by(2).collect();
            cells.fill(widen(cell.get_position()), literals.join(" "));
        }
    }
    Ok(cells)
}

fn widen((row, column): (u32, u32)) -> (usize, usize) {
    (row as usize, column as usize)
}

impl Cells {
    /// Sets a cell unless it has a value.
    fn fill(&mut self, position: (usize, usize), text: String) {
        if !text.is_empty() {
            self.0.entry(position).or_insert(text);
        }
    }

    /// Returns the rows, with one empty column for each run of them. Empty rows are kept, so that an indicator's line
    /// is its row number.
    fn into_rows(self) -> Result<Vec<Vec<String>>> {
        let mut kept = BTreeSet::new();
        kept.extend(self.0.keys().flat_map(|&(_, column)| [column.saturating_sub(1), column]));
        let kept: Vec<usize> = kept.into_iter().collect();
        let mut rows = Vec::<Vec<String>>::new();
        for ((row, column), text) in self.0 {
            if row >= MAX_ROWS {
                return Err(Error::Limit(format!("it has a sheet with more than {MAX_ROWS} rows; split it")));
            }
            rows.resize_with(row + 1, Vec::new);
            rows[row].resize_with(kept.partition_point(|it| *it < column), String::new);
            rows[row].push(text);
        }
        Ok(rows)
    }
}
