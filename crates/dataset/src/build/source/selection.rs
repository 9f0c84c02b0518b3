//! Selects the key and the value from rows that all have the same columns.

use tracing::warn;

use super::{ReadContext, Sink, json};
use crate::build::{Error, PartitionColumn, RowError, Value};

/// The content of one column in one row.
#[derive(Clone, Copy)]
pub(super) enum Field<'a> {
    Null,
    /// UTF-8 text.
    Text(&'a [u8]),
    /// A number in JSON's syntax.
    #[cfg(feature = "sqlite")]
    Number(&'a [u8]),
}

/// The columns of a file that form the key and the value.
pub(super) struct Selection<'a> {
    /// The names of the file's columns, followed by those of `partitions`.
    pub(super) names: Vec<String>,
    pub(super) key: usize,
    /// The file's columns that are part of the key or the value.
    pub(super) used: Vec<usize>,
    partitions: Vec<&'a PartitionColumn>,
    /// The value column, or `None` for a JSON object.
    value: Option<usize>,
    order: json::FieldOrder,
    object: Vec<u8>,
}

impl<'a> Selection<'a> {
    /// Finds the columns that the user specified among `names`, the file's columns.
    pub(super) fn new(context: &mut ReadContext<'a>, mut names: Vec<String>) -> Result<Self, Error> {
        let width = names.len();
        context.respell(&mut names);
        let key = context.column(context.key, &names)?;
        let partitions = context.partition_columns(&names);
        names.extend(partitions.iter().map(|partition| partition.name.clone()));
        let value = match context.value {
            Value::Column(column) => Some(context.column(column, &names)?),
            Value::Json | Value::Columns(_) | Value::Record { .. } => None,
        };
        // Unnamed columns come from a trailing separator or hold a row index.
        let named: Vec<String> = names.iter().filter(|name| !name.is_empty()).cloned().collect();
        if value.is_none() {
            context.check_json(&named)?;
        }
        if *context.value == Value::Json && named.len() < names.len() && context.skipped_columns.insert(String::new()) {
            warn!(file = %context.file.display(), "skipping a column without a name");
        }
        let is_in_json = |index: usize| !names[index].is_empty() && context.is_in_json(&names[index]);
        let order = json::FieldOrder::new(&names, is_in_json);
        let used = (0..width).filter(|&index| index == key || Some(index) == value || is_in_json(index)).collect();
        Ok(Self { names, key, used, partitions, value, order, object: Vec::new() })
    }

    /// Passes a row to the sink. `field` is called only for the columns in [`Selection::used`].
    pub(super) fn emit<'r>(
        &mut self,
        context: &ReadContext<'_>,
        sink: Sink<'_>,
        row: u64,
        key: &[u8],
        field: impl Fn(usize) -> Field<'r>,
    ) -> Result<(), Error>
    where
        'a: 'r,
    {
        let partitions = &self.partitions;
        let width = self.names.len() - partitions.len();
        let field = |column: usize| match column.checked_sub(width) {
            None => field(column),
            Some(index) => partitions[index].value.as_ref().map_or(Field::Null, |text| Field::Text(text.as_bytes())),
        };
        let value = match self.value.map(&field) {
            Some(Field::Null) => return Err(context.row_error(row, RowError::NullValue)),
            Some(Field::Text(text)) => text,
            #[cfg(feature = "sqlite")]
            Some(Field::Number(digits)) => digits,
            None => {
                self.object.clear();
                self.order.object(&mut self.object, |column, out| match field(column) {
                    Field::Null => out.extend_from_slice(b"null"),
                    Field::Text(text) => json::text(text, out),
                    #[cfg(feature = "sqlite")]
                    Field::Number(digits) => out.extend_from_slice(digits),
                });
                self.object.as_slice()
            }
        };
        context.emit(sink, row, key, value)
    }
}
