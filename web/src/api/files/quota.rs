//! Limits the size of each tenant's stored uploads.
//!
//! The usage comes from listing the storage, so it survives restarts, includes the uploads of other replicas, and falls
//! when files are deleted. Between listings, each replica adds only its own uploads.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use ::types::{Tenant, parse};
use futures::TryStreamExt as _;
use store::Store;
use tokio::{task::JoinSet, time::Instant};
use types::Lock as _;

use crate::ApiError;

/// Minimum size that a file counts as, so that a quota also limits the number of files.
const MIN_FILE_BYTES: u64 = 64 << 10;
/// Age at which a listing is renewed in the background.
const REFRESH_AGE: Duration = Duration::from_secs(30);
/// Age at which a listing is renewed before an upload is refused.
const REFUSAL_AGE: Duration = Duration::from_secs(1);
/// A listing is kept for at least this many times its duration, which bounds the load on the storage.
const MIN_AGE_FACTOR: u32 = 10;
/// Number of tenants at which the idle ones are forgotten. Each takes about 300 bytes.
const MAX_TENANTS: usize = 10_000;

/// One value of `--upload-quota`. Without a tenant, it is the default.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Limit {
    tenant: Option<Tenant>,
    bytes: u64,
}

pub(super) fn parse_limit(text: &str) -> Result<Limit, String> {
    let (tenant, size) = match text.split_once('=') {
        Some((tenant, size)) => (Some(tenant.trim().parse::<Tenant>().map_err(|error| error.to_string())?), size),
        None => (None, text),
    };
    Ok(Limit { tenant, bytes: parse::size(size).map_err(|error| error.to_string())? })
}

#[derive(Debug, thiserror::Error)]
#[error("--upload-quota has more than one value for {0}; keep only one")]
pub(super) struct RepeatedLimit(String);

pub(super) struct Quotas {
    store: Store,
    limits: HashMap<Option<Tenant>, u64>,
    accounts: Mutex<HashMap<Tenant, Arc<Account>>>,
    /// The listings in progress. They outlive the request that started them, which may time out first.
    listings: Mutex<JoinSet<()>>,
}

#[derive(Default)]
struct Account {
    usage: Mutex<Usage>,
    /// Locked while the tenant's files are being listed.
    listing: Arc<tokio::sync::Mutex<()>>,
}

#[derive(Default)]
struct Usage {
    last_listing: Option<Listing>,
    /// The bytes that this server has stored since the last listing began.
    stored: u64,
    /// The bytes of the uploads in progress.
    reserved: u64,
}

struct Listing {
    bytes: u64,
    ended_at: Instant,
    duration: Duration,
}

/// Space for an upload in progress. It is released when dropped.
pub(super) struct Reservation {
    account: Arc<Account>,
    bytes: u64,
}

/// An upload does not fit in the quota.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Exceeded {
    pub(super) used: u64,
}

impl Quotas {
    pub(super) fn new(store: Store, limits: &[Limit]) -> Result<Self, RepeatedLimit> {
        let mut by_tenant = HashMap::new();
        for Limit { tenant, bytes } in limits {
            if by_tenant.insert(tenant.clone(), *bytes).is_some() {
                let name = tenant.as_ref().map_or_else(|| "all tenants".to_owned(), |name| format!("tenant {name}"));
                return Err(RepeatedLimit(name));
            }
        }
        Ok(Self { store, limits: by_tenant, accounts: Mutex::default(), listings: Mutex::default() })
    }

    /// Returns the tenant's quota in bytes, if it has one.
    pub(super) fn limit(&self, tenant: &Tenant) -> Option<u64> {
        self.limits.get(&Some(tenant.clone())).or_else(|| self.limits.get(&None)).copied()
    }

    /// Returns the number of bytes that count against the tenant's quota.
    pub(super) async fn used(&self, tenant: &Tenant) -> Result<u64, ApiError> {
        Ok(self.listed_account(tenant).await?.usage.locked().total())
    }

    /// Reserves space for a file of `size` bytes, unless the tenant's usage would exceed `limit`.
    pub(super) async fn reserve(
        &self,
        tenant: &Tenant,
        size: u64,
        limit: u64,
    ) -> Result<Result<Reservation, Exceeded>, ApiError> {
        let (account, bytes) = (self.listed_account(tenant).await?, size.max(MIN_FILE_BYTES));
        if let Ok(reservation) = account.reserve(bytes, limit) {
            return Ok(Ok(reservation));
        }
        // Files may have been deleted since the last listing.
        if self.refresh(tenant, &account, REFUSAL_AGE) {
            drop(account.listing.lock().await);
        }
        Ok(account.reserve(bytes, limit))
    }

    /// Returns the tenant's account once its files have been listed.
    async fn listed_account(&self, tenant: &Tenant) -> Result<Arc<Account>, ApiError> {
        let account = self.account(tenant);
        self.refresh(tenant, &account, REFRESH_AGE);
        let is_listed = || account.usage.locked().last_listing.is_some();
        if !is_listed() {
            drop(account.listing.lock().await);
        }
        if !is_listed() {
            return Err(ApiError::unavailable(
                "failed to list the stored uploads; the web server's log has the details",
            ));
        }
        Ok(account)
    }

    fn account(&self, tenant: &Tenant) -> Arc<Account> {
        let mut accounts = self.accounts.locked();
        if accounts.len() >= MAX_TENANTS {
            accounts.retain(|_, account| Arc::strong_count(account) > 1);
        }
        Arc::clone(accounts.entry(tenant.clone()).or_default())
    }

    /// Returns whether the last listing is older than `max_age`. If so, starts another unless one is running.
    fn refresh(&self, tenant: &Tenant, account: &Arc<Account>, max_age: Duration) -> bool {
        let is_old = |last: &Listing| last.ended_at.elapsed() >= max_age.max(last.duration * MIN_AGE_FACTOR);
        let is_stale = account.usage.locked().last_listing.as_ref().is_none_or(is_old);
        if is_stale && let Ok(guard) = Arc::clone(&account.listing).try_lock_owned() {
            let (store, tenant, account) = (self.store.clone(), tenant.clone(), Arc::clone(account));
            let mut listings = self.listings.locked();
            while listings.try_join_next().is_some() {}
            listings.spawn(async move {
                if let Err(error) = account.list(&store, &tenant).await {
                    tracing::warn!(%tenant, error = telemetry::chain(&error), "failed to list the stored uploads");
                }
                drop(guard);
            });
        }
        is_stale
    }
}

impl Account {
    async fn list(&self, store: &Store, tenant: &Tenant) -> Result<(), store::Error> {
        let (started_at, stored_before) = (Instant::now(), self.usage.locked().stored);
        let (mut objects, mut bytes) = (store.list_with_times(tenant.0.as_str()), 0_u64);
        while let Some(object) = objects.try_next().await? {
            bytes = bytes.saturating_add(object.bytes.max(MIN_FILE_BYTES));
        }
        let mut usage = self.usage.locked();
        usage.last_listing = Some(Listing { bytes, ended_at: Instant::now(), duration: started_at.elapsed() });
        usage.stored -= stored_before;
        Ok(())
    }

    fn reserve(self: &Arc<Self>, bytes: u64, limit: u64) -> Result<Reservation, Exceeded> {
        let mut usage = self.usage.locked();
        let used = usage.total();
        if used.saturating_add(bytes) > limit {
            return Err(Exceeded { used });
        }
        usage.reserved += bytes;
        Ok(Reservation { account: Arc::clone(self), bytes })
    }
}

impl Usage {
    fn total(&self) -> u64 {
        self.last_listing.as_ref().map_or(0, |last| last.bytes).saturating_add(self.stored + self.reserved)
    }
}

impl Reservation {
    /// Counts the file as stored.
    pub(super) fn commit(mut self) {
        let bytes = std::mem::take(&mut self.bytes);
        let mut usage = self.account.usage.locked();
        usage.reserved -= bytes;
        usage.stored += bytes;
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.account.usage.locked().reserved -= self.bytes;
    }
}

#[cfg(test)]
mod tests {
    use std::{fs, path::Path};

    use super::*;

    fn open(dir: &Path, limits: &[&str]) -> Result<Quotas, String> {
        let limits = limits.iter().copied().map(parse_limit).collect::<Result<Vec<_>, _>>()?;
        Quotas::new(Store::open(&format!("file://{}", dir.display())).unwrap(), &limits)
            .map_err(|error| error.to_string())
    }

    #[tokio::test]
    async fn tenant_limit_overrides_the_default() {
        let dir = tempfile::tempdir().unwrap();
        let limits = |values: &[&str]| {
            open(dir.path(), values).map(|quotas| ["red", "blue"].map(|name| quotas.limit(&name.parse().unwrap())))
        };
        assert_eq!(limits(&[]), Ok([None, None]));
        assert_eq!(limits(&["red=0"]), Ok([Some(0), None]));
        assert_eq!(limits(&["1KiB", " red = 2KiB"]), Ok([Some(2048), Some(1024)]));
        let repeated = limits(&["red=1KiB", "red=2KiB"]).unwrap_err();
        assert_eq!(repeated, "--upload-quota has more than one value for tenant red; keep only one");
        for bad in [&["1KiB", "2KiB"][..], &["Red=1KiB"], &["red="], &["-1"]] {
            assert!(limits(bad).is_err(), "{bad:?}");
        }
    }

    #[tokio::test]
    async fn usage_adds_stored_files_and_reservations() {
        const LIMIT: u64 = 3 * MIN_FILE_BYTES;
        let (dir, red) = (tempfile::tempdir().unwrap(), "red".parse::<Tenant>().unwrap());
        let file = dir.path().join("red/empty");
        fs::create_dir(dir.path().join("red")).unwrap();
        fs::write(&file, "").unwrap();
        let quotas = open(dir.path(), &[]).unwrap();
        assert_eq!(quotas.used(&"blue".parse().unwrap()).await.unwrap(), 0);

        let first = quotas.reserve(&red, 1, LIMIT).await.unwrap().unwrap();
        let second = quotas.reserve(&red, 1, LIMIT).await.unwrap().unwrap();
        assert_eq!(quotas.reserve(&red, 1, LIMIT).await.unwrap().err(), Some(Exceeded { used: LIMIT }));
        drop(first);
        fs::write(dir.path().join("red/second"), "a").unwrap();
        second.commit();
        assert_eq!(quotas.used(&red).await.unwrap(), 2 * MIN_FILE_BYTES);

        // An old listing is renewed before a refusal.
        fs::remove_file(file).unwrap();
        if let Some(last) = &mut quotas.account(&red).usage.locked().last_listing {
            (last.ended_at, last.duration) = (last.ended_at - REFUSAL_AGE, Duration::ZERO);
        }
        assert!(quotas.reserve(&red, 2 * MIN_FILE_BYTES, LIMIT).await.unwrap().is_ok());
        assert_eq!(quotas.used(&red).await.unwrap(), MIN_FILE_BYTES);
    }
}
