//! A MinIO server with webhook targets. Its address is chosen first, because it and the cluster need each other's.

use std::path::Path;
use std::process::Command;

use anyhow::Result;
use testcluster::Checkout;
use testkit::free_address;

use super::deployment::wait;
use crate::programs::ChildProcess;

/// The access key and the secret key.
const KEY: &str = "benchmark";
const PARALLEL_UPLOADS: &str = "8";

pub(super) struct Minio {
    address: String,
}

impl Minio {
    pub(super) fn reserve() -> Self {
        Self { address: free_address() }
    }

    /// Returns the environment variables with which a program reaches the server.
    pub(super) fn environment(&self) -> Vec<(&'static str, String)> {
        vec![
            ("AWS_ENDPOINT", format!("http://{}", self.address)),
            ("AWS_ALLOW_HTTP", "true".to_owned()),
            ("AWS_REGION", "us-east-1".to_owned()),
            ("AWS_ACCESS_KEY_ID", KEY.to_owned()),
            ("AWS_SECRET_ACCESS_KEY", KEY.to_owned()),
        ]
    }

    /// Starts the server in `dir`. The names in `webhooks` lack the prefix `MINIO_NOTIFY_WEBHOOK_`.
    pub(super) fn start(&self, dir: &Path, webhooks: &[(String, String)]) -> Result<ChildProcess> {
        std::fs::create_dir(dir)?;
        let mut command = Command::new(Checkout::find()?.minio()?);
        command.args(["server", "--quiet", "--address", &self.address, "--certs-dir", "certs", "data"]);
        command.envs([("MINIO_ROOT_USER", KEY), ("MINIO_ROOT_PASSWORD", KEY)]).current_dir(dir);
        command.envs([("MINIO_BROWSER", "off"), ("MINIO_UPDATE", "off")]);
        command.envs(webhooks.iter().map(|(name, value)| (format!("MINIO_NOTIFY_WEBHOOK_{name}"), value)));
        ChildProcess::start(command, &dir.join("log"))
    }

    pub(super) fn create_bucket(&self, bucket: &str) -> Result<()> {
        wait("the bucket exists", || self.put(bucket, &[]).map(|()| true))
    }

    /// Sends a bucket's events to the webhook target of the same name.
    pub(super) fn subscribe(&self, bucket: &str) -> Result<()> {
        let rule = format!(
            "<NotificationConfiguration><QueueConfiguration><Queue>arn:minio:sqs::{bucket}:webhook</Queue>\
             <Event>s3:ObjectCreated:*</Event></QueueConfiguration></NotificationConfiguration>"
        );
        let target = format!("{bucket}?notification=");
        wait("MinIO accepts the event rule", || self.put(&target, &["--data-raw", &rule]).map(|()| true))
    }

    /// Uploads the files `1` to `count` of `dir` to `BUCKET/PREFIX/`.
    pub(super) fn upload(&self, dir: &Path, count: usize, target: &str) -> Result<()> {
        let files = format!("{}/[1-{count}]", dir.display());
        self.put(target, &["--parallel", "--parallel-max", PARALLEL_UPLOADS, "--upload-file", &files])
    }

    fn put(&self, target: &str, arguments: &[&str]) -> Result<()> {
        let mut command = Command::new("curl");
        command.args(["--no-progress-meter", "--fail-with-body", "--fail-early", "--max-time", "60", "--noproxy", "*"]);
        command.args(["--request", "PUT", "--aws-sigv4", "aws:amz:us-east-1:s3", "--user", &format!("{KEY}:{KEY}")]);
        command.args(["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD", "--header", "content-type: text/plain"]);
        command.args(arguments).arg(format!("http://{}/{target}", self.address));
        testcluster::run(command, None).map(drop)
    }
}
