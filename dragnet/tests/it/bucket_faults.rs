//! Tests that a hunt on a failing bucket gives the same results as on a folder.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::Command,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    time::Duration,
};

use serde_json::{Value, json};
use testcluster::{Delays, Fault, Request, RequestKind, S3Proxy, S3Server};
use testkit::free_ports;

use crate::cluster::{Cluster, eventually, stderr};

const RULES: &str = r#"
rule needle { strings: $a = " needle " condition: $a }
rule outdated { strings: $a = " outdated " condition: $a }
"#;
const SMALL_FILES: usize = 20;
const FILES: usize = SMALL_FILES + 4;
/// Size of an object that is read in two ranges of equal size.
const LARGE_BYTES: usize = 9 << 20;
/// The object that is replaced while it is being read.
const REPLACED: &str = "replaced";

/// Returns [`LARGE_BYTES`] bytes with `text` at each of the offsets.
fn large(text: &str, offsets: &[usize]) -> Vec<u8> {
    let mut content = vec![0; LARGE_BYTES];
    for &offset in offsets {
        content[offset..offset + text.len()].copy_from_slice(text.as_bytes());
    }
    content
}

/// Returns a version of [`REPLACED`], with `text` in both ranges.
fn version(text: &str) -> Vec<u8> {
    large(text, &[0, LARGE_BYTES - text.len()])
}

/// Creates a folder with 11 matching files, 2 matching archives and 11 clean files.
fn write_folder(cluster: &Cluster) -> PathBuf {
    let folder = cluster.write_dir("files", &[]);
    for number in 0..SMALL_FILES {
        let word = if number < 9 { "needle" } else { "hay" };
        fs::write(folder.join(format!("small-{number:02}")), format!("{number} {word} ").repeat(3)).unwrap();
    }
    fs::write(folder.join("large"), large(" needle ", &[LARGE_BYTES / 2 - 4])).unwrap();
    fs::write(folder.join(REPLACED), version(" needle ")).unwrap();

    // The member compresses well, so that its text does not appear in the archives.
    let member = format!("{0}needle {0}", "hay ".repeat(500));
    let scratch = cluster.write_dir("scratch", &[("member", &member)]);
    let script = "zip -q ../files/a.zip member && tar czf ../files/b.tar.gz member";
    let output = Command::new("sh").args(["-ec", script]).current_dir(scratch).output().unwrap();
    assert!(output.status.success(), "{}", stderr(&output));
    folder
}

/// Copies `folder` to the prefix `in`, with an earlier version of [`REPLACED`].
fn upload(folder: &Path, server: &S3Server) {
    for entry in fs::read_dir(folder).unwrap().map(Result::unwrap) {
        let name = entry.file_name().into_string().unwrap();
        let content = if name == REPLACED { version(" outdated ") } else { fs::read(entry.path()).unwrap() };
        server.put(&format!("in/{name}"), &content).unwrap();
    }
}

/// Fails the first listing and the first request for each object, and cuts both ranges of `large`. Replaces
/// [`REPLACED`] in the middle of its first range, and throttles its other range until then.
fn faults(server: Arc<S3Server>) -> impl FnMut(&Request) -> Option<Fault> + Send + 'static {
    let mut attempts = BTreeMap::<String, u32>::new();
    let is_replaced = Arc::new(AtomicBool::new(false));
    move |request: &Request| {
        let attempt = *attempts.entry(request.path.clone()).and_modify(|count| *count += 1).or_insert(1);
        match (request.kind, request.path.rsplit('/').next().unwrap(), attempt) {
            (RequestKind::List, _, 1) => Some(Fault::SlowDown),
            (RequestKind::Get, "large", 1 | 2) => Some(Fault::Truncate),
            (RequestKind::Get, REPLACED, 1) => {
                let (server, is_replaced) = (Arc::clone(&server), Arc::clone(&is_replaced));
                Some(Fault::Pause(Box::new(move || {
                    server.put(&format!("in/{REPLACED}"), &version(" needle ")).unwrap();
                    is_replaced.store(true, SeqCst);
                })))
            }
            (RequestKind::Get, REPLACED, _) => (!is_replaced.load(SeqCst)).then_some(Fault::SlowDown),
            (RequestKind::Get, _, 1) => Some(match attempts.len() % 4 {
                0 => Fault::SlowDown,
                1 => Fault::TooManyRequests,
                2 => Fault::Disconnect,
                _ => Fault::Truncate,
            }),
            _ => None,
        }
    }
}

/// Waits until every file of the corpus has an outcome, and returns its receipt.
fn receipt(cluster: &Cluster, corpus: &str) -> Value {
    eventually("every file has an outcome", || {
        let receipt = cluster.objects(&["receipt", "--corpus", corpus]).pop().unwrap_or_default();
        if receipt["stored_files"] == FILES && receipt["pending_files"] == 0 { Ok(receipt) } else { Err(receipt) }
    })
}

/// Returns the name, hash, member, rule and matches of each finding, sorted.
fn findings(cluster: &Cluster, corpus: &str) -> Vec<String> {
    let mut found = Vec::new();
    for line in cluster.objects(&["findings", "--corpus", corpus]) {
        let name = line["path"].as_str().unwrap().rsplit('/').next().unwrap();
        for rule in line["rules"].as_array().unwrap() {
            found.push(json!([name, line["sha256"], line["member"], rule["identifier"], rule["strings"]]).to_string());
        }
    }
    found.sort();
    found
}

#[test]
#[ignore = "needs an S3 server; run by `make e2e`"]
fn bucket_matches_folder_despite_throttling_cut_connections_and_overwrites() {
    let Some(server) = S3Server::start_with_keep_alive_or_skip("samples").map(Arc::new) else { return };
    let proxy = S3Proxy::start(server.address()).unwrap();
    proxy.set_delays(Delays::cloud(Duration::from_millis(5)));
    proxy.set_faults(faults(Arc::clone(&server)));

    let mut cluster = Cluster::unstarted(free_ports(3));
    cluster.env = proxy.environment().into_iter().map(|(name, value)| (name, &*value.leak())).collect();
    let folder = write_folder(&cluster);
    upload(&folder, &server);
    let port = cluster.port.to_string();
    cluster.up(&["--port", &port, "--scanners", "2", "--orchestrators", "1", "--no-web"]);
    let rules = cluster.write_dir("rules", &[("rules.yar", RULES)]);
    cluster.ok(&["rules", "push", rules.to_str().unwrap()]);
    cluster.ok(&["corpus", "add", "folder", folder.to_str().unwrap()]);
    // A second listing would store the replaced object again, and hide a result that mixes its versions.
    cluster.ok(&["corpus", "add", "bucket", "s3://samples/in", "--list-every", "24h"]);

    let (expected, actual) = (receipt(&cluster, "folder"), receipt(&cluster, "bucket"));
    assert_eq!(["matched", "clean"].map(|field| expected[field].as_u64().unwrap()), [13, 11], "{expected}");
    for field in ["stored_bytes", "matched", "clean", "findings", "missing_files", "archives"] {
        assert_eq!(actual[field], expected[field], "{field} differs in {actual}");
    }
    assert_eq!(findings(&cluster, "bucket"), findings(&cluster, "folder"));
    let requests = proxy.take_traffic().count(RequestKind::Get, "/samples/in/");
    assert!(requests >= 2 * FILES, "every object fails once, but there were only {requests} requests");
}
