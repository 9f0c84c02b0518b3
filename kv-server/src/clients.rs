//! Registry of connected clients for `CLIENT LIST`, readable from any thread.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering},
    },
};

use service::clock::unix_secs;
use types::Lock as _;

use crate::command;

/// Metadata of one connection. The serving thread updates it with relaxed stores, and any thread may read it.
#[derive(Debug)]
pub struct Client {
    pub(crate) id: u64,
    pub(crate) address: SocketAddr,
    pub(crate) local: SocketAddr,
    connected_at: u64,
    pub(crate) fd: i32,
    /// Unix time of the client's last command.
    active_at: AtomicU64,
    db: AtomicU32,
    last_command: AtomicU32,
    resp3: AtomicBool,
    info: Mutex<ClientInfo>,
}

/// Names that the client has set for the connection.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClientInfo {
    pub(crate) name: Vec<u8>,
    pub(crate) library: Vec<u8>,
    pub(crate) library_version: Vec<u8>,
    /// Authenticated user name. Empty for the default user and for unauthenticated clients.
    pub(crate) user: String,
}

const NO_COMMAND: u32 = u32::MAX;

impl Client {
    pub(crate) fn info(&self) -> MutexGuard<'_, ClientInfo> {
        self.info.locked()
    }

    pub(crate) fn reset(&self) {
        let mut info = self.info();
        info.name.clear();
        info.user.clear();
        drop(info);
        self.db.store(0, Ordering::Relaxed);
        self.resp3.store(false, Ordering::Relaxed);
    }

    pub(crate) fn record_command(&self, command: usize, db: usize, resp3: bool, now: u64) {
        self.last_command.store(u32::try_from(command).unwrap_or(NO_COMMAND), Ordering::Relaxed);
        self.db.store(u32::try_from(db).unwrap_or(0), Ordering::Relaxed);
        self.resp3.store(resp3, Ordering::Relaxed);
        self.active_at.store(now, Ordering::Relaxed);
    }

    /// Formats this client's line of `CLIENT LIST`, with the fields in Redis 7's order.
    pub(crate) fn line(&self) -> Vec<u8> {
        let now = unix_secs();
        let info = self.info().clone();
        let last = self.last_command.load(Ordering::Relaxed);
        let names = command::names();
        let last = usize::try_from(last).ok().and_then(|last| names.get(last)).copied().unwrap_or("NULL");
        let age = now.saturating_sub(self.connected_at);
        let idle = now.saturating_sub(self.active_at.load(Ordering::Relaxed));
        let Self { id, address, local, fd, .. } = self;
        let db = self.db.load(Ordering::Relaxed);
        let user = if info.user.is_empty() { "default" } else { &info.user };
        let resp = if self.resp3.load(Ordering::Relaxed) { 3 } else { 2 };
        let mut line = format!("id={id} addr={address} laddr={local} fd={fd} name=").into_bytes();
        line.extend_from_slice(&info.name);
        line.extend_from_slice(
            format!(
                " age={age} idle={idle} flags=N db={db} sub=0 psub=0 ssub=0 multi=-1 qbuf=0 qbuf-free=0 argv-mem=0 \
                 multi-mem=0 rbs=0 rbp=0 obl=0 oll=0 omem=0 tot-mem=0 events=r cmd={last} user={user} redir=-1 \
                 resp={resp} lib-name="
            )
            .as_bytes(),
        );
        line.extend_from_slice(&info.library);
        line.extend_from_slice(b" lib-ver=");
        line.extend_from_slice(&info.library_version);
        line
    }
}

/// All connections, by ID.
#[derive(Debug, Default)]
pub struct Clients {
    next_id: AtomicU64,
    connected: Mutex<BTreeMap<u64, Arc<Client>>>,
}

impl Clients {
    pub(crate) fn connect(&self, address: SocketAddr, local: SocketAddr, fd: i32) -> Arc<Client> {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed) + 1;
        let now = unix_secs();
        let client = Arc::new(Client {
            id,
            address,
            local,
            connected_at: now,
            fd,
            active_at: AtomicU64::new(now),
            db: AtomicU32::new(0),
            last_command: AtomicU32::new(NO_COMMAND),
            resp3: AtomicBool::new(false),
            info: Mutex::new(ClientInfo::default()),
        });
        self.connected.locked().insert(id, client.clone());
        client
    }

    pub(crate) fn disconnect(&self, client: &Client) {
        self.connected.locked().remove(&client.id);
    }

    pub fn count(&self) -> usize {
        self.connected.locked().len()
    }

    pub(crate) fn all(&self) -> Vec<Arc<Client>> {
        self.connected.locked().values().cloned().collect()
    }
}
