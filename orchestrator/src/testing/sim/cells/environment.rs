//! The simulated clock and site storage that controllers and routers use.

use std::{collections::BTreeMap, sync::Mutex, time::Duration};

use futures::{FutureExt as _, future::BoxFuture};
use openraft::{Instant as _, async_runtime::AsyncRuntime as _};
use site::Reply;
use testkit::Rng;
use tonic::Status;
use types::Lock as _;

use crate::{
    raft::Instant,
    testing::sim::{cluster::wall_clock, runtime::Runtime},
};

pub(super) struct Clock;

impl site::Clock for Clock {
    fn now_ms(&self) -> u64 {
        wall_clock().0
    }

    fn elapsed(&self) -> Duration {
        Instant::now().since_start()
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'_, ()> {
        Runtime::sleep(duration).boxed()
    }
}

/// Simulated storage for the site's placement, which maps tenants to cells. Requests and responses are delayed, and
/// sometimes lost.
pub(super) struct SiteStore {
    objects: Mutex<BTreeMap<String, Vec<u8>>>,
    rng: Mutex<Rng>,
}

impl SiteStore {
    pub(super) fn new(rng: Rng) -> Self {
        Self { objects: Mutex::default(), rng: Mutex::new(rng) }
    }

    async fn transmit(&self) -> Result<(), Status> {
        let time = self.rng.locked().millis(0, 10);
        Runtime::sleep(time).await;
        if self.rng.locked().one_in(200) { Err(Status::unavailable("the connection was reset")) } else { Ok(()) }
    }

    async fn request<T>(&self, serve: impl FnOnce(&mut BTreeMap<String, Vec<u8>>) -> T) -> Result<T, Status> {
        self.transmit().await?;
        let response = serve(&mut self.objects.locked());
        self.transmit().await?;
        Ok(response)
    }
}

impl site::SiteStore for SiteStore {
    fn get<'a>(&'a self, key: &'a str) -> Reply<'a, Option<Vec<u8>>> {
        self.request(move |objects| objects.get(key).cloned()).boxed()
    }

    fn compare_and_swap<'a>(&'a self, key: &'a str, expected: Option<&'a [u8]>, new: Vec<u8>) -> Reply<'a, bool> {
        let swap = move |objects: &mut BTreeMap<String, Vec<u8>>| {
            let is_unchanged = objects.get(key).map(Vec::as_slice) == expected;
            if is_unchanged {
                objects.insert(key.to_owned(), new);
            }
            is_unchanged
        };
        self.request(swap).boxed()
    }
}
