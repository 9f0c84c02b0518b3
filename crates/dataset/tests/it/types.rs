//! Checks the conversion of each Parquet type against the table in docs/key-value/dataset-sources.md.

use std::{
    fs::File,
    path::{Path, PathBuf},
    sync::Arc,
};

use dataset::build::{Build, Value};
use parquet::{
    data_type::{
        BoolType, ByteArray, ByteArrayType, DataType, DoubleType, FixedLenByteArray, FixedLenByteArrayType, FloatType,
        Int32Type, Int64Type, Int96, Int96Type,
    },
    file::writer::{SerializedFileWriter, SerializedRowGroupWriter},
    schema::parser::parse_message_type,
};

use crate::fixture::{Fixture, build_config, records, run};

const DOCS: &str = "../../docs/key-value/dataset-sources.md";

/// One leaf of the column `column`: its values in the only row, with any definition and repetition levels.
enum Leaf {
    Bool(bool),
    Int(i32),
    Long(i64),
    Wide(Int96),
    Float(f32),
    Double(f64),
    Bytes(&'static [u8]),
    Fixed(Vec<u8>),
    Longs(&'static [i64], &'static [i16], &'static [i16]),
    Texts(&'static [&'static str], &'static [i16], &'static [i16]),
    Nothing,
}

/// Returns the schema declaration and a sample value for a type named in the table.
fn stored(kind: &str) -> (&'static str, Vec<Leaf>) {
    const UUID: [u8; 16] =
        [0x7e, 0xd4, 0xbf, 0xfc, 0xf1, 0x89, 0x40, 0xb0, 0x90, 0x90, 0xc5, 0x8e, 0x1c, 0xba, 0x14, 0xb8];
    // Nanoseconds of the day, and the Julian day of 2026-11-22.
    let mut wide = Int96::new();
    wide.set_data(1_000, 0, 2_461_367);
    let interval = [1_u32, 2, 3_500].into_iter().flat_map(u32::to_le_bytes).collect();
    let wide_decimal = [vec![0; 30], vec![0x04, 0xd2]].concat();
    match kind {
        "BOOLEAN" => ("required boolean column", vec![Leaf::Bool(true)]),
        "INT, signed" => ("required int32 column (INTEGER(8,true))", vec![Leaf::Int(-7)]),
        "INT, unsigned" => ("required int64 column (INTEGER(64,false))", vec![Leaf::Long(-1)]),
        "FLOAT" => ("required float column", vec![Leaf::Float(1.5)]),
        "DOUBLE" => ("required double column", vec![Leaf::Double(0.1)]),
        "FLOAT16" => ("required fixed_len_byte_array(2) column (FLOAT16)", vec![Leaf::Fixed(vec![0x00, 0x3e])]),
        "DECIMAL" => ("required int64 column (DECIMAL(18,2))", vec![Leaf::Long(1250)]),
        "DECIMAL, scale 0" => {
            ("required fixed_len_byte_array(32) column (DECIMAL(45,0))", vec![Leaf::Fixed(wide_decimal)])
        }
        "DATE" => ("required int32 column (DATE)", vec![Leaf::Int(20_779)]),
        "TIME" => ("required int64 column (TIME(MICROS,true))", vec![Leaf::Long(30_600_000_000)]),
        "TIMESTAMP" => ("required int64 column (TIMESTAMP(MILLIS,true))", vec![Leaf::Long(1_700_000_000_001)]),
        "TIMESTAMP, local" => ("required int64 column (TIMESTAMP(MILLIS,false))", vec![Leaf::Long(1_700_000_000_001)]),
        "TIMESTAMP_MILLIS" => ("required int64 column (TIMESTAMP_MILLIS)", vec![Leaf::Long(1_700_000_000_001)]),
        "INT96" => ("required int96 column", vec![Leaf::Wide(wide)]),
        "INTERVAL" => ("required fixed_len_byte_array(12) column (INTERVAL)", vec![Leaf::Fixed(interval)]),
        "STRING" => ("required binary column (STRING)", vec![Leaf::Bytes("Zoë".as_bytes())]),
        "ENUM" => ("required binary column (ENUM)", vec![Leaf::Bytes(b"RED")]),
        "JSON" => ("required binary column (JSON)", vec![Leaf::Bytes(b"[1]")]),
        "UUID" => ("required fixed_len_byte_array(16) column (UUID)", vec![Leaf::Fixed(UUID.to_vec())]),
        "BYTE_ARRAY" => ("required binary column", vec![Leaf::Bytes(b"ab")]),
        "FIXED_LEN_BYTE_ARRAY" => ("required fixed_len_byte_array(2) column", vec![Leaf::Fixed(b"ab".to_vec())]),
        "BSON" => ("required binary column (BSON)", vec![Leaf::Bytes(b"ab")]),
        "GEOMETRY" => ("required binary column (GEOMETRY)", vec![Leaf::Bytes(b"ab")]),
        "GEOGRAPHY" => ("required binary column (GEOGRAPHY)", vec![Leaf::Bytes(b"ab")]),
        "LIST" => (
            "required group column (LIST) { repeated group list { required int64 element; } }",
            vec![Leaf::Longs(&[1, 2], &[1, 1], &[0, 1])],
        ),
        "MAP" => (
            "required group column (MAP) { repeated group key_value { required binary key (STRING); required int64 value; } }",
            vec![
                Leaf::Texts(&["b", "a", "b"], &[1, 1, 1], &[0, 1, 1]),
                Leaf::Longs(&[1, 2, 3], &[1, 1, 1], &[0, 1, 1]),
            ],
        ),
        "group" => (
            "required group column { required boolean b; required fixed_len_byte_array(16) a (UUID); }",
            vec![Leaf::Bool(true), Leaf::Fixed(UUID.to_vec())],
        ),
        "VARIANT" => (
            "required group column (VARIANT) { required binary metadata; required binary value; }",
            vec![Leaf::Bytes(b"\x01\x01\x00\x01a"), Leaf::Bytes(b"\x02\x01\x00\x00\x02\x0c\x07")],
        ),
        "UNKNOWN" => ("optional int32 column (UNKNOWN)", vec![Leaf::Nothing]),
        other => panic!("no sample value for type {other}"),
    }
}

fn write<T: DataType>(
    group: &mut SerializedRowGroupWriter<'_, File>,
    values: &[T::T],
    levels: Option<(&[i16], &[i16])>,
) {
    let mut column = group.next_column().unwrap().unwrap();
    let (definition, repetition) = levels.unzip();
    column.typed::<T>().write_batch(values, definition, repetition).unwrap();
    column.close().unwrap();
}

impl Leaf {
    fn write(self, group: &mut SerializedRowGroupWriter<'_, File>) {
        match self {
            Self::Bool(value) => write::<BoolType>(group, &[value], None),
            Self::Int(value) => write::<Int32Type>(group, &[value], None),
            Self::Long(value) => write::<Int64Type>(group, &[value], None),
            Self::Wide(value) => write::<Int96Type>(group, &[value], None),
            Self::Float(value) => write::<FloatType>(group, &[value], None),
            Self::Double(value) => write::<DoubleType>(group, &[value], None),
            Self::Bytes(value) => write::<ByteArrayType>(group, &[value.into()], None),
            Self::Fixed(value) => {
                write::<FixedLenByteArrayType>(group, &[FixedLenByteArray::from(value)], None);
            }
            Self::Longs(values, definition, repetition) => {
                write::<Int64Type>(group, values, Some((definition, repetition)));
            }
            Self::Texts(values, definition, repetition) => {
                let values: Vec<ByteArray> = values.iter().map(|value| (*value).into()).collect();
                write::<ByteArrayType>(group, &values, Some((definition, repetition)));
            }
            Self::Nothing => write::<Int32Type>(group, &[], Some((&[0], &[0]))),
        }
    }
}

/// Writes a file with one row, in which `id` is `x` and `column` holds `leaves`.
fn file(fixture: &Fixture, columns: &str, leaves: Vec<Leaf>) -> PathBuf {
    let path = fixture.dir.path().join("rows.parquet");
    let schema = format!("message rows {{ required binary id (STRING); {columns} }}");
    let schema = Arc::new(parse_message_type(&schema).unwrap());
    let mut writer = SerializedFileWriter::new(File::create(&path).unwrap(), schema, Arc::default()).unwrap();
    let mut group = writer.next_row_group().unwrap();
    Leaf::Bytes(b"x").write(&mut group);
    leaves.into_iter().for_each(|leaf| leaf.write(&mut group));
    group.close().unwrap();
    writer.close().unwrap();
    path
}

/// Returns the only record, or the build error.
async fn built(path: &Path, key: &str, value: Value) -> Result<(String, String), String> {
    let fixture = Fixture::new();
    let build = Build { key: key.to_owned(), value, ..build_config(path) };
    let built = run(build, &fixture.repository).await.map_err(|error| error.to_string())?;
    Ok(records(&fixture.repository, &built.manifest).pop_first().unwrap())
}

/// Returns the cells of each table row, without backticks.
fn table() -> Vec<[String; 4]> {
    let docs = std::fs::read_to_string(testkit::package_path(DOCS)).unwrap();
    let rows = docs.lines().skip_while(|line| !line.starts_with("| type in Parquet")).skip(2);
    let cells = rows.take_while(|line| line.starts_with('|')).map(|line| {
        let cells: Vec<String> =
            line.trim_matches('|').split('|').map(|cell| cell.trim().trim_matches('`').to_owned()).collect();
        cells.try_into().unwrap()
    });
    cells.collect()
}

#[tokio::test]
async fn conversions_match_the_documented_table() {
    let table = table();
    assert_eq!(table.len(), 29, "{table:?}");
    for [kind, json, value, key] in &table {
        let fixture = Fixture::new();
        let (columns, leaves) = stored(kind);
        let path = file(&fixture, &format!("{columns}{}", if columns.ends_with('}') { "" } else { ";" }), leaves);
        let record = |key: &str, value: &str| Ok((key.to_owned(), value.to_owned()));
        assert_eq!(built(&path, "id", Value::Json).await, record("x", &format!("{{\"column\":{json}}}")), "{kind}");

        let plain = built(&path, "id", Value::Column("column".to_owned())).await;
        match value.as_str() {
            "no" => assert!(plain.unwrap_err().contains("cannot be used as a value"), "{kind}"),
            value => assert_eq!(plain, record("x", value), "{kind}"),
        }
        let as_key = built(&path, "column", Value::Column("id".to_owned())).await;
        match key.as_str() {
            "yes" => assert_eq!(as_key, record(value, "x"), "{kind}"),
            _ => assert!(as_key.unwrap_err().contains("cannot be used as a key"), "{kind}"),
        }
    }
}

/// The value `{"a":7,"b":[1,"x"],"c":true}` is shredded into typed columns for the fields `a`, `b` and `d`.
#[tokio::test]
async fn shredding_does_not_change_a_variant() {
    const NOTHING: Leaf = Leaf::Texts(&[], &[1], &[0]);
    let object = "required group column (VARIANT) { required binary metadata; optional binary value; optional group typed_value {
        required group a { optional binary value; optional int64 typed_value; }
        required group b { optional binary value; optional group typed_value (LIST) { repeated group list {
            required group element { optional binary value; optional int64 typed_value; } } } }
        required group d { optional binary value; optional int64 typed_value; } } }";
    let leaves = vec![
        Leaf::Bytes(b"\x01\x03\x00\x01\x02\x03abc"),
        Leaf::Texts(&["\x02\x01\x02\x00\x01\x04"], &[1], &[0]),
        NOTHING,
        Leaf::Longs(&[7], &[2], &[0]),
        NOTHING,
        Leaf::Texts(&["\x05x"], &[3, 4], &[0, 1]),
        Leaf::Longs(&[1], &[4, 3], &[0, 1]),
        NOTHING,
        Leaf::Longs(&[], &[1], &[0]),
    ];
    let decimal = "required group column (VARIANT) {
        required binary metadata; optional binary value; optional int64 typed_value (DECIMAL(18,2)); }";
    let decimal_leaves = |text: &'static [&'static str], long: &'static [i64]| {
        let (text_levels, long_levels): (&[i16], &[i16]) =
            (if text.is_empty() { &[0] } else { &[1] }, if long.is_empty() { &[0] } else { &[1] });
        vec![Leaf::Bytes(b"\x01\x00\x00"), Leaf::Texts(text, text_levels, &[0]), Leaf::Longs(long, long_levels, &[0])]
    };
    let cases = [
        (object, leaves, r#"{"a":7,"b":[1,"x"],"c":true}"#),
        (decimal, decimal_leaves(&[], &[150]), "1.50"),
        (decimal, decimal_leaves(&["\x05x"], &[]), r#""x""#),
        (decimal, decimal_leaves(&[], &[]), "null"),
    ];
    for (columns, leaves, expected) in cases {
        let fixture = Fixture::new();
        let path = file(&fixture, columns, leaves);
        let json = format!("{{\"column\":{expected}}}");
        assert_eq!(built(&path, "id", Value::Json).await, Ok(("x".to_owned(), json)));
    }
}

#[tokio::test]
async fn unsupported_column_does_not_affect_others() {
    let fixture = Fixture::new();
    let leaves = vec![Leaf::Fixed(vec![0; 40]), Leaf::Long(7)];
    let path = file(&fixture, "required fixed_len_byte_array(40) wide (DECIMAL(90,0)); required int64 n;", leaves);
    assert_eq!(built(&path, "id", Value::Json).await, Ok(("x".to_owned(), r#"{"n":7}"#.to_owned())));
    let error_text = built(&path, "id", Value::Column("wide".to_owned())).await.unwrap_err();
    assert!(error_text.contains(r#"column "wide": values of type REQUIRED FIXED_LEN_BYTE_ARRAY"#), "{error_text}");
}
