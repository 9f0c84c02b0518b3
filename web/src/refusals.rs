//! Records the requests that the web server itself refuses in the cluster's audit log.
//!
//! Refusals are counted in a bounded map and sent in batches, so requests never wait for the cluster.

use std::{collections::BTreeMap, sync::Mutex, time::Duration};

use client::ErrorKind;
use futures::future::join_all;
use protocol::{MAX_WEB_REFUSALS, WEB_CALLS, v1};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use types::{Lock as _, Name, Tenant};

use crate::AppState;

const REPORT_INTERVAL: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(60);
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// Time allowed at shutdown for the last report.
const FINAL_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of separately counted keys. With one more for each call, they fit in one request.
const MAX_KEYS: usize = MAX_WEB_REFUSALS - WEB_CALLS.len();
/// The caller under which refusals beyond [`MAX_KEYS`] are counted.
const OTHER_CALLERS: &str = "other callers";

/// The check that refused a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Check {
    Authenticate,
    Login,
    Authorize,
    Origin,
    RateLimit,
    UploadQuota,
}

impl Check {
    /// Returns the name of the call in the audit log.
    pub(crate) fn call(self) -> &'static str {
        match self {
            Self::Authenticate => "Web/Authenticate",
            Self::Login => "Web/Login",
            Self::Authorize => "Web/Authorize",
            Self::Origin => "Web/Origin",
            Self::RateLimit => "Web/RateLimit",
            Self::UploadQuota => "Web/UploadQuota",
        }
    }
}

/// A response extension that makes the middleware record the refusal.
#[derive(Clone, Debug)]
pub(crate) struct Refusal {
    pub(crate) check: Check,
    pub(crate) reason: String,
    /// The name of the refused user, if the request is not authenticated.
    pub(crate) user: Option<Name>,
}

/// A tenant, or `None` for the whole cluster; a caller; and a call.
type Key = (Option<Tenant>, String, String);

/// The refusals that have yet to be reported.
#[derive(Default)]
pub(crate) struct Refusals(Mutex<BTreeMap<Key, v1::WebRefusal>>);

impl Refusals {
    /// Counts a refusal. Only the first one with the same tenant, caller and call keeps its details.
    pub(crate) fn add(&self, tenant: Option<Tenant>, mut refusal: v1::WebRefusal) {
        let mut counts = self.0.locked();
        let mut key = (tenant, refusal.caller.clone(), refusal.call.clone());
        if counts.len() >= MAX_KEYS && !counts.contains_key(&key) {
            refusal.caller = OTHER_CALLERS.to_owned();
            key = (None, refusal.caller.clone(), refusal.call.clone());
        }
        let count = refusal.count;
        counts.entry(key).and_modify(|first| first.count = first.count.saturating_add(count)).or_insert(refusal);
    }

    fn take(&self) -> BTreeMap<Option<Tenant>, Vec<v1::WebRefusal>> {
        let (counts, mut batches) = (std::mem::take(&mut *self.0.locked()), BTreeMap::<_, Vec<_>>::new());
        for ((tenant, _, _), refusal) in counts {
            batches.entry(tenant).or_default().push(refusal);
        }
        batches
    }
}

/// Reports refusals until `drained` is cancelled, and then once more.
pub(crate) async fn report_loop(state: &AppState, drained: &CancellationToken) {
    let reporting = async {
        let mut delay = REPORT_INTERVAL;
        while drained.run_until_cancelled(sleep(delay)).await.is_some() {
            delay = if report_all(state).await { REPORT_INTERVAL } else { (delay * 2).min(MAX_BACKOFF) };
        }
        report_all(state).await;
    };
    let deadline = async {
        drained.cancelled().await;
        sleep(FINAL_TIMEOUT).await;
    };
    tokio::select! {
        () = reporting => {}
        () = deadline => tracing::warn!("timed out recording the last refusals in the audit log"),
    }
    state.refusals.take().into_values().flatten().for_each(log_unrecorded);
}

/// Sends one batch for each tenant. Returns false if the next report should be delayed.
async fn report_all(state: &AppState) -> bool {
    let reports = state.refusals.take().into_iter().map(|(tenant, batch)| report(state, tenant, batch));
    join_all(reports).await.into_iter().all(|is_done| is_done)
}

async fn report(state: &AppState, tenant: Option<Tenant>, batch: Vec<v1::WebRefusal>) -> bool {
    let request = state.clusters.own().record_refusals(tenant.as_ref(), batch.clone());
    let is_temporary = match timeout(REPORT_TIMEOUT, request).await {
        Ok(Ok(())) => return true,
        Ok(Err(error)) => matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Unsupported),
        Err(_) => true,
    };
    for refusal in batch {
        match (is_temporary, &tenant) {
            (true, _) => state.refusals.add(tenant.clone(), refusal),
            // The site may not have this tenant.
            (false, Some(_)) => state.refusals.add(None, refusal),
            (false, None) => log_unrecorded(refusal),
        }
    }
    !is_temporary
}

fn log_unrecorded(v1::WebRefusal { caller, call, about, reason, count }: v1::WebRefusal) {
    tracing::warn!(audit = true, caller, call, about, reason, count, "failed to record a refusal in the audit log");
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHECKS: [Check; 6] =
        [Check::Authenticate, Check::Login, Check::Authorize, Check::Origin, Check::RateLimit, Check::UploadQuota];

    fn refusal(caller: &str, check: Check, about: &str) -> v1::WebRefusal {
        let [caller, call, about] = [caller, check.call(), about].map(str::to_owned);
        v1::WebRefusal { caller, call, about, reason: String::new(), count: 1 }
    }

    #[test]
    fn cluster_accepts_every_call() {
        assert_eq!(CHECKS.map(Check::call), WEB_CALLS);
    }

    #[test]
    fn repeated_refusals_keep_the_first_details() {
        let (refusals, red) = (Refusals::default(), "red".parse::<Tenant>().ok());
        for (tenant, about) in [(&red, "first"), (&red, "second"), (&None, "third")] {
            refusals.add(tenant.clone(), refusal("a", Check::Origin, about));
        }
        let twice = v1::WebRefusal { count: 2, ..refusal("a", Check::Origin, "first") };
        let expected = [(None, vec![refusal("a", Check::Origin, "third")]), (red, vec![twice])];
        assert_eq!(refusals.take(), BTreeMap::from(expected));
        assert!(refusals.take().is_empty());
    }

    #[test]
    fn many_callers_fit_in_one_request_and_are_all_counted() {
        let refusals = Refusals::default();
        for caller in 0..1000 {
            for check in CHECKS {
                refusals.add(None, refusal(&caller.to_string(), check, ""));
            }
        }
        let batch = refusals.take().remove(&None).unwrap();
        assert_eq!((batch.len(), batch.iter().map(|refusal| refusal.count).sum::<u64>()), (MAX_WEB_REFUSALS, 6000));
    }
}
