//! Checks that a location can be listed and read as a worker does it. Writes nothing.

use std::{collections::BTreeSet, io::Read as _};

use client::text::error_chain;
use corpus::{FileEntry, Source, display_key};
use futures::{StreamExt as _, TryStreamExt as _};
use store::{Entry, Read, ReadObserver, Store};

use super::{
    location::Location,
    report::{Failure, Outcome, Report, Success},
};
use crate::render::plural;

/// Number of files to list. The read check passes if any of them is readable, because a hunt counts the others.
const SAMPLE_FILES: usize = 8;
/// Number of objects to list in pages of one.
const PAGED_OBJECTS: usize = 3;

/// Runs the checks. Returns whether the location can be listed.
pub(super) async fn check(location: &Location, report: &mut Report) -> bool {
    let store = &location.store;
    if store.local_root().is_some() {
        return check_directory(store.url(), report);
    }
    let listing = store.entries().take(SAMPLE_FILES).try_collect::<Vec<_>>();
    match location.request("s3:ListBucket", listing).await {
        Ok(entries) => {
            report.add("list", Ok(listed(entries.len())));
            report.add("second page", check_pages(location, store, entries.len()).await);
            report.add("read", check_read(location, &entries).await);
            true
        }
        Err(failure) => report.add("list", Err(failure)),
    }
}

fn listed(files: usize) -> Success {
    Success::Passed(match files {
        0 => "the location is empty".to_owned(),
        SAMPLE_FILES => format!("listed the first {files} files"),
        _ => format!("listed {}", plural(files as u64, "file")),
    })
}

/// Lists `store`, which has at least `objects` objects, in pages of one.
pub(super) async fn check_pages(location: &Location, store: &Store, objects: usize) -> Outcome {
    let expected = objects.min(PAGED_OBJECTS);
    if expected < 2 {
        return Ok(Success::Skipped("a second page needs 2 objects"));
    }
    let list = async {
        let (mut keys, mut token, mut pages) = (Vec::new(), None, 0);
        loop {
            let (page, next) = store.list_page(token, 1).await?;
            keys.extend(page);
            (token, pages) = (next, pages + 1);
            if token.is_none() || (pages > 1 && keys.len() >= expected) {
                return Ok((keys, pages));
            }
        }
    };
    let (keys, pages) = location.request("s3:ListBucket", list).await?;
    let remedy = "upgrade the server, and check that no proxy caches listings or drops query strings";
    if keys.iter().collect::<BTreeSet<_>>().len() < keys.len() {
        Err(Failure::new("the server repeats objects on later pages", remedy))
    } else if keys.len() < expected {
        Err(Failure::new(format!("the listing ended after {} of at least {expected} objects", keys.len()), remedy))
    } else if pages == 1 {
        Ok(Success::Skipped("the server ignores the requested page size"))
    } else {
        Ok(Success::Passed(format!("listed {pages} pages")))
    }
}

async fn check_read(location: &Location, entries: &[Entry]) -> Outcome {
    let mut outcome = Ok(Success::Skipped("no listed file has content"));
    for entry in entries.iter().filter(|entry| entry.bytes > 0) {
        let Some(reason) = location.request("s3:GetObject", read_start(&location.store, entry)).await? else {
            return Ok(Success::Passed(format!("read {}", entry.key)));
        };
        let remedy = "grant the identity s3:GetObject, and kms:Decrypt if the objects have a KMS key, or the \
                      equivalent in your cloud; restore archived objects";
        outcome = Err(Failure::new(format!("failed to read {}: {reason}", entry.key), remedy));
    }
    outcome
}

/// Reads the first chunk of an object. Returns the reason if the object is unreadable.
async fn read_start(store: &Store, entry: &Entry) -> Result<Option<String>, store::Error> {
    let read = match store.read_if_unchanged(entry).await? {
        // Workers also scan an object that differs from its listing.
        Read::Gone => store.read_current(&entry.key, ReadObserver::new(|_| {})).await?.1,
        read => read,
    };
    match read {
        Read::Content(mut chunks) => chunks.try_next().await.map(|_| None),
        Read::Gone => Ok(Some("it is listed, but does not exist".to_owned())),
        Read::Unreadable(reason) => Ok(Some(reason)),
    }
}

fn check_directory(url: &str, report: &mut Report) -> bool {
    match list_directory(url) {
        Ok((source, files)) => {
            report.add("list", Ok(listed(files.len())));
            report.add("read", read_any_file(&source, &files));
            true
        }
        Err(failure) => report.add("list", Err(failure)),
    }
}

fn list_directory(url: &str) -> Result<(Source, Vec<FileEntry>), Failure> {
    let remedy = "choose a directory on a disk, and give this user read and execute permission on its directories";
    let failed = |error: corpus::Error| Failure::new(error_chain(&error), remedy);
    let source = Source::open(url).map_err(failed)?;
    let mut listing = source.list();
    let files: Vec<_> = listing.by_ref().take(SAMPLE_FILES).collect();
    if files.is_empty() && listing.finish().map_err(failed)?.skipped.unreadable > 0 {
        return Err(Failure::new("the directory's entries are unreadable", remedy));
    }
    Ok((source, files))
}

fn read_any_file(source: &Source, files: &[FileEntry]) -> Outcome {
    let Some(first) = files.first() else { return Ok(Success::Skipped("there is no file")) };
    let is_readable =
        |entry: &&FileEntry| source.open_file(entry, u64::MAX).is_ok_and(|mut file| file.read(&mut [0]).is_ok());
    match files.iter().find(is_readable) {
        Some(entry) => Ok(Success::Passed(format!("read {}", display_key(&entry.key)))),
        None => {
            let problem = format!("failed to read {}", display_key(&first.key));
            Err(Failure::new(problem, "give this user read permission on the files"))
        }
    }
}
