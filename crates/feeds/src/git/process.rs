//! Runs git in a temporary directory, without the user's configuration and with resource limits.

use std::{
    env,
    ffi::OsString,
    fs,
    io::{self, ErrorKind},
    path::Path,
    process::Stdio,
    thread,
};

use rustix::process::{Pid, Resource, Rlimit, Signal, WaitOptions, getrlimit, kill_process_group, prlimit, waitpgid};
use tempfile::TempDir;
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _},
    process::Command,
};

use crate::FetchError;

/// Limit on the private memory of each git process.
const MEMORY_LIMIT_BYTES: u64 = 512 << 20;
/// Maximum size of a git command's output. This is enough for the largest ruleset with a header for each file, or for
/// the names of about 400,000 files.
pub(super) const MAX_OUTPUT_BYTES: usize = types::MAX_RULESET_BYTES + (4 << 20);
const MAX_STDERR_BYTES: u64 = 64 << 10;
const REPOSITORY: &str = "repository";

/// Git settings that reduce memory use. They also keep each fetch in a single pack file, so that the per-file size
/// limit applies to the whole fetch.
const CONFIG: [(&str, &str); 7] = [
    ("fetch.unpackLimit", "1"),
    ("pack.threads", "1"),
    ("core.bigFileThreshold", "16m"),
    ("core.deltaBaseCacheLimit", "32m"),
    ("core.fsync", "none"),
    ("gc.auto", "0"),
    ("maintenance.auto", "false"),
];

/// A temporary directory in which git runs. It is deleted on drop.
pub(super) struct Git {
    dir: TempDir,
    /// Git settings. They are passed in the environment, because other users can read a process's arguments.
    config: Vec<(&'static str, OsString)>,
    max_file_bytes: u64,
}

/// The reason why a git command failed after it was started.
pub(super) enum Failure {
    /// The command failed, and wrote this to standard error.
    Exited(String),
    /// The output exceeds [`MAX_OUTPUT_BYTES`].
    OutputTooLarge,
}

impl Git {
    pub(super) fn new(max_file_bytes: u64) -> Result<Self, FetchError> {
        let dir = tempfile::Builder::new().prefix("dragnet-feed-").tempdir();
        let dir = dir.map_err(FetchError::io("create a temporary directory for git"))?;
        // The rules may be confidential.
        rustix::fs::chmod(dir.path(), rustix::fs::Mode::RWXU)
            .map_err(FetchError::io("make git's directory private"))?;
        Ok(Self { dir, config: CONFIG.map(|(key, value)| (key, value.into())).into(), max_file_bytes })
    }

    pub(super) fn dir(&self) -> &Path {
        self.dir.path()
    }

    pub(super) fn configure(&mut self, key: &'static str, value: impl Into<OsString>) {
        self.config.push((key, value.into()));
    }

    /// Runs a git command and returns its output. Resource limits are applied just after git starts, so they are
    /// certain to cover only what git does after reading `input`.
    pub(super) async fn run(&self, args: &[&str], input: &[u8]) -> Result<Result<Vec<u8>, Failure>, FetchError> {
        let mut child = self.command(args).spawn().map_err(|error| match error.kind() {
            ErrorKind::NotFound => FetchError::GitMissing("it is not installed".to_owned()),
            _ => FetchError::Io { action: "start git", error },
        })?;
        let mut group = ProcessGroup(child.id().and_then(|id| Pid::from_raw(id.cast_signed())));
        group.limit(self.max_file_bytes).map_err(FetchError::io("limit the resources of git"))?;
        let pipes = (child.stdin.take(), child.stdout.take(), child.stderr.take());
        let (Some(mut stdin), Some(stdout), Some(stderr)) = pipes else { unreachable!("all streams are piped") };
        let write = async move {
            let _ = stdin.write_all(input).await; // if git has exited, its status says why
            Ok(())
        };
        let (output, errors) = match tokio::try_join!(write, read_output(stdout), read_errors(stderr)) {
            Ok(((), output, errors)) => (output, errors),
            Err(error) if error.kind() == ErrorKind::FileTooLarge => return Ok(Err(Failure::OutputTooLarge)),
            Err(error) => return Err(FetchError::Io { action: "read the output of git", error }),
        };
        let status = child.wait().await.map_err(FetchError::io("wait for git"))?;
        group.0 = None;
        Ok(if status.success() { Ok(output) } else { Err(Failure::Exited(errors)) })
    }

    /// Returns whether a fetch failed because it reached the file size limit.
    ///
    /// Normally SIGXFSZ kills git's helper process without a message, so the only evidence is the size of the partial
    /// pack file. If that signal is ignored, git reports a write error in `stderr` instead.
    pub(super) fn has_hit_file_limit(&self, stderr: &str) -> bool {
        let packs = fs::read_dir(self.dir().join(REPOSITORY).join("objects/pack")).into_iter().flatten().flatten();
        let mut sizes = packs.filter_map(|pack| Some(pack.metadata().ok()?.len()));
        stderr.contains("File too large") || sizes.any(|size| size >= self.max_file_bytes)
    }

    fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new("git");
        command.args(args).current_dir(self.dir()).process_group(0).env_clear();
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command.envs(env::var_os("PATH").map(|path| ("PATH", path)));
        command.env("HOME", self.dir()).env("GIT_DIR", self.dir().join(REPOSITORY));
        command.envs([
            ("GIT_CONFIG_NOSYSTEM", "1"),
            ("GIT_TERMINAL_PROMPT", "0"),
            ("GIT_ALLOW_PROTOCOL", "https:http"),
            ("GIT_NO_REPLACE_OBJECTS", "1"),
            ("GIT_ALLOC_LIMIT", "128m"),
        ]);
        command.env("GIT_CONFIG_COUNT", self.config.len().to_string());
        for (index, (key, value)) in self.config.iter().enumerate() {
            command.env(format!("GIT_CONFIG_KEY_{index}"), key).env(format!("GIT_CONFIG_VALUE_{index}"), value);
        }
        command
    }
}

async fn read_output(stdout: impl AsyncRead + Unpin) -> io::Result<Vec<u8>> {
    let mut output = Vec::new();
    stdout.take(MAX_OUTPUT_BYTES as u64 + 1).read_to_end(&mut output).await?;
    if output.len() > MAX_OUTPUT_BYTES { Err(ErrorKind::FileTooLarge.into()) } else { Ok(output) }
}

/// Returns the start of standard error, and discards the rest.
async fn read_errors(mut stderr: impl AsyncRead + Unpin) -> io::Result<String> {
    let mut errors = Vec::new();
    (&mut stderr).take(MAX_STDERR_BYTES).read_to_end(&mut errors).await?;
    tokio::io::copy(&mut stderr, &mut tokio::io::sink()).await?;
    Ok(String::from_utf8_lossy(&errors).into_owned())
}

/// A git process and its helper processes. They are killed on drop.
struct ProcessGroup(Option<Pid>);

impl ProcessGroup {
    /// Sets resource limits on the git process. Helper processes that git starts afterwards inherit the limits.
    fn limit(&self, max_file_bytes: u64) -> rustix::io::Result<()> {
        let Some(leader) = self.0 else { return Ok(()) };
        let limits = [(Resource::Core, 0), (Resource::Fsize, max_file_bytes), (Resource::Data, MEMORY_LIMIT_BYTES)];
        limits.into_iter().try_for_each(|(resource, limit)| {
            let limit = Some(getrlimit(resource).maximum.map_or(limit, |inherited| inherited.min(limit)));
            prlimit(Some(leader), resource, Rlimit { current: limit, maximum: limit }).map(drop)
        })
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        let Some(group) = self.0 else { return };
        let _ = kill_process_group(group, Signal::KILL);
        // Reap the killed helpers. If this process is PID 1 in a container, it inherits them, and they would otherwise
        // remain zombies.
        let _ = thread::Builder::new().spawn(move || while waitpgid(group, WaitOptions::empty()).is_ok() {});
    }
}
