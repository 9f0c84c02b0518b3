//! Expands `--from` arguments into input files.
//!
//! Spark, Hive and data warehouses write a table as many files, with partition directories such as `day=2026-12-01/`
//! and with marker and metadata files next to the data.

use std::{
    ffi::OsStr,
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, bail};
use dataset::build::{Format, PartitionColumn, SourceFile};

use crate::report::{UsageError, notify};

/// Returns the input files in reading order: in the order of the arguments, and sorted by name within a directory.
pub(super) fn expand_sources(from: &[PathBuf], format: Option<Format>) -> Result<Vec<SourceFile>> {
    let source = |path: PathBuf| {
        let unknown =
            || UsageError(format!("{} does not end in .parquet, .csv or .jsonl; pass --format", path.display()));
        let format = format.or_else(|| Format::from_path(&path)).ok_or_else(unknown)?;
        Ok::<_, UsageError>(SourceFile::new(path, format))
    };
    let mut sources = Vec::new();
    for path in from {
        if !path.is_dir() {
            sources.push(source(path.clone())?);
            continue;
        }
        for file in list_files(path)? {
            if file.metadata().with_context(|| format!("failed to read the metadata of {}", file.display()))?.len() == 0
            {
                continue; // an empty partition file, in any format
            }
            let dirs = partition_columns(file.strip_prefix(path).unwrap_or(&file));
            sources.push(SourceFile { partitions: dirs, ..source(file)? });
        }
    }
    Ok(sources)
}

/// Returns whether a name is tool metadata, such as `_SUCCESS`, `_temporary/` or `.part-0.csv.crc`. Partition
/// directories such as `_day=1/` are not tool metadata.
pub(super) fn is_tool_metadata(name: &str) -> bool {
    name.starts_with('.') || (name.starts_with('_') && !name.contains('='))
}

/// Returns all files below `dir` except tool metadata, sorted by path.
pub(super) fn list_files(dir: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    collect(dir, &mut Vec::new(), &mut files)?;
    files.sort_unstable();
    Ok(files)
}

/// Collects files recursively. `ancestors` holds the canonical paths of the directories above `dir`, to detect link
/// cycles.
fn collect(dir: &Path, ancestors: &mut Vec<PathBuf>, files: &mut Vec<PathBuf>) -> Result<()> {
    let unreadable = || format!("failed to list {}", dir.display());
    let canonical = fs::canonicalize(dir).with_context(unreadable)?;
    if ancestors.contains(&canonical) {
        bail!("{} is a symbolic link to one of its parent directories", dir.display());
    }
    ancestors.push(canonical);
    for entry in fs::read_dir(dir).with_context(unreadable)? {
        let entry = entry.with_context(unreadable)?;
        let (name, path) = (entry.file_name(), entry.path());
        if name == "_delta_log" || name == ".hoodie" {
            notify(format!(
                "warning: {} is a Delta or Hudi table; its log is ignored, so outdated and deleted rows are read too",
                dir.display()
            ));
        }
        if is_tool_metadata(&name.to_string_lossy()) {
            continue;
        }
        if path.is_dir() {
            collect(&path, ancestors, files)?;
        } else if path.is_file() {
            files.push(path);
        }
    }
    ancestors.pop();
    Ok(())
}

/// Returns the partition columns that the directories in a file's path define.
fn partition_columns(file: &Path) -> Vec<PartitionColumn> {
    let dirs = file.parent().into_iter().flat_map(Path::iter);
    dirs.filter_map(OsStr::to_str).filter_map(PartitionColumn::parse).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(dir: &Path, files: &[(&str, &str)]) {
        for (name, content) in files {
            let path = dir.join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, content).unwrap();
        }
    }

    #[test]
    fn skips_tool_metadata_and_reads_partition_columns() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path();
        let files = [
            ("_SUCCESS", ""),
            (".part-1.csv.crc", "x"),
            ("_temporary/0/part-9.csv", "x"),
            ("part-1.csv", "x"),
            ("part-0.csv.gz", "x"),
            ("part-2.csv", ""),
            ("day=2026-12-01/_hour=8/part-0.json", "x"),
            ("older/a.parquet", "x"),
        ];
        write(root, &files);
        let found = expand_sources(&[root.to_owned()], None).unwrap();
        let shown = found.iter().map(|source| {
            let dirs =
                source.partitions.iter().map(|it| format!(" {}={}", it.name, it.value.as_deref().unwrap_or("-")));
            let path = source.path.strip_prefix(root).unwrap().display();
            format!("{path} {}{}", source.format, dirs.collect::<String>())
        });
        assert_eq!(
            shown.collect::<Vec<_>>(),
            [
                "day=2026-12-01/_hour=8/part-0.json JSON Lines day=2026-12-01 _hour=8",
                "older/a.parquet Parquet",
                "part-0.csv.gz CSV",
                "part-1.csv CSV",
            ]
        );
    }

    #[test]
    fn errors_name_the_offending_path() {
        let dir = tempfile::tempdir().unwrap();
        write(dir.path(), &[("a.csv", "x"), ("notes/read.me", "x")]);
        let from = [dir.path().to_owned()];
        let error = expand_sources(&from, None).unwrap_err().to_string();
        assert!(error.contains("notes/read.me does not end in"), "{error}");
        assert_eq!(expand_sources(&from, Some(Format::Csv)).unwrap().len(), 2);

        std::os::unix::fs::symlink(dir.path(), dir.path().join("notes/up")).unwrap();
        let error = expand_sources(&from, Some(Format::Csv)).unwrap_err().to_string();
        assert!(error.contains("notes/up is a symbolic link to one of its parent directories"), "{error}");
    }
}
