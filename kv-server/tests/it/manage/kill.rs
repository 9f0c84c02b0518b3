//! Tests `kill -9` at every step: the restarted server serves one complete version and reaches the target.

use std::{fs, ops::ControlFlow, path::PathBuf, time::Duration};

use dataset::VersionId;
use testkit::{Wait, http};

use super::fixture::{Client, Fixture, KEYS, Server, names};

/// Returns the served version, checking that all keys of one request agree. Returns `None` if nothing is served.
fn served_version(server: &Server) -> Option<String> {
    let keys: Vec<_> = (0..KEYS).map(|key| format!("key-{key}")).collect();
    let request: Vec<_> = ["MGET"].into_iter().chain(keys.iter().map(String::as_str)).collect();
    let response = server.redis(&request).ok()?;
    let tags: Vec<_> = response.split(' ').map(|value| value.split(':').next().unwrap()).collect();
    assert_eq!(tags.len(), KEYS);
    assert!(tags.iter().all(|tag| *tag == tags[0]), "values of several versions: {tags:?}");
    Some(tags[0].to_owned())
}

/// Repeatedly kills a server as soon as `condition` holds, and checks that it restarts with a complete version.
fn killed_at(condition: impl Fn(&Fixture, &dyn Fn() -> serde_json::Value) -> bool) {
    let (fixture, _) = Fixture::with_first_version();
    let mut server = fixture.server(&[]);
    server.wait_for_tag("v1");
    drop(server);
    let second = fixture.build_large("v2");
    let mut killed = 0;
    for _ in 0..3 {
        let mut server = fixture.server(&["--download-rate", "24MiB"]);
        let admin = server.admin.clone();
        let status = || {
            let response = http::get(&admin, "/datasets/facts");
            response.map_or(serde_json::Value::Null, |(_, body)| serde_json::from_str(&body).unwrap())
        };
        // Some conditions hold only briefly.
        let pause = Duration::from_millis(2);
        let often = Wait { min_pause: pause, max_pause: pause, ..Wait::DEFAULT };
        let waited = often.until("the condition holds or the update has finished", || {
            let mut now = condition(&fixture, &status);
            let over = fixture.local().contains(&second.to_string()) && {
                let status = status();
                status["serving"] == second.to_string() && status["state"] == "serving"
            };
            // The condition may have become true between polls, so check it in the final state too.
            now |= over && condition(&fixture, &status);
            killed += u32::from(now);
            now || over
        });
        waited.unwrap();
        server.process.kill();

        // The low download rate ensures that this server can serve only a version that is already on disk.
        let mut server = fixture.server(&["--download-rate", "10kB"]);
        let read = || Client::connect(&server.kv).call(&["GET", "key-0"]);
        server.process.wait_until("a complete version is served", read);
        assert!(served_version(&server).is_some());
        server.process.kill();
        if killed == 0 {
            // The update finished before the condition was seen, so start again.
            drop(std::fs::remove_dir_all(fixture.data_dir().join("facts").join(second.to_string())));
        }
    }
    assert!(killed > 0, "the kill condition never held");
    let mut server = fixture.server(&[]);
    server.wait_for_tag("v2");
    server.process.wait_until("leftovers are deleted", || fixture.leftovers().is_empty());
    assert!(fixture.local().contains(&second.to_string()));
}

#[test]
fn recovers_from_a_kill_when_a_download_starts() {
    killed_at(|fixture, _| fixture.leftovers().iter().any(|name| name.starts_with(".tmp-")));
}

#[test]
fn recovers_from_a_kill_during_a_download() {
    killed_at(|_, status| status()["progress"]["bytes"].as_u64() > Some(0));
}

#[test]
fn recovers_from_a_kill_during_verification() {
    // The download is complete but not yet renamed into place.
    killed_at(|fixture, _| {
        let mut downloads = fixture.leftovers().into_iter().filter(|name| name.starts_with(".tmp-000002-"));
        downloads.any(|name| fixture.data_dir().join("facts").join(name).join("manifest.json").is_file())
    });
}

#[test]
fn recovers_from_a_kill_after_the_rename() {
    killed_at(|fixture, _| fixture.local().len() > 1);
}

#[test]
fn recovers_from_a_kill_while_opening() {
    killed_at(|_, status| status()["state"] == "opening");
}

#[test]
fn recovers_from_a_kill_after_the_switch() {
    killed_at(|_, status| status()["switches"].as_u64() > Some(1));
}

#[test]
fn recovers_from_kills_at_arbitrary_times() {
    let (fixture, _) = Fixture::with_first_version();
    let mut last = "v1".to_owned();
    for round in 0..12_u64 {
        let mut server = fixture.server(&["--download-rate", "48MiB", "--keep", "1"]);
        if round % 3 == 0 {
            last = format!("r{round}");
            fixture.build_with(&last, 2, 8_000, true);
        }
        // Vary the kill time by waiting for a different number of polls in each round.
        let mut polls = 0;
        server.process.wait_until("enough polls have passed", || {
            polls += 1;
            polls > round * 7
        });
        let _ = served_version(&server); // either no version or a complete one
        server.process.kill();
        // State files are never partly written.
        for name in names(&fixture.data_dir().join("facts")).iter().filter(|name| name.ends_with(".json")) {
            let text = fs::read(fixture.data_dir().join("facts").join(name)).unwrap();
            serde_json::from_slice::<serde_json::Value>(&text).unwrap();
        }
    }
    let mut server = fixture.server(&[]);
    server.wait_for_tag(&last);
    server.process.wait_until("leftovers are deleted", || fixture.leftovers().is_empty());
}

const MIB: u64 = 1 << 20;

/// A fixture whose server was killed while downloading the second version.
struct InterruptedDownload {
    fixture: Fixture,
    first: VersionId,
    second: VersionId,
    /// Lower bound on the bytes of the second version that are on disk.
    bytes_on_disk: u64,
}

impl InterruptedDownload {
    fn new() -> Self {
        let (fixture, first) = Fixture::with_first_version();
        let mut server = fixture.server(&[]);
        server.wait_for_tag("v1");
        drop(server);
        let second = fixture.build_with("v2", 2, 200_000, true);
        let mut server = fixture.server(&["--download-rate", "16MiB"]);
        let bytes = |status: &serde_json::Value| status["progress"]["bytes"].as_u64().unwrap_or_default();
        let status = server.wait_for_status("part of the version is downloaded", |status| bytes(status) > 10 * MIB);
        server.process.kill();
        Self { fixture, first, second, bytes_on_disk: bytes(&status) }
    }

    fn download(&self) -> PathBuf {
        self.fixture.data_dir().join(format!("facts/.tmp-{}", self.second))
    }

    /// Starts a server, waits until the second version is served, and returns the bytes that it fetched.
    fn resume(&self) -> u64 {
        let mut server = self.fixture.server(&[]);
        server.wait_for_tag("v2");
        server.wait_for_status("the manager is idle", |status| status["state"] == "serving");
        let manifest = self.fixture.manifest(self.second);
        for shard in &manifest.shards {
            let dir = self.fixture.data_dir().join(format!("facts/{}/{}", self.second, shard.dir_name()));
            dataset::verify::shard(&dir, &manifest, shard, &mut |_| ControlFlow::Continue(())).unwrap();
        }
        assert!(!self.download().exists());
        server.status()["counters"]["downloaded_bytes"].as_u64().unwrap()
    }
}

#[test]
fn download_resumes_after_a_kill() {
    let scenario = InterruptedDownload::new();
    let total = scenario.fixture.manifest(scenario.second).file_bytes();
    let fetched = scenario.resume();
    assert!(
        fetched + scenario.bytes_on_disk <= total,
        "{fetched} bytes were fetched, and {} of {total} were on disk",
        scenario.bytes_on_disk
    );
}

#[test]
fn corrupt_chunk_of_a_partial_download_is_fetched_again() {
    let scenario = InterruptedDownload::new();
    let total = scenario.fixture.manifest(scenario.second).file_bytes();
    let (name, _) = scenario.fixture.largest_record_file(scenario.second, 0);
    let path = scenario.download().join(name);
    let mut bytes = fs::read(&path).unwrap();
    bytes[100] ^= 1;
    fs::write(&path, bytes).unwrap();
    let fetched = scenario.resume();
    // One of the chunks on disk is corrupt.
    assert!(
        fetched + scenario.bytes_on_disk <= total + 4 * MIB && fetched >= 4 * MIB,
        "{fetched} of {total}, {} on disk",
        scenario.bytes_on_disk
    );
}

#[test]
fn unneeded_partial_download_is_deleted() {
    let scenario = InterruptedDownload::new();
    assert!(scenario.download().is_dir());
    scenario.fixture.block_on(scenario.fixture.repository.pin(scenario.first)).unwrap();
    let mut server = scenario.fixture.server(&[]);
    server.wait_for_tag("v1");
    server.process.wait_until("the partial download is deleted", || scenario.fixture.leftovers().is_empty());
    assert_eq!(scenario.fixture.local(), [scenario.first.to_string()]);
}

#[test]
fn rollback_survives_a_kill() {
    let (fixture, _) = Fixture::with_first_version();
    let mut server = fixture.server(&[]);
    server.wait_for_tag("v1");
    fixture.build("v2");
    server.wait_for_tag("v2");
    assert_eq!(server.post("/datasets/facts/rollback", "").0, 200);
    server.process.kill();
    let mut server = fixture.server(&[]);
    server.wait_for_tag("v1");
    server.wait_for_status("storage has been polled", |status| {
        status["announcement_read_at_ms"].is_number() && status["state"] == "serving"
    });
    assert_eq!(server.tag("key-0").unwrap(), "v1");
}
