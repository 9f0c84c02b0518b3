//! Prints query results as a table, as JSON or as CSV.

use std::{collections::BTreeSet, net::SocketAddr};

use anyhow::{Context as _, Result};
use protocol::v1;
use serde::{Serialize, Serializer, ser::SerializeMap as _};
use sql::{Query, Value, create_table};

use super::command::HELP;
use crate::{
    render::{Align, Out, Table, escape_control},
    report::{UsageError, notify},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    Table,
    Json,
    Csv,
}

/// Characters that start a formula in a spreadsheet, including their full-width forms.
const FORMULA_PREFIXES: [char; 11] = ['=', '+', '-', '@', '\t', '\r', '\n', '＝', '＋', '－', '＠'];

/// Strings that a spreadsheet reads as a boolean or an error value.
const CONSTANTS: [&str; 9] = ["true", "false", "#n/a", "#div/0!", "#name?", "#null!", "#num!", "#ref!", "#value!"];
/// Punctuation that occurs in numbers, amounts, dates and times.
const NUMBER_PUNCTUATION: &str = ".,:/+-%()$€£¥";
const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];

/// Runs the query, prints the result and returns the number of rows.
pub(super) fn rows(query: &Query, format: Format, out: &mut Out) -> Result<u64> {
    let mut statement = query.prepare()?;
    let names = statement.column_names();
    let mut count = 0;
    let mut table = Table::new(&names.iter().map(|name| (name.as_str(), Align::Right)).collect::<Vec<_>>());
    if format == Format::Csv {
        csv(names.iter().map(|name| escape_for_spreadsheet(name)).collect(), out)?;
    }
    let keys = unique_names(&names);
    for cells in statement.rows() {
        let cells = cells?;
        match format {
            Format::Table => table_row(&mut table, &cells, out)?,
            Format::Json => out.object(&JsonRow { keys: &keys, cells: &cells })?,
            Format::Csv => csv(cells.iter().map(spreadsheet_cell).collect(), out)?,
        }
        count += 1;
    }
    if format == Format::Table {
        table.print_pending(out)?;
    }
    Ok(count)
}

/// Prints the tables and their columns.
pub(super) fn tables(tables: &[v1::Table], out: &mut Out) -> Result<()> {
    if out.is_json() {
        return tables.iter().try_for_each(|v1::Table { name, about, columns }| {
            let columns: Vec<_> = columns.iter().map(|column| &column.name).collect();
            out.value(&serde_json::json!({ "table": name, "about": about, "columns": columns }))
        });
    }
    for v1::Table { name, about, columns } in tables {
        let columns: Vec<_> = columns.iter().map(|column| column.name.as_str()).collect();
        out.line(format!("{name}: {about}\n    {}", columns.join(", ")))?;
    }
    Ok(())
}

/// Prints the CREATE TABLE statement of the named table, or of every table.
pub(super) fn schema(tables: &[v1::Table], name: Option<&str>, out: &mut Out) -> Result<()> {
    let selected: Vec<_> =
        tables.iter().filter(|table| name.is_none_or(|name| table.name.eq_ignore_ascii_case(name))).collect();
    if selected.is_empty() {
        return Err(UsageError(format!("no such table: {}; .tables lists them", name.unwrap_or_default())).into());
    }
    for table in selected {
        let sql = create_table(table);
        if out.is_json() {
            out.value(&serde_json::json!({ "table": table.name, "sql": sql }))?;
        } else {
            out.line(sql)?;
        }
    }
    Ok(())
}

/// Prints the help. With JSON or CSV it goes to standard error, so that the output stays parseable.
pub(super) fn help(format: Format, out: &mut Out) -> Result<()> {
    for line in HELP {
        match format {
            Format::Table => out.line(line)?,
            Format::Json | Format::Csv => notify(line),
        }
    }
    Ok(())
}

fn to_text(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::Integer(integer) => integer.to_string(),
        Value::Real(real) => real.to_string(),
        Value::Text(text) => text.clone(),
        Value::Blob(bytes) => bytes.iter().map(|byte| format!("{byte:02x}")).collect(),
    }
}

/// Adds a row to `table`, and prints the buffered rows once they fill a page. Columns that contain text are
/// left-aligned.
fn table_row(table: &mut Table, cells: &[Value], out: &mut Out) -> Result<()> {
    for (column, cell) in cells.iter().enumerate() {
        if matches!(cell, Value::Text(_) | Value::Blob(_)) {
            table.align(column, Align::Left);
        }
    }
    table.cells(&cells.iter().map(to_text).collect::<Vec<_>>());
    table.print_full_page(out)
}

/// Appends a number to duplicate column names, so that JSON keys are unique.
fn unique_names(names: &[String]) -> Vec<String> {
    let mut taken = BTreeSet::new();
    let free = |name: &String| {
        let numbered = (2..).map(|number| format!("{name}_{number}"));
        let free = std::iter::once(name.clone()).chain(numbered).find(|name| !taken.contains(name));
        let free = free.expect("the sequence of numbers is unbounded");
        taken.insert(free.clone());
        free
    };
    names.iter().map(free).collect()
}

struct JsonRow<'a> {
    keys: &'a [String],
    cells: &'a [Value],
}

impl Serialize for JsonRow<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut object = serializer.serialize_map(Some(self.keys.len()))?;
        for (key, cell) in self.keys.iter().zip(self.cells) {
            match cell {
                Value::Null => object.serialize_entry(key, &())?,
                Value::Integer(integer) => object.serialize_entry(key, integer)?,
                Value::Real(real) => object.serialize_entry(key, real)?,
                Value::Text(_) | Value::Blob(_) => object.serialize_entry(key, &to_text(cell))?,
            }
        }
        object.end()
    }
}

fn spreadsheet_cell(value: &Value) -> String {
    match value {
        Value::Text(_) | Value::Blob(_) => escape_for_spreadsheet(&to_text(value)),
        Value::Null | Value::Integer(_) | Value::Real(_) => to_text(value),
    }
}

/// Prepends an apostrophe if a spreadsheet would evaluate the text as a formula or convert it to a value. Spreadsheets
/// do so even for quoted CSV fields.
fn escape_for_spreadsheet(text: &str) -> String {
    if text.starts_with(FORMULA_PREFIXES) || looks_like_value(text) { format!("'{text}") } else { text.to_owned() }
}

/// Returns whether a spreadsheet might read the text as a number, date, time or constant. Formats vary by locale, so
/// any mix of digits and number punctuation counts.
fn looks_like_value(text: &str) -> bool {
    let text = text.trim().to_lowercase();
    if CONSTANTS.contains(&text.as_str()) {
        return true;
    }
    if !text.contains(char::is_numeric) || text.parse::<SocketAddr>().is_ok() {
        return false;
    }
    // This finds exponents: 1e5, 1,5e-3.
    if text.replace(',', "").parse::<f64>().is_ok() {
        return true;
    }
    let is_part_of_date = |word: &str| match word {
        "t" | "z" => text.contains(':'),
        "am" | "pm" => text.starts_with(char::is_numeric),
        _ => word.len() >= 3 && MONTHS.iter().any(|month| month.starts_with(word)),
    };
    text.split(|letter: char| letter.is_numeric() || letter.is_whitespace() || NUMBER_PUNCTUATION.contains(letter))
        .all(|word| word.is_empty() || is_part_of_date(word))
}

fn csv(cells: Vec<String>, out: &mut Out) -> Result<()> {
    // Quote all text, because spreadsheets in locales with a decimal comma split cells at other characters.
    let mut line = ::csv::WriterBuilder::new().quote_style(::csv::QuoteStyle::NonNumeric).from_writer(Vec::new());
    line.write_record(cells).context("failed to write a CSV row")?;
    let line = line.into_inner().context("failed to write a CSV row")?;
    if out.is_terminal() {
        return out.raw(escape_control(&String::from_utf8_lossy(&line)).as_bytes());
    }
    out.raw(&line)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn csv_escapes_formulas_but_not_numbers() {
        for formula in ["=1+1", "+1", "-1", "@sum", "\t=1", "\r=1", "\n=1", "＝1"] {
            assert_eq!(spreadsheet_cell(&Value::Text(formula.to_owned())), format!("'{formula}"));
        }
        assert_eq!(spreadsheet_cell(&Value::Text("a=1".to_owned())), "a=1");
        assert_eq!(spreadsheet_cell(&Value::Integer(-1)), "-1");
        assert_eq!(spreadsheet_cell(&Value::Null), "");
    }

    #[test]
    fn csv_escapes_text_that_looks_like_a_value() {
        let cell = |text: &str| spreadsheet_cell(&Value::Text(text.to_owned()));
        let numbers = ["007", " 7", "1e5", "1,5E-3", "12345678e9012345", "1,000.5", "50%", "$5", "(5)"];
        let dates = ["2024-01-02", "2024-01-02T03:04:05Z", "1/2", "2.1.2024", "12:30", "1 PM", "Jan 5", "SEPT2"];
        for text in numbers.into_iter().chain(dates).chain(["TRUE", "false", "#N/A"]) {
            assert_eq!(cell(text), format!("'{text}"));
        }
        for text in ["", "one.txt", "007.exe", "7z", "e5", "12e34e56", "v1.2", "may", "nan", "[1]", "127.0.0.1:7601"] {
            assert_eq!(cell(text), text);
        }
        assert_eq!(spreadsheet_cell(&Value::Blob(vec![0, 7])), "'0007");
        assert_eq!(spreadsheet_cell(&Value::Real(1.5)), "1.5");
    }

    #[test]
    fn json_keys_are_unique_and_ordered() {
        let names = ["b", "a", "a"].map(str::to_owned);
        let cells = [Value::Integer(1), Value::Text("x".to_owned()), Value::Null];
        let object = JsonRow { keys: &unique_names(&names), cells: &cells };
        assert_eq!(serde_json::to_string(&object).unwrap(), r#"{"b":1,"a":"x","a_2":null}"#);
    }
}
