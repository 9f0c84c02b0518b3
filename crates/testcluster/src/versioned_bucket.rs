//! A real S3 bucket that can have versioning and tags. Its client is curl, which shares no code with Dragnet.

use std::collections::BTreeMap;
use std::process::Command;

use anyhow::{Context, Result};
use tempfile::TempDir;
use testkit::{Process, free_address};

use crate::fixtures::{S3_ACCESS_KEY, S3_SECRET_KEY};
use crate::{Checkout, run, skip};

/// A local MinIO server with the bucket [`Self::NAME`]. It listens on loopback, and stops when dropped.
///
/// Keys must be percent-encoded, and queries sorted, because curl signs them as they are.
#[derive(Debug)]
pub struct VersionedBucket {
    _process: Process,
    address: String,
    _dir: TempDir,
}

/// One upload of an object.
#[derive(Clone, Debug)]
pub struct ObjectVersion {
    pub key: String,
    /// Empty without versioning.
    pub id: String,
    pub etag: String,
}

impl VersionedBucket {
    pub const NAME: &str = "incoming";

    /// Starts a server whose bucket has no versioning yet. Without MinIO, skips the test and returns `None`.
    ///
    /// # Panics
    /// Panics if the server fails to start. In CI, also panics if it is not installed.
    #[must_use]
    pub fn start_or_skip() -> Option<Self> {
        let program = Checkout::find().and_then(|checkout| checkout.minio()).map_err(skip).ok()?;
        let (dir, address) = (tempfile::tempdir().expect("the temporary directory should be writable"), free_address());
        let mut command = Command::new(program);
        command.args(["server", "--quiet", "--address", &address, "--certs-dir", "certs", "data"]).current_dir(&dir);
        command.envs([("MINIO_ROOT_USER", S3_ACCESS_KEY), ("MINIO_ROOT_PASSWORD", S3_SECRET_KEY)]);
        let mut process = Process::spawn(command.envs([("MINIO_BROWSER", "off"), ("MINIO_UPDATE", "off")]));
        process.wait_until("the bucket exists", || curl(&address, "", &["--request", "PUT"]));
        Some(Self { _process: process, address, _dir: dir })
    }

    #[must_use]
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Returns `ACCESS_KEY_ID:SECRET_ACCESS_KEY`.
    #[must_use]
    pub fn access_key() -> String {
        format!("{S3_ACCESS_KEY}:{S3_SECRET_KEY}")
    }

    pub fn enable_versioning(&self) -> Result<()> {
        let body = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
        curl(&self.address, "?versioning=", &["--request", "PUT", "--data-raw", body]).map(drop)
    }

    /// Uploads an object with `tags`, which have the form of a query.
    pub fn upload(&self, key: &str, content: &str, tags: &str) -> Result<ObjectVersion> {
        let tagging = format!("x-amz-tagging: {tags}");
        let mut args =
            vec!["--request", "PUT", "--data-raw", content, "--write-out", "%header{etag},%header{x-amz-version-id}"];
        args.extend(["--header", &tagging].into_iter().filter(|_| !tags.is_empty()));
        let headers = curl(&self.address, &format!("/{key}"), &args)?;
        let (etag, id) = headers.split_once(',').context("curl printed no headers")?;
        Ok(ObjectVersion { key: key.to_owned(), id: id.to_owned(), etag: etag.to_owned() })
    }

    pub fn tags(&self, ObjectVersion { key, id, .. }: &ObjectVersion) -> Result<BTreeMap<String, String>> {
        let xml = curl(&self.address, &format!("/{key}?tagging=&versionId={id}"), &[])?;
        let texts = |tag| xml.split(tag).skip(1).filter_map(|rest: &str| Some(rest.split_once('<')?.0.to_owned()));
        Ok(texts("<Key>").zip(texts("<Value>")).collect())
    }

    pub fn delete_tags(&self, ObjectVersion { key, id, .. }: &ObjectVersion) -> Result<()> {
        curl(&self.address, &format!("/{key}?tagging=&versionId={id}"), &["--request", "DELETE"]).map(drop)
    }
}

fn curl(address: &str, target: &str, args: &[&str]) -> Result<String> {
    let mut command = Command::new("curl");
    command.args(["--silent", "--show-error", "--fail-with-body", "--max-time", "60", "--noproxy", "*"]);
    command.args(["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", &VersionedBucket::access_key()]);
    command.args(["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD", "--header", "content-type: text/plain"]);
    command.args(args).arg(format!("http://{address}/{}{target}", VersionedBucket::NAME));
    run(command, None)
}
