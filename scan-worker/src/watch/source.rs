//! Opens the event source of a watch.

use std::{env, path::PathBuf, sync::Arc, time::Duration};

use discovery::{
    Sink as _,
    inotify::{self, Directory},
    sqs::{self, Queue},
};
use protocol::v1;
use store::profiles::{Denied, Profile, Profiles};
use telemetry::chain;
use tokio::{sync::watch, time::sleep};
use types::Mount;

use super::sink::SessionSink;
use crate::{
    job::Corpus,
    origin::{Buckets, Origin, local_path, unmounted},
    profiles::CurrentProfiles,
    stall::{self, Call, Watchdog},
};

const MOUNT_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The mounts that a corpus's last listing recorded.
type Mounts = watch::Receiver<Vec<Mount>>;

/// Restricts which corpora the worker may watch. The same restrictions apply to listings.
#[derive(Clone, Debug)]
pub(crate) struct Limits {
    pub(crate) buckets_only: bool,
    pub(crate) profiles: CurrentProfiles,
    pub(crate) excluded_dirs: Vec<PathBuf>,
    pub(crate) storage_url: String,
    pub(crate) watchdog: Watchdog,
}

/// Runs a watch until the future is dropped. If the watch's settings are unusable, reports the error and stays idle.
pub(super) async fn run(watch: v1::Watch, limits: Limits, mounts: Mounts, sink: &SessionSink) -> ! {
    let Err(reason) = try_run(watch, limits, mounts, sink).await;
    sink.set_problem(Some(reason));
    std::future::pending().await
}

async fn try_run(watch: v1::Watch, limits: Limits, mounts: Mounts, sink: &SessionSink) -> Result<!, String> {
    let source = watch.source.unwrap_or_default();
    let corpus = Corpus::from_wire(watch.corpus.unwrap_or_default()).map_err(|error| chain(&error))?;
    match source.kind() {
        v1::EventSourceKind::Sqs => Box::pin(watch_queue(&source.queue_url, &corpus, limits.profiles, sink)).await,
        v1::EventSourceKind::Inotify => {
            let checking = check_mounts(corpus.clone(), limits.clone(), mounts, sink);
            tokio::select! {
                never = Box::pin(watch_directory(corpus, limits, sink)) => Ok(never),
                never = checking => Ok(never),
            }
        }
        v1::EventSourceKind::Unspecified | v1::EventSourceKind::Webhook => {
            Err("the worker does not support this event source; upgrade it".to_owned())
        }
    }
}

/// Watches a directory, as soon as the limits on stuck threads allow it.
async fn watch_directory(corpus: Corpus, limits: Limits, sink: &SessionSink) -> ! {
    let interval = limits.watchdog.interval();
    // The call lives as long as the callback, which the watching thread holds. If that thread outlives the watch, the
    // heartbeat stops and the thread counts as stuck.
    let call = loop {
        let activity = limits.watchdog.side_activity();
        activity.sync_scope(|| stall::open_corpus(&corpus.key.tenant, &corpus.url));
        if activity.may_start_files() {
            break Call::start(&activity);
        }
        sleep(MOUNT_CHECK_INTERVAL).await; // `check_mounts` reports the problem
    };
    let held = call.clone();
    let locate = move || {
        held.heartbeat().beat();
        locate(&corpus, &limits)
    };
    let mut watching = Box::pin(inotify::watch(Arc::new(locate), sink));
    loop {
        tokio::select! {
            never = &mut watching => return never,
            () = sleep(interval) => call.heartbeat().beat(),
        }
    }
}

/// Watches an SQS queue with the identity that reads the corpus. Starts again whenever the corpus's storage profile
/// changes.
async fn watch_queue(url: &str, corpus: &Corpus, mut profiles: CurrentProfiles, sink: &SessionSink) -> ! {
    let select = |profiles: &Profiles| match local_path(&corpus.url) {
        Some(_) => Ok(None),
        None => profiles.select(&corpus.key.tenant, &corpus.url).map(Option::<&Profile>::cloned),
    };
    loop {
        let profile = select(&profiles.borrow());
        let polling = async {
            match open_queue(url, &profile) {
                Ok(queue) => sqs::watch(&queue, sink).await,
                Err(reason) => sink.set_problem(Some(reason)),
            }
            std::future::pending().await
        };
        let changed = async { profiles.wait_for(|current| select(current) != profile).await.is_ok() };
        tokio::select! {
            never = polling => return never,
            true = changed => {}
        }
    }
}

fn open_queue(url: &str, profile: &Result<Option<Profile>, Denied>) -> Result<Queue, String> {
    let variables = env::vars_os().filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
    let queue = match profile.as_ref().map_err(Denied::to_string)? {
        Some(profile) => Queue::with_profile(url, profile),
        None => Queue::new(url, variables.collect()),
    };
    queue.map_err(|error| chain(&error))
}

/// Reports a problem while this worker lacks one of the corpus's volumes or gets no answer from it, so that the
/// leader can move the watch. Watching the empty mount point succeeds, but finds nothing.
async fn check_mounts(corpus: Corpus, limits: Limits, mounts: Mounts, sink: &SessionSink) -> ! {
    let buckets = Arc::new(Buckets::new(limits.buckets_only, limits.profiles.clone()));
    loop {
        let recorded = mounts.borrow().clone();
        let check = async {
            let origin = buckets.open_corpus(&corpus).await.ok()?;
            Some(unmounted::check_all(&recorded, &origin).await.err().map(|error| error.to_string()))
        };
        match limits.watchdog.side_activity().run(check).await {
            Ok(Some(problem)) => sink.set_unmounted(problem),
            Ok(None) => {} // the watch itself reports a directory that cannot be opened
            Err(reason) => sink.set_unmounted(Some(reason)),
        }
        sleep(MOUNT_CHECK_INTERVAL).await;
    }
}

/// Checks that the worker may read the corpus's directory, and returns the directory. Blocks the calling thread.
fn locate(corpus: &Corpus, limits: &Limits) -> Result<Directory, String> {
    let (Origin::Directory(_), Some(root)) = (open(corpus, limits)?, local_path(&corpus.url)) else {
        return Err("inotify can watch only a directory".to_owned());
    };
    let excluded = limits.excluded_dirs.iter().cloned().chain(local_path(&limits.storage_url)).collect();
    Ok(Directory { root, excluded })
}

fn open(corpus: &Corpus, limits: &Limits) -> Result<Origin, String> {
    let buckets = Buckets::new(limits.buckets_only, limits.profiles.clone());
    buckets.open(&corpus.key.tenant, &corpus.url, &corpus.approved_urls).map_err(|error| chain(&error))
}
