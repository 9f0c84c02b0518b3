//! Applies token commands, and answers queries about tokens.

use std::sync::Arc;

use types::{Digest, Tenant};

use super::{State, malformed};
use crate::{
    Rejection, Token, TokenCommand,
    token::{MAX_TOKENS, MAX_TOKENS_PER_OWNER, Tokens},
};

impl State {
    /// Returns a tenant's tokens, sorted by digest. They may have expired.
    pub fn tokens(&self, tenant: &Tenant) -> impl Iterator<Item = (&Digest, &Token)> {
        self.tokens.get(tenant).into_iter().flat_map(|tokens| tokens.iter())
    }

    /// Returns the token with this digest. It may have expired.
    pub fn token(&self, tenant: &Tenant, digest: &Digest) -> Option<&Token> {
        self.tokens.get(tenant)?.get(digest)
    }

    pub(super) fn apply_token(&mut self, command: TokenCommand) -> Result<(), Rejection> {
        command.check().map_err(malformed)?;
        let tenant = command.tenant().clone();
        let valid = self.tokens(&tenant).filter(|(_, token)| !token.is_expired(self.now));
        let mut tokens: Tokens = valid.map(|(digest, token)| (*digest, token.clone())).collect();
        match command {
            TokenCommand::Create { tenant: _, digest, name, owner, role, lifetime_ms, ingest_only, verdict_only } => {
                let (created_at, expires_at) = (self.now, self.now.plus_ms(lifetime_ms));
                add(
                    &mut tokens,
                    digest,
                    Token { name, owner, role, created_at, expires_at, ingest_only, verdict_only },
                )?;
            }
            TokenCommand::Revoke { tenant: _, digest } => {
                tokens.remove(&digest).ok_or(Rejection::UnknownToken)?;
            }
        }
        if tokens.is_empty() {
            self.tokens.remove(&tenant);
        } else {
            self.tokens.insert(tenant, Arc::new(tokens));
        }
        Ok(())
    }
}

fn add(tokens: &mut Tokens, digest: Digest, new: Token) -> Result<(), Rejection> {
    let is_same = |old: &Token| {
        (&old.name, &old.owner, &old.role, old.ingest_only) == (&new.name, &new.owner, &new.role, new.ingest_only)
            && old.verdict_only == new.verdict_only
    };
    if tokens.get(&digest).is_some_and(is_same) {
        return Ok(());
    }
    // Reject a duplicate ID. An ID is a prefix of a digest that the client supplies, so a client could deliberately
    // collide with another user's token.
    if tokens.keys().any(|other| other.as_bytes()[..8] == digest.as_bytes()[..8]) {
        return Err(malformed("another token has the same ID".to_owned()));
    }
    let owned = tokens.values().filter(|token| token.owner == new.owner).count();
    if tokens.len() >= MAX_TOKENS || owned >= MAX_TOKENS_PER_OWNER {
        return Err(Rejection::TooManyTokens);
    }
    tokens.insert(digest, new);
    Ok(())
}
