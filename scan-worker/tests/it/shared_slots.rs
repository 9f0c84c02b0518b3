//! More jobs than slots, as a worker runs them while its scans are quick.

use protocol::v1;
use testbucket::s3::S3;

use crate::{
    buckets::{MARKER_RULE, listed},
    fixture::{Fixture, Results, delta},
};

/// The findings budgets of a worker with 2 scanners.
const BUDGETS: usize = 3;

#[tokio::test]
async fn short_scans_run_while_other_jobs_hold_every_findings_budget() {
    let s3 = S3::start();
    let padding: Vec<_> = (0..16).map(|number| format!("padding-{number}")).collect();
    let slow: Vec<_> = (0..BUDGETS).map(|number| format!("slow-{number}")).collect();
    for name in padding.iter().chain(&slow) {
        s3.put(&format!("in/{name}"), name);
    }
    s3.put("in/quiet", "find me");
    let noisy_files = ["noisy-1", "noisy-2", "noisy-3", "noisy-4"];
    for name in noisy_files {
        s3.put(&format!("in/{name}"), "noise ".repeat(1_000) + name);
    }
    let fixture = Fixture::with_bucket(s3.environment(), "s3://files/in").await;
    fixture.list().await;
    let segment = listed(&fixture, 0).await;
    // 20,000 matches take over 1 MiB.
    let noisy_rules =
        (0..5).map(|number| format!("rule noisy_{number} {{ strings: $a = \"noise\" condition: #a > {number} }}\n"));
    let rules = fixture.rules(1, &(noisy_rules.collect::<String>() + MARKER_RULE)).await;
    let grant = |names: &[&str]| {
        let mut excepted: Vec<_> = names.iter().map(|name| segment.ordinal_of(name)).collect();
        excepted.sort_unstable();
        fixture.grant_scan(&segment, vec![v1::ScanTarget { excepted, ..delta(1, &rules, &rules, None) }])
    };
    s3.bucket().held = slow.iter().map(|name| format!("in/{name}")).collect();
    let mut long_scans = Vec::new();
    for name in &slow {
        let names: Vec<_> = padding.iter().chain([name]).map(String::as_str).collect();
        long_scans.push(grant(&names));
    }
    fixture.leader.until("the long scans wait", |_| (s3.bucket().awaited.len() == BUDGETS).then_some(())).await;

    // The worker would have asked for more if the long scans had been expected to be quick.
    fixture.leader.state().credits += 2;
    let noisy = grant(&noisy_files);
    let quiet = grant(&["quiet"]);

    fixture.leader.settled(quiet).await;
    assert_eq!(fixture.found(1, 1, quiet).await, [("quiet".to_owned(), "marked".to_owned())]);
    assert_eq!(fixture.leader.state().settled.len(), 1, "the other jobs still wait");
    s3.release();
    fixture.leader.settled(noisy).await;
    let matches: Vec<_> = fixture.rows(1, 1, noisy).await.iter().map(|row| row.matches.len()).collect();
    assert_eq!(matches, [1_000; 20]);
    for lease in long_scans {
        assert_eq!(Results(fixture.leader.settled(lease).await.results).done(1).excepted, []);
    }
}
