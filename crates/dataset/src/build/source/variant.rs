//! Converts Parquet VARIANT values to JSON. A VARIANT has two binary fields: a dictionary of names, and a value that
//! refers to it.
//!
//! ```text
//! metadata   header, number of names, their end offsets, names
//! value      header, then, depending on its two lowest bits: a primitive, a short string, an object or a list
//! ```
//! Source: "Variant Binary Encoding" of the Parquet format, version 1. The `shredded` module reassembles shredded
//! values.

use std::collections::BTreeMap;

use arrow_schema::TimeUnit;

use super::{
    arrow::{float, uuid},
    json, time,
};
use crate::build::MAX_VALUE_BYTES;

/// Maximum nesting depth, as a guard against malicious input.
const MAX_DEPTH: usize = 200;

/// Appends a VARIANT value as JSON. If the value is not valid in version 1 of the encoding, appends an object with
/// `metadata` and `value` as hex strings.
pub(super) fn json(metadata: &[u8], value: &[u8], out: &mut Vec<u8>) {
    let start = out.len();
    if Names::new(metadata).and_then(|names| write(&names, value, 0, out)).is_none() {
        out.truncate(start);
        json::members(&raw_members(metadata, value), out, |json, out| out.extend_from_slice(json));
    }
}

/// Decodes a VARIANT object into a map from member names to JSON values.
///
/// If the input is not a valid object, the map has two entries, `metadata` and `value`. They hold the raw input as hex
/// strings.
pub(super) fn members(metadata: &[u8], value: &[u8]) -> BTreeMap<Vec<u8>, Vec<u8>> {
    members_up_to(MAX_VALUE_BYTES, metadata, value).unwrap_or_else(|| raw_members(metadata, value))
}

/// Decodes an object's members, up to `limit` bytes in total. The limit is needed because members may share input
/// bytes, so a small input could produce a huge output.
fn members_up_to(limit: usize, metadata: &[u8], value: &[u8]) -> Option<BTreeMap<Vec<u8>, Vec<u8>>> {
    let (names, mut members, mut written) = (Names::new(metadata)?, BTreeMap::new(), 0);
    let (header, data) = value.split_first().filter(|(header, _)| *header & 0b11 == 2)?;
    each_member(&names, header >> 2, data, |_, name, value| {
        let mut json = Vec::new();
        write(&names, value, 1, &mut json)?;
        written += json.len();
        members.insert(name.to_owned(), json);
        (written <= limit).then_some(())
    })?;
    Some(members)
}

fn raw_members(metadata: &[u8], value: &[u8]) -> BTreeMap<Vec<u8>, Vec<u8>> {
    let bytes = |bytes| format!("\"{}\"", hex::encode(bytes)).into_bytes();
    BTreeMap::from([(b"metadata".to_vec(), bytes(metadata)), (b"value".to_vec(), bytes(value))])
}

struct Names<'a> {
    /// Size of one offset in bytes.
    size: usize,
    count: usize,
    bytes: &'a [u8],
}

impl<'a> Names<'a> {
    fn new(metadata: &'a [u8]) -> Option<Self> {
        let (header, bytes) = metadata.split_first()?;
        let size = usize::from(header >> 6) + 1;
        (header & 0x0f == 1).then_some(Self { size, count: number(bytes, 0, size)?, bytes })
    }

    fn get(&self, id: usize) -> Option<&'a [u8]> {
        let offset = |index: usize| number(self.bytes, self.size * (1 + index), self.size);
        let names = self.bytes.get(self.size * (self.count.checked_add(2)?)..)?;
        (id < self.count).then_some(())?;
        text(names.get(offset(id)?..offset(id + 1)?)?)
    }
}

fn write(names: &Names<'_>, value: &[u8], depth: usize, out: &mut Vec<u8>) -> Option<()> {
    let (header, data) = value.split_first()?;
    let info = header >> 2;
    match header & 0b11 {
        // Items may share input bytes, so a small input could produce unbounded output.
        _ if depth > MAX_DEPTH || out.len() > MAX_VALUE_BYTES => return None,
        0 => primitive(info, data, out)?,
        1 => json::text(text(data.get(..usize::from(info))?)?, out),
        2 => {
            out.push(b'{');
            each_member(names, info, data, |index, name, value| {
                if index > 0 {
                    out.push(b',');
                }
                json::text(name, out);
                out.push(b':');
                write(names, value, depth + 1, out)
            })?;
            out.push(b'}');
        }
        _list => {
            let items = Items::new(data, info >> 2 & 1 == 1, 0, usize::from(info & 0b11) + 1)?;
            out.push(b'[');
            for index in 0..items.count {
                if index > 0 {
                    out.push(b',');
                }
                write(names, items.get(index)?, depth + 1, out)?;
            }
            out.push(b']');
        }
    }
    Some(())
}

/// Calls `visit` with the index, name and value of each member of an object, in name order.
fn each_member<'a>(
    names: &Names<'a>,
    info: u8,
    data: &'a [u8],
    mut visit: impl FnMut(usize, &'a [u8], &'a [u8]) -> Option<()>,
) -> Option<()> {
    let ids = usize::from(info >> 2 & 0b11) + 1;
    let items = Items::new(data, info >> 4 & 1 == 1, ids, usize::from(info & 0b11) + 1)?;
    (0..items.count)
        .try_for_each(|index| visit(index, names.get(number(items.ids, index * ids, ids)?)?, items.get(index)?))
}

/// The elements of an object or a list.
struct Items<'a> {
    count: usize,
    /// Dictionary IDs of the field names. Empty for a list.
    ids: &'a [u8],
    offsets: &'a [u8],
    offset_size: usize,
    values: &'a [u8],
}

impl<'a> Items<'a> {
    fn new(data: &'a [u8], is_large: bool, id_size: usize, offset_size: usize) -> Option<Self> {
        let count_size = if is_large { 4 } else { 1 };
        let count = number(data, 0, count_size)?;
        let (ids, rest) = data.get(count_size..)?.split_at_checked(count.checked_mul(id_size)?)?;
        let (offsets, values) = rest.split_at_checked(count.checked_add(1)?.checked_mul(offset_size)?)?;
        Some(Self { count, ids, offsets, offset_size, values })
    }

    /// Returns all bytes from the start of item `index` onward. The item's end is not needed, because each value
    /// encodes its own length.
    fn get(&self, index: usize) -> Option<&'a [u8]> {
        self.values.get(number(self.offsets, index * self.offset_size, self.offset_size)?..)
    }
}

fn primitive(kind: u8, data: &[u8], out: &mut Vec<u8>) -> Option<()> {
    let int = |size: usize| integer(data.get(..size)?);
    let ticks = || i64::try_from(int(8)?).ok();
    let sized = || data.get(4..)?.get(..number(data, 0, 4)?);
    match kind {
        0 => out.extend_from_slice(b"null"),
        1 => out.extend_from_slice(b"true"),
        2 => out.extend_from_slice(b"false"),
        3..=6 => out.extend_from_slice(int(1 << (kind - 3))?.to_string().as_bytes()),
        7 => float(f64::from_le_bytes(data.get(..8)?.try_into().ok()?), out),
        8..=10 => {
            let unscaled = integer(data.get(1..)?.get(..4 << (kind - 8))?)?;
            out.extend_from_slice(decimal(unscaled, usize::from(*data.first()?)).as_bytes());
        }
        11 => json::text(time::date(i64::try_from(int(4)?).ok()?).as_bytes(), out),
        12 => json::text(time::timestamp(ticks()?, TimeUnit::Microsecond).as_bytes(), out),
        13 => json::text(time::local_timestamp(ticks()?, TimeUnit::Microsecond).as_bytes(), out),
        14 => float(f32::from_le_bytes(data.get(..4)?.try_into().ok()?), out),
        15 => json::text(hex::encode(sized()?).as_bytes(), out),
        16 => json::text(text(sized()?)?, out),
        17 => json::text(time::time_of_day(ticks()?, TimeUnit::Microsecond).as_bytes(), out),
        18 => json::text(time::timestamp(ticks()?, TimeUnit::Nanosecond).as_bytes(), out),
        19 => json::text(time::local_timestamp(ticks()?, TimeUnit::Nanosecond).as_bytes(), out),
        20 => json::text(uuid(data.get(..16)?).as_bytes(), out),
        _unknown => return None,
    }
    Some(())
}

/// Formats a decimal as a JSON number, keeping its scale: 1.50 stays 1.50.
fn decimal(unscaled: i128, scale: usize) -> String {
    let sign = if unscaled < 0 { "-" } else { "" };
    let digits = format!("{:0width$}", unscaled.unsigned_abs(), width = scale + 1);
    let (int, fraction) = digits.split_at(digits.len() - scale);
    format!("{sign}{int}{}{fraction}", if scale > 0 { "." } else { "" })
}

/// Decodes a signed little-endian integer of 1 to 16 bytes.
fn integer(bytes: &[u8]) -> Option<i128> {
    let fill = if bytes.last()? & 0x80 == 0 { 0 } else { 0xff };
    let mut all = [fill; 16];
    all.get_mut(..bytes.len())?.copy_from_slice(bytes);
    Some(i128::from_le_bytes(all))
}

/// Decodes an unsigned little-endian integer of up to 4 bytes.
fn number(bytes: &[u8], at: usize, size: usize) -> Option<usize> {
    let mut all = [0; 8];
    all.get_mut(..size)?.copy_from_slice(bytes.get(at..)?.get(..size)?);
    usize::try_from(u64::from_le_bytes(all)).ok()
}

fn text(bytes: &[u8]) -> Option<&[u8]> {
    std::str::from_utf8(bytes).ok().map(str::as_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// VARIANT metadata that holds two field names: `a` and `é`.
    const NAMES: &[u8] = b"\x01\x02\x00\x01\x03a\xc3\xa9";

    fn to_json(value: &[u8]) -> String {
        let mut out = Vec::new();
        json(NAMES, value, &mut out);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn converts_every_value_type() {
        let cases: [(&[u8], &str); 21] = [
            (b"\x00", "null"),
            (b"\x04", "true"),
            (b"\x08", "false"),
            (b"\x0c\xff", "-1"),
            (b"\x14\x00\x00\x01\x00", "65536"),
            (b"\x1c\0\0\0\0\0\0\xf8\x3f", "1.5"),
            (b"\x20\x02\x96\x00\x00\x00", "1.50"),
            (b"\x20\x02\xff\xff\xff\xff", "-0.01"),
            (b"\x2c\x07\x2b\x00\x00", r#""2000-02-28""#),
            (b"\x30\x00\x00\x00\x00\x00\x00\x00\x00", r#""1970-01-01T00:00:00.000000Z""#),
            (b"\x34\x00\x00\x00\x00\x00\x00\x00\x00", r#""1970-01-01T00:00:00.000000""#),
            (b"\x48\x00\x00\x00\x00\x00\x00\x00\x00", r#""1970-01-01T00:00:00.000000000Z""#),
            (b"\x4c\x00\x00\x00\x00\x00\x00\x00\x00", r#""1970-01-01T00:00:00.000000000""#),
            (b"\x38\x00\x00\x80\x7f", "null"),
            (b"\x3c\x02\x00\x00\x00\xde\xad", r#""dead""#),
            (b"\x40\x01\x00\x00\x00\"", r#""\"""#),
            (b"\x44\x40\x42\x0f\x00\x00\x00\x00\x00", r#""00:00:01""#),
            (
                b"\x50\x00\x11\x22\x33\x44\x55\x66\x77\x88\x99\xaa\xbb\xcc\xdd\xee\xff",
                r#""00112233-4455-6677-8899-aabbccddeeff""#,
            ),
            (b"\x09hi", r#""hi""#),
            (b"\x02\x02\x00\x01\x01\x00\x02\x04\x0c\x07", r#"{"a":7,"é":true}"#),
            (b"\x03\x02\x00\x01\x02\x00\x04", "[null,true]"),
        ];
        for (value, expected) in cases {
            assert_eq!(to_json(value), expected, "{}", value.escape_ascii());
        }
    }

    #[test]
    fn limits_output_of_members_that_share_bytes() {
        let both = b"\x02\x02\x00\x01\x00\x00\x03\x09hi";
        let members = members_up_to(8, NAMES, both).unwrap();
        assert_eq!(members.into_values().collect::<Vec<_>>(), [b"\"hi\"", b"\"hi\""]);
        assert_eq!(members_up_to(7, NAMES, both), None);
    }

    #[test]
    fn invalid_value_is_kept_as_hex() {
        let deep = [&b"\x03\x01\x00\xff"[..]; 300].concat();
        for value in [&b""[..], b"\xfc", b"\x09h", b"\x02\x01\x07\x00\x01\x00", b"\x03\xff", &deep] {
            let expected = format!(r#"{{"metadata":"0102000103{}","value":"{}"}}"#, "61c3a9", hex::encode(value));
            assert_eq!(to_json(value), expected);
        }
    }
}
