//! Tests of the requests and the status of an AlertDestination.

use crd::{AlertDestinationStatus, AlertReceipt, Kind, reason};
use protocol::v1::{self, DeliveryState};
use serde_json::json;

use super::{
    request::{Secrets, pause_request, request},
    status::{Synced, approved_location, check_headers, check_role, condition_updates, record},
};
use crate::{controllers::outbound::Problem, runtime::health, tenant_watch::Target, testing::argo};

fn destination(state: DeliveryState) -> v1::Destination {
    let status = v1::DeliveryStatus { state: state.into(), error: "HTTP 503".to_owned(), ..Default::default() };
    v1::Destination {
        origin: "https://siem.example".to_owned(),
        settings: Some(v1::DestinationSettings { include_matches: true, ..Default::default() }),
        status: Some(status),
        ..Default::default()
    }
}

#[test]
fn every_field_of_the_spec_reaches_the_request() {
    let spec = json!({
        "format": "splunk-hec", "url": "https://siem.example/event", "secretFrom": { "key": "token" },
        "caBundle": "PEM", "unscanned": true, "includeMatches": true, "maxPerRulePerHour": 0, "batchSize": 7,
        "filter": { "rulesets": ["a"], "corpora": ["b"], "rules": ["c*"], "tags": ["d"], "minSeverity": "high" },
        "webUrl": "https://own.example", "paused": true, "triage": true, "verdicts": true,
    });
    let headers = vec![v1::SecretHeader { name: "x-api-key".to_owned(), value: Some(v1::Secret::new("key")) }];
    let secrets = Secrets { url: None, secret: Some(v1::Secret::new("token")), headers: headers.clone() };
    let request = request(&serde_json::from_value(spec).unwrap(), secrets, Some("https://default.example"));
    let [rulesets, corpora, rules, tags] = ["a", "b", "c*", "d"].map(|item| vec![item.to_owned()]);
    let settings = v1::DestinationSettings {
        format: v1::AlertFormat::SplunkHec.into(),
        filter: Some(v1::AlertFilter { rulesets, corpora, rules, tags, min_severity: v1::Severity::High.into() }),
        unscanned: true,
        triage: Some(true),
        verdicts: Some(true),
        include_matches: true,
        max_per_rule_per_hour: Some(0),
        batch_size: Some(7),
        ca_pem: "PEM".to_owned(),
        web_url: "https://own.example".to_owned(),
        paused: true,
        role_arn: Some(String::new()),
    };
    let (url, secret) = (Some(v1::Secret::new("https://siem.example/event")), Some(v1::Secret::new("token")));
    let headers = Some(v1::SecretHeaders { headers });
    assert_eq!(
        request,
        v1::PutDestinationRequest { settings: Some(settings), url, secret, headers, ..Default::default() }
    );
}

#[test]
fn omitted_fields_leave_the_defaults_to_the_cluster() {
    let spec = serde_json::from_value(json!({ "format": "slack", "urlFrom": { "key": "url" } })).unwrap();
    let secrets =
        Secrets { url: Some(v1::Secret::new("https://hooks.example/T/B/x")), secret: None, headers: Vec::new() };
    let request = request(&spec, secrets, Some("https://default.example"));
    assert_eq!(request.url.unwrap().expose(), "https://hooks.example/T/B/x");
    assert_eq!(request.headers, Some(v1::SecretHeaders::default()), "stored headers are removed");
    let settings = request.settings.unwrap();
    assert_eq!((settings.max_per_rule_per_hour, settings.batch_size), (None, None));
    assert_eq!(settings.web_url, "https://default.example");
}

#[test]
fn pausing_without_the_secrets_changes_and_approves_nothing_else() {
    let existing = destination(DeliveryState::AwaitingApproval);
    assert_eq!(pause_request(&existing, false), None);
    let request = pause_request(&existing, true).unwrap();
    assert_eq!(request.settings, Some(v1::DestinationSettings { paused: true, ..existing.settings.unwrap() }));
    assert_eq!((request.request_approval, request.url, request.secret), (true, None, None));
    assert_eq!((request.headers, request.resume), (None, false));
}

#[test]
fn status_has_the_receipt_and_the_origin() {
    let receipt =
        v1::DestinationReceipt { due: 10, delivered: 4, pending: 3, held_back: 2, failed: 1, uncounted_results: 5 };
    let destination = v1::Destination { receipt: Some(receipt), ..destination(DeliveryState::Delivering) };
    let mut status = AlertDestinationStatus::default();
    record(&mut status, &destination, &Target::Orchestrator("main".to_owned()));
    let expected = AlertReceipt { due: 10, delivered: 4, pending: 3, held_back: 2, failed: 1, uncounted_results: 5 };
    assert_eq!(status.receipt, Some(expected));
    assert_eq!((status.origin.unwrap(), status.orchestrator.unwrap()), (destination.origin, "main".to_owned()));
}

#[test]
fn approved_location_is_remembered_until_the_spec_names_another_corpus() {
    let mut tagger = destination(DeliveryState::CaughtUp);
    let filter = v1::AlertFilter { corpora: vec!["mail".to_owned()], ..Default::default() };
    tagger.settings.as_mut().unwrap().filter = Some(filter);
    tagger.approved_location = Some("s3://mail".to_owned());
    let mut status = AlertDestinationStatus::default();
    // A curator has replaced the stored destination with an unapproved one.
    for stored in [tagger, destination(DeliveryState::AwaitingApproval)] {
        record(&mut status, &stored, &Target::Orchestrator("main".to_owned()));
    }
    let locations = ["mail", "shop"].map(|corpus| {
        let spec = json!({ "format": "s3-tags", "filter": { "corpora": [corpus] } });
        approved_location(&status, &serde_json::from_value(spec).unwrap())
    });
    assert_eq!(locations, [Some("s3://mail".to_owned()), None]);
    let refused = condition_updates(&synced(DeliveryState::AwaitingApproval, None), "tags", false);
    assert!(refused[0].message.ends_with("`dragnet alerts approve tags https://siem.example`: HTTP 503"));
}

#[test]
fn role_needs_an_explicit_approval_and_a_cluster_that_stores_it() {
    let spec = serde_json::from_value(json!({ "format": "s3-tags", "roleArn": "arn:a" })).unwrap();
    let request = request(&spec, Secrets { url: None, secret: None, headers: Vec::new() }, None);
    assert!(request.request_approval);
    let (mut stored, target) = (destination(DeliveryState::AwaitingApproval), Target::Orchestrator("main".to_owned()));
    assert_eq!(check_role(&spec, &stored, &target).unwrap_err().reason, reason::ORCHESTRATOR_TOO_OLD);
    stored.settings = request.settings;
    check_role(&spec, &stored, &target).unwrap();
    let updates = condition_updates(&Synced { destination: Some(stored), ..Synced::default() }, "tags", false);
    assert!(updates[0].message.contains("approve tags https://siem.example --role-arn arn:a`"));
}

#[test]
fn warning_about_an_object_leaves_the_destination_ready() {
    let mut stored = destination(DeliveryState::Delivering);
    stored.status.as_mut().unwrap().warning = "10 tags".to_owned();
    let updates = condition_updates(&Synced { destination: Some(stored), ..Synced::default() }, "tags", false);
    let ready = &health::resolved(&updates)[0];
    assert_eq!((ready.status, ready.message.as_str()), (Some(true), "10 tags"));
}

fn synced(state: DeliveryState, problem: Option<&'static str>) -> Synced {
    Synced {
        destination: Some(destination(state)),
        problem: problem.map(|reason| Problem::new(reason, "x")),
        unknown: Vec::new(),
    }
}

#[test]
fn conditions_report_the_spec_first_and_then_delivery() {
    let summary = |synced: Synced, is_paused| {
        let updates = condition_updates(&synced, "siem", is_paused);
        let true_ones = updates.iter().filter(|it| it.status == Some(true)).map(|it| it.condition.as_str());
        format!("{}: {}", updates[0].reason, true_ones.collect::<Vec<_>>().join(" "))
    };
    for (state, problem, expected) in [
        (DeliveryState::CaughtUp, None, "AsExpected: Ready"),
        (DeliveryState::Delivering, None, "AsExpected: Ready"),
        (DeliveryState::Retrying, None, "DeliveryFailing: Degraded"),
        (DeliveryState::AwaitingApproval, None, "NotApproved: Degraded"),
        (DeliveryState::Retrying, Some(reason::SECRET_MISSING), "SecretMissing: Degraded"),
        (DeliveryState::CaughtUp, Some(reason::ORCHESTRATOR_BUSY), "OrchestratorBusy: Progressing Degraded"),
    ] {
        assert_eq!(summary(synced(state, problem), false), expected);
    }
    assert_eq!(summary(synced(DeliveryState::Paused, None), true), "PausedBySpec: Ready Paused");
    let failing = condition_updates(&synced(DeliveryState::Retrying, None), "siem", false);
    assert!(failing[0].message.starts_with("delivery to https://siem.example failed and will be retried: HTTP 503;"));
}

/// Returns the status, reason and message of Ready and of Degraded.
fn ready_and_degraded(synced: &Synced) -> [(Option<bool>, &'static str, String); 2] {
    let updates = health::resolved(&condition_updates(synced, "siem", false));
    [&updates[0], &updates[2]].map(|it| (it.status, it.reason, it.message.clone()))
}

#[test]
fn unknown_name_in_the_filter_is_a_warning() {
    let unknown = vec!["no ruleset a".to_owned(), "no corpus b".to_owned()];
    let warning = (Some(true), reason::REFERENCE_NOT_FOUND, "no ruleset a; no corpus b".to_owned());
    let working = Synced { unknown: unknown.clone(), ..synced(DeliveryState::CaughtUp, None) };
    assert_eq!(ready_and_degraded(&working), [warning.clone(), warning]);
    let failing = Synced { unknown, ..synced(DeliveryState::Retrying, None) };
    assert_eq!(ready_and_degraded(&failing).map(|it| it.1), [reason::DELIVERY_FAILING; 2]);
}

#[test]
fn gone_receiver_is_a_problem() {
    let mut gone = synced(DeliveryState::Paused, None);
    gone.destination.as_mut().unwrap().status.as_mut().unwrap().gone_at_ms = Some(1);
    let message = "https://siem.example responded with 410 Gone, so alerts stay pending; change the URL, or set \
                   spec.paused to true and back";
    assert_eq!(
        ready_and_degraded(&gone),
        [false, true].map(|it| (Some(it), reason::RECEIVER_GONE, message.to_owned()))
    );
}

#[test]
fn cluster_that_ignores_headers_is_too_old() {
    let check = |headers: serde_json::Value, names: &[&str]| {
        let spec = json!({ "format": "json", "url": "https://siem.example", "headers": headers });
        let header_names = names.iter().map(|name| (*name).to_owned()).collect();
        let stored = v1::Destination { header_names, ..Default::default() };
        let target = Target::Orchestrator("main".to_owned());
        check_headers(&serde_json::from_value(spec).unwrap(), &stored, &target).map_err(|problem| problem.reason)
    };
    let headers = json!([{ "name": "X-Api-Key", "valueFrom": { "key": "key" } }]);
    assert_eq!(check(json!([]), &[]), Ok(()));
    assert_eq!(check(headers.clone(), &["x-api-key"]), Ok(()));
    assert_eq!(check(headers, &[]), Err(reason::ORCHESTRATOR_TOO_OLD));
}

#[test]
#[ignore = "needs glua; run by `make e2e`"]
fn argo_cd_reports_the_health_of_a_destination() {
    for (state, health) in [
        (DeliveryState::CaughtUp, "Healthy"),
        (DeliveryState::Paused, "Suspended"),
        (DeliveryState::Retrying, "Degraded"),
    ] {
        let updates = condition_updates(&synced(state, None), "siem", state == DeliveryState::Paused);
        argo::assert_health(Kind::AlertDestination, &updates, health);
    }
}

fn conditions_in(situation: &str, before: &[crd::Condition], now: jiff::Timestamp) -> Vec<crd::Condition> {
    let working = synced(DeliveryState::CaughtUp, None);
    let synced = match situation {
        "working" => working,
        "failing receiver" => synced(DeliveryState::Retrying, None),
        "not approved" => synced(DeliveryState::AwaitingApproval, None),
        "wrong filter" => Synced { unknown: vec!["spec.filter.rulesets: there is no typo".to_owned()], ..working },
        other => panic!("unknown situation {other}"),
    };
    let updates = condition_updates(&synced, "siem", false);
    crate::runtime::conditions::merge(Kind::AlertDestination, before, &updates, crate::testing::health::GENERATION, now)
}

crate::testing::health::health_tests!(AlertDestination, conditions_in);
