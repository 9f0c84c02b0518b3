//! Tests access to each cloud's storage from a pod that has only its workload identity.
//!
//! The fake servers follow the providers' documentation and validate requests. A pod's identity comes from its
//! environment, so each test re-executes itself with that environment.

mod amazon;
mod azure;
mod google;
mod profiles;
mod read_errors;

use std::{env, fs, process::Command};

use futures::TryStreamExt as _;
use store::{CasResult, Read, Store};
use tempfile::TempDir;
use testkit::server::{Reply, serve};

/// The key of a pre-existing object that can only be found by listing.
const UNUSUAL_KEY: &str = "samples//packed";
const CONTENT: &[u8] = b"as it was stored";
const URL: &str = "DRAGNET_TEST_URL";

fn run_as_pod(url: &str, identity: &[(&str, &str)], test: &str) {
    let home = TempDir::new().unwrap();
    let mut pod = Command::new(env::current_exe().unwrap());
    pod.args(["--exact", &format!("clouds::{test}"), "--ignored", "--nocapture"]);
    pod.env_clear().env("HOME", home.path()).env(URL, url).envs(identity.iter().copied());
    let output = pod.output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && printed.contains("1 passed"), "{printed}");
}

#[test]
fn google_accepts_workload_identity() {
    let address = google::start();
    let base = format!("http://{address}");
    let metadata = [("GCE_METADATA_HOST", address.as_str()), ("GCE_METADATA_IP", address.as_str())];
    let identity = [&metadata[..], &[("GOOGLE_BASE_URL", base.as_str()), ("GOOGLE_ALLOW_HTTP", "true")]].concat();
    run_as_pod("gs://bucket/dragnet", &identity, "child_process_runs_all_operations");
}

/// Covers only authentication. The dataset and cluster tests cover S3 itself with a real server.
#[test]
fn amazon_accepts_pod_identity() {
    let dir = TempDir::new().unwrap();
    let token = dir.path().join("token");
    fs::write(&token, amazon::SERVICE_ACCOUNT_TOKEN).unwrap();
    let (token, base) = (token.to_str().unwrap(), format!("http://{}", amazon::start()));
    let settings = [("AWS_ENDPOINT", base.as_str()), ("AWS_REGION", "eu-north-1"), ("AWS_ALLOW_HTTP", "true")];
    let agent = format!("{base}/v1/credentials");
    let identity = [("AWS_CONTAINER_CREDENTIALS_FULL_URI", &*agent), ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", token)];
    run_as_pod("s3://bucket/dragnet", &[&settings[..], &identity].concat(), "child_process_writes_and_reads");
}

#[test]
fn honors_http_proxy() {
    let blocked = format!("http://{}", serve(|_| Reply::error(403, "OnlyThroughTheProxy")));
    let proxy = format!("http://{}", amazon::start());
    let env = [
        ("HTTP_PROXY", proxy.as_str()),
        ("AWS_ENDPOINT", blocked.as_str()),
        ("AWS_ALLOW_HTTP", "true"),
        ("AWS_ACCESS_KEY_ID", amazon::KEY),
        ("AWS_SECRET_ACCESS_KEY", "secret"),
        ("AWS_SESSION_TOKEN", amazon::TOKEN),
    ];
    run_as_pod("s3://bucket/dragnet", &env, "child_process_writes_and_reads");
}

#[tokio::test]
#[ignore = "other tests run it in a pod-like environment"]
async fn child_process_writes_and_reads() {
    let store = Store::open(&env::var(URL).unwrap()).unwrap();
    store.put("file", "content".into()).await.unwrap();
    assert_eq!(store.get("file").await.unwrap(), "content");
}

#[test]
fn azure_accepts_workload_identity() {
    let dir = TempDir::new().unwrap();
    let token = dir.path().join("azure-identity-token");
    fs::write(&token, azure::SERVICE_ACCOUNT_TOKEN).unwrap();
    let base = format!("http://{}", azure::start());
    let identity = [
        ("AZURE_AUTHORITY_HOST", &*format!("{base}/")),
        ("AZURE_CLIENT_ID", azure::CLIENT),
        ("AZURE_TENANT_ID", azure::TENANT),
        ("AZURE_FEDERATED_TOKEN_FILE", token.to_str().unwrap()),
        ("AZURE_STORAGE_ENDPOINT", &base),
        ("AZURE_ALLOW_HTTP", "true"),
    ];
    let url = "az://container@account.blob.core.windows.net/dragnet";
    run_as_pod(url, &identity, "child_process_runs_all_operations");
}

#[tokio::test]
#[ignore = "other tests run it in a pod-like environment"]
async fn child_process_runs_all_operations() {
    let store = Store::open(&env::var(URL).unwrap()).unwrap().requiring_conditional_writes();
    assert_eq!(store.get_optional("manifests/a b").await.unwrap(), None);
    store.put("manifests/a b", "0123456789".into()).await.unwrap();
    assert_eq!(store.get("manifests/a b").await.unwrap(), "0123456789");
    assert_eq!(store.get_range("manifests/a b", 2..5).await.unwrap(), "234");
    assert_eq!(store.size("manifests/a b").await.unwrap(), Some(10));
    // Before deleting a listed object, the garbage collector checks that it has not been rewritten.
    let listed: Vec<_> = store.list_with_times("manifests").try_collect().await.unwrap();
    let head = store.stat("manifests/a b").await.unwrap().unwrap();
    assert_eq!((head.written_at_ms, listed[0].written_at_ms / 1000), (1_798_009_200_000, 1_798_009_200));

    assert!(store.put_new("names/one", "first".into()).await.unwrap());
    assert!(!store.put_new("names/one", "second".into()).await.unwrap());
    let (content, tag) = store.get_versioned("names/one").await.unwrap().unwrap();
    assert_eq!(content, "first");
    assert_eq!(store.compare_and_swap("names/one", Some(&tag), "third".into()).await.unwrap(), CasResult::Done);
    assert_eq!(store.compare_and_swap("names/one", Some(&tag), "fourth".into()).await.unwrap(), CasResult::Conflict);
    assert_eq!(store.get("names/one").await.unwrap(), "third");

    let dir = TempDir::new().unwrap();
    let (file, large) = (dir.path().join("file"), vec![7; 9 << 20]);
    fs::write(&file, &large).unwrap();
    store.put_file("large/parts", &file, |_| std::ops::ControlFlow::Continue(())).await.unwrap();
    store.copy("large/parts", "large/copy").await.unwrap();
    assert!(store.get("large/copy").await.unwrap() == large, "the copy differs from the original");

    assert_eq!(store.list_dirs("large").await.unwrap(), [""; 0]);
    let listed: Vec<_> = store.list("large").await.unwrap().into_iter().map(|object| object.key).collect();
    assert_eq!(listed, ["large/copy", "large/parts"]);
    for key in listed {
        store.remove(&key).await.unwrap();
        assert_eq!(store.size(&key).await.unwrap(), None);
        store.remove(&key).await.unwrap();
    }
    read_corpus(&store).await;
}

/// Reads a user's objects, whose keys need escaping.
async fn read_corpus(store: &Store) {
    let entries: Vec<_> = store.entries().try_collect().await.unwrap();
    let unusual = entries.iter().find(|entry| entry.key == UNUSUAL_KEY).expect("the listing has the exact key");
    let Read::Content(chunks) = store.read_if_unchanged(unusual).await.unwrap() else {
        panic!("the object is unchanged")
    };
    assert_eq!(chunks.try_collect::<Vec<_>>().await.unwrap().concat(), CONTENT);
}
