//! Converts Arrow values to raw bytes or JSON. Supports only the types that Parquet has.

use std::collections::BTreeMap;

use arrow_array::{Array as _, ArrayRef, BinaryArray, FixedSizeBinaryArray, StringArray, cast::AsArray as _, types};
use arrow_schema::{DataType, TimeUnit};

use super::{json, shredded::Variant, time};

/// Describes a column's type in more detail than Arrow does. For example, it records whether a 16-byte value is a UUID.
pub(super) enum Shape {
    /// Encoded according to the Arrow data type.
    Scalar,
    /// A UUID, stored as 16 bytes.
    Uuid,
    /// A Parquet interval, stored as 12 bytes.
    Interval,
    Variant(Variant),
    List(Box<Shape>),
    /// A map. Keys are `Scalar`, `Uuid` or `Interval`.
    Map(Box<Shape>, Box<Shape>),
    Struct(json::FieldOrder, Vec<Shape>),
}

impl Shape {
    pub(super) fn is_key(&self, kind: &DataType) -> bool {
        use DataType::{Decimal128, Decimal256};
        let is_integer = kind.is_integer() || matches!(kind, Decimal128(_, 0) | Decimal256(_, 0));
        matches!(self, Self::Uuid) || (matches!(self, Self::Scalar) && (is_bytes(kind) || is_integer))
    }

    /// Returns whether the column holds scalars, which can be stored as bytes or text without conversion to JSON.
    pub(super) fn is_plain(&self, kind: &DataType) -> bool {
        matches!(self, Self::Uuid | Self::Interval) || (matches!(self, Self::Scalar) && *kind != DataType::Null)
    }

    /// Appends a value as JSON.
    ///
    /// Bytes become hex strings, times become ISO 8601 strings and decimals become strings. Non-finite floats become
    /// null.
    pub(super) fn json(&self, array: &ArrayRef, row: usize, out: &mut Vec<u8>) {
        if array.is_null(row) {
            return out.extend_from_slice(b"null");
        }
        match self {
            Self::Scalar => scalar(array, row, out),
            Self::Uuid => json::text(uuid(array.as_fixed_size_binary().value(row)).as_bytes(), out),
            Self::Interval => json::text(interval(array.as_fixed_size_binary().value(row)).as_bytes(), out),
            Self::Variant(variant) => variant.json(array.as_struct(), row, out),
            Self::List(item) => {
                let items = array.as_list::<i32>().value(row);
                out.push(b'[');
                for index in 0..items.len() {
                    if index > 0 {
                        out.push(b',');
                    }
                    item.json(&items, index, out);
                }
                out.push(b']');
            }
            Self::Map(key, value) => map(key, value, array, row, out),
            Self::Struct(order, fields) => {
                let values = array.as_struct();
                order.object(out, |column, out| fields[column].json(values.column(column), row, out));
            }
        }
    }

    /// Writes a scalar's JSON form without the surrounding quotes. Used only for values that contain no characters to
    /// escape.
    fn text(&self, array: &ArrayRef, row: usize, out: &mut Vec<u8>) {
        out.clear();
        self.json(array, row, out);
        if out.first() == Some(&b'"') {
            out.remove(0);
            out.pop();
        }
    }
}

/// A column of scalars, which are stored as bytes or text without conversion to JSON.
pub(super) enum PlainColumn<'a> {
    Text(&'a StringArray),
    Binary(&'a BinaryArray),
    Fixed(&'a FixedSizeBinaryArray),
    /// Formatted as in JSON, without quotes.
    Formatted(&'a ArrayRef, &'a Shape),
}

impl<'a> PlainColumn<'a> {
    pub(super) fn new(array: &'a ArrayRef, shape: &'a Shape) -> Self {
        match (shape, array.data_type()) {
            (Shape::Scalar, DataType::Utf8) => Self::Text(array.as_string()),
            (Shape::Scalar, DataType::Binary) => Self::Binary(array.as_binary()),
            (Shape::Scalar, DataType::FixedSizeBinary(_)) => Self::Fixed(array.as_fixed_size_binary()),
            _ => Self::Formatted(array, shape),
        }
    }

    /// Returns a row's value, or `None` if it is null. `text` is a scratch buffer for values that need formatting.
    pub(super) fn get<'b>(&'b self, row: usize, text: &'b mut Vec<u8>) -> Option<&'b [u8]> {
        match self {
            Self::Text(array) => (!array.is_null(row)).then(|| array.value(row).as_bytes()),
            Self::Binary(array) => (!array.is_null(row)).then(|| array.value(row)),
            Self::Fixed(array) => (!array.is_null(row)).then(|| array.value(row)),
            Self::Formatted(array, shape) => {
                if array.is_null(row) {
                    return None;
                }
                shape.text(array, row, text);
                Some(text)
            }
        }
    }
}

fn is_bytes(kind: &DataType) -> bool {
    matches!(kind, DataType::Utf8 | DataType::Binary | DataType::FixedSizeBinary(_))
}

/// Returns whether [`Shape::Scalar`] supports a type.
pub(super) fn is_scalar(kind: &DataType) -> bool {
    use DataType::{
        Boolean, Date32, Decimal128, Decimal256, Float16, Float32, Float64, Null, Time32, Time64, Timestamp,
    };
    let others = matches!(
        kind,
        Null | Boolean | Float16 | Float32 | Float64 | Date32 | Decimal128(..) | Time32(_) | Time64(_) | Timestamp(..)
    );
    others || is_bytes(kind) || kind.is_integer() || matches!(kind, Decimal256(digits, _) if *digits <= 76)
}

fn scalar(array: &ArrayRef, row: usize, out: &mut Vec<u8>) {
    use DataType as Kind;
    macro_rules! value {
        ($kind:ident) => {
            array.as_primitive::<types::$kind>().value(row)
        };
    }
    macro_rules! number {
        ($kind:ident) => {
            out.extend_from_slice(value!($kind).to_string().as_bytes())
        };
    }
    let mut text = |text: String| json::text(text.as_bytes(), out);
    match array.data_type() {
        Kind::Null => out.extend_from_slice(b"null"),
        Kind::Boolean => out.extend_from_slice(array.as_boolean().value(row).to_string().as_bytes()),
        Kind::Int8 => number!(Int8Type),
        Kind::Int16 => number!(Int16Type),
        Kind::Int32 => number!(Int32Type),
        Kind::Int64 => number!(Int64Type),
        Kind::UInt8 => number!(UInt8Type),
        Kind::UInt16 => number!(UInt16Type),
        Kind::UInt32 => number!(UInt32Type),
        Kind::UInt64 => number!(UInt64Type),
        Kind::Float16 => float(value!(Float16Type).to_f32(), out),
        Kind::Float32 => float(value!(Float32Type), out),
        Kind::Float64 => float(value!(Float64Type), out),
        Kind::Date32 => text(time::date(value!(Date32Type).into())),
        Kind::Time32(TimeUnit::Second) => text(time::time_of_day(value!(Time32SecondType).into(), TimeUnit::Second)),
        Kind::Time32(unit) => text(time::time_of_day(value!(Time32MillisecondType).into(), *unit)),
        Kind::Time64(TimeUnit::Microsecond) => {
            text(time::time_of_day(value!(Time64MicrosecondType), TimeUnit::Microsecond));
        }
        Kind::Time64(unit) => text(time::time_of_day(value!(Time64NanosecondType), *unit)),
        Kind::Timestamp(unit, zone) => {
            let ticks = match unit {
                TimeUnit::Second => value!(TimestampSecondType),
                TimeUnit::Millisecond => value!(TimestampMillisecondType),
                TimeUnit::Microsecond => value!(TimestampMicrosecondType),
                TimeUnit::Nanosecond => value!(TimestampNanosecondType),
            };
            text(if zone.is_some() { time::timestamp(ticks, *unit) } else { time::local_timestamp(ticks, *unit) });
        }
        Kind::Decimal128(..) => text(array.as_primitive::<types::Decimal128Type>().value_as_string(row)),
        Kind::Decimal256(..) => text(array.as_primitive::<types::Decimal256Type>().value_as_string(row)),
        Kind::Utf8 => json::text(array.as_string::<i32>().value(row).as_bytes(), out),
        Kind::Binary => text(hex::encode(array.as_binary::<i32>().value(row))),
        Kind::FixedSizeBinary(_) => text(hex::encode(array.as_fixed_size_binary().value(row))),
        other => unreachable!("{other} is not a scalar type"),
    }
}

/// Appends a map as a JSON object with sorted keys. The last value of a duplicate key wins, as Parquet specifies.
fn map(key: &Shape, value: &Shape, array: &ArrayRef, row: usize, out: &mut Vec<u8>) {
    let entries = array.as_map().value(row);
    let (keys, values) = (entries.column(0), entries.column(1));
    let mut indexes = BTreeMap::new();
    for index in 0..entries.len() {
        let mut name = Vec::new();
        match keys.data_type() {
            DataType::Utf8 => name.extend_from_slice(keys.as_string::<i32>().value(index).as_bytes()),
            _ => key.text(keys, index, &mut name),
        }
        indexes.insert(name, index);
    }
    json::members(&indexes, out, |index, out| value.json(values, *index, out));
}

/// Formats a UUID, such as `00112233-4455-6677-8899-aabbccddeeff`.
pub(super) fn uuid(bytes: &[u8]) -> String {
    let mut text = hex::encode(bytes);
    for dash in [20, 16, 12, 8] {
        text.insert(dash, '-');
    }
    text
}

fn interval(bytes: &[u8]) -> String {
    let mut numbers = bytes.as_chunks().0.iter().map(|number| u32::from_le_bytes(*number));
    let mut next = || numbers.next().unwrap_or_default();
    time::interval(next(), next(), next())
}

pub(super) fn float(number: impl Into<f64> + serde::Serialize + Copy, out: &mut Vec<u8>) {
    match number.into().is_finite() {
        true => serde_json::to_writer(out, &number).expect("finite numbers always serialize"),
        false => out.extend_from_slice(b"null"),
    }
}
