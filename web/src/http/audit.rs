//! Describes a refused request for the audit log. The URI and the headers are left out, as they can hold secrets.

use axum::http::{Method, request::Parts};
use client::tokens::TokenSecret;
use protocol::v1;
use types::Tenant;

use super::Peer;
use crate::{
    AppState,
    api::PREFIX,
    login::{self, Authenticated},
    refusals::Refusal,
};

const STANDARD_METHODS: [&str; 7] = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"];

/// The sender of a request, as far as it is known.
pub(super) enum Sender {
    Anonymous,
    RejectedToken(TokenSecret),
    User(Authenticated),
}

/// The parts of a request that an audit record may contain.
pub(super) struct RequestSummary {
    pub(super) peer: Peer,
    pub(super) sender: Sender,
    method: &'static str,
    /// The tenant in the path. It only selects one of the user's grants.
    pub(super) tenant: Option<Tenant>,
}

impl RequestSummary {
    pub(super) fn new(request: &Parts, peer: Peer) -> Self {
        let path = request.uri.path().strip_prefix(PREFIX).and_then(|path| path.strip_prefix("/tenants/"));
        let tenant = path.and_then(|path| path.split('/').next()?.parse().ok());
        Self { peer, sender: Sender::Anonymous, method: method_name(&request.method), tenant }
    }

    /// Queues the audit record of a refusal. `route` is the path template.
    pub(super) fn record(&self, state: &AppState, route: &str, refusal: Refusal) {
        let (tenant, caller) = self.caller(state).unwrap_or_else(|| (None, "anonymous".to_owned()));
        let (call, about) = (refusal.check.call().to_owned(), self.about(route, &refusal));
        state.refusals.add(tenant, v1::WebRefusal { caller, call, about, reason: refusal.reason, count: 1 });
    }

    fn caller(&self, state: &AppState) -> Option<(Option<Tenant>, String)> {
        match &self.sender {
            Sender::Anonymous => None,
            Sender::RejectedToken(secret) => login::expired_role(state, secret)
                .map(|_| (Some(secret.tenant().clone()), format!("expired token {}", secret.id()))),
            Sender::User(user) => {
                let grant = self.tenant.as_ref().and_then(|tenant| user.grant_for(tenant)).or(user.grants.first())?;
                let identity = state.clusters.identity(&user.name, grant);
                Some((grant.tenant.clone(), protocol::caller_name(&identity, user.token_id())))
            }
        }
    }

    fn about(&self, route: &str, refusal: &Refusal) -> String {
        let request = format!("{} {route} from {}", self.method, self.peer.0);
        match (&refusal.user, &self.sender) {
            (Some(user), _) => format!("{request}, user {user}"),
            (None, Sender::RejectedToken(secret)) => format!("{request}, token {}", secret.id()),
            (None, Sender::Anonymous | Sender::User(_)) => request,
        }
    }
}

fn method_name(method: &Method) -> &'static str {
    STANDARD_METHODS.into_iter().find(|name| *name == method.as_str()).unwrap_or("OTHER")
}

#[cfg(test)]
mod tests {
    use axum::http::Request;

    use super::*;
    use crate::refusals::Check;

    #[test]
    fn record_names_a_token_by_its_id_and_omits_the_uri() {
        let text = format!("dgnt_red_{}", "0a".repeat(32));
        let request = Request::builder().method("SECRET").uri(format!("/api/v1/tenants/red/hunts?token={text}"));
        let mut summary = RequestSummary::new(&request.body(()).unwrap().into_parts().0, Peer([127, 0, 0, 1].into()));
        assert_eq!(summary.tenant, "red".parse().ok());
        let mut refusal = Refusal { check: Check::Authenticate, reason: String::new(), user: None };
        assert_eq!(summary.about("/route", &refusal), "OTHER /route from 127.0.0.1");

        let secret: TokenSecret = text.parse().unwrap();
        summary.sender = Sender::RejectedToken(secret.clone());
        assert_eq!(summary.about("/route", &refusal), format!("OTHER /route from 127.0.0.1, token {}", secret.id()));
        refusal.user = "oncall".parse().ok();
        assert_eq!(summary.about("/route", &refusal), "OTHER /route from 127.0.0.1, user oncall");
    }
}
