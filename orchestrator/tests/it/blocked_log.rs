//! Tests an orchestrator whose standard error is a full pipe that nothing reads.

use std::{
    fs::{self, File, Permissions},
    io::Write as _,
    os::unix::fs::PermissionsExt as _,
    sync::Arc,
};

use rustix::fs::{CWD, Mode, OFlags, mkfifoat, open};
use testkit::workspace_program;

use crate::{
    cluster::Cluster,
    faults::{check_complete, script},
    worker::FakeWorker,
};

#[tokio::test]
async fn leader_schedules_and_exits_while_its_log_is_blocked() {
    let mut cluster = Cluster::not_started(1, &[]);
    let fifo = cluster.dir.path().join("blocked");
    let wrapper = cluster.dir.path().join("wrapper");
    let program = workspace_program("orchestrator");
    fs::write(&wrapper, format!("#!/bin/sh\nexec '{}' \"$@\" 2>'{}'\n", program.display(), fifo.display())).unwrap();
    fs::set_permissions(&wrapper, Permissions::from_mode(0o700)).unwrap();
    mkfifoat(CWD, &fifo, Mode::RUSR | Mode::WUSR).unwrap();
    let mut pipe = File::from(open(&fifo, OFlags::RDWR | OFlags::NONBLOCK | OFlags::CLOEXEC, Mode::empty()).unwrap());
    while pipe.write_all(&[b'\n'; 4096]).is_ok() {}
    cluster.set_program(wrapper.as_os_str());
    cluster.start_all().await;

    cluster.put_corpus("files").await;
    cluster.put_ruleset("one", "rule one {condition: true}").await;
    let ledger = Arc::default();
    let worker = FakeWorker::start(script(&cluster, "w", &ledger));
    check_complete(&cluster, &ledger, 1).await;
    drop(worker);

    assert_eq!(cluster.wait_for_page(0, "/healthz").await, (200, "ok\n".to_owned()));
    let (_, metrics) = cluster.wait_for_page(0, "/metrics").await;
    let stalled = "\ndragnet_orchestrator_stalled_seconds{tenant=\"default\",corpus=\"files\"} 0\n";
    assert!(metrics.contains(stalled) && metrics.contains("\ndragnet_lost_log_lines_total 0\n"), "{metrics}");
    assert_eq!(cluster.stop(0).await.code(), Some(0));
}
