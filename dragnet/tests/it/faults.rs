//! Kills processes during a real sweep, and checks that no finding is lost or duplicated and that no unscanned file is
//! reported as clean.

use std::{collections::BTreeSet, fs, path::Path};

use rustix::process::{Pid, Signal, kill_process};

use crate::cluster::{Cluster, eventually, is_alive, processes_using};

/// Returns the number of files. A segment holds about 100 of them, so even the small corpus has several segments.
fn file_count() -> usize {
    testkit::budget(400, 1_200)
}

/// Writes files that each have one match and enough filler to keep a scanner busy briefly.
fn fill(dir: &Path) {
    let hay: String = (0..8_000).map(|number| format!("straw{} ", number * 7919 % 8191)).collect();
    fs::create_dir_all(dir).unwrap();
    for number in 0..file_count() {
        fs::write(dir.join(format!("{number:04}.txt")), format!("{hay}needle{number:04} {hay}")).unwrap();
    }
}

const RULES: &str = r#"
rule needle
{
    strings:
        $needle = /needle[0-9]{4}/
        $straw = /straw[0-9]{1,5} straw[13579]{5} straw0/
    condition:
        $needle or $straw
}
"#;

/// Returns a cluster in which a sweep is in progress.
fn start_sweep(flags: &[&str]) -> Cluster {
    let cluster = Cluster::start_with(flags);
    let files = cluster.dir.path().join("files");
    fill(&files);
    let files = files.to_str().unwrap().to_owned();
    cluster.ok(&["corpus", "add", "files", &files, "--list-every", "1s"]);
    eventually("the corpus is listed", || {
        let shown = cluster.objects(&["corpus", "show", "files"]);
        shown[0]["files"] == file_count()
    });
    let rules = cluster.write_dir("needles", &[("needles.yar", RULES)]);
    cluster.ok(&["rules", "push", rules.to_str().unwrap()]);
    eventually("a worker scans", || {
        let worker = worker_of(&cluster);
        scanners_of(worker).into_iter().any(|scanner| cpu_ticks(scanner) > 3)
    });
    cluster
}

fn check_all_found_once(cluster: &Cluster) {
    cluster.ok(&["hunt", "watch", "--until-caught-up", "--timeout", "90s"]);
    let receipts = cluster.objects(&["receipt"]);
    assert_eq!(receipts.len(), 1);
    let receipt = &receipts[0];
    assert_eq!(receipt["stored_files"], file_count(), "{receipt}");
    assert_eq!(receipt["matched"], file_count(), "{receipt}");
    assert_eq!(receipt["clean"], 0, "{receipt}");
    let lines = cluster.objects(&["findings"]);
    let paths: BTreeSet<_> = lines.iter().map(|line| line["path"].as_str().unwrap()).collect();
    assert_eq!((lines.len(), paths.len()), (file_count(), file_count()), "each file once");
    assert!(lines.iter().all(|line| line["rules"].as_array().unwrap().len() == 1));
}

fn kill(pid: u32) {
    kill_process(Pid::from_raw(pid.cast_signed()).unwrap(), Signal::KILL).unwrap();
}

/// Returns the process ID of the scan worker.
fn worker_of(cluster: &Cluster) -> u32 {
    let is_worker = |pid: &u32| {
        let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        String::from_utf8_lossy(&line).contains("--orchestrators")
    };
    let mut worker = None;
    eventually("the worker runs", || {
        worker = children_of(cluster.up_pid()).into_iter().find(is_worker);
        worker.is_some()
    });
    worker.unwrap()
}

pub(crate) fn children_of(parent: u32) -> Vec<u32> {
    let pids = fs::read_dir("/proc").unwrap().filter_map(|entry| entry.ok()?.file_name().to_str()?.parse::<u32>().ok());
    pids.filter(|pid| stat(*pid).is_some_and(|stat| stat[1] == parent.to_string())).collect()
}

/// Returns the scanners' process IDs. With PID namespaces, they are the worker's grandchildren.
fn scanners_of(worker: u32) -> Vec<u32> {
    let working = |child| Some(children_of(child)).filter(|working| !working.is_empty()).unwrap_or(vec![child]);
    let is_scanner =
        |pid: &u32| fs::read_to_string(format!("/proc/{pid}/cmdline")).is_ok_and(|line| line.contains("\0scanner\0"));
    children_of(worker).into_iter().filter(is_scanner).flat_map(working).collect()
}

/// Returns a process's user CPU time in clock ticks.
fn cpu_ticks(pid: u32) -> u64 {
    stat(pid).map_or(0, |stat| stat[11].parse().unwrap())
}

/// Returns the fields of `/proc/PID/stat` after the program name, starting with the state and the parent.
fn stat(pid: u32) -> Option<Vec<String>> {
    let text = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    Some(text.rsplit_once(") ")?.1.split(' ').map(str::to_owned).collect())
}

#[test]
fn killing_the_worker_mid_sweep_loses_and_duplicates_nothing() {
    let cluster = start_sweep(&["--orchestrators", "1"]);
    let worker = worker_of(&cluster);
    let scanners = scanners_of(worker);

    kill(worker);

    eventually("the worker's scanners exit", || !scanners.iter().any(|scanner| is_alive(*scanner)));
    check_all_found_once(&cluster);
    assert_ne!(worker_of(&cluster), worker);
}

#[test]
fn killing_a_scanner_mid_sweep_loses_no_results() {
    let cluster = start_sweep(&["--orchestrators", "1"]);
    let worker = worker_of(&cluster);

    kill(scanners_of(worker)[0]);

    check_all_found_once(&cluster);
    assert_eq!(worker_of(&cluster), worker, "the worker should keep running");
}

#[test]
fn killing_the_leader_mid_sweep_loses_and_duplicates_nothing() {
    let cluster = start_sweep(&[]);
    let mut address = String::new();
    eventually("a leader is elected", || {
        let objects = cluster.try_objects(&["status"]).unwrap_or_default();
        let reported = objects.first().and_then(|object| object["cluster"]["leader_address"].as_str());
        address = reported.unwrap_or_default().to_owned();
        !address.is_empty()
    });
    let port: u16 = address.rsplit_once(':').unwrap().1.parse().unwrap();
    let leader = cluster.data().join(format!("orchestrator-{}", port - cluster.port + 1));

    kill(processes_using(&leader)[0]);

    check_all_found_once(&cluster);
}

#[test]
fn orchestrator_without_its_directory_rejoins_as_a_new_member() {
    let cluster = start_sweep(&[]);
    let lost = cluster.data().join("orchestrator-3");

    kill(processes_using(&lost)[0]);
    // `up` restarts the member after 1 s, so rename its directory first and delete it afterwards.
    let gone = cluster.dir.path().join("gone");
    fs::rename(&lost, &gone).unwrap();
    fs::remove_dir_all(gone).unwrap();

    eventually("three voters, one of them new", || {
        let Some(objects) = cluster.try_objects(&["status"]) else { return false };
        let members: Vec<_> = objects.iter().filter_map(|object| object.get("member")).collect();
        let new = members.iter().any(|member| member["node_id"].as_u64().is_some_and(|id| id > 3));
        objects[0]["cluster"]["reachable_voters"] == 3 && members.len() == 3 && new
    });
    check_all_found_once(&cluster);
}
