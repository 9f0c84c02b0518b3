//! Converts findings to and from Arrow columns.
//!
//! Digests (in hex) and names are strings, so that they are easy to query. Keys, paths and matched data are binary,
//! because they may not be UTF-8. Only `first_found`, a match's `xor_key`, an enrichment's `source`, `id_namespace`,
//! `current_rule` and the member columns are nullable.

use std::sync::{Arc, LazyLock};

use arrow_array::{
    Array, ArrayRef, BinaryArray, BooleanArray, ListArray, RecordBatch, StringArray, StructArray,
    TimestampMillisecondArray, UInt8Array, UInt32Array, UInt64Array,
    builder::{BinaryBuilder, ListBuilder, StringBuilder, StructBuilder, UInt8Builder, UInt64Builder},
};
use arrow_schema::{ArrowError, DataType, Field, Fields, Schema, SchemaRef, TimeUnit};
use types::{Digest, Timestamp};

use crate::{
    Enrichment, Finding, LookupResult, Match,
    id::join_former_names,
    member_columns::{self, MemberColumns},
};

const UTC: &str = "+00:00";
/// The name of a column that is written only if a row has a value. Earlier releases ignore it.
const ID_NAMESPACE: &str = "id_namespace";
/// The name of the column with the new name of a renamed rule, which is also written only if a row has a value.
///
/// The column `rule` keeps the former name, because release 0.6 derives the finding's ID from it.
pub(crate) const CURRENT_RULE: &str = "current_rule";
/// The columns that [`Detail::Outline`] omits.
pub(crate) const DETAILS: [&str; 3] = ["matches", "metadata", "enrichment"];

/// The columns that a batch has.
#[derive(Clone, Copy)]
pub(crate) enum Detail {
    Full,
    Outline,
}

static MATCH_FIELDS: LazyLock<Fields> = LazyLock::new(|| {
    Fields::from(vec![
        required("pattern", DataType::Utf8),
        required("offset", DataType::UInt64),
        required("length", DataType::UInt64),
        required("data", DataType::Binary),
        // Earlier releases neither write nor read this column.
        Field::new("xor_key", DataType::UInt8, true),
    ])
});

static ENRICHMENT_FIELDS: LazyLock<Fields> = LazyLock::new(|| {
    Fields::from(vec![
        required("dataset", DataType::Utf8),
        required("version", DataType::Utf8),
        // `found`, `missing` or `unavailable`.
        required("state", DataType::Utf8),
        required("value", DataType::Binary),
        required("reason", DataType::Utf8),
        // Null if the dataset had no candidate source for dark reads. Earlier releases neither write nor read this
        // column.
        Field::new("source", DataType::Utf8, true),
    ])
});

static SCHEMA: LazyLock<SchemaRef> = LazyLock::new(|| {
    let [member_path, member_size, member_sha256, member_inner_archives] = member_columns::fields();
    Arc::new(Schema::new(vec![
        required("tenant", DataType::Utf8),
        required("ruleset", DataType::Utf8),
        required("version", DataType::UInt32),
        required("corpus", DataType::Utf8),
        required("segment", DataType::UInt32),
        required("file", DataType::UInt32),
        required("key", DataType::Binary),
        required("path", DataType::Binary),
        required("size", DataType::UInt64),
        required("sha256", DataType::Utf8),
        required("namespace", DataType::Utf8),
        required("rule", DataType::Utf8),
        required("tags", DataType::List(Arc::new(tag_field()))),
        required("metadata", DataType::Utf8),
        required("unit", DataType::Utf8),
        required("engine", DataType::Utf8),
        required("engine_version", DataType::Utf8),
        required("matches", DataType::List(Arc::new(match_field()))),
        required("matches_truncated", DataType::Boolean),
        required("found_in", DataType::UInt32),
        // Absent in the oldest files.
        required("enrichment", DataType::List(Arc::new(enrichment_field()))),
        // Earlier releases neither write nor read this column.
        Field::new("first_found", DataType::Timestamp(TimeUnit::Millisecond, Some(UTC.into())), true),
        member_path,
        member_size,
        member_sha256,
        member_inner_archives,
    ]))
});

fn required(name: &str, data_type: DataType) -> Field {
    Field::new(name, data_type, false)
}

fn tag_field() -> Field {
    required("element", DataType::Utf8)
}

fn match_field() -> Field {
    required("element", DataType::Struct(MATCH_FIELDS.clone()))
}

fn enrichment_field() -> Field {
    required("element", DataType::Struct(ENRICHMENT_FIELDS.clone()))
}

/// Returns the schema of a file with these findings.
pub(crate) fn schema(findings: &[Finding]) -> SchemaRef {
    if findings.iter().all(|finding| finding.id_namespace.is_none()) {
        return SCHEMA.clone();
    }
    let mut fields = SCHEMA.fields().to_vec();
    fields.push(Arc::new(Field::new(ID_NAMESPACE, DataType::Utf8, true)));
    if findings.iter().any(|finding| finding.former_names().is_some()) {
        fields.push(Arc::new(Field::new(CURRENT_RULE, DataType::Utf8, true)));
    }
    Arc::new(Schema::new(fields))
}

pub(crate) fn to_batch(schema: SchemaRef, rows: &[&Finding]) -> Result<RecordBatch, ArrowError> {
    let text = |get: fn(&Finding) -> &str| -> ArrayRef {
        Arc::new(StringArray::from_iter_values(rows.iter().map(|row| get(row))))
    };
    let hex = |get: fn(&Finding) -> &Digest| -> ArrayRef {
        Arc::new(StringArray::from_iter_values(rows.iter().map(|row| get(row).to_string())))
    };
    let binary = |get: fn(&Finding) -> &[u8]| -> ArrayRef {
        Arc::new(BinaryArray::from_iter_values(rows.iter().map(|row| get(row))))
    };
    let number = |get: fn(&Finding) -> u32| -> ArrayRef {
        Arc::new(UInt32Array::from_iter_values(rows.iter().map(|row| get(row))))
    };
    let [member_path, member_size, member_sha256, member_inner_archives] = member_columns::arrays(rows);
    let mut columns: Vec<ArrayRef> = vec![
        text(|row| &row.tenant),
        text(|row| &row.ruleset),
        number(|row| row.version),
        text(|row| &row.corpus),
        number(|row| row.segment),
        number(|row| row.file),
        binary(|row| &row.key),
        binary(|row| &row.path),
        Arc::new(UInt64Array::from_iter_values(rows.iter().map(|row| row.size))),
        hex(|row| &row.sha256),
        text(|row| &row.namespace),
        text(stored_rule),
        tags_array(rows),
        text(|row| &row.metadata),
        hex(|row| &row.unit),
        text(|row| &row.engine),
        text(|row| &row.engine_version),
        matches_array(rows)?,
        Arc::new(BooleanArray::from_iter(rows.iter().map(|row| Some(row.matches_truncated)))),
        number(|row| row.found_in),
        enrichment_array(rows)?,
        first_found_array(rows),
        member_path,
        member_size,
        member_sha256,
        member_inner_archives,
    ];
    if schema.column_with_name(ID_NAMESPACE).is_some() {
        columns.push(Arc::new(StringArray::from_iter(rows.iter().copied().map(stored_id_namespace))));
    }
    if schema.column_with_name(CURRENT_RULE).is_some() {
        columns.push(Arc::new(StringArray::from_iter(rows.iter().copied().map(stored_current_rule))));
    }
    RecordBatch::try_new(schema, columns)
}

fn stored_rule(row: &Finding) -> &str {
    row.former_names().map_or(row.rule.as_str(), |(rule, _)| rule)
}

fn stored_id_namespace(row: &Finding) -> Option<&str> {
    row.former_names().map(|(_, namespace)| namespace).or(row.id_namespace.as_deref())
}

fn stored_current_rule(row: &Finding) -> Option<&str> {
    row.former_names().is_some().then_some(row.rule.as_str())
}

fn first_found_array(rows: &[&Finding]) -> ArrayRef {
    let millis = rows.iter().map(|row| i64::try_from(row.first_found?.0).ok());
    Arc::new(TimestampMillisecondArray::from_iter(millis).with_timezone(UTC))
}

fn tags_array(rows: &[&Finding]) -> ArrayRef {
    let mut lists = ListBuilder::new(StringBuilder::new()).with_field(tag_field());
    for row in rows {
        row.tags.iter().for_each(|tag| lists.values().append_value(tag));
        lists.append(true);
    }
    Arc::new(lists.finish())
}

fn matches_array(rows: &[&Finding]) -> Result<ArrayRef, ArrowError> {
    let wrong_builder = || ArrowError::SchemaError("the matches builder does not match MATCH_FIELDS".to_owned());
    let structs = StructBuilder::from_fields(MATCH_FIELDS.clone(), 0);
    let mut lists = ListBuilder::new(structs).with_field(match_field());
    for row in rows {
        let structs = lists.values();
        for Match { pattern, offset, length, data, xor_key } in &row.matches {
            structs.field_builder::<StringBuilder>(0).ok_or_else(wrong_builder)?.append_value(pattern);
            structs.field_builder::<UInt64Builder>(1).ok_or_else(wrong_builder)?.append_value(*offset);
            structs.field_builder::<UInt64Builder>(2).ok_or_else(wrong_builder)?.append_value(*length);
            structs.field_builder::<BinaryBuilder>(3).ok_or_else(wrong_builder)?.append_value(data);
            structs.field_builder::<UInt8Builder>(4).ok_or_else(wrong_builder)?.append_option(*xor_key);
            structs.append(true);
        }
        lists.append(true);
    }
    Ok(Arc::new(lists.finish()))
}

fn enrichment_array(rows: &[&Finding]) -> Result<ArrayRef, ArrowError> {
    let wrong_builder =
        || ArrowError::SchemaError("the enrichment builder does not match ENRICHMENT_FIELDS".to_owned());
    let structs = StructBuilder::from_fields(ENRICHMENT_FIELDS.clone(), 0);
    let mut lists = ListBuilder::new(structs).with_field(enrichment_field());
    for row in rows {
        let structs = lists.values();
        for Enrichment { dataset, version, result, source } in &row.enrichment {
            let (value, reason) = match result {
                LookupResult::Found(value) => (value.as_slice(), ""),
                LookupResult::Missing => (&[][..], ""),
                LookupResult::Unavailable(reason) => (&[][..], reason.as_str()),
            };
            for (field, text) in [(0, dataset.as_str()), (1, version), (2, result.state()), (4, reason)] {
                structs.field_builder::<StringBuilder>(field).ok_or_else(wrong_builder)?.append_value(text);
            }
            structs.field_builder::<BinaryBuilder>(3).ok_or_else(wrong_builder)?.append_value(value);
            let source = Some(source).filter(|source| !source.is_empty());
            structs.field_builder::<StringBuilder>(5).ok_or_else(wrong_builder)?.append_option(source);
            structs.append(true);
        }
        lists.append(true);
    }
    Ok(Arc::new(lists.finish()))
}

/// Appends the rows of a batch to `findings`. The error describes the schema mismatch.
pub(crate) fn from_batch(batch: &RecordBatch, detail: Detail, findings: &mut Vec<Finding>) -> Result<(), &'static str> {
    let columns = Columns::from_batch(batch, detail).ok_or("a column is missing or has the wrong type")?;
    for row in 0..batch.num_rows() {
        findings.push(columns.row(row).ok_or("invalid row")?);
    }
    Ok(())
}

struct Columns<'a> {
    tenant: &'a StringArray,
    ruleset: &'a StringArray,
    version: &'a UInt32Array,
    corpus: &'a StringArray,
    segment: &'a UInt32Array,
    file: &'a UInt32Array,
    key: &'a BinaryArray,
    path: &'a BinaryArray,
    size: &'a UInt64Array,
    sha256: &'a StringArray,
    namespace: &'a StringArray,
    rule: &'a StringArray,
    tags: &'a ListArray,
    metadata: Option<&'a StringArray>,
    unit: &'a StringArray,
    engine: &'a StringArray,
    engine_version: &'a StringArray,
    matches: Option<&'a ListArray>,
    matches_truncated: &'a BooleanArray,
    found_in: &'a UInt32Array,
    /// The enrichment column, or `None` for Parquet files that were written before the column was added.
    enrichment: Option<&'a ListArray>,
    /// The `first_found` column, or `None` for Parquet files written by release 61ba717 and earlier.
    first_found: Option<&'a TimestampMillisecondArray>,
    /// The archive member columns, or `None` for Parquet files written by releases that did not unpack archives.
    member: Option<MemberColumns<'a>>,
    id_namespace: Option<&'a StringArray>,
    current_rule: Option<&'a StringArray>,
}

impl<'a> Columns<'a> {
    fn from_batch(batch: &'a RecordBatch, detail: Detail) -> Option<Self> {
        fn column<'a, T: 'static>(batch: &'a RecordBatch, name: &str) -> Option<&'a T> {
            let column = batch.column_by_name(name)?;
            if column.null_count() > 0 { None } else { column.as_any().downcast_ref() }
        }
        let (metadata, matches) = match detail {
            Detail::Full => (Some(column(batch, "metadata")?), Some(column(batch, "matches")?)),
            Detail::Outline => (None, None),
        };
        Some(Self {
            tenant: column(batch, "tenant")?,
            ruleset: column(batch, "ruleset")?,
            version: column(batch, "version")?,
            corpus: column(batch, "corpus")?,
            segment: column(batch, "segment")?,
            file: column(batch, "file")?,
            key: column(batch, "key")?,
            path: column(batch, "path")?,
            size: column(batch, "size")?,
            sha256: column(batch, "sha256")?,
            namespace: column(batch, "namespace")?,
            rule: column(batch, "rule")?,
            tags: column(batch, "tags")?,
            metadata,
            unit: column(batch, "unit")?,
            engine: column(batch, "engine")?,
            engine_version: column(batch, "engine_version")?,
            matches,
            matches_truncated: column(batch, "matches_truncated")?,
            found_in: column(batch, "found_in")?,
            enrichment: match batch.column_by_name("enrichment") {
                Some(_) => Some(column(batch, "enrichment")?),
                None => None,
            },
            first_found: match batch.column_by_name("first_found") {
                Some(times) => Some(times.as_any().downcast_ref()?),
                None => None,
            },
            member: match batch.column_by_name(member_columns::PATH) {
                Some(_) => Some(MemberColumns::from_batch(batch)?),
                None => None,
            },
            id_namespace: match batch.column_by_name(ID_NAMESPACE) {
                Some(namespaces) => Some(namespaces.as_any().downcast_ref()?),
                None => None,
            },
            current_rule: match batch.column_by_name(CURRENT_RULE) {
                Some(rules) => Some(rules.as_any().downcast_ref()?),
                None => None,
            },
        })
    }

    fn row(&self, row: usize) -> Option<Finding> {
        let text = |column: &StringArray| column.value(row).to_owned();
        let mut finding = Finding {
            tenant: text(self.tenant),
            ruleset: text(self.ruleset),
            version: self.version.value(row),
            corpus: text(self.corpus),
            segment: self.segment.value(row),
            file: self.file.value(row),
            key: self.key.value(row).to_vec(),
            path: self.path.value(row).to_vec(),
            size: self.size.value(row),
            sha256: self.sha256.value(row).parse().ok()?,
            member: match self.member.as_ref().filter(|columns| columns.has_member(row)) {
                Some(columns) => Some(columns.member(row)?),
                None => None,
            },
            namespace: text(self.namespace),
            id_namespace: self.id_namespace.filter(|namespaces| namespaces.is_valid(row)).map(text),
            rule: text(self.rule),
            tags: read_tags(&self.tags.value(row))?,
            metadata: self.metadata.map_or("[]", |column| column.value(row)).to_owned(),
            unit: self.unit.value(row).parse().ok()?,
            engine: text(self.engine),
            engine_version: text(self.engine_version),
            matches: self.matches.map_or(Some(Vec::new()), |matches| read_matches(&matches.value(row)))?,
            matches_truncated: self.matches_truncated.value(row),
            found_in: self.found_in.value(row),
            first_found: match self.first_found.filter(|times| times.is_valid(row)) {
                Some(times) => Some(Timestamp(times.value(row).try_into().ok()?)),
                None => None,
            },
            enrichment: self.enrichment.map_or(Some(Vec::new()), |entries| read_enrichment(&entries.value(row)))?,
            severity_override: None,
            host: None,
            lifecycle: None,
            gone_reason: None,
        };
        if let Some(current) = self.current_rule.filter(|rules| rules.is_valid(row)) {
            finding.id_namespace = Some(join_former_names(&finding.rule, finding.namespace_in_id()));
            finding.rule = text(current);
        }
        Some(finding)
    }
}

fn read_tags(tags: &ArrayRef) -> Option<Vec<String>> {
    let tags: &StringArray = tags.as_any().downcast_ref()?;
    tags.iter().map(|tag| tag.map(str::to_owned)).collect()
}

fn read_matches(matches: &ArrayRef) -> Option<Vec<Match>> {
    let matches: &StructArray = matches.as_any().downcast_ref()?;
    let pattern: &StringArray = matches.column_by_name("pattern")?.as_any().downcast_ref()?;
    let offset: &UInt64Array = matches.column_by_name("offset")?.as_any().downcast_ref()?;
    let length: &UInt64Array = matches.column_by_name("length")?.as_any().downcast_ref()?;
    let data: &BinaryArray = matches.column_by_name("data")?.as_any().downcast_ref()?;
    let xor_key: Option<&UInt8Array> = match matches.column_by_name("xor_key") {
        Some(keys) => Some(keys.as_any().downcast_ref()?),
        None => None,
    };
    let row = |row| Match {
        pattern: pattern.value(row).to_owned(),
        offset: offset.value(row),
        length: length.value(row),
        data: data.value(row).to_vec(),
        xor_key: xor_key.filter(|keys| keys.is_valid(row)).map(|keys| keys.value(row)),
    };
    Some((0..matches.len()).map(row).collect())
}

fn read_enrichment(entries: &ArrayRef) -> Option<Vec<Enrichment>> {
    let entries: &StructArray = entries.as_any().downcast_ref()?;
    let text = |name| -> Option<&StringArray> { entries.column_by_name(name)?.as_any().downcast_ref() };
    let (dataset, version, state, reason) = (text("dataset")?, text("version")?, text("state")?, text("reason")?);
    let value: &BinaryArray = entries.column_by_name("value")?.as_any().downcast_ref()?;
    let source = text("source");
    let read_entry = |row| {
        let result = match state.value(row) {
            "found" => LookupResult::Found(value.value(row).to_vec()),
            "missing" => LookupResult::Missing,
            "unavailable" => LookupResult::Unavailable(reason.value(row).to_owned()),
            _ => return None,
        };
        let owned = |column: &StringArray| column.value(row).to_owned();
        let source = source.filter(|sources| sources.is_valid(row)).map(owned).unwrap_or_default();
        Some(Enrichment { dataset: owned(dataset), version: owned(version), result, source })
    };
    (0..entries.len()).map(read_entry).collect()
}
