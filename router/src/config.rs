//! Command-line arguments of the router.

use std::{net::SocketAddr, path::PathBuf};

use clap::{Parser, ValueEnum};

const EXAMPLES: &str = "\
Examples:
  dragnet router --site site.yaml --listen 127.0.0.1:7601
  dragnet router --site site.yaml --listen 0.0.0.0:7601 --access strict --identity router --cell-identities cells";

/// Run a router, which sends each tenant's calls to that tenant's cell
///
/// Clients connect to a router as they would to a cluster. Routers are stateless, so any number of them can serve one
/// site. Workers and cluster administration commands must connect directly to a cell.
#[derive(Debug, Parser)]
#[command(name = "router", bin_name = "dragnet router", display_name = "dragnet-router")]
#[command(version, after_help = EXAMPLES)]
pub struct Args {
    /// YAML file that lists the site's storage and cells. It is reread when it changes
    #[arg(long, value_name = "FILE")]
    pub(crate) site: PathBuf,

    /// Address to listen on for gRPC
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) listen: SocketAddr,

    /// Address at which clients reach this router [default: the address that each client used]
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) advertise: Option<String>,

    /// Accept only local connections from the current user and root. If DIR is group-readable, also accept members of
    /// its group [default: disabled]
    #[arg(long, value_name = "DIR")]
    pub(crate) local_auth: Option<PathBuf>,

    /// Authentication mode. open: plaintext, no authentication. both: clients with a certificate are limited to their
    /// role, and clients without one have full access. strict: a client certificate is required (mTLS)
    #[arg(long, env = "DRAGNET_ACCESS", value_enum, default_value_t = Access::Open)]
    pub(crate) access: Access,

    /// Directory with the router's server certificate and key (tls.crt, tls.key), and the CAs for client certificates
    /// (ca.crt). Required for --access both and strict
    #[arg(long, env = "DRAGNET_IDENTITY", value_name = "DIR")]
    pub(crate) identity: Option<PathBuf>,

    /// Directory with a subdirectory DIR/CELL for each cell that requires a client certificate. The certificates must
    /// have the router role
    #[arg(long, value_name = "DIR")]
    pub(crate) cell_identities: Option<PathBuf>,

    /// Address for GET /metrics, /healthz and /readyz [default: disabled]
    #[arg(long, env = "DRAGNET_HTTP_LISTEN", value_name = "HOST:PORT")]
    pub(crate) http_listen: Option<SocketAddr>,

    #[command(flatten)]
    pub(crate) memory: service::budget::Args,

    #[command(flatten)]
    pub(crate) metrics_auth: service::MetricsAuthArgs,

    #[command(flatten)]
    pub(crate) telemetry: telemetry::Args,
}

/// Authentication mode of the gRPC port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Access {
    Open,
    Both,
    Strict,
}
