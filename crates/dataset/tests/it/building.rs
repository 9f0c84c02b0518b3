use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use dataset::{
    AnnounceOutcome, ContentDigest, SlotHasher,
    build::{Build, BuildProgress, Error, OnDuplicate, SourceFile},
};
use proptest::prelude::*;
use tempfile::TempDir;

use crate::fixture::{Fixture, at_upload, build_config, list_names, no_progress, open, records, run, verify};

fn rows(pairs: &BTreeMap<String, String>) -> String {
    pairs.iter().map(|(key, value)| format!("{key},{value}\n")).collect()
}

fn pairs(count: u32) -> BTreeMap<String, String> {
    (0..count).map(|number| (format!("key-{number}"), format!("value {number}"))).collect()
}

#[tokio::test]
async fn each_row_is_in_the_shard_of_its_slot() {
    let (fixture, pairs) = (Fixture::new(), pairs(1000));
    let manifest = fixture.build_rows(&rows(&pairs), 3).await.manifest;
    assert_eq!(records(&fixture.repository, &manifest), pairs);
    assert_eq!((manifest.keys, manifest.source.rows, manifest.source.duplicate_rows), (1000, 1000, 0));
    assert!(manifest.shards.iter().all(|shard| shard.keys > 200), "{:?}", manifest.shards);
    verify(&fixture.repository, &manifest).unwrap();
    let read = fixture.repository.manifest(&manifest.version).await.unwrap();
    assert_eq!(read, manifest);
    assert_eq!(fixture.repository.announcement().await.unwrap().target(), Some(manifest.version));
    assert_eq!(fixture.dataset_files(), [".announced.json.lock", "announced.json", "sequences", "versions"]);
}

#[tokio::test]
async fn digest_covers_all_rows_and_names_the_version() {
    let (fixture, pairs) = (Fixture::new(), pairs(100));
    let manifest = fixture.build_rows(&rows(&pairs), 2).await.manifest;
    let mut expected = ContentDigest::default();
    pairs.iter().for_each(|(key, value)| expected.add(key.as_bytes(), value.as_bytes()));
    assert_eq!(manifest.content_digest, expected);
    assert_eq!(manifest.version.to_string(), format!("000001-{}", expected.short()));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(testkit::budget(2, 12)))]
    #[test]
    fn digest_is_independent_of_row_order_and_shard_count(
        pairs in prop::collection::btree_map("[a-z{}]{1,9}", "[a-z ]{0,30}", 1..60),
        shards in prop::collection::vec(1..40_u16, 2),
    ) {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        // Without quotes, leading spaces would be padding if every row had them.
        let ordered: String = pairs.iter().map(|(key, value)| format!("{key},\"{value}\"\n")).collect();
        let reversed: String = ordered.lines().rev().map(|line| format!("{line}\n")).collect();
        let mut digests = Vec::new();
        for (rows, shards) in [(&ordered, shards[0]), (&reversed, shards[1])] {
            let fixture = Fixture::new();
            let manifest = runtime.block_on(fixture.build_rows(rows, shards)).manifest;
            prop_assert_eq!(records(&fixture.repository, &manifest), pairs.clone());
            digests.push(manifest.content_digest);
        }
        prop_assert_eq!(digests[0], digests[1]);
    }
}

/// The rows exceed the memory budget, so runs spill to disk.
#[tokio::test(flavor = "multi_thread")]
async fn sorts_more_rows_than_fit_in_memory() {
    const ROWS: u64 = 60_000;
    let fixture = Fixture::new();
    let value = "v".repeat(1000);
    let source: String =
        (0..ROWS).map(|row| format!("{:016x},{value}{row}\n", row.wrapping_mul(0x9e37_79b9_7f4a_7c15))).collect();
    let built = fixture.build_rows(&source, 4).await;
    assert_eq!(built.manifest.keys, ROWS);
    assert!(built.manifest.bytes > 3 * (16 << 20), "the rows must not fit in memory");
    verify(&fixture.repository, &built.manifest).unwrap();
}

#[tokio::test]
async fn duplicate_keys_follow_the_policy() {
    let fixture = Fixture::new();
    let first = fixture.write("first.csv", "key,value\na,1\nb,2\n");
    let second = fixture.write("second.csv", "key,value\nc,3\na,4\na,5\n");
    let sources = [&first, &second].map(|path| build_config(path).sources.remove(0));
    let build = |on_duplicate| Build { sources: sources.to_vec(), on_duplicate, shards: 2, ..build_config(&first) };
    let message = fixture.build_error(build(OnDuplicate::Error)).await;
    assert!(message.contains("duplicate key a in"), "{message}");
    assert!(message.contains("first.csv, row 1,") && message.contains("second.csv, row 2"), "{message}");
    for (on_duplicate, expected) in [(OnDuplicate::First, "1"), (OnDuplicate::Last, "5")] {
        let manifest = run(build(on_duplicate), &fixture.repository).await.unwrap().manifest;
        let found = records(&fixture.repository, &manifest);
        assert_eq!(
            found.iter().map(|(key, value)| format!("{key}{value}")).collect::<String>(),
            format!("a{expected}b2c3")
        );
        assert_eq!((manifest.keys, manifest.source.rows, manifest.source.duplicate_rows), (3, 5, 2));
        verify(&fixture.repository, &manifest).unwrap();
    }
}

#[tokio::test]
async fn prefix_selects_the_shard_and_is_not_stored() {
    let fixture = Fixture::new();
    let source = fixture.write("rows.csv", "key,value\na,1\nb,2\nc,3\n");
    let build = Build { key_prefix: "{files}:".to_owned(), shards: 8, ..build_config(&source) };
    let manifest = run(build, &fixture.repository).await.unwrap().manifest;
    let slot = SlotHasher::new("{files}:").slot(b"a");
    let filled: Vec<_> = manifest.shards.iter().filter(|shard| shard.keys > 0).map(|shard| shard.index).collect();
    assert_eq!(filled, [manifest.shard_of(slot).index], "the hash tag keeps all keys in one slot");
    assert!(records(&fixture.repository, &manifest).contains_key("a"));
    verify(&fixture.repository, &manifest).unwrap();
}

#[tokio::test]
async fn reports_progress_and_can_skip_the_announcement() {
    let fixture = Fixture::new();
    let source = fixture.write("rows.csv", "key,value\na,1\n");
    let steps = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&steps);
    let build = Build { announce: false, ..build_config(&source) };
    let built = build.run(&fixture.repository, Arc::new(move |step| seen.lock().unwrap().push(step))).await.unwrap();
    assert_eq!(built.announced, None);
    assert_eq!(fixture.repository.announcement().await.unwrap().target(), None);
    assert_eq!(fixture.repository.versions().await.unwrap(), [built.manifest.version]);
    let size = source.metadata().unwrap().len();
    let steps = steps.lock().unwrap();
    assert!(
        steps.contains(&BuildProgress::Read { done: size, total: size })
            && steps.contains(&BuildProgress::Write { done: 1, total: 1 })
    );
    let files = built.manifest.file_bytes();
    assert!(steps.contains(&BuildProgress::Hash { done: files, total: files }));
    assert!(steps.contains(&BuildProgress::Upload { done: files, total: files }));
}

#[tokio::test]
async fn uses_and_cleans_the_configured_temp_dir() {
    let (fixture, temp) = (Fixture::new(), TempDir::new().unwrap());
    let source = fixture.write("rows.csv", "key,value\na,1\n");
    let temp_path = temp.path().to_owned();
    let build = Build { temp_dir: Some(temp_path.clone()), ..build_config(&source) };
    let seen = Arc::new(Mutex::new(0));
    let max_files = Arc::clone(&seen);
    let count_files = move |_: BuildProgress| {
        let mut max_files = max_files.lock().unwrap();
        *max_files = list_names(&temp_path).len().max(*max_files);
    };
    build.run(&fixture.repository, Arc::new(count_files)).await.unwrap();
    assert_eq!((*seen.lock().unwrap(), list_names(temp.path())), (1, Vec::new()));
    let missing = Build { temp_dir: Some(temp.path().join("none")), ..build_config(&source) };
    let error = run(missing, &fixture.repository).await.unwrap_err();
    assert!(error.to_string().contains("none"), "{error}");
}

/// Eight concurrent builders each get a unique sequence number, and the highest is announced.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn concurrent_builds_get_unique_numbers_and_announce_the_newest() {
    let fixture = Fixture::new();
    let mut tasks = tokio::task::JoinSet::new();
    for builder in 0..8 {
        let source = fixture.write(&format!("{builder}.csv"), format!("key,value\n{builder},{builder}\n"));
        let repository = open(&fixture.dir.path().join("facts"));
        tasks.spawn(async move { build_config(&source).run(&repository, no_progress()).await.unwrap() });
    }
    let built = tasks.join_all().await;
    let mut numbers: Vec<_> = built.iter().map(|built| built.manifest.version.sequence()).collect();
    numbers.sort_unstable();
    assert!(numbers.into_iter().eq(1..=8));
    let versions = fixture.repository.versions().await.unwrap();
    let announcement = fixture.repository.announcement().await.unwrap();
    assert_eq!((announcement.version, announcement.previous), (versions.last().copied(), Some(versions[6])));
    for built in built {
        let is_last = built.manifest.version == versions[7];
        assert!(!is_last || built.announced == Some(AnnounceOutcome::Current));
    }
}

#[tokio::test]
async fn dropped_build_leaves_no_files() {
    let fixture = Fixture::new();
    let source = fixture.write("rows.csv", format!("key,value\n{}", rows(&pairs(200_000))));
    let (sender, receiver) = tokio::sync::oneshot::channel();
    let sender = Mutex::new(Some(sender));
    let on_progress = move |_: BuildProgress| {
        if let Some(sender) = sender.lock().unwrap().take() {
            let _ = sender.send(());
        }
    };
    let building = build_config(&source).run(&fixture.repository, Arc::new(on_progress));
    tokio::select! {
        _ = building => panic!("the build finished before its first progress report"),
        _ = receiver => {}
    }
    let deadline = tokio::time::Instant::now() + std::time::Duration::from_secs(60);
    while fixture.dataset_files() != [""; 0] {
        assert!(tokio::time::Instant::now() < deadline, "{:?}", fixture.dataset_files());
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn cancelled_build_removes_its_upload_unless_complete() {
    let fixture = Fixture::new();
    let source = fixture.write("rows.csv", "key,value\na,1\n");
    let (on_progress, stop) = at_upload(1);
    let error = build_config(&source).run_until(&fixture.repository, on_progress, stop).await.unwrap_err();
    assert!(matches!(error, Error::Cancelled), "{error}");
    assert_eq!(
        (fixture.dataset_files(), list_names(&fixture.dir.path().join("facts/versions")).len()),
        (vec!["sequences".to_owned(), "versions".to_owned()], 0)
    );

    let original = run(build_config(&source), &fixture.repository).await.unwrap().manifest;
    let (on_progress, stop) = at_upload(u32::try_from(original.shards[0].files.len()).unwrap());
    let built = build_config(&source).run_until(&fixture.repository, on_progress, stop).await.unwrap();
    verify(&fixture.repository, &built.manifest).unwrap();
    assert_eq!(built.announced, Some(AnnounceOutcome::Current));
}

#[tokio::test]
async fn reads_several_sources_in_order() {
    let fixture = Fixture::new();
    let csv = fixture.write("a.csv", "value,key\n1,a\n");
    let jsonl = fixture.write("b.jsonl", "{\"key\":\"b\",\"value\":\"2\"}\n");
    let sources: Vec<SourceFile> = [&csv, &jsonl].iter().flat_map(|path| build_config(path).sources).collect();
    let manifest = run(Build { sources, ..build_config(&csv) }, &fixture.repository).await.unwrap().manifest;
    assert_eq!(records(&fixture.repository, &manifest).into_values().collect::<String>(), "12");
}
