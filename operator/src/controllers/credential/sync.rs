//! Executes a Credential's plan against its cluster and its Secret.

use std::time::Duration;

use crd::{Credential, CredentialRole, CredentialStatus, reason};
use jiff::Timestamp;
use protocol::v1::{self, ApiToken};
use scheduling::Token;
use tokio::time::Instant;
use tracing::info;
use types::Backoff;

use super::{
    issuer::{Issuer, Signer},
    plan::{Desired, Plan, is_suspended, plan},
    secret::{Record, StoredSecret, local_problem},
    token_name,
};
use crate::{
    controllers::outbound::{POLL_INTERVAL, Problem},
    tenant_watch::{self, TenantClient},
};

/// Delay between two tokens of a Credential. Each discarded token takes an entry in the cluster's access ledger, so the
/// delay grows until a later reconcile finds a token in place.
const ISSUE_BACKOFF: Backoff = Backoff::new(Duration::from_secs(10), Duration::from_secs(600));

/// State that is kept between the reconciles of a Credential. Losing it is harmless.
#[derive(Default)]
pub(super) struct History {
    attempts: u32,
    /// Earliest time of the next attempt to issue a token.
    pub(super) next_attempt: Option<Instant>,
    /// Failure of the last attempt.
    failure: Option<Problem>,
    /// ID of the token whose certificate the cluster has accepted.
    probed: Option<String>,
}

/// One reconcile of a Credential.
pub(super) struct Syncer<'a> {
    pub(super) resource: &'a Credential,
    pub(super) client: &'a TenantClient,
    pub(super) issuer: &'a Issuer,
    /// A reason not to issue anything. Tokens are still revoked.
    pub(super) blocker: Option<Problem>,
    pub(super) secret: StoredSecret<'a>,
    pub(super) history: &'a mut History,
    pub(super) status: &'a mut CredentialStatus,
}

impl Syncer<'_> {
    /// Updates the tokens, the Secret and the status, except for its conditions. Returns the requeue delay.
    pub(super) async fn run(mut self) -> Result<Duration, Problem> {
        let (desired, name) = (Desired::of(self.resource)?, token_name(&self.resource.metadata));
        let listed = self.client.managed_tokens().await;
        let mut tokens = listed.map_err(|error| self.blocker.clone().unwrap_or_else(|| self.failed(&error)))?;
        tokens.retain(|token| token.name == name);
        let mut now_ms = 0;
        if !tokens.is_empty() {
            now_ms = self.client.cluster_time_ms().await.map_err(|error| self.failed(&error))?;
        }
        let mut record = self.secret.record(self.issuer);
        // `spec.role` can change between issuing a token and recording it in the status. Both roles with a token use
        // the same key of the Secret.
        let wants_verdicts = self.resource.spec.role == CredentialRole::Verdict;
        record
            .token_id
            .take_if(|id| tokens.iter().any(|token| token.id == *id && token.verdict_only != wants_verdicts));
        let before = plan(&desired, &record, &tokens, now_ms);
        self.revoke_and_record(&before).await?;
        self.secret.check_writable()?;
        self.blocker.take().map_or(Ok(()), Err)?;
        if !before.issue {
            (self.history.attempts, self.history.failure) = (0, None);
            return self.verify(&before, now_ms).await;
        }
        let issued = Box::pin(self.issue(&desired, before.current)).await?;
        let now_ms = issued.created_at_ms;
        let kept = tokens.iter().filter(|token| !before.revoke.contains(&token.id.as_str()));
        let tokens: Vec<ApiToken> = kept.cloned().chain([issued]).collect();
        let after = plan(&desired, &self.secret.record(self.issuer), &tokens, now_ms);
        self.revoke_and_record(&after).await?;
        self.verify(&after, now_ms).await
    }

    /// Revokes the tokens that `plan` drops, and records the others in the status.
    async fn revoke_and_record(&mut self, plan: &Plan<'_>) -> Result<(), Problem> {
        for &id in &plan.revoke {
            self.client.revoke_token(id).await.map_err(|error| self.failed(&error))?;
            info!(token_id = id, "revoked a token");
        }
        let expiry = |token: &ApiToken| Timestamp::from_second(i64::try_from(token.expires_at_ms / 1000).ok()?).ok();
        self.status.secret_name = plan.current.map(|_| self.secret.name.clone());
        self.status.token_id = plan.current.map(|token| token.id.clone());
        self.status.previous_token_id = plan.previous.map(|(id, _)| id.to_owned());
        self.status.expires_at = plan.current.and_then(expiry).map(|time| time.to_string());
        Ok(())
    }

    /// Registers a token and stores it. A write that reports a failure may have succeeded, so only the next reconcile
    /// can decide whether to revoke the token.
    async fn issue(&mut self, desired: &Desired, replaced: Option<&ApiToken>) -> Result<ApiToken, Problem> {
        if self.history.next_attempt.is_some_and(|at| Instant::now() < at) {
            let message = "the last token was issued recently; waiting before issuing another";
            return Err(self
                .history
                .failure
                .clone()
                .unwrap_or_else(|| Problem::new(reason::ROTATION_PENDING, message)));
        }
        let (tenant, lifetime_ms) = (self.client.key().namespace.clone(), desired.lifetime_ms);
        let (digest, data) = self.issuer.generate(&tenant, lifetime_ms, Timestamp::now()).map_err(local_problem)?;
        let record = Record {
            token_id: Some(Token::id(&digest)),
            previous_token_id: replaced.map(|token| token.id.clone()),
            rotate: desired.rotate.clone(),
        };
        self.secret.dry_run(&record, &data).await?;

        let (name, role) = (token_name(&self.resource.metadata), self.issuer.role().to_owned());
        let request = v1::CreateTokenRequest { tenant, sha256: digest.as_bytes().to_vec(), name, role, lifetime_ms };
        let created = self.client.create_token(request).await;
        // A rejected request leaves nothing to revoke.
        if !matches!(created, Err(tenant_watch::Error::Rejected { .. })) {
            self.history.attempts = self.history.attempts.saturating_add(1);
        }
        let stored = match created {
            Ok(token) => self.secret.write(&record, &data).await.map(|()| token),
            Err(error) => Err(self.failed(&error)),
        };
        self.history.next_attempt = Some(Instant::now() + ISSUE_BACKOFF.after(self.history.attempts));
        self.history.failure = stored.as_ref().err().cloned();
        stored
    }

    /// Checks that clients can use the Secret, and returns the requeue delay.
    async fn verify(&mut self, plan: &Plan<'_>, now_ms: u64) -> Result<Duration, Problem> {
        let token = plan.current.ok_or_else(|| self.unusable())?;
        if is_suspended(token) {
            let ApiToken { id, owner, .. } = token;
            let message = format!("token {id} is suspended, because the last recorded role of user {owner} is too low");
            return Err(Problem::new(reason::REQUEST_REFUSED, message));
        }
        if let Issuer::Certificates(signer) = self.issuer {
            Box::pin(self.ensure_certificate(signer, token, now_ms)).await?;
        }
        Ok(plan.previous.map_or(POLL_INTERVAL, |(_, ms)| Duration::from_millis(ms).min(POLL_INTERVAL)))
    }

    /// Replaces an outdated certificate, and checks once that the cluster accepts the stored one.
    async fn ensure_certificate(&mut self, signer: &Signer, token: &ApiToken, now_ms: u64) -> Result<(), Problem> {
        let now = Timestamp::now();
        let load = |secret: &StoredSecret<'_>| signer.load(&token.id, secret.data()?, now);
        if load(&self.secret).is_none() {
            // The server may run a tenant's image, so its times must not extend the lifetime.
            let lifetime_ms = token.expires_at_ms.saturating_sub(now_ms).min(Desired::of(self.resource)?.lifetime_ms);
            let data = signer.sign(&token.id, lifetime_ms, now).map_err(local_problem)?;
            let record = self.secret.record(self.issuer);
            self.history.probed = None;
            self.secret.write(&record, &data).await?;
        }
        if self.history.probed.as_ref() != Some(&token.id) {
            let credentials = load(&self.secret).ok_or_else(|| self.unusable())?;
            let probed = self.client.probe(credentials).await;
            probed.map_err(|error| Problem::of_call(&error, &self.client.key().target, "the role rules"))?;
            self.history.probed = Some(token.id.clone());
        }
        Ok(())
    }

    fn unusable(&self) -> Problem {
        let name = &self.secret.name;
        let message = format!("Secret {name} is invalid just after a write; check mutating webhooks and the CA");
        Problem::new(reason::API_REFUSED, message)
    }

    fn failed(&self, error: &tenant_watch::Error) -> Problem {
        Problem::of_call(error, &self.client.key().target, "Credentials")
    }
}
