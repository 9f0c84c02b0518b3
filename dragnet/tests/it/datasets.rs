//! Tests `dragnet dataset`, which needs no cluster.

use std::{
    fs::{self, File},
    io::Write as _,
    path::PathBuf,
    process::{Command, Output, Stdio},
    time::{Duration, SystemTime},
};

use rustix::process::Signal;
use serde_json::Value;
use tempfile::TempDir;
use testkit::{Process, free_port};

use crate::{
    cluster::{dragnet, eventually, stderr, stdout},
    runner::json_lines,
};

struct Fixture {
    dir: TempDir,
    url: String,
}

impl Fixture {
    fn new() -> Self {
        let dir = TempDir::new().unwrap();
        let url = format!("file://{}/facts", dir.path().display());
        Self { dir, url }
    }

    fn build(&self, rows: &str, extra_args: &[&str]) -> Output {
        let source = self.write("rows.csv", rows);
        let arguments = ["dataset", "build", "--from", &source, "--key", "key", "--value", "value", "--to", &self.url];
        dragnet(&[&arguments[..], extra_args].concat()).output().unwrap()
    }

    fn run(&self, command: &str, extra_args: &[&str]) -> Output {
        dragnet(&[&["dataset", command, &self.url], extra_args].concat()).output().unwrap()
    }

    /// Runs a command with `--json` and returns the parsed objects.
    fn json(&self, command: &str, extra_args: &[&str]) -> Vec<Value> {
        objects(&self.run(command, &[extra_args, &["--json"]].concat()))
    }

    /// Writes a file next to the dataset and returns its path.
    fn write(&self, name: &str, text: &str) -> String {
        let path = self.dir.path().join(name);
        fs::write(&path, text).unwrap();
        path.to_str().unwrap().to_owned()
    }

    /// Flips the first bit of the data file of a single-shard version. Returns the file's path.
    fn corrupt(&self, version: &str) -> PathBuf {
        let shard = self.dir.path().join(format!("facts/versions/{version}/shard-0000"));
        let files = fs::read_dir(&shard).unwrap().map(|entry| entry.unwrap().path());
        let file = files.into_iter().find(|path| path.extension().is_some_and(|extension| extension == "sst")).unwrap();
        let mut bytes = fs::read(&file).unwrap();
        bytes[0] ^= 1;
        fs::write(&file, bytes).unwrap();
        file
    }
}

/// A running build that is blocked on reading its first row from a FIFO.
struct BlockedBuild {
    process: Process,
    pipe: File,
}

impl BlockedBuild {
    fn start(fixture: &Fixture) -> Self {
        let rows = fixture.dir.path().join("pipe.csv");
        assert!(Command::new("mkfifo").arg(&rows).status().unwrap().success());
        // Opening for both reading and writing does not block.
        let pipe = File::options().read(true).write(true).open(&rows).unwrap();
        let from = rows.to_str().unwrap();
        let arguments = ["dataset", "build", "--from", from, "--key", "key", "--value", "value", "--to", &fixture.url];
        let build = Self { process: Process::spawn(&mut dragnet(&arguments)), pipe };
        eventually("the build has created its directory", || !build_dirs(fixture).is_empty());
        build
    }
}

fn build_dirs(fixture: &Fixture) -> Vec<PathBuf> {
    let entries = fs::read_dir(fixture.dir.path().join("facts")).into_iter().flatten();
    let paths = entries.map(|entry| entry.unwrap().path());
    paths.filter(|path| path.file_name().unwrap().to_str().unwrap().starts_with(".build-")).collect()
}

/// A password-protected key-value server for the test dataset. It is killed on drop.
struct Server {
    _process: Process,
    address: String,
}

impl Server {
    fn start(fixture: &Fixture, password_file: &str) -> Self {
        let dir = fixture.dir.path();
        let ports = dir.join("ports");
        let mut command = dragnet(&["kv-server"]);
        command.args(["--dataset", &fixture.url, "--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0"]);
        command.args(["--poll-interval", "50ms", "--retry-backoff", "1h", "--disk-reserve", "1", "--threads", "1"]);
        command.args(["--password-file", password_file]).arg("--data-dir").arg(dir.join("data"));
        command.arg("--port-file").arg(&ports);
        let mut process = Process::spawn(&mut command);
        let ports = process.wait_until("the server has bound its ports", || fs::read_to_string(&ports));
        Self { _process: process, address: ports.lines().find_map(|line| line.strip_prefix("kv ")).unwrap().to_owned() }
    }
}

fn objects(output: &Output) -> Vec<Value> {
    assert!(output.status.success(), "{}", stderr(output));
    json_lines(output)
}

#[test]
fn build_show_get_verify_pin_and_rollback() {
    let fixture = Fixture::new();
    let first = &objects(&fixture.build("key,value\na,1\nb,2\n", &["--shards", "2", "--json"]))[0];
    assert_eq!((&first["keys"], &first["shards"], &first["announced"]), (&2.into(), &2.into(), &true.into()));
    let second = fixture.build("key,value\na,one\n", &[]);
    assert!(second.status.success() && stdout(&second).contains("the version is announced"), "{}", stderr(&second));

    let versions = fixture.json("list", &[]);
    assert_eq!(versions[1]["version"], first["version"], "newest first");
    let (old, new) = (first["version"].as_str().unwrap(), versions[0]["version"].as_str().unwrap());
    assert_eq!((&versions[0]["target"], &versions[1]["state"]), (&true.into(), &"previous".into()));
    assert!(stdout(&fixture.run("list", &[])).contains("VERSION"));

    assert_eq!(stdout(&fixture.run("get", &["a"])), "one\n");
    assert_eq!(stdout(&fixture.run("get", &["b", "--version", old])), "2\n");
    assert_eq!(fixture.json("get", &["a"])[0]["value"], "one");
    let missing = fixture.run("get", &["none"]);
    assert!(!missing.status.success() && stderr(&missing).contains("has no key \"none\""), "{}", stderr(&missing));

    assert!(stdout(&fixture.run("verify", &[])).contains("is intact: 1 key,"));
    assert_eq!(fixture.json("verify", &["--version", old])[0]["keys"], 2);
    assert!(stdout(&fixture.run("show", &[])).contains(&format!("version      {new} (announced)")));
    assert_eq!(fixture.json("show", &["--version", old])[0]["manifest"]["version"], old);

    assert_eq!(fixture.json("pin", &[old])[0]["bad"], Value::Null);
    assert_eq!(stdout(&fixture.run("get", &["a"])), "1\n", "the pinned version should be served");
    let rejected = fixture.run("rollback", &[]);
    assert!(!rejected.status.success() && stderr(&rejected).contains("is pinned"), "{}", stderr(&rejected));
    assert_eq!(fixture.json("unpin", &[])[0]["target"], new);
    assert_eq!(fixture.json("rollback", &["--reason", "wrong"])[0]["announced"], old);
    assert!(stdout(&fixture.run("list", &[])).contains("bad: wrong"));
    let rejected = fixture.run("announce", &[new]);
    assert!(stderr(&rejected).contains("marked bad (wrong); pin it"), "{}", stderr(&rejected));
    assert!(stdout(&fixture.run("pin", &[new])).contains("warning: it is marked bad: wrong"));
}

/// Returns a process's peak memory in bytes, or `None` if it has exited.
///
/// Excludes mapped files, because the resident part of the executable varies with the build and the page cache.
#[cfg(target_os = "linux")]
fn peak(process: u32) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    let kib = |field: &str| {
        let line = status.lines().find_map(|line| line.strip_prefix(field))?;
        line.trim().strip_suffix(" kB")?.trim().parse::<u64>().ok()
    };
    Some(kib("VmHWM:")?.saturating_sub(kib("RssFile:")?) << 10)
}

#[cfg(target_os = "linux")]
#[test]
fn build_stays_within_its_memory_limit() {
    /// Memory for static data, thread stacks, RocksDB and the allocator. Most of it is needed even for a single row.
    /// An unoptimized program has 8 MiB of relocated data.
    const OVERHEAD: u64 = 28 << 20;
    let (memory, rows): (u64, u64) = testkit::budget((16 << 20, 800_000), (32 << 20, 1_600_000));
    let fixture = Fixture::new();
    let source = fixture.dir.path().join("rows.csv");
    let mut out = std::io::BufWriter::new(File::create(&source).unwrap());
    let value = "0123456789abcdef".repeat(12);
    writeln!(out, "key,value").unwrap();
    let mut key = 1_u64;
    for row in 0..rows {
        key = key.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        writeln!(out, "{key:016x},{row:07}{value}").unwrap();
    }
    drop(out);
    assert!(source.metadata().unwrap().len() > 10 * memory);
    let from = source.to_str().unwrap();
    let arguments = ["dataset", "build", "--from", from, "--key", "key", "--value", "value", "--to", &fixture.url];
    let limit = format!("{}MiB", memory >> 20);
    let mut command = dragnet(&[&arguments[..], &["--memory", limit.as_str(), "--shards", "2", "--json"]].concat());
    let mut build = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut max_rss = 0;
    eventually("the build ends", || {
        max_rss = peak(build.id()).unwrap_or(0).max(max_rss);
        build.try_wait().unwrap().is_some()
    });
    let output = build.wait_with_output().unwrap();
    assert_eq!(objects(&output)[0]["keys"], rows);
    assert!(max_rss > memory / 4 && max_rss < memory + OVERHEAD, "{} MiB", max_rss >> 20);
}

#[test]
fn prune_removes_old_versions() {
    let fixture = Fixture::new();
    let versions: Vec<_> = (0..5)
        .map(|value| objects(&fixture.build(&format!("key,value\na,{value}\n"), &["--json"]))[0]["version"].clone())
        .collect();
    fixture.run("pin", &[versions[1].as_str().unwrap()]);
    let shown = fixture.run("prune", &["--keep", "1", "--dry-run"]);
    let text = stdout(&shown);
    assert!(text.contains("VERSION") && text.contains("2 versions (") && text.contains("would be removed"), "{text}");
    assert_eq!(fixture.json("list", &[]).len(), 5);

    let removed = fixture.json("prune", &["--keep", "1"]);
    let reported: Vec<_> = removed.iter().map(|it| (&it["version"], &it["removed"])).collect();
    assert_eq!(reported, [(&versions[0], &true.into()), (&versions[2], &true.into())]);
    assert!(removed[0]["bytes"].as_u64() > Some(100), "{removed:?}");
    let left: Vec<_> = fixture.json("list", &[]).iter().map(|it| it["version"].clone()).collect();
    assert_eq!(
        left,
        [versions[4].clone(), versions[3].clone(), versions[1].clone()],
        "announced, previous and pinned versions stay"
    );
    assert!(stdout(&fixture.run("prune", &["--keep", "1"])).contains("nothing to remove"));
    assert!(!fixture.run("prune", &[]).status.success(), "--keep should be required");
    fixture.run("unpin", &[]);
    assert_eq!(fixture.json("rollback", &[])[0]["announced"], versions[3]);
}

#[test]
fn interrupted_build_cleans_up() {
    // Under `nohup`, SIGHUP must stay ignored.
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:")).unwrap_or("0").trim();
    let handles_hangup = u64::from_str_radix(ignored, 16).unwrap() & 1 == 0;
    for signal in [Signal::INT, Signal::TERM].into_iter().chain(handles_hangup.then_some(Signal::HUP)) {
        let fixture = Fixture::new();
        let mut build = BlockedBuild::start(&fixture);
        build.process.signal(signal);
        build.process.wait_for_log("interrupted; nothing was published");
        drop(build.pipe);
        assert_eq!(build.process.wait().code(), Some(1), "{signal:?}");
        assert_eq!(build_dirs(&fixture), Vec::<PathBuf>::new(), "{signal:?}");
    }
}

#[test]
fn failed_cleanup_lists_the_leftover_objects() {
    let fixture = Fixture::new();
    let builds = fixture.dir.path().join("facts/builds/a");
    fs::create_dir_all(&builds).unwrap();
    // A file in place of the directory makes both writing and cleanup fail.
    fs::write(builds.join("shard-0000"), "").unwrap();
    let output = fixture.build("key,value\na,1\n", &["--build-id", "a", "--part", "0"]);
    assert_eq!(output.status.code(), Some(1));
    let text = stderr(&output);
    assert!(text.contains("failed to remove unused files") && text.contains("builds/a/shard-0000/"), "{text}");
}

#[test]
fn prune_removes_stale_directories_of_killed_builds() {
    let fixture = Fixture::new();
    fixture.build("key,value\na,1\n", &[]);
    BlockedBuild::start(&fixture).process.kill();
    assert!(
        stdout(&fixture.run("prune", &["--keep", "1"])).contains("nothing to remove"),
        "a recent build may still be running"
    );
    let dirs = build_dirs(&fixture);
    let long_ago = SystemTime::now() - Duration::from_secs(8 * 24 * 3600);
    File::open(&dirs[0]).unwrap().set_modified(long_ago).unwrap();
    let name = dirs[0].file_name().unwrap().to_str().unwrap();

    let shown = stdout(&fixture.run("prune", &["--keep", "1", "--dry-run"]));
    assert!(shown.contains(name) && shown.contains("0 versions and 1 directory (") && dirs[0].exists(), "{shown}");
    let removed = &fixture.json("prune", &["--keep", "1"])[0];
    assert_eq!((&removed["folder"], &removed["removed"]), (&name.into(), &true.into()), "{removed}");
    assert_eq!(build_dirs(&fixture), Vec::<PathBuf>::new());
    assert_eq!(stdout(&fixture.run("get", &["a"])), "1\n");
}

#[test]
fn duplicate_key_fails_the_build_and_names_the_rows() {
    let fixture = Fixture::new();
    let output = fixture.build("key,value\na,1\na,2\n", &[]);
    assert_eq!(output.status.code(), Some(1));
    let text = stderr(&output);
    assert!(
        text.contains("duplicate key a in") && text.contains("row 1, and again in") && text.contains("row 2"),
        "{text}"
    );
    assert!(!fixture.dir.path().join("facts").exists(), "no empty directory should remain");
    assert_eq!(
        objects(&fixture.build("key,value\na,1\na,2\n", &["--on-duplicate", "last", "--json"]))[0]["duplicate_rows"],
        1
    );
}

#[test]
fn verify_reports_the_corrupt_file_and_offset() {
    let fixture = Fixture::new();
    let version = objects(&fixture.build("key,value\na,1\n", &["--json"]))[0]["version"].as_str().unwrap().to_owned();
    let file = fixture.corrupt(&version);
    let output = fixture.run("verify", &[]);
    assert_eq!(output.status.code(), Some(1));
    let text = stderr(&output);
    assert!(
        text.contains("is damaged") && text.contains(file.to_str().unwrap()) && text.contains("offset 0"),
        "{text}"
    );
}

#[test]
fn show_distinguishes_missing_from_unannounced_datasets() {
    let fixture = Fixture::new();
    let output = fixture.run("show", &[]);
    assert!(stderr(&output).contains("/facts does not exist"), "{}", stderr(&output));
    fs::create_dir(fixture.dir.path().join("facts")).expect("`show` should not create the directory");
    let output = fixture.run("show", &[]);
    assert_eq!(output.status.code(), Some(1), "the URL may be mistyped");
    assert!(stdout(&output).contains("there is no dataset here yet; check the URL"), "{}", stdout(&output));
    assert!(fixture.build("key,value\na,1\n", &["--no-announce"]).status.success());
    let output = fixture.run("show", &[]);
    assert!(output.status.success() && stdout(&output).contains("announced    -"), "{}", stdout(&output));
}

#[test]
fn show_reports_storage_state_if_the_server_is_unreachable() {
    let fixture = Fixture::new();
    fixture.build("key,value\na,1\n", &[]);
    let port = free_port();
    let output = fixture.run("show", &["--server", &format!("127.0.0.1:{port}")]);
    assert!(output.status.success(), "{}", stderr(&output));
    let text = stdout(&output);
    assert!(text.contains("announced    000001-") && text.contains("failed to query 127.0.0.1"), "{text}");
}

#[test]
fn show_reports_server_state_if_the_storage_fails() {
    let fixture = Fixture::new();
    let built = &objects(&fixture.build("key,value\na,1\n", &["--json"]))[0];
    let version = built["version"].as_str().unwrap();
    let password = fixture.write("password", "open sesame\n");
    let server = Server::start(&fixture, &password);
    let logged_in = ["--server", &server.address, "--password-file", &password];
    eventually("the version is served", || {
        fixture.json("show", &logged_in)[0]["server"]["datasets"][0]["serving"].is_string()
    });
    let show = |expected: &[&str]| {
        let output = fixture.run("show", &logged_in);
        let text = stdout(&output);
        assert_eq!((output.status.code(), stderr(&output).as_str()), (Some(1), ""), "{text}");
        let serving = text.lines().any(|line| line.contains("serving") && line.contains(version));
        assert!(serving && expected.iter().all(|expected| text.contains(expected)), "{text}");
    };
    let announced = format!("announced    {version}");
    let location = fixture.dir.path().join("facts");
    let manifest = location.join(format!("versions/{version}/manifest.json"));
    fs::write(&manifest, "{}").unwrap();
    show(&[&announced, &format!("version      {version} is unusable: the manifest of version")]);
    fs::remove_file(&manifest).unwrap();
    show(&[&announced, &format!("version      {version} is unusable: there is no version")]);
    fs::write(location.join("announced.json"), "{").unwrap();
    show(&["announced    unknown: ", "announced.json"]);
    let output = fixture.run("show", &[&logged_in[..], &["--version", version, "--json"]].concat());
    let object: Value = serde_json::from_str(&stdout(&output)).unwrap();
    let reported = |part: &str, text: &str| object[part]["error"].as_str().is_some_and(|error| error.contains(text));
    assert!(reported("announcement", "failed to parse") && reported("manifest", "there is no version"), "{object}");
    assert_eq!((output.status.code(), &object["server"]["datasets"][0]["serving"]), (Some(1), &version.into()));

    // The endpoint refuses connections, and the storage client would retry for minutes.
    let arguments = ["dataset", "show", "s3://bucket/facts", "--storage-timeout", "200ms"];
    let mut unreachable = dragnet(&[&arguments[..], &logged_in].concat());
    unreachable.envs([("AWS_ENDPOINT", "http://127.0.0.1:1"), ("AWS_ALLOW_HTTP", "true"), ("AWS_REGION", "here")]);
    let output = unreachable.env("AWS_ACCESS_KEY_ID", "a").env("AWS_SECRET_ACCESS_KEY", "b").output().unwrap();
    let text = stdout(&output);
    assert_eq!(output.status.code(), Some(1), "{text}");
    assert!(text.contains("no response from the object storage within 200ms"), "{text}");
    assert!(text.contains(&format!("server {} does not serve this dataset", server.address)), "{text}");
}

#[test]
fn authenticated_server_reports_the_corrupt_file_of_the_next_version() {
    let fixture = Fixture::new();
    fixture.build("key,value\na,1\n", &[]);
    let password = fixture.write("password", "open sesame\n");
    let server = Server::start(&fixture, &password);
    let logged_in = ["--server", &server.address, "--password-file", &password];
    let state = || fixture.json("show", &logged_in)[0]["server"]["datasets"][0].clone();
    eventually("the first version is served", || state()["serving"].is_string());

    let second = &objects(&fixture.build("key,value\na,2\n", &["--no-announce", "--json"]))[0];
    let second = second["version"].as_str().unwrap();
    let damaged = fixture.corrupt(second);
    assert!(fixture.run("announce", &[second]).status.success());
    eventually("the second version failed", || state()["last_error"].is_object());

    let file = damaged.strip_prefix(fixture.dir.path().join("facts")).unwrap().to_str().unwrap();
    let error = &state()["last_error"];
    assert_eq!((&error["file"], &error["offset"]), (&file.into(), &0.into()), "{error}");
    let shown = stdout(&fixture.run("show", &logged_in));
    let line = shown.lines().find(|line| line.contains("last_error")).unwrap_or_else(|| panic!("{shown}"));
    let about = format!("verification failed, version {second}, file {file}, offset 0: ");
    assert!(line.contains(&about) && !line.contains('{'), "{line}");

    // Without the password the server's state is unavailable, but the state in object storage is still shown.
    let unauthenticated = stdout(&fixture.run("show", &["--server", &server.address]));
    assert!(
        unauthenticated.contains("the server requires a password; ") && unauthenticated.contains("--password-file"),
        "{unauthenticated}"
    );
    assert!(
        unauthenticated.contains(&format!("announced    {second}")) && !unauthenticated.contains("last_error"),
        "{unauthenticated}"
    );
    let wrong = fixture.write("wrong", "open barley\n");
    let rejected = stdout(&fixture.run("show", &["--server", &server.address, "--password-file", &wrong]));
    assert!(rejected.contains(&format!("the server rejected the password in {wrong}; ")), "{rejected}");
    let missing = fixture.run("show", &["--server", &server.address, "--password-file", "/nowhere"]);
    assert_eq!(missing.status.code(), Some(1));
    assert!(stderr(&missing).contains("failed to read the password in /nowhere"), "{}", stderr(&missing));
}

#[test]
fn builds_from_spark_output_in_place_and_after_fetch() {
    let fixture = Fixture::new();
    for dir in ["rows/day=2026-12-01", "rows/_temporary/0"] {
        fs::create_dir_all(fixture.dir.path().join(dir)).unwrap();
    }
    fixture.write("rows/_SUCCESS", "");
    fixture.write("rows/.part-0.csv.crc", "crc");
    fixture.write("rows/_temporary/0/part-7.csv", "not CSV");
    fixture.write("rows/part-0.csv", "key,value\na,1\n");
    fixture.write("rows/part-1.csv", "");
    fixture.write("rows/day=2026-12-01/part-0.csv", "key,value\nb,2\n");
    let (rows, fetched) = (fixture.dir.path().join("rows"), fixture.dir.path().join("fetched"));
    let url = format!("file://{}", rows.display());
    let fetch = dragnet(&["dataset", "fetch", &url, "--to", fetched.to_str().unwrap(), "--json"]).output().unwrap();
    assert!(fetch.status.success(), "{}", stderr(&fetch));
    let names: Vec<_> =
        objects(&fetch)[0]["files"].as_array().unwrap().iter().map(|file| file["name"].clone()).collect();
    assert_eq!(names, ["day=2026-12-01/part-0.csv", "part-0.csv", "part-1.csv"]);
    // The second form is the one that a BatchDataset uses.
    let formats: [&[&str]; 2] = [&[], &["--format=csv"]];
    for (dir, format) in [&rows, &fetched].into_iter().zip(formats) {
        let from = dir.to_str().unwrap();
        let build = ["dataset", "build", "--from", from, "--key", "key", "--value-json", "--to", &fixture.url];
        let built = dragnet(&[&build[..], format].concat()).output().unwrap();
        assert!(built.status.success(), "{}", stderr(&built));
        let get = |key| stdout(&fixture.run("get", &[key])).trim().to_owned();
        assert_eq!((get("a"), get("b")), (r#"{"value":"1"}"#.into(), r#"{"day":"2026-12-01","value":"2"}"#.into()));
    }
    fixture.write("fetched/older.csv", "key,value\nc,3\n");
    let others = dragnet(&["dataset", "fetch", &url, "--to", fetched.to_str().unwrap()]).output().unwrap();
    assert!(stderr(&others).contains("older.csv is not part of the source"), "{}", stderr(&others));
}

#[test]
fn mistyped_directory_is_not_created() {
    let fixture = Fixture::new();
    fixture.write("my rows.csv", "key,value\na,1\n");
    let path = |name: &str| fixture.dir.path().join(name).to_str().unwrap().to_owned();
    let fetch = |name: &str| {
        let url = format!("file://{}", path(name));
        dragnet(&["dataset", "fetch", &url, "--to", &path("fetched")]).output().unwrap()
    };
    for name in ["typo", "typo/rows.csv"] {
        let output = fetch(name);
        assert!(!output.status.success() && stderr(&output).contains("does not exist"), "{}", stderr(&output));
        assert!(!fixture.dir.path().join("fetched").exists(), "the output directory should not be created");
    }
    for (rows, key) in [("typo.csv", "key"), ("my rows.csv", "typo")] {
        let to = format!("file://{}", path("new/dataset"));
        let build = ["dataset", "build", "--from", &path(rows), "--key", key, "--value-json", "--to", &to];
        let output = dragnet(&build).output().unwrap();
        assert!(!output.status.success() && stderr(&output).contains("typo"), "{}", stderr(&output));
        assert!(!fixture.dir.path().join("new").exists(), "{}", stderr(&output));
    }
    let fetched = fetch("my%20rows.csv");
    assert!(fetched.status.success(), "{}", stderr(&fetched));
    assert!(fixture.dir.path().join("fetched/my rows.csv").exists());
    let (typo, data) = (format!("file://{}", path("typo")), path("data"));
    let up = dragnet(&["up", "--dir", &data, "--port", "1234", "--dataset", &typo]).output().unwrap();
    assert!(!up.status.success() && stderr(&up).contains("does not exist"), "{}", stderr(&up));
    assert!(!fixture.dir.path().join("typo").exists());
}

#[test]
fn usage_errors_suggest_a_fix() {
    let fixture = Fixture::new();
    let neither =
        dragnet(&["dataset", "build", "--from", "a.csv", "--key", "k", "--to", &fixture.url]).output().unwrap();
    assert_eq!(neither.status.code(), Some(2));
    assert!(stderr(&neither).contains("--value-json"), "{}", stderr(&neither));
    let text = fixture.write("a.txt", "k,v\na,1\n");
    let odd = ["dataset", "build", "--from", &text, "--key", "k", "--value-json", "--to", &fixture.url];
    let odd = dragnet(&odd).output().unwrap();
    assert_eq!(odd.status.code(), Some(64));
    assert!(stderr(&odd).contains("pass --format"), "{}", stderr(&odd));
    let path = dragnet(&["dataset", "list", "/srv/x"]).output().unwrap();
    assert!(stderr(&path).contains("file:///srv/x"), "{}", stderr(&path));
}
