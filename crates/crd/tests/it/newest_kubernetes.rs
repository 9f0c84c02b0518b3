//! Validates the CRDs with the code of the newest Kubernetes. `make check` applies them to the oldest.
#![expect(clippy::unwrap_used, reason = "tests may panic")]

use std::{fs, path::Path, process::Command};

use testcluster::Checkout;

/// Returns the errors of the CRDs in `dir`, or `None` if all are valid.
fn errors(dir: &Path) -> Option<String> {
    let script = Checkout::find().unwrap().script("check-crds.sh");
    let output = Command::new(script).arg("newest").arg(dir).output().unwrap();
    if output.status.success() { None } else { Some(String::from_utf8(output.stderr).unwrap()) }
}

#[test]
#[ignore = "needs Go; run by `make e2e`"]
fn accepts_the_crds_and_rejects_an_expensive_rule() {
    let crds = Checkout::find().unwrap().repository().join("crds");
    assert_eq!(errors(&crds), None);

    let dir = tempfile::tempdir().unwrap();
    let pools = fs::read_to_string(crds.join("dragnet.dev_scanworkers.yaml")).unwrap();
    fs::write(dir.path().join("pools.yaml"), pools.replace("maxProperties: 16", "maxProperties: 100000000")).unwrap();
    let errors = errors(dir.path()).unwrap();
    assert!(errors.contains("estimated rule cost exceeds budget"), "{errors}");
}
