//! Tests for builds from a source that is partitioned by shard.

use std::{
    fs,
    future::pending,
    path::{Path, PathBuf},
    sync::Arc,
};

use dataset::{
    SlotHasher, SlotRange,
    build::{Build, BuildId, BuildProgress, Error, OnDuplicate, Part, ProgressFn, SourceSpec, Value},
};

use crate::fixture::{Fixture, build_config, error_chain, no_progress, records, run, verify};

/// Generates a partitioned source with `keys` rows in two CSV files per shard. Returns each file's path and content. As
/// with Spark, an empty shard has no files.
pub(crate) fn partition(keys: u32, shards: u16, prefix: &str) -> Vec<(String, String)> {
    let mut files = std::collections::BTreeMap::new();
    for row in 0..keys {
        let slot = SlotHasher::new(prefix).slot(format!("key-{row}").as_bytes());
        let shard = (0..shards).find(|shard| SlotRange::for_shard(*shard, shards).contains(slot)).unwrap();
        let file = files.entry(format!("dragnet_shard={shard}/part-{}.csv", row % 2));
        *file.or_insert_with(|| "key,value\n".to_owned()) += &format!("key-{row},{row}\n");
    }
    files.into_iter().chain([("_SUCCESS".to_owned(), String::new())]).collect()
}

/// Lists `from`, and returns the configuration to build it.
pub(crate) async fn listed(from: &Path, shards: u16, partitioned: bool) -> Build {
    let partitions = partitioned.then_some(shards);
    let spec = SourceSpec { from: vec![from.to_owned()], format: None, partitions, require_stable: false };
    let (sources, listing) = spec.list().await.unwrap();
    Build { sources, listing: Some(listing), partitioned, shards, ..build_config(Path::new("unused.csv")) }
}

fn id() -> BuildId {
    "a".parse().unwrap()
}

impl Fixture {
    fn write_source(&self, files: &[(String, String)]) -> PathBuf {
        let root = self.dir.path().join("rows");
        for (name, content) in files {
            fs::create_dir_all(root.join(name).parent().unwrap()).unwrap();
            fs::write(root.join(name), content).unwrap();
        }
        root
    }

    async fn part(&self, build: &Build, shard: u16) -> Result<Part, Error> {
        build.clone().run_part(shard, &id(), &self.repository, no_progress(), pending()).await
    }

    async fn all_parts(&self, build: &Build) -> Vec<Part> {
        let mut parts = Vec::new();
        for shard in 0..build.shards {
            parts.push(self.part(build, shard).await.unwrap());
        }
        parts
    }

    /// Finishes a build that must fail and publish nothing. Returns the error.
    async fn finish_error(&self, build: &Build) -> String {
        let error = build.clone().finish(&id(), &self.repository).await.unwrap_err();
        assert_eq!(self.repository.versions().await.unwrap(), []);
        assert_eq!(self.repository.announcement().await.unwrap().target(), None);
        error_chain(&error)
    }
}

#[tokio::test]
async fn equals_an_unpartitioned_build_and_reads_each_file_once() {
    for (keys, shards) in [(100, 1), (100, 3), (2, 8)] {
        let fixture = Fixture::new();
        let configure = |build| Build { value: Value::Json, key_prefix: "p:".to_owned(), ..build };
        let rows: String = (0..keys).map(|row| format!("key-{row},{row}\n")).collect();
        let flat = configure(build_config(&fixture.write("flat.csv", format!("key,value\n{rows}"))));
        let expected = run(flat, &fixture.repository).await.unwrap().manifest;

        let files = partition(keys, shards, "p:");
        let source_bytes = files.iter().map(|(_, content)| content.len() as u64).sum();
        let build = configure(listed(&fixture.write_source(&files), shards, true).await);
        let single = run(build.clone(), &fixture.repository).await.unwrap();
        assert_eq!((single.manifest.content_digest, single.source_bytes_read), (expected.content_digest, source_bytes));

        let parts = fixture.all_parts(&build).await;
        assert_eq!(parts.iter().map(|part| part.source_bytes_read).sum::<u64>(), source_bytes);
        let without_source = Build { sources: Vec::new(), listing: None, ..build };
        let manifest = without_source.finish(&id(), &fixture.repository).await.unwrap().manifest;
        assert_eq!((manifest.content_digest, &manifest.source), (expected.content_digest, &single.manifest.source));
        assert_eq!(records(&fixture.repository, &manifest), records(&fixture.repository, &expected));
        verify(&fixture.repository, &manifest).unwrap();
    }
}

#[tokio::test]
async fn part_does_not_read_other_partitions() {
    let fixture = Fixture::new();
    let mut files = partition(20, 2, "");
    files.push(("dragnet_shard=1/broken.parquet".to_owned(), "not Parquet".to_owned()));
    let build = listed(&fixture.write_source(&files), 2, true).await;
    assert!(fixture.part(&build, 0).await.unwrap().rows > 0);
    assert!(matches!(fixture.part(&build, 1).await, Err(Error::InvalidFile { .. })));
}

#[tokio::test]
async fn values_omit_the_shard_column_but_keep_other_partition_columns() {
    let fixture = Fixture::new();
    let files = [("_SUCCESS", ""), ("dragnet_shard=0/day=1/a.jsonl", r#"{"key":"a","n":1,"dragnet_shard":0}"#)];
    let source = fixture.write_source(&files.map(|(name, content)| (name.to_owned(), content.to_owned())));
    let built = run(Build { value: Value::Json, ..listed(&source, 1, true).await }, &fixture.repository).await.unwrap();
    assert_eq!(records(&fixture.repository, &built.manifest)["a"], r#"{"day":"1","n":1}"#);
}

#[tokio::test]
async fn rejects_rows_partitioned_for_other_shards_or_another_prefix() {
    for (shards, prefix) in [(8, ""), (3, "p:")] {
        let fixture = Fixture::new();
        let source = fixture.write_source(&partition(100, 3, ""));
        let build = Build { key_prefix: prefix.to_owned(), ..listed(&source, shards, true).await };
        let single = fixture.build_error(build.clone()).await;
        for error in [single, fixture.part(&build, 0).await.unwrap_err().to_string()] {
            assert!(error.contains("dragnet_shard=0/part-0.csv, row "), "{error}");
            assert!(error.contains(&format!("of {shards} with the prefix {prefix:?}; check that --shards")), "{error}");
        }
    }
}

#[tokio::test]
async fn duplicates_cannot_be_resolved_by_order() {
    let fixture = Fixture::new();
    let mut files = partition(1, 1, "");
    files.push(("dragnet_shard=0/copy.csv".to_owned(), files[0].1.clone()));
    let build = listed(&fixture.write_source(&files), 1, true).await;
    let error = fixture.build_error(build.clone()).await;
    assert!(error.contains("duplicate key key-0") && !error.contains("--on-duplicate"), "{error}");
    let build = Build { on_duplicate: OnDuplicate::Last, ..build };
    assert!(matches!(fixture.part(&build, 0).await, Err(Error::UnorderedDuplicates)));
    assert!(fixture.build_error(build).await.contains("does not preserve the order"));
}

#[tokio::test]
async fn source_without_rows_is_not_published() {
    let fixture = Fixture::new();
    let build = listed(&fixture.write_source(&partition(0, 2, "")), 2, true).await;
    assert!(fixture.build_error(build.clone()).await.contains("the source has no rows"));
    fixture.all_parts(&build).await;
    assert!(fixture.finish_error(&build).await.contains("the source has no rows"));
}

#[tokio::test]
async fn change_while_reading_names_the_file() {
    let remove: fn(&Path) = |file| _ = fs::remove_file(file);
    let write: fn(&Path) = |file| fs::write(file, "key,value\n").unwrap();
    let changes = [
        ("_SUCCESS", remove),
        ("dragnet_shard=0/part-1.csv", remove),
        ("dragnet_shard=0/part-1.csv", write),
        ("dragnet_shard=1/new.csv", write),
    ];
    for (name, change) in changes {
        let fixture = Fixture::new();
        let source = fixture.write_source(&partition(20, 2, ""));
        let (build, file) = (listed(&source, 2, true).await, source.join(name));
        let on_progress: ProgressFn = Arc::new(move |step| {
            if matches!(step, BuildProgress::Read { .. }) {
                change(&file);
            }
        });
        let error = build.run_part(0, &id(), &fixture.repository, on_progress, pending()).await.unwrap_err();
        assert!(matches!(&error, Error::SourceChanged { file } if *file == source.join(name)), "{name}: {error}");
        assert_eq!(fixture.dataset_files(), [""; 0]);
    }
}

#[tokio::test]
async fn change_between_steps_fails_the_build() {
    let fixture = Fixture::new();
    let source = fixture.write_source(&partition(20, 2, ""));
    let before = listed(&source, 2, true).await;
    fixture.part(&before, 0).await.unwrap();
    let after = listed(&fixture.write_source(&partition(30, 2, "")), 2, true).await;
    assert!(matches!(fixture.part(&after, 0).await, Err(Error::ListingsDiffer { shard: 0, .. })));
    fixture.part(&after, 1).await.unwrap();
    let error = fixture.finish_error(&Build { listing: None, ..after }).await;
    assert!(error.contains("the source changed during build a: shard 1"), "{error}");
}

#[tokio::test]
async fn finish_requires_the_options_of_the_parts() {
    let fixture = Fixture::new();
    let build = listed(&fixture.write_source(&partition(20, 2, "")), 2, true).await;
    fixture.all_parts(&build).await;
    for (other, expected) in [
        (Build { shards: 1, ..build.clone() }, "--shards was 2, but is now 1"),
        (Build { shards: 3, ..build.clone() }, "--shards was 2, but is now 3"),
        (Build { key_prefix: "p:".to_owned(), ..build.clone() }, r#"--prefix was "", but is now "p:""#),
        (Build { value: Value::Json, ..build.clone() }, r#"--value was "value", but is now not set"#),
        (Build { partitioned: false, ..build.clone() }, "--partitioned was set, but is now not set"),
    ] {
        let error = fixture.finish_error(&other).await;
        assert!(error.contains(expected), "{error}");
    }
}

#[tokio::test]
async fn finish_requires_each_file_to_be_read_once() {
    let fixture = Fixture::new();
    let build = listed(&fixture.write_source(&partition(20, 2, "")), 2, true).await;
    fixture.all_parts(&build).await;
    let path = fixture.dir.path().join("facts/builds/a/shard-0001.json");
    let mut record: serde_json::Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    for (files, expected) in [
        (vec![], "read 2 of the source's 4 files"),
        (vec![&build.sources[0].path], "dragnet_shard=0/part-0.csv was read for more than one shard"),
    ] {
        record["partition"]["files"] = serde_json::json!(files);
        fs::write(&path, record.to_string()).unwrap();
        let error = fixture.finish_error(&build).await;
        assert!(error.contains(expected), "{error}");
    }
}

#[tokio::test]
async fn repeated_steps_read_nothing_and_a_reused_id_is_rejected() {
    let fixture = Fixture::new();
    let build = listed(&fixture.write_source(&partition(20, 1, "")), 1, true).await;
    let (first, duplicate) = tokio::try_join!(fixture.part(&build, 0), fixture.part(&build, 0)).unwrap();
    assert_eq!(first.entry, duplicate.entry);
    let retried = fixture.part(&build, 0).await.unwrap();
    let manifest = build.clone().finish(&id(), &fixture.repository).await.unwrap().manifest;
    let late = fixture.part(&build, 0).await.unwrap();
    for part in [retried, late] {
        assert_eq!((&part.entry, part.rows, part.source_bytes_read), (&manifest.shards[0], 20, 0));
    }
    let changed = listed(&fixture.write_source(&partition(30, 1, "")), 1, true).await;
    assert!(matches!(fixture.part(&changed, 0).await, Err(Error::BuildIdReused { .. })));
}
