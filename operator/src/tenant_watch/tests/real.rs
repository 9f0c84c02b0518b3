//! Tests of a tenant client against a real single-node orchestrator.

use std::{net::TcpListener, process::Command};

use crd::ExistingMatches;
use protocol::v1;
use tempfile::TempDir;
use testkit::{Process, free_address, workspace_program};
use types::RulesetSource;

use super::{disabled, endpoints_at, tenant_key, with_timeout};
use crate::{
    controllers::destination::references,
    runtime::orchestrators::member_address,
    tenant_watch::{
        Target, TenantClient, TenantKey,
        finalizer::{Cleanup, check_cleanup},
        tenant_clients,
    },
};

/// Killed when dropped.
struct Orchestrator {
    _process: Process,
    address: String,
    dir: TempDir,
}

impl Orchestrator {
    fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| {
            std::fs::create_dir(dir.path().join(name)).unwrap();
            dir.path().join(name).display().to_string()
        };
        let address = free_address();
        let keyring = at("keyring");
        std::fs::write(format!("{keyring}/current.key"), crate::pki::random_token().unwrap()).unwrap();
        let mut command = Command::new(workspace_program("orchestrator"));
        command
            .env("DRAGNET_KEYRING", keyring)
            .args(["--bootstrap", "--listen", &address, "--dir", &at("node")])
            .args(["--advertise", &member_address("team", "main", 0)])
            .arg(format!("--storage=file://{}", at("objects")));
        at("incoming");
        Self { _process: Process::spawn(&mut command), address, dir }
    }

    fn corpus(&self) -> v1::PutCorpusRequest {
        v1::PutCorpusRequest {
            key: Some(super::key("incoming")),
            url: format!("file://{}", self.dir.path().join("incoming").display()),
            max_file_bytes: 1 << 20,
            listing_interval_ms: 60_000,
            ..v1::PutCorpusRequest::default()
        }
    }
}

/// Returns whether the controller would remove the finalizer after this result.
fn may_remove_finalizer(result: Result<(), crate::tenant_watch::Error>) -> bool {
    let cleanup = Cleanup {
        failure: "it cannot",
        target: &tenant_key().target,
        finalizer: "dragnet.dev/x",
        was_registered: true,
    };
    check_cleanup(result, &cleanup).is_none()
}

/// Adds the corpus, retrying until the orchestrator is the leader.
async fn put_corpus(client: &TenantClient, orchestrator: &Orchestrator) -> v1::PutCorpusResponse {
    let put = async {
        loop {
            match client.put_corpus(orchestrator.corpus()).await {
                Err(crate::tenant_watch::Error::Unreachable(_)) => {}
                other => return other.unwrap(),
            }
        }
    };
    Box::pin(with_timeout("the corpus is added", put)).await
}

async fn state(client: &TenantClient) -> v1::RulesetState {
    client.ruleset("web").await.unwrap().unwrap().state()
}

#[tokio::test]
async fn deleted_ruleset_is_retired() {
    let orchestrator = Orchestrator::start();
    let (clients, watchers, mut triggers) = tenant_clients();
    let mut tasks = tokio::task::JoinSet::new();
    tasks.spawn(watchers.run());
    let client = clients.get_or_create(&tenant_key(), endpoints_at(orchestrator.address.clone()));
    assert!(put_corpus(&client, &orchestrator).await.created);
    let source = RulesetSource { namespace: "web".to_owned(), text: "rule a { condition: true }".to_owned() };
    let artifact = serde_json::to_vec(&rules::split(vec![source])).unwrap();
    client.put_ruleset("web", artifact, Vec::new(), crd::PriorityClass::Sweep, ExistingMatches::Alert).await.unwrap();
    assert_eq!(with_timeout("the ruleset is triggered", triggers.rulesets.recv()).await.unwrap().name, "web");
    assert_eq!(state(&client).await, v1::RulesetState::Active);
    let unknown = |rulesets: &str, corpora: &str| {
        let (rulesets, corpora) = (vec![rulesets.to_owned()], vec![corpora.to_owned()]);
        let (filter, client) = (crd::AlertFilter { rulesets, corpora, ..Default::default() }, &client);
        Box::pin(async move { references::unknown(&filter, client).await.unwrap() })
    };
    assert_eq!(unknown("web", "incoming").await, [""; 0]);
    let typos = [
        "spec.filter.rulesets: there is no ruleset a in this tenant, so it produces no alerts; correct the name or \
         create the ruleset",
        "spec.filter.corpora: there is no corpus b in this tenant, so it produces no alerts; correct the name or \
         create the corpus",
    ];
    assert_eq!(unknown("a", "b").await, typos);

    for times in 1..=2 {
        assert!(
            may_remove_finalizer(client.set_ruleset_state("web", v1::RulesetState::Retired).await),
            "attempt {times}"
        );
        assert_eq!(state(&client).await, v1::RulesetState::Retired);
    }
    let retired = "spec.filter.rulesets: ruleset web is retired, so it produces no alerts; remove it from the filter";
    assert_eq!(unknown("web", "incoming").await, [retired]);
    assert!(may_remove_finalizer(client.set_ruleset_state("never-put", v1::RulesetState::Retired).await));
    for was_there in [true, false] {
        let response = client.delete_corpus("incoming", std::time::Duration::from_secs(60)).await.unwrap();
        assert_eq!((response.deleted, response.kept_until_ms), (was_there, None), "it never had a file");
    }
    assert_eq!(client.corpora().await.unwrap().len(), 0);
}

#[tokio::test]
async fn quiet_spec_adds_quiet_versions() {
    let orchestrator = Orchestrator::start();
    let client = TenantClient::new(tenant_key(), endpoints_at(orchestrator.address.clone()));
    put_corpus(&client, &orchestrator).await;
    for (rule, existing) in [("a", ExistingMatches::Alert), ("b", ExistingMatches::Quiet)] {
        let text = format!("rule {rule} {{ strings: $a = \"{rule}\" condition: $a }}");
        let artifact = rules::split(vec![RulesetSource { namespace: "web".to_owned(), text }]);
        let artifact = serde_json::to_vec(&artifact).unwrap();
        // No worker lists the corpus, and a quiet version would wait for that.
        let corpora = vec!["later".to_owned()];
        client.put_ruleset("web", artifact, corpora, crd::PriorityClass::Sweep, existing).await.unwrap();
    }
    let effects = client.version_effects("web").await.unwrap();
    let versions = Vec::from_iter(effects.iter().map(|effects| (effects.version, effects.is_quiet)));
    assert_eq!(versions, [(2, true), (1, false)]);
}

#[tokio::test]
async fn managed_default_severity_is_written_only_when_it_changes() {
    let orchestrator = Orchestrator::start();
    let (clients, _watchers, _triggers) = tenant_clients();
    let client = clients.get_or_create(&tenant_key(), endpoints_at(orchestrator.address.clone()));
    put_corpus(&client, &orchestrator).await;
    let (low, high) = (Some(types::Severity::Low), Some(types::Severity::High));
    for (severity, is_changed) in [(None, false), (high, true), (high, false), (low, true), (None, true), (None, false)]
    {
        assert_eq!(client.set_managed_severity("web", severity).await.unwrap(), is_changed, "{severity:?}");
    }
}

#[tokio::test]
async fn managed_overrides_are_replaced_and_users_overrides_are_kept() {
    let orchestrator = Orchestrator::start();
    let (clients, _watchers, _triggers) = tenant_clients();
    let client = clients.get_or_create(&tenant_key(), endpoints_at(orchestrator.address.clone()));
    put_corpus(&client, &orchestrator).await;
    client.set_overrides("web", vec![disabled("by_user")], false).await.unwrap();
    assert!(client.set_managed_overrides("other", vec![disabled("c")]).await.unwrap());

    for (rules, is_changed, expected) in [
        (vec![], false, "other/c web/by_user"),
        (vec!["b", "a"], true, "other/c web/a web/b web/by_user"),
        (vec!["b", "a"], false, "other/c web/a web/b web/by_user"),
        (vec!["b"], true, "other/c web/b web/by_user"),
        (vec![], true, "other/c web/by_user"),
    ] {
        let set = rules.into_iter().map(disabled).collect();
        assert_eq!(client.set_managed_overrides("web", set).await.unwrap(), is_changed, "{expected}");
        let request = v1::GetPolicyRequest { tenant: "team".to_owned(), ..Default::default() };
        let stored = client.send(client.timeout(), request).await.unwrap().overrides;
        let names: Vec<_> = stored.into_iter().map(|it| format!("{}/{}", it.ruleset, it.rule.unwrap().rule)).collect();
        assert_eq!(names.join(" "), expected);
    }
    // The second response omits the unchanged policy.
    for _ in 0..2 {
        assert_eq!(client.overrides("other", true).await.unwrap(), [disabled("c")]);
    }
}

#[tokio::test]
async fn entry_without_a_namespace_disables_the_rule_in_files_with_their_own_override() {
    let orchestrator = Orchestrator::start();
    let (clients, _watchers, _triggers) = tenant_clients();
    let client = clients.get_or_create(&tenant_key(), endpoints_at(orchestrator.address.clone()));
    put_corpus(&client, &orchestrator).await;
    let in_file = |namespace: &str, rule: &str| {
        let rule = Some(v1::RuleRef { rule: rule.to_owned(), namespace: namespace.to_owned() });
        v1::RuleOverride { rule, ..disabled("") }
    };
    let low = |namespace: &str, rule: &str, disabled: bool| v1::RuleOverride {
        disabled,
        severity: v1::Severity::Low.into(),
        ..in_file(namespace, rule)
    };
    let by_users = |is_disabled: bool| vec![low("x", "a", is_disabled), in_file("y", "a"), low("x", "b", false)];
    client.set_overrides("web", by_users(false), false).await.unwrap();

    let spec = vec![disabled("a"), low("z", "a", false)];
    assert!(client.set_managed_overrides("web", spec.clone()).await.unwrap());
    assert_eq!(client.overrides("web", true).await.unwrap(), [disabled("a"), low("z", "a", true)]);
    assert_eq!(client.overrides("web", false).await.unwrap(), by_users(true));
    assert!(!client.set_managed_overrides("web", spec).await.unwrap());

    assert!(client.set_managed_overrides("web", vec![low("z", "a", false)]).await.unwrap());
    assert_eq!(client.overrides("web", true).await.unwrap(), [low("z", "a", false)]);
    assert_eq!(client.overrides("web", false).await.unwrap(), by_users(false));
}

/// A tenant could point its own Service names at another tenant's Orchestrator.
#[tokio::test]
async fn orchestrator_rejects_calls_addressed_to_another() {
    let orchestrator = Orchestrator::start();
    let (clients, _watchers, _triggers) = tenant_clients();
    let ours = clients.get_or_create(&tenant_key(), endpoints_at(orchestrator.address.clone()));
    put_corpus(&ours, &orchestrator).await;
    let theirs = TenantKey { namespace: "red".to_owned(), target: Target::Orchestrator("main".to_owned()) };
    let theirs = clients.get_or_create(&theirs, endpoints_at(orchestrator.address.clone()));
    let error = theirs.put_corpus(orchestrator.corpus()).await.unwrap_err();
    assert!(matches!(error, crate::tenant_watch::Error::Unreachable(_)), "{error}");
    let error = theirs.destination("siem").await.unwrap_err();
    assert!(matches!(error, crate::tenant_watch::Error::Unreachable(_)), "{error}");
    let error = theirs.feed("web").await.unwrap_err();
    assert!(matches!(error, crate::tenant_watch::Error::Unreachable(_)), "{error}");
}

#[tokio::test]
async fn destinations_and_feeds_are_approved_only_on_request() {
    let orchestrator = Orchestrator::start();
    let (clients, _watchers, _triggers) = tenant_clients();
    let client = clients.get_or_create(&tenant_key(), endpoints_at(orchestrator.address.clone()));
    put_corpus(&client, &orchestrator).await;
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    let origin = format!("https://{}", server.local_addr().unwrap());

    let settings = v1::DestinationSettings { format: v1::AlertFormat::Slack.into(), ..Default::default() };
    let url = Some(v1::Secret::new(format!("{origin}/hook")));
    let request = v1::PutDestinationRequest { settings: Some(settings), url, ..Default::default() };
    let since_ms = Some(client.cluster_time().await.unwrap().0);
    assert_ne!(since_ms, Some(0));
    let request = v1::PutDestinationRequest { since_ms, ..request };
    let response = client.put_destination("chat", request.clone()).await.unwrap();
    assert!(response.has_applied_since);
    let created = response.destination.unwrap();
    assert_eq!((&created.origin, created.approval.is_some()), (&origin, true));
    assert!(!client.put_destination("chat", request).await.unwrap().changed, "a restarted operator changes nothing");
    assert_eq!(client.destination("chat").await.unwrap().unwrap().settings, created.settings);

    let source = Some(v1::feed_settings::Source::Url(format!("{origin}/rules.yar")));
    let put_feed = async |request_approval| {
        let settings = Some(v1::FeedSettings { source: source.clone(), ..Default::default() });
        let request = v1::PutFeedRequest { settings, clear_credentials: true, request_approval, ..Default::default() };
        client.put_feed("web", request).await.unwrap().feed.unwrap().approval.is_some()
    };
    assert_eq!([put_feed(true).await, put_feed(false).await, put_feed(true).await], [false, true, true]);

    for _ in 0..2 {
        assert!(may_remove_finalizer(client.delete_destination("chat").await));
        assert!(may_remove_finalizer(client.delete_feed("web").await));
    }
    assert_eq!((client.destination("chat").await.unwrap(), client.feed("web").await.unwrap()), (None, None));
}

#[tokio::test]
async fn one_client_reaches_the_suppressions_of_every_tenant() {
    let orchestrator = Orchestrator::start();
    let client = TenantClient::new(tenant_key(), endpoints_at(orchestrator.address.clone()));
    put_corpus(&client, &orchestrator).await;
    let target = types::SuppressionTarget::Hash(types::Digest::from_bytes([7; 32]));
    client.put_suppression("red", &target, "kubernetes:a: ok", None).await.unwrap();
    assert_eq!(Vec::from_iter(client.writable_tenants().await.unwrap()), ["red", "team"]);
    // The second reads come from the cache.
    for _ in 0..2 {
        let stored = client.suppressions("red").await.unwrap();
        let suppression = &stored.by_id[&target.id()];
        assert!(auth::managed::is_managed(&suppression.user, &suppression.reason) && stored.now.0 > 0, "{stored:?}");
        assert!(client.suppressions("team").await.unwrap().by_id.is_empty());
    }
    for _ in 0..2 {
        client.delete_suppression("red", target.id()).await.unwrap();
        assert!(client.suppressions("red").await.unwrap().by_id.is_empty());
    }
}

#[tokio::test]
async fn inventory_has_the_operators_objects_and_none_of_users() {
    use crd::UndeclaredKind::{Corpus, Destination, Feed, Overrides, Ruleset};
    use protocol::v1::{approvals_client::ApprovalsClient, scan_client::ScanClient};

    let orchestrator = Orchestrator::start();
    let client = TenantClient::new(tenant_key(), endpoints_at(orchestrator.address.clone()));
    put_corpus(&client, &orchestrator).await;
    let artifact = |rule: &str| {
        let source = RulesetSource { namespace: "web".to_owned(), text: format!("rule {rule} {{ condition: true }}") };
        serde_json::to_vec(&rules::split(vec![source])).unwrap()
    };
    for name in ["web", "retired", "taken-over"] {
        client
            .put_ruleset(name, artifact("a"), Vec::new(), crd::PriorityClass::Sweep, ExistingMatches::Alert)
            .await
            .unwrap();
    }
    client.set_ruleset_state("retired", v1::RulesetState::Retired).await.unwrap();
    client.set_managed_overrides("retired", vec![disabled("a")]).await.unwrap();
    client.set_overrides("web", vec![disabled("by_user")], false).await.unwrap();
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("https://{}/x", server.local_addr().unwrap());
    let settings = Some(v1::DestinationSettings { format: v1::AlertFormat::Slack.into(), ..Default::default() });
    let request = v1::PutDestinationRequest { settings, url: Some(v1::Secret::new(&url)), ..Default::default() };
    client.put_destination("chat", request).await.unwrap();
    let settings = Some(v1::FeedSettings { source: Some(v1::feed_settings::Source::Url(url)), ..Default::default() });
    let request = v1::PutFeedRequest { settings, request_approval: true, ..Default::default() };
    client.put_feed("public", request).await.unwrap();

    let channel = protocol::client::channel(&orchestrator.address).unwrap();
    let mut user = ScanClient::new(channel.clone());
    user.put_corpus(v1::PutCorpusRequest { key: Some(super::key("by-user")), ..orchestrator.corpus() }).await.unwrap();
    for name in ["by-user", "taken-over"] {
        let key = Some(super::key(name));
        user.put_ruleset(v1::PutRulesetRequest { key, artifact: artifact("b"), ..Default::default() }).await.unwrap();
    }

    let inventory = client.inventory("team").await.unwrap();
    let objects: Vec<_> = inventory.objects.iter().map(|(kind, name)| (*kind, name.as_str())).collect();
    let expected =
        [(Destination, "chat"), (Feed, "public"), (Corpus, "incoming"), (Ruleset, "web"), (Overrides, "retired")];
    assert_eq!(objects, expected);
    assert_eq!(Vec::from_iter(inventory.live_rulesets), ["by-user", "public", "taken-over", "web"]);
    // The user's corpus must not depend on the approval of the operator's, which has the same location.
    let approvals = ApprovalsClient::new(channel).list_approvals(v1::ListApprovalsRequest::default()).await.unwrap();
    assert!(approvals.into_inner().approvals.iter().all(|approval| approval.used_by.is_empty()));
}
