//! Asks the cluster whether a session is still valid. The user may have logged out on another replica, or been removed.

use std::{collections::HashMap, sync::Mutex, time::Duration};

use protocol::v1;
use tokio::time::Instant;
use types::{Lock as _, Name};

use super::{Grant, key::SealId, single_flight::SingleFlight};
use crate::{ApiError, AppState};

/// How long an answer is cached. An ended session keeps working for at most this long.
const CACHE_TTL: Duration = Duration::from_secs(2);
/// Maximum number of cached sessions. Each takes about 100 bytes.
const MAX_CACHED: usize = 10_000;

/// The cluster's answer about a session. The default is that of a session in good standing.
#[derive(Clone, Debug, Default)]
pub(super) struct Standing {
    pub(super) has_ended: bool,
    pub(super) removed_tenants: Vec<String>,
}

impl Standing {
    /// Returns whether a session keeps `grant`. A removal from one tenant does not end a role for all tenants.
    pub(super) fn keeps(&self, grant: &Grant) -> bool {
        let is_removed = |name: &String| grant.tenant.as_ref().is_some_and(|tenant| tenant.0.as_str() == name);
        !self.has_ended && !self.removed_tenants.iter().any(is_removed)
    }
}

#[derive(Default)]
pub(super) struct Standings {
    cache: Mutex<HashMap<SealId, (Instant, Standing)>>,
    calls: SingleFlight<SealId, Result<Standing, ApiError>>,
}

impl Standings {
    /// Returns the current standing of `user`'s session `id`. Fails if the cluster is unreachable.
    pub(super) async fn check(
        &self,
        state: &AppState,
        user: &Name,
        id: SealId,
        started_at_ms: u64,
    ) -> Result<Standing, ApiError> {
        let cached = self.cache.locked().get(&id).cloned();
        // An ended session never resumes.
        if let Some((_, standing)) = cached.filter(|(at, standing)| standing.has_ended || at.elapsed() < CACHE_TTL) {
            return Ok(standing);
        }
        let request = v1::CheckLoginRequest { name: user.to_string(), session_id: hex::encode(id), started_at_ms };
        self.calls.run(id, Box::pin(self.ask_cluster(state, id, request))).await
    }

    /// Returns the last answer about a session, however old it is.
    pub(super) fn last_known(&self, id: SealId) -> Standing {
        self.cache.locked().get(&id).map(|(_, standing)| standing.clone()).unwrap_or_default()
    }

    async fn ask_cluster(
        &self,
        state: &AppState,
        id: SealId,
        request: v1::CheckLoginRequest,
    ) -> Result<Standing, ApiError> {
        let started = Instant::now();
        // A cluster without a ledger cannot have removed anyone.
        let response = state.clusters.own().check_login(request).await?.unwrap_or_default();
        let standing = Standing { has_ended: response.ended, removed_tenants: response.removed_tenants };
        let mut cache = self.cache.locked();
        if cache.len() >= MAX_CACHED {
            cache.clear();
        }
        cache.insert(id, (started, standing.clone()));
        Ok(standing)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::UserRole;

    #[test]
    fn removal_from_a_tenant_ends_only_the_grants_in_it() {
        let grants = [Some("red"), Some("blue"), None]
            .map(|tenant| Grant { tenant: tenant.map(|name| name.parse().unwrap()), role: UserRole::Admin });
        let kept = |standing: Standing| grants.each_ref().map(|grant| standing.keeps(grant));
        assert_eq!(kept(Standing::default()), [true; 3]);
        assert_eq!(kept(Standing { has_ended: false, removed_tenants: vec!["red".to_owned()] }), [false, true, true]);
        assert_eq!(kept(Standing { has_ended: true, removed_tenants: Vec::new() }), [false; 3]);
    }
}
