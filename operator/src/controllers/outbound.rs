//! Code shared by the controllers for alert destinations and rule feeds. It reads user-supplied Secrets, reports
//! failures and detects drift.

use std::{collections::BTreeMap, sync::Mutex, time::Duration};

use crd::{ConditionType, reason};
use k8s_openapi::{ByteString, api::core::v1::Secret};
use kube::Api;
use protocol::v1;
use tokio::time::Instant;
use types::Lock as _;

use super::ruleset::status::truncate;
use crate::{
    runtime::{Context, Error, Key, conditions::ConditionUpdate},
    tenant_watch::{self, Target},
};

pub(super) use crate::runtime::health::is_temporary;

/// Interval for polling the cluster and the Secrets. The operator cannot watch Secrets, because it lacks permission to
/// list them.
pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(15);
/// Interval for resending an unchanged destination or feed to the orchestrator. Resending restores the secret if a user
/// has changed it with the CLI, and encrypts it again after a key rotation.
const RESEND_INTERVAL: Duration = Duration::from_secs(600);

/// A problem that prevents an alert destination or rule feed from working as specified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Problem {
    pub(crate) reason: &'static str,
    pub(crate) message: String,
}

impl Problem {
    pub(super) fn new(reason: &'static str, message: impl Into<String>) -> Self {
        Self { reason, message: message.into() }
    }

    /// Creates a `Problem` from a failed call to `target`. `subject` is the feature name to use in the message, such as
    /// `alerts` or `feeds`.
    pub(super) fn of_call(error: &tenant_watch::Error, target: &Target, subject: &str) -> Self {
        // These calls write no objects, so a denial does not come from object storage.
        let (reason, message) = error
            .refusal(target, subject)
            .or_else(|| error.transient_reason(target))
            .unwrap_or_else(|| (reason::INVALID_SPEC, format!("{target} rejected the spec: {error}")));
        Self::new(reason, truncate(&message))
    }

    pub(super) fn condition(&self, condition: ConditionType, status: bool) -> ConditionUpdate {
        ConditionUpdate { condition, status: Some(status), reason: self.reason, message: self.message.clone() }
    }
}

/// Returns whether the `error` of a delivery or a poll means that the key of the stored secrets has left the keyring.
/// Sending the secrets again repairs that.
pub(super) fn is_key_lost(error: &str) -> bool {
    error.contains("the keyring lacks the key")
}

/// A Secret that a spec refers to.
pub(super) struct UserSecret {
    /// Path of the spec field that refers to the Secret, such as `spec.urlFrom`.
    pub(super) field: &'static str,
    pub(super) name: String,
    pub(super) data: BTreeMap<String, ByteString>,
}

impl UserSecret {
    pub(super) async fn read(ctx: &Context, namespace: &str, field: &'static str, name: &str) -> Result<Self, Problem> {
        let secrets: Api<Secret> = Api::namespaced(ctx.client.clone(), namespace);
        ctx.metrics.request("get");
        match secrets.get_opt(name).await {
            Ok(Some(secret)) => Ok(Self { field, name: name.to_owned(), data: secret.data.unwrap_or_default() }),
            Ok(None) => {
                let message = format!("{field}: there is no Secret {name} in this namespace; create it");
                Err(Problem::new(reason::SECRET_MISSING, message))
            }
            Err(kube::Error::Api(status)) if status.code == 403 => {
                let message = format!(
                    "{field}: the operator lacks permission to read Secret {name}; use a name listed in the Helm value \
                     rbac.userSecrets, or give the operator's ServiceAccount `get` on this Secret"
                );
                Err(Problem::new(reason::SECRET_FORBIDDEN, message))
            }
            Err(error) => {
                Err(Problem::new(reason::API_REFUSED, Error::api(format!("read Secret {name}"))(error).message()))
            }
        }
    }

    /// Returns the value of `key` without surrounding white space, such as the newline at the end of a file.
    pub(super) fn get(&self, key: &str) -> Result<v1::Secret, Problem> {
        let Self { field, name, data } = self;
        let problem = |text: &str| Problem::new(reason::SECRET_MISSING, format!("{field}: {text}"));
        let value = data.get(key).ok_or_else(|| problem(&format!("Secret {name} has no key {key}; add it")))?;
        match str::from_utf8(&value.0).map(str::trim) {
            Ok("") | Err(_) => Err(problem(&format!("key {key} of Secret {name} is empty or not valid UTF-8"))),
            Ok(text) => Ok(v1::Secret::new(text)),
        }
    }
}

/// Remembers each resource's last request and the settings that it produced in the orchestrator, so that a change to
/// either can be detected.
///
/// Comparing a request directly with the settings would not work, because the orchestrator fills in defaults and never
/// returns secrets.
pub(crate) struct SentRequests<Request, Settings>(Mutex<BTreeMap<Key, (Request, Settings, Instant)>>);

impl<Request: PartialEq, Settings: PartialEq> SentRequests<Request, Settings> {
    pub(super) fn new() -> Self {
        Self(Mutex::default())
    }

    /// Returns whether `request` is already in effect and need not be sent. This is the case if the same request was
    /// sent recently and the orchestrator's `settings` have not changed since.
    pub(super) fn is_applied(&self, key: &Key, request: &Request, settings: &Settings) -> bool {
        let sent = self.0.locked();
        sent.get(key)
            .is_some_and(|last| (&last.0, &last.1) == (request, settings) && last.2.elapsed() < RESEND_INTERVAL)
    }

    pub(super) fn record(&self, key: &Key, request: Request, settings: Settings) {
        self.0.locked().insert(key.clone(), (request, settings, Instant::now()));
    }

    pub(super) fn remove(&self, key: &Key) {
        self.0.locked().remove(key);
    }
}

#[cfg(test)]
impl UserSecret {
    pub(super) fn with(field: &'static str, entries: &[(&str, &[u8])]) -> Self {
        let data = entries.iter().map(|(key, value)| ((*key).to_owned(), ByteString(value.to_vec())));
        Self { field, name: "keys".to_owned(), data: data.collect() }
    }
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;

    #[test]
    fn secret_values_are_trimmed_and_never_quoted_in_errors() {
        let entries: [(&str, &[u8]); 3] = [("file", b"hunter2\n"), ("blank", b" \n"), ("binary", b"hunter2\xff")];
        let secret = UserSecret::with("spec.urlFrom", &entries);
        assert_eq!(secret.get("file").unwrap().expose(), "hunter2");
        assert_eq!(secret.get("url").unwrap_err().message, "spec.urlFrom: Secret keys has no key url; add it");
        for key in ["blank", "binary"] {
            let expected = format!("spec.urlFrom: key {key} of Secret keys is empty or not valid UTF-8");
            assert_eq!(secret.get(key).unwrap_err(), Problem::new(reason::SECRET_MISSING, expected));
        }
    }

    #[test]
    fn request_is_repeated_after_a_change_on_either_side() {
        let (sent, key) = (SentRequests::new(), ("red".to_owned(), "siem".to_owned()));
        assert!(!sent.is_applied(&key, &1, &'a'));
        sent.record(&key, 1, 'a');
        assert_eq!([(1, 'a'), (2, 'a'), (1, 'b')].map(|it| sent.is_applied(&key, &it.0, &it.1)), [true, false, false]);
        sent.remove(&key);
        assert!(!sent.is_applied(&key, &1, &'a'));
    }

    #[test]
    fn failed_calls_have_distinct_reasons() {
        let problem = |code| {
            let error = tenant_watch::Error::Rejected { code, message: "limit reached".to_owned() };
            Problem::of_call(&error, &Target::Orchestrator("main".to_owned()), "alerts")
        };
        assert_eq!(problem(Code::InvalidArgument).reason, reason::INVALID_SPEC);
        assert_eq!(problem(Code::Unimplemented).message, "Orchestrator main is too old to support alerts; upgrade it");
        let waiting = "Orchestrator main refused the request; retrying: limit reached";
        assert_eq!(problem(Code::FailedPrecondition), Problem::new(reason::REQUEST_REFUSED, waiting));
        assert_eq!(problem(Code::PermissionDenied), Problem::new(reason::REQUEST_REFUSED, waiting));
    }

    #[test]
    fn unknown_role_means_an_old_release_and_an_outage_does_not() {
        let target = Target::Orchestrator("main".to_owned());
        let cause = |error: tenant_watch::Error| Problem::of_call(&error, &target, "the role rules").reason;
        let denied = |text: &str| tenant_watch::Error::Rejected { code: Code::PermissionDenied, message: text.into() };
        assert_eq!(cause(denied("unknown role \"rules\"; expected viewer, analyst")), reason::ORCHESTRATOR_TOO_OLD);
        // An old cell behind a new router.
        assert_eq!(cause(denied("invalid dragnet-caller; expected a SPIFFE URI")), reason::ORCHESTRATOR_TOO_OLD);
        let source = Box::new(tonic::Status::unavailable("connection refused"));
        let outage = protocol::client::Error::NoLeader { waited: Duration::ZERO, addresses: String::new(), source };
        assert_eq!(cause(tenant_watch::Error::Unreachable(outage)), reason::ORCHESTRATOR_UNREACHABLE);
    }

    #[test]
    fn only_an_upgrade_or_a_pending_keyring_makes_a_refusal_temporary() {
        let [absent, unreadable] = ["No such file or directory (os error 2)", "Permission denied (os error 13)"]
            .map(|cause| format!("failed to read /keys/current.key: {cause}; check the orchestrator's --keyring"));
        let target = Target::Orchestrator("main".to_owned());
        for (code, message, expected) in [
            (Code::FailedPrecondition, "member 2 is unreachable and may run an older release", "OrchestratorNotReady"),
            (Code::FailedPrecondition, "there is no corpus uploads; add it first", "ReferenceNotFound"),
            (Code::FailedPrecondition, "another corpus uses this queue", "RequestRefused"),
            (Code::NotFound, "tenant red has no corpora, rulesets or approvals", "ReferenceNotFound"),
            (Code::FailedPrecondition, "the orchestrator has no keyring to encrypt secrets", "OrchestratorNotReady"),
            (Code::FailedPrecondition, absent.as_str(), "OrchestratorNotReady"),
            (Code::FailedPrecondition, unreadable.as_str(), "RequestRefused"),
            (Code::FailedPrecondition, "the keyring lacks the key that encrypted the secret", "RequestRefused"),
            (Code::Unimplemented, "", "OrchestratorTooOld"),
        ] {
            let error = tenant_watch::Error::Rejected { code, message: message.to_owned() };
            assert_eq!(Problem::of_call(&error, &target, "alerts").reason, expected);
            assert_eq!(error.transient_reason(&target).unwrap().0, expected);
            assert_eq!(is_temporary(expected), expected == "OrchestratorNotReady");
        }
    }
}
