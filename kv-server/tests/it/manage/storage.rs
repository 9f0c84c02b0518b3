//! Tests with a real S3 server behind a fault-injecting proxy.

use std::{
    fs,
    io::{Read as _, Write as _},
    net::{Shutdown, TcpListener, TcpStream},
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU8, AtomicU64, Ordering},
    },
    thread,
    time::Duration,
};

use testcluster::S3Server;

use super::fixture::{Fixture, Server};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
enum Mode {
    Healthy,
    /// Responds to every request with 503.
    Fails,
    /// Accepts requests and never responds.
    Silent,
    /// Stalls in the middle of large responses and keeps the connection open.
    Stalls,
    /// Truncates large responses.
    Truncates,
    /// Corrupts one byte of large responses.
    Corrupts,
    /// Works until a given number of bytes has passed, and then closes every connection.
    DisconnectsAfterLimit,
}

/// A TCP proxy that injects faults.
struct Proxy {
    address: String,
    controls: Arc<Controls>,
}

struct Controls {
    mode: AtomicU8,
    /// Total response bytes forwarded.
    passed: AtomicU64,
    /// Byte threshold for [`Mode::DisconnectsAfterLimit`].
    disconnect_at: AtomicU64,
}

impl Proxy {
    fn start(to: String) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let mode = AtomicU8::new(Mode::Healthy as u8);
        let controls = Arc::new(Controls { mode, passed: AtomicU64::new(0), disconnect_at: AtomicU64::new(u64::MAX) });
        let shared = controls.clone();
        thread::spawn(move || {
            for client in listener.incoming().map_while(Result::ok) {
                let (to, controls) = (to.clone(), shared.clone());
                thread::spawn(move || drop(forward(client, &to, &controls)));
            }
        });
        Self { address, controls }
    }

    fn set(&self, mode: Mode) {
        self.controls.mode.store(mode as u8, Ordering::SeqCst);
    }

    fn passed(&self) -> u64 {
        self.controls.passed.load(Ordering::SeqCst)
    }

    /// Starts closing connections after `bytes` more bytes.
    fn disconnect_after(&self, bytes: u64) {
        self.controls.disconnect_at.store(self.passed() + bytes, Ordering::SeqCst);
        self.set(Mode::DisconnectsAfterLimit);
    }
}

/// Maximum size of responses that count as small, which covers announcements and manifests.
const SMALL: usize = 256 << 10;

fn forward(mut client: TcpStream, to: &str, controls: &Controls) -> std::io::Result<()> {
    let is = |wanted: Mode| controls.mode.load(Ordering::SeqCst) == wanted as u8;
    let mut server = TcpStream::connect(to)?;
    let (mut from_client, mut to_server) = (client.try_clone()?, server.try_clone()?);
    let request_bytes = Arc::new(std::sync::atomic::AtomicUsize::new(0));
    let counted = request_bytes.clone();
    thread::spawn(move || {
        let mut buffer = [0; 16 << 10];
        while let Ok(read @ 1..) = from_client.read(&mut buffer) {
            counted.fetch_add(read, Ordering::SeqCst);
            if to_server.write_all(&buffer[..read]).is_err() {
                break;
            }
        }
        let _ = to_server.shutdown(Shutdown::Both);
    });
    let mut buffer = vec![0; 64 << 10];
    let (mut passed, mut last_request_bytes) = (0, 0);
    loop {
        let read = server.read(&mut buffer)?;
        if read == 0 {
            return client.shutdown(Shutdown::Both);
        }
        let now = request_bytes.load(Ordering::SeqCst);
        if now != last_request_bytes {
            (last_request_bytes, passed) = (now, 0); // a new request on this connection
        }
        passed += read;
        let large = passed > SMALL;
        if is(Mode::Fails) {
            client.write_all(b"HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")?;
            return client.shutdown(Shutdown::Both);
        }
        while is(Mode::Silent) || (is(Mode::Stalls) && large) {
            thread::sleep(Duration::from_millis(10));
        }
        let is_disconnected = is(Mode::DisconnectsAfterLimit)
            && controls.passed.load(Ordering::SeqCst) >= controls.disconnect_at.load(Ordering::SeqCst);
        if is_disconnected || (is(Mode::Truncates) && large) {
            return client.shutdown(Shutdown::Both);
        }
        if is(Mode::Corrupts) && large {
            buffer[read / 2] ^= 1;
        }
        client.write_all(&buffer[..read])?;
        controls.passed.fetch_add(read as u64, Ordering::SeqCst);
    }
}

/// A server that reads a dataset from S3 through the proxy, and serves its first version.
struct Scenario {
    server: Server,
    fixture: Fixture,
    proxy: Proxy,
    s3: S3Server,
}

impl Scenario {
    fn new() -> Option<Self> {
        let s3 = S3Server::start_or_skip("bucket")?;
        let (fixture, _) = Fixture::with_first_version();
        // Buckets are directories, so files written there are immediately visible as objects.
        copy(&fixture.storage(), &s3.bucket().join("facts"));
        let proxy = Proxy::start(s3.address().to_owned());
        let mut server = start(&fixture, &s3, &proxy);
        server.wait_for_tag("v1");
        Some(Self { server, fixture, proxy, s3 })
    }

    /// Builds a version of about 12 MiB and announces it in S3.
    fn announce_second(&self) -> String {
        let second = self.fixture.build_large("v2");
        self.publish();
        second.to_string()
    }

    fn publish(&self) {
        copy(&self.fixture.storage(), &self.s3.bucket().join("facts"));
    }

    fn downloaded(&self) -> u64 {
        self.server.status()["counters"]["downloaded_bytes"].as_u64().unwrap()
    }
}

fn start(fixture: &Fixture, s3: &S3Server, proxy: &Proxy) -> Server {
    let mut variables = s3.environment();
    variables.push(("AWS_ENDPOINT", format!("http://{}", proxy.address))); // the last value applies
    let environment: Vec<_> = variables.iter().map(|(name, value)| (*name, value.as_str())).collect();
    let extra = ["--storage-timeout", "2s", "--retry-backoff", "500ms"];
    Server::start("s3://bucket/facts", &fixture.data_dir(), &extra, &environment)
}

/// Copies missing files, with announcements last.
fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    let mut entries: Vec<_> = fs::read_dir(from).unwrap().map(|entry| entry.unwrap().path()).collect();
    entries.sort_by_key(|path| (path.is_file(), path.clone()));
    for path in entries {
        let target = to.join(path.file_name().unwrap());
        match path.is_dir() {
            true => copy(&path, &target),
            // Replace the file atomically.
            false => {
                let staged = to.join(".staged");
                fs::copy(&path, &staged).unwrap();
                fs::rename(&staged, &target).unwrap();
            }
        }
    }
}

/// Checks that the first version stays in service while storage is in `mode`, and that the second is served after
/// recovery.
fn survives(mode: Mode, kind: &str) {
    let Some(mut scenario) = Scenario::new() else { return };
    scenario.proxy.set(mode);
    let second = scenario.announce_second();
    // In modes that break file transfers, wait for an error about a file. The status may also report errors from
    // reading the announcement.
    let is_file_error = !matches!(mode, Mode::Fails | Mode::Silent);
    let status = scenario.server.wait_for_status("the failure is reported", |status| {
        let error = &status["last_error"];
        error["kind"] == kind && (!is_file_error || error["offset"].is_u64())
    });
    assert_ne!(status["serving"], second, "{status}");
    assert_eq!(scenario.server.tag("key-5").unwrap(), "v1");
    assert!(scenario.server.metric("failures_total", &format!("dataset=\"facts\",kind=\"{kind}\"")) >= 1.0);
    let error = &status["last_error"];
    if is_file_error {
        assert!(error["file"].as_str().unwrap().contains(&format!("versions/{second}/shard-000")), "{error}");
        assert!(error["offset"].is_u64(), "{error}");
    }
    assert!(scenario.fixture.local().iter().all(|name| *name != second));
    scenario.proxy.set(Mode::Healthy);
    scenario.server.wait_for_tag("v2");
}

#[test]
#[ignore = "needs versitygw; run by `make e2e`"]
fn survives_storage_errors() {
    survives(Mode::Fails, "storage");
}

#[test]
#[ignore = "needs versitygw; run by `make e2e`"]
fn survives_unresponsive_storage() {
    survives(Mode::Silent, "storage");
}

#[test]
#[ignore = "needs versitygw; run by `make e2e`"]
fn survives_a_stalled_transfer() {
    survives(Mode::Stalls, "storage");
}

#[test]
#[ignore = "needs versitygw; run by `make e2e`"]
fn survives_a_truncated_transfer() {
    survives(Mode::Truncates, "storage");
}

#[test]
#[ignore = "needs versitygw; run by `make e2e`"]
fn survives_a_corrupted_transfer() {
    survives(Mode::Corrupts, "verification");
}

#[test]
#[ignore = "needs versitygw; run by `make e2e`"]
fn download_resumes_after_a_storage_outage() {
    const MIB: u64 = 1 << 20;
    let Some(mut scenario) = Scenario::new() else { return };
    let second = scenario.fixture.build_with("v2", 2, 400_000, true);
    let total = scenario.fixture.manifest(second).file_bytes();
    let (before, passed_before) = (scenario.downloaded(), scenario.proxy.passed());
    scenario.proxy.disconnect_after(56 * MIB);
    scenario.publish();
    let status = scenario.server.wait_for_status("the download failed", |status| {
        (status["state"] == "backing_off" || status["state"] == "unreachable")
            && status["announced"] == second.to_string()
    });
    let received = scenario.downloaded() - before;
    assert!(received >= 12 * MIB && received < total, "{received} of {total}: {status}");
    assert_eq!(scenario.server.tag("key-5").unwrap(), "v1");

    scenario.proxy.set(Mode::Healthy);
    scenario.server.wait_for_tag("v2");
    assert_eq!(scenario.downloaded() - before, total, "downloaded chunks are not fetched again");
    // At most 32 MiB were in flight at the failure. Restarting from the beginning would have cost 56 MiB.
    let passed = scenario.proxy.passed() - passed_before;
    assert!(passed < total + 40 * MIB, "{passed} bytes were sent for {total}");
}

#[test]
#[ignore = "needs versitygw; run by `make e2e`"]
fn slow_chunk_is_retried_without_failing_the_download() {
    let Some(mut scenario) = Scenario::new() else { return };
    scenario.proxy.set(Mode::Stalls);
    scenario.announce_second();
    scenario.server.process.wait_for_log("failed to download a chunk");
    scenario.proxy.set(Mode::Healthy);
    scenario.server.wait_for_tag("v2");
    assert_eq!(scenario.server.metric("failures_total", "dataset=\"facts\",kind=\"storage\""), 0.0);
    assert_eq!(scenario.server.metric("downloads_total", "dataset=\"facts\""), 2.0, "one download per version");
}

#[test]
#[ignore = "needs versitygw; run by `make e2e`"]
fn a_rollback_does_not_wait_for_storage_that_hangs() {
    let Some(mut scenario) = Scenario::new() else { return };
    let second = scenario.announce_second();
    scenario.server.wait_for_tag("v2");
    scenario
        .server
        .wait_for_status("the manager is idle", |status| status["state"] == "serving" && status["serving"] == second);
    scenario.proxy.set(Mode::Silent);
    let (code, status) = scenario.server.post("/datasets/facts/rollback", "");
    assert_eq!(code, 200, "{status}");
    assert_eq!(scenario.server.tag("key-5").unwrap(), "v1");
    // Startup does not need storage either.
    scenario.server.process.kill();
    scenario.server = start(&scenario.fixture, &scenario.s3, &scenario.proxy);
    scenario.server.wait_for_tag("v1");
}
