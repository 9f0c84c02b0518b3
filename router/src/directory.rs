//! Maps each tenant to its cell, using the cached placement and more recent reports from cells.
//!
//! Cells enforce ownership themselves, so an outdated entry costs only a redirect.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard},
    time::Duration,
};

use protocol::client::failing;
use site::{Placement, Site};
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;
use types::{Name, Tenant};

const REFRESH_INTERVAL: Duration = Duration::from_secs(1);
/// Timeout for reading the placement in the background.
const BACKGROUND_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for reading the placement while a call waits.
const FOREGROUND_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum time for which a cell's report of a tenant's location takes precedence over the stored placement. After this
/// time, a fresh read of the placement overrides the report.
const REPORT_LIFETIME: Duration = Duration::from_secs(10);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Owner {
    pub(crate) cell: Name,
    /// A lower bound on the epoch at which the cell became the tenant's owner.
    pub(crate) epoch: u64,
}

pub(crate) struct Directory {
    site: Site,
    cache: RwLock<Cache>,
}

#[derive(Default)]
struct Cache {
    placed: BTreeMap<Tenant, Owner>,
    /// The placed tenants that no cell has served yet.
    new: BTreeSet<Tenant>,
    /// Tenant locations that cells have reported and that are newer than the stored placement. Each entry includes the
    /// time of the report.
    reported: BTreeMap<Tenant, (Owner, Instant)>,
    /// The time at which the router started the storage read that produced `placed`.
    read_at: Option<Instant>,
    /// Why the last read failed, if it did.
    error: Option<String>,
}

impl Directory {
    pub(crate) fn new(site: Site) -> Self {
        Self { site, cache: RwLock::default() }
    }

    pub(crate) fn owner(&self, tenant: &Tenant) -> Option<Owner> {
        self.read().owner(tenant).cloned()
    }

    /// Returns whether a cell has served the tenant, so that it must not be treated as empty.
    pub(crate) fn has_state(&self, tenant: &Tenant) -> bool {
        let cache = self.read();
        cache.reported.contains_key(tenant) || (cache.placed.contains_key(tenant) && !cache.new.contains(tenant))
    }

    /// Records that a cell has reported `owner` as the tenant's location. Ignores the report if a newer location is
    /// known.
    pub(crate) fn report(&self, tenant: &Tenant, owner: Owner) {
        self.write().report(tenant, owner);
    }

    /// Returns the time since the tenant placement was last read, or `None` if it has never been read.
    pub(crate) fn age(&self) -> Option<Duration> {
        self.read().read_at.map(|at| at.elapsed())
    }

    /// Returns the tenants, grouped by cell. Omits cells without tenants.
    pub(crate) async fn tenants_by_cell(&self) -> Result<BTreeMap<Name, Vec<Tenant>>, Status> {
        // Another router may have placed a tenant a moment ago.
        if let Err(status) = self.refresh().await
            && self.age().is_none()
        {
            return Err(status);
        }
        Ok(self.cached_tenants_by_cell())
    }

    pub(crate) fn cached_tenants_by_cell(&self) -> BTreeMap<Name, Vec<Tenant>> {
        let cache = self.read();
        let mut owners: BTreeMap<_, _> = cache.placed.iter().collect();
        owners.extend(cache.reported.iter().map(|(tenant, (owner, _))| (tenant, owner)));
        let mut by_cell = BTreeMap::<_, Vec<_>>::new();
        for (tenant, owner) in owners {
            by_cell.entry(owner.cell.clone()).or_default().push(tenant.clone());
        }
        by_cell
    }

    /// Rereads the tenant placement on behalf of a waiting client. Fails immediately if the site's storage is known to
    /// be down.
    pub(crate) async fn refresh(&self) -> Result<(), Status> {
        let known_error = self.read().error.clone();
        match known_error {
            Some(error) => Err(failing(error)),
            None => self.load(FOREGROUND_TIMEOUT).await,
        }
    }

    /// Reads the placement periodically, forever.
    pub(crate) async fn keep_current(&self) {
        let mut has_failed = false;
        loop {
            let loaded = self.load(BACKGROUND_TIMEOUT).await;
            match (&loaded, std::mem::replace(&mut has_failed, loaded.is_err())) {
                (Err(status), false) => tracing::warn!(error = status.message(), "placement is unavailable"),
                (Ok(()), true) => tracing::info!("placement is available"),
                (Err(_), true) | (Ok(()), false) => {}
            }
            sleep(REFRESH_INTERVAL).await;
        }
    }

    async fn load(&self, time_limit: Duration) -> Result<(), Status> {
        let started = Instant::now();
        let read = timeout(time_limit, self.site.placement()).await;
        let read = read.unwrap_or_else(|_| Err(Status::unavailable("timed out reading the site's placement")));
        let mut cache = self.write();
        cache.error = read.as_ref().err().map(|status| status.message().to_owned());
        match read.map_err(|status| failing(status.message()))? {
            Some(placement) => {
                if cache.read_at.is_none_or(|newest| newest <= started) {
                    let new = placement.tenants.iter().filter(|(_, placed)| !placed.has_state());
                    cache.new = new.map(|(tenant, _)| tenant.clone()).collect();
                }
                cache.replace(owners(&placement), started);
                Ok(())
            }
            None => Err(failing("the site has no placement; start `dragnet site control`, which creates it")),
        }
    }

    fn read(&self) -> RwLockReadGuard<'_, Cache> {
        self.cache.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, Cache> {
        self.cache.write().unwrap_or_else(PoisonError::into_inner)
    }
}

fn owners(placement: &Placement) -> BTreeMap<Tenant, Owner> {
    let tenants = placement.tenants.iter();
    tenants.map(|(tenant, placed)| (tenant.clone(), Owner { cell: placed.cell.clone(), epoch: placed.epoch })).collect()
}

impl Cache {
    fn owner(&self, tenant: &Tenant) -> Option<&Owner> {
        self.reported.get(tenant).map(|(owner, _)| owner).or_else(|| self.placed.get(tenant))
    }

    fn report(&mut self, tenant: &Tenant, owner: Owner) {
        if self.owner(tenant).is_none_or(|known| known.epoch < owner.epoch) {
            self.reported.insert(tenant.clone(), (owner, Instant::now()));
        }
    }

    fn replace(&mut self, placed: BTreeMap<Tenant, Owner>, read_at: Instant) {
        // Concurrent reads may finish in any order.
        if self.read_at.is_some_and(|newest| newest > read_at) {
            return;
        }
        self.reported.retain(|tenant, (owner, at)| {
            read_at < *at + REPORT_LIFETIME && placed.get(tenant).is_none_or(|placed| placed.epoch < owner.epoch)
        });
        (self.placed, self.read_at) = (placed, Some(read_at));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn owner(cell: &str, epoch: u64) -> Owner {
        Owner { cell: cell.parse().unwrap(), epoch }
    }

    #[test]
    fn newest_owner_wins_whatever_the_order_of_arrival() {
        let (mut cache, tenant, now) = (Cache::default(), Tenant::default(), Instant::now());
        let placed = |cell, epoch| BTreeMap::from([(tenant.clone(), owner(cell, epoch))]);
        cache.report(&tenant, owner("b", 2));
        cache.replace(placed("a", 1), now);
        cache.report(&tenant, owner("a", 1));
        assert_eq!(cache.owner(&tenant), Some(&owner("b", 2)));
        cache.replace(placed("c", 3), now + REFRESH_INTERVAL);
        cache.replace(placed("a", 1), now);
        assert_eq!(cache.owner(&tenant), Some(&owner("c", 3)));
    }

    #[test]
    fn rebuilt_placement_eventually_overrides_a_report() {
        let (mut cache, tenant) = (Cache::default(), Tenant::default());
        cache.report(&tenant, owner("b", 9));
        cache.replace(BTreeMap::from([(tenant.clone(), owner("a", 1))]), Instant::now() + REPORT_LIFETIME);
        assert_eq!(cache.owner(&tenant), Some(&owner("a", 1)));
    }
}
