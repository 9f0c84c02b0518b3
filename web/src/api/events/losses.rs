//! Reports lost events to the cluster, which then lists their corpus. Many senders never repeat a refused event.
//!
//! Only requests with an API token that may send events, or once could, count. Anonymous clients therefore cannot cause
//! listings.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{Arc, Mutex},
    time::Duration,
};

use axum::http::{Method, StatusCode, request::Parts};
use client::{Cluster, ErrorKind, tokens::TokenSecret};
use types::{CorpusKey, Digest, Lock as _, Name, Tenant};

use super::credentials;
use crate::{
    ApiError, AppState, UserRole,
    api::PREFIX,
    login::{self, Authenticated, Grant},
};

const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of remembered tokens, and of unreported corpora. Each takes about 200 bytes.
const MAX_ENTRIES: usize = 10_000;
/// The user name under which the web server makes the reports.
const REPORTER: &str = "webhook-receiver";

#[derive(Default)]
pub(crate) struct Losses {
    /// The tenant of each API token that was allowed to send events, by digest. The token may since have been revoked.
    senders: Mutex<HashMap<Digest, Tenant>>,
    /// The corpora that have yet to be reported, each with the reason for the refusal, which may be empty.
    unreported: Mutex<BTreeMap<CorpusKey, String>>,
}

/// A request that carries events and an API token.
pub(crate) struct Delivery {
    corpus: CorpusKey,
    token: TokenSecret,
}

impl Delivery {
    pub(crate) fn of(request: &Parts) -> Option<Self> {
        let token =
            credentials::sender_token(request).filter(|_| request.method == Method::POST)?.secret.parse().ok()?;
        let path = request.uri.path().strip_prefix(PREFIX)?.strip_prefix("/tenants/")?.strip_suffix("/events")?;
        let (tenant, name) = path.split_once("/corpora/")?;
        Some(Self { corpus: CorpusKey { tenant: tenant.parse().ok()?, name: name.parse().ok()? }, token })
    }

    /// Remembers the token if `user`, its owner, may send events to the corpus.
    pub(crate) fn record_sender(&self, state: &AppState, user: &Authenticated) {
        if user.grant_for(&self.corpus.tenant).is_some_and(|grant| grant.role >= UserRole::Analyst) {
            self.remember(&state.event_losses);
        }
    }

    /// Records the status of the response. If the events were refused, the corpus is reported soon.
    pub(crate) fn record_response(self, state: &AppState, status: StatusCode) {
        // With these two statuses, there is no corpus that expects the events.
        if status.is_success() || matches!(status, StatusCode::NOT_FOUND | StatusCode::CONFLICT) {
            return;
        }
        let losses = &state.event_losses;
        let is_known = || losses.senders.locked().get(&self.token.digest()) == Some(&self.corpus.tenant);
        if status == StatusCode::UNAUTHORIZED
            && *self.token.tenant() == self.corpus.tenant
            && login::expired_role(state, &self.token).and_then(UserRole::from_role) >= Some(UserRole::Analyst)
        {
            self.remember(losses);
        }
        if is_known() {
            let advice = match status {
                StatusCode::UNAUTHORIZED => "the sender's API token has expired or was revoked, so replace it",
                StatusCode::TOO_MANY_REQUESTS => "send fewer requests, or raise the web server's --rate-limit",
                _ if status.is_client_error() => "check the format and size of the sender's requests",
                _ => "check `dragnet status`",
            };
            losses
                .add(self.corpus, format!("the web server refused an event with status {}; {advice}", status.as_u16()));
        }
    }

    fn remember(&self, losses: &Losses) {
        let mut senders = losses.senders.locked();
        if senders.len() >= MAX_ENTRIES {
            senders.clear();
        }
        senders.insert(self.token.digest(), self.corpus.tenant.clone());
    }
}

impl Losses {
    fn add(&self, corpus: CorpusKey, refusal: String) {
        let mut unreported = self.unreported.locked();
        if unreported.len() < MAX_ENTRIES {
            unreported.entry(corpus).or_insert(refusal);
        }
    }
}

/// Reports losses until the future is dropped. Starts with every corpus that has a webhook, because events may have
/// been sent while this server was not running.
pub(crate) async fn report_loop(state: &AppState) {
    let mut has_started = false;
    loop {
        has_started = has_started || Box::pin(add_all(state)).await.is_ok();
        let unreported = std::mem::take(&mut *state.event_losses.unreported.locked());
        for (corpus, refusal) in unreported {
            let should_retry = match Box::pin(client(state, Some(&corpus.tenant), UserRole::Analyst)).await {
                Ok(cluster) => {
                    let reported = cluster.report_lost_events((&corpus).into(), refusal.clone()).await;
                    reported.is_err_and(|error| error.kind() == ErrorKind::Unavailable)
                }
                Err(_) => true,
            };
            if should_retry {
                state.event_losses.add(corpus, refusal);
            }
        }
        tokio::time::sleep(REPORT_INTERVAL).await;
    }
}

async fn add_all(state: &AppState) -> Result<(), ApiError> {
    let corpora = client(state, None, UserRole::Viewer).await?.listed_webhook_corpora().await?;
    for corpus in corpora.into_iter().filter_map(|key| CorpusKey::try_from(key).ok()) {
        state.event_losses.add(corpus, String::new());
    }
    Ok(())
}

/// Returns a client with this role in one tenant, or in all.
async fn client(state: &AppState, tenant: Option<&Tenant>, role: UserRole) -> Result<Arc<Cluster>, ApiError> {
    let name = Name::new(REPORTER).map_err(|error| ApiError::internal(&error))?;
    let identity = state.clusters.identity(&name, &Grant { tenant: tenant.cloned(), role });
    state.clusters.client(&identity, None, &tenant.cloned().unwrap_or_default()).await
}
