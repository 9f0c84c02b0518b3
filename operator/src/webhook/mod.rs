//! Admission webhook that checks during `kubectl apply` that a spec is valid and that its rules compile.
//!
//! ```text
//! API server ──TLS──► serve ──► review ──► rule compiler (child process)
//!                       ▲
//! certificate ──────────┘  own: Secret ◄─► cert_rotation ──► caBundle of the webhook configuration
//!                          mounted: files that another tool renews
//! ```
//!
//! Every replica serves the webhook, not only the leader. Correctness does not depend on the webhook: the controller
//! checks all rules again and reports errors in the status.

mod cert_rotation;
mod certificate;
mod review;
mod serve;

use std::{net::SocketAddr, path::PathBuf, sync::Arc};

use kube::Client;
use tokio::sync::watch;
use tokio_rustls::rustls::ServerConfig;

use crate::controllers::ruleset::Compiler;

pub use cert_rotation::maintain_certificate;
pub use certificate::{Issued, issue};
pub use review::Reviewer;
pub use serve::{Server, serve};

/// Source of the webhook's certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Mode {
    /// The operator issues the certificate and stores it in a Secret. The API server trusts it through the CA bundle in
    /// the webhook configuration.
    Own {
        /// The operator's namespace, which holds the Secret.
        namespace: String,
        secret: String,
        /// ValidatingWebhookConfiguration whose `caBundle` is kept up to date.
        configuration: String,
        /// The Service that the API server calls.
        service: String,
        /// Labels and annotations for the Secret.
        metadata: crd::CommonMetadata,
    },
    /// The operator reads `tls.crt` and `tls.key` from `dir`. Another tool renews these files and updates the CA
    /// bundle.
    Mounted { dir: PathBuf },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    pub mode: Mode,
    pub listen: SocketAddr,
}

/// The current TLS configuration, or `None` until there is a certificate.
pub type TlsConfigSender = watch::Sender<Option<Arc<ServerConfig>>>;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("failed to listen on {address} for the webhook")]
    Listen { address: SocketAddr, source: std::io::Error },
    #[error("failed to issue a certificate")]
    Issue(#[source] auth::authority::Error),
    #[error("failed to read {}", path.display())]
    Read { path: PathBuf, source: std::io::Error },
    #[error("{location} has no matching certificate and key")]
    Unusable { location: String, source: tokio_rustls::rustls::Error },
    #[error("{location} has no {what} in PEM format")]
    Pem { location: String, what: &'static str },
    #[error("failed to {what}")]
    Api { what: String, source: Box<kube::Error> },
}

/// Binds the port. The returned future serves requests and rotates the certificate.
pub async fn run(
    client: Client,
    config: Config,
    compiler: Arc<Compiler>,
) -> Result<impl Future<Output = ()> + Send + 'static, Error> {
    let Config { mode, listen } = config;
    let server = Server::bind(listen).await?;
    tracing::info!(address = %server.address(), "serving the admission webhook");
    let tls_config = TlsConfigSender::new(None);
    let review = Arc::new(Reviewer::new(compiler));
    let served = serve(server, tls_config.subscribe(), review);
    Ok(async move {
        tokio::select! {
            () = maintain_certificate(client, mode, tls_config) => {}
            () = served => {}
        }
    })
}
