//! Checks whether the API server calls the admission webhook. If the API server cannot reach the operator, invalid
//! rules are silently accepted.
//!
//! Counting incoming calls would not work: any replica may receive them, and a firewall may be added later. Instead,
//! the operator sends a dry-run patch that would give an existing resource invalid rules. If the patch succeeds, the
//! webhook was not called.

use std::{sync::Mutex, time::Duration};

use crd::YaraRuleset;
use kube::{
    Api, ResourceExt as _,
    api::{Patch, PatchParams},
};
use serde_json::{Value, json};
use tokio::time::Instant;
use tracing::{debug, warn};
use types::Lock as _;

use crate::runtime::Context;

/// Interval between probes. Each probe checks whether the API server calls the admission webhook.
pub(crate) const PROBE_INTERVAL: Duration = Duration::from_secs(600);

/// Prefix of the error message that the API server returns when the webhook denies a request.
const DENIED: &str = "admission webhook \"yararulesets.dragnet.dev\" denied";

/// A hint that is appended to the `RulesValid` message if the API server does not call the webhook.
pub(crate) const NOT_CALLED_HINT: &str = "; the API server does not call the webhook, so kubectl apply reports no rule errors: allow it to reach \
     webhook.port on the operator's pods, or set webhook.hostNetwork";

#[derive(Debug, Default)]
pub(crate) struct WebhookProbe(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    last_probe: Option<Instant>,
    /// Whether the API server calls the webhook, or `None` if this is not known.
    is_called: Option<bool>,
}

impl WebhookProbe {
    /// Returns whether the webhook is known not to be called.
    pub(crate) fn is_bypassed(&self) -> bool {
        self.0.locked().is_called == Some(false)
    }

    /// Checks whether the API server calls the webhook, by sending a dry-run patch for `ruleset`. Does nothing if no
    /// check is due. Returns whether the result differs from the previous check.
    pub(crate) async fn probe(&self, ruleset: &YaraRuleset, ctx: &Context) -> bool {
        {
            let mut state = self.0.locked();
            if !ctx.settings.webhook || state.last_probe.is_some_and(|at| at.elapsed() < PROBE_INTERVAL) {
                return false;
            }
            state.last_probe = Some(Instant::now());
        }
        let found = is_webhook_called(ruleset, ctx).await;
        let mut state = self.0.locked();
        let changed = found.is_some() && state.is_called != found;
        if changed && found == Some(false) {
            warn!(
                "the API server does not call the webhook; rules are accepted unchecked, and errors appear only in \
                 their status"
            );
        }
        state.is_called = found.or(state.is_called);
        changed
    }
}

/// Returns a spec that the webhook can reject even while the compiler is busy, because the error needs no compilation:
/// two files have the same YARA namespace.
pub(crate) fn invalid_spec() -> Value {
    let source = |name: &str| json!({ "name": name, "inline": "rule a { condition: true }" });
    json!({ "feed": null, "skipInvalid": false, "sources": [source("asked.yar"), source("asked.yara")] })
}

async fn is_webhook_called(ruleset: &YaraRuleset, ctx: &Context) -> Option<bool> {
    let broken = json!({ "spec": invalid_spec() });
    let api: Api<YaraRuleset> = Api::namespaced(ctx.client.clone(), &ruleset.namespace().unwrap_or_default());
    let params = PatchParams { dry_run: true, ..PatchParams::default() };
    ctx.metrics.request("patch");
    match api.patch(&ruleset.name_any(), &params, &Patch::Merge(&broken)).await {
        // Success proves nothing if the resource is being deleted, because the webhook then allows any change.
        Ok(written) => written.metadata.deletion_timestamp.is_none().then_some(false),
        Err(kube::Error::Api(status)) if status.message.contains(DENIED) => Some(true),
        Err(error) => {
            debug!(%error, "failed to check whether the webhook is called");
            None
        }
    }
}
