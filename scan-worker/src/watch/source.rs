//! Opens the event source of a watch.

use std::{convert::Infallible, env, path::PathBuf, sync::Arc, time::Duration};

use discovery::{
    Sink as _,
    inotify::{self, Directory},
    sqs::{self, Queue},
};
use protocol::v1;
use telemetry::chain;
use tokio::{sync::watch, task::spawn_blocking, time::sleep};
use types::Mount;
use url::Url;

use super::sink::SessionSink;
use crate::{
    job::Corpus,
    origin::{Buckets, Origin, unmounted},
};

const MOUNT_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The mounts that a corpus's last listing recorded.
type Mounts = watch::Receiver<Vec<Mount>>;

/// Restricts which local directories the worker may watch. The same restrictions apply to listings.
#[derive(Clone, Debug)]
pub(crate) struct Limits {
    pub(crate) buckets_only: bool,
    pub(crate) excluded_dirs: Vec<PathBuf>,
    pub(crate) storage_url: String,
}

/// Runs a watch until the future is dropped. If the watch's settings are unusable, reports the error and stays idle.
pub(super) async fn run(watch: v1::Watch, limits: Limits, mounts: Mounts, sink: &SessionSink) -> Infallible {
    let Err(reason) = try_run(watch, limits, mounts, sink).await;
    sink.set_problem(Some(reason));
    std::future::pending().await
}

async fn try_run(watch: v1::Watch, limits: Limits, mounts: Mounts, sink: &SessionSink) -> Result<Infallible, String> {
    let source = watch.source.unwrap_or_default();
    match source.kind() {
        v1::EventSourceKind::Sqs => {
            let variables =
                env::vars_os().filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
            let queue = Queue::new(&source.queue_url, variables.collect()).map_err(|error| chain(&error))?;
            Ok(sqs::watch(&queue, sink).await)
        }
        v1::EventSourceKind::Inotify => {
            let corpus = Corpus::from_wire(watch.corpus.unwrap_or_default()).map_err(|error| chain(&error))?;
            let checking = check_mounts(corpus.clone(), limits.buckets_only, mounts, sink);
            tokio::select! {
                never = inotify::watch(Arc::new(move || locate(&corpus, &limits)), sink) => Ok(never),
                never = checking => Ok(never),
            }
        }
        v1::EventSourceKind::Unspecified | v1::EventSourceKind::Webhook => {
            Err("the worker does not support this event source; upgrade it".to_owned())
        }
    }
}

/// Reports a problem while this worker lacks one of the corpus's volumes, so that the leader can move the watch.
/// Watching the empty mount point succeeds, but finds nothing.
async fn check_mounts(corpus: Corpus, buckets_only: bool, mounts: Mounts, sink: &SessionSink) -> Infallible {
    loop {
        let (url, approved_urls) = (corpus.url.clone(), corpus.approved_urls.clone());
        // The watch itself reports a directory that cannot be opened.
        if let Ok(Ok(origin)) = spawn_blocking(move || Buckets::new(buckets_only).open(&url, &approved_urls)).await {
            let recorded = mounts.borrow().clone();
            sink.set_unmounted(unmounted::check_all(&recorded, &origin).await.err().map(|error| error.to_string()));
        }
        sleep(MOUNT_CHECK_INTERVAL).await;
    }
}

/// Checks that the worker may read the corpus's directory, and returns the directory. Blocks the calling thread.
fn locate(corpus: &Corpus, limits: &Limits) -> Result<Directory, String> {
    let origin = Buckets::new(limits.buckets_only).open(&corpus.url, &corpus.approved_urls);
    let (Origin::Directory(_), Some(root)) = (origin.map_err(|error| chain(&error))?, local_path(&corpus.url)) else {
        return Err("inotify can watch only a directory".to_owned());
    };
    let excluded = limits.excluded_dirs.iter().cloned().chain(local_path(&limits.storage_url)).collect();
    Ok(Directory { root, excluded })
}

fn local_path(url: &str) -> Option<PathBuf> {
    Url::parse(url).ok().filter(|url| url.scheme() == "file")?.to_file_path().ok()
}
