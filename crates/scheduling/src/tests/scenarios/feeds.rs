//! Feeds: approval, updates and blocked revisions.

use types::{CorpusSelection, Digest, FeedReport, FeedRevision, FeedSource, FeedSpec, RulesetVersion, Sealed, Tenant};

use crate::{
    BlockKind, Command, Feed, FeedCommand, FeedUpdate, HeldReview, MAX_FEED_REASON_CHARS, Rejection, Ruleset,
    RulesetState, TenantObject,
    tests::harness::{Scenario, disable_only, push, ruleset_key},
};

fn spec(url: &str) -> FeedSpec {
    FeedSpec::new(FeedSource::Git { url: url.to_owned(), reference: "main".to_owned(), path: String::new() })
}

fn put(spec: FeedSpec, approve: bool) -> Command {
    Command::Feeds(FeedCommand::Put { key: ruleset_key("rules"), spec: Box::new(spec), by: "ada".to_owned(), approve })
}

fn approved() -> Scenario {
    let mut scenario = Scenario::new();
    scenario.accept(put(spec("https://a.test/r"), true));
    scenario
}

fn feed(scenario: &Scenario) -> &Feed {
    scenario.state.feed(&ruleset_key("rules")).unwrap()
}

fn ruleset(scenario: &Scenario) -> &Ruleset {
    scenario.state.rulesets().next().unwrap().1
}

fn update(scenario: &Scenario, revision: &str, unit: &str) -> Command {
    let Command::PutRuleset { key, digest, units, source_bytes, .. } = push("rules", &[unit], CorpusSelection::All)
    else {
        unreachable!();
    };
    let (generation, revision) = (feed(scenario).generation, revision.to_owned());
    Command::Feeds(FeedCommand::Update(FeedUpdate {
        key,
        generation,
        revision,
        digest,
        units,
        source_bytes,
        rules: 1,
        report: None,
        uses_known_bad: false,
    }))
}

fn apply(scenario: &mut Scenario, revision: &str, unit: &str) {
    let command = update(scenario, revision, unit);
    scenario.accept(command);
}

impl Scenario {
    /// Returns a scenario whose feed has a token header and a report, both derived from `number`.
    pub(in crate::tests) fn with_feed_details(number: u32) -> Self {
        let mut scenario = Self::new();
        scenario
            .accept(put(FeedSpec { token_header: Some(format!("key-{number}")), ..spec("https://a.test/r") }, true));
        let Command::Feeds(FeedCommand::Update(mut update)) = update(&scenario, "c1", "a") else { unreachable!() };
        let skipped = vec![number.to_string()];
        update.report = Some(Box::new(FeedReport {
            files: number,
            hashes: number,
            rules: number,
            skipped,
            skipped_omitted: number,
        }));
        let update = Command::Feeds(FeedCommand::Update(update));
        assert_eq!(update.format(), 13);
        scenario.accept(update);
        scenario
    }
}

#[test]
fn report_stays_with_its_revision_and_a_new_token_header_needs_approval() {
    let mut scenario = Scenario::with_feed_details(3);
    let change = put(FeedSpec { token_header: Some("other".to_owned()), ..spec("https://a.test/r") }, false);
    let query = put(FeedSpec::new(FeedSource::Url { url: "https://a.test/?key={token}".to_owned() }), false);
    assert_eq!([change.format(), query.format()], [13, 13]);
    scenario.accept(change);
    assert_eq!((feed(&scenario).is_approved(), feed(&scenario).report().unwrap().hashes), (false, 3));
    scenario.accept(query);
    assert_eq!(feed(&scenario).report(), None);
}

#[test]
fn only_changed_rules_become_a_version_with_their_revision() {
    let mut scenario = approved();
    for (revision, unit) in [("c1", "a"), ("c2", "b"), ("c3", "b")] {
        apply(&mut scenario, revision, unit);
    }
    let source = "https://a.test/r#main";
    let expected = ["c1", "c2"].map(|it| Some(FeedRevision { source: source.to_owned(), revision: it.to_owned() }));
    assert_eq!(ruleset(&scenario).versions.iter().map(|it| it.feed.clone()).collect::<Vec<_>>(), expected);
    assert!(feed(&scenario).has_applied("c3"));
    assert_eq!(feed(&scenario).applied.as_ref().unwrap().version, RulesetVersion(2));

    scenario.accept(Command::Feeds(FeedCommand::Delete { key: ruleset_key("rules") }));
    assert_eq!(ruleset(&scenario).state, RulesetState::Active);
    assert_eq!(scenario.state.export(&Tenant::default()).0.format, 10, "the versions still have revisions");
}

#[test]
fn update_requires_the_approved_and_unchanged_feed() {
    let mut scenario = approved();
    let late = update(&scenario, "c1", "a");
    scenario.accept(put(spec("https://b.test/r"), false));
    let unapproved = update(&scenario, "c1", "a");
    assert_eq!(scenario.rejection(unapproved.clone()), Rejection::StalePoll);

    let approve = |source: &str| {
        let (key, by) = (ruleset_key("rules"), "admin".to_owned());
        Command::Feeds(FeedCommand::Approve { key, source: source.to_owned(), by })
    };
    let current = "https://b.test/r#main".to_owned();
    assert_eq!(scenario.rejection(approve("https://a.test/r#main")), Rejection::ApprovalMismatch { current });
    scenario.accept(approve("https://b.test/r#main"));
    assert_eq!(scenario.rejection(late), Rejection::StalePoll);
    scenario.accept(unapproved);
}

#[test]
fn new_url_cannot_keep_the_credentials() {
    let with_credentials = |url: &str| put(FeedSpec { sealed: Some(Sealed::new([1])), ..spec(url) }, true);
    let mut scenario = Scenario::new();
    scenario.accept(with_credentials("https://a.test/r"));
    assert!(matches!(scenario.rejection(with_credentials("https://b.test/r")), Rejection::Malformed { .. }));
}

#[test]
fn only_a_first_update_revives_a_retired_ruleset() {
    let mut scenario = approved();
    scenario.push("rules", &["a"]);
    scenario.set_state("rules", RulesetState::Retired);
    apply(&mut scenario, "c1", "a");
    assert_eq!(ruleset(&scenario).state, RulesetState::Active);
    for (state, unit) in [(RulesetState::Paused, "b"), (RulesetState::Retired, "c")] {
        scenario.set_state("rules", state);
        apply(&mut scenario, unit, unit);
        assert_eq!(ruleset(&scenario).state, state);
    }
    assert_eq!(ruleset(&scenario).versions.len(), 3);
}

#[test]
fn changed_settings_take_effect_and_clear_the_blocked_revision() {
    let mut scenario = approved();
    apply(&mut scenario, "c1", "a");
    let (key, generation, reason) = (ruleset_key("rules"), feed(&scenario).generation, "é".repeat(5_000));
    let block =
        FeedCommand::Block { key, generation, revision: "c2".to_owned(), kind: BlockKind::Held, reason, review: None };
    scenario.accept(Command::Feeds(block));
    scenario.accept(put(spec("https://a.test/r"), false));
    assert_eq!(feed(&scenario).blocked.as_ref().unwrap().reason.chars().count(), MAX_FEED_REASON_CHARS);

    let corpora = CorpusSelection::Named(["mail".parse().unwrap()].into());
    scenario.accept(put(FeedSpec { corpora: corpora.clone(), ..spec("https://a.test/r") }, false));
    assert_eq!((&ruleset(&scenario).corpora, &feed(&scenario).blocked), (&corpora, &None));
    assert!(feed(&scenario).is_approved() && !feed(&scenario).has_applied("c1"));
}

#[test]
fn held_sources_move_with_the_tenant_until_an_update() {
    let (mut scenario, tenant) = (approved(), Tenant::default());
    let review = HeldReview::new(Digest::of(b"held"), Vec::new());
    let block = Command::Feeds(FeedCommand::Block {
        key: ruleset_key("rules"),
        generation: feed(&scenario).generation,
        revision: "c1".to_owned(),
        kind: BlockKind::Held,
        reason: "too noisy".to_owned(),
        review: Some(Box::new(review.clone())),
    });
    assert_eq!(block.format(), 12);
    scenario.accept(block);
    let copy = scenario.state.export(&tenant);
    assert_eq!((copy.0.format, copy.objects()), (12, vec![TenantObject::Ruleset(review.digest)]));
    assert_eq!(feed(&scenario).review(), Some(&review));

    apply(&mut scenario, "c1", "a");
    assert_eq!((feed(&scenario).review(), scenario.state.export(&tenant).0.format), (None, 10));
}

#[test]
fn version_keeps_the_user_who_first_pushed_it() {
    let mut scenario = approved();
    apply(&mut scenario, "c1", "a");
    for user in ["ada", "bo"] {
        let mut command = push("rules", &["b"], CorpusSelection::All);
        if let Command::PutRuleset { by, .. } = &mut command {
            *by = Some(user.to_owned());
        }
        assert_eq!(command.format(), 12);
        scenario.accept(command);
    }
    assert_eq!(ruleset(&scenario).versions.iter().map(|it| it.by.as_deref()).collect::<Vec<_>>(), [None, Some("ada")]);
    assert_eq!(scenario.state.export(&Tenant::default()).0.format, 12);
}

#[test]
fn version_for_a_disabled_rule_still_belongs_to_the_feed() {
    let mut scenario = approved();
    scenario.accept(Command::EnableFormat13);
    apply(&mut scenario, "c1", "a");
    scenario.accept(disable_only(&["noisy"]));
    let [first, second] = ruleset(&scenario).versions.as_slice() else { panic!("expected 2 versions") };
    assert_eq!((second.digest, &second.feed), (first.digest, &first.feed));
    assert_eq!(feed(&scenario).applied.as_ref().unwrap().version, second.number);
}
