//! Reads the hashes to look up from the arguments, a file and standard input.

use std::{fs::File, io, path::Path};

use anyhow::{Context as _, Result};
use client::look_up::{hashes_in_text, hashes_of};
use indicators::{LeftOut, Limits, Reader, Reading};
use scanner::document;
use types::FileHash;

use crate::report::{UsageError, notify};

/// The distinct hashes of all sources, and what else they contain.
#[derive(Debug)]
pub(super) struct Input {
    pub(super) hashes: Vec<FileHash>,
    pub(super) left_out: Vec<LeftOut>,
    pub(super) warnings: Vec<String>,
}

impl Input {
    /// Reads all sources. Fails if one of them has no hash.
    pub(super) fn read(arguments: &[String], file: Option<&Path>) -> Result<Self> {
        let from_argument = |text: &String| if text == "-" { read_file(Path::new("-")) } else { read_argument(text) };
        let mut readings: Vec<_> =
            arguments.iter().map(from_argument).chain(file.map(read_file)).collect::<Result<_>>()?;
        // Merging would copy a long list.
        let reading = if readings.len() == 1 { readings.remove(0) } else { merge(readings)? };
        Ok(Self { hashes: reading.hashes(), left_out: reading.left_out(), warnings: reading.warnings })
    }

    /// Prints what was not looked up.
    pub(super) fn warn(&self) {
        self.warnings.iter().for_each(|warning| notify(format!("warning: {warning}")));
        self.left_out.iter().for_each(|values| notify(format!("warning: not looked up: {values}")));
        if self.left_out.iter().any(LeftOut::is_searchable) {
            notify("   help: a look-up uses only hashes; `dragnet report add FILE` also searches for other indicators");
        }
    }
}

fn read_argument(text: &str) -> Result<Reading> {
    let read = || -> Result<Reading> {
        let reading = indicators::read(text.as_bytes(), Limits::DEFAULT)?;
        hashes_in_text(text, &reading)?;
        Ok(reading)
    };
    read().map_err(|error| {
        let start: String = text.chars().take(70).collect();
        let advice = "to read a file, use --file; to search for a name, use --path";
        UsageError(format!("{start:?}: {error}\n{advice}")).into()
    })
}

fn read_file(path: &Path) -> Result<Reading> {
    let is_stdin = path == Path::new("-");
    let name = if is_stdin { "standard input".to_owned() } else { path.display().to_string() };
    let failed = || format!("failed to read hashes from {name}");
    let document = if is_stdin {
        document::read_from(&name, io::stdin(), Limits::DEFAULT)?
    } else {
        document::read_from(&name, File::open(path).with_context(failed)?, Limits::DEFAULT)?
    };
    hashes_of(&document.reading).with_context(failed)?;
    Ok(document.reading)
}

fn merge(readings: Vec<Reading>) -> Result<Reading> {
    let mut reader = Reader::new(Limits::DEFAULT);
    readings.into_iter().try_for_each(|reading| reader.add_reading(reading)).context("failed to read the input")?;
    Ok(reader.finish())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_argument_must_have_a_hash() {
        let (md5, sha1) = ("AB".repeat(16), "cd".repeat(20));
        let input = Input::read(&[format!("md5:{md5},{sha1}"), md5.to_lowercase()], None).unwrap();
        assert_eq!(input.hashes, [FileHash::Md5([0xab; 16]), FileHash::Sha1([0xcd; 20])]);
        let error = Input::read(&[md5, "iocs.txt".to_owned()], None).unwrap_err();
        assert!(error.is::<UsageError>() && error.to_string().contains("use --file"), "{error}");
    }
}
