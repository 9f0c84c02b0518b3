//! Builds the request for a Corpus's [`CorpusPatch`], and compares the patch with the cluster's copy.

use crd::{Corpus, CorpusSpec};
use protocol::{corpus_settings, v1};
use types::{ArchiveLimits, ArchivePatch, CorpusPatch};

use crate::controllers::ruleset::is_below;

/// Returns the request that saves a corpus, without its key.
///
/// It asks for archives explicitly if the corpus `is_new`, because a new cluster with a member that has not started yet
/// would otherwise leave them unopened for good. Such a cluster rejects this request for now.
pub(super) fn request(url: &str, wanted: &CorpusPatch, is_new: bool) -> v1::PutCorpusRequest {
    let archives = wanted.archives.or(is_new.then_some(ArchivePatch::On(ArchiveLimits::DEFAULT)));
    v1::PutCorpusRequest::new(url.to_owned(), CorpusPatch { archives, ..wanted.clone() })
}

/// Returns whether the orchestrator's copy of a corpus has the wanted location and settings.
pub(super) fn is_same(url: &str, wanted: &CorpusPatch, existing: &v1::Corpus) -> bool {
    let (stored, mut wanted) = (existing.spec(), wanted.clone());
    if existing.features.is_none() {
        (wanted.adaptive_listing, wanted.no_compaction) = (None, None);
    }
    url == stored.url && wanted.apply(stored.clone()) == Ok(stored)
}

/// Returns whether `existing` must be deleted to apply a new `spec.url`, which the orchestrator would reject.
///
/// Only a corpus that this resource has registered, and that has no results to lose, is deleted.
pub(super) fn is_url_corrected(corpus: &Corpus, existing: &v1::Corpus) -> bool {
    let is_ours = corpus.status.as_ref().is_some_and(|status| status.orchestrator.is_some() || status.site.is_some());
    let is_empty = existing.files == 0 && existing.gone_files == 0 && existing.segments == 0;
    existing.url != corpus.spec.url && is_ours && is_empty
}

/// Checks that the orchestrator did not ignore a setting, as older releases do.
pub(super) fn check_supported(wanted: &CorpusPatch, stored: &types::CorpusSpec) -> Result<(), String> {
    let Some(setting) = corpus_settings::ignored(wanted, stored)?.pop() else { return Ok(()) };
    if setting == "datasets" {
        // Every release stores the names.
        return Err(
            "the roles in spec.datasets need a newer release of the Orchestrator; upgrade it, or remove :good and :bad"
                .to_owned(),
        );
    }
    let setting = match setting {
        "max_container_bytes" => "archives.max_container_size",
        "scan_large_files" => "archives.scan_large_files",
        other => other,
    };
    let capitalize =
        |(at, word): (usize, &str)| if at == 0 { word.to_owned() } else { word[..1].to_uppercase() + &word[1..] };
    let field: String = setting.split('_').enumerate().map(capitalize).collect();
    Err(format!("spec.{field} needs a newer release of the Orchestrator; upgrade it, or remove the field"))
}

/// Checks that an administrator has allowed the corpus's SQS queue.
///
/// Otherwise, a user could make workers read and delete the messages of any queue that their credentials can access.
/// The orchestrator cannot check this itself, because the operator sends every request as an admin.
pub(super) fn check_queue(spec: &CorpusSpec, allowed_queues: &[String]) -> Result<(), String> {
    let queue = spec.events.as_ref().and_then(|events| events.queue_url.as_deref());
    match queue.is_none_or(|url| allowed_queues.iter().any(|prefix| is_below(url, prefix))) {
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
    use specs::corpus::patch;

    use super::*;

    const URL: &str = "s3://samples/in";

    #[test]
    fn only_an_own_corpus_without_files_is_recreated_at_a_new_url() {
        let mut corpus = Corpus::new("in", serde_json::from_value(json!({ "url": URL })).unwrap());
        let mistyped = v1::Corpus { url: "s3://sampels/in".to_owned(), ..v1::Corpus::default() };
        assert!(!is_url_corrected(&corpus, &mistyped), "a user created it");
        corpus.status.get_or_insert_default().orchestrator = Some("main".to_owned());
        assert!(is_url_corrected(&corpus, &mistyped));
        for kept in [
            v1::Corpus { url: URL.to_owned(), ..mistyped.clone() },
            v1::Corpus { files: 1, ..mistyped.clone() },
            v1::Corpus { gone_files: 1, ..mistyped.clone() },
            v1::Corpus { segments: 1, ..mistyped },
        ] {
            assert!(!is_url_corrected(&corpus, &kept), "{kept:?}");
        }
    }
    const QUEUE: &str = "https://sqs.test/123/samples";

    fn spec(mut fields: Value) -> CorpusSpec {
        fields["url"] = json!(URL);
        serde_json::from_value(fields).unwrap()
    }

    fn wanted(fields: Value) -> CorpusPatch {
        patch(&spec(fields)).unwrap()
    }

    fn corpus(features: Option<&v1::CorpusFeatures>) -> v1::Corpus {
        let (url, features) = (URL.to_owned(), features.cloned());
        v1::Corpus { url, max_file_bytes: 512 << 20, listing_interval_ms: 300_000, features, ..Default::default() }
    }

    fn has(wanted: &CorpusPatch, features: Option<&v1::CorpusFeatures>) -> bool {
        is_same(URL, wanted, &corpus(features))
    }

    fn supports(wanted: &CorpusPatch, features: Option<&v1::CorpusFeatures>) -> Result<(), String> {
        check_supported(wanted, &corpus(features).spec())
    }

    #[test]
    fn location_limits_and_lists_are_compared() {
        assert!(!is_same("s3://other", &wanted(json!({})), &corpus(None)));
        for fields in [json!({"maxFileSize": "1Mi"}), json!({"datasets": ["a"]}), json!({"exclude": ["a"]})] {
            assert!(!has(&wanted(fields), None));
        }
        assert!(patch(&spec(json!({"maxFileSize": "much"}))).unwrap_err().contains("spec.maxFileSize"));
    }

    #[test]
    fn archives_follow_the_spec_and_are_requested_for_a_new_corpus() {
        let limits = [Some(ArchiveLimits::DEFAULT), Some(ArchiveLimits::MAX), None];
        let corpora = limits.map(|limits| v1::Corpus { archives: limits.map(Into::into), ..corpus(None) });
        let highest =
            json!({"maxDepth": 64, "maxMembers": 10_000_000, "maxTotalSize": "1Ti", "maxContainerSize": "1Ti"});
        for (archives, requested, same) in [
            (json!(null), limits[0], [true; 3]),
            (json!({}), limits[0], [true, false, false]),
            (highest, limits[1], [false, true, false]),
            (json!({"enabled": false, "maxDepth": 2}), None, [false, false, true]),
        ] {
            let wanted = wanted(json!({"archives": archives}));
            assert_eq!(request(URL, &wanted, true).archives.unwrap().to_limits().unwrap(), requested);
            assert_eq!(request(URL, &wanted, false).archives.is_none(), archives.is_null());
            assert_eq!(corpora.each_ref().map(|it| is_same(URL, &wanted, it)), same, "{archives}");
        }
        let zero = patch(&spec(json!({"archives": {"maxTotalSize": "0"}})));
        assert_eq!(zero.unwrap_err(), "spec.archives.maxTotalSize is out of range");
    }

    #[test]
    fn container_size_is_off_if_omitted_and_needs_a_newer_orchestrator() {
        let corpora = [32 << 30, 0].map(|max_container_bytes| {
            let limits = ArchiveLimits { max_container_bytes, ..ArchiveLimits::DEFAULT };
            v1::Corpus { archives: Some(limits.into()), ..corpus(None) }
        });
        let (on, off) = (wanted(json!({"archives": {"maxContainerSize": "32Gi"}})), wanted(json!({"archives": {}})));
        assert_eq!(corpora.each_ref().map(|it| is_same(URL, &on, it)), [true, false]);
        assert_eq!(corpora.each_ref().map(|it| is_same(URL, &off, it)), [false, true]);
        let error = check_supported(&on, &corpora[1].spec()).unwrap_err();
        assert!(error.starts_with("spec.archives.maxContainerSize needs a newer release"), "{error}");
    }

    #[test]
    fn large_files_need_a_newer_orchestrator() {
        let on = wanted(json!({"archives": {"scanLargeFiles": true}}));
        let stored = |max_container_bytes, scan_large_files| {
            let limits = ArchiveLimits { max_container_bytes, scan_large_files, ..ArchiveLimits::DEFAULT };
            v1::Corpus { archives: Some(limits.into()), ..corpus(None) }
        };
        assert_eq!(check_supported(&on, &stored(32 << 30, true).spec()), Ok(()));
        for older in [stored(32 << 30, false), stored(0, false)] {
            assert!(!is_same(URL, &on, &older));
            let error = check_supported(&on, &older.spec()).unwrap_err();
            assert!(error.starts_with("spec.archives.scanLargeFiles needs a newer release"), "{error}");
        }
    }

    #[test]
    fn settings_are_sent_until_the_cluster_has_them() {
        let all = wanted(json!({"events": {"source": "SQS", "queueUrl": QUEUE}, "index": {}, "compaction": false}));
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
            dataset_roles: None,
        };
        let without = v1::CorpusFeatures { adaptive_listing: true, ..Default::default() };
        let clusters = [Some(&with), Some(&without), None];
        assert_eq!(clusters.map(|it| has(&all, it)), [true, false, false]);
        assert_eq!(clusters.map(|it| has(&wanted(json!({})), it)), [false, true, true]);
    }

    #[test]
    fn all_hashes_follows_the_spec_and_needs_a_newer_orchestrator() {
        let features = |all_hashes| v1::CorpusFeatures { adaptive_listing: true, all_hashes, ..Default::default() };
        let (with, without) = (features(true), features(false));
        let clusters = [Some(&with), Some(&without), None];
        let (on, off) = (json!({"allHashes": true}), json!({"allHashes": false}));
        assert_eq!(wanted(json!({})).all_hashes, None, "the orchestrator keeps the setting, or applies its default");
        assert_eq!(clusters.map(|it| has(&wanted(json!({})), it)), [true; 3]);
        assert_eq!(clusters.map(|it| has(&wanted(on.clone()), it)), [true, false, false]);
        assert_eq!(clusters.map(|it| has(&wanted(off.clone()), it)), [false, true, true]);
        let too_old =
            Err("spec.allHashes needs a newer release of the Orchestrator; upgrade it, or remove the field".to_owned());
        assert_eq!(clusters.map(|it| supports(&wanted(on.clone()), it)), [Ok(()), too_old.clone(), too_old]);
        assert_eq!(clusters.map(|it| supports(&wanted(off.clone()), it).is_ok()), [false, true, true]);
    }

    #[test]
    fn read_budget_is_compared_by_value_and_needs_a_newer_orchestrator() {
        let without = v1::CorpusFeatures { adaptive_listing: true, ..Default::default() };
        let with = v1::CorpusFeatures { read_budget: "2GiB".to_owned(), ..without.clone() };
        let (clusters, fields) = ([Some(&with), Some(&without)], json!({"readBudget": "2048Mi"}));
        assert_eq!(clusters.map(|it| has(&wanted(fields.clone()), it)), [true, false]);
        assert_eq!(clusters.map(|it| has(&wanted(json!({})), it)), [false, true]);
        assert_eq!(clusters.map(|it| supports(&wanted(fields.clone()), it).is_ok()), [true, false]);
    }

    #[test]
    fn host_pattern_is_compared_in_its_stored_form_and_needs_a_newer_orchestrator() {
        let without = v1::CorpusFeatures { adaptive_listing: true, ..Default::default() };
        let with = v1::CorpusFeatures { host_pattern: "{host}/".to_owned(), ..without.clone() };
        let (clusters, fields) = ([Some(&with), Some(&without)], json!({"hostPattern": "{host}/**"}));
        assert_eq!(clusters.map(|it| has(&wanted(fields.clone()), it)), [true, false]);
        assert_eq!(clusters.map(|it| has(&wanted(json!({})), it)), [false, true]);
        assert_eq!(clusters.map(|it| supports(&wanted(fields.clone()), it).is_ok()), [true, false]);
    }

    #[test]
    fn roles_follow_the_spec_and_need_a_newer_orchestrator() {
        let good = wanted(json!({"datasets": ["nsrl:good"]}));
        let stored = |dataset_roles| {
            let features = v1::CorpusFeatures { adaptive_listing: true, dataset_roles, ..Default::default() };
            v1::Corpus { datasets: vec!["nsrl".to_owned()], ..corpus(Some(&features)) }
        };
        let corpora = [stored(good.dataset_roles.as_ref().map(Into::into)), stored(None)];
        assert_eq!(corpora.each_ref().map(|corpus| is_same(URL, &good, corpus)), [true, false]);
        let bare = wanted(json!({"datasets": ["nsrl"]}));
        assert_eq!(corpora.each_ref().map(|corpus| is_same(URL, &bare, corpus)), [false, true]);
        assert_eq!(check_supported(&good, &corpora[0].spec()), Ok(()));
        assert_eq!(
            check_supported(&good, &corpora[1].spec()).unwrap_err(),
            "the roles in spec.datasets need a newer release of the Orchestrator; upgrade it, or remove :good and :bad"
        );
    }

    #[test]
    fn listing_is_adaptive_unless_an_interval_is_chosen() {
        let cases = [
            json!({}),
            json!({"listingInterval": "1m"}),
            json!({"listingInterval": "1m", "adaptiveListing": true}),
            json!({"adaptiveListing": false}),
        ];
        assert_eq!(cases.map(|it| wanted(it).adaptive_listing), [true, false, true, false].map(Some));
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
