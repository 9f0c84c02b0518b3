//! Test fixture: a dataset in a temporary directory, with helpers to build it.

use std::{
    collections::BTreeMap,
    fs,
    ops::{Bound, ControlFlow},
    path::{Path, PathBuf},
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    task::{Context, Poll},
};

use dataset::{
    Manifest, Repository,
    build::{Build, BuildProgress, Built, Error, Format, OnDuplicate, ProgressFn, SourceFile, Value},
    manifest::Builder,
};
use shard::{OpenOptions, Shard};
use tempfile::TempDir;
use tokio::sync::Notify;
use types::{Name, Timestamp};

pub(crate) struct Fixture {
    pub(crate) dir: TempDir,
    pub(crate) repository: Repository,
}

impl Fixture {
    pub(crate) fn new() -> Self {
        let dir = TempDir::new().unwrap();
        let repository = open(&dir.path().join("facts"));
        Self { dir, repository }
    }

    pub(crate) fn write(&self, name: &str, content: impl AsRef<[u8]>) -> PathBuf {
        let path = self.dir.path().join(name);
        fs::write(&path, content).unwrap();
        path
    }

    /// Builds from `key,value` lines without a header.
    pub(crate) async fn build_rows(&self, rows: &str, shards: u16) -> Built {
        let path = self.write("rows.csv", format!("key,value\n{rows}"));
        run(Build { shards, ..build_config(&path) }, &self.repository).await.unwrap()
    }

    /// Runs a build that must fail and leave no files behind. Returns the error with its causes.
    pub(crate) async fn build_error(&self, build: Build) -> String {
        let error = run(build, &self.repository).await.unwrap_err();
        assert!(self.repository.versions().await.unwrap().is_empty());
        assert_eq!(self.dataset_files(), [""; 0], "left behind after: {error}");
        error_chain(&error)
    }

    /// Lists the dataset's directory.
    pub(crate) fn dataset_files(&self) -> Vec<String> {
        list_names(&self.dir.path().join("facts"))
    }

    pub(crate) fn shard_dir(&self, manifest: &Manifest, shard: u16) -> PathBuf {
        self.repository.local_shard(manifest.version, shard).unwrap()
    }
}

pub(crate) fn open(dir: &Path) -> Repository {
    Repository::open(&format!("file://{}", dir.display())).unwrap()
}

pub(crate) fn list_names(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).into_iter().flatten();
    let mut names: Vec<_> = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.sort_unstable();
    names
}

pub(crate) fn build_config(source: &Path) -> Build {
    Build {
        name: Name::new("facts").unwrap(),
        sources: vec![SourceFile::new(source.to_owned(), Format::from_path(source).unwrap())],
        listing: None,
        partitioned: false,
        key: "key".to_owned(),
        value: Value::Column("value".to_owned()),
        shards: 1,
        key_prefix: String::new(),
        on_duplicate: OnDuplicate::Error,
        memory: 0, // raised to the minimum
        temp_dir: None,
        announce: true,
        builder: Builder { program: "test".to_owned(), host: "here".to_owned() },
        now: Timestamp(1_700_000_000_000),
    }
}

pub(crate) fn no_progress() -> ProgressFn {
    Arc::new(|_| ())
}

/// Returns a progress callback, and a future that completes when the callback receives its `nth` upload report.
pub(crate) fn at_upload(nth: u32) -> (ProgressFn, impl Future<Output = ()>) {
    let (reached, uploads) = (Arc::new(Notify::new()), AtomicU32::new(0));
    let notifier = Arc::clone(&reached);
    let on_progress = move |step| {
        if matches!(step, BuildProgress::Upload { .. }) && uploads.fetch_add(1, Ordering::Relaxed) + 1 == nth {
            notifier.notify_one();
        }
    };
    (Arc::new(on_progress), async move { reached.notified().await })
}

pub(crate) async fn run(build: Build, repository: &Repository) -> Result<Built, Error> {
    build.run(repository, no_progress()).await
}

/// Reads every record of a local version through RocksDB.
pub(crate) fn records(repository: &Repository, manifest: &Manifest) -> BTreeMap<String, String> {
    let mut records = BTreeMap::new();
    for entry in &manifest.shards {
        let dir = repository.local_shard(manifest.version, entry.index).unwrap();
        let shard = Shard::open(&dir, &OpenOptions::default()).unwrap();
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let _ = shard
            .scan_from(Bound::Unbounded, |key, value| {
                assert!(records.insert(text(key), text(value)).is_none(), "a key in two shards");
                ControlFlow::Continue(())
            })
            .unwrap();
    }
    records
}

pub(crate) fn verify(repository: &Repository, manifest: &Manifest) -> Result<(), dataset::verify::Error> {
    manifest.shards.iter().try_for_each(|shard| {
        let dir = repository.local_shard(manifest.version, shard.index).unwrap();
        dataset::verify::shard(&dir, manifest, shard, &mut |_| ControlFlow::Continue(()))
    })
}

pub(crate) fn error_chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        text += &format!(": {error}");
        cause = error.source();
    }
    text
}

/// Polls a future a fixed number of times and then drops it, to simulate a kill.
pub(crate) struct KillAfter<'a, F> {
    pub(crate) inner: Pin<&'a mut F>,
    pub(crate) polls: u32,
}

impl<F: Future> Future for KillAfter<'_, F> {
    type Output = Option<F::Output>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        if self.polls == 0 {
            return Poll::Ready(None);
        }
        self.polls -= 1;
        self.inner.as_mut().poll(context).map(Some)
    }
}

pub(crate) fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy(&entry.path(), &target);
        } else {
            fs::copy(entry.path(), target).unwrap();
        }
    }
}

/// Runs a future on a new runtime, then waits for any requests that it left in flight. This is realistic, because the
/// requests of a killed process can still reach storage.
pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(future)
}
