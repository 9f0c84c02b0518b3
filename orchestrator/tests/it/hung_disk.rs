//! Tests a leader whose disk stops completing writes.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::Command,
};

use crate::cluster::{Cluster, eventually};

/// A file system on a loop device. While it is frozen, every write to it blocks.
struct Disk {
    mount_point: PathBuf,
}

impl Disk {
    fn mount(mount_point: PathBuf) -> Self {
        let image = mount_point.with_extension("img");
        File::create(&image).unwrap().set_len(1 << 30).unwrap();
        fs::create_dir(&mount_point).unwrap();
        assert!(run(&["/sbin/mkfs.ext4", "-q"], &image));
        assert!(run(&["mount", "-o", "loop", image.to_str().unwrap()], &mount_point));
        fs::remove_dir(mount_point.join("lost+found")).unwrap();
        Self { mount_point }
    }

    fn freeze(&self) {
        assert!(run(&["/sbin/fsfreeze", "--freeze"], &self.mount_point));
    }

    fn thaw(&self) {
        run(&["/sbin/fsfreeze", "--unfreeze"], &self.mount_point);
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        self.thaw();
        run(&["umount", "--lazy"], &self.mount_point);
    }
}

/// Runs `command` with `path` as its last argument. Returns whether it succeeded.
fn run(command: &[&str], path: &Path) -> bool {
    Command::new(command[0]).args(&command[1..]).arg(path).output().unwrap().status.success()
}

#[tokio::test]
#[ignore = "needs root and a loop device"]
async fn only_member_fails_its_health_check_and_exits() {
    let mut cluster = Cluster::not_started(1, &[]);
    let disk = Disk::mount(cluster.member_dir(0));
    cluster.start_all().await;
    assert_eq!(cluster.wait_for_page(0, "/healthz").await.0, 200);

    disk.freeze();
    let failure = async {
        let page = eventually("the health check fails", async || {
            cluster.get(0, "/healthz").await.filter(|(status, _)| *status != 200)
        })
        .await;
        assert_eq!(page, (503, "the event loop or the Raft log has stalled\n".to_owned()));
        let is_exiting = async || cluster.log(0).contains("exiting because this member has stalled");
        eventually("the member starts to exit", is_exiting).await;
    };
    tokio::select! {
        _ = cluster.put_plain_corpus("files") => panic!("a write was acknowledged while the disk was frozen"),
        () = failure => {}
    }

    // The kernel ends a process only once its blocked writes have returned.
    disk.thaw();
    assert_eq!(cluster.wait_for_exit(0).await.code(), Some(1));
}

#[tokio::test]
#[ignore = "needs root and a loop device"]
async fn another_member_takes_over() {
    let mut cluster = Cluster::not_started(3, &[]);
    let disk = Disk::mount(cluster.member_dir(0));
    cluster.start_all().await;
    assert_eq!(cluster.wait_for_leader().await, 0);

    // The followers are a majority, so the leader still commits.
    disk.freeze();
    cluster.put_plain_corpus("first").await;
    let is_leader = async |index| cluster.status(index).await.is_some_and(|status| status.leader_id == status.node_id);
    eventually("another member is the leader", async || is_leader(1).await || is_leader(2).await).await;
    assert_eq!(cluster.wait_for_page(0, "/healthz").await.0, 503);
    cluster.put_plain_corpus("second").await;
}
