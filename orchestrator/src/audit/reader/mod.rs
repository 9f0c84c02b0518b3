//! Reads the audit log in order, by merging the archive in object storage with the records in the replicated state.
//!
//! The archive is read a few objects at a time, and only if the state lacks some of the requested records.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use futures::{
    Stream, StreamExt as _,
    future::{join_all, ready},
    stream,
};
use objects::Object;
use protocol::v1;
use scheduling::{AuditAction, AuditEntry, AuditPosition, AuditRecord, State};
use store::{
    Store,
    keys::{self, AuditObject},
};
use tokio_util::sync::CancellationToken;
use tonic::Status;
use types::Tenant;

use super::{archive, gaps::GapDetector};
use crate::{backup::first_index_since_restore, proposer::actions::long_changes};

const STOPPING: &str = "the orchestrator is stopping";
/// Number of archive objects that are fetched at once. Each holds about 1,000 records at most.
const CONCURRENT_READS: usize = 16;

/// Streams the audit records whose log index is greater than `after`. Missing records are reported as gaps.
///
/// If `tenant` is set, only that tenant's records are included. `applied` is the index of the last log entry applied to
/// `state`.
pub(crate) fn read(
    store: Store,
    (applied, state): (u64, &State),
    tenant: Option<Tenant>,
    after: u64,
) -> impl Stream<Item = v1::AuditRecord> + use<> {
    let is_selected = |other: &Option<Tenant>| tenant.is_none() || *other == tenant;
    let evicted = state.audit_archive().into_iter().flat_map(|archive| &archive.evicted);
    let evicted: Vec<_> =
        evicted.filter(|(tenant, _)| is_selected(tenant)).map(|(tenant, last)| (tenant.clone(), *last)).collect();
    // After a restore, the archive also has records that the lost cluster wrote after its backup.
    let archive_through = evicted.iter().map(|(_, last)| last.index).fold(first_index_since_restore(applied), u64::max);
    let recent = state.audit_entries_after(after).filter(|entry| is_selected(&entry.record.action.tenant));
    let merging = recent.map(keyed).collect();
    let gaps = GapDetector::new(after, state.now());
    let ready: VecDeque<_> = gaps.dropped(state.audit_dropped_through()).into_iter().collect();
    let reader = Reader {
        store,
        archive: state.audit_archive().map(|archive| archive.name.clone()).filter(|_| after < archive_through),
        tenant,
        after,
        archive_through,
        objects: None,
        fetched: VecDeque::new(),
        merging,
        evicted,
        gaps,
        index: ready.back().map_or(after, |gap| gap.index),
        ready,
    };
    stream::unfold(reader, |mut reader| async move { Some((reader.next().await?, reader)) })
}

/// Ends `records` with an error when the node stops, so that the client can detect the truncation.
pub(crate) fn until_stopped<T>(
    records: impl Stream<Item = Result<T, Status>>,
    stop: CancellationToken,
) -> impl Stream<Item = Result<T, Status>> {
    let records = records.take_until(stop.clone().cancelled_owned());
    let end = stream::once(async move { stop.is_cancelled() });
    records.chain(end.filter_map(|is_stopped| ready(is_stopped.then(|| Err(Status::unavailable(STOPPING))))))
}

/// The sort key of an audit record: log index, tenant and record number. Duplicates of a record have the same key.
type Key = (u64, Option<Tenant>, u64);

struct Reader {
    store: Store,
    /// The name of the audit archive. `None` if the archive is not needed or cannot be read.
    archive: Option<String>,
    tenant: Option<Tenant>,
    after: u64,
    /// The last log index to read from the archive. The replicated state has all later records.
    archive_through: u64,
    /// The unread archive objects, sorted by their first log index. `None` until they are listed.
    objects: Option<VecDeque<AuditObject>>,
    /// The results of fetching the first of `objects`.
    fetched: VecDeque<Result<Option<Bytes>, store::Error>>,
    merging: BTreeMap<Key, AuditEntry>,
    /// For each tenant, the position of the last audit record that was evicted from the replicated state.
    ///
    /// The reader checks at the end that it has seen these records. Normal gap detection relies on a link from the next
    /// record, which may not exist.
    evicted: Vec<(Option<Tenant>, AuditPosition)>,
    gaps: GapDetector,
    /// The log index of the last record returned.
    index: u64,
    ready: VecDeque<v1::AuditRecord>,
}

impl Reader {
    async fn next(&mut self) -> Option<v1::AuditRecord> {
        if let Some(record) = self.ready.pop_front() {
            return Some(record);
        }
        if let Err(error) = self.load().await {
            self.archive = None;
            // This gap covers all others in its range.
            let gap = self.gaps.unreadable(self.index, self.archive_through, &error);
            self.gaps.ignore_through(self.archive_through);
            return Some(gap);
        }
        match self.merging.pop_first() {
            Some((_, mut entry)) => {
                long_changes::restore(&self.store, &mut entry.record.action).await;
                let (tenant, position) = (entry.record.action.tenant.clone(), entry.position());
                self.index = position.index;
                self.ready.extend(self.gaps.check(&tenant, entry.previous, self.index));
                self.gaps.observe(tenant, position);
                self.ready.push_back(to_wire(entry.record));
            }
            None => {
                self.evicted.sort_by_key(|(_, last)| last.index);
                let evicted = self.evicted.drain(..);
                let gaps =
                    evicted.filter_map(|(tenant, last)| self.gaps.check(&tenant, last, last.index.max(self.index)));
                self.ready.extend(gaps);
            }
        }
        self.ready.pop_front()
    }

    /// Loads every archive object that may hold the next audit record.
    async fn load(&mut self) -> Result<(), store::Error> {
        let Some(archive) = &self.archive else { return Ok(()) };
        if self.objects.is_none() {
            self.objects = Some(self.list(archive).await?);
        }
        let objects = self.objects.get_or_insert_default();
        while let Some(object) = objects.front() {
            if self.merging.first_key_value().is_some_and(|((next, ..), _)| *next < object.first) {
                break;
            }
            if self.fetched.is_empty() {
                let keys: Vec<_> = objects.iter().take(CONCURRENT_READS).map(|object| object.key(archive)).collect();
                let reads: Vec<_> = keys.iter().map(|key| self.store.get_optional(key)).collect();
                self.fetched = join_all(reads).await.into();
            }
            let bytes = self.fetched.pop_front().expect("the first object has been fetched")?;
            let wanted = self.after + 1..=self.archive_through;
            let (key, object) = (object.key(archive), object.clone());
            let records = Object::new(key, move |bytes| Ok::<_, !>(archive::decode(&object, &bytes)));
            let entries = records.decode_in_pool(bytes).await?.unwrap_or_default().into_iter();
            for (key, entry) in entries.filter(|entry| wanted.contains(&entry.record.index)).map(keyed) {
                self.merging.entry(key).or_insert(entry);
            }
            objects.pop_front();
        }
        Ok(())
    }

    async fn list(&self, archive: &str) -> Result<VecDeque<AuditObject>, store::Error> {
        let listed = self.store.list(&keys::audit_prefix(archive, self.tenant.as_ref())).await?;
        self.store.check_marker().await?; // an unmounted volume lists as empty
        let objects = listed.iter().filter_map(|object| AuditObject::parse(&object.key));
        let mut objects: Vec<_> =
            objects.filter(|object| object.last > self.after && object.first <= self.archive_through).collect();
        objects.sort_unstable_by_key(|object| object.first);
        Ok(objects.into())
    }
}

fn keyed(entry: AuditEntry) -> (Key, AuditEntry) {
    ((entry.record.index, entry.record.action.tenant.clone(), entry.position().number), entry)
}

fn to_wire(record: AuditRecord) -> v1::AuditRecord {
    let AuditRecord { index, at, action, refused } = record;
    let AuditAction { caller, tenant, call, about, digest, change, coalesced, denied: _, archived_through: _ } = action;
    v1::AuditRecord {
        index,
        at_ms: at.0,
        caller,
        tenant: tenant.map(|tenant| tenant.0.into()).unwrap_or_default(),
        call,
        about,
        digest: digest.map(|digest| digest.as_bytes().to_vec()).unwrap_or_default(),
        refused: refused.unwrap_or_default(),
        change,
        folded: coalesced,
        gap: None,
    }
}

#[cfg(test)]
mod tests;
