//! Reads shredded Parquet VARIANT columns, as written by DuckDB and Spark. Parts of a value are stored in typed
//! columns, and the rest in a binary column.
//!
//! ```text
//! v (VARIANT) ── metadata      the dictionary of field names
//!             ├─ value         a whole value, or the object fields that have no typed column
//!             └─ typed_value   a scalar, or a (value, typed_value) pair for each list item or shredded field
//! ```
//! Source: "Variant Shredding" of the Parquet format, version 1. A value yields the same JSON however it is shredded.

use std::{collections::BTreeMap, slice::Iter};

use arrow_array::{Array as _, ArrayRef, StructArray, cast::AsArray as _};
use arrow_schema::{DataType, Fields};

use super::{
    arrow::Shape,
    json,
    schema::{Leaf, shape},
    variant,
};

/// The layout of a VARIANT column.
pub(super) struct Variant {
    names: usize,
    value: Pair,
}

/// The indexes of the fields `value` and `typed_value` within a Parquet group of a shredded VARIANT.
struct Pair {
    value: Option<usize>,
    typed: Option<(usize, Typed)>,
}

enum Typed {
    Scalar(Box<Shape>),
    List(Box<Pair>),
    Object(Vec<(String, Pair)>),
}

impl Variant {
    /// Returns the layout of a VARIANT column. `names` is the index of the metadata field.
    ///
    /// Consumes one item of `leaves` for each primitive column in `fields`, even if the result is `None`.
    pub(super) fn new(names: usize, fields: &Fields, leaves: &mut Iter<'_, Leaf>) -> Option<Self> {
        Some(Self { names, value: Pair::new(fields, leaves)? })
    }

    pub(super) fn json(&self, column: &StructArray, row: usize, out: &mut Vec<u8>) {
        let names = column.column(self.names).as_binary::<i32>().value(row);
        self.value.json_or_null(names, column, row, out);
    }
}

impl Pair {
    fn new(fields: &Fields, leaves: &mut Iter<'_, Leaf>) -> Option<Self> {
        let mut pair = Self { value: None, typed: None };
        let mut is_supported = true;
        for (position, field) in fields.iter().enumerate() {
            match (field.name().as_str(), field.data_type()) {
                ("metadata", DataType::Binary) => _ = leaves.next(),
                ("value", DataType::Binary) => {
                    leaves.next();
                    pair.value = Some(position);
                }
                (name, kind) => {
                    let typed = Typed::new(kind, leaves).filter(|_| name == "typed_value");
                    is_supported &= typed.is_some();
                    pair.typed = typed.map(|typed| (position, typed));
                }
            }
        }
        Some(pair).filter(|pair| is_supported && (pair.value.is_some() || pair.typed.is_some()))
    }

    fn json_or_null(&self, names: &[u8], group: &StructArray, row: usize, out: &mut Vec<u8>) {
        if !self.json(names, group, row, out) {
            out.extend_from_slice(b"null");
        }
    }

    /// Appends the value in `row` as JSON. Returns `false` if there is no value, for example because this row's object
    /// lacks the field.
    fn json(&self, names: &[u8], group: &StructArray, row: usize, out: &mut Vec<u8>) -> bool {
        if group.is_null(row) {
            return false;
        }
        let present = |position: usize| Some(group.column(position)).filter(|column| !column.is_null(row));
        let value = self.value.and_then(present).map(|column| column.as_binary::<i32>().value(row));
        let typed = self.typed.as_ref().and_then(|(position, typed)| Some((present(*position)?, typed)));
        match (typed, value) {
            (None, None) => return false,
            (None, Some(value)) => variant::json(names, value, out),
            (Some((column, Typed::Scalar(shape))), _) => scalar(shape, column, row, out),
            (Some((column, Typed::List(item))), _) => {
                let items = column.as_list::<i32>().value(row);
                out.push(b'[');
                for index in 0..items.len() {
                    if index > 0 {
                        out.push(b',');
                    }
                    item.json_or_null(names, items.as_struct(), index, out);
                }
                out.push(b']');
            }
            (Some((column, Typed::Object(fields))), others) => {
                let mut members = others.map_or_else(BTreeMap::new, |others| variant::members(names, others));
                for (position, (name, field)) in fields.iter().enumerate() {
                    let mut member = Vec::new();
                    if field.json(names, column.as_struct().column(position).as_struct(), row, &mut member) {
                        members.insert(name.clone().into_bytes(), member);
                    }
                }
                json::members(&members, out, |member, out| out.extend_from_slice(member));
            }
        }
        true
    }
}

impl Typed {
    fn new(kind: &DataType, leaves: &mut Iter<'_, Leaf>) -> Option<Self> {
        let pair = |kind: &DataType, leaves: &mut Iter<'_, Leaf>| match kind {
            DataType::Struct(fields) => Pair::new(fields, leaves),
            _ => shape(kind, leaves).and(None),
        };
        match kind {
            DataType::Struct(fields) => {
                let fields: Vec<_> =
                    fields.iter().map(|field| Some((field.name().clone(), pair(field.data_type(), leaves)?))).collect();
                Some(Self::Object(fields.into_iter().collect::<Option<_>>()?))
            }
            DataType::List(item) => Some(Self::List(Box::new(pair(item.data_type(), leaves)?))),
            _ => shape(kind, leaves).map(Box::new).map(Self::Scalar),
        }
    }
}

/// Appends a scalar. Decimals become JSON numbers, to match [`variant::json`].
fn scalar(shape: &Shape, column: &ArrayRef, row: usize, out: &mut Vec<u8>) {
    let start = out.len();
    shape.json(column, row, out);
    if column.data_type().is_decimal() {
        out.remove(start);
        out.pop();
    }
}
