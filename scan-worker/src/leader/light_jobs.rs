//! Selects the *light* jobs, which take only part of a slot. Does no I/O.
//!
//! A quick scan spends most of its time waiting for a bucket, so one job per scanner would leave the scanners idle. A
//! light job takes shares of a slot for its expected memory or scanner time, whichever needs more. Slow scans take
//! whole slots, or a worker would hold jobs that others could start sooner.
//!
//! A scan also becomes light once it waits only for its hashes. A large file may be alone in its segment, so the files
//! that fill the [lanes](hashing::Lanes) must come from more jobs than there are slots.

use std::{collections::BTreeMap, time::Duration};

use protocol::v1::{self, ruleset_result::Verdict};
use tokio::time::Instant;
use types::LeaseId;

use crate::{
    origin::Bucket,
    pool::{FILE_BYTES_PER_INDEX_BYTE, Meter},
};

/// Number of shares in a slot.
pub(super) const SHARES_PER_SLOT: u32 = 64;
/// Memory for the inputs of a job with one share.
const BYTES_PER_SHARE: u64 = 1 << 20;
/// Scanner time for a job with one share. The light jobs of a slot need at most 2 s together.
const TIME_PER_SHARE: Duration = Duration::from_micros(31_250);
/// Memory for a file's manifest entry, hashes and identities.
const BYTES_PER_FILE: u64 = 512;
/// Memory for an earlier finding.
const BYTES_PER_FINDING: u64 = 4 << 10;
/// Memory for the identity of an archive member.
const BYTES_PER_MEMBER: u64 = 256;
/// Lower bound for the scanner time of a scan, so that a tiny segment does not predict that a large one takes no time.
const MIN_SCANNER_TIME: Duration = Duration::from_millis(1);
/// Maximum cost of a quick scan, and the time for which it predicts similar scans.
const QUICK: Duration = Duration::from_millis(500);
/// Minimum shares of a job while new files arrive. More jobs would keep the cores busy, and delay each step of an alert.
const MIN_SHARES_NEAR_LIVE_JOBS: u64 = 16;
/// Time after a live job in which further ones are expected.
const LIVE_PERIOD: Duration = Duration::from_secs(2);
/// Maximum number of remembered grants. Those that end without a result are forgotten only at this limit.
const MAX_GRANTS: usize = 16_384;

/// The properties that decide a scan's cost per file and per byte. Scans of one kind predict each other.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Kind {
    tenant: String,
    corpus: String,
    /// Each ruleset's ID, with the numbers of the version that the segment has and the version that it gets.
    versions: Vec<(u32, Option<u32>, Option<u32>)>,
    is_indexed: bool,
    is_full_rescan: bool,
}

impl Kind {
    fn new(job: &v1::ScanJob) -> Self {
        let key = job.corpus.as_ref().and_then(|corpus| corpus.key.as_ref());
        let number = |version: Option<&v1::VersionRef>| version.map(|version| version.number);
        let mut versions = Vec::new();
        for target in &job.targets {
            versions.push((target.ruleset_id, number(target.from.as_ref()), number(target.to.as_ref())));
        }
        Self {
            tenant: key.map(|key| key.tenant.clone()).unwrap_or_default(),
            corpus: key.map(|key| key.name.clone()).unwrap_or_default(),
            versions,
            is_indexed: job.index_format != 0,
            is_full_rescan: job.is_full_rescan,
        }
    }
}

/// The size of a segment.
#[derive(Clone, Copy, Debug)]
struct Size {
    files: u64,
    bytes: u64,
}

impl Size {
    fn new(job: &v1::ScanJob) -> Option<Self> {
        job.segment.as_ref().map(|segment| Self { files: segment.files.into(), bytes: segment.bytes })
    }
}

/// The needs of a completed scan that its grant does not show.
#[derive(Clone, Copy, Debug)]
pub(super) struct Needs {
    scanner_time: Duration,
    /// Number of archive members whose identities were in memory.
    members: u64,
}

impl Needs {
    /// Returns the needs of a scan, or `None` if it failed for a ruleset. A failure predicts nothing about other scans.
    pub(super) fn of_completed(results: &[v1::RulesetResult], meter: &Meter) -> Option<Self> {
        let is_completed = results.iter().all(|result| matches!(result.verdict, Some(Verdict::Done(_))));
        is_completed.then(|| Self { scanner_time: meter.scanner_time(), members: meter.members() })
    }
}

#[derive(Debug)]
struct QuickScan {
    ended_at: Instant,
    size: Size,
    needs: Needs,
}

impl QuickScan {
    /// Returns the shares for the scanner time that a similar scan of this `size` is expected to take.
    fn time_shares(&self, size: Size) -> u64 {
        let micros = self.needs.scanner_time.max(MIN_SCANNER_TIME).as_micros();
        let scaled = |new: u64, old: u64| micros * u128::from(new) / u128::from(old.max(1));
        let expected = scaled(size.files, self.size.files).max(scaled(size.bytes, self.size.bytes));
        u64::try_from(expected.div_ceil(TIME_PER_SHARE.as_micros())).unwrap_or(u64::MAX)
    }

    /// Returns the number of archive members that a similar segment of this `size` is expected to have.
    fn members(&self, size: Size) -> u64 {
        self.needs.members.saturating_mul(size.bytes) / self.size.bytes.max(1)
    }
}

/// Returns the number of archive members in the segment's earlier results. A new ruleset has none.
fn recorded_members(job: &v1::ScanJob) -> u64 {
    let mut most = 0;
    for archives in job.targets.iter().filter_map(|target| target.archives.as_ref()) {
        let listed = archives.listed.iter().map(|archive| archive.members);
        most = most.max(listed.fold(archives.members, u64::saturating_add));
    }
    most
}

/// Returns the memory that a scan needs for its inputs, with the identities of this many archive members.
fn memory(job: &v1::ScanJob, size: Size, members: u64) -> u64 {
    let findings: u64 = job.targets.iter().map(|target| u64::from(target.prior_findings)).sum();
    let rest = size.files * BYTES_PER_FILE + findings * BYTES_PER_FINDING + size.bytes / FILE_BYTES_PER_INDEX_BYTE;
    members.saturating_mul(BYTES_PER_MEMBER).saturating_add(rest)
}

/// A scan that has not reported a result.
#[derive(Debug)]
struct RunningScan {
    kind: Kind,
    size: Size,
    /// The memory for its inputs, as far as its grant shows it.
    memory: u64,
}

/// Predicts which scans are light from the scans that have just ended.
#[derive(Debug, Default)]
pub(super) struct LightJobs {
    has_remote_storage: bool,
    granted: BTreeMap<LeaseId, RunningScan>,
    /// The latest scan of each kind, if that was quick.
    quick_scans: BTreeMap<Kind, QuickScan>,
    last_live_grant: Option<Instant>,
}

impl LightJobs {
    pub(super) fn new(storage_url: &str) -> Self {
        Self { has_remote_storage: Bucket::is_url(storage_url), ..Self::default() }
    }

    pub(super) fn record_grant(&mut self, lease: LeaseId, grant: &v1::Grant, now: Instant) {
        if grant.in_live_slot || grant.is_live_scan {
            self.last_live_grant = Some(now);
        }
        let Some(v1::grant::Job::Scan(job)) = &grant.job else { return };
        let Some(size) = Size::new(job) else { return };
        let memory = memory(job, size, recorded_members(job));
        self.granted.insert(lease, RunningScan { kind: Kind::new(job), size, memory });
        if self.granted.len() > MAX_GRANTS {
            self.granted.pop_first();
        }
    }

    /// Records the end of a scan. Its `cost` is its scanner time plus the time that it waited for storage.
    pub(super) fn record_scan(&mut self, lease: LeaseId, cost: Duration, needs: Option<Needs>, now: Instant) {
        let Some(RunningScan { kind, size, .. }) = self.granted.remove(&lease) else { return };
        self.quick_scans.retain(|other, scan| *other != kind && now - scan.ended_at <= QUICK);
        if let Some(needs) = needs
            && cost <= QUICK
        {
            self.quick_scans.insert(kind, QuickScan { ended_at: now, size, needs });
        }
    }

    /// Returns the shares of a slot that a job takes, or `None` if it takes a whole slot.
    pub(super) fn shares(&self, grant: &v1::Grant, now: Instant) -> Option<u32> {
        let Some(v1::grant::Job::Scan(job)) = &grant.job else { return None };
        let waits = self.has_remote_storage || job.corpus.as_ref().is_some_and(|corpus| Bucket::is_url(&corpus.url));
        if !waits || grant.attempt != 1 || grant.in_live_slot || grant.is_live_scan {
            return None;
        }
        let similar = self.quick_scans.get(&Kind::new(job)).filter(|scan| now - scan.ended_at <= QUICK)?;
        let size = Size::new(job)?;
        let members = recorded_members(job).max(similar.members(size));
        self.shares_for(memory(job, size, members), similar.time_shares(size), now)
    }

    /// Like [`Self::shares`], for a running scan that needs no more scanner time.
    pub(super) fn shares_after_scans(&self, lease: LeaseId, now: Instant) -> Option<u32> {
        self.shares_for(self.granted.get(&lease)?.memory, 0, now)
    }

    fn shares_for(&self, memory: u64, time_shares: u64, now: Instant) -> Option<u32> {
        let expects_live_jobs = self.last_live_grant.is_some_and(|at| now - at <= LIVE_PERIOD);
        let min_shares = if expects_live_jobs { MIN_SHARES_NEAR_LIVE_JOBS } else { 1 };
        let shares = memory.div_ceil(BYTES_PER_SHARE).max(time_shares).max(min_shares);
        u32::try_from(shares).ok().filter(|shares| *shares < SHARES_PER_SLOT)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BUCKET: &str = "s3://bucket";

    fn scan(files: u32, mib: u64, prior_findings: u32) -> v1::Grant {
        let job = v1::ScanJob {
            segment: Some(v1::Segment { files, bytes: mib << 20, ..Default::default() }),
            targets: vec![v1::ScanTarget { prior_findings, ..Default::default() }],
            ..Default::default()
        };
        v1::Grant { attempt: 1, job: Some(v1::grant::Job::Scan(job)), ..Default::default() }
    }

    fn changed(mut grant: v1::Grant, change: impl FnOnce(&mut v1::ScanJob)) -> v1::Grant {
        let Some(v1::grant::Job::Scan(job)) = &mut grant.job else { panic!() };
        change(job);
        grant
    }

    fn record(jobs: &mut LightJobs, grant: &v1::Grant, cost: Duration, scanner_ms: u64, now: Instant) {
        let needs = Needs { scanner_time: Duration::from_millis(scanner_ms), members: 0 };
        record_needs(jobs, grant, cost, Some(needs), now);
    }

    fn record_needs(jobs: &mut LightJobs, grant: &v1::Grant, cost: Duration, needs: Option<Needs>, now: Instant) {
        let lease = LeaseId::from(v1::LeaseId::default());
        jobs.record_grant(lease, grant, now);
        jobs.record_scan(lease, cost, needs, now);
    }

    fn after_quick_scan(url: &str, grant: &v1::Grant, scanner_ms: u64, now: Instant) -> LightJobs {
        let mut jobs = LightJobs::new(url);
        record(&mut jobs, grant, QUICK, scanner_ms, now);
        jobs
    }

    #[test]
    fn job_that_reads_no_files_takes_shares_for_its_memory() {
        let now = Instant::now();
        let jobs = after_quick_scan(BUCKET, &scan(4_096, 256, 0), 0, now);
        for (grant, shares) in [
            (scan(1, 1, 0), Some(1)),
            (scan(4_096, 256, 0), Some(3)),
            (scan(4_096, 4_096, 0), Some(18)),
            (scan(4_096, 256, 2_560), Some(13)),
            (scan(1, 1, 16_384), None),
        ] {
            assert_eq!(jobs.shares(&grant, now), shares, "{grant:?}");
        }
    }

    #[test]
    fn job_takes_shares_for_its_recorded_or_expected_archive_members() {
        let now = Instant::now();
        let plain = scan(64, 64, 0);
        let mut jobs = after_quick_scan(BUCKET, &plain, 0, now);
        assert_eq!(jobs.shares(&plain, now), Some(1));
        let listed = vec![v1::ListedArchive { members: 24_000, ..Default::default() }];
        let archives = v1::SegmentArchives { members: 40_000, listed, ..Default::default() };
        let jars = changed(plain.clone(), |job| job.targets[0].archives = Some(archives));
        assert_eq!(jobs.shares(&jars, now), Some(16));

        record_needs(&mut jobs, &plain, QUICK, Some(Needs { scanner_time: Duration::ZERO, members: 64_000 }), now);
        assert_eq!(jobs.shares(&plain, now), Some(16));
        assert_eq!(jobs.shares(&scan(128, 128, 0), now), Some(32));
    }

    #[test]
    fn fewer_jobs_share_a_slot_while_new_files_arrive() {
        let start = Instant::now();
        let small = scan(1, 1, 0);
        let mut jobs = LightJobs::new(BUCKET);
        record(&mut jobs, &v1::Grant { is_live_scan: true, ..small.clone() }, QUICK, 0, start);
        for (now, shares) in [(start + LIVE_PERIOD, 16), (start + LIVE_PERIOD * 2, 1)] {
            record(&mut jobs, &small, QUICK, 0, now);
            assert_eq!(jobs.shares(&small, now), Some(shares));
        }
    }

    #[test]
    fn running_scan_that_waits_for_hashes_takes_shares_for_its_memory() {
        let now = Instant::now();
        let lease = LeaseId::from(v1::LeaseId::default());
        let mut jobs = LightJobs::new("file:///storage");
        for (grant, shares) in
            [(scan(1, 200, 0), Some(1)), (scan(4_096, 256, 2_560), Some(13)), (scan(1, 1, 16_384), None)]
        {
            jobs.record_grant(lease, &grant, now);
            assert_eq!((jobs.shares(&grant, now), jobs.shares_after_scans(lease, now)), (None, shares));
            jobs.record_scan(lease, QUICK, None, now);
            assert_eq!(jobs.shares_after_scans(lease, now), None);
        }
    }

    #[test]
    fn failed_scan_predicts_nothing() {
        let now = Instant::now();
        let grant = scan(1, 1, 0);
        let done = Verdict::Done(v1::ScanDone::default());
        for (verdict, shares) in [(done, Some(1)), (Verdict::Hindered("no answer".to_owned()), None)] {
            let mut jobs = after_quick_scan(BUCKET, &grant, 0, now);
            let results = [v1::RulesetResult { verdict: Some(verdict), ..Default::default() }];
            record_needs(&mut jobs, &grant, QUICK, Needs::of_completed(&results, &Meter::default()), now);
            assert_eq!(jobs.shares(&grant, now), shares);
        }
    }

    #[test]
    fn job_that_scans_takes_shares_for_its_expected_time() {
        let now = Instant::now();
        let jobs = after_quick_scan(BUCKET, &scan(512, 32, 0), 250, now);
        for (grant, shares) in [
            (scan(1, 1, 0), Some(1)),
            (scan(512, 32, 0), Some(8)),
            (scan(1_024, 1, 0), Some(16)),
            (scan(1, 128, 0), Some(32)),
            (scan(4_096, 256, 0), None),
        ] {
            assert_eq!(jobs.shares(&grant, now), shares, "{grant:?}");
        }
        let jobs = after_quick_scan(BUCKET, &scan(1, 1, 0), 0, now);
        assert_eq!(jobs.shares(&scan(4_096, 256, 0), now), None);
    }

    #[test]
    fn scan_predicts_only_those_of_its_kind() {
        let now = Instant::now();
        let ours = scan(1, 1, 0);
        let corpus = |tenant: &str, name: &str| {
            let key = Some(v1::Key { tenant: tenant.to_owned(), name: name.to_owned() });
            Some(v1::CorpusRef { key, ..Default::default() })
        };
        let version = Some(v1::VersionRef { number: 2, ..Default::default() });
        for other in [
            changed(ours.clone(), |job| job.corpus = corpus("red", "")),
            changed(ours.clone(), |job| job.corpus = corpus("", "files")),
            changed(ours.clone(), |job| job.targets[0].ruleset_id = 7),
            changed(ours.clone(), |job| job.targets[0].from.clone_from(&version)),
            changed(ours.clone(), |job| job.targets[0].to.clone_from(&version)),
            changed(ours.clone(), |job| job.index_format = 1),
            changed(ours.clone(), |job| job.is_full_rescan = true),
        ] {
            let mut jobs = after_quick_scan(BUCKET, &ours, 0, now);
            assert_eq!(jobs.shares(&other, now), None, "{other:?}");
            record(&mut jobs, &other, QUICK * 2, 0, now);
            assert_eq!(jobs.shares(&ours, now), Some(1), "{other:?}");
        }
    }

    #[test]
    fn only_a_first_attempt_that_follows_a_quick_scan_on_a_bucket_is_light() {
        let now = Instant::now();
        let small = scan(1, 1, 0);
        assert_eq!(after_quick_scan("file:///data", &small, 0, now).shares(&small, now), None);

        let mut jobs = after_quick_scan(BUCKET, &small, 0, now);
        assert_eq!(jobs.shares(&small, now), Some(1));
        assert_eq!(jobs.shares(&small, now + QUICK * 2), None);
        for grant in [
            v1::Grant { attempt: 2, ..small.clone() },
            v1::Grant { in_live_slot: true, ..small.clone() },
            v1::Grant { is_live_scan: true, ..small.clone() },
        ] {
            assert_eq!(jobs.shares(&grant, now), None, "{grant:?}");
        }
        record(&mut jobs, &small, QUICK * 2, 0, now);
        assert_eq!(jobs.shares(&small, now), None);
    }
}
