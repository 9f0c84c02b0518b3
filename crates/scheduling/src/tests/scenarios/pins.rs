//! Pins of started findings.

use types::{CorpusKey, CorpusSpec, LeaseId, RulesetVersion, SegmentOrdinal, Tenant};

use crate::{
    Command, PINS_FORMAT, Pin, PinFindings, TenantObject,
    TriageState::{self, InProgress, New, Resolved},
    UpdateTriage,
    tests::harness::Scenario,
};

fn update(finding: u128, state: TriageState, note: &str, assignee: &str) -> Command {
    let (note, assignee, user) = (Some(note.to_owned()), Some(assignee.to_owned()), "ada".to_owned());
    let (tenant, findings) = (Tenant::default(), vec![finding]);
    Command::UpdateTriage(UpdateTriage { tenant, findings, state: Some(state), note, assignee, forget: false, user })
}

fn object(index: u64) -> Pin {
    let (corpus, ruleset) = ("removed".parse().unwrap(), "rules".parse().unwrap());
    Pin { corpus, segment: SegmentOrdinal(0), ruleset, version: RulesetVersion(1), lease: LeaseId { index, slot: 0 } }
}

fn pin(findings: &[u128], lease: u64) -> Command {
    let findings = findings.iter().map(|finding| (*finding, object(lease))).collect();
    Command::PinFindings(PinFindings { tenant: Tenant::default(), findings })
}

fn kept(scenario: &Scenario) -> Vec<(u64, Vec<u128>)> {
    let tenant = Tenant::default();
    let objects = scenario.state.kept_objects(&tenant);
    objects.map(|(pin, findings)| (pin.lease.index, findings.iter().copied().collect())).collect()
}

#[test]
fn only_started_findings_are_pinned_and_only_until_they_are_closed() {
    let mut scenario = Scenario::new();
    scenario.accept(update(1, InProgress, "", ""));
    scenario.accept(update(2, New, "asked", ""));
    scenario.accept(update(3, New, "", "bo"));
    scenario.accept(update(4, Resolved, "done", "bo"));
    let has_unpinned = |scenario: &Scenario| scenario.state.triage(&Tenant::default()).unwrap().has_unpinned();
    scenario.accept(pin(&[1, 2], 7));
    assert!(has_unpinned(&scenario));
    scenario.accept(pin(&[1, 2, 3, 4, 5], 7));
    assert!(!has_unpinned(&scenario));
    assert_eq!(kept(&scenario), [(7, vec![1, 2, 3])]);

    scenario.accept(pin(&[3], 8));
    scenario.accept(update(1, InProgress, "still open", ""));
    scenario.accept(update(2, New, "", ""));
    assert_eq!(kept(&scenario), [(7, vec![1]), (8, vec![3])]);
    scenario.state = crate::State::decode(&scenario.state.encode()).unwrap();
    scenario.accept(update(3, Resolved, "", "bo"));
    assert_eq!(kept(&scenario), [(7, vec![1])]);
    let triage = scenario.state.triage(&Tenant::default()).unwrap();
    assert_eq!([1, 2, 3].map(|finding| triage.is_pinned(finding)), [true, false, false]);
}

#[test]
fn pinned_object_moves_with_its_tenant() {
    let (mut scenario, tenant) = (Scenario::new(), Tenant::default());
    scenario.accept(update(1, InProgress, "", ""));
    let before = scenario.state.export(&tenant);
    scenario.accept(pin(&[1], 7));
    let (copy, objects) = (scenario.state.export(&tenant), [TenantObject::Findings(object(7).attempt(&tenant))]);
    assert_eq!(copy.0.format, PINS_FORMAT);
    assert_eq!(copy.objects(), objects);
    assert_eq!(copy.objects_since(&before), objects);
    assert!(copy.objects_since(&copy).is_empty());
}

#[test]
fn removed_corpus_keeps_its_host_pattern_while_it_has_kept_findings() {
    let (mut scenario, corpus, _) = Scenario::with_segments(1);
    let (tenant, plain) = (Tenant::default(), scenario.state.corpus(corpus).unwrap().spec.clone());
    let key = CorpusKey { tenant: tenant.clone(), name: object(7).corpus };
    let patterns = |scenario: &Scenario| -> Vec<String> {
        scenario.state.host_patterns(&tenant).iter().map(|(name, pattern)| format!("{name} {pattern}")).collect()
    };
    let spec = CorpusSpec { host_pattern: Some("{host}/".parse().unwrap()), ..plain.clone() };
    scenario.accept(Command::PutCorpus { key: key.clone(), spec });
    scenario.accept(update(1, InProgress, "", ""));
    scenario.accept(pin(&[1], 7));
    scenario.accept(Command::DeleteCorpus { key: key.clone() });
    scenario.state = crate::State::decode(&scenario.state.encode()).unwrap();
    assert_eq!(patterns(&scenario), ["removed {host}/"]);
    let moved = scenario.state.export(&tenant).to_scratch_state();
    assert_eq!(moved.host_patterns(&tenant), scenario.state.host_patterns(&tenant));

    scenario.accept(update(1, Resolved, "", ""));
    assert!(patterns(&scenario).is_empty());
    scenario.accept(update(1, InProgress, "", ""));
    scenario.accept(pin(&[1], 7));
    scenario.accept(Command::PutCorpus { key, spec: plain });
    assert!(patterns(&scenario).is_empty(), "the new corpus has no pattern");
}
