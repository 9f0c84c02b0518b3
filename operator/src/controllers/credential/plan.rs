//! Decides which of a Credential's tokens to keep, and whether to issue another.

use crd::{Credential, Span, reason};
use kube::ResourceExt as _;
use protocol::v1::ApiToken;

use super::secret::{ROTATE, Record};
use crate::controllers::outbound::Problem;

/// The rotation settings of a Credential.
#[derive(Clone, Debug)]
pub(super) struct Desired {
    pub(super) lifetime_ms: u64,
    pub(super) overlap_ms: u64,
    /// Value of the Credential's [`ROTATE`] annotation.
    pub(super) rotate: Option<String>,
}

impl Desired {
    pub(super) fn of(resource: &Credential) -> Result<Self, Problem> {
        let millis = |field: &str, span: &Span| match span.duration() {
            Ok(duration) => Ok(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)),
            Err(error) => Err(Problem::new(reason::INVALID_SPEC, format!("{field}: {error}"))),
        };
        let lifetime_ms = millis("spec.lifetime", &resource.spec.lifetime)?;
        let overlap_ms = match &resource.spec.overlap {
            Some(overlap) => millis("spec.overlap", overlap)?,
            None => lifetime_ms / 3,
        };
        Ok(Self { lifetime_ms, overlap_ms, rotate: resource.annotations().get(ROTATE).cloned() })
    }
}

#[derive(Debug)]
pub(super) struct Plan<'a> {
    /// The token in the Secret, if the cluster lists it.
    pub(super) current: Option<&'a ApiToken>,
    /// ID of the token that `current` replaced, and the milliseconds until the overlap ends.
    pub(super) previous: Option<(&'a str, u64)>,
    /// IDs of all other tokens.
    pub(super) revoke: Vec<&'a str>,
    pub(super) issue: bool,
}

/// Compares the Secret's `record` with the Credential's `tokens` in the cluster.
///
/// `now_ms` must be the cluster's time. By a clock that is far ahead, each new token would already be due for rotation.
pub(super) fn plan<'a>(desired: &Desired, record: &Record, tokens: &'a [ApiToken], now_ms: u64) -> Plan<'a> {
    let ids = || tokens.iter().map(|token| token.id.as_str());
    let Some(current) = tokens.iter().find(|token| Some(&token.id) == record.token_id.as_ref()) else {
        return Plan { current: None, previous: None, revoke: ids().collect(), issue: true };
    };
    let others = || ids().filter(|id| *id != current.id);
    let remaining_ms = current.created_at_ms.saturating_add(desired.overlap_ms).saturating_sub(now_ms);
    let previous = others().find(|id| remaining_ms > 0 && Some(*id) == record.previous_token_id.as_deref());
    let is_due = current.expires_at_ms.saturating_sub(now_ms) <= desired.overlap_ms
        || current.expires_at_ms.saturating_sub(current.created_at_ms) != desired.lifetime_ms
        || (desired.rotate.is_some() && desired.rotate != record.rotate);
    Plan {
        current: Some(current),
        previous: previous.map(|id| (id, remaining_ms)),
        revoke: others().filter(|id| Some(*id) != previous).collect(),
        issue: is_due && !is_suspended(current),
    }
}

/// Returns whether a token is unusable because its owner's role was lowered. A replacement would be unusable too.
pub(super) fn is_suspended(token: &ApiToken) -> bool {
    token.effective_role == "none"
}
