//! The baseline: a PostgreSQL job table with `FOR UPDATE SKIP LOCKED` and default durability, driven by `pgbench`.
//!
//! Each transaction completes the client's current job and claims the next, like a worker's `Settle` message.

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use tempfile::TempDir;
use testkit::free_address;

use super::load::quantile;

/// Number of rows in the job table, more than any run claims.
const JOBS: u32 = 500_000;
/// Directory in which Debian installs each PostgreSQL version.
const VERSIONS: &str = "/usr/lib/postgresql";
/// The user account for the server when the benchmark runs as root. PostgreSQL refuses to run as root.
const ACCOUNT: &str = "postgres";

const CLAIM: &str = "\
BEGIN;
UPDATE jobs SET state = 2, done_at = now() WHERE id = :id AND state = 1;
UPDATE jobs SET state = 1, worker = :client_id, attempt = attempt + 1, leased_at = now()
  WHERE id = (SELECT id FROM jobs WHERE state = 0 ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED) RETURNING id \\gset
COMMIT;
";

/// The results of one `pgbench` run.
#[derive(Debug)]
pub(super) struct Measurement {
    /// Sorted latencies in milliseconds.
    latencies: Vec<f64>,
    pub(super) per_second: f64,
}

impl Measurement {
    pub(super) fn latency(&self, fraction: f64) -> f64 {
        quantile(&self.latencies, fraction)
    }
}

/// A private PostgreSQL server, stopped on drop.
pub(super) struct Postgres {
    programs: PathBuf,
    address: (String, String),
    dir: TempDir,
    pub(super) version: String,
}

/// Returns the `bin` directory of the newest installed version.
fn programs() -> Option<PathBuf> {
    let versions = fs::read_dir(VERSIONS).ok()?.filter_map(Result::ok).map(|entry| entry.path().join("bin"));
    versions.filter(|programs| programs.join("pgbench").is_file() && programs.join("initdb").is_file()).max()
}

impl Postgres {
    /// Starts a server, or returns `None` if PostgreSQL is not installed.
    pub(super) fn start() -> Result<Option<Self>> {
        let Some(programs) = programs() else { return Ok(None) };
        let dir = tempfile::tempdir().context("failed to create a directory for PostgreSQL")?;
        let address = free_address();
        let (host, port) = address.rsplit_once(':').context("the address has no port")?;
        let mut server = Self { programs, address: (host.to_owned(), port.to_owned()), dir, version: String::new() };
        if rustix::process::geteuid().is_root() {
            let mut chown = Command::new("chown");
            run(chown.arg(ACCOUNT).arg(server.dir.path()))?;
        }
        run(server.program("initdb").args(["--auth", "trust", "--pgdata"]).arg(server.data()))?;
        let options =
            format!("-p {port} -c listen_addresses={host} -c unix_socket_directories= -c max_connections=300");
        let log = server.dir.path().join("log");
        run(server.control().arg("--log").arg(log).args(["--options", &options, "start"]))?;
        server.version = server.query("SHOW server_version")?.trim().to_owned();
        Ok(Some(server))
    }

    /// Measures job claims with the given number of clients. `rate` is the total number of claims per second. If it is
    /// `None`, the clients run as fast as possible.
    pub(super) fn measure(&self, clients: u32, rate: Option<f64>, time: Duration) -> Result<Measurement> {
        for statement in [
            "DROP TABLE IF EXISTS jobs",
            "CREATE TABLE jobs (id bigint PRIMARY KEY, corpus int NOT NULL, segment int NOT NULL, state smallint NOT NULL DEFAULT 0, \
             worker int, attempt int NOT NULL DEFAULT 0, leased_at timestamptz, done_at timestamptz)",
            &format!("INSERT INTO jobs (id, corpus, segment) SELECT n, 1, n FROM generate_series(1, {JOBS}) n"),
            "CREATE INDEX owed ON jobs (id) WHERE state = 0",
            "VACUUM ANALYZE jobs",
            "CHECKPOINT",
        ] {
            self.query(statement)?;
        }
        let (script, log) = (self.dir.path().join("claim.sql"), self.dir.path().join("turn"));
        fs::write(&script, CLAIM).with_context(|| format!("failed to write {}", script.display()))?;
        let mut pgbench = self.program("pgbench");
        pgbench.args(["--no-vacuum", "--protocol", "prepared", "--define", "id=0", "--log", "--jobs", "1"]);
        pgbench.arg("--log-prefix").arg(&log).arg("--file").arg(&script);
        pgbench.args(["--client", &clients.to_string(), "--time", &time.as_secs().max(1).to_string()]);
        if let Some(rate) = rate {
            pgbench.args(["--rate", &rate.to_string()]);
        }
        run(self.connect_args(&mut pgbench))?;
        let mut latencies = self.take_log()?;
        ensure!(!latencies.is_empty(), "no job was claimed");
        latencies.sort_by(f64::total_cmp);
        let per_second = latencies.len() as f64 / time.as_secs().max(1) as f64;
        Ok(Measurement { latencies, per_second })
    }

    /// Reads and deletes the `pgbench` log. Returns each transaction's latency from its scheduled start, in
    /// milliseconds.
    fn take_log(&self) -> Result<Vec<f64>> {
        let mut latencies = Vec::new();
        for entry in fs::read_dir(self.dir.path()).context("failed to list the pgbench logs")? {
            let path = entry.context("failed to list the pgbench logs")?.path();
            if path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("turn.")) {
                let text = fs::read_to_string(&path).with_context(|| format!("failed to read {}", path.display()))?;
                // The columns are client, transaction, microseconds, script, and so on.
                let micros = text.lines().filter_map(|line| line.split(' ').nth(2)?.parse::<f64>().ok());
                latencies.extend(micros.map(|micros| micros / 1e3));
                fs::remove_file(&path).with_context(|| format!("failed to remove {}", path.display()))?;
            }
        }
        Ok(latencies)
    }

    fn query(&self, statement: &str) -> Result<String> {
        let mut psql = self.program("psql");
        run(self.connect_args(psql.args(["--no-psqlrc", "--tuples-only", "--no-align", "--command", statement])))
    }

    fn connect_args<'c>(&self, command: &'c mut Command) -> &'c mut Command {
        let (host, port) = &self.address;
        command.args(["--host", host, "--port", port, "postgres"])
    }

    fn control(&self) -> Command {
        let mut command = self.program("pg_ctl");
        command.arg("--pgdata").arg(self.data()).arg("--wait");
        command
    }

    fn data(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    /// Returns a command for a PostgreSQL program, run as a non-root user.
    fn program(&self, name: &str) -> Command {
        let program = self.programs.join(name);
        let mut command = if rustix::process::geteuid().is_root() {
            let mut command = Command::new("runuser");
            command.args(["-u", ACCOUNT, "--"]).arg(program);
            command
        } else {
            Command::new(program)
        };
        command.current_dir(Path::new("/"));
        command
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        _ = run(self.control().args(["--mode", "immediate", "stop"])); // it may not have started
    }
}

fn run(command: &mut Command) -> Result<String> {
    let display = format!("{command:?}");
    // The server must log to a file, or it would keep this pipe open.
    let output = command.stdin(Stdio::null()).output().with_context(|| format!("failed to start {display}"))?;
    ensure!(
        output.status.success(),
        "{display} failed with {}: {}",
        output.status,
        String::from_utf8_lossy(&output.stderr).trim()
    );
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
