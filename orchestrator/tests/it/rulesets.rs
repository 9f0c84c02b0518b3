//! Tests how rulesets are stored.

use std::fs;

use client::feeds::{FeedSettings, PutFeed};
use protocol::v1::{self, scan_client::ScanClient};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use types::{Digest, Engine, FeedSource, Name, RulesetArtifact, RulesetSource};

use crate::{
    archives::serve_older_member,
    cluster::{Cluster, artifact, eventually, key},
    policy::check_beside_older_member,
    rescans::{Fixture, TEXT},
};

/// Earlier releases stored the units from the first push of some sources without verifying them.
#[tokio::test]
async fn push_replaces_incorrect_stored_units_and_rescans() {
    let fixture = Fixture::start(1, &[], v1::FileException::TimedOut).await;
    let cluster = &fixture.cluster;
    let mut stored: RulesetArtifact = serde_json::from_slice(&artifact(TEXT)).unwrap();
    let path = cluster.dir.path().join("objects").join(store::keys::ruleset(&stored.digest()));
    assert!(fs::read(&path).unwrap() == artifact(TEXT));

    stored.units[0].digest = Digest::of(b"of another rule");
    fs::write(&path, serde_json::to_vec(&stored).unwrap()).unwrap();
    cluster.put_ruleset("rules", TEXT).await;
    assert!(fs::read(&path).unwrap() == artifact(TEXT));
    fixture.wait_for_scans(2).await;

    let half = artifact(TEXT);
    fs::write(&path, &half[..half.len() / 2]).unwrap();
    cluster.put_ruleset("rules", TEXT).await;
    assert!(fs::read(&path).unwrap() == artifact(TEXT), "an unreadable artifact is replaced");
}

/// The units must stay stable: workers cache rulesets, and reuse the results of every unit in the previous version.
#[tokio::test]
async fn push_keeps_the_stored_choice_between_duplicate_rules() {
    let cluster = Cluster::start(1).await;
    let source = |namespace: &str| RulesetSource { namespace: namespace.to_owned(), text: TEXT.to_owned() };
    let both = rules::split(vec![source("a"), source("b")]);
    let mut first = both.clone();
    first.units.retain(|unit| unit.source == 0);
    assert!(first != both && rules::recompute_units(first.clone()) == first);
    let path = cluster.dir.path().join("objects").join(store::keys::ruleset(&first.digest()));
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(&path, serde_json::to_vec(&first).unwrap()).unwrap();

    let key = Some(v1::Key { tenant: "red".to_owned(), name: "rules".to_owned() });
    let request = v1::PutRulesetRequest { key, artifact: serde_json::to_vec(&both).unwrap(), ..Default::default() };
    ScanClient::new(protocol::client::channel(cluster.address(0)).unwrap()).put_ruleset(request).await.unwrap();

    assert!(serde_json::from_slice::<RulesetArtifact>(&fs::read(&path).unwrap()).unwrap() == first);
}

#[tokio::test]
async fn concurrent_pushes_of_the_same_sources_get_the_same_units() {
    let cluster = Cluster::start(1).await;
    for round in 0..5 {
        let source =
            |namespace: &str| RulesetSource { namespace: format!("{namespace}{round}"), text: TEXT.to_owned() };
        let both = rules::split(vec![source("a"), source("b")]);
        let mut one = both.clone();
        one.units.retain(|unit| unit.source == 0);
        let push = async |tenant: &str, artifact: &RulesetArtifact| {
            let key = Some(v1::Key { tenant: tenant.to_owned(), name: format!("rules-{round}") });
            let artifact = serde_json::to_vec(artifact).unwrap();
            let mut client = ScanClient::new(protocol::client::channel(cluster.address(0)).unwrap());
            let put = client.put_ruleset(v1::PutRulesetRequest { key, artifact, ..Default::default() }).await;
            put.unwrap().into_inner().units_new
        };
        let (red, blue) = tokio::join!(push("red", &one), push("blue", &both));
        assert_eq!(red, blue);
    }
}

#[tokio::test]
async fn concurrent_updates_log_only_the_units_that_they_change() {
    const RULES: u32 = 1_000;
    let cluster = Cluster::start(1).await;
    let text = |extra: u32| {
        let rules = (0..RULES).chain([RULES + extra]).map(|n| format!("rule r{n} {{ condition: filesize == {n} }}"));
        rules.collect::<Vec<_>>().join("\n")
    };
    let texts = [0, 1, 2].map(text);
    let log_bytes = async || cluster.wait_for_status(0).await.log_appended_bytes;
    cluster.put_ruleset("rules", &texts[0]).await;
    let before = log_bytes().await;

    let (first, second) =
        tokio::join!(cluster.put_ruleset("rules", &texts[1]), cluster.put_ruleset("rules", &texts[2]));

    assert_eq!([first, second].map(|put| (put.created, put.units_new, put.units_carried)), [(true, 1, RULES); 2]);
    let after = log_bytes().await;
    assert!(before > 32_000 && after - before < 16_000, "{before} bytes became {after}");
}

#[tokio::test]
async fn engine_is_part_of_the_version_and_is_not_reset_by_an_older_client() {
    let cluster = Cluster::start(1).await;
    cluster.put_ruleset("rules", TEXT).await;
    let client = client::Cluster::new(cluster.addresses(), types::Tenant::default());
    let request = |engine, allow_engine_change| {
        let source = RulesetSource { namespace: "rules".to_owned(), text: TEXT.to_owned() };
        let artifact = serde_json::to_vec(&rules::split_for(engine, vec![source])).unwrap();
        v1::PutRulesetRequest { key: Some(key("rules")), artifact, allow_engine_change, ..Default::default() }
    };
    let pushed = client.put_ruleset(request(Engine::YaraX, false)).await.unwrap();
    assert_eq!((pushed.created, pushed.units_carried), (true, 0));
    assert_eq!(client.rulesets().await.unwrap()[0].engine, "yara-x");

    let refused = client.put_ruleset(request(Engine::Libyara, false)).await.unwrap_err();
    assert_eq!(refused.kind(), client::ErrorKind::Conflict);
    client.put_ruleset(request(Engine::Libyara, true)).await.unwrap();
    let versions = client.rulesets().await.unwrap().remove(0).versions;
    let changes: Vec<_> = versions.iter().map(|it| (it.author.as_str(), it.units_dropped)).collect();
    assert_eq!(changes, [("anyone", Some(0)), ("anyone", Some(1)), ("anyone", Some(1))]);
    let engines: Vec<_> = versions.into_iter().map(|version| version.engine).collect();
    assert_eq!(engines, ["libyara", "yara-x", "libyara"]);
}

#[tokio::test]
async fn conventions_are_not_reset_by_an_older_client() {
    let cluster = Cluster::start(1).await;
    cluster.put_ruleset("rules", TEXT).await;
    let client = client::Cluster::new(cluster.addresses(), types::Tenant::default());
    let request = |conventions, allow_conventions_change| {
        let source = RulesetSource { namespace: "rules".to_owned(), text: TEXT.to_owned() };
        let artifact = serde_json::to_vec(&rules::with_conventions(rules::split(vec![source]), conventions)).unwrap();
        let request = v1::PutRulesetRequest { key: Some(key("rules")), artifact, ..Default::default() };
        v1::PutRulesetRequest { allow_engine_change: true, allow_conventions_change, ..request }
    };
    let pushed = client.put_ruleset(request(types::Conventions::Thor, false)).await.unwrap();
    assert_eq!((pushed.created, pushed.units_new), (true, 0));
    let refused = client.put_ruleset(request(types::Conventions::Dragnet, false)).await.unwrap_err();
    assert_eq!(refused.kind(), client::ErrorKind::Conflict);
    client.put_ruleset(request(types::Conventions::Dragnet, true)).await.unwrap();
    let versions = client.rulesets().await.unwrap().remove(0).versions;
    let conventions: Vec<_> = versions.into_iter().map(|version| version.conventions).collect();
    assert_eq!(conventions, ["dragnet", "thor", "dragnet"]);
}

#[tokio::test]
async fn newest_format_is_not_written_until_every_member_can_read_it() {
    let mut cluster = Cluster::start(3).await;
    let away = (cluster.wait_for_leader().await + 1) % 3;
    let (node_id, stop) = (cluster.wait_for_status(away).await.node_id, CancellationToken::new());
    cluster.kill(away);
    let (address, mut older) = (cluster.address(away).to_owned(), JoinSet::new());
    older.spawn(serve_older_member(address.parse().unwrap(), node_id, scheduling::YARA_X_FORMAT - 1, stop.clone()));

    let client = client::Cluster::new(cluster.addresses(), types::Tenant::default());
    let source = RulesetSource { namespace: "rules".to_owned(), text: TEXT.to_owned() };
    let artifact = serde_json::to_vec(&rules::split_for(Engine::YaraX, vec![source])).unwrap();
    let ruleset = v1::PutRulesetRequest { key: Some(key("rules")), artifact, ..Default::default() };
    let push = || Box::pin(client.put_ruleset(ruleset.clone()));
    // The feed is not approved, and so is never polled.
    let settings = FeedSettings::new(FeedSource::Url { url: format!("https://{address}/rules.yar") });
    let feed = PutFeed { request_approval: true, ..PutFeed::new(FeedSettings { engine: Engine::YaraX, ..settings }) };
    let name: Name = "community".parse().unwrap();
    let add_feed = || Box::pin(client.put_feed(&name, feed.clone()));

    // The member counts as unreachable until the leader has reconnected to it.
    let expected = format!(
        "cannot use yara-x yet: member {node_id} at {address} runs an older release; upgrade every member first"
    );
    let is_explained = |error: client::Error| {
        assert_eq!(error.kind(), client::ErrorKind::Conflict, "{error:?}");
        let reason = std::error::Error::source(&error).map(ToString::to_string);
        (reason.as_ref() == Some(&expected)).then_some(())
    };
    eventually("the ruleset's error names the older member", async || is_explained(push().await.unwrap_err())).await;
    eventually("the feed's error names the older member", async || is_explained(add_feed().await.unwrap_err())).await;
    assert!(client.rulesets().await.unwrap().is_empty());
    assert!(client.feeds().await.unwrap().is_empty());
    cluster.put_ruleset("libyara", TEXT).await;
    assert_eq!(client.rulesets().await.unwrap()[0].versions[0].author, "");
    Box::pin(check_beside_older_member(&cluster)).await;

    stop.cancel();
    older.join_all().await;
    cluster.restart(away);
    assert!(eventually("the member is upgraded", async || push().await.ok()).await.created);
    assert_eq!(add_feed().await.unwrap().feed.settings.engine, Engine::YaraX);
    cluster.check_replicas_agree().await;
}

/// A client need not compile or split its rules, so the leader can receive any text.
#[tokio::test]
async fn leader_survives_rules_that_nest_without_end() {
    let cluster = Cluster::start(1).await;
    let mut client = ScanClient::new(protocol::client::channel(cluster.address(0)).unwrap());
    for start in ["(", "not ", "-", "a.", "1 + ", "true and "] {
        let mut pushed: RulesetArtifact = serde_json::from_slice(&artifact(TEXT)).unwrap();
        pushed.sources[0].text = format!("{TEXT} rule deep {{ condition: {} 1 }}", start.repeat(50_000));
        let key = Some(v1::Key { tenant: "red".to_owned(), name: "deep".to_owned() });
        let request =
            v1::PutRulesetRequest { key, artifact: serde_json::to_vec(&pushed).unwrap(), ..Default::default() };
        if let Err(status) = client.put_ruleset(request).await {
            assert_eq!(status.code(), tonic::Code::InvalidArgument, "{start}: {status}");
        }
    }
    cluster.put_ruleset("rules", TEXT).await;
}
