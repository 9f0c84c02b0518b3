//! Tests work stealing at the end of a sweep, with a real orchestrator and real workers.

use std::fs;

use testkit::{Process, free_ports, http};

use crate::{
    cluster::{dragnet, eventually, stdout},
    runner::Cli,
};

/// Rules that take a few milliseconds per file, so that one segment takes seconds.
const SLOW: &str = r#"rule seven { strings: $a = "7" condition: $a }
rule slow { condition: for any i in (1..250000) : (i == 0) }"#;

fn lent_files(metrics: &str) -> u64 {
    let (_, text) = http::get(metrics, "/metrics").unwrap();
    text.lines().find_map(|line| line.strip_prefix("dragnet_worker_lent_files_total ")?.parse().ok()).unwrap()
}

#[test]
fn idle_worker_steals_work_from_the_only_segment() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name).to_str().unwrap().to_owned();
    let port = free_ports(3);
    let [leader, first, second] = [0, 1, 2].map(|number| format!("127.0.0.1:{}", port + number));
    let start = |args: &[&str]| Process::spawn(&mut dragnet(args));
    let storage = format!("file://{}", path("objects"));
    let _leader =
        start(&["orchestrator", "--bootstrap", "--dir", &path("node"), "--listen", &leader, "--storage", &storage]);
    let _workers = [&first, &second].map(|metrics| {
        start(&[
            "scan-worker",
            "--orchestrators",
            &leader,
            "--scanners",
            "1",
            "--name",
            metrics,
            "--metrics-listen",
            metrics,
        ])
    });
    let cli = Cli::new(&leader, dir.path());
    eventually("both workers have a session", || {
        let status = stdout(&cli.run("status --json"));
        status.contains(&first) && status.contains(&second)
    });

    fs::create_dir(path("files")).unwrap();
    for number in 0..500 {
        fs::write(path(&format!("files/{number}")), number.to_string()).unwrap();
    }
    fs::write(path("slow.yar"), SLOW).unwrap();
    cli.objects(&["corpus", "add", "files", &path("files"), "--list-every", "24h"]);
    cli.objects(&["rules", "push", &path("slow.yar")]);
    cli.objects(&["hunt", "watch", "slow", "--until-caught-up", "--timeout", "5m"]);

    let receipt = &cli.objects(&["receipt", "slow"])[0];
    assert_eq!((&receipt["matched"], &receipt["clean"]), (&95.into(), &405.into()), "{receipt}");
    assert_eq!(cli.objects(&["findings", "--ruleset", "slow"]).len(), 95);
    assert!(lent_files(&first) + lent_files(&second) > 0);
}
