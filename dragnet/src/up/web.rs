//! Runs the web server of a local cluster. A web server failure is only a warning, because the cluster works without
//! the web server.
//!
//! The server inherits the environment, which holds its settings for a team. A flag would override a variable, so `up`
//! passes none for an address or a location that the environment sets.

use std::{env, ffi::OsString, fs, io, net::SocketAddr, os::unix::fs::DirBuilderExt as _, time::Duration};

use anyhow::{Context as _, Result};
use cli::render::{Out, shell_quote};
use tokio::time::{sleep, timeout};
use url::Url;
use web::{
    StateDir,
    login_command::{LINK_LIFETIME, admin_link},
};

use super::{
    cluster::{ClusterConfig, POLL_INTERVAL},
    group::ProcessGroup,
    layout::Layout,
    metrics::{MetricsPort, Targets},
    ports,
    process::{ProcessSpec, StatusCallback},
};

const NAME: &str = "web";
const START_TIMEOUT: Duration = Duration::from_secs(20);
/// Shutdown grace period for the server, which finishes its requests within 10 s.
const GRACE_PERIOD: Duration = Duration::from_secs(15);

const LISTEN_VARIABLE: &str = "DRAGNET_WEB_LISTEN";
const PUBLIC_URL_VARIABLE: &str = "DRAGNET_WEB_PUBLIC_URL";

#[derive(Clone, Copy, Debug, clap::Args)]
#[group(id = "web")]
pub(crate) struct Args {
    /// Port of the web UI and the HTTP API; 0 picks a free port. If the port is in use, another one is chosen [default:
    /// 7680, or --port + 31 with another --port]
    #[arg(long, value_name = "PORT")]
    web_port: Option<u16>,
    /// Do not start the web server
    #[arg(long, conflicts_with = "web_port")]
    no_web: bool,
}

impl Args {
    /// Returns the port that the user chose, with the flag or in the environment.
    pub(crate) fn port(self) -> Option<u16> {
        self.web_port.or_else(configured_port).filter(|port| *port != 0)
    }

    /// Returns the loopback address with `port`, or `None` if the environment has an address and no flag overrides it.
    fn listen_address(self, port: u16) -> Option<String> {
        if self.web_port.is_none() && variable(LISTEN_VARIABLE).is_some() {
            return None;
        }
        Some(format!("127.0.0.1:{port}"))
    }
}

/// The web server's process. It is supervised separately from the cluster's processes.
pub(crate) struct LocalWeb {
    args: Args,
    processes: ProcessGroup,
    /// The URL of the server, once it has started.
    url: Option<Url>,
}

/// The location of a running web server.
pub(crate) struct WebAccess {
    pub(super) url: Url,
    /// A login link for an admin, unless the output goes to the system's journal.
    pub(crate) login_link: Option<String>,
}

impl LocalWeb {
    pub(crate) fn new(args: Args, on_status: StatusCallback) -> Self {
        Self { args, processes: ProcessGroup::new(on_status), url: None }
    }

    /// Starts the web server, waits until it listens, and returns the URL for links to it. Returns `None` if the server
    /// is disabled, or fails to start and has no public URL.
    ///
    /// Call this before starting the orchestrators, which need the URL. The URL is not known in advance, because the
    /// server picks another port if the requested port is in use. It never gets one of `cluster_ports`.
    pub(crate) async fn start(&mut self, config: &ClusterConfig, cluster_ports: &[u16]) -> Option<Url> {
        let dir = StateDir::of_local_cluster(config.layout.root());
        // Remove the URL file of an earlier run, so that its URL is not mistaken for the new server's.
        _ = fs::remove_file(dir.url_file());
        if self.args.no_web {
            return None;
        }
        match self.try_start(config, &dir, cluster_ports).await {
            Ok(url) => self.url = Some(url),
            Err(error) => {
                // A team's server keeps trying, so that a busy port or a slow boot does not lock everyone out for good.
                if !has_fixed_address() {
                    self.processes.kill_all().await;
                }
                self.warn(&error);
            }
        }
        self.url.clone().or_else(public_url)
    }

    /// Returns the server's URL with a new login link, or `None` if the server was not started.
    pub(crate) fn access(&self, layout: &Layout) -> Option<WebAccess> {
        let url = self.url.clone()?;
        // Other accounts can read the journal, and it is often forwarded to other machines.
        if is_output_journaled() {
            return Some(WebAccess { url, login_link: None });
        }
        let link = admin_link(&StateDir::of_local_cluster(layout.root())).map_err(anyhow::Error::new);
        Some(WebAccess { url, login_link: Some(link.inspect_err(|error| self.warn(error)).ok()?) })
    }

    pub(super) fn metrics_targets(&self) -> Targets {
        self.processes.metrics_targets()
    }

    fn warn(&self, error: &anyhow::Error) {
        self.processes.report(&format!("warning: continuing without the web UI: {error:#}"));
    }

    async fn try_start(&mut self, config: &ClusterConfig, dir: &StateDir, cluster_ports: &[u16]) -> Result<Url> {
        // The other processes start later, so their ports would look free to the server.
        let _held = ports::hold(cluster_ports);
        let port = self.args.web_port.unwrap_or_else(|| config.settings.ports().web());
        self.processes.spawn(spec(config, dir, self.args.listen_address(port))?);
        let url = timeout(START_TIMEOUT, self.processes.wait_for(wait_url(dir), NAME)).await.with_context(|| {
            let log = config.layout.log(NAME);
            format!("the web server did not start within {} s; its log is {}", START_TIMEOUT.as_secs(), log.display())
        })??;
        if self.args.port().is_some() && !has_fixed_address() && url.port_or_known_default() != Some(port) {
            let reason = if cluster_ports.contains(&port) { ", which the cluster itself needs" } else { "" };
            self.processes.report(&format!("warning: the web UI is at {url}, and not on port {port}{reason}"));
        }
        Ok(url)
    }

    /// Prints a warning if the server fails permanently. Never completes.
    pub(crate) async fn monitor(&self) -> ! {
        loop {
            self.warn(&self.processes.failed().await);
        }
    }

    pub(super) async fn stop(&self) {
        self.processes.stop(&[NAME.to_owned()]).await;
    }

    pub(super) async fn kill(&self) {
        self.processes.kill_all().await;
    }
}

/// Returns the value of an environment variable, unless it is empty.
fn variable(name: &str) -> Option<OsString> {
    env::var_os(name).filter(|value| !value.is_empty())
}

/// Returns whether users or a reverse proxy expect the server at its configured address, so that it must not move.
fn has_fixed_address() -> bool {
    variable(LISTEN_VARIABLE).is_some() || variable(PUBLIC_URL_VARIABLE).is_some()
}

/// Returns the port of the configured address. The server itself reports an invalid one.
fn configured_port() -> Option<u16> {
    let address: SocketAddr = variable(LISTEN_VARIABLE)?.to_str()?.parse().ok()?;
    Some(address.port())
}

/// Returns the configured public URL. The server itself reports an invalid one.
fn public_url() -> Option<Url> {
    web::config::parse_public_url(variable(PUBLIC_URL_VARIABLE)?.to_str()?).ok()
}

/// Returns the directory with the server's TLS key, if it has one.
pub(super) fn tls_dir() -> Option<OsString> {
    variable("DRAGNET_WEB_TLS")
}

/// Returns whether systemd has connected standard output to the journal.
fn is_output_journaled() -> bool {
    let Some(stream) = variable("JOURNAL_STREAM") else { return false };
    // Terminals inherit the variable from the desktop session, so its device and inode must match too.
    rustix::fs::fstat(io::stdout()).is_ok_and(|stat| stream == format!("{}:{}", stat.st_dev, stat.st_ino).as_str())
}

fn spec(config: &ClusterConfig, dir: &StateDir, listen: Option<String>) -> Result<ProcessSpec> {
    let ClusterConfig { layout, settings, .. } = config;
    // Both directories are private even with `--group`, because the server's key allows logging in as any user.
    for path in [dir.path(), &layout.uploads()] {
        let created = fs::DirBuilder::new().recursive(true).mode(0o700).create(path);
        created.with_context(|| format!("failed to create {}", path.display()))?;
    }
    let uploads = Url::from_file_path(layout.uploads()).ok().context("failed to convert the path to a URL")?;
    let mut args: Vec<OsString> = Vec::new();
    if !has_fixed_address() {
        args.push("--port-fallback".into());
    }
    let mut flag = |name: &str, value: OsString| args.extend([name.into(), value]);
    flag("--cluster", settings.addresses().join(",").into());
    if let Some(address) = listen {
        flag("--listen", address.into());
    }
    flag("--state-dir", dir.path().into());
    flag("--key-file", dir.key_file().into());
    if variable("DRAGNET_WEB_UPLOADS").is_none() {
        flag("--uploads", uploads.as_str().into());
    }
    let log = layout.log(NAME);
    let metrics = MetricsPort::private("DRAGNET_HTTP_LISTEN", layout)?;
    Ok(ProcessSpec { name: NAME.to_owned(), program: "web", args, log, grace_period: GRACE_PERIOD, metrics })
}

async fn wait_url(dir: &StateDir) -> Url {
    loop {
        match dir.read_url() {
            Ok(url) => return url,
            Err(_) => sleep(POLL_INTERVAL / 4).await,
        }
    }
}

impl WebAccess {
    /// Prints the login link, and the command that creates a new link.
    pub(crate) fn print(&self, layout: &Layout, out: &mut Out) -> Result<()> {
        let root = layout.root().to_string_lossy();
        let is_default =
            Layout::default_root().and_then(|it| Ok(it.canonicalize()?)).is_ok_and(|it| it == layout.root());
        let dir = if is_default {
            String::new()
        } else {
            format!(" --dir {}", shell_quote(&root).as_deref().unwrap_or("DIR"))
        };
        let Some(link) = &self.login_link else {
            return out.line(format!("The web UI is at {}. `dragnet web login{dir}` prints a login link.", self.url));
        };
        let minutes = LINK_LIFETIME.as_secs() / 60;
        out.line(format!("Open the web UI:\n  {link}"))?;
        out.line(format!("  The link works once, for {minutes} minutes. `dragnet web login{dir}` prints another."))
    }
}
