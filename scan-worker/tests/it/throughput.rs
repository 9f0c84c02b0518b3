//! Throughput benchmark with a CPU time breakdown. Run it alone on an idle machine:
//!
//! `cargo build --release --workspace --bin scan-worker`, and then
//! `cargo test --release -p scan-worker --test it throughput -- --ignored --nocapture`
//!
//! `CORPUS` is a directory (default: 20,000 slices of executables, 4 KiB each). `RULES` is a rule file or directory.

use std::{fs, path::PathBuf};

use protocol::v1;
use tokio::time::Instant;
use types::RulesetSource;

use crate::fixture::{Fixture, Results, cpu_ticks, target};

const FILES: usize = 20_000;
const FILE_BYTES: usize = 4096;
const TICKS_PER_SECOND: f64 = 100.0;

#[tokio::test]
#[ignore = "benchmark"]
async fn throughput() {
    let fixture = Fixture::new(&[]).await;
    let corpus = std::env::var_os("CORPUS").map_or_else(|| executable_slices(&fixture), PathBuf::from);
    let corpus = v1::CorpusRef {
        id: 2,
        url: format!("file://{}", corpus.display()),
        max_file_bytes: 512 << 20,
        ..fixture.corpus()
    };
    let examples = testkit::package_path("../examples/rules");
    let loaded = rules::load(&std::env::var_os("RULES").map_or(examples, PathBuf::from)).unwrap();
    let sources: Vec<_> =
        loaded.into_iter().map(|source| RulesetSource { namespace: source.namespace, text: source.text }).collect();
    let version = fixture.ruleset(1, sources).await;

    let started = Instant::now();
    let lease = fixture
        .leader
        .grant(v1::grant::Job::List(v1::ListJob { corpus: Some(corpus.clone()), ..v1::ListJob::default() }));
    fixture.leader.listed(lease).await;
    let segments = fixture.leader.state().segments.clone();
    let (files, bytes) =
        segments.iter().fold((0, 0), |sum, segment| (sum.0 + u64::from(segment.files), sum.1 + segment.bytes));
    println!("listed {files} files, {} MiB, {} segments in {:.2?}", bytes >> 20, segments.len(), started.elapsed());

    for round in 1..=2 {
        let before = fixture.cpu();
        let started = Instant::now();
        let leases: Vec<_> = segments
            .iter()
            .map(|segment| {
                fixture.leader.grant(v1::grant::Job::Scan(v1::ScanJob {
                    corpus: Some(corpus.clone()),
                    segment: Some(segment.clone()),
                    targets: vec![target(1, &version)],
                    ..v1::ScanJob::default()
                }))
            })
            .collect();
        let (mut scanned, mut findings, mut excepted) = (0, 0, 0);
        for lease in leases {
            let results = Results(fixture.leader.settled_with_timeout(lease, 600).await.results);
            let done = results.done(1);
            scanned += done.scanned_bytes;
            findings += done.findings;
            excepted += done.excepted.len();
        }
        let elapsed = started.elapsed().as_secs_f64();
        let (supervisor, scanners) = (fixture.cpu().0 - before.0, fixture.cpu().1 - before.1);
        println!(
            "round {round}: {elapsed:.2} s, {:.0} files/s, {:.1} MB/s, {findings} findings, {excepted} excepted; \
             CPU supervisor {supervisor:.2} s, scanners {scanners:.2} s: {:.1} % overhead",
            files as f64 / elapsed,
            scanned as f64 / elapsed / 1e6,
            supervisor / (supervisor + scanners) * 100.0,
        );
    }
}

impl Fixture {
    /// Returns the CPU seconds used by the supervisor and by its scanners.
    fn cpu(&self) -> (f64, f64) {
        let seconds = |pid| cpu_ticks(pid).unwrap_or(0) as f64 / TICKS_PER_SECOND;
        (seconds(self.worker.id()), self.scanners().into_iter().map(seconds).sum())
    }
}

fn executable_slices(fixture: &Fixture) -> PathBuf {
    let mut programs: Vec<_> = fs::read_dir("/usr/bin").unwrap().map(|entry| entry.unwrap().path()).collect();
    programs.sort();
    let mut written = 0;
    for program in programs {
        for piece in fs::read(&program).unwrap_or_default().as_chunks::<FILE_BYTES>().0 {
            if written == FILES {
                return fixture.path("");
            }
            let dir = fixture.path(&format!("{:02}", written / 1000));
            fs::create_dir_all(&dir).unwrap();
            fs::write(dir.join(written.to_string()), piece).unwrap();
            written += 1;
        }
    }
    fixture.path("")
}
