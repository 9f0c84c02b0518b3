//! `dragnet web login`, which prints a login link. It needs only the server's key and URL, and makes no request.

use std::{
    io::{self, Write as _},
    path::PathBuf,
    process::ExitCode,
    time::Duration,
};

use telemetry::exit;
use types::{Name, Tenant, parse};
use url::Url;

use crate::{
    StateDir, UserRole,
    config::parse_public_url,
    login::{Grant, Key, KeyError, Link},
};

/// Time for which a link is valid by default.
pub const LINK_LIFETIME: Duration = Duration::from_secs(15 * 60);
const MAX_LINK_LIFETIME: Duration = Duration::from_secs(24 * 60 * 60);

const EXAMPLES: &str = "\
Examples:
  dragnet web login                                         an admin of the cluster that `dragnet up` runs
  dragnet web login --user oncall --role analyst --tenant red
  dragnet web login --state-dir /var/lib/dragnet/web        for a server that was started separately";

/// Print a single-use login link for the web UI
///
/// Requires read access to the server's key.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// User name for the audit log [default: the name of your account]
    #[arg(long, value_name = "NAME")]
    user: Option<Name>,
    /// The user's role
    #[arg(long, value_enum, default_value_t = UserRole::Admin)]
    role: UserRole,
    /// Limit the user to this tenant [default: all tenants]
    #[arg(long, value_name = "NAME")]
    tenant: Option<Tenant>,
    /// Time within which the link must be opened, up to 24h [default: 15m]
    #[arg(long, value_name = "DURATION", value_parser = parse_link_lifetime)]
    expires: Option<Duration>,
    /// End the session after this time, if that is earlier than the server's --session-lifetime
    #[arg(long, value_name = "DURATION", value_parser = parse::positive_duration)]
    session: Option<Duration>,
    /// Data directory of `dragnet up` [default: ~/.local/share/dragnet]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// State directory of a server that `dragnet up` did not start
    #[arg(long, env = "DRAGNET_WEB_STATE_DIR", value_name = "DIR")]
    state_dir: Option<PathBuf>,
    /// The server's key file [default: the one in the state directory]
    #[arg(long, env = "DRAGNET_WEB_KEY_FILE", value_name = "FILE")]
    key_file: Option<PathBuf>,
    /// The server's URL [default: the one that the server recorded in the state directory]
    #[arg(long, env = "DRAGNET_WEB_PUBLIC_URL", value_name = "URL", value_parser = parse_public_url)]
    public_url: Option<Url>,
}

/// A failure to create a login link.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("failed to find the data directory, because HOME is not set; specify it with --dir")]
    NoHome,
    #[error(
        "found no web server in {}; start one with `dragnet up`, or specify its directory with --dir or --state-dir",
        .dir.display()
    )]
    NoServer { dir: PathBuf, source: io::Error },
    #[error(transparent)]
    Key(#[from] KeyError),
}

fn parse_link_lifetime(text: &str) -> Result<Duration, String> {
    let lifetime = parse::positive_duration(text).map_err(|error| error.to_string())?;
    if lifetime > MAX_LINK_LIFETIME { Err("must be at most 24h".to_owned()) } else { Ok(lifetime) }
}

pub(crate) fn run(args: Args) -> ExitCode {
    match link(args) {
        Ok(link) if writeln!(io::stdout(), "{link}").is_ok() => ExitCode::SUCCESS,
        Ok(_) => exit::FAILURE.into(),
        Err(error) => {
            _ = writeln!(io::stderr(), "error: {}", telemetry::chain(&error));
            exit::FAILURE.into()
        }
    }
}

fn link(args: Args) -> Result<String, Error> {
    let Args { user, role, tenant, expires, session, dir, state_dir, key_file, public_url } = args;
    let state_dir = || match (&dir, &state_dir) {
        (Some(root), _) => Ok(StateDir::of_local_cluster(root)),
        (None, Some(path)) => Ok(StateDir::new(path.clone())),
        (None, None) => default_root().map(|root| StateDir::of_local_cluster(&root)).ok_or(Error::NoHome),
    };
    let url = public_url.map_or_else(|| recorded_url(&state_dir()?), Ok)?;
    let key = Key::read(&key_file.map_or_else(|| state_dir().map(|dir| dir.key_file()), Ok)?)?;
    let link = Link::new(user.unwrap_or_else(own_name), Grant { tenant, role }, session);
    Ok(link.to_url(&key, &url, expires.unwrap_or(LINK_LIFETIME))?)
}

/// Returns a link that logs the current account in as an admin of all tenants.
pub fn admin_link(dir: &StateDir) -> Result<String, Error> {
    let link = Link::new(own_name(), Grant { tenant: None, role: UserRole::Admin }, None);
    Ok(link.to_url(&Key::read(&dir.key_file())?, &recorded_url(dir)?, LINK_LIFETIME)?)
}

fn recorded_url(dir: &StateDir) -> Result<Url, Error> {
    dir.read_url().map_err(|source| Error::NoServer { dir: dir.path().to_owned(), source })
}

fn own_name() -> Name {
    auth::user_name::of_account(&auth::accounts::name(rustix::process::geteuid().as_raw()))
}

/// Returns the default data directory of `dragnet up`.
fn default_root() -> Option<PathBuf> {
    let data_home = std::env::var_os("XDG_DATA_HOME").map(PathBuf::from).filter(|path| path.is_absolute());
    Some(data_home.or_else(|| Some(std::env::home_dir()?.join(".local/share")))?.join("dragnet"))
}
