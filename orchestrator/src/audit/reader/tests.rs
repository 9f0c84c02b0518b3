use std::{fs, ops::RangeInclusive, path::PathBuf};

use scheduling::Stamp;
use types::Timestamp;

use super::*;
use crate::{audit::archive::Batch, raft::codec};

/// A state with its archive on a real disk.
struct Log {
    dir: tempfile::TempDir,
    store: Store,
    state: State,
    applied: u64,
    archived_through: u64,
}

impl Log {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&format!("file://{}", dir.path().display())).unwrap();
        Self { dir, store, state: State::default(), applied: 0, archived_through: 0 }
    }

    fn add(&mut self, tenant: &str, indexes: RangeInclusive<u64>) {
        let action = AuditAction::new("ada".to_owned(), "Scan/PutCorpus").with_change("created");
        let action = AuditAction { tenant: tenant.parse().ok(), archived_through: self.archived_through, ..action };
        for index in indexes {
            self.state.record(Stamp { index, at: Timestamp(index), first_slot: 0 }, action.clone(), &[]);
            self.applied = index;
        }
    }

    async fn archive(&mut self) {
        while let Some(batch) = Batch::next(&self.state, self.archived_through) {
            self.archived_through = batch.write(&self.store).await.unwrap();
        }
    }

    /// Returns a log with records 1 to 3 for tenant blue, 4 for the cluster and 5 to 13,000 for tenant red. The first
    /// 3,000 are evicted.
    async fn overflowed() -> Self {
        let mut log = Self::new();
        log.add("blue", 1..=3);
        log.add("", 4..=4);
        log.add("red", 5..=12_999);
        log.archive().await;
        log.add("red", 13_000..=13_000);
        assert_eq!(log.state.audit_after(0).next().unwrap().index, 3_001);
        log
    }

    fn path(&self, tenant: &str, first: u64, last: u64) -> PathBuf {
        let object = AuditObject { first, last, tenant: tenant.parse().ok() };
        self.dir.path().join(object.key(&self.state.audit_archive().unwrap().name))
    }

    /// Returns the indexes of the records, and the gaps.
    async fn read(&self, tenant: &str, after: u64) -> (Vec<u64>, Vec<v1::AuditGap>) {
        let all = read(self.store.clone(), (self.applied, &self.state), tenant.parse().ok(), after);
        let all: Vec<_> = all.collect().await;
        assert!(all.is_sorted_by_key(|record| record.index));
        let records = all.iter().filter(|record| record.gap.is_none()).map(|record| record.index);
        (records.collect(), all.iter().filter_map(|record| record.gap).collect())
    }
}

fn gap(after_index: u64, through_index: u64, records: u64) -> v1::AuditGap {
    v1::AuditGap { after_index, through_index, records, retryable: false }
}

#[tokio::test]
async fn evicted_records_are_read_from_the_archive() {
    let mut log = Log::overflowed().await;
    log.state = codec::decode(&codec::encode(&log.state).unwrap()).unwrap();
    assert_eq!(log.read("", 0).await, ((1..=13_000).collect(), vec![]));
    assert_eq!(log.read("", 1_500).await, ((1_501..=13_000).collect(), vec![]));
    assert_eq!(log.read("blue", 0).await, (vec![1, 2, 3], vec![]));
    assert_eq!(log.read("blue", 3).await, (vec![], vec![]));
}

#[tokio::test]
async fn archive_objects_are_fetched_concurrently() {
    let mut log = Log::overflowed().await;
    let bucket = testbucket::Bucket::new(log.dir.path());
    bucket.expect_concurrent_reads(3);
    log.store = bucket.store();
    assert_eq!(log.read("red", 0).await, ((5..=13_000).collect(), vec![]));
    assert_eq!(bucket.reads(), 3);
}

#[tokio::test]
async fn overlapping_objects_yield_each_record_once() {
    let mut log = Log::new();
    for _ in 0..3 {
        log.add("red", 1..=1);
    }
    log.archive().await;
    log.archived_through = 0; // a new leader
    log.add("red", 2..=10_100);
    log.archive().await;
    log.add("red", 10_101..=10_101);
    assert_eq!(log.read("", 0).await, ([1, 1].into_iter().chain(1..=10_101).collect(), vec![]));
}

#[tokio::test]
async fn lost_and_damaged_objects_are_reported_as_gaps() {
    let log = Log::overflowed().await;
    fs::remove_file(log.path("red", 1_001, 2_000)).unwrap();
    let blue = log.path("blue", 1, 3);
    let text = fs::read_to_string(&blue).unwrap();
    fs::write(&blue, &text[..text.len() - 10]).unwrap();

    let (records, gaps) = log.read("", 0).await;
    assert_eq!(records, [1, 2].into_iter().chain(4..=1_000).chain(2_001..=13_000).collect::<Vec<_>>());
    assert_eq!(gaps, [gap(1_000, 2_000, 1_000), gap(2, 3, 1)]);
    assert_eq!(log.read("blue", 0).await, (vec![1, 2], vec![gap(2, 3, 1)]));
    assert_eq!(log.read("red", 1_500).await.1, [gap(1_500, 2_000, 0)]);
    assert_eq!(log.read("", 2_000).await.1, []);
}

#[tokio::test]
async fn eviction_during_an_outage_is_a_gap_of_one_tenant() {
    let mut log = Log::new();
    log.add("blue", 1..=1);
    log.add("red", 2..=20_001);
    assert_eq!(log.read("blue", 0).await, (vec![1], vec![]));
    assert_eq!(log.read("red", 0).await, ((2_002..=20_001).collect(), vec![gap(0, 2_001, 2_000)]));
}

#[tokio::test]
async fn an_unreadable_archive_is_a_retryable_gap() {
    let mut log = Log::overflowed().await;
    // An empty mount point has neither the archive nor the marker.
    fs::remove_dir_all(log.dir.path().join("audit")).unwrap();
    log.store = log.store.clone().requiring_marker("markers/blue");
    let retryable = v1::AuditGap { retryable: true, ..gap(0, 3, 0) };
    assert_eq!(log.read("blue", 0).await, (vec![], vec![retryable]));
}

#[tokio::test]
async fn restored_cluster_reads_records_archived_after_its_backup() {
    const RESTORED: u64 = 1 << 32;
    let mut log = Log::new();
    log.add("red", 1..=2);
    let backup = log.state.clone();
    log.add("red", 3..=4);
    log.archive().await;
    (log.state, log.archived_through) = (backup, 0);
    log.add("red", RESTORED + 1..=RESTORED + 2);
    log.archive().await;
    assert_eq!(log.read("red", 0).await, (vec![1, 2, 3, 4, RESTORED + 1, RESTORED + 2], vec![]));
}

#[tokio::test]
async fn records_that_an_older_release_dropped_are_a_gap() {
    let mut log = Log::new();
    for index in 1..=10_005 {
        let stamp = Stamp { index, at: Timestamp(index), first_slot: 0 };
        log.state.record(stamp, AuditAction::automatic("Scan/PutCorpus"), &[]);
    }
    log.add("", 10_006..=10_006);
    assert_eq!(log.read("", 0).await, ((6..=10_006).collect(), vec![gap(0, 5, 0)]));
    assert_eq!(log.read("", 5).await.1, []);
}
