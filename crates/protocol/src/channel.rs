//! A gRPC channel that can make its calls on behalf of a user.

use std::task::{Context, Poll};

use auth::identity::Identity;
use tonic::{
    body::Body,
    codegen::{
        Service,
        http::{HeaderValue, Request, Response},
    },
    transport::{self, channel::ResponseFuture},
};

use crate::CALLER_METADATA;

/// The separator between a user name and an API token ID. Used in [`CALLER_METADATA`] and in the audit log.
pub const WITH_TOKEN: &str = " with token ";

/// Formats a user as the value of [`CALLER_METADATA`]. `token_id` is set if the user authenticated with an API token.
pub fn caller_name(user: &Identity, token_id: Option<&str>) -> String {
    match token_id {
        Some(id) => format!("{user}{WITH_TOKEN}{id}"),
        None => user.to_string(),
    }
}

/// A connection to a cluster member or a router, created by a [`Dialer`](crate::dialer::Dialer).
///
/// If the dialer acts on behalf of a user, the channel adds the user's identity to every request. Call sites therefore
/// cannot forget to add the identity.
#[derive(Clone, Debug)]
pub struct Channel {
    inner: transport::Channel,
    caller: Option<HeaderValue>,
}

impl Channel {
    pub(crate) fn new(inner: transport::Channel, caller: Option<HeaderValue>) -> Self {
        Self { inner, caller }
    }
}

impl Service<Request<Body>> for Channel {
    type Response = Response<Body>;
    type Error = transport::Error;
    type Future = ResponseFuture;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        if let Some(caller) = &self.caller {
            request.headers_mut().insert(CALLER_METADATA, caller.clone());
        }
        self.inner.call(request)
    }
}
