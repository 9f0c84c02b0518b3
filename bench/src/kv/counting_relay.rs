//! A TCP relay that counts the bytes that a server sends to its clients.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context, Result};
use tokio::io::{self, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::task::JoinSet;

/// A relay on loopback. It stops when dropped.
pub(super) struct CountingRelay {
    pub(super) address: SocketAddr,
    bytes: Arc<AtomicU64>,
    _runtime: Runtime,
}

impl CountingRelay {
    pub(super) fn start(server: SocketAddr) -> Result<Self> {
        let runtime = Runtime::new().context("failed to start a runtime")?;
        let listener = runtime.block_on(TcpListener::bind((Ipv4Addr::LOCALHOST, 0))).context("failed to listen")?;
        let address = listener.local_addr().context("failed to listen")?;
        let bytes = Arc::new(AtomicU64::new(0));
        let counter = Arc::clone(&bytes);
        runtime.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _address)) = listener.accept().await {
                // An error closes the connection, which the client reports.
                connections.spawn(relay(client, server, Arc::clone(&counter)));
            }
        });
        Ok(Self { address, bytes, _runtime: runtime })
    }

    /// Returns the number of bytes that the server has sent. Any byte that a client has received is already counted.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::SeqCst)
    }
}

async fn relay(mut client: TcpStream, server: SocketAddr, bytes: Arc<AtomicU64>) -> io::Result<()> {
    let mut server = TcpStream::connect(server).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let ((mut from_client, mut to_client), (mut from_server, mut to_server)) = (client.split(), server.split());
    let responses = async {
        let mut buffer = vec![0; 256 << 10];
        while let count @ 1.. = from_server.read(&mut buffer).await? {
            bytes.fetch_add(count as u64, Ordering::SeqCst);
            to_client.write_all(&buffer[..count]).await?;
        }
        Ok(())
    };
    tokio::select! {
        result = responses => result,
        result = io::copy(&mut from_client, &mut to_server) => result.map(drop),
    }
}
