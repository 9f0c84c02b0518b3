//! Tests encodings, limits, merging, and the account of what is left out.

use super::{MD5, describe, fill, labels, reading};
use crate::{Limits, ReadError, Reader, hashes, read};

#[test]
fn encoding_and_line_endings_do_not_matter() {
    for ending in ["\n", "\r\n", "\r"] {
        let text = fill("\u{feff}md5;name\n{md5};café\n").replace('\n', ending);
        let utf16 = |order: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(order).collect::<Vec<u8>>();
        let legacy = text.chars().filter_map(|character| u8::try_from(character).ok()).collect();
        for bytes in [text.clone().into_bytes(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes), legacy] {
            assert_eq!(labels(&read(&bytes, Limits::DEFAULT).unwrap()), ["café"], "{}", bytes.escape_ascii());
        }
    }
}

#[test]
fn binary_input_is_refused() {
    let noise: Vec<u8> = (1..=255).rev().cycle().take(1000).collect();
    for (start, format) in [
        (b"%PDF-1.4\n".as_slice(), "a PDF document"),
        (b"HTTP/1.1 200 OK\r\n\r\n%PDF-1.7\n".as_slice(), "a PDF document"),
        (b"\x1f\x8b".as_slice(), "compressed with gzip"),
        (b"MZ\x90\0".as_slice(), "binary data"),
        (noise.as_slice(), "binary data"),
    ] {
        assert_eq!(read(&[start, MD5.as_bytes()].concat(), Limits::DEFAULT), Err(ReadError::NotText { format }));
    }
    assert_eq!(describe(&reading("{md5},a\0b")), "{md5}");
}

#[test]
fn passage_of_utf16_inside_other_text_is_read() {
    let wide: String = fill("{sha1}\r\n").chars().flat_map(|character| [character, '\0']).collect();
    let before = "{md5}\n".repeat(10);
    assert_eq!(describe(&reading(&[before.as_str(), &wide].concat())), describe(&reading("{md5}\n{sha1}\n")));
}

#[test]
fn limits_count_distinct_values() {
    let text = fill("{md5}\n{md5}\n# {sha1}\n{other}\na.example");
    let limits = Limits { bytes: text.len(), indicators: 4, hashes: 2 };
    assert_eq!(read(text.as_bytes(), limits).unwrap().indicators.len(), 4);
    for (limits, error) in [
        (Limits { bytes: 100, ..limits }, ReadError::TooLarge { limit: 100 }),
        (Limits { indicators: 3, ..limits }, ReadError::TooManyIndicators { limit: 3 }),
        (Limits { hashes: 1, ..limits }, ReadError::TooManyHashes { limit: 1 }),
    ] {
        assert_eq!(read(text.as_bytes(), limits), Err(error));
    }
    assert_eq!(
        ReadError::TooManyHashes { limit: 1_500_000 }.to_string(),
        "it has more than 1,500,000 hashes; split it"
    );
}

#[test]
fn quick_count_takes_one_distinct_hash_per_line() {
    let text = fill("md5,sha1\r\n{md5},{sha1}\r\n{md5},copy\r\n{other}0,cut\r\n2024-01-02,\"{sha256}\",loader");
    assert_eq!([1, 2].map(|limit| hashes::exceed_lines(&text, limit)), [true, false]);
}

/// Quadratic time would take hours.
#[test]
fn repeated_openings_are_read_in_linear_time() {
    for unit in ["rule a { /*\n", "import \"pe\" rule a {\n", "x\",\"y\n", "a://", "[", "# md5,sha1,name\n", "ip,x\n\n"]
    {
        let text = format!("ip,x\na,b\n{}\n\n{MD5}", unit.repeat(50_000));
        assert_eq!(reading(&text).hashes(), [MD5.parse().unwrap()], "{unit}");
    }
}

#[test]
fn parts_are_merged_without_duplicates() {
    let mut reader = Reader::new(Limits::DEFAULT);
    reader.add_text(&fill("{md5}\n{md5}0")).unwrap();
    reader.add_reading(reading("md5,name\n{md5},loader\n{other}0,cut")).unwrap();
    let merged = reader.finish();
    assert_eq!((describe(&merged).as_str(), labels(&merged)), ("{md5}, 2 wrong_length", vec!["loader"]));
    assert_eq!((merged.format.as_str(), merged.records), ("text", 4));
}

#[test]
fn look_up_accounts_for_everything_that_it_leaves_out() {
    let report = reading("Summary\n{md5}\n{sha1},allowed\nhttp://a.example/x\n192.0.2.1 192.0.2.2\nJA3 {other}");
    assert_eq!(report.hashes(), [MD5.parse().unwrap()]);
    let left_out: Vec<_> = report.left_out().iter().map(|it| (it.is_searchable(), it.to_string())).collect();
    let expected = [
        (false, fill("1 allowed indicator ({sha1})")),
        (true, fill("2 IPv4 addresses (192.0.2.1, 192.0.2.2)")),
        (true, fill("1 URL (http://a.example/x)")),
        (false, fill("1 digest of something other than a whole file ({other})")),
    ];
    assert_eq!(left_out, expected);
}
