//! Command-line arguments and the validated configuration built from them.

use std::{net::SocketAddr, ops::RangeInclusive, path::PathBuf, time::Duration};

use clap::{Parser, ValueEnum};
use outbound::{Proxy, ProxyArgs, ProxyError};
use service::MetricsAuth;
use types::parse;

const MIN_SESSION_TTL: Duration = Duration::from_millis(500);
/// Lower bound for the intervals between backups, snapshots and consistency checks.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// Valid values of `--worker-start-timeout`. Clients wait for at most 30 minutes.
const WORKER_START_TIMEOUTS: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(30 * 60);

/// Run an orchestrator, which schedules scan jobs on workers and records their results in a Raft log
///
/// Start the first node of a new cluster with --bootstrap, and each additional node with --join and the addresses of
/// running members. A node whose directory already belongs to a cluster needs neither. With --await-bootstrap, the
/// node waits for `dragnet cluster` or the operator to request a bootstrap, join or restore.
#[derive(Debug, Parser)]
#[command(
    version,
    after_help = "Examples:
  orchestrator --dir n1 --listen 127.0.0.1:7601 --storage file:///var/lib/dragnet/objects --bootstrap
  orchestrator --dir n2 --listen 127.0.0.1:7602 --storage file:///var/lib/dragnet/objects --join 127.0.0.1:7601
  orchestrator --dir n1 --listen 127.0.0.1:7601 --storage file:///var/lib/dragnet/objects --restore s3://bucket/backups"
)]
pub struct Args {
    /// Directory for this node's identity, Raft log and snapshots. Use a dedicated volume
    #[arg(long)]
    dir: PathBuf,

    /// Address to listen on for gRPC
    #[arg(long, value_name = "HOST:PORT")]
    listen: SocketAddr,

    /// Address at which members, workers and clients reach this node [default: as --listen]
    #[arg(long, value_name = "HOST:PORT")]
    advertise: Option<String>,

    /// Create a new cluster with this node as its first member. Ignored if the directory already has an identity
    #[arg(long, group = "start")]
    bootstrap: bool,

    /// Join a cluster through any of these members. Ignored if the directory already has an identity
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', group = "start")]
    join: Vec<String>,

    /// If the directory has no identity, wait for a bootstrap, join or restore request. Health checks are served while
    /// waiting
    #[arg(long, alias = "await-role", group = "start")]
    await_bootstrap: bool,

    /// Create a new cluster from the backup at this URL, or from the newest backup under it. Ignored if the directory
    /// already has an identity
    #[arg(long, value_name = "URL", group = "start")]
    restore: Option<String>,

    /// Tenant that this cluster is deployed for, which backups record. If a backup with another home tenant is
    /// restored, all tenants but this one are on hold until `dragnet cluster confirm`. The operator passes the namespace
    #[arg(long, env = "DRAGNET_HOME_TENANT", value_name = "NAME", default_value = "", hide_default_value = true)]
    home_tenant: String,

    /// Accept only local connections from the current user and root. If this directory's mode grants group access, also
    /// accept members of its group [default: disabled]
    #[arg(long, alias = "accounts-of", value_name = "DIR")]
    local_auth: Option<PathBuf>,

    /// Authentication mode. open: plaintext, no authentication. both: clients with a certificate are limited to their
    /// role, and clients without one have full access. strict: a client certificate is required (mTLS)
    #[arg(long, env = "DRAGNET_ACCESS", value_enum, default_value_t = Access::Open)]
    access: Access,

    /// Directory with this member's certificate, key and trusted CAs (tls.crt, tls.key, ca.crt), which can be rotated
    /// without a restart. Required for --access both and strict. Create the files with `dragnet identity`
    #[arg(long, env = "DRAGNET_IDENTITY", value_name = "DIR")]
    identity: Option<PathBuf>,

    /// Object storage for rulesets, manifests and findings
    #[arg(long, value_name = "URL")]
    storage: String,

    /// Address for GET /metrics, /healthz and /readyz [default: disabled]
    #[arg(long, env = "DRAGNET_HTTP_LISTEN", value_name = "HOST:PORT")]
    http_listen: Option<SocketAddr>,

    /// Directory of the keys that encrypt the secrets of alert destinations and rule feeds. current.key encrypts, and
    /// any *.key file decrypts. Every member needs the same keys. Create one with `openssl rand -base64 32`
    #[arg(long, env = "DRAGNET_KEYRING", value_name = "DIR")]
    keyring: Option<PathBuf>,

    /// URL at which users reach the web UI, for the links in alerts
    #[arg(long, env = "DRAGNET_WEB_URL", value_name = "URL")]
    web_url: Option<String>,

    /// Location of the scheduled backups that this node writes while it is the leader, such as s3://bucket/prefix. Uses
    /// the same credentials as --storage, or variables with the prefix DRAGNET_BACKUP_STORAGE_, such as
    /// DRAGNET_BACKUP_STORAGE_AWS_ACCESS_KEY_ID
    #[arg(long, env = "DRAGNET_BACKUP_URL", value_name = "URL")]
    backup_url: Option<String>,

    /// Location of on-demand backups that specify no URL. Does not enable scheduled backups [default: as --backup-url]
    #[arg(long, env = "DRAGNET_BACKUP_DEFAULT_URL", value_name = "URL")]
    backup_default_url: Option<String>,

    /// Maximum time between backups while the log is growing
    #[arg(long, alias = "backup-interval-s", value_name = "DURATION", default_value = "1h")]
    #[arg(env = "DRAGNET_BACKUP_INTERVAL_S", value_parser = parse::duration_or_secs)]
    backup_interval: Duration,

    /// Back up after this many MiB have been appended to the log
    #[arg(long, env = "DRAGNET_BACKUP_LOG_MIB", default_value_t = 256)]
    backup_log_mib: u64,

    /// Number of most recent backups to keep. 0 keeps all
    #[arg(long, env = "DRAGNET_BACKUP_KEEP", default_value_t = 24)]
    backup_keep: u32,

    /// Time without a heartbeat after which a worker loses its session and leases
    #[arg(long, alias = "session-ttl-ms", value_name = "DURATION", default_value = "10s")]
    #[arg(value_parser = parse::duration_or_millis)]
    session_ttl: Duration,

    /// Declare that an autoscaler, such as KEDA, starts workers when the metric dragnet_orchestrator_worker_demand is
    /// above 0. Requests that need a worker then wait for one. Not needed with the operator's own autoscaling
    #[arg(long)]
    external_autoscaler: bool,

    /// How long requests wait for an autoscaler to start a worker, from 1s to 30m
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = parse::duration)]
    worker_start_timeout: Duration,

    /// Delay before unreadable and abandoned files, and containers that lacked temporary space, are retried
    /// automatically. Doubles with each retry, up to 32 times this value. 0 disables retries
    #[arg(long, alias = "retry-exceptions-s", value_name = "DURATION", default_value = "1h")]
    #[arg(value_parser = parse::duration_or_secs)]
    retry_failed_after: Duration,

    /// How long a new corpus waits for a ruleset before its files are hashed without one. A later scan reads them again
    #[arg(long, env = "DRAGNET_RULESET_WAIT", value_name = "DURATION", default_value = "10s")]
    #[arg(value_parser = parse::duration_or_secs)]
    ruleset_wait: Duration,

    /// Verify stored objects without a break, at this many per second, to detect loss or corruption sooner. 0 starts no
    /// rounds of verification. By default, each object is verified once a week
    #[arg(long, env = "DRAGNET_VERIFY_OBJECTS_PER_S")]
    verify_objects_per_s: Option<u32>,

    /// Objects per second whose tags each idle s3-tags destination reads continuously, to restore lost ones. 0 turns
    /// all checks off [default: each object once, and then 64 an hour]
    #[arg(long, env = "DRAGNET_VERIFY_TAGS_PER_S", value_name = "N")]
    verify_tags_per_s: Option<u32>,

    /// Seconds between the leader's heartbeats in the object storage, from 1 to 30. The operator restores a cluster
    /// automatically only after it has missed 8 of them
    #[arg(long, env = "DRAGNET_STORAGE_HEARTBEAT_S", value_name = "SECONDS", default_value_t = 30)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=30))]
    storage_heartbeat_s: u64,

    /// Time between consistency checks. They run at low priority on a follower, or on the leader of a single-node
    /// cluster. 0 disables them
    #[arg(long, env = "DRAGNET_CHECK_INTERVAL", value_name = "DURATION", default_value = "15m")]
    #[arg(value_parser = parse::duration_or_secs)]
    check_interval: Duration,

    /// How long to keep obsolete data: superseded ruleset versions, hunts and findings of retired rulesets, and records
    /// and findings of deleted files. Backups younger than this can be restored completely. 0 keeps everything
    #[arg(long, alias = "forget-after-s", value_name = "DURATION", default_value = "0")]
    #[arg(env = "DRAGNET_FORGET_AFTER_S", value_parser = parse::duration_or_secs)]
    retention: Duration,

    /// Take a snapshot after this many MiB have been appended to the log
    #[arg(long, default_value_t = 64)]
    snapshot_log_mib: u64,

    /// Maximum time between snapshots while the log is growing
    #[arg(long, alias = "snapshot-interval-s", value_name = "DURATION", default_value = "10m")]
    #[arg(value_parser = parse::duration_or_secs)]
    snapshot_interval: Duration,

    /// Log entries to retain before the latest snapshot, so that a lagging member can catch up without a snapshot.
    /// Fewer are retained if the log exceeds twice --snapshot-log-mib
    #[arg(long, default_value_t = 10_000)]
    keep_log_entries: u64,

    /// Time allowed on SIGTERM to transfer leadership and close connections
    #[arg(long, alias = "drain-s", value_name = "DURATION", default_value = "10s")]
    #[arg(value_parser = parse::duration_or_secs)]
    drain_timeout: Duration,

    #[command(flatten)]
    pub(crate) memory: service::budget::Args,

    #[command(flatten)]
    pub metrics_auth: service::MetricsAuthArgs,

    #[command(flatten)]
    pub telemetry: telemetry::Args,

    #[command(flatten)]
    proxy: ProxyArgs,
}

/// Authentication mode of the gRPC port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Access {
    Open,
    Both,
    Strict,
}

/// How a node obtains its identity (node ID and cluster ID) on its first start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Start {
    Bootstrap,
    Join(Vec<String>),
    /// Wait for a bootstrap, join or restore request.
    AwaitBootstrap,
    /// Bootstrap a new cluster from a backup.
    Restore(String),
    /// Require a directory that already has an identity.
    Rejoin,
}

/// Location and frequency of the leader's scheduled backups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct BackupSchedule {
    pub(crate) url: String,
    pub(crate) interval: Duration,
    pub(crate) log_bytes: u64,
    /// Number of backups to keep. 0 keeps all.
    pub(crate) keep: u32,
}

/// The validated configuration of the process.
#[derive(Clone, Debug)]
pub(crate) struct Config {
    pub(crate) dir: PathBuf,
    pub(crate) listen: SocketAddr,
    pub(crate) advertise: String,
    pub(crate) start: Start,
    /// The tenant that the cluster is deployed for: its Kubernetes namespace. Empty if there is none.
    pub(crate) home_tenant: String,
    /// Directory whose group determines which local users may connect. `None` disables local-user authentication.
    pub(crate) local_auth: Option<PathBuf>,
    pub(crate) access: Access,
    /// Directory of this member's certificate. Set unless `access` is open.
    pub(crate) credentials: Option<PathBuf>,
    pub(crate) storage_url: String,
    pub(crate) http_listen: Option<SocketAddr>,
    /// Authentication for the metrics endpoint.
    pub(crate) metrics_auth: MetricsAuth,
    /// Directory of the keys that encrypt secrets. If it is `None`, the node cannot store or use secrets.
    pub(crate) keyring: Option<PathBuf>,
    /// The web UI's URL, without a trailing slash.
    pub(crate) web_url: Option<String>,
    /// The proxy for alerts and feeds.
    pub(crate) proxy: Proxy,
    pub(crate) backup: Option<BackupSchedule>,
    /// Location of on-demand backups that specify no URL.
    pub(crate) backup_default_url: Option<String>,
    pub(crate) session_ttl: Duration,
    /// Whether an autoscaler that does not announce itself starts workers on demand.
    pub(crate) external_autoscaler: bool,
    pub(crate) worker_start_timeout: Duration,
    /// Initial delay before failed files are retried. `None` disables automatic retries.
    pub(crate) retry_failed_after: Option<Duration>,
    pub(crate) ruleset_wait: Duration,
    /// Objects per second that the leader verifies in the background. `None` adapts the rate to the storage's size.
    pub(crate) verify_objects_per_s: Option<u32>,
    /// Objects per second whose tags each destination verifies continuously, or 0. `None` verifies each tag once.
    pub(crate) verify_tags_per_s: Option<u32>,
    /// Time between the leader's heartbeats in the object storage.
    pub(crate) storage_heartbeat: Duration,
    /// Time between scheduled consistency checks. `None` disables them.
    pub(crate) check_interval: Option<Duration>,
    /// Retention period. `None` disables automatic garbage collection.
    pub(crate) retention: Option<Duration>,
    pub(crate) snapshot_log_bytes: u64,
    pub(crate) snapshot_interval: Duration,
    pub(crate) keep_log_entries: u64,
    pub(crate) drain_timeout: Duration,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("--session-ttl is {0:?}, but must be at least 500ms so that busy workers keep their sessions")]
    SessionTtl(Duration),
    #[error("--listen has port 0, which cannot be advertised; choose a port or set --advertise")]
    Port,
    #[error(
        "--access both and --access strict require a certificate; set --identity DIR, and see `dragnet \
         identity --help` to create one"
    )]
    Identity,
    #[error("--local-auth cannot be combined with --access both or strict")]
    LocalAuth,
    #[error("--web-url must be an http or https URL without credentials or a query, like https://dragnet.example.com")]
    WebUrl,
    #[error("--worker-start-timeout must be between 1s and 30m")]
    WorkerStartTimeout,
    #[error(transparent)]
    Proxy(#[from] ProxyError),
    #[error(transparent)]
    MetricsAuth(#[from] service::MetricsAuthError),
}

impl Config {
    /// Returns the locations of scheduled backups, and of on-demand backups that specify no URL.
    pub(crate) fn backup_urls(&self) -> Vec<String> {
        let mut urls = Vec::from_iter(self.backup.as_ref().map(|backup| backup.url.clone()));
        urls.extend(self.backup_default_url.clone());
        urls.dedup();
        urls
    }

    pub(crate) fn from_args(args: Args) -> Result<Self, Error> {
        let Args {
            dir,
            listen,
            advertise,
            bootstrap,
            join,
            await_bootstrap,
            restore,
            home_tenant,
            local_auth,
            access,
            identity,
            storage,
            http_listen,
            keyring,
            web_url,
            backup_url,
            backup_default_url,
            backup_interval,
            backup_log_mib,
            backup_keep,
            session_ttl,
            external_autoscaler,
            worker_start_timeout,
            retry_failed_after,
            ruleset_wait,
            verify_objects_per_s,
            verify_tags_per_s,
            storage_heartbeat_s,
            check_interval,
            retention,
            snapshot_log_mib,
            snapshot_interval,
            keep_log_entries,
            drain_timeout,
            metrics_auth,
            memory: _,
            telemetry: _,
            proxy,
        } = args;
        if !WORKER_START_TIMEOUTS.contains(&worker_start_timeout) {
            return Err(Error::WorkerStartTimeout);
        }
        if session_ttl < MIN_SESSION_TTL {
            return Err(Error::SessionTtl(session_ttl));
        }
        if access != Access::Open && identity.is_none() {
            return Err(Error::Identity);
        }
        if access != Access::Open && local_auth.is_some() {
            return Err(Error::LocalAuth);
        }
        if listen.port() == 0 && advertise.is_none() {
            return Err(Error::Port);
        }
        let advertise = advertise.unwrap_or_else(|| listen.to_string());
        let others: Vec<_> = join.into_iter().filter(|address| *address != advertise).collect();
        let start = match restore {
            _ if bootstrap => Start::Bootstrap,
            _ if await_bootstrap => Start::AwaitBootstrap,
            Some(url) => Start::Restore(url),
            None if others.is_empty() => Start::Rejoin,
            None => Start::Join(others),
        };
        let backup_default_url = backup_default_url.or_else(|| backup_url.clone());
        let backup = backup_url.map(|url| BackupSchedule {
            url,
            interval: backup_interval.max(MIN_INTERVAL),
            log_bytes: backup_log_mib.max(1) << 20,
            keep: backup_keep,
        });
        Ok(Self {
            dir,
            listen,
            advertise,
            start,
            home_tenant,
            local_auth,
            access,
            credentials: identity.filter(|_| access != Access::Open),
            storage_url: storage,
            http_listen,
            metrics_auth: MetricsAuth::new(&metrics_auth)?,
            keyring,
            web_url: web_url.filter(|url| !url.is_empty()).as_deref().map(parse_web_url).transpose()?,
            proxy: proxy.load()?,
            backup,
            backup_default_url,
            session_ttl,
            external_autoscaler,
            worker_start_timeout,
            retry_failed_after: Some(retry_failed_after).filter(|delay| !delay.is_zero()),
            ruleset_wait,
            verify_objects_per_s,
            verify_tags_per_s,
            storage_heartbeat: Duration::from_secs(storage_heartbeat_s),
            check_interval: (!check_interval.is_zero()).then(|| check_interval.max(MIN_INTERVAL)),
            retention: Some(retention).filter(|period| !period.is_zero()),
            snapshot_log_bytes: snapshot_log_mib.max(1) << 20,
            snapshot_interval: snapshot_interval.max(MIN_INTERVAL),
            keep_log_entries,
            drain_timeout,
        })
    }
}

/// Validates the web UI's base URL. The URL must not contain a secret, because every alert receiver sees it in links.
fn parse_web_url(text: &str) -> Result<String, Error> {
    let url = url::Url::parse(text).map_err(|_| Error::WebUrl)?;
    let has_credentials = !url.username().is_empty() || url.password().is_some();
    if !matches!(url.scheme(), "http" | "https") || has_credentials || url.query().or(url.fragment()).is_some() {
        return Err(Error::WebUrl);
    }
    Ok(url.as_str().trim_end_matches('/').to_owned())
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    /// Each renamed flag: its former name and value, then its documented name and an equivalent value.
    const RENAMED: [(&str, &str); 8] = [
        ("--await-role", "--await-bootstrap"),
        ("--accounts-of=/run/dragnet", "--local-auth=/run/dragnet"),
        ("--backup-interval-s=120", "--backup-interval=2m"),
        ("--session-ttl-ms=1500", "--session-ttl=1.5s"),
        ("--retry-exceptions-s=7200", "--retry-failed-after=2h"),
        ("--forget-after-s=2592000", "--retention=30d"),
        ("--snapshot-interval-s=90", "--snapshot-interval=1m30s"),
        ("--drain-s=3", "--drain-timeout=3s"),
    ];

    fn config(flags: &[&str]) -> Result<Config, Error> {
        let base = ["orchestrator", "--dir=d", "--listen=127.0.0.1:1", "--storage=file:///s", "--backup-url=file:///b"];
        Config::from_args(Args::try_parse_from(base.iter().chain(flags)).unwrap())
    }

    #[test]
    fn former_flag_names_are_hidden_aliases() {
        let describe = |flags: &[&str]| format!("{:?}", config(flags).unwrap());
        let help = Args::command().render_long_help().to_string();
        let is_documented = |flag: &str| help.contains(flag.split('=').next().unwrap());
        for (former, current) in RENAMED {
            assert_eq!(describe(&[former]), describe(&[current]));
            assert_ne!(describe(&[current]), describe(&[]), "{current} has no effect");
            assert!(is_documented(current) && !is_documented(former), "{current}");
        }
    }

    #[test]
    fn environment_variables_keep_their_names() {
        let command = Args::command();
        let variable = |flag| command.get_arguments().find(|arg| arg.get_long() == Some(flag))?.get_env();
        assert_eq!(variable("backup-interval").unwrap(), "DRAGNET_BACKUP_INTERVAL_S");
        assert_eq!(variable("retention").unwrap(), "DRAGNET_FORGET_AFTER_S");
    }

    #[test]
    fn zero_disables_retries_retention_and_checks() {
        let config = config(&["--retry-failed-after=0", "--retention=0s", "--check-interval=0"]).unwrap();
        assert_eq!((config.retry_failed_after, config.retention, config.check_interval), (None, None, None));
    }

    #[test]
    fn web_url_is_a_base_for_links() {
        let web_url = |url| config(&["--web-url", url]).map(|config| config.web_url);
        assert_eq!(web_url("https://UI.example.com/dragnet/").unwrap().unwrap(), "https://ui.example.com/dragnet");
        assert_eq!(web_url("").unwrap(), None);
        for invalid in ["ui.example.com", "ftp://ui", "https://ada:pw@ui", "https://ui/?a=1", "https://ui/#a"] {
            assert!(matches!(web_url(invalid), Err(Error::WebUrl)), "{invalid}");
        }
    }

    #[test]
    fn rejects_a_short_session_ttl() {
        assert!(matches!(config(&["--session-ttl=499ms"]), Err(Error::SessionTtl(_))));
        assert_eq!(config(&["--session-ttl=500ms"]).unwrap().session_ttl, MIN_SESSION_TTL);
    }

    #[test]
    fn worker_start_timeout_is_bounded() {
        let seconds = |text| config(&["--worker-start-timeout", text]).ok().map(|it| it.worker_start_timeout.as_secs());
        assert_eq!(["999ms", "1s", "30m", "1801s"].map(seconds), [None, Some(1), Some(1_800), None]);
    }

    #[test]
    fn proxy_is_checked_at_start() {
        assert!(config(&["--proxy=http://127.0.0.1:3128"]).unwrap().proxy.is_set());
        assert!(matches!(config(&["--proxy=socks5://127.0.0.1:1080"]), Err(Error::Proxy(_))));
    }
}
