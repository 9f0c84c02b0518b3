//! Tests the warnings about expiring certificates, in metrics, logs and the status.

use std::time::Duration;

use auth::authority::Authority;
use serde_json::Value;
use testkit::{Process, free_address, http, metrics::assert_documented};

use crate::cluster::{dragnet, eventually, stdout};

const DAY: Duration = Duration::from_hours(24);

struct Fixture {
    dir: tempfile::TempDir,
    authority: Authority,
    address: String,
}

impl Fixture {
    fn new() -> Self {
        let now = std::time::SystemTime::now().try_into().unwrap();
        let authority = Authority::new("test.local".parse().unwrap(), now).unwrap();
        Self { dir: tempfile::tempdir().unwrap(), authority, address: free_address() }
    }

    /// Writes a certificate to the directory named after its role, and returns its expiry in seconds.
    fn issue(&self, role: &str, age_days: u32, lifetime_days: u32) -> i64 {
        let issued_at = (std::time::SystemTime::now() - DAY * age_days).try_into().unwrap();
        let identity = format!("spiffe://test.local/{role}/main").parse().unwrap();
        let issued = self.authority.issue(&identity, issued_at, (DAY * lifetime_days).try_into().unwrap()).unwrap();
        issued.write(&self.dir.path().join(role)).unwrap();
        auth::certificate::expiry_from_pem(issued.certificate.as_bytes()).unwrap().as_second()
    }

    fn spawn(&self, line: &str) -> Process {
        Process::spawn(dragnet(&line.split(' ').collect::<Vec<_>>()).current_dir(self.dir.path()))
    }

    fn orchestrator(&self, http: &str) -> Process {
        let address = &self.address;
        let dir = self.dir.path();
        self.spawn(&format!(
            "orchestrator --dir node --listen {address} --http-listen {http} --storage file://{}/objects --bootstrap \
             --access strict --identity member",
            dir.display()
        ))
    }

    /// Waits until the certificates that need attention are those of `holders`.
    fn expect_warnings(&self, holders: &[&str]) {
        eventually("the right certificates need attention", || {
            let mut command = dragnet(&["status", "--json", "--identity", "admin", "--cluster", &self.address]);
            let text = stdout(&command.current_dir(self.dir.path()).output().unwrap());
            let status: Value = serde_json::from_str(text.lines().next().unwrap_or("{}")).unwrap();
            let Some(items) = status["attention"]["items"].as_array() else { return Err(text) };
            let expiring = items.iter().filter(|item| item["kind"] == "expiring_certificate");
            if expiring.map(|item| item["name"].as_str().unwrap()).eq(holders.iter().copied()) {
                Ok(())
            } else {
                Err(text)
            }
        });
    }
}

/// Waits until a program exports the expiry of its identity, and returns its metrics of certificates.
fn expect_metrics(address: &str, role: &str, expiry: i64, expiring: u8) -> String {
    eventually("the certificate's metrics are right", || {
        let (_, text) = http::get(address, "/metrics").unwrap_or_default();
        let text: String = text.split_inclusive('\n').filter(|line| line.contains("dragnet_certificate_")).collect();
        let has =
            |name: &str, value: i64| text.contains(&format!("{name}{{kind=\"identity\",dir=\"{role}\"}} {value}\n"));
        let is_right = has("expiry_timestamp_seconds", expiry) && has("expiring", expiring.into());
        if is_right { Ok(text) } else { Err(text) }
    })
}

#[test]
fn expiring_certificates_are_reported_until_they_are_renewed() {
    let fixture = Fixture::new();
    let member_http = free_address();
    let worker_http = free_address();
    let member_expiry = fixture.issue("member", 80, 90);
    let worker_expiry = fixture.issue("worker", 79, 90);
    fixture.issue("admin", 78, 90);
    let mut member = fixture.orchestrator(&member_http);
    let mut worker = fixture.spawn(&format!(
        "scan-worker --orchestrators {} --scanners 1 --identity worker --name main --metrics-listen {worker_http}",
        fixture.address
    ));
    fixture.expect_warnings(&["node 1", "worker main", "this client"]);
    let metrics = expect_metrics(&member_http, "member", member_expiry, 1);
    assert!(metrics.contains("dragnet_certificate_expiring{kind=\"ca\",dir=\"member\"} 0\n"), "{metrics}");
    assert_documented("certificates", &metrics);
    expect_metrics(&worker_http, "worker", worker_expiry, 1);
    member.wait_for_log("certificate expires soon");
    worker.wait_for_log("dragnet identity issue");

    // These are as old as the operator's certificates get. The worker's stream keeps the old certificate.
    let [member_expiry, worker_expiry, _] = ["member", "worker", "admin"].map(|role| fixture.issue(role, 2, 14));
    expect_metrics(&member_http, "member", member_expiry, 0);
    expect_metrics(&worker_http, "worker", worker_expiry, 0);
    fixture.expect_warnings(&[]);
}

#[test]
fn member_logs_its_expired_certificate_and_recovers_without_a_restart() {
    let fixture = Fixture::new();
    fixture.issue("member", 91, 90);
    fixture.issue("admin", 0, 90);
    let mut member = fixture.orchestrator(&free_address());
    member.wait_for_log("certificate has expired");
    fixture.issue("member", 0, 90);
    fixture.expect_warnings(&[]);
}
