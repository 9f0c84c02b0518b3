//! Clients for the cells that the site file lists.

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{Arc, Mutex},
    time::Duration,
};

use auth::credentials::Credentials;
use protocol::{
    client::{LeaderClient, SearchLimits},
    dialer::Dialer,
};
use tonic::Status;
use types::{Lock as _, Name};

use crate::{Cell, Cells, grpc_cell::GrpcCell, watched_file::WatchedFile};

/// Limits on finding a cell's leader. A call fails quickly if the cell is down, but waits long enough for an election.
const SEARCH_LIMITS: SearchLimits =
    SearchLimits { unreachable: Duration::from_millis(300), leaderless: Duration::from_secs(5) };

/// Creates and caches one client for each cell.
pub struct Connections {
    file: Arc<WatchedFile>,
    /// A directory with one subdirectory of client credentials for each cell that requires a certificate.
    identities: Option<PathBuf>,
    clients: Mutex<BTreeMap<Name, Client>>,
}

struct Client {
    leader: Arc<LeaderClient>,
    has_certificate: bool,
}

impl Connections {
    pub(crate) fn new(file: Arc<WatchedFile>, identities: Option<PathBuf>) -> Self {
        Self { file, identities, clients: Mutex::default() }
    }

    /// Returns a cached client for the cell's leader. The client is recreated if the cell's addresses change or the
    /// cell's certificate directory is created.
    pub fn leader(&self, cell: &Name) -> Result<Arc<LeaderClient>, Status> {
        let file = self.file.get();
        let config =
            file.cells.get(cell).ok_or_else(|| Status::unavailable(format!("the site file has no cell {cell}")))?;
        let mut clients = self.clients.locked();
        if let Some(client) = clients.get(cell)
            && client.leader.addresses() == config.addresses
            && (client.has_certificate || self.identity(cell).is_none())
        {
            return Ok(Arc::clone(&client.leader));
        }
        let dialer = self.dialer(cell)?;
        let has_certificate = dialer.has_credentials();
        let leader = LeaderClient::new(config.addresses.clone()).with_dialer(dialer).with_search_limits(SEARCH_LIMITS);
        let leader = Arc::new(leader);
        clients.insert(cell.clone(), Client { leader: Arc::clone(&leader), has_certificate });
        Ok(leader)
    }

    /// Returns a dialer that presents the cell's client certificate, if there is one.
    pub fn dialer(&self, cell: &Name) -> Result<Dialer, Status> {
        let Some(dir) = self.identity(cell) else { return Ok(Dialer::default()) };
        Credentials::read(&dir).map(Dialer::mtls).map_err(|error| {
            Status::unavailable(format!("failed to load the certificate for cell {cell}: {}", telemetry::chain(&error)))
        })
    }

    fn identity(&self, cell: &Name) -> Option<PathBuf> {
        Some(self.identities.as_ref()?.join(cell.as_str())).filter(|dir| dir.exists())
    }
}

impl Cells for Connections {
    fn cell(&self, name: &Name) -> Result<Arc<dyn Cell>, Status> {
        Ok(Arc::new(GrpcCell(self.leader(name)?)))
    }
}
