//! A real S3 server for one test.

use std::fs;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;
use testkit::{Process, free_address};

use crate::fixtures::{S3_ACCESS_KEY, S3_SECRET_KEY};
use crate::{Checkout, skip};

/// A local S3 server (versitygw) that listens on loopback. It serves one bucket from a temporary directory, and stops
/// when dropped.
#[derive(Debug)]
pub struct S3Server {
    _process: Process,
    address: String,
    bucket: PathBuf,
    _dir: TempDir,
}

impl S3Server {
    /// Starts a server with an empty `bucket`. If versitygw is not built, skips the test and returns `None`.
    ///
    /// # Panics
    /// Panics if the server fails to start. In CI, also panics if versitygw is not built.
    #[must_use]
    pub fn start_or_skip(bucket: &str) -> Option<Self> {
        let program = Checkout::find().and_then(|checkout| checkout.s3_server()).map_err(skip).ok()?;
        let dir = tempfile::tempdir().expect("the temporary directory should be writable");
        let (address, bucket) = (free_address(), dir.path().join(bucket));
        fs::create_dir(&bucket).expect("the bucket should have a valid name");
        let options = ["--port", &address, "--access", S3_ACCESS_KEY, "--secret", S3_SECRET_KEY, "posix"];
        let mut process = Process::spawn(Command::new(program).args(options).arg(dir.path()));
        process.wait_until("the S3 server listens", || TcpStream::connect(&address));
        Some(Self { _process: process, address, bucket, _dir: dir })
    }

    /// Returns the address on which the server listens.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.address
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
