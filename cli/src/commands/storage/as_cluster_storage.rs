//! Checks the operations that a cluster needs, in a temporary folder that is then removed.
//!
//! The folder is opened as a store of its own, so the start-up probe also writes only there.

use std::{
    hash::{BuildHasher as _, RandomState},
    process,
};

use anyhow::Result;
use store::{CasResult, Store, keys};

use super::{
    as_corpus::check_pages,
    location::Location,
    report::{Failure, Outcome, Report, Success},
};
use crate::{report::notify, signals::Interrupt};

const CONTENT: &str = "Written by `dragnet storage check`. It is safe to delete.\n";
const PLAIN_KEY: &str = "plain";
const SWAPPED_KEY: &str = "swapped";

/// Runs the checks. Returns an error if a signal interrupts them, after removing the folder.
pub(super) async fn check(location: &Location, report: &mut Report) -> Result<()> {
    let folder = format!("dragnet-check-{:016x}", RandomState::new().hash_one(process::id()));
    let url = format!("{}/{folder}", location.store.url().trim_end_matches('/'));
    let interrupt = Interrupt::listen()?;
    let interrupted = tokio::select! {
        () = check_in(location, &url, report) => None,
        interrupted = interrupt.recv() => Some(interrupted),
    };
    let removed = location.request("s3:ListBucket and s3:DeleteObject", location.store.remove_dir(&folder)).await;
    if !report.add("delete", removed.map(|()| Success::Passed(format!("removed {folder}")))) {
        notify(format!("warning: objects may remain in {url}"));
    }
    interrupted.map_or(Ok(()), |interrupted| Err(interrupted.into()))
}

async fn check_in(location: &Location, url: &str, report: &mut Report) {
    let store = match write(location, url).await {
        Ok(store) => store,
        Err(failure) => {
            report.add("write", Err(failure));
            return;
        }
    };
    report.add("write", Ok(Success::Passed("wrote an object and read a range of it".to_owned())));
    if report.add("conditional writes", check_conditional_writes(location, &store).await)
        && store.local_root().is_none()
    {
        report.add("list new objects", check_pages(location, &store, [PLAIN_KEY, SWAPPED_KEY].len()).await);
        report.add("old versions", check_old_versions(location, &store).await);
    }
}

/// Overwrites an object twice, and looks for the version in between.
async fn check_old_versions(location: &Location, store: &Store) -> Outcome {
    let writes = async {
        let version = store.put_with_version(PLAIN_KEY, CONTENT.into()).await?;
        store.put(PLAIN_KEY, CONTENT.into()).await.map(|()| version)
    };
    let is_kept = match location.request("s3:PutObject", writes).await? {
        Some(version) => location.request("s3:GetObjectVersion", store.keeps_version(PLAIN_KEY, &version)).await,
        None => Ok(false),
    };
    Ok(match is_kept {
        Ok(true) => match location.store.expires_old_versions(&keys::heartbeat("")).await {
            Some(true) => Success::Passed("a lifecycle rule expires them".to_owned()),
            Some(false) | None => Success::Warning {
                problem: "the bucket has versioning, and a cluster overwrites its heartbeat 2,880 times a day",
                remedy: "add a lifecycle rule that expires noncurrent versions below this URL after 1 day; if it has \
                         one on S3, allow s3:GetLifecycleConfiguration",
            },
        },
        Ok(false) => Success::Passed("an overwritten object leaves none".to_owned()),
        Err(_) => Success::Skipped("the server rejects reads of a version"),
    })
}

/// Opens the folder, writes an object, and reads a part of it.
async fn write(location: &Location, url: &str) -> Result<Store, Failure> {
    let requests = async {
        let store = Store::open(url)?;
        store.put(PLAIN_KEY, CONTENT.into()).await.map(|()| store)
    };
    let store = location.request("s3:PutObject (and kms:GenerateDataKey with a KMS key)", requests).await?;
    if location.request("s3:GetObject", store.get_range(PLAIN_KEY, 2..9)).await? != CONTENT[2..9] {
        return Err(Failure::new("the object was read with other content", "check that no proxy changes responses"));
    }
    Ok(store)
}

/// Runs the start-up probe, which precedes a store's first conditional write, and then each kind of such writes.
async fn check_conditional_writes(location: &Location, store: &Store) -> Outcome {
    let requests = async {
        let created = [store.put_new(SWAPPED_KEY, "1".into()).await?, store.put_new(SWAPPED_KEY, "2".into()).await?];
        let version = store.get_versioned(SWAPPED_KEY).await?.map(|(_, version)| version);
        let current = store.compare_and_swap(SWAPPED_KEY, version.as_ref(), "3".into()).await?;
        let stale = store.compare_and_swap(SWAPPED_KEY, version.as_ref(), "4".into()).await?;
        let is_kept = store.get(SWAPPED_KEY).await? == "3";
        Ok(created == [true, false] && (current, stale) == (CasResult::Done, CasResult::Conflict) && is_kept)
    };
    if location.request("s3:PutObject and s3:GetObject", requests).await? {
        return Ok(Success::Passed("create-if-absent and compare-and-swap work".to_owned()));
    }
    let remedy = "check that no proxy caches objects, or keep the cluster's own data elsewhere";
    Err(Failure::new("conditional writes gave wrong results", remedy))
}
