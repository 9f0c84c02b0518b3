//! Writes the bundle's ZIP archive, and its manifest of what was and was not collected.

use std::{collections::BTreeSet, fs::File, io::Write as _, os::unix::fs::OpenOptionsExt as _, path::PathBuf};

use anyhow::{Context as _, Result};
use jiff::Timestamp;
use serde::Serialize;
use serde_json::json;
use telemetry::redact;
use zip::{CompressionMethod, ZipWriter, write::SimpleFileOptions};

pub(super) struct Bundle {
    path: PathBuf,
    writer: ZipWriter<File>,
    files: BTreeSet<String>,
    missing: Vec<Missing>,
}

/// A part that was not collected.
#[derive(Serialize)]
pub(super) struct Missing {
    pub(super) what: String,
    /// The full reason, which only the user sees.
    pub(super) reason: String,
    #[serde(skip)]
    redacted_reason: String,
}

/// A finished bundle, as `--json` prints it.
#[derive(Serialize)]
pub(super) struct Summary {
    pub(super) path: String,
    pub(super) files: BTreeSet<String>,
    pub(super) missing: Vec<Missing>,
}

impl Bundle {
    /// Creates a file that only the user can read. Never replaces one.
    pub(super) fn create(path: Option<PathBuf>) -> Result<Self> {
        let default = || format!("dragnet-diagnostics-{}.zip", Timestamp::now().strftime("%Y%m%dT%H%M%SZ")).into();
        let path = path.unwrap_or_else(default);
        let file = File::options().write(true).create_new(true).mode(0o600).open(&path);
        let file =
            file.with_context(|| format!("failed to create {}; choose a new file with --out", path.display()))?;
        Ok(Self { path, writer: ZipWriter::new(file), files: BTreeSet::new(), missing: Vec::new() })
    }

    /// Adds a file whose text has been redacted. The parts of its path may be untrusted.
    pub(super) fn add(&mut self, path: &[&str], text: &str) -> Result<()> {
        let mut name = path.iter().map(|part| file_name(part)).collect::<Vec<_>>().join("/");
        while !self.files.insert(name.clone()) {
            name.push('_');
        }
        let options =
            SimpleFileOptions::default().compression_method(CompressionMethod::Stored).unix_permissions(0o600);
        let failed = || format!("failed to write {}", self.path.display());
        self.writer.start_file(name, options).with_context(failed)?;
        self.writer.write_all(text.as_bytes()).with_context(failed)
    }

    pub(super) fn add_lines(&mut self, path: &[&str], lines: &[String]) -> Result<()> {
        let text: String = lines.iter().flat_map(|line| [line.as_str(), "\n"]).collect();
        self.add(path, &text)
    }

    /// Records that collecting a part failed.
    pub(super) fn fail(&mut self, what: String, error: &anyhow::Error) {
        let reason = client::text::error_chain(error.as_ref());
        self.missing.push(Missing { what, redacted_reason: redact::text(&reason), reason });
    }

    /// Records that a part was left out.
    pub(super) fn skip(&mut self, what: String, reason: &'static str) {
        self.missing.push(Missing { what, reason: reason.to_owned(), redacted_reason: reason.to_owned() });
    }

    pub(super) fn finish(mut self) -> Result<Summary> {
        let missing = self.missing.iter().map(|part| json!({ "what": part.what, "reason": part.redacted_reason }));
        let manifest = json!({
            "created_at": Timestamp::now().to_string(),
            "client_version": telemetry::build_info(),
            "kernel": std::fs::read_to_string("/proc/sys/kernel/osrelease").ok().as_deref().map(str::trim),
            "architecture": std::env::consts::ARCH,
            "cores": std::thread::available_parallelism().ok(),
            "files": self.files,
            "missing": missing.collect::<Vec<_>>(),
        });
        self.add(&["manifest.json"], &format!("{manifest:#}\n"))?;
        let Self { path, writer, files, missing } = self;
        writer.finish().with_context(|| format!("failed to write {}", path.display()))?;
        Ok(Summary { path: path.to_string_lossy().into_owned(), files, missing })
    }
}

/// Returns a name that cannot leave its directory.
fn file_name(name: &str) -> String {
    let is_safe = |character: char| character.is_ascii_alphanumeric() || "-.".contains(character);
    name.replace(|character| !is_safe(character), "_").replace("..", "__")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_stay_inside_the_bundle_and_are_unique() {
        let dir = tempfile::tempdir().unwrap();
        let mut bundle = Bundle::create(Some(dir.path().join("a.zip"))).unwrap();
        for name in ["../a", ".._a"] {
            bundle.add(&["logs", name], "").unwrap();
        }
        assert_eq!(Vec::from_iter(bundle.finish().unwrap().files), ["logs/___a", "logs/___a_", "manifest.json"]);
        assert!(Bundle::create(Some(dir.path().join("a.zip"))).is_err());
    }
}
