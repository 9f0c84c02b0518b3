//! Authenticates API tokens, which the cluster stores.
//!
//! Many senders can share a proxy's address, so failed attempts never block an address. They only move its unknown
//! tokens to a smaller queue for look-ups.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use auth::identity::Role;
use client::tokens::{Token, TokenSecret, TokenStatus};
use jiff::Timestamp;
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::{Instant, timeout},
};
use types::{Digest, Lock as _};

use super::{Authenticated, Grant, LoginMethod, single_flight::SingleFlight, user::Credential};
use crate::{ApiError, AppState, ErrorCode, Time, UserRole, http::Peer, refusals::Check};

/// How long a token lookup is cached. A revoked token keeps working for at most this long.
const CACHE_TTL: Duration = Duration::from_secs(2);
/// Maximum number of cached valid tokens, and of rejected ones.
const MAX_CACHED: usize = 10_000;
/// Maximum number of concurrent look-ups of tokens that are not known to be valid.
const MAX_LOOK_UPS: usize = 24;
/// The same limit for addresses that have used up their failed attempts.
const MAX_SUSPECT_LOOK_UPS: usize = 8;
const QUEUE_TIMEOUT: Duration = Duration::from_secs(5);

/// The result of a look-up. `None` if the token is unknown, expired, revoked or suspended.
type LookUp = Result<Option<Arc<Token>>, ApiError>;

pub(super) struct ApiTokens {
    cache: Mutex<Cache>,
    calls: SingleFlight<Digest, LookUp>,
    look_ups: Semaphore,
    suspect_look_ups: Semaphore,
}

/// The time and the result of each token's last look-up, by the digest of its secret. The maps are separate so that
/// made-up tokens cannot evict valid ones.
#[derive(Default)]
struct Cache {
    valid: HashMap<Digest, (Instant, Arc<Token>)>,
    /// Holds the token's role if it has expired.
    rejected: HashMap<Digest, (Instant, Option<Role>)>,
}

impl ApiTokens {
    pub(super) fn new() -> Self {
        Self {
            cache: Mutex::default(),
            calls: SingleFlight::default(),
            look_ups: Semaphore::new(MAX_LOOK_UPS),
            suspect_look_ups: Semaphore::new(MAX_SUSPECT_LOOK_UPS),
        }
    }

    pub(super) async fn authenticate(
        &self,
        state: &AppState,
        text: &str,
        peer: Peer,
    ) -> Result<Authenticated, ApiError> {
        let refuse = || {
            ApiError::unauthenticated("the API token is invalid, expired or revoked; create a new one")
                .audited(Check::Authenticate)
        };
        let secret: TokenSecret = text.parse().map_err(|_| refuse())?;
        let token = self.look_up(state, &secret, Some(peer)).await?.ok_or_else(refuse)?;
        let Time(expires_at) = Time::from_ms(token.expires_at.0);
        let role = UserRole::from_role(token.role).ok_or_else(refuse)?;
        Ok(Authenticated {
            name: auth::user_name::of_account(&token.owner),
            grants: vec![Grant { tenant: Some(token.tenant.clone()), role }],
            method: LoginMethod::Token,
            expires_at,
            credential: Credential::Token { secret: Arc::new(secret), token },
        })
    }

    /// Returns the token if it is valid. `peer` is `None` for a token that was valid when its request began.
    pub(super) async fn look_up(&self, state: &AppState, secret: &TokenSecret, peer: Option<Peer>) -> LookUp {
        let digest = secret.digest();
        let cached = self.cache.locked().get(&digest, Instant::now());
        match cached {
            Some(token) => Ok(token),
            None => self.calls.run(digest, Box::pin(self.ask_cluster(state, secret, peer))).await,
        }
    }

    /// Returns the role that a token had, if its last look-up found that it has expired.
    pub(super) fn expired_role(&self, secret: &TokenSecret) -> Option<Role> {
        self.cache.locked().rejected.get(&secret.digest()).and_then(|(_, role)| *role)
    }

    async fn ask_cluster(&self, state: &AppState, secret: &TokenSecret, peer: Option<Peer>) -> LookUp {
        let digest = secret.digest();
        let was_valid = self.cache.locked().valid.contains_key(&digest);
        let was_rejected = self.cache.locked().rejected.contains_key(&digest);
        let _permit = match peer.filter(|_| !was_valid) {
            Some(peer) => match self.wait_for_permit(state, peer).await {
                // A sender with a dead token needs status 401: SNS sends its password only after that challenge.
                Err(_) if was_rejected => return Ok(None),
                permit => Some(permit?),
            },
            None => None,
        };
        let started = Instant::now();
        let status = state.clusters.own().token_status(secret).await?;
        let token = self.cache.locked().insert(digest, status, started);
        if let Some(peer) = peer.filter(|_| token.is_none() && !was_rejected) {
            _ = state.rate_limits.count_attempt(peer);
        }
        Ok(token)
    }

    async fn wait_for_permit(&self, state: &AppState, peer: Peer) -> Result<SemaphorePermit<'_>, ApiError> {
        let queue = if state.rate_limits.has_failures_left(peer) { &self.look_ups } else { &self.suspect_look_ups };
        let permit = timeout(QUEUE_TIMEOUT, queue.acquire()).await.ok().and_then(Result::ok);
        permit.ok_or_else(|| ApiError::new(ErrorCode::RateLimited, "too many API tokens are being checked; try again"))
    }
}

impl Cache {
    /// Returns the result of a recent look-up, if there is one.
    fn get(&self, digest: &Digest, now: Instant) -> Option<Option<Arc<Token>>> {
        if let Some((at, token)) = self.valid.get(digest) {
            // Only the cluster decides that a token has expired, because this machine's clock may be wrong.
            let is_fresh = now < *at + CACHE_TTL && Timestamp::now() < Time::from_ms(token.expires_at.0).0;
            return is_fresh.then(|| Some(Arc::clone(token)));
        }
        self.rejected.get(digest).filter(|(at, _)| now < *at + CACHE_TTL).map(|_| None)
    }

    /// Records a look-up that began at `at`, and returns the token if it is valid.
    fn insert(&mut self, digest: Digest, status: TokenStatus, at: Instant) -> Option<Arc<Token>> {
        self.valid.remove(&digest);
        self.rejected.remove(&digest);
        let expired_role = match status {
            TokenStatus::Valid(token) => {
                let token = Arc::new(token);
                insert_bounded(&mut self.valid, digest, (at, Arc::clone(&token)));
                return Some(token);
            }
            TokenStatus::Expired(role) => Some(role),
            TokenStatus::Unknown => None,
        };
        insert_bounded(&mut self.rejected, digest, (at, expired_role));
        None
    }
}

fn insert_bounded<V>(map: &mut HashMap<Digest, V>, digest: Digest, value: V) {
    if map.len() >= MAX_CACHED {
        map.clear();
    }
    map.insert(digest, value);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn valid() -> TokenStatus {
        TokenStatus::Valid(Token {
            tenant: types::Tenant::default(),
            id: String::new(),
            name: String::new(),
            owner: String::new(),
            role: Role::Analyst,
            effective_role: Some(Role::Analyst),
            ingest_only: false,
            verdict_only: false,
            created_at: types::Timestamp(0),
            expires_at: types::Timestamp(u64::MAX),
        })
    }

    #[test]
    fn both_results_are_cached_briefly() {
        let (mut cache, digest, now) = (Cache::default(), Digest::of(b"token"), Instant::now());
        for (status, is_valid) in [(valid(), true), (TokenStatus::Expired(Role::Analyst), false), (valid(), true)] {
            cache.insert(digest, status, now);
            assert_eq!(cache.get(&digest, now).map(|token| token.is_some()), Some(is_valid));
            assert_eq!(cache.get(&digest, now + CACHE_TTL), None);
        }
    }

    #[test]
    fn made_up_tokens_do_not_evict_valid_ones() {
        let (mut cache, digest, now) = (Cache::default(), Digest::of(b"token"), Instant::now());
        cache.insert(digest, valid(), now);
        for number in 0..=MAX_CACHED {
            cache.insert(Digest::of(&number.to_le_bytes()), TokenStatus::Unknown, now);
        }
        assert_eq!((cache.get(&digest, now).flatten().is_some(), cache.rejected.len()), (true, 1));
    }
}
