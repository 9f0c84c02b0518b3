//! A real S3 server for one test.

use std::fs;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context, Result};
use rustix::fs::{XattrFlags, setxattr};
use tempfile::TempDir;
use testkit::{Process, free_address};

use crate::fixtures::{S3_ACCESS_KEY, S3_SECRET_KEY};
use crate::{Checkout, skip};

/// A local S3 server (versitygw) that listens on loopback. It serves one bucket from a temporary directory, and stops
/// when dropped.
#[derive(Debug)]
pub struct S3Server {
    process: Process,
    address: String,
    bucket: PathBuf,
    dir: TempDir,
    /// Number of calls of [`S3Server::put`].
    puts: AtomicU64,
}

impl S3Server {
    /// Starts a server with an empty `bucket`. If versitygw is not built, skips the test and returns `None`.
    ///
    /// # Panics
    /// Panics if the server fails to start. In CI, also panics if versitygw is not built.
    #[must_use]
    pub fn start_or_skip(bucket: &str) -> Option<Self> {
        Self::start(bucket, &[])
    }

    /// Like [`Self::start_or_skip`], but the server keeps connections open, as cloud buckets do, and logs no requests.
    #[must_use]
    pub fn start_with_keep_alive_or_skip(bucket: &str) -> Option<Self> {
        Self::start(bucket, &["--keep-alive", "--quiet"])
    }

    fn start(bucket: &str, flags: &[&str]) -> Option<Self> {
        let program = Checkout::find().and_then(|checkout| checkout.s3_server()).map_err(skip).ok()?;
        let dir = tempfile::tempdir().expect("the temporary directory should be writable");
        let (address, bucket) = (free_address(), dir.path().join(bucket));
        fs::create_dir(&bucket).expect("the bucket should have a valid name");
        let options = ["--port", &address, "--access", S3_ACCESS_KEY, "--secret", S3_SECRET_KEY, "posix"];
        let mut process = Process::spawn(Command::new(program).args(flags).args(options).arg(dir.path()));
        process.wait_until("the S3 server listens", || TcpStream::connect(&address));
        Some(Self { process, address, bucket, dir, puts: AtomicU64::new(0) })
    }

    /// Returns the server's process ID.
    #[must_use]
    pub fn pid(&self) -> u32 {
        self.process.id()
    }

    /// Returns the address on which the server listens.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Returns the environment variables with which a program reaches the server.
    #[must_use]
    pub fn environment(&self) -> Vec<(&'static str, String)> {
        environment(&self.address)
    }

    /// Returns the directory that holds the bucket's objects as files.
    #[must_use]
    pub fn bucket(&self) -> &Path {
        &self.bucket
    }

    /// Atomically creates or replaces an object, with a new ETag and without a request.
    pub fn put(&self, key: &str, content: &[u8]) -> Result<()> {
        self.write(key, content, None)
    }

    /// Like [`Self::put`], but with the given ETag, including its quotes.
    pub fn put_with_etag(&self, key: &str, content: &[u8], etag: &str) -> Result<()> {
        self.write(key, content, Some(etag))
    }

    fn write(&self, key: &str, content: &[u8], etag: Option<&str>) -> Result<()> {
        let number = self.puts.fetch_add(1, Ordering::Relaxed);
        let (staged, object) = (self.dir.path().join(format!("staged-{number}")), self.bucket.join(key));
        let etag = etag.map_or_else(|| format!("\"{number}\""), str::to_owned);
        let write = || {
            fs::write(&staged, content)?;
            // versitygw keeps an object's ETag in this attribute.
            setxattr(&staged, "user.etag", etag.as_bytes(), XattrFlags::empty())?;
            fs::create_dir_all(object.parent().unwrap_or(&self.bucket))?;
            fs::rename(&staged, &object)
        };
        write().with_context(|| format!("failed to write {}", object.display()))
    }
}

/// Returns the environment variables with which a program reaches the S3 server at `address`.
pub(crate) fn environment(address: &str) -> Vec<(&'static str, String)> {
    vec![
        ("AWS_ENDPOINT", format!("http://{address}")),
        ("AWS_ALLOW_HTTP", "true".to_owned()),
        ("AWS_REGION", "us-east-1".to_owned()),
        ("AWS_ACCESS_KEY_ID", S3_ACCESS_KEY.to_owned()),
        ("AWS_SECRET_ACCESS_KEY", S3_SECRET_KEY.to_owned()),
    ]
}
