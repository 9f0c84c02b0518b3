//! Tests for each source format, including the file and row reported in errors.

use std::{
    fs::File,
    io::Write as _,
    path::{Path, PathBuf},
    sync::Arc,
};

use arrow_array::{
    ArrayRef, BinaryArray, BooleanArray, Date32Array, Float64Array, Int64Array, LargeStringArray, RecordBatch,
    StringArray, TimestampMicrosecondArray,
};
use dataset::build::{Build, PartitionColumn, SourceFile, Value};
use parquet::{
    arrow::ArrowWriter,
    basic::{BrotliLevel, Compression, GzipLevel, ZstdLevel},
    data_type::{ByteArrayType, Int96, Int96Type},
    file::{properties::WriterProperties, writer::SerializedFileWriter},
    schema::parser::parse_message_type,
};

use crate::fixture::{Fixture, build_config, records, run};

fn json(path: &Path) -> Build {
    Build { value: Value::Json, ..build_config(path) }
}

async fn built(build: Build) -> String {
    let fixture = Fixture::new();
    let manifest = run(build, &fixture.repository).await.unwrap().manifest;
    let records = records(&fixture.repository, &manifest);
    records.into_iter().map(|(key, value)| format!("{key}={value}\n")).collect()
}

fn parquet(fixture: &Fixture, columns: Vec<(&str, ArrayRef)>, compression: Compression) -> PathBuf {
    let batch = RecordBatch::try_from_iter_with_nullable(columns.into_iter().map(|(name, array)| (name, array, true)));
    let batch = batch.unwrap();
    let path = fixture.dir.path().join("rows.parquet");
    let properties = WriterProperties::builder().set_compression(compression).build();
    let mut writer = ArrowWriter::try_new(File::create(&path).unwrap(), batch.schema(), Some(properties)).unwrap();
    writer.write(&batch).unwrap();
    writer.close().unwrap();
    path
}

#[tokio::test]
async fn csv_supports_quotes_any_column_order_and_a_byte_order_mark() {
    let fixture = Fixture::new();
    let path = fixture.write("a.csv", "\u{feff}value,other,key\r\n\"a \"\"b\"\",\nc\",,k1\r\n,x,k2\r\n");
    assert_eq!(built(build_config(&path)).await, "k1=a \"b\",\nc\nk2=\n");
    assert_eq!(
        built(json(&path)).await,
        "k1={\"other\":\"\",\"value\":\"a \\\"b\\\",\\nc\"}\nk2={\"other\":\"x\",\"value\":\"\"}\n"
    );
}

#[tokio::test]
async fn column_names_match_in_any_case_unless_ambiguous() {
    let fixture = Fixture::new();
    let strings = |text: &str| -> ArrayRef { Arc::new(StringArray::from(vec![text])) };
    for path in [
        fixture.write("comma.csv", "KEY,Value\na,1\n"),
        fixture.write("semicolon.csv", "\"VALUE\";\"Key\"\r\n1;a\r\n"),
        fixture.write("bar.csv", "KEY|VALUE\na|1\n"),
        fixture.write("banner.csv", "# A feed\n# \"KEY\", \"VALUE\"\n\"a\", \"1\"\n"),
        fixture.write("title.csv", "Report;\n;\nKey;Value\na;1\n"),
        fixture.write("exact.csv", "KEY,key,value,VALUE\nb,a,1,2\n"),
        fixture.write("rows.jsonl", "{\"KEY\":\"a\",\"Value\":1}\n"),
        parquet(&fixture, vec![("KEY", strings("a")), ("VALUE", strings("1"))], Compression::UNCOMPRESSED),
    ] {
        assert_eq!(built(build_config(&path)).await, "a=1\n", "{}", path.display());
    }
    let path = fixture.write("json.csv", "KEY,Family,Size\na,Moth,1\n");
    assert_eq!(built(json(&path)).await, "a={\"Family\":\"Moth\",\"Size\":\"1\"}\n");
    let selected = Build { value: Value::Columns(["family".to_owned()].into()), ..build_config(&path) };
    assert_eq!(built(selected).await, "a={\"family\":\"Moth\"}\n");

    let ambiguous = build_config(&fixture.write("two.csv", "KEY,Key,value\na,b,1\n"));
    let error = run(ambiguous, &fixture.repository).await.unwrap_err().to_string();
    assert!(error.ends_with("has no column \"key\"; it has KEY, Key, value"), "{error}");
}

#[tokio::test]
async fn csv_may_end_with_a_quote_and_with_or_without_newlines() {
    let fixture = Fixture::new();
    let cases = [
        ("key,value\na,1\nb,\"x\ny\"", "a=1\nb=x\ny\n"),
        ("key,value\na,1\nb,\"x\n\"\n", "a=1\nb=x\n\n"),
        ("key,value\na,1\nb,\"\"\"\"", "a=1\nb=\"\n"),
        ("key,value\na,1\nb,\"\"", "a=1\nb=\n"),
        ("key,value\na,1\nb,", "a=1\nb=\n"),
        ("key,value\r\na,1\r\nb,2\r", "a=1\nb=2\n"),
        ("key,value\na,1\nb,2\n\n\n", "a=1\nb=2\n"),
        ("key,value\na,1\nb,2\" wide", "a=1\nb=2\" wide\n"),
        ("\"value\";\"key\"\r\n1,5;a\r\n\"x;\"\"y\"\"\";b\r\n", "a=1,5\nb=x;\"y\"\n"),
        ("key\tvalue\na\t1,5\nb\t\"\t\"\n", "a=1,5\nb=\t\n"),
    ];
    for (content, expected) in cases {
        assert_eq!(built(build_config(&fixture.write("a.csv", content))).await, expected, "{content:?}");
    }
    // A row that ends exactly at the buffer boundary forces another read before it is known to be complete.
    for newline in ["", "\n"] {
        let value = "v".repeat((1 << 20) - "key,value\na,".len() - newline.len());
        let path = fixture.write("a.csv", format!("key,value\na,{value}{newline}"));
        assert_eq!(path.metadata().unwrap().len(), 1 << 20);
        assert_eq!(built(build_config(&path)).await, format!("a={value}\n"));
    }
}

#[tokio::test]
async fn json_lines_keep_numbers_as_written_and_names_in_order() {
    let fixture = Fixture::new();
    let line = r#"{ "z": [1, {"b": 2, "a": 1.50}], "key": "k\u00e4\n", "value": {"x": 12345678901234567890123 } }"#;
    let path = fixture.write("a.jsonl", format!("{line}\n\n{{\"value\":\"plain\",\"key\":7}}"));
    assert_eq!(built(build_config(&path)).await, "7=plain\nkä\n={\"x\":12345678901234567890123}\n");
    let expected =
        "7={\"value\":\"plain\"}\nkä\n={\"value\":{\"x\":12345678901234567890123},\"z\":[1,{\"b\":2,\"a\":1.50}]}\n";
    assert_eq!(built(json(&path)).await, expected);
}

#[tokio::test]
async fn digest_is_independent_of_json_escaping() {
    let fixture = Fixture::new();
    let lines = [
        r#"{"key":7,"name":"Zoë","url":"https://example.org/a","more":["é"]}"#,
        r#"{"key":7,"name":"Zo\u00eb","url":"https:\/\/example.org\/a","more":["\u00E9"]}"#,
        r#"{ "url": "https://example.org/a", "n\u0061me": "Zo\u00EB", "more": [ "é" ], "key": 7 }"#,
    ];
    let mut digests = Vec::new();
    for line in lines {
        let built = run(json(&fixture.write("a.jsonl", line)), &Fixture::new().repository).await.unwrap();
        digests.push(built.manifest.content_digest);
    }
    assert!(digests.iter().all(|digest| *digest == digests[0]), "{digests:?}");
}

#[tokio::test]
async fn reads_compressed_and_utf16_sources() {
    let fixture = Fixture::new();
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::default());
    gzip.write_all(b"key,value\na,1\n").unwrap();
    let utf16 = "\u{feff}{\"key\":\"d\",\"value\":\"é\"}\r\n".encode_utf16().flat_map(u16::to_le_bytes);
    let parts = [
        fixture.write("part-0.csv.gz", gzip.finish().unwrap()),
        fixture.write("part-1.csv", ""),
        fixture.write("part-2.json.zst", zstd::encode_all(&b"{\"key\":\"c\",\"value\":3}\n"[..], 1).unwrap()),
        fixture.write("part-3.json", utf16.collect::<Vec<u8>>()),
        fixture.write("part-4.ndjson", "\u{feff}{\"key\":\"e\",\"value\":5}"),
    ];
    let sources = parts.iter().flat_map(|part| build_config(part).sources).collect();
    assert_eq!(built(Build { sources, ..build_config(&parts[0]) }).await, "a=1\nc=3\nd=é\ne=5\n");
}

#[tokio::test]
async fn partition_directories_add_columns() {
    let fixture = Fixture::new();
    let keys: ArrayRef = Arc::new(StringArray::from(vec!["p"]));
    let files = [
        parquet(&fixture, vec![("key", keys)], Compression::SNAPPY),
        fixture.write("a.csv", "key\nc\n"),
        fixture.write("a.jsonl", "{\"key\":\"j\"}\n{\"key\":\"own\",\"day\":1}"),
    ];
    for (file, expected) in files.iter().zip(["p", "c", "j"]) {
        let partitions =
            ["day=2026-12-01", "hour=__HIVE_DEFAULT_PARTITION__"].map(|name| PartitionColumn::parse(name).unwrap());
        let source = SourceFile { partitions: partitions.into(), ..build_config(file).sources.remove(0) };
        let build = |value| Build { value, sources: vec![source.clone()], ..build_config(file) };
        let all = built(build(Value::Json)).await;
        assert!(all.contains(&format!("{expected}={{\"day\":\"2026-12-01\",\"hour\":null}}\n")), "{all}");
        assert!(expected != "j" || all.contains("own={\"day\":1,\"hour\":null}"), "{all}");
        let day = built(build(Value::Column("day".to_owned()))).await;
        assert!(day.contains(&format!("{expected}=2026-12-01\n")), "{day}");
        let error_text = Fixture::new().build_error(build(Value::Column("hour".to_owned()))).await;
        assert!(error_text.contains("row 1: the value is null"), "{error_text}");
    }
}

#[tokio::test]
async fn reads_spreadsheet_exports() {
    let fixture = Fixture::new();
    let expected = "k1={\"name\":\"a\"}\nk2={\"name\":\"b; c\"}\n";
    let forms = [
        "key;name\nk1;a\nk2;\"b; c\"\n",
        "sep=;\r\nkey;name\r\nk1;a\r\nk2;\"b; c\"\r\n",
        "\u{feff} key ; name ;\nk1;a;\nk2;\"b; c\";\n",
        "key;name\n;\nk1;a\n   \nk2;\"b; c\"\n;\n;\n",
        ";key;name;\n0;k1;a;\n1;k2;\"b; c\";\n",
    ];
    for form in forms {
        assert_eq!(built(json(&fixture.write("a.csv", form))).await, expected, "{form}");
    }
    let short = Fixture::new().build_error(json(&fixture.write("a.csv", "key,name\nk1,a\nk2\n"))).await;
    assert!(short.contains("a.csv, row 2: expected 2 columns as in the header, found 1"), "{short}");
}

#[tokio::test]
async fn selects_a_subset_of_columns() {
    let fixture = Fixture::new();
    let text = |value: &str| -> ArrayRef { Arc::new(StringArray::from(vec![value])) };
    let columns = vec![("b", text("2")), ("key", text("k")), ("c", text("3")), ("a", text("1"))];
    let files = [
        parquet(&fixture, columns, Compression::SNAPPY),
        fixture.write("a.csv", "b,c,key,c,a\n2,3,k,3,1\n"),
        fixture.write("a.jsonl", r#"{"a":"1","b":"2","c":"3","key":"k"}"#),
    ];
    for file in &files {
        let build = |columns: &[&str]| {
            let source = SourceFile {
                partitions: vec![PartitionColumn::parse("day=x").unwrap()],
                ..build_config(file).sources.remove(0)
            };
            let value = Value::Columns(columns.iter().map(ToString::to_string).collect());
            Build { value, sources: vec![source], ..build_config(file) }
        };
        assert_eq!(built(build(&["b", "a"])).await, "k={\"a\":\"1\",\"b\":\"2\"}\n");
        assert_eq!(built(build(&["key", "day"])).await, "k={\"day\":\"x\",\"key\":\"k\"}\n");
        if !file.ends_with("a.jsonl") {
            let error_text = Fixture::new().build_error(build(&["a", "nope"])).await;
            assert!(error_text.contains("\"nope\""), "{error_text}");
        }
    }
}

#[tokio::test]
async fn parquet_of_every_compression_is_read() {
    let fixture = Fixture::new();
    let codecs = [
        Compression::UNCOMPRESSED,
        Compression::SNAPPY,
        Compression::GZIP(GzipLevel::default()),
        Compression::BROTLI(BrotliLevel::default()),
        Compression::LZ4_RAW,
        Compression::ZSTD(ZstdLevel::default()),
    ];
    for codec in codecs {
        let keys: ArrayRef = Arc::new(LargeStringArray::from(vec!["a", "b"]));
        let values: ArrayRef = Arc::new(BinaryArray::from(vec![&b"one"[..], b"two"]));
        let path = parquet(&fixture, vec![("key", keys), ("value", values)], codec);
        assert_eq!(built(build_config(&path)).await, "a=one\nb=two\n", "{codec:?}");
    }
}

#[tokio::test]
async fn parquet_columns_become_json() {
    let fixture = Fixture::new();
    let columns: Vec<(&str, ArrayRef)> = vec![
        ("text", Arc::new(StringArray::from(vec![Some("a\"b"), None]))),
        ("key", Arc::new(Int64Array::from(vec![-5, 6]))),
        ("flag", Arc::new(BooleanArray::from(vec![true, false]))),
        ("float", Arc::new(Float64Array::from(vec![1.5, f64::NAN]))),
        ("bytes", Arc::new(BinaryArray::from(vec![&[0xde, 0xad][..], &[]]))),
        ("day", Arc::new(Date32Array::from(vec![20_779, 0]))),
        ("at", Arc::new(TimestampMicrosecondArray::from(vec![1_700_000_000_000_001, -1]))),
    ];
    let path = parquet(&fixture, columns, Compression::SNAPPY);
    let expected = concat!(
        r#"-5={"at":"2023-11-14T22:13:20.000001","bytes":"dead","day":"2026-11-22","flag":true,"float":1.5,"text":"a\"b"}"#,
        "\n",
        r#"6={"at":"1969-12-31T23:59:59.999999","bytes":"","day":"1970-01-01","flag":false,"float":null,"text":null}"#,
        "\n"
    );
    assert_eq!(built(json(&path)).await, expected);
}

/// Spark writes INT96 timestamps, but Arrow writers do not.
#[tokio::test]
async fn int96_timestamps_support_distant_years() {
    let fixture = Fixture::new();
    let path = fixture.dir.path().join("rows.parquet");
    let schema = "message rows { required binary key (UTF8); required int96 value; required group file { required int96 seen; } }";
    let schema = Arc::new(parse_message_type(schema).unwrap());
    let mut writer = SerializedFileWriter::new(File::create(&path).unwrap(), schema, Arc::default()).unwrap();
    let mut rows = writer.next_row_group().unwrap();
    let mut keys = rows.next_column().unwrap().unwrap();
    keys.typed::<ByteArrayType>().write_batch(&["always".into()], None, None).unwrap();
    keys.close().unwrap();
    let mut last = Int96::new();
    last.set_data(1_000, 0, 5_373_484); // nanoseconds of the day, and the Julian day of 9999-12-31
    while let Some(mut times) = rows.next_column().unwrap() {
        times.typed::<Int96Type>().write_batch(&[last], None, None).unwrap();
        times.close().unwrap();
    }
    rows.close().unwrap();
    writer.close().unwrap();
    let time = "9999-12-31T00:00:00.000001Z";
    assert_eq!(built(build_config(&path)).await, format!("always={time}\n"));
    assert_eq!(built(json(&path)).await, format!("always={{\"file\":{{\"seen\":\"{time}\"}},\"value\":\"{time}\"}}\n"));
}

#[tokio::test]
async fn missing_column_error_lists_available_columns() {
    let fixture = Fixture::new();
    let csv = fixture.write("a.csv", "id,name\n1,x\n");
    let message = fixture.build_error(build_config(&csv)).await;
    assert!(message.contains("a.csv has no column \"key\"; it has id, name"), "{message}");
    let jsonl = fixture.write("a.jsonl", "{\"key\":\"a\",\"value\":\"\"}\n{\"key\":\"b\",\"name\":1}\n");
    let message = fixture.build_error(build_config(&jsonl)).await;
    assert!(message.contains("a.jsonl, row 2: there is no column \"value\"; the row has key, name"), "{message}");
    let ids: ArrayRef = Arc::new(Int64Array::from(vec![1]));
    let path = parquet(&fixture, vec![("key", Arc::clone(&ids)), ("id", ids)], Compression::SNAPPY);
    let message = fixture.build_error(build_config(&path)).await;
    assert!(message.contains("rows.parquet has no column \"value\"; it has key, id"), "{message}");
    let duplicate = fixture.write("b.csv", "key,value,value\n1,x,y\n");
    assert!(fixture.build_error(build_config(&duplicate)).await.contains("more than one column named \"value\""));
}

#[tokio::test]
async fn invalid_key_error_names_the_row() {
    let fixture = Fixture::new();
    let long = "k".repeat((64 << 10) + 1);
    let cases = [
        ("a.csv", "key,value\na,1\n,2\n".to_owned(), "a.csv, row 2: the key is empty"),
        ("a.csv", format!("key,value\n{long},1\n"), "a.csv, row 1: the key has 65537 bytes, but the limit is 65536"),
        ("a.jsonl", "{\"key\":null,\"value\":1}".to_owned(), "a.jsonl, row 1: the key is null"),
        ("a.jsonl", "{\"key\":1.5,\"value\":1}".to_owned(), "a.jsonl, row 1: the key is neither text nor an integer"),
        ("a.jsonl", "\n{\"key\":\"\",\"value\":1}".to_owned(), "a.jsonl, row 2: the key is empty"),
        ("a.jsonl", "{\"key\":\"a\",\"value\":null}".to_owned(), "a.jsonl, row 1: the value is null"),
    ];
    for (name, content, expected) in cases {
        let path = fixture.write(name, content);
        let message = fixture.build_error(build_config(&path)).await;
        assert!(message.contains(expected), "{message}");
    }
    let keys: ArrayRef = Arc::new(StringArray::from(vec![Some("a"), None]));
    let values: ArrayRef = Arc::new(StringArray::from(vec!["1", "2"]));
    let path = parquet(&fixture, vec![("key", keys), ("value", values)], Compression::SNAPPY);
    let message = fixture.build_error(build_config(&path)).await;
    assert!(message.contains("rows.parquet, row 2: the key is null"), "{message}");
}

#[tokio::test]
async fn accepts_a_key_of_maximum_length() {
    let fixture = Fixture::new();
    let long = "k".repeat(64 << 10);
    let path = fixture.write("a.csv", format!("key,value\n{long},1\n"));
    assert_eq!(built(build_config(&path)).await, format!("{long}=1\n"));
}

#[tokio::test]
async fn rejects_a_value_over_512_mib() {
    let fixture = Fixture::new();
    let start = b"key,value\na,";
    let mut content = vec![b'v'; start.len() + (512 << 20) + 1];
    content[..start.len()].copy_from_slice(start);
    let path = fixture.write("a.csv", content);
    let message = fixture.build_error(build_config(&path)).await;
    assert!(message.contains("a.csv, row 1: the value has 536870913 bytes, but the limit is 536870912"), "{message}");
}

#[tokio::test]
async fn malformed_text_error_names_the_row() {
    let fixture = Fixture::new();
    let cases = [
        ("a.csv", &b"key,value\na,1\nb,\xff\n"[..], "a.csv, row 2: column \"value\" is not valid UTF-8"),
        ("a.csv", b"key,value\na,1,2\n", "a.csv, row 1: expected 2 columns as in the header, found 3"),
        ("a.csv", b"key,val\xffue\na,1\n", "the header is not valid UTF-8"),
        ("a.csv", b"key,value\na,1\nb,\"oops\nc,3\nd,4\n", "a.csv, row 2: unterminated quoted value"),
        (
            "a.csv",
            b"key,value\na,\"1\"\nb,\"oops\nc,\"3\"\nd,\"4\"\n",
            "a.csv, row 2: unexpected text after a closing quote",
        ),
        ("a.csv", b"key,value\na,1\nb,\"cut o", "a.csv, row 2: unterminated quoted value"),
        ("a.csv", b"key,value\na,1\nb,\"", "a.csv, row 2: unterminated quoted value"),
        ("a.csv", b"key,value\n\"a,1\nb,2\n", "a.csv, row 1: unterminated quoted value"),
        (
            "a.csv",
            b"key,value,\"more\na,1,x\n",
            "a.csv is not a valid CSV file: invalid header: unterminated quoted value",
        ),
        (
            "a.jsonl",
            b"{\"key\":\"a\",\"value\":\"\xff\"}\n",
            "a.jsonl, row 1: failed to read the row: invalid UTF-8 at byte 20",
        ),
        (
            "a.jsonl",
            b"{\"key\":\"a\",\"value\":1}\n{\"key\":\"b\",\"val",
            "a.jsonl, row 2: expected a JSON object: EOF",
        ),
        (
            "a.jsonl",
            b"{\"key\":\"a\",\"n\":NaN}\n",
            "row 1: expected a JSON object: expected value at byte 16; JSON does not support NaN or Infinity",
        ),
        ("a.jsonl", b"[1]\n", "a.jsonl, row 1: expected a JSON object"),
        (
            "a.jsonl",
            b"{\"key\":\"a\",\"value\":1}\n{\"key\":\"b\",\"value\":1,\"value\":2}\n",
            "a.jsonl, row 2: duplicate field \"value\"",
        ),
        ("a.csv", b"key,value\n", "the source has no rows"),
        ("a.csv", b"", "the source has no rows"),
        ("a.jsonl", b"[{\"key\":\"a\"}]\n", "found an array; convert it to JSON Lines with `jq -c '.[]'`"),
        ("a.jsonl", b"{\n  \"key\": \"a\"\n}\n", "a.jsonl, row 1: expected a JSON object: EOF"),
        ("a.csv", b"PAR1 and so on", "a.csv is not a valid CSV file: it is a Parquet file; use --format parquet"),
        ("a.parquet", b"\x1f\x8b and so on", "unsupported compression: gzip; decompress the file first: gunzip"),
    ];
    for (name, content, expected) in cases {
        let path = fixture.write(name, content);
        let message = fixture.build_error(build_config(&path)).await;
        assert!(message.contains(expected), "{message}");
    }
}

#[tokio::test]
async fn corrupt_parquet_error_names_the_file() {
    let fixture = Fixture::new();
    let keys: ArrayRef = Arc::new(StringArray::from_iter_values((0..5000).map(|number| number.to_string())));
    let path =
        parquet(&fixture, vec![("key", Arc::clone(&keys)), ("value", keys)], Compression::ZSTD(ZstdLevel::default()));
    let original = std::fs::read(&path).unwrap();
    let cut = fixture.write("cut.parquet", &original[..original.len() / 2]);
    let message = fixture.build_error(build_config(&cut)).await;
    assert!(message.contains("cut.parquet is not a valid Parquet file"), "{message}");
    // The footer is intact, but the data is corrupt.
    let mut corrupt = original;
    let end = corrupt.len() / 2;
    corrupt[4..end].fill(0);
    let corrupt = fixture.write("hollow.parquet", corrupt);
    let message = fixture.build_error(build_config(&corrupt)).await;
    assert!(message.contains("hollow.parquet, row 1: failed to read the row"), "{message}");
    let empty = fixture.write("empty.parquet", "");
    assert!(fixture.build_error(build_config(&empty)).await.contains("empty.parquet is not a valid Parquet file"));
}

#[tokio::test]
async fn missing_source_error_names_the_file() {
    let fixture = Fixture::new();
    let message = fixture.build_error(build_config(&fixture.dir.path().join("none.csv"))).await;
    assert!(message.contains("failed to read") && message.contains("none.csv"), "{message}");
}
