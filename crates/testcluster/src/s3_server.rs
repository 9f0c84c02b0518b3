//! A real S3 server for one test.

use std::fs;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};
use tempfile::TempDir;
use testkit::free_address;

use crate::fixtures::{S3_ACCESS_KEY, S3_SECRET_KEY};
use crate::{Checkout, Deadline, eventually, skip};

/// A local S3 server (versitygw) that listens on loopback. It serves one bucket from a temporary directory, and stops
/// when dropped.
#[derive(Debug)]
pub struct S3Server {
    process: Child,
    address: String,
    bucket: PathBuf,
    _dir: TempDir,
}

impl S3Server {
    /// Starts a server with an empty `bucket`. If versitygw is not built, reports `test` as skipped and returns `None`.
    ///
    /// # Panics
    /// Panics if the server fails to start. In CI, also panics if versitygw is not built.
    #[must_use]
    pub fn start_or_skip(test: &str, bucket: &str) -> Option<Self> {
        let program =
            Checkout::find().and_then(|checkout| checkout.s3_server()).map_err(|reason| skip(test, reason)).ok()?;
        Some(Self::start(&program, bucket).expect("the S3 server should start"))
    }

    fn start(program: &Path, bucket: &str) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let bucket = dir.path().join(bucket);
        fs::create_dir(&bucket)?;
        let address = free_address();
        let mut command = Command::new(program);
        command
            .args(["--port", &address, "--access", S3_ACCESS_KEY, "--secret", S3_SECRET_KEY, "posix"])
            .arg(dir.path());
        let process =
            command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().context("failed to start versitygw")?;
        let server = Self { process, address, bucket, _dir: dir };
        let deadline = Deadline::after(Duration::from_secs(60));
        eventually("the S3 server listens", deadline, || Ok(TcpStream::connect(&server.address).ok()))?;
        Ok(server)
    }

    /// Returns the environment variables with which a program reaches the server.
    #[must_use]
    pub fn environment(&self) -> Vec<(&'static str, String)> {
        vec![
            ("AWS_ENDPOINT", format!("http://{}", self.address)),
            ("AWS_ALLOW_HTTP", "true".to_owned()),
            ("AWS_REGION", "us-east-1".to_owned()),
            ("AWS_ACCESS_KEY_ID", S3_ACCESS_KEY.to_owned()),
            ("AWS_SECRET_ACCESS_KEY", S3_SECRET_KEY.to_owned()),
        ]
    }

    /// Returns the directory that holds the bucket's objects as files.
    #[must_use]
    pub fn bucket(&self) -> &Path {
        &self.bucket
    }
}

impl Drop for S3Server {
    fn drop(&mut self) {
        drop(self.process.kill());
        drop(self.process.wait());
    }
}
