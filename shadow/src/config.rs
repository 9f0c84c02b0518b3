//! Command-line arguments and their validation.

use std::{
    net::SocketAddr,
    num::{NonZeroU16, NonZeroU32},
    path::PathBuf,
};

use clap::Parser;
use enrichment::{Source, SourceError};
use service::MetricsAuth;

const EXAMPLE: &str = "\
Example:
  echo 'packages: {compare: 10, live: 0}' > dark-reads.yaml
  dragnet shadow --current redis://127.0.0.1:6379 --candidate packages=redis://127.0.0.1:6381 \\
    --dark-reads dark-reads.yaml";

/// Run a Redis proxy that compares a current server with a candidate
///
/// Clients connect to the proxy instead of the current server. For GET and MGET, you choose what percentage of keys to
/// compare with the candidate in the background, and what percentage the candidate serves. All other commands go to the
/// current server. Writes are refused while the candidate serves any keys.
#[derive(Debug, Parser)]
#[command(name = "shadow", bin_name = "dragnet shadow", display_name = "dragnet-shadow")]
#[command(version, after_help = EXAMPLE)]
pub struct Args {
    /// Listen address for Redis clients
    #[arg(long, env = "DRAGNET_SHADOW_LISTEN", value_name = "IP:PORT", default_value = "127.0.0.1:6380")]
    pub listen: SocketAddr,

    /// The server to migrate from, as redis://HOST:PORT. Append /DB and ?prefix=P if they are needed to select the
    /// dataset's keys
    #[arg(long, env = "DRAGNET_SHADOW_CURRENT", value_name = "URL")]
    pub current: String,

    /// The dataset's name and the servers to migrate to, in the format of a worker's --kv
    #[arg(long, env = "DRAGNET_SHADOW_CANDIDATE", value_name = "NAME=URL")]
    pub candidate: String,

    /// YAML or JSON file with the percentages, such as `NAME: {compare: 10, live: 0}`. It is reread every second
    #[arg(long, env = "DRAGNET_DARK_READS", value_name = "FILE")]
    pub dark_reads: PathBuf,

    /// Maximum number of client connections
    #[arg(long, env = "DRAGNET_SHADOW_MAX_CLIENTS", value_name = "N", default_value = "10000")]
    pub max_clients: NonZeroU32,

    /// Number of threads for client connections. Comparisons run on another thread
    #[arg(long, env = "DRAGNET_SHADOW_THREADS", value_name = "N", default_value = "1")]
    pub threads: NonZeroU16,

    /// Address to serve /metrics, /healthz and /readyz on [default: disabled]
    #[arg(long, env = "DRAGNET_METRICS_LISTEN", value_name = "ADDRESS:PORT")]
    pub metrics_listen: Option<SocketAddr>,

    #[command(flatten)]
    pub metrics_auth: service::MetricsAuthArgs,

    #[command(flatten)]
    pub telemetry: telemetry::Args,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("--current: expected redis://HOST:PORT[/DB][?prefix=P]")]
    CurrentFormat,
    #[error("--current")]
    Current(#[source] SourceError),
    #[error("--candidate: expected NAME=redis://HOST:PORT, where NAME is the dataset's name")]
    CandidateFormat,
    #[error("--candidate")]
    Candidate(#[source] SourceError),
    #[error("--current: the current server cannot be a cluster; only the candidate can")]
    CurrentCluster,
    #[error("{flag} is the proxy's own address, {listen}; choose another port for --listen")]
    OwnAddress { flag: &'static str, listen: SocketAddr },
    #[error(transparent)]
    MetricsAuth(#[from] service::MetricsAuthError),
}

/// The validated configuration.
#[derive(Debug)]
pub(crate) struct Config {
    pub(crate) listen: SocketAddr,
    /// The server that clients are migrating from. This `Source` has exactly one address, and the same dataset name as
    /// `candidate`.
    pub(crate) current: Source,
    pub(crate) candidate: Source,
    pub(crate) dark_reads: PathBuf,
    pub(crate) max_clients: usize,
    pub(crate) threads: usize,
    pub(crate) metrics_listen: Option<SocketAddr>,
    pub(crate) metrics_auth: MetricsAuth,
}

impl Config {
    pub(crate) fn from_args(args: Args) -> Result<Self, Error> {
        // The messages for malformed URLs omit the text, which may contain a password.
        let candidate: Source = args.candidate.parse().map_err(|error| match error {
            SourceError::Malformed { .. } => Error::CandidateFormat,
            other => Error::Candidate(other),
        })?;
        let name = format!("{}=", candidate.name);
        let url = args.current.strip_prefix(&name).unwrap_or(&args.current);
        let current: Source = format!("{name}{url}").parse().map_err(|error| match error {
            SourceError::Malformed { .. } => Error::CurrentFormat,
            SourceError::SeveralServers => Error::CurrentCluster,
            other => Error::Current(other),
        })?;
        if current.cluster {
            return Err(Error::CurrentCluster);
        }
        for (flag, source) in [("--current", &current), ("--candidate", &candidate)] {
            if source.servers.iter().any(|server| reaches(server, args.listen)) {
                return Err(Error::OwnAddress { flag, listen: args.listen });
            }
        }
        Ok(Self {
            listen: args.listen,
            current,
            candidate,
            dark_reads: args.dark_reads,
            max_clients: args.max_clients.get() as usize,
            threads: args.threads.get().into(),
            metrics_listen: args.metrics_listen,
            metrics_auth: MetricsAuth::new(&args.metrics_auth)?,
        })
    }
}

/// Returns whether the address `server` points to the proxy's own listener at `listen`. This is a best-effort check
/// that does not resolve host names.
fn reaches(server: &str, listen: SocketAddr) -> bool {
    server.replace("localhost:", "127.0.0.1:").parse().is_ok_and(|server: SocketAddr| {
        server == listen
            || (server.port() == listen.port() && server.ip().is_loopback() && listen.ip().is_unspecified())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(current: &str, candidate: &str) -> Result<Config, Error> {
        let line = ["shadow", "--dark-reads=file", "--current", current, "--candidate", candidate];
        Config::from_args(Args::try_parse_from(line).unwrap())
    }

    #[test]
    fn current_takes_the_name_of_the_candidate() {
        for url in ["redis://old:1/2?prefix=p:", "facts=redis://old:1/2?prefix=p:"] {
            let Config { current, listen, .. } = config(url, "facts=redis://new:1").unwrap();
            assert_eq!((current.name.as_str(), current.database, current.prefix.as_str()), ("facts", 2, "p:"));
            assert!(listen.ip().is_loopback());
        }
    }

    #[test]
    fn errors_name_the_flag_and_omit_passwords() {
        for (current, candidate, expected) in [
            ("old:1", "a=redis://new:1", "--current: expected redis://"),
            ("redis://:secret@old:1", "a=redis://new:1", "--current"),
            ("redis://old:1", "redis://:secret@new:1", "--candidate"),
            ("redis://old:1", "redis://new:1", "--candidate: expected NAME="),
            ("redis://old:1?cluster=true", "a=redis://new:1", "--current: the current server cannot be a cluster"),
            ("redis://localhost:6380", "a=redis://new:1", "--current is the proxy's own address"),
            ("redis://old:1", "a=redis://127.0.0.1:6380", "--candidate is the proxy's own address"),
        ] {
            let error = config(current, candidate).unwrap_err();
            assert!(error.to_string().starts_with(expected) && !format!("{error:?}").contains("secret"), "{error:?}");
        }
    }
}
