//! Tests for fair sharing of worker time between tenants.

use std::collections::BTreeSet;

use types::{CorpusId, LeaseId};

use crate::{
    Command, Rejection, Share,
    tests::harness::{Job, Scenario},
};

/// A simulation of tenants' jobs on a fleet of workers, in virtual time.
struct Fleet {
    scenario: Scenario,
    slots: u32,
    tenants: Vec<Tenant>,
    running: BTreeSet<(u64, LeaseId)>,
    jobs: Vec<Job>,
}

struct Tenant {
    corpus: CorpusId,
    job_ms: u64,
    used_ms: u64,
}

impl Fleet {
    /// Creates one tenant per entry of `job_ms`, each with more work than can finish.
    fn new(slots: u32, job_ms: &[u64], segments: usize) -> Self {
        let mut scenario = Scenario::new();
        let tenants = job_ms.iter().enumerate().map(|(number, job_ms)| {
            let corpus = scenario.put_corpus(&format!("t{number}/files"));
            scenario.list(corpus, &vec![1; segments]);
            scenario.push(&format!("t{number}/rules"), &["a"]);
            Tenant { corpus, job_ms: *job_ms, used_ms: 0 }
        });
        let tenants = tenants.collect();
        Self { scenario, slots, tenants, running: BTreeSet::new(), jobs: Vec::new() }
    }

    fn set_share(&mut self, tenant: usize, share: Share) {
        let tenant = format!("t{tenant}").parse().unwrap();
        self.scenario.commit(Command::SetShare { tenant, share });
    }

    fn run_for(&mut self, ms: u64) {
        let end = self.scenario.now().0 + ms;
        loop {
            let free = self.slots - u32::try_from(self.running.len()).unwrap();
            for job in self.scenario.grant_many("fleet", free) {
                let tenant = self.tenants.iter().find(|tenant| tenant.corpus == job.corpus()).unwrap();
                // Durations vary from 50% to 150% of the mean.
                let duration_ms = tenant.job_ms / 2 + tenant.job_ms * u64::from(job.segment().0 % 11) / 10;
                self.running.insert((self.scenario.now().0 + duration_ms.max(1), job.lease));
                self.jobs.push(job);
            }
            let Some((at, lease)) = self.running.pop_first() else { return };
            if at > end {
                self.running.insert((at, lease));
                return;
            }
            self.scenario.wait_ms(at - self.scenario.now().0);
            let key = self.jobs.iter().position(|job| job.lease == lease).unwrap();
            let job = self.jobs.swap_remove(key);
            let granted_at = self.scenario.state.lease(lease).unwrap().granted_at;
            let tenant = self.tenants.iter_mut().find(|tenant| tenant.corpus == job.corpus()).unwrap();
            tenant.used_ms += at - granted_at.0;
            self.scenario.finish(&job);
        }
    }

    fn used(&self) -> Vec<f64> {
        self.tenants.iter().map(|tenant| tenant.used_ms as f64).collect()
    }
}

/// Computes Jain's fairness index: 1 for equal shares, 1/n if one has everything. Source: Jain, Chiu and Hawe,
/// DEC-TR-301, 1984.
fn jain_index(values: &[f64]) -> f64 {
    let sum: f64 = values.iter().sum();
    let squares: f64 = values.iter().map(|value| value * value).sum();
    sum * sum / (values.len() as f64 * squares)
}

#[test]
fn tenants_with_unequal_jobs_get_equal_time() {
    // Jobs take from 0.2 s to 20 s.
    let (stride, slots) = testkit::budget((7, 10), (1, 64));
    let job_ms: Vec<_> = (0..50).step_by(stride).map(|number| 200 + 8 * number * number).collect();
    let mut fleet = Fleet::new(slots, &job_ms, 4_000);
    fleet.run_for(400_000);
    let used = fleet.used();
    let fair = used.iter().sum::<f64>() / used.len() as f64;
    let least = used.iter().copied().fold(f64::MAX, f64::min);
    assert!(jain_index(&used) >= 0.98, "{} of {used:?}", jain_index(&used));
    assert!(least > 0.8 * fair, "{least} of {fair}");
}

#[test]
fn double_weight_gets_double_time() {
    let mut fleet = Fleet::new(10, &[300, 1_000, 3_000], 4_000);
    fleet.set_share(1, Share { weight: 200, max_jobs: None });
    fleet.run_for(300_000);
    let used = fleet.used();
    let [one, two, three] = [0, 1, 2].map(|tenant| used[tenant] / used.iter().sum::<f64>());
    assert!((0.23..0.27).contains(&one) && (0.47..0.53).contains(&two) && (0.23..0.27).contains(&three), "{used:?}");
}

/// Runs 1,000 jobs that each take 1 s and report the given costs. Returns the number of jobs per tenant.
fn jobs_per_tenant(costs_ms: [u64; 2]) -> [usize; 2] {
    let Fleet { mut scenario, tenants, .. } = Fleet::new(1, &[0, 0], 1_000);
    let mut jobs = [0; 2];
    for _ in 0..1_000 {
        let job = scenario.grant_to("w").unwrap();
        let tenant = tenants.iter().position(|tenant| tenant.corpus == job.corpus()).unwrap();
        scenario.wait_ms(1_000);
        scenario.cost(&job, costs_ms[tenant]);
        scenario.finish(&job);
        jobs[tenant] += 1;
    }
    jobs
}

#[test]
fn jobs_are_charged_their_reported_cost() {
    let [cheap, expensive] = jobs_per_tenant([100, 900]);
    assert!((890..=910).contains(&cheap), "{cheap} and {expensive}");
}

#[test]
fn extreme_costs_do_not_starve_a_tenant() {
    let [free, expensive] = jobs_per_tenant([0, 10]);
    assert!(expensive > 50, "{free} and {expensive}");
    let [endless, hour] = jobs_per_tenant([u64::MAX, 3_600_000]);
    assert!((450..=550).contains(&endless), "{endless} and {hour}");
}

#[test]
fn quota_applies_even_without_contention() {
    let mut fleet = Fleet::new(10, &[1_000], 100);
    fleet.set_share(0, Share { weight: 100, max_jobs: Some(3) });
    assert_eq!(fleet.scenario.grant_many("w", 10).len(), 3);
    assert_eq!(fleet.scenario.grant_many("w", 10).len(), 0);
    fleet.set_share(0, Share::default());
    assert_eq!(fleet.scenario.grant_many("w", 10).len(), 10);
}

#[test]
fn new_tenant_is_served_in_the_next_round() {
    let mut fleet = Fleet::new(4, &[1_000, 1_000, 1_000], 1_000);
    fleet.run_for(60_000);
    let late = fleet.scenario.put_corpus("late/files");
    fleet.scenario.list(late, &[1]);
    fleet.scenario.push("late/rules", &["a"]);
    let next: Vec<_> = fleet.scenario.grant_many("w", 4).iter().map(Job::corpus).collect();
    assert!(next.contains(&late), "{next:?}");
}

#[test]
fn listings_exceed_their_share_only_without_contention() {
    let mut scenario = Scenario::new();
    let ours = scenario.put_corpus("ours/files");
    scenario.list(ours, &[1; 5]);
    scenario.push("ours/rules", &["a"]);
    let theirs: Vec<_> = (0..20).map(|number| scenario.put_corpus(&format!("theirs/{number}"))).collect();
    // Request jobs one at a time, without finishing any.
    let order: Vec<_> = (0..16).map(|_| scenario.grant_to("w").unwrap().corpus()).collect();
    let listings = |order: &[CorpusId]| order.iter().filter(|corpus| theirs.contains(corpus)).count();
    assert_eq!(listings(&order[..10]), 5, "{order:?}");
    assert_eq!(listings(&order), 11, "the other tenant has no segments left");
}

#[test]
fn rejects_invalid_shares() {
    let mut scenario = Scenario::new();
    for share in [
        Share { weight: 0, max_jobs: None },
        Share { weight: 10_001, max_jobs: None },
        Share { weight: 1, max_jobs: Some(0) },
    ] {
        let rejection = scenario.rejection(Command::SetShare { tenant: "a".parse().unwrap(), share });
        assert!(matches!(rejection, Rejection::Malformed { .. }));
    }
}
