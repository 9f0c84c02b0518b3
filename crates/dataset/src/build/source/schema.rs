//! Interprets the schema of a Parquet file.
//!
//! Arrow decodes the values, but it loses some type information. For example, a UUID becomes 16 bytes. Arrow also
//! rejects the whole file if one column has an unsupported type. It is therefore given a simplified schema, and each
//! column's [`Shape`] keeps the remaining information.

use std::{fs::File, slice::Iter, sync::Arc};

use arrow_schema::{DataType, Field, Fields, Schema, TimeUnit};
use parquet::{
    arrow::{
        arrow_reader::{ArrowReaderMetadata, ArrowReaderOptions},
        parquet_to_arrow_schema,
    },
    basic::{ConvertedType, LogicalType, Type as PhysicalType},
    errors::Result,
    file::metadata::{FileMetaData, ParquetMetaData, ParquetMetaDataReader},
    schema::{
        printer::print_schema,
        types::{SchemaDescriptor, Type, TypePtr},
    },
};

use super::{
    arrow::{Shape, is_scalar},
    json::FieldOrder,
    shredded::Variant,
};

pub(super) struct Columns {
    pub(super) metadata: ArrowReaderMetadata,
    /// All columns, in file order.
    pub(super) all: Vec<Column>,
}

pub(super) struct Column {
    pub(super) name: String,
    /// The column's declaration in the Parquet schema, for use in messages.
    pub(super) declared: String,
    /// The Arrow data type.
    kind: DataType,
    /// The encoding of the values, or `None` if the type is unsupported.
    pub(super) shape: Option<Shape>,
}

impl Column {
    /// Returns whether the column can be a key: text, bytes or integers.
    pub(super) fn is_key(&self) -> bool {
        self.shape.as_ref().is_some_and(|shape| shape.is_key(&self.kind))
    }

    /// Returns whether the column holds scalars, which can be stored as bytes or text without conversion to JSON.
    pub(super) fn is_plain(&self) -> bool {
        self.shape.as_ref().is_some_and(|shape| shape.is_plain(&self.kind))
    }
}

/// Extra type information for a primitive (leaf) Parquet column. Arrow does not preserve this information.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Leaf {
    Plain,
    Uuid,
    Interval,
    /// Text that Arrow reads as bytes.
    Enum,
    /// A 96-bit timestamp, as written by Spark and Hive.
    Int96Timestamp,
    /// The dictionary of field names of a VARIANT.
    VariantMetadata,
}

impl Columns {
    pub(super) fn read(file: &File) -> Result<Self> {
        let metadata = ParquetMetaDataReader::new().parse_and_finish(file)?;
        let declared = metadata.file_metadata().schema_descr().root_schema().get_fields().to_vec();
        let simplified = declared.iter().map(simplify).collect::<Result<Vec<_>>>()?;
        let metadata =
            Arc::new(with_columns(metadata, simplified.iter().map(|(column, _)| Arc::clone(column)).collect())?);
        // Ignore any embedded Arrow schema. It would only add equivalent types, such as dictionaries and views.
        let options = ArrowReaderOptions::new().with_skip_arrow_metadata(true);
        let read = ArrowReaderMetadata::try_new(Arc::clone(&metadata), options.clone())?;

        let leaves: Vec<Vec<Leaf>> = declared.iter().map(|column| leaves(column)).collect();
        let fields = read.schema().fields().iter().zip(&leaves);
        let fields: Vec<_> = fields.map(|(field, leaves)| correct_field(field, &mut leaves.iter())).collect();
        let schema = Schema::new_with_metadata(fields, read.schema().metadata().clone());
        let metadata = match schema == **read.schema() {
            true => read,
            false => ArrowReaderMetadata::try_new(metadata, options.with_schema(Arc::new(schema)))?,
        };
        let all = declared.iter().zip(&simplified).zip(leaves).zip(metadata.schema().fields()).map(
            |(((declared, (_, is_supported)), leaves), field)| Column {
                name: field.name().clone(),
                declared: describe(declared),
                kind: field.data_type().clone(),
                shape: shape(field.data_type(), &mut leaves.iter()).filter(|_| *is_supported),
            },
        );
        Ok(Self { all: all.collect(), metadata })
    }
}

/// Removes the type annotations that prevent Arrow from reading a column. The returned flag is `false` if all
/// annotations had to be removed, in which case the values cannot be interpreted.
fn simplify(column: &TypePtr) -> Result<(TypePtr, bool)> {
    let is_interval = |parquet_type: &Type| parquet_type.get_basic_info().converted_type() == ConvertedType::INTERVAL;
    let without_intervals = strip_annotations(column, &is_interval)?;
    match parquet_to_arrow_schema(&SchemaDescriptor::new(root("alone", vec![Arc::clone(&without_intervals)])?), None) {
        Ok(_) => Ok((without_intervals, true)),
        Err(_) => Ok((strip_annotations(column, &|_| true)?, false)),
    }
}

/// Removes the annotations from the types selected by `is_stripped`, leaving their physical types.
fn strip_annotations(column: &TypePtr, is_stripped: &dyn Fn(&Type) -> bool) -> Result<TypePtr> {
    let info = column.get_basic_info();
    let id = info.has_id().then(|| info.id());
    let stripped = match column.as_ref() {
        Type::PrimitiveType { .. } if !is_stripped(column) => return Ok(Arc::clone(column)),
        Type::PrimitiveType { physical_type, type_length, .. } => {
            let builder = Type::primitive_type_builder(column.name(), *physical_type).with_length(*type_length);
            builder.with_repetition(info.repetition()).with_id(id).build()?
        }
        Type::GroupType { fields, .. } => {
            let fields = fields.iter().map(|field| strip_annotations(field, is_stripped)).collect::<Result<_>>()?;
            let builder = Type::group_type_builder(column.name()).with_fields(fields).with_id(id);
            let builder = builder.with_repetition(info.repetition());
            if is_stripped(column) {
                builder.build()?
            } else {
                let logical_type = info.logical_type_ref().cloned();
                builder.with_converted_type(info.converted_type()).with_logical_type(logical_type).build()?
            }
        }
    };
    Ok(Arc::new(stripped))
}

fn root(name: &str, columns: Vec<TypePtr>) -> Result<TypePtr> {
    Ok(Arc::new(Type::group_type_builder(name).with_fields(columns).build()?))
}

fn with_columns(metadata: ParquetMetaData, columns: Vec<TypePtr>) -> Result<ParquetMetaData> {
    let file = metadata.file_metadata();
    let schema = file.schema_descr();
    if schema.root_schema().get_fields() == columns {
        return Ok(metadata);
    }
    let schema = Arc::new(SchemaDescriptor::new(root(schema.name(), columns)?));
    let file = FileMetaData::new(file.version(), file.num_rows(), None, None, schema, None);
    Ok(ParquetMetaData::new(file, metadata.row_groups().to_vec()))
}

/// Returns the leaves of a type in file order.
fn leaves(parquet_type: &Type) -> Vec<Leaf> {
    let info = parquet_type.get_basic_info();
    let (logical, converted) = (info.logical_type_ref(), info.converted_type());
    if parquet_type.is_group() {
        let is_variant = matches!(logical, Some(LogicalType::Variant(_)));
        let field_leaves = |field: &TypePtr| match is_variant && field.is_primitive() && field.name() == "metadata" {
            true => vec![Leaf::VariantMetadata],
            false => leaves(field),
        };
        return parquet_type.get_fields().iter().flat_map(field_leaves).collect();
    }
    vec![match (logical, converted) {
        (Some(LogicalType::Uuid), _) => Leaf::Uuid,
        (Some(LogicalType::Enum), _) | (None, ConvertedType::ENUM) => Leaf::Enum,
        (_, ConvertedType::INTERVAL) => Leaf::Interval,
        _ if parquet_type.get_physical_type() == PhysicalType::INT96 => Leaf::Int96Timestamp,
        _ => Leaf::Plain,
    }]
}

/// Corrects the types that Arrow infers for a field. 96-bit timestamps are read as microseconds, because nanoseconds
/// would silently overflow for dates such as year 9999.
fn correct_field(field: &Field, leaves: &mut Iter<'_, Leaf>) -> Arc<Field> {
    let kind = match field.data_type() {
        DataType::Struct(fields) => DataType::Struct(fields.iter().map(|field| correct_field(field, leaves)).collect()),
        DataType::List(item) => DataType::List(correct_field(item, leaves)),
        DataType::Map(entries, is_sorted) => DataType::Map(correct_field(entries, leaves), *is_sorted),
        kind => match (leaves.next(), kind) {
            // INT96 declares no zone, but Spark and Hive store instants in UTC.
            (Some(Leaf::Int96Timestamp), DataType::Timestamp(..)) => {
                DataType::Timestamp(TimeUnit::Microsecond, Some("UTC".into()))
            }
            (Some(Leaf::Enum), DataType::Binary) => DataType::Utf8,
            _ => kind.clone(),
        },
    };
    Arc::new(field.clone().with_data_type(kind))
}

/// Returns how values of type `kind` are encoded, or `None` if the type is unsupported. In both cases, advances
/// `leaves` past the type's primitive columns.
pub(super) fn shape(kind: &DataType, leaves: &mut Iter<'_, Leaf>) -> Option<Shape> {
    match kind {
        DataType::Struct(fields) => {
            if let Some(names) = variant_metadata_index(fields, leaves.as_slice()) {
                return Variant::new(names, fields, leaves).map(Shape::Variant);
            }
            let names: Vec<String> = fields.iter().map(|field| field.name().clone()).collect();
            let shapes: Vec<_> = fields.iter().map(|field| shape(field.data_type(), leaves)).collect();
            Some(Shape::Struct(FieldOrder::new(&names, |_| true), shapes.into_iter().collect::<Option<_>>()?))
        }
        DataType::List(item) => Some(Shape::List(Box::new(shape(item.data_type(), leaves)?))),
        DataType::Map(entries, _) => {
            let DataType::Struct(entry) = entries.data_type() else { return None };
            let [key, value] = &**entry else { return None };
            let (key, value) = (shape(key.data_type(), leaves), shape(value.data_type(), leaves));
            let key = key.filter(|key| matches!(key, Shape::Scalar | Shape::Uuid | Shape::Interval))?;
            Some(Shape::Map(Box::new(key), Box::new(value?)))
        }
        kind => match (leaves.next()?, kind) {
            (Leaf::Uuid, DataType::FixedSizeBinary(16)) => Some(Shape::Uuid),
            (Leaf::Interval, DataType::FixedSizeBinary(12)) => Some(Shape::Interval),
            _ => is_scalar(kind).then_some(Shape::Scalar),
        },
    }
}

/// Returns the index of the metadata field if the group is a VARIANT.
fn variant_metadata_index(fields: &Fields, mut leaves: &[Leaf]) -> Option<usize> {
    fields.iter().position(|field| {
        let (own, rest) = leaves.split_at(leaf_count(field.data_type()).min(leaves.len()));
        leaves = rest;
        own == [Leaf::VariantMetadata] && *field.data_type() == DataType::Binary
    })
}

/// Returns the number of primitive (leaf) columns in a possibly nested type.
fn leaf_count(kind: &DataType) -> usize {
    match kind {
        DataType::Struct(fields) => fields.iter().map(|field| leaf_count(field.data_type())).sum(),
        DataType::List(item) | DataType::Map(item, _) => leaf_count(item.data_type()),
        _leaf => 1,
    }
}

/// Formats a column as Parquet tools do: `OPTIONAL INT64 opened (TIME(MICROS,true))`.
fn describe(column: &Type) -> String {
    let mut text = Vec::new();
    print_schema(&mut text, column);
    let text = String::from_utf8_lossy(&text).split_whitespace().collect::<Vec<_>>().join(" ");
    text.trim_end_matches(';').to_owned()
}
