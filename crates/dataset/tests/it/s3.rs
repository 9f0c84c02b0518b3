//! Tests against a real S3 server: `versitygw` backed by a directory.

use std::{
    env, fs,
    future::pending,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use dataset::{
    AnnounceOutcome, FetchOptions, Repository,
    build::{Build, Error, SourceSpec},
};
use futures::TryStreamExt as _;
use store::{Read, Store};
use tempfile::TempDir;
use testcluster::S3Server;
use tokio::task::JoinSet;

use crate::{
    fixture::{Fixture, at_upload, build_config, error_chain, list_names, no_progress, records, run},
    lifecycle,
    partitioned::{listed, partition},
    rocksdb::{database, import, map},
};

/// Environment variable that is set only in the re-executed child process. Its value is the bucket's directory.
const INNER: &str = "DRAGNET_TEST_S3";

/// Re-executes `test` in a child process, because the store reads its endpoint from the process-wide environment.
///
/// Returns the dataset's URL in the child and `None` in the parent.
async fn on_s3(test: &str) -> Option<String> {
    if env::var_os(INNER).is_some() {
        return Some("s3://bucket/datasets/facts".to_owned());
    }
    let server = S3Server::start_or_skip("bucket")?;
    let output = Command::new(env::current_exe().unwrap())
        .args(["--exact", test, "--include-ignored", "--nocapture"])
        .env(INNER, server.bucket())
        .envs(server.environment())
        .output()
        .unwrap();
    let printed = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    // The child also succeeds if no test has this name.
    assert!(output.status.success() && printed.contains(" 1 passed"), "{test} failed against S3:\n{printed}");
    None
}

#[tokio::test]
#[ignore = "needs versitygw; run by `make e2e`"]
async fn versions_on_s3_are_announced_pinned_and_rolled_back() {
    let Some(url) = on_s3("s3::versions_on_s3_are_announced_pinned_and_rolled_back").await else { return };
    let fixture = Fixture::new();
    lifecycle::run_lifecycle(&fixture, &Repository::open(&url).unwrap()).await;
}

/// A file survives a multipart upload and a download unchanged.
#[tokio::test]
#[ignore = "needs versitygw; run by `make e2e`"]
async fn a_version_on_s3_is_fetched_and_verified() {
    let Some(url) = on_s3("s3::a_version_on_s3_is_fetched_and_verified").await else { return };
    let (fixture, local) = (Fixture::new(), TempDir::new().unwrap());
    let value = "0123456789abcdef".repeat(64);
    let rows: String = (0..40_000).map(|row| format!("{row},{value}{row}\n")).collect();
    let source = fixture.write("rows.csv", format!("key,value\n{rows}"));
    let repository = Repository::open(&url).unwrap();
    let manifest = run(Build { shards: 2, ..build_config(&source) }, &repository).await.unwrap().manifest;
    assert!(
        manifest.shards.iter().all(|shard| shard.file_bytes() > 16 << 20),
        "the files must need a multipart upload"
    );
    assert_eq!(repository.manifest(&manifest.version).await.unwrap(), manifest);
    let dir = local.path().join("version");
    repository.fetch(&manifest, &[0, 1], &dir, &FetchOptions::default()).await.unwrap();
    for entry in &manifest.shards {
        let on_progress = &mut |_| std::ops::ControlFlow::Continue(());
        dataset::verify::shard(&dir.join(entry.dir_name()), &manifest, entry, on_progress).unwrap();
    }
}

/// The build is cancelled during a multipart upload.
#[tokio::test]
#[ignore = "needs versitygw; run by `make e2e`"]
async fn cancelled_build_on_s3_removes_its_upload() {
    let Some(url) = on_s3("s3::cancelled_build_on_s3_removes_its_upload").await else { return };
    let fixture = Fixture::new();
    let value = "0123456789abcdef".repeat(64);
    let rows: String = (0..40_000).map(|row| format!("{row},{value}{row}\n")).collect();
    let source = fixture.write("rows.csv", format!("key,value\n{rows}"));
    let (on_progress, stop) = at_upload(2);
    let error = build_config(&source).run_until(&Repository::open(&url).unwrap(), on_progress, stop).await.unwrap_err();
    assert!(matches!(error, Error::Cancelled), "{error}");
    assert_eq!(Store::open(&url).unwrap().list("versions").await.unwrap(), []);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[ignore = "needs versitygw; run by `make e2e`"]
async fn concurrent_builds_on_s3_get_unique_numbers() {
    let Some(url) = on_s3("s3::concurrent_builds_on_s3_get_unique_numbers").await else { return };
    let fixture = Fixture::new();
    let mut tasks = JoinSet::new();
    for builder in 0..6 {
        let source = fixture.write(&format!("{builder}.csv"), format!("key,value\n{builder},{builder}\n"));
        let repository = Repository::open(&url).unwrap();
        tasks.spawn(async move { build_config(&source).run(&repository, no_progress()).await.unwrap() });
    }
    let built = tasks.join_all().await;
    let repository = Repository::open(&url).unwrap();
    let versions = repository.versions().await.unwrap();
    let mut numbers: Vec<_> = versions.iter().map(|version| version.sequence()).collect();
    numbers.dedup();
    assert_eq!(numbers.len(), 6, "{versions:?}");
    let announcement = repository.announcement().await.unwrap();
    assert_eq!((announcement.version, announcement.previous), (versions.last().copied(), Some(versions[4])));
    assert!(built.iter().any(|built| built.announced == Some(AnnounceOutcome::Current)));
}

/// Requests for keys with leading or trailing spaces must be signed again, so this test needs a server that checks
/// signatures.
#[tokio::test]
#[ignore = "needs versitygw; run by `make e2e`"]
async fn reads_keys_with_surrounding_spaces() {
    let Some(url) = on_s3("s3::reads_keys_with_surrounding_spaces").await else { return };
    let store = Store::open(&url).unwrap();
    store.put("folder/ name ", b"content".as_slice().into()).await.unwrap();
    let entries: Vec<_> = store.entries().try_collect().await.unwrap();
    assert_eq!(entries.iter().map(|entry| &entry.key[..]).collect::<Vec<_>>(), ["folder/ name "]);
    let read = store.read_if_unchanged(&entries[0]).await.unwrap();
    assert!(matches!(read, Read::Content(_)));
}

#[tokio::test]
#[ignore = "needs versitygw; run by `make e2e`"]
async fn missing_bucket_is_an_error() {
    let Some(url) = on_s3("s3::missing_bucket_is_an_error").await else { return };
    let repository = Repository::open(&url.replace("bucket", "no-such-bucket")).unwrap();
    let error = repository.versions().await.unwrap_err();
    assert!(error.to_string().contains("failed to list"), "{error}");
}

#[tokio::test]
#[ignore = "needs versitygw; run by `make e2e`"]
async fn source_on_s3_is_read_once_and_watched_for_changes() {
    let Some(url) = on_s3("s3::source_on_s3_is_read_once_and_watched_for_changes").await else { return };
    let (repository, id) = (Repository::open(&url).unwrap(), "a".parse().unwrap());
    let (from, files) = (Path::new("s3://bucket/rows"), partition(100, 3, ""));
    let store = Store::open("s3://bucket/rows").unwrap();
    for (name, content) in &files {
        store.put(name, content.clone().into()).await.unwrap();
    }
    let build = listed(from, 3, true).await;
    let mut bytes_read = 0;
    for shard in 0..3 {
        let part = build.clone().run_part(shard, &id, &repository, no_progress(), pending()).await.unwrap();
        bytes_read += part.source_bytes_read;
    }
    assert_eq!(bytes_read, files.iter().map(|(_, content)| content.len() as u64).sum::<u64>());
    let manifest = build.clone().finish(&id, &repository).await.unwrap().manifest;
    assert!(listed(from, 3, true).await.find_unchanged(&repository).await.unwrap().is_some());
    let unpartitioned = run(listed(from, 1, false).await, &repository).await.unwrap().manifest;
    assert_eq!((manifest.keys, manifest.content_digest), (100, unpartitioned.content_digest));

    // The replacement has the same size, so only its ETag differs.
    let (name, content) = &files[0];
    let one_file = listed(&from.join(name), 1, false).await;
    assert_eq!(run(one_file.clone(), &repository).await.unwrap().source_bytes_read, content.len() as u64);
    store.put(name, content.replace("key-", "KEY-").into()).await.unwrap();
    let other_id = "b".parse().unwrap();
    let errors = [
        run(one_file, &repository).await.unwrap_err(),
        build.run_part(2, &other_id, &repository, no_progress(), pending()).await.unwrap_err(),
    ];
    for error in errors {
        assert!(matches!(&error, Error::SourceChanged { file } if *file == from.join(name)), "{error}");
    }
}

#[tokio::test]
#[ignore = "needs versitygw; run by `make e2e`"]
async fn source_without_etags_is_compared_by_modification_time() {
    let Some(url) = on_s3("s3::source_without_etags_is_compared_by_modification_time").await else { return };
    let (repository, from) = (Repository::open(&url).unwrap(), Path::new("s3://bucket/rows"));
    let file = PathBuf::from(env::var_os(INNER).unwrap()).join("rows/a.csv");
    fs::create_dir(file.parent().unwrap()).unwrap();
    fs::write(&file, "key,value\na,1\n").unwrap();
    assert_eq!(run(listed(from, 1, false).await, &repository).await.unwrap().manifest.keys, 1);
    let is_unchanged = async || listed(from, 1, false).await.find_unchanged(&repository).await.unwrap().is_some();
    assert!(is_unchanged().await);
    fs::File::open(&file).unwrap().set_modified(std::time::UNIX_EPOCH + Duration::from_secs(1)).unwrap();
    assert!(!is_unchanged().await);
}

#[tokio::test]
#[ignore = "needs versitygw; run by `make e2e`"]
async fn unreadable_source_is_reported_without_the_servers_response() {
    let Some(_) = on_s3("s3::unreadable_source_is_reported_without_the_servers_response").await else { return };
    for (from, expected) in [("s3://bucket/rows", "no files found at"), ("s3://other/rows", "NoSuchBucket")] {
        let spec = SourceSpec { from: vec![from.into()], format: None, partitions: None, require_stable: false };
        let error = error_chain(&spec.list().await.unwrap_err());
        assert!(error.contains(from) && error.contains(expected) && !error.contains("<Error>"), "{error}");
    }
}

#[tokio::test]
#[ignore = "needs versitygw; run by `make e2e`"]
async fn unfinished_source_on_s3_is_detected() {
    let Some(_) = on_s3("s3::unfinished_source_on_s3_is_detected").await else { return };
    let (from, store) = (Path::new("s3://bucket/rows"), Store::open("s3://bucket/rows").unwrap());
    let spec = SourceSpec { from: vec![from.into()], format: None, partitions: Some(1), require_stable: false };
    let name = "dragnet_shard=0/a.csv";
    store.put(name, "key,value\na,1\n".into()).await.unwrap();
    store.put("_SUCCESS", "".into()).await.unwrap();
    assert_eq!(spec.find_newer_than_marker().await, None);
    let marker = PathBuf::from(env::var_os(INNER).unwrap()).join("rows/_SUCCESS");
    fs::File::open(marker).unwrap().set_modified(std::time::UNIX_EPOCH + Duration::from_secs(1)).unwrap();
    assert_eq!(spec.find_newer_than_marker().await, Some(from.join(name)));

    store.put("_started_7", "".into()).await.unwrap();
    let error = spec.list().await.unwrap_err().to_string();
    assert!(error.starts_with("s3://bucket/rows/_started_7 has no matching _committed file"), "{error}");

    store.put("_temporary/0/b.csv", "key,value\n".into()).await.unwrap();
    let error = spec.list().await.unwrap_err().to_string();
    assert!(error.contains("s3://bucket/rows/_temporary holds uncommitted files"), "{error}");
}

#[tokio::test]
#[ignore = "needs versitygw; run by `make e2e`"]
async fn rocksdb_directory_on_s3_is_imported() {
    let Some(_) = on_s3("s3::rocksdb_directory_on_s3_is_imported").await else { return };
    let (fixture, store) = (Fixture::new(), Store::open("s3://bucket/db").unwrap());
    let rows = [("a", "1"), ("b", "\0")];
    let dir = database(&fixture, "db", &rows);
    fixture.write("db/000099.log", "");
    for name in list_names(&dir) {
        store.put(&name, fs::read(dir.join(&name)).unwrap().into()).await.unwrap();
    }
    let build = import(Path::new("s3://bucket/db"), None).await;
    assert!(build.sources[0].members.iter().any(|member| member.is_empty && member.name == Path::new("000099.log")));
    let inside = dataset::Repository::open("s3://bucket/db/out").unwrap();
    let error = run(build.clone(), &inside).await.unwrap_err().to_string();
    assert!(error.starts_with("s3://bucket/db/out is inside the source"), "{error}");
    let manifest = run(build, &fixture.repository).await.unwrap().manifest;
    assert_eq!(records(&fixture.repository, &manifest), map(&rows));
    assert_eq!(manifest.source.files, ["s3://bucket/db"]);
}
