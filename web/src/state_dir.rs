//! The server's state directory.
//!
//! ```text
//! D/key        the default key file
//! D/url        the public URL of the server that last started here
//! D/revoked/   login links that were used, and sessions that were logged out
//! ```
//!
//! API modules add their own subdirectories, such as `findings/`.

use std::{
    fs::{self, DirBuilder},
    io,
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
};

use url::Url;

/// The path of a state directory.
#[derive(Clone, Debug)]
pub struct StateDir(PathBuf);

impl StateDir {
    pub fn new(path: PathBuf) -> Self {
        Self(path)
    }

    /// Returns the state directory of the web server started by `dragnet up`. `root` is that command's data directory.
    pub fn of_local_cluster(root: &Path) -> Self {
        Self(root.join("web"))
    }

    pub fn path(&self) -> &Path {
        &self.0
    }

    pub fn key_file(&self) -> PathBuf {
        self.0.join("key")
    }

    /// Returns the path of the file that holds the server's URL. The server writes it once it is listening.
    pub fn url_file(&self) -> PathBuf {
        self.0.join("url")
    }

    pub fn read_url(&self) -> io::Result<Url> {
        fs::read_to_string(self.url_file())?.trim().parse().map_err(io::Error::other)
    }

    pub(crate) fn write_url(&self, url: &Url) -> io::Result<()> {
        let path = self.url_file();
        service::fs::write_atomic_unsynced(&service::fs::temp_path(&path), &path, format!("{url}\n").as_bytes())
    }

    pub(crate) fn revoked(&self) -> PathBuf {
        self.0.join("revoked")
    }

    /// Creates the directory, accessible only to the current user, unless it exists.
    pub(crate) fn create(&self) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(self.revoked())
    }
}
