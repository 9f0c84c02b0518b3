//! The files to scan, and the daemons that scan them.

use std::{
    fs::{self, Permissions},
    os::unix::fs::{PermissionsExt as _, symlink},
    path::PathBuf,
    process::Command,
};

use tempfile::TempDir;
use testkit::{Process, free_port};

use crate::{
    cluster::dragnet,
    real_servers::server::{Server, script_path},
};

#[derive(Clone, Copy)]
pub(super) enum Transport {
    Unix,
    Tcp,
}

pub(super) struct Fixture {
    /// ClamAV's daemon. It reports encrypted files as found, and limits streams to 1 MiB.
    pub(super) server: Server,
    dir: TempDir,
}

/// A running `dragnet clamd`.
pub(super) struct Daemon {
    _process: Process,
    /// The path of its Unix socket, or its port.
    pub(super) socket: String,
}

impl Fixture {
    pub(super) fn start_or_skip() -> Option<Self> {
        let fixture = Self { server: Server::start_or_skip("clamd")?, dir: TempDir::new().unwrap() };
        let dir = fixture.dir();
        // Exim may run as another user.
        fs::set_permissions(&dir, Permissions::from_mode(0o755)).unwrap();
        for name in ["clean-dir", "empty-dir", "encrypted-dir", "match-dir/inner"] {
            fs::create_dir_all(dir.join(name)).unwrap();
        }
        for name in ["clean", "clean-dir/a", "clean-dir/b", "encrypted-dir/a", "encrypted-dir/z", "match-dir/a"] {
            fs::write(dir.join(name), "only some hay\n").unwrap();
        }
        for name in ["match", "match-dir/inner/b"] {
            fs::write(dir.join(name), "a needle in hay\n").unwrap();
        }
        for name in ["encrypted.zip", "encrypted-dir/m.zip"] {
            let zip = Command::new("zip").args(["-qP", "secret", name, "match"]).current_dir(&dir).status();
            assert!(zip.unwrap().success());
        }
        fs::write(dir.join("empty"), "").unwrap();
        fs::write(dir.join("large"), "hay ".repeat(1 << 19)).unwrap();
        symlink("match", dir.join("link")).unwrap();
        Some(fixture)
    }

    /// Returns the directory of the files, in the canonical form that `clamdscan` sends.
    pub(super) fn dir(&self) -> PathBuf {
        self.dir.path().canonicalize().unwrap()
    }

    /// Returns the socket of ClamAV's daemon.
    pub(super) fn clamav(&self, transport: Transport) -> &'static str {
        let name = match transport {
            Transport::Unix => "CLAMD_SOCKET",
            Transport::Tcp => "CLAMD_PORT",
        };
        self.server.variable(name).unwrap()
    }

    pub(super) fn start_dragnet(&self, transport: Transport, flag: Option<&str>) -> Daemon {
        let port = free_port();
        let (listener, socket) = match transport {
            Transport::Unix => ("--socket=", format!("{}/{port}.sock", self.dir().display())),
            Transport::Tcp => ("--listen=127.0.0.1:", port.to_string()),
        };
        let mut command = dragnet(&["clamd", "--no-cache", "--threads=2", "--max-stream-size=1MiB"]);
        command.arg("--rules").arg(script_path("clamav/needle.yar")).arg("--allow-dir").arg(self.dir());
        let mut process = Process::spawn(command.arg(format!("{listener}{socket}")).args(flag));
        process.wait_for_log("scanning with");
        Daemon { _process: process, socket }
    }

    /// Returns a command that runs a client in the directory of the files.
    pub(super) fn client(&self, name: &str, socket: &str) -> Command {
        let mut command = Command::new(script_path("clamav/client.sh"));
        command.args([name, socket]).current_dir(self.dir()).env("TMPDIR", self.dir());
        command
    }
}
