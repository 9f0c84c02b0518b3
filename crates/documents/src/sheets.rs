//! Reads each sheet of an XLSX, XLSB, XLS or ODS workbook as a table, including hidden sheets.

use std::io::Cursor;

use calamine::{Reader as _, Sheets};

use crate::{
    Error, Result,
    collector::{Collector, one_line},
};

/// Excel's limit on the rows of a sheet.
const MAX_ROWS: usize = 1 << 20;

/// Reads all sheets, and returns whether any has a value.
///
/// With `has_formulas`, a formula stands in for its missing result. Libraries that write `=HYPERLINK(..)` store none.
pub(crate) fn read(collector: &mut Collector, bytes: &[u8], has_formulas: bool) -> Result<bool> {
    let workbook = calamine::open_workbook_auto_from_rs(Cursor::new(bytes));
    let mut workbook = workbook.map_err(|_| Error::damaged("not a valid workbook"))?;
    let (mut has_values, mut has_failed) = (false, false);
    for name in workbook.sheet_names() {
        let is_read = collector.try_part(&format!("sheet {name}"), |collector| {
            let rows = read_rows(&mut workbook, &name, has_formulas)?;
            has_values |= !rows.is_empty();
            collector.add_table(rows)
        })?;
        has_failed |= !is_read;
    }
    if has_failed && !has_values { Err(collector.nothing_read()) } else { Ok(has_values) }
}

/// Returns the rows of a sheet. Empty rows are kept, so that an indicator's line is its row number.
fn read_rows(workbook: &mut Sheets<Cursor<&[u8]>>, name: &str, has_formulas: bool) -> Result<Vec<Vec<String>>> {
    let damaged = |error: calamine::Error| Error::damaged(one_line(&error.to_string()));
    let mut rows = Vec::new();
    let values = workbook.worksheet_range(name).map_err(damaged)?;
    for (row, column, value) in values.used_cells() {
        fill(&mut rows, values.start(), (row, column), value.to_string())?;
    }
    drop(values);
    if has_formulas {
        let formulas = workbook.worksheet_formula(name).map_err(damaged)?;
        for (row, column, formula) in formulas.used_cells() {
            let literals: Vec<_> = formula.split('"').skip(1).step_by(2).collect();
            fill(&mut rows, formulas.start(), (row, column), literals.join(" "))?;
        }
    }
    Ok(rows)
}

/// Sets a cell unless it has a value. The position is relative to `origin`.
fn fill(
    rows: &mut Vec<Vec<String>>,
    origin: Option<(u32, u32)>,
    (row, column): (usize, usize),
    text: String,
) -> Result {
    let (top, left) = origin.unwrap_or_default();
    let (row, column) = (top as usize + row, left as usize + column);
    if row >= MAX_ROWS {
        return Err(Error::Limit(format!("it has a sheet with more than {MAX_ROWS} rows; split it")));
    }
    rows.resize_with(rows.len().max(row + 1), Vec::new);
    let cells = &mut rows[row];
    cells.resize_with(cells.len().max(column + 1), String::new);
    if cells[column].is_empty() {
        cells[column] = text;
    }
    Ok(())
}
