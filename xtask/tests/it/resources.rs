//! Tests `tools/resources.sh`.

use std::process::Command;

/// Returns the script's output or its error, for a machine with 8 cores. An empty `memory_mib` is detected.
fn run(memory_mib: &str, arguments: &[&str]) -> Result<String, String> {
    let target = tempfile::tempdir().unwrap();
    let mut script = Command::new("../tools/resources.sh");
    script.args(arguments).env("DRAGNET_BUILD_MEMORY_MIB", memory_mib).env("OMP_NUM_THREADS", "8");
    let output = script.env("CARGO_TARGET_DIR", target.path().join("new dir")).output().unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

#[test]
fn memory_and_cores_limit_the_jobs() {
    let jobs = ["1000", "3900", "6144", "7900", "64000"].map(|memory| run(memory, &["jobs"]).unwrap());
    assert_eq!(jobs, ["1", "1", "2", "3", "8"]);
    assert!((1..=8).contains(&run("", &["jobs"]).unwrap().parse::<u32>().unwrap()));
}

#[test]
fn too_little_memory_or_disk_space_is_refused() {
    assert_eq!(run("3900", &["check", "0"]), Ok(String::new()));
    for (memory, gib, expected) in [
        ("2000", "0", "needs 4 GiB of memory, and this machine or container has 2000 MiB"),
        ("4G", "0", "must be a number"),
        ("3900", "999999999", "needs 999999999 GiB in "),
    ] {
        let error = run(memory, &["check", gib]).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn earlier_build_and_its_downloads_count_as_room() {
    let target = tempfile::tempdir().unwrap();
    let fits = |free_mib: u32, used_mib: u32| {
        let disk = format!("df() {{ echo Avail; echo {free_mib}; }}; du() {{ echo {used_mib}; }}");
        let mut script = Command::new("bash");
        script.args(["-c", &format!("{disk}; source ../tools/resources.sh check 12")]);
        script.env("DRAGNET_BUILD_MEMORY_MIB", "4096").env("CARGO_TARGET_DIR", target.path());
        script.output().unwrap().status.success()
    };
    assert_eq!([fits(12_288, 1), fits(12_000, 1), fits(6_300, 4_000), fits(6_000, 4_000)], [true, false, true, false]);
}
