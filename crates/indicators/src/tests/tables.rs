//! Tests tables in text, and tables that are already split into cells.

use super::{SHA256, assert_finds, describe, fill, labels, reading};
use crate::{Limits, Reader, Reading};

fn from_rows(rows: &[&[&str]]) -> Reading {
    let rows: Vec<Vec<_>> = rows.iter().map(|row| row.iter().map(|cell| fill(cell)).collect()).collect();
    let mut reader = Reader::new(Limits::DEFAULT);
    reader.add_table(&rows).unwrap();
    reader.finish()
}

#[test]
fn every_column_is_read_by_value() {
    assert_finds(&[
        ("SHA1,Payload SHA256,Notes\n{sha1},{sha256},loader", "{sha1}, {sha256}"),
        ("Type,Indicator\nMalware hash,{md5}\nStage 2,a.example", "{md5}, domain a.example"),
        ("pulse_id,type,indicator\n64f0c2d19b7e3a5c8d2e4f6a,FileHash-SHA1,{sha1}", "{sha1}"),
        ("Spalte 1;Spalte 2\nx;{md5}", "{md5}"),
        ("type,value\nurl,\"http://a.example/a,b\"", "url http://a.example/a,b, domain a.example (Embedded)"),
    ]);
}

#[test]
fn names_resolve_what_values_leave_open() {
    assert_finds(&[
        ("md5,sha256,imphash\n{md5},{sha256},{other}", "{md5} (Alias), {sha256}, 1 other_digest"),
        ("Domain\tFile name\na.zip\tmy b.zip", "domain a.zip, file_name my b.zip"),
        ("Indicator,Data,Notes\nJA3,{other},\nfilename,a.com,", "file_name a.com, 1 other_digest"),
        ("type,value\nmutex,Global\\a\nfilename|md5,a b.exe|{md5}", "file_name a b.exe, {md5}, 1 unsupported"),
        ("md5,comment\n{md5},from a.example or {other}", "{md5}, {other} (Mentioned), domain a.example (Mentioned)"),
    ]);
}

#[test]
fn marked_rows_keep_their_mark_unless_another_row_lists_the_value() {
    assert_finds(&[
        (
            "IndicatorType,IndicatorValue,Action\nFileMd5,{md5},Block\nFileSha1,{sha1},Allowed",
            "{md5}, {sha1} (Allowed)",
        ),
        ("md5,verdict\n{md5},Benign\n{other},benign\n{other},malicious", "{md5} (Allowed), {other}"),
        ("type,value,to_ids\nmd5,{md5},0", "{md5} (Informational)"),
        ("{md5};allowed\n{other};not allowed", "{md5} (Allowed), {other}"),
    ]);
}

#[test]
fn vendor_export_has_labels_and_lines() {
    let text =
        "\u{feff}Indicator_type,Data,Note\r\ndomain,a[.]example,\"two\r\nlines\"\r\nsha256,{sha256},loader\r\n,,\r\n";
    let export = reading(text);
    assert_eq!((export.format.as_str(), export.records, export.indicators[1].line), ("table", 2, 4));
    assert_eq!(labels(&export), ["two lines", "loader"]);
}

#[test]
fn rule_in_a_cell_is_found() {
    let export = reading("type,value\nyara,\"rule a\n{ strings: $a = \"\"b\"\" condition: $a }\"\nmd5,{md5}");
    assert_eq!(describe(&export), "yara_rule rule a\n{ strings: $a = \"b\" condition: $a }, {md5}");
}

#[test]
fn report_may_have_several_tables() {
    let text = "| MD5 | Name |\n|---|---|\n| {md5} | loader |\n\nIt then connects.\n\n\
                | Role | Domain |\n|---|---|\n| staging | a.zip |";
    assert_eq!(describe(&reading(text)), "{md5}, domain a.zip");
    assert_eq!(labels(&reading(text)), ["loader", "staging"]);
}

#[test]
fn cells_are_read_with_or_without_a_header() {
    let wrapped = format!("{}\n{}", &SHA256[..32], &SHA256[32..]);
    let sheet = from_rows(&[&["Campaign"], &["SHA-256", "Description"], &[&wrapped, "loader"], &["", "no hash"]]);
    assert_eq!((describe(&sheet).as_str(), labels(&sheet), sheet.indicators[0].line), ("{sha256}", vec!["loader"], 3));
    assert_eq!(sheet.skipped[0].to_string(), "2 lines without an indicator (line 1: Campaign, line 4: , no hash)");
    let fields = from_rows(&[&["MD5", "{md5}"], &["Imphash", "{other}"], &["File name", "a b.exe"]]);
    assert_eq!(describe(&fields), "{md5}, file_name a b.exe, 1 other_digest");
}

#[test]
fn hashes_are_aliases_only_if_a_row_is_one_file() {
    assert_finds(&[
        ("IP;MD5;SHA256\n192.0.2.1;{md5};{sha256}", "ipv4 192.0.2.1, {md5}, {sha256}"),
        ("MD5;SHA256\n{md5};{sha256}\n{other};", "{md5}, {sha256}, {other}"),
        ("MD5;SHA256\n{other};\n{md5};{sha256}", "{other}, {md5} (Alias), {sha256}"),
        ("MD5;SHA256;Size;C2\n{md5};{sha256};1;\n{other};;2;", "{md5} (Alias), {sha256}, {other}"),
        ("MD5;SHA1;Action\n{md5};{sha1};allow\n{other};;", "{md5} (Allowed), {sha1} (Allowed), {other}"),
    ]);
    let sheet = from_rows(&[&["MD5", "SHA256"], &["{md5}", "{sha256}"], &["{other}"]]);
    assert_eq!(describe(&sheet), "{md5}, {sha256}, {other}");
}

#[test]
fn named_rows_keep_their_aliases_if_the_last_lacks_a_hash() {
    assert_finds(&[("md5,sha256,name\n{md5},{sha256},one\n{other},,two", "{md5} (Alias), {sha256}, {other}")]);
}

#[test]
fn keys_of_a_table_are_not_file_names() {
    assert_finds(&[
        ("Filename\tmothd\nMD5\t{md5}\nSize\t14 KB\nNotes\tOpens a tunnel", "{md5}"),
        ("| File name | mothd |\n|---|---|\n| Packer | none |\n| Size | 14 KB |", ""),
        ("Filename\tRole\nmothd\tbackdoor", "file_name mothd"),
    ]);
    let sheet = from_rows(&[&["Filename", "mothd"], &["Size", "14 KB"], &["MD5", "{md5}"]]);
    assert_eq!((describe(&sheet).as_str(), sheet.unread[0].line), ("{md5}", 1));
}

#[test]
fn backticks_are_not_part_of_a_file_name() {
    let table = reading("|MD5|Filename\n|`{md5}`|`Pay slip.doc`\n|`{other}`|`N/A`");
    assert_eq!(describe(&table), "{md5}, file_name Pay slip.doc, {other}");
}
