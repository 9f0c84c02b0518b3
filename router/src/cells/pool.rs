//! Connections to the members of one cell.
//!
//! Each call gets its own connection. On a shared connection, one client that stops reading would exhaust the
//! flow-control window and stall all other calls. Watches would also use up the cell's limit of streams per connection.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use protocol::Channel;
use site::Connections;
use tokio::time::Instant;
use tonic::Status;
use types::{Lock as _, Name};

const MAX_IDLE: usize = 64;
/// Maximum time that a connection may be idle and still be reused. A firewall may have silently dropped a connection
/// that was idle for longer.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct Pool {
    cell: Name,
    connections: Arc<Connections>,
    /// The idle connections, ordered by the time of their last use.
    idle: Mutex<Vec<Idle>>,
}

struct Idle {
    address: String,
    channel: Channel,
    since: Instant,
}

/// A connection in use.
pub(super) struct Connection {
    pool: Arc<Pool>,
    pub(super) address: String,
    pub(super) channel: Channel,
    /// Whether the orchestrator has responded on this connection. If not, the connection is not returned to the pool.
    pub(super) is_healthy: bool,
}

impl Pool {
    pub(super) fn new(cell: Name, connections: Arc<Connections>) -> Arc<Self> {
        Arc::new(Self { cell, connections, idle: Mutex::default() })
    }

    /// Returns an idle connection to `address`, or else a new one that connects on first use.
    pub(super) fn take(self: &Arc<Self>, address: &str) -> Result<Connection, Status> {
        let channel = match self.take_idle(address) {
            Some(channel) => channel,
            None => {
                let channel = self.connections.dialer(&self.cell)?.channel(address);
                channel.map_err(|error| Status::unavailable(error.to_string()))?
            }
        };
        Ok(Connection { pool: Arc::clone(self), address: address.to_owned(), channel, is_healthy: false })
    }

    fn take_idle(&self, address: &str) -> Option<Channel> {
        let mut idle = self.idle.locked();
        let expired = idle.partition_point(|connection| connection.since.elapsed() >= IDLE_TIMEOUT);
        idle.drain(..expired);
        let newest = idle.iter().rposition(|connection| connection.address == address)?;
        Some(idle.remove(newest).channel)
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        if self.is_healthy {
            let mut idle = self.pool.idle.locked();
            if idle.len() == MAX_IDLE {
                idle.remove(0);
            }
            let address = std::mem::take(&mut self.address);
            idle.push(Idle { address, channel: self.channel.clone(), since: Instant::now() });
        }
    }
}
