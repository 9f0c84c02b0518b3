//! Tests events from third-party servers: versitygw's webhook, and moto's S3 and SQS.

use std::{env, net::TcpStream, path::PathBuf, process::Command};

use testkit::{Process, free_address, free_ports};

use super::{add_corpus, create_token, push_rule, wait_for_counts, wait_for_finding, wait_until_listed};
use crate::{
    cluster::{Cluster, eventually, stderr, stdout},
    web::Web,
};

const KEY_ID: &str = "events-test";
const SECRET: &str = "events-test-secret";

/// A server on loopback that is killed when dropped.
struct Server {
    address: String,
    process: Option<Process>,
}

impl Server {
    fn reserve() -> Self {
        Self { address: free_address(), process: None }
    }

    fn start(&mut self, command: &mut Command) {
        let process = self.process.insert(Process::spawn(command));
        process.wait_until("the server listens", || TcpStream::connect(&self.address));
    }

    /// Starts a cluster whose S3 and SQS clients use this server.
    fn start_cluster(&self, flags: &[&str]) -> Cluster {
        let endpoint = &*format!("http://{}", self.address).leak();
        let mut cluster = Cluster::unstarted(free_ports(3));
        cluster.env = vec![
            ("AWS_ENDPOINT", endpoint),
            ("AWS_ENDPOINT_URL_SQS", endpoint),
            ("AWS_ALLOW_HTTP", "true"),
            ("AWS_REGION", "us-east-1"),
            ("AWS_ACCESS_KEY_ID", KEY_ID),
            ("AWS_SECRET_ACCESS_KEY", SECRET),
        ];
        let port = cluster.port.to_string();
        cluster.up(&[&["--port", &port, "--scanners", "1", "--orchestrators", "1"], flags].concat());
        push_rule(&cluster);
        cluster
    }

    /// Runs a step of `client.py`, and returns its output.
    fn client(&self, step: &str) -> String {
        let mut command = Command::new(tool("moto/bin/python"));
        command.arg(testkit::package_path("tests/moto/client.py"));
        let output = command.args([&format!("http://{}", self.address), KEY_ID, SECRET, step]).output();
        let output = output.expect("run tools/setup.sh");
        assert!(output.status.success(), "{}", stderr(&output));
        stdout(&output).trim().to_owned()
    }

    /// Changes objects in `s3://samples`, and checks that the corpus at the prefix `in/` picks up the changes.
    fn assert_corpus_follows(&self, cluster: &Cluster, events: &str) {
        add_corpus(cluster, "samples", "s3://samples/in", events);
        wait_until_listed(cluster, "samples");
        self.client("upload");
        wait_for_finding(cluster, "samples", "a b+c é.exe");
        wait_for_counts(cluster, "samples", [3, 0, 3, 0]);
        self.client("change");
        wait_for_counts(cluster, "samples", [4, 2, 4, 0]);
        wait_for_finding(cluster, "samples", "overwritten");
    }
}

fn tool(path: &str) -> PathBuf {
    let cache = env::var_os("XDG_CACHE_HOME").map_or_else(|| env::home_dir().unwrap().join(".cache"), PathBuf::from);
    cache.join("dragnet/tools").join(path)
}

#[test]
#[ignore = "needs versitygw and boto3, which tools/setup.sh installs"]
fn webhook_of_an_s3_server_finds_objects() {
    let mut server = Server::reserve();
    let web = Web::of(server.start_cluster(&["--web-port", "0"]));
    let (origin, token) = (web.url.trim_end_matches('/'), create_token(&web.cluster, "analyst"));
    let webhook = format!("{origin}/api/v1/tenants/default/corpora/samples/events?token={token}");
    let bucket = web.cluster.write_dir("buckets/samples", &[]);
    let mut command = Command::new(tool("versitygw"));
    command.args(["--port", &server.address, "--access", KEY_ID, "--secret", SECRET]);
    server.start(command.args(["--event-webhook-url", &webhook, "posix"]).arg(bucket.parent().unwrap()));
    server.assert_corpus_follows(&web.cluster, "webhook");
}

#[test]
#[ignore = "needs moto, which tools/setup.sh installs"]
fn sqs_queue_finds_objects_and_is_emptied() {
    let mut server = Server::reserve();
    let port = server.address.rsplit_once(':').unwrap().1.to_owned();
    server.start(Command::new(tool("moto/bin/moto_server")).args(["--host", "127.0.0.1", "--port", &port]));
    let queue = server.client("create");
    let cluster = server.start_cluster(&["--no-web"]);
    server.assert_corpus_follows(&cluster, &queue);
    eventually("all messages are deleted", || server.client("count") == "0");
}
