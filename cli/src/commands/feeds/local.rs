//! Provides the rules of a public feed without a cluster, from a cached copy that is updated once a day.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use feeds::{Limits, PublicFeed};
use local_scan::{FeedCache, FeedCopy, FeedFailure};
use scanner::bundle::Selected;
use serde::Serialize;
use types::Timestamp;

use super::{download, short_revision};
use crate::{
    dirs::feed_cache,
    render::{elapsed, one_line},
    report::notify,
    signals::Interrupted,
};

/// The age at which a copy is checked for an update.
const MAX_AGE: Duration = Duration::from_secs(24 * 3600);
/// The time after a failed update in which none is tried, so that a series of offline scans waits only once.
const RETRY_DELAY: Duration = Duration::from_secs(10 * 60);
const DOWNLOAD_LIMITS: Limits =
    Limits { time: Duration::from_secs(600), contact_time: Some(Duration::from_secs(30)), ..Limits::DEFAULT };
/// The limits of an update. They are short, because a scan can continue with the copy.
const UPDATE_LIMITS: Limits =
    Limits { time: Duration::from_secs(60), contact_time: Some(Duration::from_secs(5)), ..Limits::DEFAULT };

/// The revision of a feed that was used, as the receipt of a scan shows it.
#[derive(Clone, Debug, Serialize)]
pub(in crate::commands) struct UsedRevision {
    name: &'static str,
    revision: String,
    /// The last time at which the revision was known to be the newest.
    checked_at_ms: u64,
    /// Whether an update was due and failed.
    is_stale: bool,
}

/// Calls `compile` with the feed's files, and prints their age. A revision is cached only once it has compiled.
///
/// If an update fails, warns and uses the cached copy.
pub(in crate::commands) fn load<T>(
    feed: &'static PublicFeed,
    no_cache: bool,
    compile: impl Fn(&Selected) -> Result<T>,
) -> Result<(T, UsedRevision)> {
    let cache = if no_cache { None } else { feed_cache(feed.name) };
    let copy = cache.as_ref().and_then(FeedCache::copy).filter(|copy| copy.source == source_key(feed));
    let (Some(cache), Some(mut copy)) = (&cache, copy) else {
        if cache.is_none() && !no_cache {
            notify(format!(
                "warning: feed:{} is not cached, because no private cache directory can be used",
                feed.name
            ));
        }
        return load_first(feed, cache.as_ref(), compile);
    };
    let mut failure = None;
    if !is_within(copy.checked_at, MAX_AGE) {
        failure = cache.failure().filter(|failure| is_within(failure.at, RETRY_DELAY));
        if failure.is_none() {
            match update(feed, &mut copy, &compile) {
                Ok(compiled) => {
                    save(feed, cache, &copy);
                    let compiled = compiled.map_or_else(|| compile_copy(feed, &copy, &compile), Ok)?;
                    return Ok((compiled, report(feed, copy, None)));
                }
                Err(error) if error.is::<Interrupted>() => return Err(error),
                Err(error) => {
                    let failed = FeedFailure { at: findings::now(), reason: format!("{error:#}") };
                    // Without the record, the next scan only tries again sooner.
                    let _ = cache.save_failure(&failed);
                    failure = Some(failed);
                }
            }
        }
    }
    let compiled = compile_copy(feed, &copy, &compile)?;
    Ok((compiled, report(feed, copy, failure)))
}

/// Downloads a feed of which there is no copy.
fn load_first<T>(
    feed: &'static PublicFeed,
    cache: Option<&FeedCache>,
    compile: impl Fn(&Selected) -> Result<T>,
) -> Result<(T, UsedRevision)> {
    notify(format!("note: downloading feed:{} from {}", feed.name, feed.homepage));
    let (revision, files) = download::run(feed, None, DOWNLOAD_LIMITS).map_err(|error| {
        if error.is::<Interrupted>() {
            return error;
        }
        anyhow!(one_line(&format!("{error:#}"))).context(format!(
            "failed to download feed:{}, and there is no cached copy; check the network and HTTPS_PROXY, or pass a \
             ZIP file of {} as --rules",
            feed.name, feed.homepage
        ))
    })?;
    let files = files.context("the server returned no files")?;
    let copy = FeedCopy { source: source_key(feed), revision, checked_at: findings::now(), files };
    let compiled = compile_copy(feed, &copy, &compile)?;
    if let Some(cache) = cache {
        save(feed, cache, &copy);
    }
    Ok((compiled, report(feed, copy, None)))
}

/// Brings `copy` up to date, and returns the result of `compile` if the revision is new. Leaves `copy` unchanged on
/// failure.
fn update<T>(feed: &PublicFeed, copy: &mut FeedCopy, compile: impl Fn(&Selected) -> Result<T>) -> Result<Option<T>> {
    let (revision, files) = download::run(feed, Some(&copy.revision), UPDATE_LIMITS)?;
    let mut compiled = None;
    if let Some(files) = files {
        compiled =
            Some(compile(&files).with_context(|| format!("revision {} is unusable", short_revision(&revision)))?);
        copy.files = files;
    }
    copy.revision = revision;
    copy.checked_at = findings::now();
    Ok(compiled)
}

fn compile_copy<T>(feed: &PublicFeed, copy: &FeedCopy, compile: impl Fn(&Selected) -> Result<T>) -> Result<T> {
    compile(&copy.files)
        .with_context(|| format!("failed to load revision {} of feed:{}", short_revision(&copy.revision), feed.name))
}

fn save(feed: &PublicFeed, cache: &FeedCache, copy: &FeedCopy) {
    if let Err(error) = cache.save_copy(copy) {
        notify(format!("warning: failed to cache feed:{}: {error}", feed.name));
    }
}

/// Prints the revision, age and licence of the copy in use, and the reason why it was not updated.
fn report(feed: &'static PublicFeed, copy: FeedCopy, failure: Option<FeedFailure>) -> UsedRevision {
    let name = feed.name;
    let revision = short_revision(&copy.revision);
    let age = match age_of(copy.checked_at) {
        Some(age) if age.as_secs() < 60 => "less than a minute old".to_owned(),
        Some(age) => format!("{} old", elapsed(age)),
        None => "of unknown age".to_owned(),
    };
    notify(format!("note: feed:{name} is at revision {revision}, and this copy is {age}; licence: {}", feed.licence));
    if let Some(FeedFailure { reason, .. }) = &failure {
        let reason = one_line(reason);
        notify(format!("warning: feed:{name} is {age} and may lack new rules, because its update failed: {reason}"));
    }
    UsedRevision { name, revision: copy.revision, checked_at_ms: copy.checked_at.0, is_stale: failure.is_some() }
}

/// Returns the settings that decide which files a copy has. A later release may change them.
fn source_key(feed: &PublicFeed) -> String {
    format!("{} hash-lists={}", feed.source(), feed.hash_lists)
}

/// Returns the time since `time`, or `None` if the clock has been set back to before it.
fn age_of(time: Timestamp) -> Option<Duration> {
    findings::now().0.checked_sub(time.0).map(Duration::from_millis)
}

fn is_within(time: Timestamp, limit: Duration) -> bool {
    age_of(time).is_some_and(|age| age < limit)
}
