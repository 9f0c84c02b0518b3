//! Authenticates API tokens, which the cluster stores.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use client::tokens::{Token, TokenSecret};
use jiff::Timestamp;
use tokio::time::Instant;
use types::Digest;

use super::{Authenticated, Grant, LoginMethod, user::Credential};
use crate::{ApiError, AppState, Time, UserRole, http::Peer};

/// How long a token lookup is cached. A revoked token keeps working for at most this long.
const CACHE_TTL: Duration = Duration::from_secs(2);
const MAX_CACHED: usize = 10_000;

/// A cache of the API tokens that were valid at their last lookup, keyed by the digest of the secret.
#[derive(Default)]
pub(super) struct ApiTokens(Mutex<HashMap<Digest, (Instant, Arc<Token>)>>);

impl ApiTokens {
    pub(super) async fn authenticate(
        &self,
        state: &AppState,
        text: &str,
        peer: Peer,
    ) -> Result<Authenticated, ApiError> {
        let refuse = || ApiError::unauthenticated("the API token is invalid, expired or revoked; create a new one");
        let secret: TokenSecret = text.parse().map_err(|_| refuse())?;
        // Cached tokens are exempt from the per-address limit on login attempts. Otherwise other clients behind the
        // same proxy could lock them out.
        if !self.cache().contains_key(&secret.digest()) {
            state.rate_limits.count_attempt(peer)?;
        }
        let token = self.look_up(state, &secret).await?.ok_or_else(refuse)?;
        let Time(expires_at) = Time::from_ms(token.expires_at.0);
        let role = UserRole::from_role(token.role).ok_or_else(refuse)?;
        Ok(Authenticated {
            name: auth::user_name::of_account(&token.owner),
            grants: vec![Grant { tenant: Some(token.tenant.clone()), role }],
            method: LoginMethod::Token,
            expires_at,
            credential: Credential::Token { id: token.id.clone(), secret: Arc::new(secret) },
        })
    }

    /// Returns the token, or `None` if the cluster does not know it.
    pub(super) async fn look_up(&self, state: &AppState, secret: &TokenSecret) -> Result<Option<Arc<Token>>, ApiError> {
        let (digest, started) = (secret.digest(), Instant::now());
        // Only the cluster decides that a token has expired, because this machine's clock may be wrong.
        let is_fresh = |(at, token): &&(Instant, Arc<Token>)| {
            at.elapsed() < CACHE_TTL && Timestamp::now() < Time::from_ms(token.expires_at.0).0
        };
        if let Some((_, token)) = self.cache().get(&digest).filter(is_fresh) {
            return Ok(Some(Arc::clone(token)));
        }
        let token = state.clusters.own().look_up_token(secret).await?.map(Arc::new);
        let mut cache = self.cache();
        if cache.len() >= MAX_CACHED {
            cache.clear();
        }
        match &token {
            Some(token) => cache.insert(digest, (started, Arc::clone(token))),
            None => cache.remove(&digest),
        };
        Ok(token)
    }

    fn cache(&self) -> MutexGuard<'_, HashMap<Digest, (Instant, Arc<Token>)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
