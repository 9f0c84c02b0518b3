//! `dragnet identity`: manages a certificate authority (CA) and issues mTLS certificates.

use std::{
    ops::RangeInclusive,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context as _, Result, bail};
use auth::{
    authority::{Authority, RotationStep},
    credentials::Credentials,
    identity::{Identity, Role},
};
use clap::Subcommand;
use jiff::{SignedDuration, Timestamp};
use types::{Name, Tenant};

use crate::{render::Out, report::UsageError};

/// The allowed validity periods of a certificate.
const VALIDITY: RangeInclusive<SignedDuration> = SignedDuration::from_hours(1)..=SignedDuration::from_hours(825 * 24);

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create or rotate a certificate authority (CA)
    #[command(after_help = "\
Anyone with ca.key can impersonate any user or program, so keep it off the cluster's machines. ca.crt is public.

Example of a cluster with certificates on this machine:
  dragnet identity ca ca
  dragnet identity issue member one --ca ca --out one
  dragnet identity issue worker main --ca ca --out main
  dragnet identity issue admin ada --ca ca --out ada
  orchestrator --dir n1 --listen 127.0.0.1:7701 --storage file:///srv/objects --bootstrap --access strict --identity one
  scan-worker --orchestrators 127.0.0.1:7701 --identity main
  dragnet status --cluster 127.0.0.1:7701 --identity ada

Rotating the CA takes two rounds, so that no peer sees a certificate that it does not trust yet: run this with \
--rotate, reissue all certificates, and repeat both steps.")]
    #[command(alias = "authority")]
    Ca {
        /// Directory of the CA
        #[arg(value_name = "DIR")]
        dir: PathBuf,
        /// Trust domain of the issued identities; one CA can serve several clusters with different domains
        #[arg(long, value_name = "NAME", default_value = "dragnet.local")]
        domain: Name,
        /// Rotate the CA in the directory
        #[arg(long, alias = "replace", conflicts_with = "domain")]
        rotate: bool,
    },
    /// Issue a certificate and write tls.crt, tls.key and ca.crt to a directory
    #[command(after_help = "\
Roles: viewer (progress and receipts), analyst (also rules and findings), curator (also approves locations), admin \
(also members and backups), worker, member (an orchestrator), and router (may act for any user). User certificates \
are for one tenant: --tenant, or default. Other certificates are for all tenants unless you pass --tenant. Programs \
reload a new certificate from the same directory without a restart.

Examples:
  dragnet identity issue analyst ada --tenant red --ca ca --out ada
  dragnet identity issue member orchestrator-1 --ca ca --out /etc/dragnet/identity --expires 30d")]
    Issue {
        /// Role: viewer, analyst, curator, admin, worker, member or router
        role: Role,
        /// Name of the user or program
        name: Name,
        /// Directory of the CA
        #[arg(long, alias = "authority", value_name = "DIR")]
        ca: PathBuf,
        /// Output directory; an existing certificate is replaced
        #[arg(long, aliases = ["output", "to"], value_name = "DIR")]
        out: PathBuf,
        /// Validity period, from 1h to 825d; a number without a unit means days
        #[arg(long = "expires", aliases = ["valid-for", "days"], value_name = "DURATION")]
        #[arg(default_value = "90d", value_parser = parse_validity)]
        valid_for: SignedDuration,
    },
    /// Show a certificate's identity and expiry time
    #[command(after_help = "\
Example:
  dragnet identity show --identity ada")]
    Show,
}

pub fn run(command: Command, tenant: Option<Tenant>, identity: Option<PathBuf>, out: &mut Out) -> Result<()> {
    match command {
        Command::Ca { dir, domain, rotate: false } => {
            Authority::create(&dir, domain, Timestamp::now())?;
            if out.is_json() {
                return print_ca_state(&dir, "signs", out);
            }
            out.line(format!("created a CA in {}; keep ca.key secret", dir.display()))
        }
        Command::Ca { dir, domain: _, rotate: true } => rotate(&dir, out),
        Command::Issue { role, name, ca, out: dir, valid_for } => {
            if role == Role::Rules {
                bail!(UsageError(
                    "only the operator issues the role rules; declare a Credential, or use the role analyst".to_owned()
                ));
            }
            if role == Role::Router && tenant.is_some() {
                bail!(UsageError("a router serves all tenants; remove --tenant and unset DRAGNET_TENANT".to_owned()));
            }
            let authority = Authority::open(&ca)?;
            let is_cluster_wide = role == Role::Admin || role.is_program();
            let tenant = tenant.or_else(|| (!is_cluster_wide).then(Tenant::default));
            let identity = Identity { domain: authority.domain().clone(), tenant, role, name };
            authority.issue(&identity, Timestamp::now(), valid_for)?.write(&dir)?;
            show(&dir, out)
        }
        Command::Show => {
            let dir = identity
                .context(UsageError("select a certificate with --identity DIR or DRAGNET_IDENTITY".to_owned()))?;
            show(&dir, out)
        }
    }?;
    out.flush()
}

fn parse_validity(text: &str) -> Result<SignedDuration, String> {
    let validity = match text.parse::<u16>() {
        Ok(days) => Duration::from_hours(u64::from(days) * 24),
        Err(_) => types::parse::duration(text).map_err(|error| error.to_string())?,
    };
    let validity = SignedDuration::try_from(validity).ok().filter(|validity| VALIDITY.contains(validity));
    validity.ok_or_else(|| "must be from 1h to 825d".to_owned())
}

/// Prints the state of the newest CA as JSON. The state is `signs` if the CA signs new certificates, or `trusted` if
/// the CA is trusted but not used for signing yet.
fn print_ca_state(dir: &Path, state: &str, out: &mut Out) -> Result<()> {
    out.value(&serde_json::json!({ "folder": dir.to_string_lossy(), "newest": state }))?;
    out.flush()
}

fn rotate(dir: &Path, out: &mut Out) -> Result<()> {
    let step = Authority::rotate(dir, Timestamp::now())?;
    if out.is_json() {
        return print_ca_state(dir, if matches!(step, RotationStep::NewCaTrusted) { "trusted" } else { "signs" }, out);
    }
    out.line(match step {
        RotationStep::NewCaTrusted => {
            "created the next CA, which new certificates will trust; reissue all certificates, then run this again"
        }
        RotationStep::NewCaSigns => "the new CA signs from now on; reissue all certificates to complete the rotation",
    })
}

/// Makes a long-running command print warnings when its certificate, if it has one, is about to expire.
pub(super) fn warn_before_expiry() {
    if auth::expiry::in_use().is_empty() {
        return;
    }
    auth::expiry::start_monitor(|own, _| {
        let certificate = protocol::v1::Certificate::new(&own.dir.to_string_lossy(), own);
        if let Some(problem) = client::certificates::problem(&certificate, service::clock::unix_millis()) {
            crate::report::notify(format!("warning: {}", problem.message));
        }
    });
}

pub(super) fn show(dir: &Path, out: &mut Out) -> Result<()> {
    let certificate = Credentials::read(dir)?.certificate();
    if out.is_json() {
        return out.value(&serde_json::json!({
            "identity": certificate.identity.to_string(),
            "until": certificate.expires_at.to_string(),
            "folder": dir.to_string_lossy(),
        }));
    }
    out.line(format!("{} in {}, valid until {}", certificate.identity, dir.display(), certificate.expires_at))
}
