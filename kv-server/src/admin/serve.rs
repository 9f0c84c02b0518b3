//! Binds and serves the admin port.

use std::{io, net::SocketAddr};

use service::MetricsAuth;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use super::{
    Admin, Error,
    authorization::Authorizer,
    routes::{MAX_BLOCKING_CALLS, router},
};

/// The bound admin port.
pub struct Server {
    listener: std::net::TcpListener,
    address: SocketAddr,
}

impl Server {
    pub fn bind(address: SocketAddr) -> Result<Self, Error> {
        let failed = |source| Error::Listen { address, source };
        let listener = telemetry::listen(address).map_err(failed)?;
        let address = listener.local_addr().map_err(failed)?;
        Ok(Self { listener, address })
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

/// Serves on the calling thread until `stop` is cancelled.
pub fn run(server: Server, admin: Admin, scraping: MetricsAuth, stop: CancellationToken) -> io::Result<()> {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().max_blocking_threads(MAX_BLOCKING_CALLS).build()?;
    // The admin token also grants access to the metrics, which the operator reads to detect a failing version.
    let scraping = match admin.token.clone() {
        Some(token) => scraping.or_allow(move |headers| token.is_presented(headers)),
        None => scraping,
    };
    let authorizer = Authorizer { token: admin.token.clone(), address: server.address };
    let serving = async {
        service::http::serve(TcpListener::from_std(server.listener)?, router(admin, authorizer), scraping, stop).await;
        Ok(())
    };
    let result = runtime.block_on(serving);
    runtime.shutdown_background(); // do not wait for tasks blocked on a hung disk
    result
}
