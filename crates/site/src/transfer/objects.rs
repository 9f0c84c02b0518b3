//! Compares the objects of two cells, and copies them in batches.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    future::pending,
    time::Duration,
};

use futures::{
    StreamExt as _,
    future::{try_join, try_join_all},
    stream::FuturesUnordered,
};
use protocol::v1;
use scheduling::{ScanAttempt, TenantObject};
use store::keys;
use tonic::Status;
use types::Digest;

use super::{Link, throttle::Throttle};
use crate::{Cell, Limits, cell::failed_to, clock::race};

/// Maximum number of objects in one request for sizes or checksums. This bounds the work per request, as a checksum
/// reads about 128 KiB per object.
const KEYS_PER_STAT: usize = 500;
/// Maximum number of such requests that a cell gets at once.
const MAX_RUNNING_STATS: usize = 4;
/// Maximum number and total size of the objects in one batch. The controller holds each batch in memory. An object
/// above the size limit forms a batch by itself.
const BATCH: Amount = Amount { objects: 64, bytes: 4 << 20 };
/// Maximum number of batches that are copied concurrently. A cell reads 8 objects of a batch at a time.
const MAX_RUNNING_BATCHES: usize = 16;
/// Total size of the running batches at which no other one starts. Only oversized objects can reach it.
const MAX_RUNNING_BYTES: u64 = 256 << 20;
/// Maximum size of an object that a cell accepts.
const MAX_OBJECT_BYTES: u64 = 1 << 30;
/// Maximum number of attempts to copy an object while other writers keep changing it in the target cell.
const MAX_ATTEMPTS: usize = 4;
/// Maximum time that the copy loop sleeps before it rereads the move's rate limits. A changed rate limit takes effect
/// within this time.
const TICK: Duration = Duration::from_millis(250);

/// A number of objects and their total size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Amount {
    pub(super) objects: u64,
    pub(super) bytes: u64,
}

/// An object that must be copied, because the target cell's copy is missing or differs from the source cell's copy.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Difference {
    key: String,
    pub(super) bytes: u64,
    /// The checksum of the target cell's existing copy, if any.
    replaces: Option<Vec<u8>>,
}

pub(super) fn key(object: &TenantObject) -> String {
    match object {
        TenantObject::Ruleset(digest) => keys::ruleset(digest),
        TenantObject::Manifest(digest) => keys::manifest(digest),
        TenantObject::Hashes(digest) => keys::hashes(digest),
        TenantObject::Ctimes(digest) => keys::ctimes(digest),
        TenantObject::Identities(tenant, manifest) => keys::identities(tenant, manifest),
        TenantObject::ReportRecord(tenant, digest) => keys::report_record(tenant, digest),
        TenantObject::Catalog(digest) => keys::catalog(digest),
        TenantObject::Index(format, manifest) => keys::index(*format, manifest),
        TenantObject::Findings(ScanAttempt { ruleset, version, corpus, segment, lease }) => {
            keys::findings(ruleset, *version, corpus, *segment, *lease)
        }
        TenantObject::DatasetValues(ScanAttempt { ruleset, version, corpus, segment, lease }) => {
            keys::dataset_values(ruleset, *version, corpus, *segment, *lease)
        }
        TenantObject::RuleFailures(ScanAttempt { ruleset, version, corpus, segment, lease }) => {
            keys::rule_failures(ruleset, *version, corpus, *segment, *lease)
        }
    }
}

/// Returns whether workers may overwrite the object. This is true for objects that hold a segment's hashes, change
/// times or identities.
pub(super) fn is_mutable(key: &str) -> bool {
    keys::parse_manifest(key).is_some_and(|digest| keys::manifest(&digest) != key)
        || keys::parse_identities(key).is_some()
}

/// Returns whether the object is a content index that the target cell would reject for its size. A move treats it as
/// lost, and the segment's next scan builds it again.
fn is_left_behind(key: &str, bytes: u64) -> bool {
    bytes > MAX_OBJECT_BYTES && keys::parse_index(key).is_some()
}

/// Compares the given objects between the two cells, and copies any that differ. Applies no rate limit.
pub(super) async fn synchronize(link: &Link, keys: BTreeSet<String>) -> Result<(), Status> {
    let (_, mut differences) = compare(link, keys).await?;
    copy(link, &mut differences, || Limits::NONE, |_| {}).await
}

/// Compares the given objects between the two cells. Returns the keys found in the source cell, and the objects that
/// must be copied.
pub(super) async fn compare(
    link: &Link,
    keys: BTreeSet<String>,
) -> Result<(Vec<String>, BTreeSet<Difference>), Status> {
    let keys: Vec<_> = keys.into_iter().collect();
    let (mut existing, mut differences) = (Vec::new(), BTreeSet::new());
    for pages in keys.chunks(KEYS_PER_STAT * MAX_RUNNING_STATS) {
        let mut running = Vec::new();
        for page in pages.chunks(KEYS_PER_STAT) {
            running.push(compare_page(link, page));
        }
        for (found, differing) in try_join_all(running).await? {
            existing.extend(found);
            differences.extend(differing);
        }
    }
    Ok((existing, differences))
}

async fn compare_page(link: &Link, page: &[String]) -> Result<(Vec<String>, BTreeSet<Difference>), Status> {
    let (mut existing, mut differences) = (Vec::new(), BTreeSet::new());
    let (at_source, at_target) = stat_both(link, page, false).await?;
    let mut in_doubt = Vec::new();
    for v1::ObjectStat { key, bytes, .. } in at_source.into_values().filter(|it| !is_left_behind(&it.key, it.bytes)) {
        existing.push(key.clone());
        if !at_target.contains_key(&key) {
            differences.insert(Difference { key, bytes, replaces: None });
        } else if is_mutable(&key) {
            in_doubt.push(key);
        }
    }
    let (at_source, at_target) = stat_both(link, &in_doubt, true).await?;
    for v1::ObjectStat { key, bytes, sha256 } in at_source.into_values() {
        let replaces = at_target.get(&key).map(|object| object.sha256.clone());
        if replaces.as_ref() != Some(&sha256) {
            differences.insert(Difference { key, bytes, replaces });
        }
    }
    Ok((existing, differences))
}

type Stats = BTreeMap<String, v1::ObjectStat>;

async fn stat_both(link: &Link, keys: &[String], with_checksums: bool) -> Result<(Stats, Stats), Status> {
    if keys.is_empty() {
        return Ok((Stats::new(), Stats::new()));
    }
    let request = v1::StatObjectsRequest { id: Some(link.id.clone()), keys: keys.to_vec(), with_checksums };
    let source = stat(&*link.source, link.from.as_str(), request.clone());
    try_join(source, stat(&*link.target, link.to.as_str(), request)).await
}

async fn stat(cell: &dyn Cell, name: &str, request: v1::StatObjectsRequest) -> Result<Stats, Status> {
    let objects = cell.stat_objects(request).await.map_err(failed_to(format!("look up objects in cell {name}")))?;
    Ok(objects.into_iter().map(|object| (object.key.clone(), object)).collect())
}

/// Copies objects no faster than the current `limits`. After storing a batch, removes its objects from `remaining` and
/// calls `copied` with the batch's size.
pub(super) async fn copy(
    link: &Link,
    remaining: &mut BTreeSet<Difference>,
    limits: impl Fn() -> Limits,
    mut copied: impl FnMut(Amount),
) -> Result<(), Status> {
    // Shuffle the objects by sorting on a hash of the key. Key order would group small objects together, so the copy
    // would hit the object limit or the byte limit while leaving the other unused.
    let mut waiting: Vec<_> = remaining.iter().cloned().collect();
    waiting.sort_by_cached_key(|object| Digest::of(object.key.as_bytes()));
    let mut waiting = VecDeque::from(waiting);
    let mut throttle = Throttle::new(link.clock.elapsed());
    let (mut running, mut running_bytes) = (FuturesUnordered::new(), 0);
    while !remaining.is_empty() {
        let limits = limits();
        let has_room = running.len() < MAX_RUNNING_BATCHES && running_bytes < MAX_RUNNING_BYTES;
        let delay = if has_room && !waiting.is_empty() { throttle.delay(link.clock.elapsed(), limits) } else { TICK };
        if delay.is_zero() {
            let batch = take_batch(&mut waiting, throttle.step(limits, BATCH));
            let size = amount(&batch);
            throttle.charge(size);
            running_bytes += size.bytes;
            running.push(copy_batch(link, batch));
            continue;
        }
        let next = async { if running.is_empty() { pending().await } else { running.next().await } };
        let timer = async {
            link.clock.sleep(delay.min(TICK)).await;
            None
        };
        if let Some(batch) = race(next, timer).await.transpose()? {
            let size = amount(&batch);
            running_bytes -= size.bytes;
            for object in &batch {
                remaining.remove(object);
            }
            copied(size);
        }
    }
    Ok(())
}

/// Removes the next batch from `waiting`: the first object, plus as many following objects as fit within `max`.
fn take_batch(waiting: &mut VecDeque<Difference>, max: Amount) -> Vec<Difference> {
    let mut batch: Vec<Difference> = waiting.pop_front().into_iter().collect();
    while let Some(next) = waiting.front() {
        let size = amount(&batch);
        if size.objects >= max.objects || size.bytes + next.bytes > max.bytes {
            break;
        }
        batch.extend(waiting.pop_front());
    }
    batch
}

fn amount(batch: &[Difference]) -> Amount {
    Amount { objects: batch.len() as u64, bytes: batch.iter().map(|object| object.bytes).sum() }
}

/// Copies a batch of objects.
///
/// A concurrent writer may store an older version of an object in the target cell. After a write conflict, the object
/// is therefore compared again, and copied if it still differs.
async fn copy_batch(link: &Link, batch: Vec<Difference>) -> Result<Vec<Difference>, Status> {
    let mut left = batch.clone();
    for _ in 0..MAX_ATTEMPTS {
        let conflicts = copy_once(link, left).await?;
        let (_, differences) = compare(link, conflicts.into_iter().collect()).await?;
        if differences.is_empty() {
            return Ok(batch);
        }
        left = differences.into_iter().collect();
    }
    Err(Status::aborted(format!("objects in cell {} keep changing while they are copied", link.to)))
}

/// Makes one attempt to copy objects to the target cell. Returns the keys of those that were not written because the
/// target's copy changed after the cells were compared.
///
/// Even a delayed write cannot replace a newer version with an older one: the source is read after the comparison, and
/// the write requires that the target has not changed since.
async fn copy_once(link: &Link, objects: Vec<Difference>) -> Result<Vec<String>, Status> {
    let keys = objects.iter().map(|object| object.key.clone()).collect();
    let parts = link.source.read_objects(v1::ReadObjectsRequest { id: Some(link.id.clone()), keys }).await;
    let parts = parts.map_err(failed_to(format!("read objects from cell {}", link.from)))?;
    // The source leaves out objects that the tenant no longer needs.
    if parts.is_empty() {
        return Ok(Vec::new());
    }
    let overwrite = objects.iter().any(|object| object.replaces.is_some());
    let mutable = objects.into_iter().filter(|object| is_mutable(&object.key));
    let expected = mutable.map(|it| v1::ObjectStat { key: it.key, bytes: 0, sha256: it.replaces.unwrap_or_default() });
    let first =
        v1::WriteObjectsRequest { id: Some(link.id.clone()), overwrite, part: None, expected: expected.collect() };
    link.target.write_objects(first, parts).await.map_err(failed_to(format!("write objects to cell {}", link.to)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mutable_objects_have_mutable_keys() {
        let digest = Digest::of(b"manifest");
        let identities = TenantObject::Identities(types::Tenant::default(), digest);
        let objects = [TenantObject::Manifest(digest), TenantObject::Hashes(digest), identities];
        let answers = objects.map(|object| (object.is_mutable(), is_mutable(&key(&object))));
        assert_eq!(answers, [(false, false), (true, true), (true, true)]);
    }

    #[test]
    fn only_oversized_content_indexes_are_left_behind() {
        let digest = Digest::of(b"manifest");
        let (index, hashes) = (keys::index(3, &digest), keys::hashes(&digest));
        let objects = [(&index, 1 << 30), (&index, (1 << 30) + 1), (&hashes, 2 << 30)];
        assert_eq!(objects.map(|(key, bytes)| is_left_behind(key, bytes)), [false, true, false]);
    }

    #[test]
    fn batches_respect_the_limits() {
        let mut waiting: VecDeque<_> =
            [1, 1, 1, 50, 6, 4, 1].map(|bytes| Difference { key: String::new(), bytes, replaces: None }).into();
        let batches = std::iter::repeat_with(|| take_batch(&mut waiting, Amount { objects: 2, bytes: 10 }));
        let sizes: Vec<_> = batches.map(|batch| amount(&batch).bytes).take(6).collect();
        assert_eq!(sizes, [2, 1, 50, 10, 1, 0]);
    }
}
