//! The engine of ruleset versions and feeds, and the workers that may run YARA-X.

use types::{Conventions, CorpusSelection, Digest, Engine, FeedSource, FeedSpec, RuleSupport};

use crate::{
    Capabilities, Command, FeedCommand, FeedUpdate, YARA_X_FORMAT,
    tests::harness::{Scenario, push, push_yara_x, ruleset_key, scan, target},
};

fn upgrade(scenario: &mut Scenario, worker: &str) {
    let session = scenario.session(worker);
    scenario.planner.set_capabilities(session, Capabilities { yara_x: true, ..Capabilities::default() });
}

fn mentions_engine(value: &impl serde::Serialize) -> bool {
    rmp_serde::to_vec_named(value).unwrap().windows(6).any(|bytes| bytes == b"engine")
}

#[test]
fn only_yara_x_changes_the_log_and_the_snapshot() {
    let (mut scenario, ..) = Scenario::with_segments(1);
    let libyara = push("rules", &["a"], CorpusSelection::All);
    assert_eq!((libyara.format(), mentions_engine(&libyara), mentions_engine(&scenario.state)), (0, false, false));
    scenario.accept(push_yara_x("rules"));
    assert_eq!((scenario.state.format(), mentions_engine(&scenario.state)), (YARA_X_FORMAT, true));
}

#[test]
fn feed_update_has_the_engine_of_its_feed() {
    let (mut scenario, key) = (Scenario::new(), ruleset_key("rules"));
    let libyara = FeedSpec::new(FeedSource::Url { url: "https://a.test/r".to_owned() });
    assert!(!mentions_engine(&libyara));
    let spec = Box::new(FeedSpec { engine: Engine::YaraX, ..libyara });
    scenario.accept(Command::Feeds(FeedCommand::Put { key: key.clone(), spec, by: "ada".to_owned(), approve: true }));
    assert_eq!(scenario.state.format(), YARA_X_FORMAT);
    let (generation, digest) = (scenario.state.feed(&key).unwrap().generation, Digest::of(b"a"));
    let (revision, units) = ("c1".to_owned(), vec![digest]);
    let update = FeedUpdate {
        key,
        generation,
        revision,
        digest,
        units,
        source_bytes: 1,
        rules: 1,
        report: None,
        uses_known_bad: false,
    };
    scenario.accept(Command::Feeds(FeedCommand::Update(update)));
    assert_eq!(scenario.state.rulesets().next().unwrap().1.current().engine, Engine::YaraX);
}

#[test]
fn older_workers_run_only_the_libyara_rulesets() {
    let (mut scenario, corpus, libyara) = Scenario::with_segments(1);
    scenario.accept(push_yara_x("new"));
    let yara_x = scenario.state.ruleset_id(&ruleset_key("new")).unwrap();
    let job = scenario.grant_to("older").unwrap();
    assert_eq!(job.targets(), [target(libyara, None, 1)]);
    scenario.finish(&job);
    assert_eq!(scenario.grant_to("older"), None);
    let needed = [yara_x, libyara].map(|ruleset| scenario.state.needed_support(corpus, ruleset));
    assert_eq!(needed, [RuleSupport::YaraX, RuleSupport::Libyara]);

    upgrade(&mut scenario, "newer");
    assert_eq!(scenario.grant_to("older"), None);
    assert_eq!(scenario.grant_to("newer").unwrap().targets(), [target(yara_x, None, 1)]);
}

#[test]
fn scans_from_and_to_a_yara_x_version_need_a_newer_worker() {
    let (mut scenario, _, rules) = Scenario::with_segments(1);
    scenario.finish_all();
    upgrade(&mut scenario, "newer");
    for (command, from) in [(push_yara_x("rules"), 1), (push("rules", &["a"], CorpusSelection::All), 2)] {
        scenario.accept(command);
        assert_eq!(scenario.grant_to("older"), None);
        let job = scenario.grant_to("newer").unwrap();
        assert_eq!(job.targets(), [target(rules, Some(from), from + 1)]);
        assert!(!scenario.planner.lacks_engine_for(&scenario.state, job.lease));
        scenario.finish(&job);
    }
    scenario.push("rules", &["b"]);
    assert_eq!(scenario.grant_to("older").unwrap().targets(), [target(rules, Some(3), 4)]);
}

#[test]
fn yara_x_version_without_results_can_be_replaced_without_newer_workers() {
    let (mut scenario, _, rules) = Scenario::with_segments(1);
    scenario.accept(push_yara_x("rules"));
    assert_eq!(scenario.grant_to("older"), None);
    scenario.push("rules", &["a"]);
    assert_eq!(scenario.grant_to("older").unwrap().targets(), [target(rules, None, 3)]);
}

#[test]
fn yara_x_lease_of_an_older_worker_is_detected() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(1);
    scenario.accept(push_yara_x("rules"));
    let job = scenario.grant("older", scan(corpus, 0, &[target(rules, None, 2)]));
    assert!(scenario.planner.lacks_engine_for(&scenario.state, job.lease));
}

#[test]
fn older_workers_get_no_ruleset_that_uses_known_bad() {
    let (mut scenario, _, plain) = Scenario::with_segments(1);
    let mut command = push("new", &["listed"], CorpusSelection::All);
    if let Command::PutRuleset { uses_known_bad, .. } = &mut command {
        *uses_known_bad = true;
    }
    assert_eq!(command.format(), crate::KNOWN_BAD_FORMAT);
    scenario.accept(command);
    let listed = scenario.state.ruleset_id(&ruleset_key("new")).unwrap();
    let older = Capabilities { yara_x: true, conventions: true, ..Capabilities::default() };
    let session = scenario.session("older");
    scenario.planner.set_capabilities(session, older);
    let job = scenario.grant_to("older").unwrap();
    assert_eq!(job.targets(), [target(plain, None, 1)]);
    scenario.finish(&job);
    assert_eq!(scenario.grant_to("older"), None);

    let session = scenario.session("newer");
    scenario.planner.set_capabilities(session, Capabilities { dataset_values: true, ..older });
    assert_eq!(scenario.grant_to("older"), None);
    assert_eq!(scenario.grant_to("newer").unwrap().targets(), [target(listed, None, 1)]);
}

#[test]
fn only_the_newest_workers_run_rulesets_with_thors_conventions() {
    let (mut scenario, _, plain) = Scenario::with_segments(1);
    let mut command = push("new", &["for THOR"], CorpusSelection::All);
    if let Command::PutRuleset { conventions, .. } = &mut command {
        *conventions = Conventions::Thor;
    }
    assert_eq!(command.format(), crate::CONVENTIONS_FORMAT);
    scenario.accept(command);
    let thor = scenario.state.ruleset_id(&ruleset_key("new")).unwrap();
    upgrade(&mut scenario, "older");
    let job = scenario.grant_to("older").unwrap();
    assert_eq!(job.targets(), [target(plain, None, 1)]);
    scenario.finish(&job);
    assert_eq!(scenario.grant_to("older"), None);

    let session = scenario.session("newer");
    let newest = Capabilities { yara_x: true, conventions: true, ..Capabilities::default() };
    scenario.planner.set_capabilities(session, newest);
    assert_eq!(scenario.grant_to("older"), None);
    assert_eq!(scenario.grant_to("newer").unwrap().targets(), [target(thor, None, 1)]);
}
