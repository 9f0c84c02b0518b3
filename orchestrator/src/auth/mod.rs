//! Configures authentication on the gRPC port, and authorizes changes to corpora. `admission` checks each call.

mod approvals;

use std::sync::Arc;

use admission::Forwarding;
use tonic::service::Routes;

use crate::config::{Access, Config};

pub(crate) use admission::{Authenticator, Caller, RequestContext, admit, server};
pub(crate) use approvals::Approvals;

/// Returns the authenticator that `config` selects.
pub(crate) fn authenticator(config: &Config) -> Result<Arc<Authenticator>, auth::credentials::Error> {
    Authenticator::new(config.credentials.as_deref(), config.access == Access::Both, config.local_auth.as_deref())
}

/// Wraps `routes` with authorization and request limits.
pub(crate) fn authorize(routes: Routes) -> Routes {
    admission::authorize(routes, Forwarding::Accepted)
}
