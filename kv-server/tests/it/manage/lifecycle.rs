//! Tests the version lifecycle in normal operation.

use std::{
    collections::BTreeSet,
    fs,
    sync::atomic::{AtomicBool, Ordering},
    thread,
};

use testkit::{Process, http};
use types::Timestamp;

use super::fixture::{Client, Fixture, KEYS, Server};

#[test]
fn a_new_version_is_served_without_a_failed_request() {
    let (fixture, first) = Fixture::with_first_version();
    let mut server = fixture.server(&[]);
    server.wait_for_tag("v1");
    assert_eq!(server.status()["serving"], first.to_string());

    let done = AtomicBool::new(false);
    let kv = server.kv.clone();
    let second = thread::scope(|scope| {
        let readers: Vec<_> = (0..4)
            .map(|reader| {
                let (kv, done) = (&kv, &done);
                scope.spawn(move || {
                    let mut client = Client::connect(kv);
                    let (mut requests, mut seen_second) = (0, false);
                    while !done.load(Ordering::Relaxed) {
                        let key = format!("key-{}", (requests + reader) % KEYS);
                        let value = client.call(&["GET", &key]).expect("no request fails");
                        // After the first reply from the new version, the old one must not reappear.
                        assert!(value.starts_with("v2:") || (value.starts_with("v1:") && !seen_second));
                        seen_second |= value.starts_with("v2:");
                        requests += 1;
                    }
                    requests
                })
            })
            .collect();
        let second = fixture.build("v2");
        server.wait_for_tag("v2");
        done.store(true, Ordering::Relaxed);
        assert!(readers.into_iter().map(|reader| reader.join().unwrap()).sum::<usize>() > 0);
        second
    });
    let status = server.wait_for_status("the manager is idle", |status| status["state"] == "serving");
    assert_eq!((&status["serving"], &status["previous"]), (&second.to_string().into(), &first.to_string().into()));
    assert_eq!(status["keys"], KEYS);
    assert_eq!(status["bytes"], fixture.manifest(second).bytes);
    assert_eq!(server.metric("switches_total", "dataset=\"facts\""), 2.0);
    assert!(server.metric("age_seconds", "dataset=\"facts\"") >= 5.0, "age counts from the build, not the switch");
    assert_eq!(server.metric("serving_info", &format!("dataset=\"facts\",version=\"{second}\"")), 1.0);
    assert!(server.metric("downloaded_bytes_total", "dataset=\"facts\"") > 0.0);
    assert!(fixture.leftovers().is_empty());
}

#[test]
fn scan_returns_every_key_when_the_shard_count_changes() {
    for (before, after) in [(8, 1), (1, 8), (8, 3)] {
        let fixture = Fixture::new();
        fixture.build_with("v1", before, 10, true);
        let mut server = fixture.server(&[]);
        server.wait_for_tag("v1");
        let (mut cursor, mut returned) = ("0".to_owned(), BTreeSet::new());
        let mut scan = |server: &Server| {
            let reply = server.redis(&["SCAN", &cursor, "COUNT", "20"]).unwrap();
            let mut words = reply.split_whitespace().map(str::to_owned);
            cursor = words.next().unwrap();
            returned.extend(words);
            cursor != "0"
        };
        assert!((0..5).all(|_| scan(&server)), "the scan is only half done");
        fixture.build_with("v2", after, 10, true);
        server.wait_for_tag("v2");
        while scan(&server) {}
        assert_eq!(returned.len(), KEYS, "from {before} shards to {after}");
    }
}

#[test]
fn rollback_needs_no_storage_and_persists() {
    let (fixture, first) = Fixture::with_first_version();
    let mut server = fixture.server(&[]);
    server.wait_for_tag("v1");
    let second = fixture.build("v2");
    server.wait_for_tag("v2");
    server.wait_for_status("the manager is idle", |status| {
        status["state"] == "serving" && status["serving"] == second.to_string()
    });

    let away = fixture.dir.path().join("away");
    fs::rename(fixture.storage(), &away).unwrap();
    let (code, status) = server.post("/datasets/facts/rollback", "");
    // The response comes after the switch, which needs no download.
    assert_eq!((code, &status["serving"]), (200, &first.to_string().into()));
    assert_eq!(server.tag("key-7").unwrap(), "v1");
    assert_eq!(status["rolled_back"][0], second.to_string());
    assert_eq!(server.metric("rollbacks_total", "dataset=\"facts\""), 1.0);
    let (code, refused) = server.post("/datasets/facts/rollback", "");
    assert_eq!(code, 409, "the previous version was rolled back: {refused}");
    let (code, refused) = server.post("/datasets/facts/switch", "{}");
    assert_eq!(code, 409, "a rolled-back version must be named explicitly: {refused}");
    assert_eq!(server.tag("key-7").unwrap(), "v1");

    // Storage still announces the second version, but the rollback survives a restart.
    fs::rename(&away, fixture.storage()).unwrap();
    drop(server);
    let mut server = fixture.server(&[]);
    server.wait_for_tag("v1");
    server.wait_for_status("the announcement has been read", |status| {
        status["announcement_read_at_ms"].is_number() && status["state"] == "serving"
    });
    assert_eq!(server.tag("key-7").unwrap(), "v1");

    fixture.build("v3");
    server.wait_for_tag("v3");
    let (code, _) = server.post("/datasets/facts/switch", &format!("{{\"version\":\"{second}\"}}"));
    assert!(code == 200 || code == 202, "{code}");
    server.wait_for_tag("v2"); // an explicit switch overrides the rollback
}

#[test]
fn manual_mode_stops_at_ready() {
    let (fixture, first) = Fixture::with_first_version();
    let mut server = fixture.server(&["--switch", "manual"]);
    server.wait_for_tag("v1");
    let second = fixture.build("v2");
    let status = server.wait_for_status("the next version is ready", |status| status["state"] == "ready");
    assert_eq!((&status["ready"], &status["serving"]), (&second.to_string().into(), &first.to_string().into()));
    assert_eq!(server.tag("key-1").unwrap(), "v1");

    // A restart does not switch either.
    drop(server);
    let mut server = fixture.server(&["--switch", "manual"]);
    server.wait_for_tag("v1");
    server.wait_for_status("the next version is ready again", |status| status["state"] == "ready");
    assert_eq!(server.tag("key-1").unwrap(), "v1");

    let (code, status) = server.post("/datasets/facts/switch", "");
    assert_eq!((code, &status["serving"]), (200, &second.to_string().into()));
    assert_eq!(server.tag("key-1").unwrap(), "v2");
}

#[test]
fn follows_announcements_pins_and_bad_marks() {
    let (fixture, first) = Fixture::with_first_version();
    let mut server = fixture.server(&[]);
    server.wait_for_tag("v1");
    let second = fixture.build("v2");
    server.wait_for_tag("v2");

    fixture.block_on(fixture.repository.pin(first)).unwrap();
    server.wait_for_tag("v1");
    let third = fixture.build("v3");
    let status =
        server.wait_for_status("the third version is announced", |status| status["announced"] == third.to_string());
    assert_eq!(status["pinned"], first.to_string());
    assert_eq!(server.tag("key-1").unwrap(), "v1");
    let (code, refused) = server.post("/datasets/facts/switch", &format!("{{\"version\":\"{second}\"}}"));
    assert_eq!(code, 409);
    assert!(refused["error"].as_str().unwrap().contains("unpin"), "{refused}");

    fixture.block_on(fixture.repository.unpin()).unwrap();
    server.wait_for_tag("v3");
    fixture.block_on(fixture.repository.rollback("wrong numbers", Timestamp(1))).unwrap();
    server.wait_for_tag("v2");
    assert_eq!(
        server.wait_for_status("the manager is idle", |status| status["state"] == "serving")["bad"][0],
        third.to_string()
    );
}

#[test]
fn removes_old_versions_but_keeps_the_previous_one() {
    let (fixture, first) = Fixture::with_first_version();
    let mut server = fixture.server(&[]);
    server.wait_for_tag("v1");
    // This runs on a pool thread, which must not keep the version alive once it is idle.
    server.redis(&["KV.DATASETS"]).unwrap();
    let second = fixture.build("v2");
    server.wait_for_tag("v2");
    let third = fixture.build("v3");
    server.wait_for_tag("v3");
    server.process.wait_until("the first version is removed", || !fixture.local().contains(&first.to_string()));
    assert_eq!(fixture.local(), [second.to_string(), third.to_string()]);
    server.process.wait_until("its files are deleted", || fixture.leftovers().is_empty());
}

#[test]
fn downloads_only_the_selected_shards() {
    let (fixture, first) = Fixture::with_first_version();
    let mut server = fixture.server(&["--shards", "1"]);
    let status = server.wait_for_status("the version is served", |status| status["serving"] == first.to_string());
    let shard = &fixture.manifest(first).shards[1];
    assert_eq!(status["keys"], shard.keys);
    let dir = fixture.data_dir().join(format!("facts/{first}"));
    assert!(dir.join("shard-0001").is_dir() && !dir.join("shard-0000").exists());
    // Keys of the other shard are not reported as missing, in single or multi-key requests.
    let keys: Vec<String> = (0..KEYS).map(|key| format!("key-{key}")).collect();
    let is_held = |key: &&String| resp::hash_slot(key.as_bytes()) > 8191;
    let (held, other) = (keys.iter().find(is_held).unwrap(), keys.iter().find(|key| !is_held(key)).unwrap());
    assert!(server.redis(&["GET", held]).unwrap().starts_with("v1:"));
    for command in ["GET", "MGET", "EXISTS", "STRLEN", "TTL"] {
        assert_eq!(server.redis(&[command, other]).unwrap_err(), "-CLUSTERDOWN Hash slot not served\r\n", "{command}");
    }
    assert_eq!(server.redis(&["MGET", held, other]).unwrap_err(), "-CLUSTERDOWN Hash slot not served\r\n");
    let mut client = Client::connect(&server.kv);
    let served = keys.iter().filter(|key| client.call(&["GET", key]).is_ok()).count();
    assert_eq!(served as u64, shard.keys);
}

#[test]
fn rejects_a_version_whose_selected_shards_cover_other_slots() {
    let (fixture, first) = Fixture::with_first_version();
    let mut server = fixture.server(&["--shards", "1"]);
    server.wait_for_status("the version is served", |status| status["serving"] == first.to_string());
    let second = fixture.build_with("v2", 4, 100, true);
    let status =
        server.wait_for_status("the error is reported", |status| status["last_error"]["version"] == second.to_string());
    assert_eq!(status["serving"], first.to_string());
    let error = status["last_error"]["error"].as_str().unwrap();
    assert!(error.contains("4 shards") && error.contains("hash slot 8192") && error.contains("part:I/N"), "{error}");

    drop(server);
    let mut server = fixture.server(&["--shards", "part:1/2"]);
    server.post("/datasets/facts/switch", &format!("{{\"version\":\"{second}\"}}")); // skips the backoff
    let status = server.wait_for_status("the version is served", |status| status["serving"] == second.to_string());
    let held = &fixture.manifest(second).shards[2..];
    assert_eq!(status["keys"], held.iter().map(|shard| shard.keys).sum::<u64>());
}

#[test]
fn restart_serves_without_storage_and_then_catches_up() {
    let (fixture, first) = Fixture::with_first_version();
    let mut server = fixture.server(&[]);
    server.wait_for_tag("v1");
    drop(server);
    fixture.build("v2");
    let away = fixture.dir.path().join("away");
    fs::rename(fixture.storage(), &away).unwrap();
    fs::write(fixture.storage(), "not a directory").unwrap(); // makes storage unreadable

    let mut server = fixture.server(&[]);
    server.wait_for_tag("v1");
    let status = server.wait_for_status("storage fails", |status| status["last_error"]["kind"] == "storage");
    assert_eq!(status["serving"], first.to_string());
    assert_eq!(http::get(&server.admin, "/readyz").unwrap().0, 200);
    assert!(status["announcement_read_at_ms"].is_null());
    assert!(server.metric("announcement_age_seconds", "dataset=\"facts\"") >= 0.0, "the age counts from startup");

    fs::remove_file(fixture.storage()).unwrap();
    fs::rename(&away, fixture.storage()).unwrap();
    server.wait_for_tag("v2");
    let status = server.wait_for_status("the manager is idle", |status| status["state"] == "serving");
    assert!(status["last_error"].is_null(), "{status}");
}

#[test]
fn modified_files_are_detected_and_downloaded_again() {
    let (fixture, first) = Fixture::with_first_version();
    let mut server = fixture.server(&[]);
    server.wait_for_tag("v1");
    drop(server);
    let (file, size) = fixture.largest_record_file(first, 0);
    let file = fixture.data_dir().join(format!("facts/{first}/{file}"));
    let mut bytes = fs::read(&file).unwrap();
    bytes[usize::try_from(size / 2).unwrap()] ^= 1;
    fs::remove_file(&file).unwrap();
    fs::write(&file, bytes).unwrap();

    let mut server = fixture.server(&[]);
    server.wait_for_tag("v1");
    assert_eq!(server.metric("failures_total", "dataset=\"facts\",kind=\"verification\""), 1.0);
    assert!(server.metric("downloads_total", "dataset=\"facts\"") >= 1.0);
}

#[test]
fn serves_a_version_even_if_its_marker_cannot_be_written() {
    let (fixture, first) = Fixture::with_first_version();
    let mut server = fixture.server(&[]);
    server.wait_for_tag("v1");
    drop(server);
    let dir = fixture.data_dir().join(format!("facts/{first}"));
    fs::remove_file(dir.join("verified.json")).unwrap();
    fs::create_dir(dir.join(".verified.json")).unwrap(); // blocks the temporary file of the verification record

    let mut server = fixture.server(&[]);
    server.wait_for_tag("v1");
    assert_eq!(server.metric("downloads_total", "dataset=\"facts\""), 0.0);
    assert!(!dir.join("verified.json").exists());
}

/// Returns the name and nice value of each thread of a process.
fn niceness(process: u32) -> Vec<(String, i32)> {
    let tasks = fs::read_dir(format!("/proc/{process}/task")).unwrap().flatten();
    let of = |task: std::path::PathBuf| {
        let name = fs::read_to_string(task.join("comm")).ok()?.trim().to_owned();
        let stat = fs::read_to_string(task.join("stat")).ok()?;
        // Parse from field 3 to field 19. The parenthesized name before them may contain anything.
        let nice = stat.rsplit_once(") ")?.1.split(' ').nth(19 - 3)?.parse().ok()?;
        Some((name, nice))
    };
    tasks.filter_map(|task| of(task.path())).collect()
}

#[test]
fn verification_is_throttled_low_priority_and_cancellable() {
    let (fixture, _) = Fixture::with_first_version();
    let mut server = fixture.server(&["--prepare-rate", "50kB", "--download-rate", "1GiB"]);
    server.wait_for_tag("v1");
    let second = fixture.build_large("v2");
    let verifying =
        |status: &serde_json::Value| status["state"] == "verifying" && status["version"] == second.to_string();
    server.wait_for_status("verification is running", verifying);
    let id = server.process.id();
    // The thread has its name before it lowers its priority.
    server.process.wait_until("verification has a lower priority than the event loop", || {
        let threads = niceness(id);
        let of = |name: &str| threads.iter().find(|(it, _)| it == name).map(|(_, nice)| *nice);
        match (of("kv-verify"), of("kv-loop-0")) {
            (Some(verify), Some(event_loop)) if verify > event_loop => Ok(()),
            _ => Err(format!("{threads:?}")),
        }
    });

    // Every metric has samples now, including the progress of the download.
    let (_, metrics) = http::get(&server.admin, "/metrics").unwrap();
    testkit::metrics::assert_documented("kv-server", &metrics);
    // At this rate, verification takes 4 minutes. It must be cancelled when the version is marked bad.
    fixture.block_on(fixture.repository.rollback("wrong numbers", Timestamp(1))).unwrap();
    server.wait_for_status("the manager is idle", |status| status["state"] == "serving");
    server.process.wait_until("leftovers are deleted", || fixture.leftovers().is_empty());
    assert!(!fixture.local().contains(&second.to_string()));
    fixture.build("v3");
    server.wait_for_tag("v3");
}

#[test]
fn frequent_builds_do_not_starve_updates() {
    let (fixture, _) = Fixture::with_first_version();
    let mut server = fixture.server(&["--prepare-rate", "8MiB", "--download-rate", "1GiB"]);
    server.wait_for_tag("v1");
    let second = fixture.build_large("v2");
    server.wait_for_status("verification is running", |status| {
        status["state"] == "verifying" && status["version"] == second.to_string()
    });
    fixture.build("v3");
    server.wait_for_tag("v3");
    assert_eq!(server.status()["switches"], 3, "the second version was served too");
}

#[test]
fn throttled_update_completes_and_reports_locator_memory() {
    let (fixture, _) = Fixture::with_first_version();
    let mut server = fixture.server(&["--prepare-rate", "8MiB", "--download-rate", "1GiB"]);
    server.wait_for_tag("v1");
    let one = server.metric("locator_bytes", "dataset=\"facts\"");
    assert!(one > 0.0);
    fixture.build_large("v2");
    server.wait_for_tag("v2");
    // The previous version is still open.
    assert!(server.metric("locator_bytes", "dataset=\"facts\"") > one);
}

#[test]
fn rejects_a_second_server_in_the_same_directory() {
    let (fixture, _) = Fixture::with_first_version();
    let mut server = fixture.server(&[]);
    server.wait_for_tag("v1");
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_kv-server"));
    command.args(["--dataset", &fixture.url, "--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0", "--data-dir"]);
    let mut second = Process::spawn(command.arg(fixture.data_dir()));
    assert_eq!(second.wait().code(), Some(1));
    assert!(second.log().contains("another server uses"), "{}", second.log());
    assert_eq!(server.tag("key-1").unwrap(), "v1");
}

#[test]
fn a_server_is_ready_once_it_serves_every_dataset() {
    let fixture = Fixture::new();
    fs::create_dir_all(fixture.storage()).unwrap();
    let mut server = fixture.server(&[]);
    let (code, body) = http::get(&server.admin, "/readyz").unwrap();
    assert_eq!(code, 503, "{body}");
    assert_eq!(http::get(&server.admin, "/healthz").unwrap().0, 200);
    assert!(server.redis(&["GET", "key-1"]).unwrap_err().starts_with("-LOADING"));
    fixture.build("v1");
    server.wait_for_tag("v1");
    assert_eq!(http::get(&server.admin, "/readyz").unwrap().0, 200);
}

#[test]
fn admin_api_requires_the_token_and_validates_requests() {
    let (fixture, _) = Fixture::with_first_version();
    let token = fixture.dir.path().join("token");
    fs::write(&token, "a-secret-of-24-characters\n").unwrap();
    let server = fixture.server(&["--admin-token-file", token.to_str().unwrap()]);
    let call = |method, path, headers: &str| http::request_with(&server.admin, method, path, "", headers).unwrap().0;
    assert_eq!(call("GET", "/datasets", ""), 401);
    assert_eq!(call("POST", "/datasets/facts/rollback", "Authorization: Bearer nearly\r\n"), 401);
    assert_eq!(call("GET", "/datasets", "Authorization: Bearer a-secret-of-24-characters\r\n"), 200);
    assert_eq!(call("GET", "/healthz", ""), 200);
    drop(server);

    let server = fixture.server(&[]);
    let large = "x".repeat(2 << 20);
    // The server may reject the request and close before the whole body is sent.
    let response = http::request(&server.admin, "PUT", "/topology", &large);
    assert!(response.is_none_or(|(code, _)| code == 413));
    let (code, _) = server.post("/datasets/facts/switch", "{\"version\":7}");
    assert_eq!(code, 400);
    assert_eq!(server.post("/datasets/other/switch", "{}").0, 404);
}
