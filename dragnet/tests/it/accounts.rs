//! Tests access to a local cluster by other Unix users.

use std::{
    fs::{self, Permissions},
    os::unix::{fs::PermissionsExt as _, process::CommandExt as _},
    path::{Path, PathBuf},
    process::{Command, Output},
};

use rustix::process::geteuid;
use tempfile::TempDir;
use testkit::skip;

use crate::cluster::{Cluster, dragnet, stderr};

/// The ID of the user `nobody` and of its group on Linux.
const NOBODY: u32 = 65534;

/// A copy of `dragnet` that any user can execute.
struct Program {
    _dir: TempDir,
    path: PathBuf,
}

impl Program {
    fn copy() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("dragnet");
        testcluster::copy_program(dragnet(&[]).get_program().as_ref(), &path).unwrap();
        fs::set_permissions(dir.path(), Permissions::from_mode(0o755)).unwrap();
        Self { _dir: dir, path }
    }

    fn run_as_nobody(&self, cluster: &Cluster, args: &[&str]) -> Output {
        let mut command = Command::new(&self.path);
        command.args(args).env("DRAGNET_CLUSTER", format!("127.0.0.1:{}", cluster.port)).current_dir("/");
        command.uid(NOBODY).gid(NOBODY).output().unwrap()
    }
}

fn mode(dir: &Path) -> u32 {
    fs::metadata(dir).unwrap().permissions().mode() & 0o777
}

#[test]
#[ignore = "needs root; run by `make e2e`"]
fn other_user_is_rejected_until_its_group_is_allowed() {
    if !geteuid().is_root() {
        return skip("needs root");
    }
    let mut cluster = Cluster::start();
    assert_eq!(mode(&cluster.data()), 0o700);
    let program = Program::copy();
    let files = cluster.write_dir("files", &[("a.txt", "hello")]);
    cluster.ok(&["corpus", "add", "some", files.to_str().unwrap()]);

    for args in [&["corpus", "list"][..], &["corpus", "remove", "some"], &["status"], &["cluster", "snapshot"]] {
        let rejected = program.run_as_nobody(&cluster, args);
        assert_eq!(rejected.status.code(), Some(1), "{args:?}");
        let text = stderr(&rejected);
        assert!(
            text.contains("nobody may not use it") && text.contains("dragnet up --group GROUP"),
            "{args:?}: {text}"
        );
    }
    assert_eq!(cluster.objects(&["corpus", "list"]).len(), 1, "the corpus should not be removed");

    cluster.stop();
    cluster.up(&["--group", &NOBODY.to_string()]);
    assert_eq!(mode(&cluster.data()), 0o750);
    let listed = program.run_as_nobody(&cluster, &["corpus", "list"]);
    assert!(listed.status.success(), "{}", stderr(&listed));
}
