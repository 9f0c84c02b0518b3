//! `dragnet identity`: manages a certificate authority (CA) and issues mTLS certificates.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use auth::{
    authority::{Authority, RotationStep},
    credentials::Credentials,
    identity::{Identity, Role},
};
use clap::Subcommand;
use jiff::{SignedDuration, Timestamp};
use types::{Name, Tenant};

use crate::{render::Out, report::UsageError};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create or rotate a certificate authority (CA)
    #[command(after_help = "\
Anyone with ca.key can impersonate any user or program, so keep it off the cluster's machines. ca.crt is public.

Example of a cluster with certificates on this machine:
  dragnet identity authority ca
  dragnet identity issue member one --authority ca --out one
  dragnet identity issue worker main --authority ca --out main
  dragnet identity issue admin ada --authority ca --out ada
  orchestrator --dir n1 --listen 127.0.0.1:7701 --storage file:///srv/objects --bootstrap --access strict --identity one
  scan-worker --orchestrators 127.0.0.1:7701 --identity main
  dragnet status --cluster 127.0.0.1:7701 --identity ada

Rotating the CA takes two rounds, so that no peer sees a certificate that it does not trust yet: run this with \
--replace, reissue all certificates, and repeat both steps.")]
    Authority {
        /// Directory of the CA
        #[arg(value_name = "DIR")]
        dir: PathBuf,
        /// Trust domain of the issued identities; one CA can serve several clusters with different domains
        #[arg(long, value_name = "NAME", default_value = "dragnet.local")]
        domain: Name,
        /// Rotate the CA in the directory
        #[arg(long, conflicts_with = "domain")]
        replace: bool,
    },
    /// Issue a certificate and write tls.crt, tls.key and ca.crt to a directory
    #[command(after_help = "\
Roles: viewer (progress and receipts), analyst (also rules and findings), curator (also approves locations), admin \
(also members and backups), worker, and member (an orchestrator). User certificates are for one tenant: --tenant, or \
default. Other certificates are for all tenants unless there is a --tenant. Programs reload a new certificate from \
the same directory without a restart.

Examples:
  dragnet identity issue analyst ada --tenant red --authority ca --out ada
  dragnet identity issue member orchestrator-1 --authority ca --out /etc/dragnet/identity --days 30")]
    Issue {
        /// Role: viewer, analyst, curator, admin, worker or member
        role: Role,
        /// Name of the user or program
        name: Name,
        /// Directory of the CA
        #[arg(long, value_name = "DIR")]
        authority: PathBuf,
        /// Output directory; an existing certificate is replaced
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
        /// Validity period in days
        #[arg(long, value_name = "N", default_value_t = 90, value_parser = clap::value_parser!(u16).range(1..=825))]
        days: u16,
    },
    /// Show a certificate's identity and expiry time
    #[command(after_help = "\
Example:
  dragnet identity show --identity ada")]
    Show,
}

pub fn run(command: Command, tenant: Option<Tenant>, identity: Option<PathBuf>, out: &mut Out) -> Result<()> {
    match command {
        Command::Authority { dir, domain, replace: false } => {
            Authority::create(&dir, domain, Timestamp::now())?;
            if out.is_json() {
                return print_ca_state(&dir, "signs", out);
            }
            out.line(format!("{} holds a new authority; keep ca.key to yourself", dir.display()))
        }
        Command::Authority { dir, domain: _, replace: true } => rotate(&dir, out),
        Command::Issue { role, name, authority, out: folder, days } => {
            let authority = Authority::open(&authority)?;
            let is_cluster_wide = matches!(role, Role::Admin | Role::Worker | Role::Member);
            let tenant = tenant.or_else(|| (!is_cluster_wide).then(Tenant::default));
            let identity = Identity { domain: authority.domain().clone(), tenant, role, name };
            let lifetime = SignedDuration::from_hours(i64::from(days) * 24);
            authority.issue(&identity, Timestamp::now(), lifetime)?.write(&folder)?;
            show(&folder, out)
        }
        Command::Show => {
            let folder = identity.context(UsageError("say which: --identity DIR, or DRAGNET_IDENTITY".to_owned()))?;
            show(&folder, out)
        }
    }?;
    out.flush()
}

/// Prints the state of the newest CA as JSON: `signs`, or `trusted` if it does not sign yet.
fn print_ca_state(dir: &Path, state: &str, out: &mut Out) -> Result<()> {
    out.object(&serde_json::json!({ "folder": dir.to_string_lossy(), "newest": state }))?;
    out.flush()
}

fn rotate(dir: &Path, out: &mut Out) -> Result<()> {
    let replaced = Authority::rotate(dir, Timestamp::now())?;
    if out.is_json() {
        return print_ca_state(
            dir,
            if matches!(replaced, RotationStep::NewCaTrusted) { "trusted" } else { "signs" },
            out,
        );
    }
    out.line(match replaced {
        RotationStep::NewCaTrusted => {
            "the next authority is made, and certificates from now on come with it; issue all of them anew, then run this again"
        }
        RotationStep::NewCaSigns => {
            "the next authority signs from now on; issue all certificates anew, and the one before is needed no more"
        }
    })
}

pub(super) fn show(dir: &Path, out: &mut Out) -> Result<()> {
    let own = Credentials::read(dir)?.certificate();
    if out.is_json() {
        return out.object(&serde_json::json!({
            "identity": own.identity.to_string(), "until": own.expires_at.to_string(), "folder": dir.to_string_lossy()
        }));
    }
    out.line(format!("{} in {}, until {}", own.identity, dir.display(), own.expires_at))
}
