//! Tests restarts of `dragnet up --cells`.

use std::{fs, os::unix::fs::PermissionsExt as _};

use super::{add_tenant, matched_files, move_tenant, start_site};
use crate::cluster::{Cluster, dragnet, processes_using, stderr};

#[track_caller]
fn assert_refused(cluster: &Cluster, flags: &[&str], reason: &str) {
    let settings = || fs::read(cluster.data().join("up.json")).unwrap();
    let before = settings();
    let output = dragnet(&[&["up", "--dir", cluster.data().to_str().unwrap()], flags].concat()).output().unwrap();
    assert!(!output.status.success() && stderr(&output).contains(reason), "{}", stderr(&output));
    assert_eq!(settings(), before);
}

#[test]
fn site_keeps_its_data_and_settings_and_can_grow() {
    let mut site = start_site();
    add_tenant(&site, "red", "b");
    assert!(site.stop().success());
    assert_eq!(processes_using(&site.data()), [0; 0]);
    assert_refused(&site, &["--cells", "1"], "has 2 cells");

    let file = site.data().join("site.yaml");
    let edit = "# Ours.\nisolate_above_files: 5000\n";
    fs::write(&file, fs::read_to_string(&file).unwrap() + edit).unwrap();
    site.up(&["--cells", "3", "--scanners", "1"]);
    assert!(fs::read_to_string(&file).unwrap().ends_with(edit));
    move_tenant(&site, "red", "c");
    assert_eq!(matched_files(&site, "red", &[]), ["red.txt"]);
    for dir in ["", "objects", "cells/c/objects"] {
        assert_eq!(fs::metadata(site.data().join(dir)).unwrap().permissions().mode() & 0o777, 0o700, "{dir}");
    }
    assert_eq!(site.objects(&["status"])[0]["cluster"]["access"], "accounts");
}

#[test]
fn standalone_directory_is_not_turned_into_a_site() {
    let mut cluster = Cluster::start();
    cluster.stop();
    assert_refused(&cluster, &["--cells", "2"], "standalone cluster");
    assert!(!cluster.data().join("cells").exists());
}
