//! A model of a router and its clients. The router's map of tenants to cells is often outdated, so it relies on
//! redirects from the cells.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use openraft::async_runtime::AsyncRuntime as _;
use scheduling::{Command, Event, Priority};
use site::Site;
use testkit::Rng;
use tonic::Status;
use types::{CorpusKey, CorpusSelection, CorpusSpec, Digest, Lock as _, Name, RulesetKey, RulesetVersion, Tenant};

use super::cell::{Cell, Services};
use crate::{
    proposer::rejection_status,
    testing::sim::{runtime::Runtime, tally},
};

const REDIRECTED: &str = "a stale router was redirected";
const HELD: &str = "a router had to wait for a tenant";
const READ: &str = "a read returned an acknowledged write";
pub(super) const EVENTS: &[&str] = &[REDIRECTED, HELD, READ];

const MAX_ATTEMPTS: usize = 10;

pub(super) struct Router {
    pub(super) id: u64,
    pub(super) site: Site,
    pub(super) cells: [Arc<Cell>; 2],
    /// The tenants that send requests. A tenant that is listed twice sends twice as many requests.
    pub(super) tenants: Vec<Tenant>,
    /// The newest version of each ruleset that any router has acknowledged.
    pub(super) acknowledged: Arc<Mutex<BTreeMap<RulesetKey, RulesetVersion>>>,
    /// The cells that have owned each tenant. The most recent owner is last.
    pub(super) owners: BTreeMap<Tenant, Vec<Name>>,
    /// The corpus that has verdicts.
    pub(super) gated: Option<CorpusKey>,
    pub(super) rng: Rng,
}

/// Adds a corpus. If it is the `gated` one, the ruleset with the same name gates it.
pub(super) fn put_corpus(key: CorpusKey, gated: Option<&CorpusKey>) -> Command {
    let spec = CorpusSpec {
        url: format!("file:///{}/{}", key.tenant, key.name),
        max_file_bytes: 1 << 20,
        listing_interval_ms: 4_000,
        gating_rulesets: (gated == Some(&key)).then(|| key.name.clone()).into_iter().collect(),
        ..CorpusSpec::default()
    };
    Command::PutCorpus { key, spec }
}

impl Router {
    pub(super) async fn run(mut self) {
        loop {
            Runtime::sleep(self.rng.millis(20, 800)).await;
            let (tenant, name) = (self.rng.pick(&self.tenants), self.rng.pick(&["x", "y"]).parse().unwrap());
            match self.rng.below(16) {
                0 => drop(self.write(&tenant.clone(), Command::DeleteCorpus { key: CorpusKey { tenant, name } }).await),
                1..5 => {
                    let put = put_corpus(CorpusKey { tenant: tenant.clone(), name }, self.gated.as_ref());
                    drop(self.write(&tenant, put).await);
                }
                5..11 => self.push(RulesetKey { tenant, name }).await,
                _ => self.read(RulesetKey { tenant, name }).await,
            }
        }
    }

    async fn push(&mut self, key: RulesetKey) {
        let digest = Digest::of(&self.rng.next_u64().to_le_bytes());
        let (units, corpora, priority) = (vec![digest], CorpusSelection::All, Priority::Sweep);
        let command = Command::PutRuleset {
            key: key.clone(),
            digest,
            units,
            corpora,
            source_bytes: 1,
            priority,
            engine: types::Engine::Libyara,
            conventions: types::Conventions::Dragnet,
            uses_known_bad: false,
            by: None,
        };
        for event in self.write(&key.tenant, command).await.unwrap_or_default() {
            if let Event::RulesetPut { version, .. } = event {
                let mut acknowledged = self.acknowledged.locked();
                let newest = acknowledged.entry(key.clone()).or_insert(version);
                *newest = version.max(*newest);
            }
        }
    }

    /// Reads a ruleset and checks that the result is not stale. The version must be at least as new as every version
    /// acknowledged before the read.
    async fn read(&mut self, key: RulesetKey) {
        let Some(expected) = self.acknowledged.locked().get(&key).copied() else { return };
        let wanted = key.clone();
        let serve = move |member: Arc<Services>| async move {
            member.replica.ensure_leader().await?;
            member.replica.view.read(|state| {
                state.check_read(&wanted.tenant).map_err(|rejection| rejection_status(&rejection))?;
                Ok(state.ruleset_id(&wanted).map(|id| state.ruleset(id).unwrap().current().number))
            })
        };
        if let Some(version) = self.route(&key.tenant, serve).await {
            assert!(version >= Some(expected), "invariant 2: read {version:?} of {key} after version {expected}");
            tally::count(READ);
        }
    }

    async fn write(&mut self, tenant: &Tenant, command: Command) -> Option<Vec<Event>> {
        self.route(tenant, move |member: Arc<Services>| async move { member.proposer.propose(command, None).await })
            .await
    }

    /// Sends a request to the tenant's cell, following redirects. Returns `None` if every attempt fails.
    async fn route<T, F>(
        &mut self,
        tenant: &Tenant,
        serve: impl FnOnce(Arc<Services>) -> F + Clone + Send + 'static,
    ) -> Option<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Status>> + Send + 'static,
    {
        let owners = self.owners.entry(tenant.clone()).or_default();
        let known = if self.rng.one_in(3) { self.rng.try_pick(owners) } else { owners.last().cloned() };
        let mut name = match known {
            Some(name) => name,
            None => self.site.place(tenant).await.ok()?,
        };
        for _ in 0..MAX_ATTEMPTS {
            let cell = self.cells.iter().find(|cell| cell.name == name).unwrap();
            let status = match cell.call(self.id, Duration::ZERO, serve.clone()).await {
                Ok(response) => {
                    owners.retain(|owner| *owner != name);
                    owners.push(name);
                    return Some(response);
                }
                Err(status) => status,
            };
            match status.metadata().get(protocol::MOVED_METADATA)?.to_str().unwrap() {
                "-" => {
                    tally::count(HELD);
                    Runtime::sleep(Duration::from_millis(100)).await;
                    name = self.site.place(tenant).await.ok()?;
                }
                owner => {
                    tally::count(REDIRECTED);
                    name = owner.parse().unwrap();
                }
            }
        }
        None
    }
}
