//! Reads JSON Lines: one object per line. Blank lines are skipped.

use std::{
    borrow::Cow,
    collections::{BTreeMap, btree_map::Entry},
    fmt,
    io::{BufRead as _, BufReader, Read as _},
};

use serde::{
    Deserialize, Deserializer,
    de::{MapAccess, Visitor},
};
use serde_json::value::RawValue;
use tracing::warn;

use super::{PROGRESS_INTERVAL_ROWS, ReadContext, Sink, json, other_spelling};
use crate::build::{Error, Format, MAX_VALUE_BYTES, RowError, Value};

const BUFFER: usize = 1 << 20;
/// Maximum line size: the largest value with worst-case escaping, plus its key.
const MAX_LINE_BYTES: u64 = 6 * MAX_VALUE_BYTES as u64 + (1 << 20);

/// The raw values of one line, by field name.
type Object<'a> = BTreeMap<Cow<'a, str>, &'a RawValue>;

/// A parsed JSON line. This type detects duplicate fields, whereas serde would silently keep the last value.
struct Line<'a> {
    object: Object<'a>,
    /// A field name that occurs more than once.
    duplicate: Option<String>,
}

impl<'de> Deserialize<'de> for Line<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Members;

        impl<'de> Visitor<'de> for Members {
            type Value = Line<'de>;

            fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str("a map")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Self::Value, A::Error> {
                let mut line = Line { object: Object::new(), duplicate: None };
                while let Some((name, value)) = members.next_entry::<Cow<'de, str>, &'de RawValue>()? {
                    match line.object.entry(name) {
                        Entry::Vacant(entry) => _ = entry.insert(value),
                        Entry::Occupied(entry) => line.duplicate = Some(entry.key().clone().into_owned()),
                    }
                }
                Ok(line)
            }
        }

        deserializer.deserialize_map(Members)
    }
}

pub(super) fn read(context: &mut ReadContext<'_>, sink: Sink<'_>) -> Result<(), Error> {
    let text = context.text(Format::Jsonl)?;
    let bytes_read = text.bytes_read.clone();
    let mut reader = BufReader::with_capacity(BUFFER, text);
    let partitions = context.partitions.iter().map(|partition| {
        let value = serde_json::value::to_raw_value(&partition.value).expect("strings always serialize");
        (partition.name.as_str(), value)
    });
    let partitions: Vec<_> = partitions.collect();
    // Reject a JSON array early, since it may be one huge line.
    if reader.fill_buf().map_err(|error| context.read_error(1, error))?.trim_ascii_start().starts_with(b"[") {
        return Err(context
            .row_error(1, RowError::Json("found an array; convert it to JSON Lines with `jq -c '.[]'`".to_owned())));
    }
    // Writers often omit null fields, so a row may lack a selected column.
    let mut missing: Vec<&str> = match context.value {
        Value::Columns(selected) => selected.iter().map(String::as_str).collect(),
        Value::Column(_) | Value::Json | Value::Record { .. } => Vec::new(),
    };
    let wanted = context.wanted_names();
    let (mut line, mut key, mut value) = (Vec::new(), Vec::new(), Vec::new());
    for row in 1_u64.. {
        line.clear();
        let read = (&mut reader).take(MAX_LINE_BYTES).read_until(b'\n', &mut line);
        if read.map_err(|error| context.read_error(row, error))? == 0 {
            break;
        }
        if line.trim_ascii().is_empty() {
            continue;
        }
        let text = mask_invalid_utf8(&line);
        let Line { mut object, duplicate } = serde_json::from_str(&text).map_err(|error| {
            let encoding_error = check_utf8(context, row, &line, 0).err();
            encoding_error.unwrap_or_else(|| invalid_line(context, row, &text, &error))
        })?;
        if let Some(column) = duplicate {
            return Err(context.row_error(row, RowError::DuplicateField { column }));
        }
        for (name, value) in &partitions {
            object.entry(Cow::Borrowed(name)).or_insert(value);
        }
        respell(&mut object, &wanted);
        if matches!(text, Cow::Owned(_)) {
            check_used_fields(context, row, &line, &text, &object)?;
        }
        write_column(context, row, &object, context.key, true, &mut key)?;
        value.clear();
        match context.value {
            Value::Column(column) => write_column(context, row, &object, column, false, &mut value)?,
            Value::Record { .. } => return Err(Error::RecordsAndColumns),
            Value::Json | Value::Columns(_) => {
                missing.retain(|column| !object.contains_key(*column));
                write_object(context, &object, &mut value);
            }
        }
        context.emit(sink, row, &key, &value)?;
        if row.is_multiple_of(PROGRESS_INTERVAL_ROWS) {
            (context.progress)(bytes_read.get());
        }
    }
    for column in missing {
        if !key.is_empty() && context.skipped_columns.insert(column.to_owned()) {
            warn!(file = %context.file.display(), column, "a selected column is missing from every row");
        }
    }
    Ok(())
}

/// Renames the fields that the user specified in another case; see [`other_spelling`].
fn respell<'a>(object: &mut Object<'a>, wanted: &[&'a str]) {
    for &name in wanted {
        if !object.contains_key(name)
            && let Some(index) = other_spelling(name, wanted, object.keys().map(|field| &**field))
            && let Some(field) = object.keys().nth(index).cloned()
            && let Some(value) = object.remove(&field)
        {
            object.insert(Cow::Borrowed(name), value);
        }
    }
}

/// Replaces each byte of invalid UTF-8 with `?`, so that the line can be parsed and its offsets stay the same.
fn mask_invalid_utf8(line: &[u8]) -> Cow<'_, str> {
    if let Ok(text) = std::str::from_utf8(line) {
        return Cow::Borrowed(text);
    }
    let mut text = String::with_capacity(line.len());
    for chunk in line.utf8_chunks() {
        text.push_str(chunk.valid());
        text.extend(chunk.invalid().iter().map(|_| '?'));
    }
    Cow::Owned(text)
}

/// Checks that the key and the value are UTF-8 in `line`. `object` was parsed from `masked`, its masked copy.
fn check_used_fields(
    context: &ReadContext<'_>,
    row: u64,
    line: &[u8],
    masked: &str,
    object: &Object<'_>,
) -> Result<(), Error> {
    if *context.value == Value::Json {
        return check_utf8(context, row, line, 0);
    }
    for value in context.wanted_names().into_iter().filter_map(|name| object.get(name)) {
        // The value of a partition column is outside the line.
        let start = value.get().as_ptr().addr().wrapping_sub(masked.as_ptr().addr());
        if let Some(original) = line.get(start..).and_then(|rest| rest.get(..value.get().len())) {
            check_utf8(context, row, original, start)?;
        }
    }
    Ok(())
}

/// Checks that `bytes`, which begin at the offset `start` of a line, are UTF-8.
fn check_utf8(context: &ReadContext<'_>, row: u64, bytes: &[u8], start: usize) -> Result<(), Error> {
    let Err(error) = std::str::from_utf8(bytes) else { return Ok(()) };
    let problem = format!("invalid UTF-8 at byte {} of the line", start + error.valid_up_to());
    Err(context.row_error(row, RowError::Other(problem)))
}

/// Builds the error for a line that is not a JSON object, with hints for pretty-printed JSON and non-finite numbers.
fn invalid_line(context: &ReadContext<'_>, row: u64, line: &str, error: &serde_json::Error) -> Error {
    let rest = line.get(error.column().saturating_sub(1)..).unwrap_or_default();
    let hint = match rest.trim_start_matches('-') {
        _ if error.is_eof() => "; if the object spans several lines, reformat the file with `jq -c .`",
        number if number.starts_with("NaN") || number.starts_with("Infinity") => {
            "; JSON does not support NaN or Infinity, so use null"
        }
        _ => "",
    };
    // Drop serde's position, whose line number is relative to this line.
    let text = error.to_string();
    let message = text.rsplit_once(" at line ").map_or(text.as_str(), |(message, _)| message);
    let position = if error.is_eof() { String::new() } else { format!(" at byte {}", error.column()) };
    context.row_error(row, RowError::Json(format!("{message}{position}{hint}")))
}

/// Writes one column to `out`: strings without quotes, other values as JSON. Keys must be strings or integers.
fn write_column(
    context: &ReadContext<'_>,
    row: u64,
    object: &Object<'_>,
    column: &str,
    is_key: bool,
    out: &mut Vec<u8>,
) -> Result<(), Error> {
    out.clear();
    let reject = |problem| Err(context.row_error(row, problem));
    let Some(raw) = object.get(column).map(|raw| raw.get()) else {
        let columns = object.keys().map(|name| name.clone().into_owned()).collect();
        return reject(RowError::NoColumn { column: column.to_owned(), columns });
    };
    match raw.as_bytes()[0] {
        b'"' => match serde_json::from_str::<Cow<'_, str>>(raw) {
            Ok(text) => out.extend_from_slice(text.as_bytes()),
            Err(error) => return reject(RowError::Json(error.to_string())),
        },
        b'n' if is_key => return reject(RowError::NullKey),
        b'n' => return reject(RowError::NullValue),
        _ if is_key && !raw.bytes().all(|byte| byte == b'-' || byte.is_ascii_digit()) => {
            return reject(RowError::KeyType);
        }
        _ => json::compact(raw, out),
    }
    Ok(())
}

fn write_object(context: &ReadContext<'_>, object: &Object<'_>, out: &mut Vec<u8>) {
    out.push(b'{');
    let mut is_first = true;
    for (name, value) in object.iter().filter(|(name, _)| context.is_in_json(name)) {
        if !is_first {
            out.push(b',');
        }
        is_first = false;
        json::text(name.as_bytes(), out);
        out.push(b':');
        json::compact(value.get(), out);
    }
    out.push(b'}');
}
