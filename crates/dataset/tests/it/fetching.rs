//! Tests that downloads are verified, resumable and complete only once the manifest is written.

use std::{
    fs,
    num::NonZeroU64,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use dataset::{
    FetchError, FetchOptions, FetchProgress, Manifest, RateLimit, Repository, VersionId, manifest::CHUNK_BYTES,
};
use tempfile::TempDir;

use crate::fixture::{Fixture, list_names};

fn stored(fixture: &Fixture, manifest: &Manifest, shard: u16, file: usize) -> std::path::PathBuf {
    fixture.shard_dir(manifest, shard).join(&manifest.shards[usize::from(shard)].files[file].name)
}

#[tokio::test]
async fn downloads_only_the_selected_shards_and_the_manifest() {
    let (fixture, local) = (Fixture::new(), TempDir::new().unwrap());
    let manifest = fixture.build_rows("a,1\nb,2\nc,3\nd,4\n", 3).await.manifest;
    let dir = local.path().join("facts").join(manifest.version.to_string());
    let counts = Counts::default();
    fixture.repository.fetch(&manifest, &[0, 2], &dir, &counts.fetch_options()).await.unwrap();
    assert_eq!(list_names(&dir), ["manifest.json", "shard-0000", "shard-0002"]);
    assert_eq!(list_names(dir.parent().unwrap()), [manifest.version.to_string()]);
    let copy = Manifest::parse(&fs::read(dir.join("manifest.json")).unwrap(), manifest.version).unwrap();
    assert_eq!(copy, manifest);
    for shard in [0, 2] {
        let entry = &manifest.shards[shard];
        let on_progress = &mut |_| std::ops::ControlFlow::Continue(());
        dataset::verify::shard(&dir.join(entry.dir_name()), &manifest, entry, on_progress).unwrap();
    }
    let bytes = manifest.shards[0].file_bytes() + manifest.shards[2].file_bytes();
    assert_eq!(counts.get(), (bytes, 0));
}

#[tokio::test]
async fn files_of_several_shards_are_downloaded_concurrently() {
    let (fixture, local) = (Fixture::new(), TempDir::new().unwrap());
    let manifest = fixture.build_rows("a,1\nb,2\nc,3\nd,4\n", 2).await.manifest;
    let chunks: usize = manifest.shards.iter().flat_map(|shard| &shard.files).map(|file| file.chunks.len()).sum();
    let bucket = testbucket::Bucket::new(&fixture.repository.local_root().unwrap());
    bucket.expect_concurrent_reads(chunks);
    let (repository, dir) = (Repository::new(bucket.store()), local.path().join("version"));
    repository.fetch(&manifest, &[0, 1], &dir, &FetchOptions::default()).await.unwrap();
    assert_eq!(bucket.reads(), chunks);
}

/// Counts of downloaded and reused bytes.
#[derive(Clone, Default)]
struct Counts(Arc<[AtomicU64; 2]>);

impl Counts {
    fn fetch_options(&self) -> FetchOptions {
        let counts = self.clone();
        let progress = Arc::new(move |update| {
            let (count, bytes) = match update {
                FetchProgress::Fetched(bytes) => (&counts.0[0], bytes),
                FetchProgress::Reused(bytes) => (&counts.0[1], bytes),
            };
            count.fetch_add(bytes, Ordering::Relaxed);
        });
        FetchOptions { progress, backoff: Duration::ZERO, ..FetchOptions::default() }
    }

    fn get(&self) -> (u64, u64) {
        (self.0[0].load(Ordering::Relaxed), self.0[1].load(Ordering::Relaxed))
    }
}

/// Runs a fetch that must fail without writing a manifest.
async fn fetch_error(fixture: &Fixture, manifest: &Manifest, shards: &[u16]) -> FetchError {
    let local = TempDir::new().unwrap();
    let dir = local.path().join("version");
    let error = fixture.repository.fetch(manifest, shards, &dir, &Counts::default().fetch_options()).await.unwrap_err();
    assert!(!dir.join("manifest.json").exists(), "{error}");
    error
}

#[tokio::test]
async fn corrupt_object_is_reported_with_file_and_offset() {
    let fixture = Fixture::new();
    let manifest = fixture.build_rows("a,1\n", 1).await.manifest;
    let file = stored(&fixture, &manifest, 0, 0);
    let original = fs::read(&file).unwrap();
    fs::write(&file, vec![b'x'; original.len()]).unwrap();
    let error = fetch_error(&fixture, &manifest, &[0]).await;
    assert!(matches!(&error, FetchError::ChunkDigest { offset: 0, .. }), "{error}");
    assert!(error.to_string().contains(&manifest.shards[0].files[0].name), "{error}");

    fs::write(&file, &original[..original.len() / 2]).unwrap();
    let error = fetch_error(&fixture, &manifest, &[0]).await;
    assert!(matches!(&error, FetchError::Truncated { .. } | FetchError::Download { .. }), "{error}");
    fs::remove_file(&file).unwrap();
    let error = fetch_error(&fixture, &manifest, &[0]).await;
    assert!(matches!(&error, FetchError::Download { offset: 0, .. }) && !error.is_retryable(), "{error}");
}

#[tokio::test]
async fn rejects_inconsistent_manifest_and_unknown_shard() {
    let fixture = Fixture::new();
    let mut manifest = fixture.build_rows("a,1\n", 1).await.manifest;
    assert!(matches!(fetch_error(&fixture, &manifest, &[1]).await, FetchError::NoShard { shard: 1, .. }));
    manifest.shards[0].files[0].sha256 = types::Digest::of(b"other");
    assert!(matches!(fetch_error(&fixture, &manifest, &[0]).await, FetchError::FileDigest { .. }));
}

/// Builds one shard with a record file of 4 chunks.
async fn large(fixture: &Fixture) -> (Manifest, usize) {
    let value = "0123456789abcdef".repeat(640);
    let rows: String = (0..1400).map(|row| format!("{row},{value}{row}\n")).collect();
    let manifest = fixture.build_rows(&rows, 1).await.manifest;
    let file = (0..manifest.shards[0].files.len()).max_by_key(|file| manifest.shards[0].files[*file].size).unwrap();
    assert_eq!(manifest.shards[0].files[file].chunks.len(), 4);
    (manifest, file)
}

#[tokio::test]
async fn resumes_after_a_failure() {
    let (fixture, local) = (Fixture::new(), TempDir::new().unwrap());
    let (manifest, file) = large(&fixture).await;
    let (dir, path) = (local.path().join("version"), stored(&fixture, &manifest, 0, file));
    let original = fs::read(&path).unwrap();
    let mut corrupt = original.clone();
    corrupt[usize::try_from(2 * CHUNK_BYTES).unwrap() + 5] ^= 1;
    fs::write(&path, &corrupt).unwrap();
    let first = Counts::default();
    let error = fixture.repository.fetch(&manifest, &[0], &dir, &first.fetch_options()).await.unwrap_err();
    assert!(matches!(error, FetchError::ChunkDigest { offset, .. } if offset == 2 * CHUNK_BYTES), "{error}");
    assert!(error.is_resumable() && first.get().0 >= 2 * CHUNK_BYTES, "{:?}", first.get());

    fs::write(&path, &original).unwrap();
    let second = Counts::default();
    fixture.repository.fetch(&manifest, &[0], &dir, &second.fetch_options()).await.unwrap();
    assert_eq!(second.get().1, first.get().0, "every downloaded chunk is reused");
    assert_eq!(first.get().0 + second.get().0, manifest.file_bytes(), "no chunk is downloaded twice");
    let on_progress = &mut |_| std::ops::ControlFlow::Continue(());
    dataset::verify::shard(&dir.join("shard-0000"), &manifest, &manifest.shards[0], on_progress).unwrap();
}

#[tokio::test]
async fn retries_a_bad_chunk() {
    let (fixture, local) = (Fixture::new(), TempDir::new().unwrap());
    let (manifest, file) = large(&fixture).await;
    let path = stored(&fixture, &manifest, 0, file);
    let original = fs::read(&path).unwrap();
    fs::write(&path, &original[..original.len() / 2]).unwrap();
    let options = FetchOptions { attempts: 1000, backoff: Duration::from_millis(1), ..FetchOptions::default() };
    // Repair the truncated file when the first chunk arrives. All chunks are requested at once, so by then the chunks
    // in the missing half have already failed.
    let repaired = Arc::new(AtomicU64::new(0));
    let progress = {
        let (repaired, path) = (repaired.clone(), path.clone());
        Arc::new(move |update| {
            if update == FetchProgress::Fetched(CHUNK_BYTES) && repaired.fetch_add(1, Ordering::Relaxed) == 0 {
                let staged = path.with_extension("staged");
                fs::write(&staged, &original).unwrap();
                fs::rename(&staged, &path).unwrap();
            }
        })
    };
    fixture
        .repository
        .fetch(&manifest, &[0], &local.path().join("version"), &FetchOptions { progress, ..options })
        .await
        .unwrap();
    assert!(repaired.load(Ordering::Relaxed) > 0);
}

#[tokio::test]
async fn replaces_corrupt_chunks_and_removes_extra_files() {
    let (fixture, local) = (Fixture::new(), TempDir::new().unwrap());
    let (manifest, file) = large(&fixture).await;
    let dir = local.path().join("version");
    fixture.repository.fetch(&manifest, &[0], &dir, &FetchOptions::default()).await.unwrap();
    let entry = &manifest.shards[0].files[file];
    let path = dir.join("shard-0000").join(&entry.name);
    let mut bytes = fs::read(&path).unwrap();
    bytes[usize::try_from(CHUNK_BYTES).unwrap() + 7] ^= 1;
    bytes.extend(b"more than there should be");
    fs::write(&path, bytes).unwrap();
    fs::write(dir.join("verified.json"), "{}").unwrap();
    fs::write(dir.join("shard-0000/000099.log"), "RocksDB would read it").unwrap();
    fs::create_dir(dir.join("shard-0001")).unwrap();
    fs::write(dir.join("manifest.json"), "{}").unwrap();

    let counts = Counts::default();
    fixture.repository.fetch(&manifest, &[0], &dir, &counts.fetch_options()).await.unwrap();
    assert_eq!(counts.get(), (CHUNK_BYTES, manifest.file_bytes() - CHUNK_BYTES));
    assert_eq!(list_names(&dir), ["manifest.json", "shard-0000"]);
    let on_progress = &mut |_| std::ops::ControlFlow::Continue(());
    dataset::verify::shard(&dir.join("shard-0000"), &manifest, &manifest.shards[0], on_progress).unwrap();
}

#[cfg(unix)]
#[tokio::test]
async fn does_not_write_through_a_symlink() {
    let (fixture, local) = (Fixture::new(), TempDir::new().unwrap());
    let manifest = fixture.build_rows("a,1\n", 1).await.manifest;
    let (dir, mine) = (local.path().join("version"), local.path().join("mine"));
    fs::create_dir_all(dir.join("shard-0000")).unwrap();
    fs::write(&mine, "mine").unwrap();
    let link = dir.join("shard-0000").join(&manifest.shards[0].files[0].name);
    std::os::unix::fs::symlink(&mine, link).unwrap();
    fixture.repository.fetch(&manifest, &[0], &dir, &FetchOptions::default()).await.unwrap();
    assert_eq!(fs::read_to_string(&mine).unwrap(), "mine");
}

/// Checks the rate limit by counting bytes: at this rate the second chunk is not due for weeks.
#[tokio::test]
async fn honors_the_rate_limit_and_dropped_download_has_no_manifest() {
    let (fixture, local) = (Fixture::new(), TempDir::new().unwrap());
    let (manifest, _) = large(&fixture).await;
    let dir = local.path().join("version");
    let counts = Counts::default();
    let options = FetchOptions { rate: RateLimit::new(NonZeroU64::new(1)), ..counts.fetch_options() };
    let fetching = fixture.repository.fetch(&manifest, &[0], &dir, &options);
    let waiting = async {
        while counts.get().0 == 0 {
            tokio::task::yield_now().await;
        }
        for _ in 0..1000 {
            tokio::task::yield_now().await; // let every runnable task start
        }
    };
    tokio::select! {
        done = fetching => panic!("{done:?}"),
        () = waiting => {}
    }
    let first = manifest.shards[0].files[0].size.min(CHUNK_BYTES);
    assert_eq!(counts.get(), (first, 0));
    assert_eq!(list_names(&dir), ["shard-0000"]);
}

#[test]
fn version_ids_are_safe_directory_names() {
    for version in ["000001-00000000", "4294967295-ffffffff"] {
        let version: VersionId = version.parse().unwrap();
        assert_eq!(Path::new(&version.to_string()).components().count(), 1);
    }
}
