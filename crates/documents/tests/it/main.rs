//! Tests of reading documents, outside the sandbox.

#![expect(clippy::unwrap_used, reason = "a panic in a test helper fails the test")]

mod archives;
mod html;
mod mail;
mod office;
mod pdf;

use std::{fs, process::Command};

use documents::Document;
use indicators::{IndicatorRole, Limits};
use types::Digest;

fn sha256(text: &str) -> String {
    Digest::of(text.as_bytes()).to_string()
}

/// Returns a value with the length of an MD5.
fn md5(text: &str) -> String {
    sha256(text)[..32].to_owned()
}

fn fixture(name: &str) -> Vec<u8> {
    fs::read(testkit::package_path(format!("testdata/{name}"))).unwrap()
}

#[track_caller]
fn read(name: &str, bytes: impl AsRef<[u8]>) -> Document {
    documents::read(name, bytes.as_ref(), Limits::DEFAULT).unwrap()
}

#[track_caller]
fn refusal(name: &str, bytes: impl AsRef<[u8]>) -> String {
    documents::read(name, bytes.as_ref(), Limits::DEFAULT).unwrap_err().to_string()
}

/// Returns the hashes that a look-up would use.
fn hashes(document: &Document) -> Vec<String> {
    document.reading.hashes().iter().map(ToString::to_string).collect()
}

/// Returns all indicators that are not a part of another.
fn values(document: &Document) -> Vec<&str> {
    let indicators = document.reading.indicators.iter().filter(|it| it.role != IndicatorRole::Embedded);
    indicators.map(|it| it.value.as_str()).collect()
}

fn label<'a>(document: &'a Document, value: &str) -> &'a str {
    &document.reading.indicators.iter().find(|it| it.value == value).unwrap().label
}

/// Runs a shell command in a directory that holds `files`, and returns its output.
fn pack(command: &str, files: &[(&str, &[u8])]) -> Vec<u8> {
    let dir = tempfile::tempdir().unwrap();
    for (name, bytes) in files {
        let path = dir.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, bytes).unwrap();
    }
    let output = Command::new("sh").args(["-c", command]).current_dir(&dir).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    output.stdout
}

fn zip(files: &[(&str, &[u8])]) -> Vec<u8> {
    pack("find * -type f | LC_ALL=C sort | zip -q -nw -@ .out.zip && cat .out.zip", files)
}
