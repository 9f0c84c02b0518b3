//! Reads the dark-reads file, which sets the `compare` and `live` percentages for each dataset in YAML or JSON.
//!
//! ```yaml
//! packages: {compare: 10, live: 0.5}
//! ```

use std::{
    collections::BTreeMap,
    fs::File,
    io::Read as _,
    path::{Path, PathBuf},
};

use types::Name;
use yaml_serde::Value;

use super::Percentages;

/// Maximum size of the file, which is enough for thousands of datasets.
const MAX_BYTES: u64 = 256 << 10;
const EXAMPLE: &str = "`NAME: {compare: 10, live: 0}`";

/// An unreadable or invalid dark-reads file.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("cannot use the dark-reads file {path:?}: {reason}")]
pub struct FileError {
    path: PathBuf,
    reason: String,
}

/// Reads the dark-reads file and returns each dataset's `compare` and `live` percentages. Fails if the file names a
/// dataset that is not in `candidates`.
pub(super) fn read_file(path: &Path, candidates: &[Name]) -> Result<BTreeMap<Name, Percentages>, FileError> {
    let percentages = read_text(path).and_then(|text| parse(&text, candidates));
    percentages.map_err(|reason| FileError { path: path.to_owned(), reason })
}

fn read_text(path: &Path) -> Result<String, String> {
    // Opening a pipe could block forever, and a pipe cannot be read again.
    if path.metadata().is_ok_and(|metadata| !metadata.is_file()) {
        return Err("it is not a regular file".to_owned());
    }
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(MAX_BYTES + 1).read_to_end(&mut bytes));
    if read.map_err(|error| error.to_string())? as u64 > MAX_BYTES {
        return Err(format!("it is larger than {} KiB", MAX_BYTES >> 10));
    }
    let bytes = types::text::to_utf8(&bytes);
    if bytes.contains(&0) {
        return Err("it is not text; save it as UTF-8".to_owned());
    }
    // Lossy decoding is safe. Names and numbers are ASCII, so valid settings can have non-UTF-8 bytes only in comments.
    let text = String::from_utf8_lossy(&bytes);
    // Replace tabs and no-break spaces with plain spaces. YAML rejects tabs in indentation, and text copied from web
    // pages often contains no-break spaces.
    Ok(text.replace(['\t', '\u{a0}'], " "))
}

fn parse(text: &str, candidates: &[Name]) -> Result<BTreeMap<Name, Percentages>, String> {
    // Reject an empty file. An editor may truncate the file before writing it, and a reload at that moment must not
    // reset the percentages.
    if text.trim().is_empty() {
        return Err(format!("it is empty; write a line such as {EXAMPLE}, or `{{}}` to set everything to 0"));
    }
    let invalid = |error| format!("invalid YAML or JSON: {error}; expected lines such as {EXAMPLE}");
    let datasets = match yaml_serde::from_str(text).map_err(invalid)? {
        Value::Mapping(datasets) => datasets,
        Value::Null => return Ok(BTreeMap::new()),
        _ => return Err(format!("expected one line for each dataset, such as {EXAMPLE}")),
    };
    let entry = |(name, settings): (&Value, &Value)| {
        let name = find_candidate(&scalar(name), candidates)?;
        let percentages = parse_settings(settings).map_err(|reason| format!("dataset {name}: {reason}"))?;
        Ok((name, percentages))
    };
    datasets.iter().map(entry).collect()
}

fn find_candidate(name: &str, candidates: &[Name]) -> Result<Name, String> {
    candidates.iter().find(|candidate| candidate.as_str() == name).cloned().ok_or_else(|| {
        let names: Vec<_> = candidates.iter().map(Name::as_str).collect();
        format!("dataset {name:?} has no candidate source; datasets with a candidate: [{}]", names.join(", "))
    })
}

fn parse_settings(settings: &Value) -> Result<Percentages, String> {
    let mut percentages = Percentages::default();
    let settings = match settings {
        Value::Mapping(settings) => settings,
        Value::Null => return Ok(percentages),
        _ => return Err("expected settings such as `{compare: 10, live: 0}`".to_owned()),
    };
    for (setting, value) in settings {
        let (setting, value) = (scalar(setting), scalar(value));
        let field = match setting.as_str() {
            "compare" => &mut percentages.compare,
            "live" => &mut percentages.live,
            _ => return Err(format!("unknown setting {setting:?}; expected `compare: NUMBER` or `live: NUMBER`")),
        };
        let number = value.trim().trim_end_matches('%').trim_end().parse().ok();
        *field = number
            .filter(|number| (0.0..=100.0).contains(number))
            .ok_or_else(|| format!("{setting} must be a number from 0 to 100, such as 10 or 0.5, but is {value:?}"))?;
    }
    Ok(percentages)
}

/// Formats a YAML value as text, truncated to 300 characters.
fn scalar(value: &Value) -> String {
    let text = match value {
        Value::String(text) => text.clone(),
        other => yaml_serde::to_string(other).unwrap_or_default().trim_end().to_owned(),
    };
    text.chars().take(300).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(content: impl AsRef<[u8]>) -> Result<Vec<(String, f64, f64)>, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, content).unwrap();
        let candidates = ["packages", "2024"].map(|name| name.parse().unwrap());
        let datasets = read_file(file.path(), &candidates).map_err(|error| error.reason)?;
        Ok(datasets.into_iter().map(|(name, set)| (name.to_string(), set.compare, set.live)).collect())
    }

    #[test]
    fn accepts_yaml_and_json_as_editors_save_them() {
        for content in [
            &b"packages: {compare: 10, live: 0.5}"[..],
            b"\xef\xbb\xbf# migration\r\npackages:\r\n  compare: 10 # caf\xe9\r\n  live: .5\r\n",
            b"---\npackages:\n  compare: 10%\n  live: \"0.5 %\"\n",
            &"\u{feff}packages: {compare: 10, live: 0.5}".encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>()
                [..],
            b"packages:\n\tcompare:\xc2\xa010\n\tlive: 0.5",
            b"{\n\t\"packages\": {\n\t\t\"compare\": 1e1,\n\t\t\"live\": 0.5\n\t}\n}",
        ] {
            assert_eq!(read(content), Ok(vec![("packages".to_owned(), 10.0, 0.5)]), "{}", content.escape_ascii());
        }
    }

    #[test]
    fn omitted_settings_are_zero() {
        assert_eq!(read("2024: {live: 100}"), Ok(vec![("2024".to_owned(), 0.0, 100.0)]));
        assert_eq!(read("packages:\n#  live: 5\n"), Ok(vec![("packages".to_owned(), 0.0, 0.0)]));
        assert_eq!(read("# packages: {live: 5}\n"), Ok(Vec::new()));
        assert_eq!(read("{}"), Ok(Vec::new()));
    }

    #[test]
    fn errors_name_the_cause() {
        for (content, expected) in [
            (" \n", "it is empty"),
            ("packages: {compare: 10", "invalid YAML or JSON"),
            ("packages: {live: 1}\npackages: {live: 2}", "duplicate entry"),
            ("packages: {live: 1, live: 2}", "duplicate entry"),
            ("- packages", "one line for each dataset"),
            ("pakages: {live: 1}", "\"pakages\" has no candidate source; datasets with a candidate: [packages, 2024]"),
            ("packages: 10", "dataset packages: expected settings"),
            ("packages: {life: 1}", "unknown setting \"life\""),
            ("packages: {live: 0,5}", "unknown setting \"5\""),
            ("packages: {live: 101}", "live must be a number from 0 to 100"),
            ("packages: {live: -1}", "live must be a number from 0 to 100"),
            ("packages: {compare: NaN}", "compare must be a number from 0 to 100"),
            ("packages: {compare: }", "compare must be a number from 0 to 100"),
            ("p\0a", "save it as UTF-8"),
            (&"#".repeat(300_000), "larger than 256 KiB"),
        ] {
            let error = read(content).unwrap_err();
            assert!(error.contains(expected), "{content:.40}: {error}");
        }
        assert_eq!(read_file(Path::new("/"), &[]).unwrap_err().reason, "it is not a regular file");
    }
}
