//! Tests of a Site's objects, validation, pins and status.

use std::path::Path;

use crd::{ConditionType, Kind, Orchestrator, Site, SiteStatus};
use jiff::Timestamp;
use protocol::v1::{self, MoveStage};
use serde_json::{Value, json};

use super::{
    cells,
    objects::{self, Program},
    pins::{PinChange, Pins},
    site_file,
    status::{Observed, status},
};
use crate::{
    config::Settings,
    runtime::{
        conditions,
        stateless::{self, Workload},
    },
    testing::{argo, golden},
};

/// Returns a Site with the cells `a` and `b` and the tenant `red`. `changes` replaces fields of the spec.
fn site(changes: Value) -> Site {
    let mut spec = json!({
        "storage": { "url": "s3://dragnet/site", "credentialsSecret": { "name": "keys" } },
        "cells": [{ "name": "a" }, { "name": "b", "spare": true }],
        "tenants": [{ "namespace": "red", "allowedPrefixes": ["s3://samples/red"] }],
    });
    spec.as_object_mut().unwrap().extend(serde_json::from_value::<serde_json::Map<_, _>>(changes).unwrap());
    let metadata = json!({ "name": "x", "namespace": "n", "uid": "uid", "generation": 4 });
    serde_json::from_value(json!({ "metadata": metadata, "spec": spec })).unwrap()
}

fn red_with(field: &str, value: Value) -> Site {
    let mut tenant = json!({ "namespace": "red", "allowedPrefixes": ["s3://samples/red"] });
    tenant[field] = value;
    site(json!({ "tenants": [tenant] }))
}

fn settings() -> Settings {
    Settings { image: "dragnet:1".to_owned(), ..Settings::default() }
}

fn placement(pinned_to: &str) -> v1::ListTenantsResponse {
    let cell = |name: &str| v1::SiteCell { name: name.to_owned(), kind: "shared".to_owned(), error: String::new() };
    let red = v1::PlacedTenant {
        tenant: "red".to_owned(),
        cell: "a".to_owned(),
        pinned_to: pinned_to.to_owned(),
        ..v1::PlacedTenant::default()
    };
    v1::ListTenantsResponse { cells: vec![cell("a"), cell("b")], tenants: vec![red] }
}

/// Returns the status of a healthy site after `change` was made to the observations.
fn status_after(site: &Site, change: impl FnOnce(&mut Observed<'_>)) -> SiteStatus {
    status_at(site, Timestamp::UNIX_EPOCH, change)
}

fn status_at(site: &Site, now: Timestamp, change: impl FnOnce(&mut Observed<'_>)) -> SiteStatus {
    let workload = Workload { ready: 2, is_settled: true, problem: None };
    let mut observed = Observed {
        invalid: None,
        unsuitable_cell: None,
        starting_cells: Vec::new(),
        failed: None,
        router: workload.clone(),
        controller: workload,
        placement: Ok(placement("")),
        pins: Pins::of(site),
    };
    change(&mut observed);
    status(site, &observed, now)
}

fn running() -> Site {
    let site = site(json!({}));
    Site { status: Some(status_after(&site, |_| {})), ..site }
}

/// Returns the status and the reason of Ready, Progressing and Degraded.
fn summary(status: &SiteStatus) -> [String; 3] {
    [ConditionType::Ready, ConditionType::Progressing, ConditionType::Degraded].map(|condition| {
        let condition = conditions::find(&status.conditions, condition).unwrap();
        format!("{} {}", condition.status, condition.reason)
    })
}

#[test]
fn objects_match_the_golden_file() {
    let site = site(json!({}));
    let programs = Program::ALL.map(|program| {
        let deployment = objects::deployment(&settings(), &site, program);
        json!([
            stateless::account(&site, program.component()),
            stateless::budget(&site, program.component()),
            deployment
        ])
    });
    let config_map = objects::config_map(&site, &site_file::render(&site).unwrap());
    golden::check("site", &json!([config_map, objects::service(&site), objects::tenant_namespaces(&site), programs]));
}

#[test]
fn only_a_change_of_cells_replaces_pods() {
    let deployment = |changes| objects::deployment(&settings(), &site(changes), Program::Router);
    let before = deployment(json!({}));
    assert_eq!(before, deployment(json!({ "tenants": [], "cells": [{ "name": "b" }, { "name": "a" }] })));
    let template = deployment(json!({ "cells": [{ "name": "a" }, { "name": "c" }] })).spec.unwrap().template;
    assert_eq!(objects::mounted_cells(&template.metadata.unwrap()), ["a", "c"]);
}

#[test]
fn site_file_has_the_settings_of_the_spec() {
    let text = site_file::render(&site(json!({ "isolateAboveFiles": 5, "isolateAfter": "1m30s" }))).unwrap();
    let file = ::site::SiteFile::parse(&text, Path::new("/")).unwrap();
    assert_eq!((file.isolate_above_files, file.isolate_after.as_secs()), (5, 90));
    assert!(file.listed_tenants_only);
    assert_eq!(file.cells.values().map(|cell| cell.spare).collect::<Vec<_>>(), [false, true]);
    assert_eq!(file.allowed_prefixes(&"red".parse().unwrap()).unwrap().urls, ["s3://samples/red"]);
}

#[test]
fn prefix_outside_object_storage_or_with_dots_is_rejected() {
    for prefix in ["samples/red", "file:///etc", "s3://samples/red/../blue"] {
        let error = site_file::render(&red_with("allowedPrefixes", json!([prefix]))).unwrap_err();
        assert!(error.reason == "InvalidSpec" && error.message.contains("red"), "{prefix}: {error:?}");
    }
}

#[test]
fn unsuitable_cells_are_reported() {
    let cell = |name: &str, url: &str, access: &str| {
        let spec = json!({ "storage": { "url": url }, "access": access });
        Orchestrator::new(name, serde_json::from_value(spec).unwrap())
    };
    let (site, a) = (site(json!({})), cell("a", "s3://dragnet/site-a", "strict"));
    let with = |b: Orchestrator| cells::problems(&site, &[&a, &b], &[&site]);
    assert_eq!(with(cell("b", "s3://dragnet/b", "strict")), cells::Problems::default());
    assert!(with(cell("c", "s3://dragnet/b", "strict")).unsuitable.unwrap().message.contains("no Orchestrator b"));
    assert!(with(cell("b", "s3://dragnet/b", "both")).unsuitable.unwrap().message.contains("spec.access"));
    for url in ["s3://dragnet/site/", "s3://dragnet"] {
        assert!(with(cell("b", url, "strict")).conflict.unwrap().message.contains("spec.storage.url"), "{url}");
    }
}

#[test]
fn cell_stays_with_the_site_that_uses_it() {
    let (owner, mut rival) = (running(), site(json!({})));
    rival.metadata.name = Some("another".to_owned());
    let conflict = |site| cells::problems(site, &[], &[&owner, &rival]).conflict;
    assert_eq!(conflict(&owner), None);
    assert!(conflict(&rival).unwrap().message.contains("is a cell of Site x"));
}

#[test]
fn pins_follow_the_spec_and_manual_pins_are_kept() {
    let plan = |site: &Site, pinned_to| Pins::of(site).plan(site, &placement(pinned_to));
    let change = |cell: Option<&str>| PinChange { tenant: "red".to_owned(), cell: cell.map(str::to_owned) };
    let pinned = red_with("pin", json!("b"));
    assert_eq!(plan(&pinned, ""), [change(Some("b"))]);
    assert_eq!(plan(&pinned, "a"), [change(Some("b"))]);
    assert_eq!(plan(&pinned, "b"), []);
    assert_eq!(plan(&running(), "b"), []);
    assert_eq!(plan(&red_with("pin", json!("starting")), ""), []);

    let recorded = status_after(&pinned, |observed| observed.placement = Ok(placement("b")));
    let unpinned = Site { status: Some(recorded), ..site(json!({})) };
    assert_eq!(plan(&unpinned, "b"), [change(None)]);
    let mut pins = Pins::of(&unpinned);
    pins.record(&change(None), Err("no storage".to_owned()));
    assert_eq!(pins.plan(&unpinned, &placement("b")), [change(None)], "a failed change is repeated");
    pins.record(&change(None), Ok(()));
    assert_eq!(pins.plan(&unpinned, &placement("b")), []);
}

fn starting() -> SiteStatus {
    status_after(&site(json!({})), |observed| {
        (observed.router, observed.placement) = (Workload::default(), Err("no router".to_owned()));
    })
}

fn with_lost_cell() -> SiteStatus {
    let lose = |observed: &mut Observed<'_>| observed.placement.as_mut().unwrap().cells[1].error = "refused".to_owned();
    let interrupted = Site { status: Some(status_after(&running(), lose)), ..running() };
    status_at(&interrupted, Timestamp::UNIX_EPOCH + crate::runtime::health::LONG_GRACE, lose)
}

#[test]
#[ignore = "needs glua; run by `make e2e`"]
fn argo_cd_reports_site_health() {
    argo::assert_conditions_health(Kind::Site, &starting().conditions, "Progressing");
    argo::assert_conditions_health(Kind::Site, &running().status.unwrap().conditions, "Healthy");
    argo::assert_conditions_health(Kind::Site, &with_lost_cell().conditions, "Degraded");
}

#[test]
fn new_site_progresses_until_it_is_healthy() {
    assert_eq!(summary(&starting()), ["False WaitingForPods", "True WaitingForPods", "False AsExpected"]);
    let healthy = running().status.unwrap();
    assert_eq!(summary(&healthy), ["True AsExpected", "False AsExpected", "False AsExpected"]);
    assert_eq!((healthy.ready_cells.as_deref(), healthy.placed_tenants), (Some("2/2"), 1));
}

#[test]
fn lost_cell_degrades_a_site_that_stays_ready() {
    let status = with_lost_cell();
    assert_eq!(summary(&status), ["True CellUnreachable", "False AsExpected", "True CellUnreachable"]);
    assert_eq!((status.ready_cells.as_deref(), status.cells[1].error.as_deref()), (Some("1/2"), Some("refused")));
}

#[test]
fn unreachable_router_keeps_the_last_known_tenants() {
    let status = status_after(&running(), |observed| observed.placement = Err("timed out".to_owned()));
    assert_eq!(summary(&status), ["True RouterUnreachable", "False AsExpected", "False AsExpected"]);
    assert_eq!(status.tenants, running().status.unwrap().tenants);
}

#[test]
fn only_open_moves_are_reported() {
    let with_move = |stage: MoveStage, error: &str| {
        let (to, error) = ("b".to_owned(), error.to_owned());
        let reported = v1::TenantMove { to, stage: stage.into(), error, ..v1::TenantMove::default() };
        status_after(&running(), |it| it.placement.as_mut().unwrap().tenants[0].r#move = Some(reported))
    };
    let copying = with_move(MoveStage::Copying, "");
    assert_eq!(summary(&copying), ["True AsExpected", "True Moving", "False AsExpected"]);
    assert_eq!((copying.open_moves, copying.tenants[0].open_move.as_ref().unwrap().stage.as_str()), (1, "Copying"));
    assert_eq!(summary(&with_move(MoveStage::Verifying, "cannot read"))[2], "True MoveBlocked");
    assert_eq!(with_move(MoveStage::Aborted, "requested"), running().status.unwrap());
}

fn conditions_in(situation: &str, before: &[crd::Condition], now: Timestamp) -> Vec<crd::Condition> {
    let mut site = running();
    site.status.as_mut().unwrap().conditions = before.to_vec();
    let status = status_at(&site, now, |observed| match situation {
        "working" => {}
        "missing secret" => {
            let problem = "pod x-router-0: CreateContainerConfigError: secret \"keys\" not found";
            let problem = Some(format!("{problem}{}", crate::runtime::pods::remedy(problem, None, &[])));
            observed.router = Workload { problem, ..Workload::default() };
            observed.placement = Err("no router pod is ready".to_owned());
        }
        "lost cell" => observed.placement.as_mut().unwrap().cells[1].error = "refused".to_owned(),
        "all cells restart" => {
            observed.placement.as_mut().unwrap().cells.iter_mut().for_each(|cell| cell.error = "refused".to_owned());
            observed.starting_cells = vec!["a".to_owned(), "b".to_owned()];
        }
        "all cells lost" => {
            observed.placement.as_mut().unwrap().cells.iter_mut().for_each(|cell| cell.error = "refused".to_owned());
        }
        "lost router" => observed.placement = Err("timed out".to_owned()),
        other => panic!("unknown situation {other}"),
    });
    status.conditions
}

crate::testing::health::health_tests!(Site, conditions_in);
