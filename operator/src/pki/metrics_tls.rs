//! Issues the TLS certificate of the operator's own metrics endpoint, from the same CA as the certificates of managed
//! pods.

use std::{path::Path, time::Duration};

use auth::authority::{Authority, Error};
use jiff::{SignedDuration, Timestamp};
use service::MetricsAuthArgs;
use tokio::time::sleep;
use tracing::warn;

use crate::pki::{METRICS_NAME, Pki};

const LIFETIME: SignedDuration = SignedDuration::from_hours(14 * 24);
const RENEW_AFTER: Duration = Duration::from_secs(24 * 3600);
/// Retry delay if the CA cannot be read from the API server.
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// Writes a temporary, untrusted TLS certificate for the metrics port. Health checks use the same port, and must work
/// before the real certificate is issued.
pub(crate) fn write_placeholder(args: &MetricsAuthArgs) -> Result<(), Error> {
    let Some(dir) = &args.metrics_tls else { return Ok(()) };
    write(&Authority::new("placeholder".parse().expect("the constant is a valid name"), Timestamp::now())?, dir)
}

/// Periodically renews the metrics certificate, using the operator's CA. Runs until the process exits.
pub(crate) async fn renew_forever(args: MetricsAuthArgs, pki: Pki) {
    let Some(dir) = args.metrics_tls else { return std::future::pending().await };
    loop {
        let written = match pki.authority().await {
            Ok(authority) => write(&authority, &dir).map_err(|error| error.to_string()),
            Err(error) => Err(error.message()),
        };
        match written {
            Ok(()) => sleep(RENEW_AFTER).await,
            Err(error) => {
                warn!(error, "failed to issue the metrics certificate");
                sleep(RETRY_DELAY).await;
            }
        }
    }
}

fn write(authority: &Authority, dir: &Path) -> Result<(), Error> {
    authority.issue_host(&[METRICS_NAME.to_owned()], Timestamp::now(), LIFETIME)?.write_without_ca(dir)
}
