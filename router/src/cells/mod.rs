//! Keeps a client for each cell in the site file, and updates the set when the file changes.

mod cell;
mod leader;
mod pool;
mod probe;
mod profile;

use std::{
    collections::BTreeMap,
    sync::{Arc, PoisonError, RwLock},
    time::Duration,
};

use admission::Caller;
use protocol::client::failing;
use site::{Connections, Site, SiteFile};
use tokio::{task::JoinSet, time::sleep};
use tonic::Status;
use types::Name;

pub(crate) use self::cell::{Cell, Reply};
use crate::error::Error;

const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct Cells {
    connections: Arc<Connections>,
    by_name: RwLock<BTreeMap<Name, Arc<Cell>>>,
}

impl Cells {
    pub(crate) fn new(file: &SiteFile, connections: Arc<Connections>) -> Self {
        let cells = Self { connections, by_name: RwLock::default() };
        cells.update(file);
        cells
    }

    pub(crate) fn get(&self, name: &Name) -> Result<Arc<Cell>, Error> {
        let cell = self.by_name.read().unwrap_or_else(PoisonError::into_inner).get(name).cloned();
        cell.ok_or_else(|| Error::Unavailable {
            cell: name.clone(),
            message: format!("cell {name} is not in the router's site file; add it there"),
        })
    }

    /// Returns the cell that responded most recently, because that cell is the most likely to be up.
    pub(crate) fn any(&self) -> Result<Arc<Cell>, Error> {
        let cell = self.all().into_iter().max_by_key(|cell| (cell.has_joined(), cell.leader.last_contact()));
        Ok(cell.ok_or_else(|| Status::failed_precondition("the router's site file has no cells"))?)
    }

    /// Returns all cells, sorted by name.
    pub(crate) fn all(&self) -> Vec<Arc<Cell>> {
        self.by_name.read().unwrap_or_else(PoisonError::into_inner).values().cloned().collect()
    }

    /// Checks that every cell would accept the caller's authentication method.
    ///
    /// The router handles tenant placement calls itself, so no cell authenticates them. Without this check, a router
    /// with weaker authentication would let callers bypass the cells' requirements.
    pub(crate) fn check_authentication(&self, caller: &Caller) -> Result<(), Status> {
        let profiles: Vec<_> = self.all().iter().filter_map(|cell| cell.profile.borrow().clone()).collect();
        if profiles.is_empty() && (caller.identity().is_none() || caller.peer().identity().is_none()) {
            return Err(failing("the router has not reached any cell yet; see `dragnet status`"));
        }
        if !profiles.iter().all(|profile| profile.accepts(caller)) {
            return Err(Status::permission_denied(
                "a cell requires stronger authentication than the router; use the same authentication mode for both",
            ));
        }
        Ok(())
    }

    /// Follows changes of the site file, and probes every cell. Returns only if a probe panics.
    pub(crate) async fn monitor(&self, site: &Site) {
        let mut probes = JoinSet::new();
        loop {
            for cell in self.all() {
                probes.spawn(probe::run(cell));
            }
            while !self.update(&site.file()) {
                tokio::select! {
                    () = sleep(RELOAD_INTERVAL) => {}
                    Some(_) = probes.join_next() => return,
                }
            }
            probes.shutdown().await;
        }
    }

    /// Adds, removes and replaces cells to match the site file. Returns whether anything changed.
    fn update(&self, file: &SiteFile) -> bool {
        let mut cells = self.by_name.write().unwrap_or_else(PoisonError::into_inner);
        let before = cells.len();
        cells.retain(|name, cell| file.cells.get(name).is_some_and(|config| config.addresses == cell.addresses));
        let kept = cells.len();
        for (name, config) in &file.cells {
            let new = || Arc::new(Cell::new(name.clone(), config.addresses.clone(), Arc::clone(&self.connections)));
            cells.entry(name.clone()).or_insert_with(new);
        }
        kept != before || kept != cells.len()
    }
}
