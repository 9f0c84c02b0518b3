//! Tests corrupt versions: the previous version stays in service, and the error locates the corruption.

use std::fs::{self, File};

use dataset::VersionId;
use serde_json::Value;
use service::clock::unix_millis;
use testkit::eventually;

use super::fixture::{Fixture, KEYS, Server};

const CHUNK: u64 = 4 << 20;

/// A server that serves the first version, plus a second version that is built but not announced.
struct Scenario {
    fixture: Fixture,
    server: Server,
    first: VersionId,
    second: VersionId,
}

impl Scenario {
    /// Creates a scenario in which the second version's record files have 2 chunks.
    fn new() -> Self {
        Self::with_value_bytes(60_000)
    }

    /// Creates a scenario for a fault that does not depend on the size of the record files.
    fn small() -> Self {
        Self::with_value_bytes(100)
    }

    fn with_value_bytes(value_bytes: usize) -> Self {
        let (fixture, first) = Fixture::with_first_version();
        let mut server = fixture.server(&["--retry-backoff", "1h"]);
        server.wait_for_tag("v1");
        let second = fixture.build_with("v2", 2, value_bytes, false);
        Self { fixture, server, first, second }
    }

    fn announce(&self) {
        // Write the announcement directly, because the repository would validate the manifest first.
        let path = self.fixture.storage().join("announced.json");
        let mut announced: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
        announced["epoch"] = (announced["epoch"].as_u64().unwrap() + 1).into();
        announced["previous"] = announced["version"].clone();
        announced["version"] = self.second.to_string().into();
        let staged = path.with_extension("staged"); // replace the file atomically
        fs::write(&staged, announced.to_string()).unwrap();
        fs::rename(&staged, &path).unwrap();
    }

    /// Announces the second version, waits until it fails, and returns the error.
    fn fail(&mut self) -> Value {
        self.announce();
        let second = self.second.to_string();
        let status = self.server.wait_for_status("the version failed", |status| {
            status["last_error"]["version"] == second && status["state"] == "backing_off"
        });
        assert_eq!(status["serving"], self.first.to_string());
        self.server.wait_for_tag("v1");
        assert_eq!(self.server.metric("failures_total", "dataset=\"facts\",kind=\"verification\""), 1.0);
        assert!(self.server.metric("last_error_seconds", "dataset=\"facts\"") > 0.0);
        assert!(status["retry_at_ms"].as_u64().unwrap() > unix_millis() + 1_000_000, "the version is backing off");
        assert!(!self.fixture.local().contains(&second), "the failed download must not become a version");
        let error = status["last_error"].clone();
        let reply = self.server.redis(&["KV.DATASETS"]).expect("KV.DATASETS succeeds");
        assert!(reply.contains(&error["error"].as_str().unwrap()[..30]), "{reply}");
        error
    }

    /// Requests a retry of the repaired second version and waits until it is served.
    fn recover(&mut self) {
        let (code, status) =
            self.server.post("/datasets/facts/switch", &format!("{{\"version\":\"{}\"}}", self.second));
        assert!(code == 200 || code == 202, "{code} {status}");
        self.server.wait_for_tag("v2");
        let status = self.server.wait_for_status("the manager is idle", |status| status["state"] == "serving");
        assert!(status["last_error"].is_null(), "{status}");
        assert!(
            self.fixture.leftovers().is_empty()
                || self.fixture.leftovers().iter().all(|name| name.starts_with(".gone"))
        );
    }
}

#[test]
fn detects_a_flipped_bit() {
    let mut scenario = Scenario::new();
    let (name, size) = scenario.fixture.largest_record_file(scenario.second, 1);
    assert!(size > CHUNK, "the flipped bit must be in the second chunk");
    let path = scenario.fixture.stored(scenario.second, &name);
    let flip = |path: &std::path::Path| {
        let mut bytes = fs::read(path).unwrap();
        bytes[usize::try_from(CHUNK).unwrap() + 1000] ^= 4;
        fs::write(path, bytes).unwrap();
    };
    flip(&path);
    let error = scenario.fail();
    assert!(error["file"].as_str().unwrap().ends_with(&name), "{error}");
    assert_eq!(error["offset"], CHUNK);
    flip(&path);
    scenario.recover();
}

#[test]
fn detects_a_truncated_file() {
    let mut scenario = Scenario::new();
    let (name, size) = scenario.fixture.largest_record_file(scenario.second, 0);
    let path = scenario.fixture.stored(scenario.second, &name);
    let intact = fs::read(&path).unwrap();
    File::options().write(true).open(&path).unwrap().set_len(size - 10).unwrap();
    let error = scenario.fail();
    assert!(error["file"].as_str().unwrap().ends_with(&name), "{error}");
    assert_eq!(error["offset"], size - 10);
    fs::write(&path, intact).unwrap();
    scenario.recover();
}

#[test]
fn detects_a_missing_file() {
    let mut scenario = Scenario::new();
    let (name, _) = scenario.fixture.largest_record_file(scenario.second, 0);
    let path = scenario.fixture.stored(scenario.second, &name);
    let aside = scenario.fixture.dir.path().join("aside");
    fs::rename(&path, &aside).unwrap();
    let error = scenario.fail();
    assert!(error["file"].as_str().unwrap().ends_with(&name), "{error}");
    assert_eq!(error["offset"], 0);
    fs::rename(&aside, &path).unwrap();
    scenario.recover();
}

#[test]
fn detects_swapped_files() {
    let mut scenario = Scenario::new();
    let names = [0, 1].map(|shard| scenario.fixture.largest_record_file(scenario.second, shard).0);
    let [one, other] = [0, 1].map(|shard: usize| scenario.fixture.stored(scenario.second, &names[shard]));
    let aside = scenario.fixture.dir.path().join("aside");
    let swap = || {
        fs::rename(&one, &aside).unwrap();
        fs::rename(&other, &one).unwrap();
        fs::rename(&aside, &other).unwrap();
    };
    swap();
    let error = scenario.fail();
    assert!(error["file"].as_str().unwrap().ends_with(&names[0]), "{error}");
    assert_eq!(error["offset"], 0);
    swap();
    scenario.recover();
}

/// Corrupts the second version's manifest, waits for the failure, then restores it and recovers. Returns the error.
fn with_corrupt_manifest(corrupt: impl FnOnce(&mut Value)) -> Value {
    let mut scenario = Scenario::small();
    let path = scenario.fixture.stored(scenario.second, "manifest.json");
    let original = fs::read(&path).unwrap();
    let mut manifest: Value = serde_json::from_slice(&original).unwrap();
    corrupt(&mut manifest);
    fs::write(&path, manifest.to_string()).unwrap();
    let error = scenario.fail();
    fs::write(&path, original).unwrap();
    scenario.recover();
    error
}

#[test]
fn rejects_an_inconsistent_manifest() {
    let error = with_corrupt_manifest(|manifest| manifest["keys"] = 7.into());
    assert!(error["file"].as_str().unwrap().ends_with("manifest.json"), "{error}");
    let error = with_corrupt_manifest(|manifest| manifest["shards"][0]["slots"] = serde_json::json!([0, 100]));
    assert!(error["error"].as_str().unwrap().contains("slots"), "{error}");
}

#[test]
fn rejects_path_traversal_in_a_manifest() {
    let error = with_corrupt_manifest(|manifest| manifest["shards"][0]["files"][0]["name"] = "../../../escaped".into());
    assert!(error["file"].as_str().unwrap().ends_with("manifest.json"), "{error}");
}

#[test]
fn detects_a_manifest_that_disagrees_with_the_records() {
    // The manifest stays self-consistent, so only reading every record detects the error.
    let error = with_corrupt_manifest(|manifest| {
        let bytes = manifest["bytes"].as_u64().unwrap();
        let shard_bytes = manifest["shards"][0]["bytes"].as_u64().unwrap();
        manifest["bytes"] = (bytes - 1).into();
        manifest["shards"][0]["bytes"] = (shard_bytes - 1).into();
    });
    assert!(error["file"].as_str().unwrap().ends_with("shard-0000"), "{error}");
    assert!(error["error"].as_str().unwrap().contains("the size of the records"), "{error}");
}

#[test]
fn detects_a_missing_manifest() {
    let mut scenario = Scenario::small();
    let path = scenario.fixture.stored(scenario.second, "manifest.json");
    let original = fs::read(&path).unwrap();
    fs::remove_file(&path).unwrap();
    let error = scenario.fail();
    assert!(error["file"].as_str().unwrap().ends_with("manifest.json"), "{error}");
    fs::write(&path, original).unwrap();
    scenario.recover();
}

#[test]
fn keeps_serving_with_a_corrupt_announcement() {
    let (fixture, first) = Fixture::with_first_version();
    let mut server = fixture.server(&[]);
    server.wait_for_tag("v1");
    let path = fixture.storage().join("announced.json");
    let original = fs::read(&path).unwrap();
    fs::write(&path, "{\"format\": 1, \"epoch\": ").unwrap();
    let status =
        server.wait_for_status("the error is reported", |status| status["last_error"]["file"] == "announced.json");
    assert_eq!((&status["serving"], &status["announced"]), (&first.to_string().into(), &first.to_string().into()));
    assert_eq!(server.tag("key-3").unwrap(), "v1");
    fs::write(&path, original).unwrap();
    server.wait_for_status("the error is gone", |status| status["last_error"].is_null());
}

#[test]
fn missing_announcement_is_an_error_and_the_last_one_stays_in_effect() {
    let (fixture, first) = Fixture::with_first_version();
    let mut server = fixture.server(&[]);
    server.wait_for_tag("v1");
    server.wait_for_status("the manager is idle", |status| status["state"] == "serving");
    let (code, status) = server.post("/datasets/facts/switch", &format!("{{\"version\":\"{first}\"}}"));
    assert_eq!((code, &status["order"]["epoch"]), (200, &1.into()));
    let second = fixture.build("v2");
    server.wait_for_tag("v2");

    fs::remove_file(fixture.storage().join("announced.json")).unwrap();
    let status =
        server.wait_for_status("the error is reported", |status| status["last_error"]["file"] == "announced.json");
    assert_eq!((&status["epoch"], &status["announced"]), (&2.into(), &second.to_string().into()));
    assert_eq!(status["last_error"]["kind"], "storage");
    assert!(server.metric("failures_total", "dataset=\"facts\",kind=\"storage\"") >= 1.0);
    assert_eq!(server.tag("key-3").unwrap(), "v2", "the expired override stays inactive");

    // A recreated announcement restarts at epoch 1, which is the epoch of the override.
    fixture.build("v3");
    server.wait_for_tag("v3");
    let status = server.wait_for_status("the manager is idle", |status| status["state"] == "serving");
    assert!(status["last_error"].is_null() && status["order"].is_null(), "{status}");
    assert_eq!(status["switches"], 3, "the first version was not served in between");
}

#[test]
fn stale_announcement_does_not_restore_a_bad_version() {
    let (fixture, first) = Fixture::with_first_version();
    let mut server = fixture.server(&[]);
    server.wait_for_tag("v1");
    fixture.build("v2");
    server.wait_for_tag("v2");
    let path = fixture.storage().join("announced.json");
    let old = fs::read(&path).unwrap();
    fixture.block_on(fixture.repository.rollback("wrong", types::Timestamp(1))).unwrap();
    server.wait_for_tag("v1");
    let original = fs::read(&path).unwrap();

    fs::write(&path, old).unwrap();
    let status =
        server.wait_for_status("the error is reported", |status| status["last_error"]["file"] == "announced.json");
    assert_eq!((&status["epoch"], &status["announced"]), (&3.into(), &first.to_string().into()));
    assert_eq!((&status["serving"], &status["switches"]), (&first.to_string().into(), &3.into()));
    fs::write(&path, original).unwrap();
    let status = server.wait_for_status("the error is gone", |status| status["last_error"].is_null());
    assert_eq!(status["switches"], 3);
}

#[test]
fn failure_backoff_survives_a_restart() {
    let mut scenario = Scenario::small();
    let (name, _) = scenario.fixture.largest_record_file(scenario.second, 0);
    let path = scenario.fixture.stored(scenario.second, &name);
    let intact = fs::read(&path).unwrap();
    fs::write(&path, b"short").unwrap();
    scenario.fail();
    scenario.server.process.kill();
    scenario.server = scenario.fixture.server(&["--retry-backoff", "1h"]);
    scenario.server.wait_for_tag("v1");
    let second = scenario.second.to_string();
    let status =
        scenario.server.wait_for_status("the version is backing off", |status| status["state"] == "backing_off");
    assert_eq!(status["last_error"]["version"], second);
    assert_eq!(scenario.server.metric("downloads_total", "dataset=\"facts\""), 0.0);
    fs::write(&path, intact).unwrap();
    scenario.recover();
}

#[test]
fn storage_outage_does_not_hide_a_version_error() {
    let mut scenario = Scenario::small();
    let (name, _) = scenario.fixture.largest_record_file(scenario.second, 0);
    fs::write(scenario.fixture.stored(scenario.second, &name), b"short").unwrap();
    let error = scenario.fail();
    let away = scenario.fixture.dir.path().join("away");
    fs::rename(scenario.fixture.storage(), &away).unwrap();
    fs::write(scenario.fixture.storage(), "not a directory").unwrap();
    scenario
        .server
        .wait_for_status("the storage error is reported", |status| status["last_error"]["kind"] == "storage");
    fs::remove_file(scenario.fixture.storage()).unwrap();
    fs::rename(&away, scenario.fixture.storage()).unwrap();
    scenario.server.wait_for_status("the version's error is back", |status| status["last_error"] == error);
}

#[test]
fn empty_server_falls_back_from_a_corrupt_version() {
    let (fixture, _) = Fixture::with_first_version();
    let second = fixture.build("v2");
    let (name, _) = fixture.largest_record_file(second, 0);
    let path = fixture.stored(second, &name);
    let intact = fs::read(&path).unwrap();
    fs::write(&path, b"short").unwrap();
    let mut server = fixture.server(&["--retry-backoff", "300ms"]);
    server.wait_for_tag("v1");
    fs::write(&path, intact).unwrap();
    server.wait_for_tag("v2");
    let log = server.process.log();
    assert!(log.contains(&second.to_string()) && !log.contains("Some("), "versions are logged with Display: {log}");
}

#[test]
fn failed_version_is_retried_after_its_backoff() {
    let (fixture, _) = Fixture::with_first_version();
    let mut server = fixture.server(&["--retry-backoff", "300ms"]);
    server.wait_for_tag("v1");
    let second = fixture.build_with("v2", 2, 100, false);
    let (name, _) = fixture.largest_record_file(second, 0);
    let path = fixture.stored(second, &name);
    let intact = fs::read(&path).unwrap();
    fs::write(&path, b"short").unwrap();
    fixture.block_on(fixture.repository.announce(second)).unwrap();
    server.wait_for_status("it failed twice", |status| status["counters"]["verification_failures"].as_u64() > Some(1));
    fs::write(&path, intact).unwrap();
    server.wait_for_tag("v2");
}

#[test]
fn truncating_a_mapped_file_fails_only_its_reads() {
    let (fixture, version) = Fixture::with_first_version();
    let mut server = fixture.server(&[]);
    server.wait_for_tag("v1");
    let [(damaged, first_bytes), (_, second_bytes)] = [0, 1].map(|shard| fixture.largest_record_file(version, shard));
    eventually("the records are mapped", || {
        server.metric("mapped_bytes", "dataset=\"facts\"") == (first_bytes + second_bytes) as f64
    });
    server.wait_for_tag("v1");

    let served = fixture.data_dir().join(format!("facts/{version}/{damaged}"));
    File::options().write(true).open(served).unwrap().set_len(0).unwrap();
    let manifest = fixture.manifest(version);
    for key in (0..KEYS).map(|key| format!("key-{key}")) {
        let is_intact = resp::hash_slot(key.as_bytes()) > manifest.shards[0].slots.last;
        assert_eq!(server.tag(&key).as_deref(), is_intact.then_some("v1"), "{key}");
    }
    assert!(server.redis(&["KEYS", "*"]).unwrap_err().contains("the dataset could not be read"));
    assert!(server.metric("mapped_bytes", "dataset=\"facts\"") <= second_bytes as f64);
}
