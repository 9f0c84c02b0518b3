//! Converts a finding's archive member to and from Arrow columns.
//!
//! All member columns are null if the stored file itself matched. Earlier releases do not write these columns,
//! and ignore them when reading.

use std::sync::Arc;

use arrow_array::{
    Array, ArrayRef, ListArray, RecordBatch, StringArray, UInt64Array,
    builder::{ListBuilder, StringBuilder},
};
use arrow_schema::{DataType, Field};
use types::Member;

use crate::Finding;

pub(crate) const PATH: &str = "member_path";
const SIZE: &str = "member_size";
const SHA256: &str = "member_sha256";
/// A JSON list of [`Member::inner_archives`], or null if there are none. Absent in files of earlier releases.
const INNER_ARCHIVES: &str = "member_inner_archives";

fn name_field() -> Field {
    Field::new("element", DataType::Utf8, false)
}

pub(crate) fn fields() -> [Field; 4] {
    [
        Field::new(PATH, DataType::List(Arc::new(name_field())), true),
        Field::new(SIZE, DataType::UInt64, true),
        Field::new(SHA256, DataType::Utf8, true),
        Field::new(INNER_ARCHIVES, DataType::Utf8, true),
    ]
}

/// Returns the columns in the order of [`fields`].
pub(crate) fn arrays(rows: &[&Finding]) -> [ArrayRef; 4] {
    let members = || rows.iter().map(|row| row.member.as_ref());
    let mut paths = ListBuilder::new(StringBuilder::new()).with_field(name_field());
    for member in members() {
        member.into_iter().flat_map(|member| &member.path).for_each(|name| paths.values().append_value(name));
        paths.append(member.is_some());
    }
    [
        Arc::new(paths.finish()),
        Arc::new(UInt64Array::from_iter(members().map(|member| Some(member?.size)))),
        Arc::new(StringArray::from_iter(members().map(|member| Some(member?.sha256.to_string())))),
        Arc::new(StringArray::from_iter(members().map(|member| {
            let archives = Some(&member?.inner_archives).filter(|archives| !archives.is_empty())?;
            Some(serde_json::to_string(archives).expect("an archive consists of numbers and a string"))
        }))),
    ]
}

pub(crate) struct MemberColumns<'a> {
    path: &'a ListArray,
    size: &'a UInt64Array,
    sha256: &'a StringArray,
    inner_archives: Option<&'a StringArray>,
}

impl<'a> MemberColumns<'a> {
    /// Extracts the archive member columns from `batch`. Returns `None` if a column is missing or has the wrong type.
    pub(crate) fn from_batch(batch: &'a RecordBatch) -> Option<Self> {
        Some(Self {
            path: batch.column_by_name(PATH)?.as_any().downcast_ref()?,
            size: batch.column_by_name(SIZE)?.as_any().downcast_ref()?,
            sha256: batch.column_by_name(SHA256)?.as_any().downcast_ref()?,
            inner_archives: batch.column_by_name(INNER_ARCHIVES).and_then(|column| column.as_any().downcast_ref()),
        })
    }

    pub(crate) fn has_member(&self, row: usize) -> bool {
        self.path.is_valid(row)
    }

    /// Returns the archive member in `row`, or `None` if its values are invalid. Call this only for rows that have a
    /// member.
    pub(crate) fn member(&self, row: usize) -> Option<Member> {
        if self.size.is_null(row) || self.sha256.is_null(row) {
            return None;
        }
        let names = self.path.value(row);
        let names: &StringArray = names.as_any().downcast_ref()?;
        Some(Member {
            path: names.iter().map(|name| name.map(str::to_owned)).collect::<Option<_>>()?,
            size: self.size.value(row),
            sha256: self.sha256.value(row).parse().ok()?,
            inner_archives: match self.inner_archives.filter(|column| column.is_valid(row)) {
                Some(column) => serde_json::from_str(column.value(row)).ok()?,
                None => Vec::new(),
            },
        })
    }
}
