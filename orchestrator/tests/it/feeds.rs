//! Tests who may add, approve and poll rule feeds, against a real process that requires certificates.

use client::{
    ErrorKind::{Conflict, InvalidInput, NotFound, PermissionDenied},
    feeds::{Credentials, FeedSettings, FeedState, PutFeed, PutMode, Secret},
};
use protocol::v1::{self, feeds_client::FeedsClient};
use testkit::receiver::{Behaviour, Receiver};
use types::{Engine, FeedSource, Name, Tenant};

use crate::{
    cluster::Cluster,
    team::{SECRET, Team, refusal},
};

fn name() -> Name {
    "community".parse().unwrap()
}

fn put_url(url: &str) -> PutFeed {
    PutFeed::new(FeedSettings::new(FeedSource::Url { url: url.to_owned() }))
}

fn with_token(put: PutFeed) -> PutFeed {
    PutFeed { credentials: Credentials::Set { username: None, password: Secret::new(SECRET), header: None }, ..put }
}

#[tokio::test]
async fn feed_is_polled_only_with_approval_and_keeps_its_credentials() {
    let (team, server) = (Team::start().await, Receiver::with(Behaviour::Status(404)));
    let (url, repository) = (format!("{}/rules.yar", server.origin()), format!("{}/rules.git", server.origin()));
    invalid_requests_are_refused(&team, &url).await;
    analyst_needs_an_approval(&team, &server, &url).await;

    let git = FeedSource::Git { url: repository.clone(), reference: "main".to_owned(), path: "yara".to_owned() };
    let git = PutFeed::new(FeedSettings::new(git));
    let moved = team.analyst.put_feed(&name(), git.clone()).await.unwrap().feed;
    assert_eq!((moved.approval, moved.has_credentials), (None, false));
    assert!(team.analyst.put_feed(&name(), with_token(git.clone())).await.unwrap().feed.has_credentials);
    let cleared = team.analyst.put_feed(&name(), PutFeed { credentials: Credentials::Clear, ..git }).await;
    assert!(!cleared.unwrap().feed.has_credentials);
    assert!(team.analyst.delete_feed(&name()).await.unwrap());
    assert!(!team.analyst.delete_feed(&name()).await.unwrap());

    let git = format!(r#"{repository} [git, reference "main", path "yara"]"#);
    let expected = [
        format!(
            "PutFeed: created; approved no; source {url}; credentials on; interval_ms 900000; max_loss_percent 50; \
             corpora all"
        ),
        format!("ApproveFeed: approved {url}"),
        format!("PutFeed: approved yes -> no; source {url} -> {git}; credentials on -> off"),
        "PutFeed: credentials off -> on".to_owned(),
        "PutFeed: credentials on -> off".to_owned(),
        format!("DeleteFeed: removed; source {git}"),
    ];
    assert_eq!(team.changes("Feeds/").await, expected);
    assert_eq!([url.as_str(), SECRET].map(|text| team.is_on_disk(text)), [true, false]);
}

#[tokio::test]
async fn token_is_sent_in_its_header_or_in_the_url_and_is_stored_only_encrypted() {
    let (team, server) = (Team::start().await, Receiver::with(Behaviour::Status(404)));
    let in_header = |header: &str| {
        let header = Some(header.to_owned());
        let credentials = Credentials::Set { username: None, password: Secret::new(SECRET), header };
        PutFeed { credentials, ..put_url(&format!("{}/export?limit=5", server.origin())) }
    };
    team.admin.put_feed(&name(), in_header("Auth-Key")).await.unwrap();
    let kept = team.analyst.put_feed(&name(), PutFeed { credentials: Credentials::Keep, ..in_header("") }).await;
    assert_eq!(kept.map(|it| (it.changed, it.feed.token_header)).unwrap(), (false, Some("auth-key".to_owned())));
    assert_eq!(refusal(team.analyst.poll_feed(&name(), None).await), Conflict);
    let headers = server.all().remove(0).headers;
    assert_eq!((headers["auth-key"].as_str(), headers.get("authorization")), (SECRET, None));
    assert_eq!(team.analyst.put_feed(&name(), in_header("Authorization")).await.unwrap().feed.approval, None);

    let in_url = put_url(&format!("{}/{{token}}/recent.csv", server.origin()));
    assert_eq!(refusal(team.admin.put_feed(&name(), in_url.clone()).await), InvalidInput);
    team.admin.put_feed(&name(), with_token(in_url)).await.unwrap();
    let error = team.analyst.poll_feed(&name(), None).await.unwrap_err();
    let shown = format!("{error:?} {:?} {:?}", team.admin.feed(&name()).await.unwrap(), team.changes("Feeds/").await);
    assert!(shown.contains("404") && !shown.contains(SECRET) && !team.is_on_disk(SECRET), "{shown}");
}

#[tokio::test]
async fn key_that_is_written_into_the_url_is_hidden_from_viewers_and_the_audit_log() {
    const KEY: &str = "0123456789abcdef0123";
    let team = Team::start().await;
    // An analyst's feed is not approved, and so is never polled.
    let url = format!("https://feeds.example/exports/{KEY}/recent.csv");
    assert_eq!(team.analyst.put_feed(&name(), put_url(&url)).await.unwrap().feed.source, url);
    let seen = team.viewer.feed(&name()).await.unwrap();
    assert_eq!([seen.source.as_str(), seen.settings.source.url()], ["https://feeds.example/***"; 2]);
    let mismatch = team.admin.approve_feed(&name(), "https://feeds.example").await.unwrap_err();
    let recorded = format!("{mismatch:?} {:?}", team.changes("Feeds/").await);
    assert!(recorded.contains("/exports/***/recent.csv") && !recorded.contains(KEY), "{recorded}");
}

#[tokio::test]
async fn request_without_an_engine_keeps_the_engine() {
    let cluster = Cluster::start(1).await;
    let client = client::Cluster::new(cluster.addresses(), Tenant::default());
    // The feed is not approved, and so is never polled.
    let libyara = PutFeed { request_approval: true, ..put_url(&format!("https://{}/rules.yar", cluster.address(0))) };
    let settings = FeedSettings { engine: Engine::YaraX, ..libyara.settings.clone() };
    client.put_feed(&name(), PutFeed { settings, ..libyara.clone() }).await.unwrap();

    let settings = v1::FeedSettings { engine: String::new(), skip_invalid: true, ..libyara.settings.clone().into() };
    let (key, settings) = (Some(client.key(&name())), Some(settings));
    let request = v1::PutFeedRequest { key, settings, request_approval: true, ..Default::default() };
    FeedsClient::new(protocol::client::channel(cluster.address(0)).unwrap()).put_feed(request).await.unwrap();
    let kept = client.feed(&name()).await.unwrap().settings;
    assert_eq!((kept.skip_invalid, kept.engine), (true, Engine::YaraX));
    assert_eq!(client.put_feed(&name(), libyara).await.unwrap().feed.settings.engine, Engine::Libyara);
}

async fn invalid_requests_are_refused(team: &Team, url: &str) {
    let valid = put_url(url);
    let with = |settings| PutFeed { settings, ..valid.clone() };
    for (put, expected) in [
        (put_url(&format!("{url}?token={SECRET}")), InvalidInput),
        (put_url(&url.replace("://", &format!("://ada:{SECRET}@"))), InvalidInput),
        (with(FeedSettings { interval: Some(std::time::Duration::ZERO), ..valid.settings.clone() }), InvalidInput),
        (with(FeedSettings { max_loss_percent: Some(101), ..valid.settings.clone() }), InvalidInput),
        (PutFeed { mode: PutMode::Update, ..valid.clone() }, NotFound),
    ] {
        assert_eq!(refusal(team.admin.put_feed(&name(), put.clone()).await), expected, "{put:?}");
    }
    for user in [&team.viewer, &team.stranger] {
        assert_eq!(refusal(user.put_feed(&name(), valid.clone()).await), PermissionDenied);
    }
    assert_eq!(refusal(team.admin.poll_feed(&name(), None).await), NotFound);
    assert_eq!(refusal(team.admin.feed(&name()).await), NotFound);
}

async fn analyst_needs_an_approval(team: &Team, server: &Receiver, url: &str) {
    let saved = team.analyst.put_feed(&name(), with_token(put_url(url))).await.unwrap();
    assert_eq!((saved.created, saved.feed.status.state), (true, FeedState::AwaitingApproval));
    for same in [put_url(url), with_token(put_url(url))] {
        let saved = team.analyst.put_feed(&name(), same).await.unwrap();
        assert_eq!((saved.changed, saved.feed.has_credentials), (false, true));
    }
    let other = PutFeed { mode: PutMode::Create, ..put_url(&server.origin()) };
    assert_eq!(refusal(team.analyst.put_feed(&name(), other).await), Conflict);

    assert_eq!(refusal(team.admin.poll_feed(&name(), None).await), Conflict);
    assert_eq!(refusal(team.analyst.approve_feed(&name(), url).await), PermissionDenied);
    assert_eq!(refusal(team.admin.approve_feed(&name(), &server.origin()).await), Conflict);
    assert_eq!(server.attempts(), 0);

    assert_eq!(team.admin.approve_feed(&name(), url).await.unwrap().approval.unwrap().user, "root");
    assert_eq!(refusal(team.analyst.poll_feed(&name(), None).await), Conflict);
    assert_eq!(server.all()[0].headers["authorization"], format!("Bearer {SECRET}"));
    let status = team.analyst.feed(&name()).await.unwrap().status;
    assert_eq!((status.state, status.error.unwrap().contains("404")), (FeedState::Failing, true));
    let for_viewer = team.viewer.feed(&name()).await.unwrap().status;
    assert_eq!(for_viewer.error.unwrap(), "the analyst role is required to see the reason");
}
