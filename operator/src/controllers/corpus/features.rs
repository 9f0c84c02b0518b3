//! Converts and checks a Corpus's settings for discovery, compaction, hashes and the content index.

use std::collections::BTreeSet;

use crd::{CorpusSpec, EventSourceKind};
use protocol::v1;

use crate::controllers::ruleset::is_below;

/// Copies the settings for file discovery, compaction, hashes and the content index from `spec` to `request`. If the
/// spec omits change events or the index, the request explicitly disables that feature.
pub(super) fn apply(spec: &CorpusSpec, request: &mut v1::PutCorpusRequest) {
    let kind = match spec.events.as_ref().map(|events| events.source) {
        None => v1::EventSourceKind::Unspecified,
        Some(EventSourceKind::Webhook) => v1::EventSourceKind::Webhook,
        Some(EventSourceKind::Sqs) => v1::EventSourceKind::Sqs,
    };
    request.adaptive_listing = Some(spec.is_listing_adaptive());
    request.events = Some(v1::EventSource { kind: kind.into(), queue_url: queue_of(spec).unwrap_or("").to_owned() });
    request.index_percent = Some(spec.index.as_ref().map_or(0, |index| index.percent.unsigned_abs()));
    request.no_compaction = Some(!spec.compaction);
    request.all_hashes = spec.all_hashes;
    request.read_budget = Some(read_budget(spec.read_budget.as_deref()));
    request.host_pattern = Some(host_pattern(spec.host_pattern.as_deref().unwrap_or_default()));
    // The orchestrator reports them sorted.
    request.gating_rulesets = Some(BTreeSet::from_iter(&spec.gating_rulesets).into_iter().collect());
}

/// Returns a budget as the orchestrator reports it. Invalid text is left for the orchestrator to reject.
fn read_budget(text: Option<&str>) -> String {
    let text = text.unwrap_or_default();
    types::ReadBudget::parse_setting(text).map_or_else(|_| text.to_owned(), protocol::read_budget_text)
}

/// Returns a host pattern as the orchestrator reports it. Invalid text is left for the orchestrator to reject.
fn host_pattern(text: &str) -> String {
    let parsed = types::HostPattern::parse_setting(text);
    parsed.map_or_else(|_| text.to_owned(), |pattern| protocol::host_pattern_text(pattern.as_ref()))
}

fn queue_of(spec: &CorpusSpec) -> Option<&str> {
    spec.events.as_ref()?.queue_url.as_deref()
}

/// Returns whether the orchestrator's copy of a corpus has the requested features.
///
/// `existing` is `None` if the orchestrator predates these features. The result is then `true` unless `wanted` enables
/// change events, the content index or all hashes.
pub(super) fn is_same(wanted: &v1::PutCorpusRequest, existing: Option<&v1::CorpusFeatures>) -> bool {
    let wanted = v1::CorpusFeatures {
        adaptive_listing: existing.is_some() && wanted.adaptive_listing.unwrap_or_default(),
        events: wanted.events.clone().filter(|events| events.kind() != v1::EventSourceKind::Unspecified),
        index_percent: wanted.index_percent.unwrap_or_default(),
        no_compaction: existing.is_some() && wanted.no_compaction.unwrap_or_default(),
        all_hashes: wanted.all_hashes.unwrap_or(existing.is_some_and(|features| features.all_hashes)),
        read_budget: wanted.read_budget.clone().unwrap_or_default(),
        host_pattern: wanted.host_pattern.clone().unwrap_or_default(),
        gating_rulesets: wanted.gating_rulesets.clone().unwrap_or_default().values,
    };
    wanted == existing.cloned().unwrap_or_default()
}

/// Checks that the orchestrator did not ignore a feature in the spec, as older releases do. `stored` is its response.
pub(super) fn check_supported(spec: &CorpusSpec, stored: Option<&v1::CorpusFeatures>) -> Result<(), &'static str> {
    if stored.is_none() && (spec.events.is_some() || spec.index.is_some()) {
        return Err("spec.events and spec.index need a newer release of the Orchestrator; upgrade it, or remove them");
    }
    if spec.all_hashes == Some(true) && !stored.is_some_and(|features| features.all_hashes) {
        return Err("spec.allHashes needs a newer release of the Orchestrator; upgrade it, or remove the field");
    }
    if spec.read_budget.is_some() && stored.is_none_or(|features| features.read_budget.is_empty()) {
        return Err("spec.readBudget needs a newer release of the Orchestrator; upgrade it, or remove the field");
    }
    if !spec.gating_rulesets.is_empty() && stored.is_none_or(|features| features.gating_rulesets.is_empty()) {
        return Err("spec.gatingRulesets needs a newer release of the Orchestrator; upgrade it, or remove the field");
    }
    if spec.host_pattern.is_some() && stored.is_none_or(|features| features.host_pattern.is_empty()) {
        return Err("spec.hostPattern needs a newer release of the Orchestrator; upgrade it, or remove the field");
    }
    Ok(())
}

/// Checks that an administrator has allowed the corpus's SQS queue.
///
/// Otherwise, a user could make workers read and delete the messages of any queue that their credentials can access.
/// The orchestrator cannot check this itself, because the operator sends every request as an admin.
pub(super) fn check_queue(spec: &CorpusSpec, allowed_queues: &[String]) -> Result<(), String> {
    match queue_of(spec).is_none_or(|url| allowed_queues.iter().any(|prefix| is_below(url, prefix))) {
        true => Ok(()),
        false => {
            Err("spec.events.queueUrl is not allowed; ask an administrator to add it to spec.allowedQueues of the \
                      Orchestrator or Site"
                .to_owned())
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    const QUEUE: &str = "https://sqs.test/123/samples";

    fn spec(mut fields: Value) -> CorpusSpec {
        fields["url"] = json!("s3://samples/in");
        serde_json::from_value(fields).unwrap()
    }

    fn request(fields: Value) -> v1::PutCorpusRequest {
        let mut request = v1::PutCorpusRequest::default();
        apply(&spec(fields), &mut request);
        request
    }

    #[test]
    fn settings_are_sent_until_the_cluster_has_them() {
        let all = request(json!({"events": {"source": "SQS", "queueUrl": QUEUE}, "index": {}, "compaction": false}));
        let events = Some(v1::EventSource { kind: v1::EventSourceKind::Sqs.into(), queue_url: QUEUE.to_owned() });
        let with = v1::CorpusFeatures {
            adaptive_listing: true,
            events,
            index_percent: 4,
            no_compaction: true,
            all_hashes: false,
            read_budget: String::new(),
            host_pattern: String::new(),
            gating_rulesets: Vec::new(),
        };
        let without = v1::CorpusFeatures { adaptive_listing: true, ..Default::default() };
        let clusters = [Some(&with), Some(&without), None];
        assert_eq!(clusters.map(|it| is_same(&all, it)), [true, false, false]);
        assert_eq!(clusters.map(|it| is_same(&request(json!({})), it)), [false, true, true]);
    }

    #[test]
    fn all_hashes_follows_the_spec_and_needs_a_newer_orchestrator() {
        let features = |all_hashes| v1::CorpusFeatures { adaptive_listing: true, all_hashes, ..Default::default() };
        let (with, without) = (features(true), features(false));
        let clusters = [Some(&with), Some(&without), None];
        let (on, off) = (json!({"allHashes": true}), json!({"allHashes": false}));
        assert_eq!(request(json!({})).all_hashes, None, "the orchestrator keeps the setting, or applies its default");
        assert_eq!(clusters.map(|it| is_same(&request(json!({})), it)), [true; 3]);
        assert_eq!(clusters.map(|it| is_same(&request(on.clone()), it)), [true, false, false]);
        assert_eq!(clusters.map(|it| is_same(&request(off.clone()), it)), [false, true, true]);
        let too_old = Err("spec.allHashes needs a newer release of the Orchestrator; upgrade it, or remove the field");
        assert_eq!(clusters.map(|it| check_supported(&spec(on.clone()), it)), [Ok(()), too_old, too_old]);
        assert_eq!(clusters.map(|it| check_supported(&spec(off.clone()), it)), [Ok(()); 3]);
    }

    #[test]
    fn read_budget_is_compared_by_value_and_needs_a_newer_orchestrator() {
        let without = v1::CorpusFeatures { adaptive_listing: true, ..Default::default() };
        let with = v1::CorpusFeatures { read_budget: "2GiB".to_owned(), ..without.clone() };
        let (clusters, fields) = ([Some(&with), Some(&without)], json!({"readBudget": "2048Mi"}));
        assert_eq!(clusters.map(|it| is_same(&request(fields.clone()), it)), [true, false]);
        assert_eq!(clusters.map(|it| is_same(&request(json!({})), it)), [false, true]);
        assert_eq!(clusters.map(|it| check_supported(&spec(fields.clone()), it).is_ok()), [true, false]);
    }

    #[test]
    fn host_pattern_is_compared_in_its_stored_form_and_needs_a_newer_orchestrator() {
        let without = v1::CorpusFeatures { adaptive_listing: true, ..Default::default() };
        let with = v1::CorpusFeatures { host_pattern: "{host}/".to_owned(), ..without.clone() };
        let (clusters, fields) = ([Some(&with), Some(&without)], json!({"hostPattern": "{host}/**"}));
        assert_eq!(clusters.map(|it| is_same(&request(fields.clone()), it)), [true, false]);
        assert_eq!(clusters.map(|it| is_same(&request(json!({})), it)), [false, true]);
        assert_eq!(clusters.map(|it| check_supported(&spec(fields.clone()), it).is_ok()), [true, false]);
    }

    #[test]
    fn listing_is_adaptive_unless_an_interval_is_chosen() {
        let cases = [
            json!({}),
            json!({"listingInterval": "1m"}),
            json!({"listingInterval": "1m", "adaptiveListing": true}),
            json!({"adaptiveListing": false}),
        ];
        assert_eq!(cases.map(|it| request(it).adaptive_listing), [true, false, true, false].map(Some));
    }

    #[test]
    fn queue_must_be_allowed() {
        let queued = spec(json!({"events": {"source": "SQS", "queueUrl": QUEUE}}));
        let allows = |prefix: &str| check_queue(&queued, &[prefix.to_owned()]).is_ok();
        assert_eq!([QUEUE, "https://sqs.test/123", "https://sqs.test/12"].map(allows), [true, true, false]);
        assert!(check_queue(&queued, &[]).unwrap_err().contains("spec.allowedQueues"));
        assert_eq!(check_queue(&spec(json!({"events": {"source": "Webhook"}})), &[]), Ok(()));
    }
}
