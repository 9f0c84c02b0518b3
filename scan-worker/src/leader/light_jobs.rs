//! Selects the *light* jobs, which take only a quarter of a slot. Does no I/O.
//!
//! A quick scan of a small segment spends most of its time waiting for a bucket, so one job per scanner would leave the
//! scanners idle. Slow scans take whole slots, or a worker would hold jobs that others could start sooner.

use std::{collections::BTreeMap, time::Duration};

use protocol::v1;
use tokio::time::Instant;
use types::{BASE_SEGMENT_BYTES, LeaseId, MAX_SEGMENT_FILES};

use crate::origin::Bucket;

/// Number of light jobs that share a slot. Together they have no more files and bytes than one full segment.
pub(super) const PER_SLOT: usize = 4;
const MAX_FILES: usize = MAX_SEGMENT_FILES / PER_SLOT;
const MAX_BYTES: u64 = BASE_SEGMENT_BYTES / PER_SLOT as u64;
/// Maximum number of earlier findings that a light job loads.
const MAX_FINDINGS: u64 = 4_096;
/// Maximum cost of a quick scan, and the time for which it predicts that further scans are quick.
const QUICK: Duration = Duration::from_millis(500);
/// Maximum number of remembered grants. Those that end without a result are forgotten only at this limit.
const MAX_GRANTS: usize = 4_096;

#[derive(Debug, Default)]
pub(super) struct LightJobs {
    has_remote_storage: bool,
    /// The tenant of each granted scan.
    tenants: BTreeMap<LeaseId, String>,
    /// The end of each tenant's latest scan, if that was quick.
    quick_scan_at: BTreeMap<String, Instant>,
}

impl LightJobs {
    pub(super) fn new(storage_url: &str) -> Self {
        Self { has_remote_storage: Bucket::is_url(storage_url), ..Self::default() }
    }

    pub(super) fn record_grant(&mut self, lease: LeaseId, grant: &v1::Grant) {
        let Some(v1::grant::Job::Scan(job)) = &grant.job else { return };
        self.tenants.insert(lease, tenant(job).to_owned());
        if self.tenants.len() > MAX_GRANTS {
            self.tenants.pop_first();
        }
    }

    pub(super) fn record_scan(&mut self, lease: LeaseId, cost: Duration, now: Instant) {
        let Some(tenant) = self.tenants.remove(&lease) else { return };
        self.quick_scan_at.retain(|other, at| *other != tenant && now - *at <= QUICK);
        self.quick_scan_at.extend((cost <= QUICK).then_some((tenant, now)));
    }

    pub(super) fn is_light(&self, grant: &v1::Grant, now: Instant) -> bool {
        let Some(v1::grant::Job::Scan(job)) = &grant.job else { return false };
        let waits = self.has_remote_storage || job.corpus.as_ref().is_some_and(|corpus| Bucket::is_url(&corpus.url));
        let is_quick = grant.attempt == 1 && self.quick_scan_at.get(tenant(job)).is_some_and(|at| now - *at <= QUICK);
        let is_small = job.segment.as_ref().is_some_and(|it| it.files as usize <= MAX_FILES && it.bytes <= MAX_BYTES)
            && job.targets.iter().map(|target| u64::from(target.prior_findings)).sum::<u64>() <= MAX_FINDINGS;
        waits && is_quick && is_small && !grant.in_live_slot && !grant.is_live_scan
    }
}

fn tenant(job: &v1::ScanJob) -> &str {
    job.corpus.as_ref().and_then(|corpus| corpus.key.as_ref()).map_or("", |key| key.tenant.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scan(files: u32, mib: u64, prior_findings: u32) -> v1::Grant {
        let job = v1::ScanJob {
            segment: Some(v1::Segment { files, bytes: mib << 20, ..Default::default() }),
            targets: vec![v1::ScanTarget { prior_findings, ..Default::default() }],
            ..Default::default()
        };
        v1::Grant { attempt: 1, job: Some(v1::grant::Job::Scan(job)), ..Default::default() }
    }

    fn record(jobs: &mut LightJobs, grant: &v1::Grant, cost: Duration, now: Instant) {
        let lease = LeaseId::from(v1::LeaseId::default());
        jobs.record_grant(lease, grant);
        jobs.record_scan(lease, cost, now);
    }

    #[test]
    fn scan_predicts_only_those_of_its_tenant() {
        let (now, ours, mut theirs) = (Instant::now(), scan(1, 1, 0), scan(1, 1, 0));
        let Some(v1::grant::Job::Scan(job)) = &mut theirs.job else { panic!() };
        let key = Some(v1::Key { tenant: "red".to_owned(), name: "files".to_owned() });
        job.corpus = Some(v1::CorpusRef { key, ..Default::default() });
        let mut jobs = LightJobs::new("s3://bucket");
        for (grant, cost, is_ours_light) in
            [(&ours, QUICK, true), (&theirs, QUICK * 2, true), (&ours, QUICK * 2, false)]
        {
            record(&mut jobs, grant, cost, now);
            assert_eq!((jobs.is_light(&ours, now), jobs.is_light(&theirs, now)), (is_ours_light, false));
        }
    }

    #[test]
    fn only_a_small_scan_that_follows_a_quick_one_on_a_bucket_is_light() {
        let (now, small) = (Instant::now(), scan(1_024, 64, 4_096));
        let after_scan = |url: &str, cost: Duration| {
            let mut jobs = LightJobs::new(url);
            record(&mut jobs, &small, cost, now);
            jobs
        };
        let jobs = after_scan("s3://bucket", QUICK);
        assert!(jobs.is_light(&small, now));
        assert!(!jobs.is_light(&small, now + QUICK * 2));
        assert!(!after_scan("s3://bucket", QUICK * 2).is_light(&small, now));
        assert!(!after_scan("file:///data", QUICK).is_light(&small, now));

        assert!(!jobs.is_light(&v1::Grant { is_live_scan: true, ..small.clone() }, now));
        let (retry, live) = (v1::Grant { attempt: 2, ..small.clone() }, v1::Grant { in_live_slot: true, ..small });
        for grant in [scan(1_025, 1, 0), scan(1, 65, 0), scan(1, 1, 4_097), retry, live] {
            assert!(!jobs.is_light(&grant, now), "{grant:?}");
        }
    }
}
