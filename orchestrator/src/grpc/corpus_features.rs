//! Validates the requested discovery, compaction and indexing settings of a corpus, and merges them with the current
//! settings.

use auth::identity::Role;
use protocol::v1;
use scheduling::{SCALE_FORMAT, State};
use tonic::Status;
use types::{CorpusKey, CorpusSpec, EventSource, IndexSpec};

use super::archive_setting::explain;
use crate::{auth::Caller, node::Node};

/// The settings in a request. `None` keeps the current value.
#[derive(Default)]
pub(super) struct Requested {
    pub(super) has_interval: bool,
    pub(super) adaptive_listing: Option<bool>,
    pub(super) events: Option<v1::EventSource>,
    pub(super) index_percent: Option<u32>,
    pub(super) no_compaction: Option<bool>,
}

/// Sets the requested features in `spec`. `before` holds the corpus's current settings, and is `None` for a new corpus.
pub(super) async fn resolve(
    node: &Node,
    caller: &Caller,
    key: &CorpusKey,
    requested: Requested,
    before: Option<&CorpusSpec>,
    spec: &mut CorpusSpec,
) -> Result<(), Status> {
    merge(requested, before, spec)?;
    if let Some(source) = &spec.events
        && before.is_none_or(|before| before.events != spec.events)
    {
        source.check(&spec.url).map_err(Status::invalid_argument)?;
        if matches!(source, EventSource::Sqs { .. }) {
            node.replica.view.read(|state| authorize_queue(state, caller, key, source))?;
        }
    }
    if spec.events.is_some() || spec.index.is_some() || spec.no_compaction {
        let explain = |status| explain("configure events, the content index or compaction", status);
        node.log_versions.require_format(SCALE_FORMAT).await.map_err(explain)?;
    } else if spec.adaptive_listing {
        spec.adaptive_listing = node.log_versions.is_readable(SCALE_FORMAT).await;
    }
    Ok(())
}

fn merge(requested: Requested, before: Option<&CorpusSpec>, spec: &mut CorpusSpec) -> Result<(), Status> {
    // An unchanged interval must not turn adaptive listing off, because older clients resend the current interval
    // whenever they change another setting.
    spec.adaptive_listing = requested.adaptive_listing.unwrap_or(match before {
        Some(before) if before.listing_interval_ms == spec.listing_interval_ms => before.adaptive_listing,
        Some(_) | None => !requested.has_interval,
    });
    spec.events = match requested.events {
        Some(source) => source.to_source()?,
        None => before.and_then(|before| before.events.clone()),
    };
    spec.index = match requested.index_percent {
        Some(0) => None,
        Some(percent) => Some(IndexSpec::new(percent).map_err(Status::invalid_argument)?),
        None => before.and_then(|before| before.index),
    };
    spec.no_compaction = requested.no_compaction.unwrap_or(before.is_some_and(|before| before.no_compaction));
    Ok(())
}

/// Checks that `caller` may configure a corpus to receive change events from `queue`. This is restricted because
/// workers read and delete the queue's messages.
fn authorize_queue(state: &State, caller: &Caller, key: &CorpusKey, queue: &EventSource) -> Result<(), Status> {
    if caller.role().is_some_and(|role| role != Role::Admin) {
        return Err(Status::permission_denied(
            "choosing an SQS queue requires the admin role, because workers consume it with their own credentials",
        ));
    }
    if caller.tenant().is_some() && state.allowed_prefixes(&key.tenant).is_some() {
        return Err(Status::permission_denied(
            "the tenant is restricted to allowed prefixes, so only an admin of all tenants can choose its SQS queues",
        ));
    }
    if state.corpora().any(|(_, other)| other.key != *key && other.spec.events.as_ref() == Some(queue)) {
        return Err(Status::failed_precondition(
            "another corpus uses this queue, and the two would delete each other's events; create a queue for each corpus",
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::fixtures::state_with;

    #[test]
    fn listing_is_adaptive_unless_the_request_chooses_an_interval() {
        let plain = state_with(&[("red", 0)]).corpora().next().unwrap().1.spec.clone();
        for (before, interval, requested, expected) in [
            (None, 0, None, true),
            (None, 5_000, None, false),
            (None, 60_000, Some(true), true),
            (Some(true), 5_000, None, true),
            (Some(true), 60_000, None, false),
            (Some(true), 5_000, Some(false), false),
            (Some(false), 0, None, false),
        ] {
            let old = |adaptive_listing| CorpusSpec { listing_interval_ms: 5_000, adaptive_listing, ..plain.clone() };
            let mut spec = CorpusSpec { listing_interval_ms: interval.max(5_000), ..plain.clone() };
            let request = Requested { has_interval: interval > 0, adaptive_listing: requested, ..Requested::default() };
            merge(request, before.map(old).as_ref(), &mut spec).unwrap();
            assert_eq!(spec.adaptive_listing, expected, "{before:?} {interval} {requested:?}");
        }
    }
}
