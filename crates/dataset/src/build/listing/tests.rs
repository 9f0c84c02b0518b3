//! Tests for listing local sources.

use std::fs;

use super::*;

fn write(dir: &Path, files: &[(&str, &str)]) {
    for (name, content) in files {
        let path = dir.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }
}

fn spec(from: impl Into<PathBuf>) -> SourceSpec {
    SourceSpec { from: vec![from.into()], format: None, partitions: None, require_stable: false }
}

#[tokio::test]
async fn skips_tool_metadata_and_reads_partition_columns() {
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
        ("older/_delta_log/0.json", "x"),
    ];
    write(root, &files);
    let (found, listing) = spec(root).list().await.unwrap();
    let shown = found.iter().map(|source| {
        let dirs = source.partitions.iter().map(|it| format!(" {}={}", it.name, it.value.as_deref().unwrap_or("-")));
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
    assert_eq!(listing.tables_with_logs, [root.join("older")].into());
}

#[tokio::test]
async fn errors_name_the_offending_path() {
    let dir = tempfile::tempdir().unwrap();
    write(dir.path(), &[("a.csv", "x"), ("notes/read.me", "x")]);
    let error = spec(dir.path()).list().await.unwrap_err().to_string();
    assert!(error.contains("notes/read.me does not end in"), "{error}");
    let as_csv = SourceSpec { format: Some(Format::Csv), ..spec(dir.path()) };
    assert_eq!(as_csv.list().await.unwrap().0.len(), 2);

    std::os::unix::fs::symlink(dir.path(), dir.path().join("notes/up")).unwrap();
    let error = as_csv.list().await.unwrap_err().to_string();
    assert!(error.contains("notes/up is a symbolic link to one of its parent directories"), "{error}");
}

#[tokio::test]
async fn fingerprint_depends_on_the_data_files_only() {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path().join("my rows");
    let fingerprint = async |spec: SourceSpec| spec.list().await.unwrap().1.fingerprint();
    write(&root, &[("a.csv", "x")]);
    let first = fingerprint(spec(&root)).await.unwrap();
    write(&root, &[("_SUCCESS", ""), (".a.csv.crc", "x")]);
    assert_eq!(fingerprint(spec(format!("file://{}/my%20rows/", dir.path().display()))).await, Some(first));

    fs::File::open(root.join("a.csv")).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    let touched = fingerprint(spec(&root)).await.unwrap();
    fs::rename(root.join("a.csv"), root.join("b.csv")).unwrap();
    let renamed = fingerprint(spec(&root)).await.unwrap();
    fs::rename(&root, dir.path().join("other")).unwrap();
    let moved = fingerprint(spec(dir.path().join("other"))).await.unwrap();
    assert_eq!(BTreeSet::from([first, touched, renamed, moved]).len(), 4);
    assert_eq!(fingerprint(SourceSpec { format: Some(Format::Csv), ..spec("/dev/null") }).await, None);
}

#[test]
fn finds_the_staging_directory_of_an_object() {
    assert_eq!(remote::staging_dir_of("_temporary/0/_temporary/a.csv"), Some("_temporary"));
    assert_eq!(remote::staging_dir_of("day=1/.spark-staging-7/a.csv"), Some("day=1/.spark-staging-7"));
    assert_eq!(remote::staging_dir_of("not_temporary/_temporary"), None);
}
