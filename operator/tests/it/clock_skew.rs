//! Tests of leader election between replicas with skewed clocks.

use std::{path::Path, process::Command};

use testcluster::{ApiServer, Kubectl};
use testkit::eventually;

use crate::process::{OPERATOR_NAMESPACE, Operator, install_crds};

/// Source of a preloaded library that sets the clock of a single process ahead.
const CLOCK: &str = "
#define _GNU_SOURCE
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
int clock_gettime(clockid_t clock, struct timespec *now) {
    const char *ahead = getenv(\"SECONDS_AHEAD\");
    int result = (int)syscall(SYS_clock_gettime, clock, now);
    if (result == 0 && clock == CLOCK_REALTIME && ahead) now->tv_sec += atol(ahead);
    return result;
}
";

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn clock_skew_does_not_affect_leader_election() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    let dir = tempfile::tempdir().unwrap();
    let library = compile_clock_shim(dir.path());
    let term = ("DRAGNET_LEASE_SECONDS", "9");
    let ahead = [term, ("LD_PRELOAD", library.as_str()), ("SECONDS_AHEAD", "3600")];

    let right = Operator::start(&server, "right", &[term]);
    right.wait_until_leading();
    let before = renew_time(&kubectl);
    // By this replica's clock, the Lease always expired an hour ago.
    let early = Operator::start(&server, "early", &ahead);
    assert_keeps_leading(&early, &kubectl, "right_");
    assert!(right.is_leader() && !early.is_leader());

    drop(right); // Killed, so it does not release the Lease.
    early.wait_until_leading();
    let after = renew_time(&kubectl);
    assert!(after[..13] > before[..13], "the replica's clock should be an hour ahead: {before}, then {after}");

    // By this replica's clock, the Lease expires in an hour.
    let right = Operator::start(&server, "right", &[term]);
    assert_keeps_leading(&right, &kubectl, "early_");
    assert!(early.is_leader() && !right.is_leader());
    drop(early);
    right.wait_until_leading();
}

/// Waits until a replica is on standby and the holder has since renewed twice.
fn assert_keeps_leading(standby: &Operator, kubectl: &Kubectl, holder: &str) {
    eventually("the replica is on standby", || standby.get("/readyz").filter(|(status, _)| *status == 200));
    let mut last = renew_time(kubectl);
    for _ in 0..2 {
        last = eventually("the holder renews", || Some(renew_time(kubectl)).filter(|now| *now != last));
        let lease = kubectl.in_namespace(OPERATOR_NAMESPACE).get("lease", "dragnet-operator").unwrap();
        assert!(lease["spec"]["holderIdentity"].as_str().unwrap().starts_with(holder), "{lease}");
    }
}

/// Returns the renewal time, on the holder's clock.
fn renew_time(kubectl: &Kubectl) -> String {
    let lease = kubectl.in_namespace(OPERATOR_NAMESPACE).get("lease", "dragnet-operator").unwrap();
    lease["spec"]["renewTime"].as_str().unwrap().to_owned()
}

/// Compiles [`CLOCK`] with the C compiler that the workspace needs anyway.
fn compile_clock_shim(dir: &Path) -> String {
    let (source, library) = (dir.join("clock.c"), dir.join("clock.so"));
    std::fs::write(&source, CLOCK).unwrap();
    let mut compiler = Command::new("cc");
    compiler.args(["-shared", "-fPIC", "-o"]).args([&library, &source]);
    testcluster::run(compiler, None).unwrap();
    library.to_str().unwrap().to_owned()
}
