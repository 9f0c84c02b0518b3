//! Tests changes to the settings of a corpus through the CLI, HTTP and gRPC.

use std::future::poll_fn;

use axum::{Router, extract::Request, routing::post};
use futures::future::{join, join_all};
use protocol::v1::{self, scan_client::ScanClient};
use serde_json::{Value, json};
use testkit::free_ports;
use tokio::{net::TcpListener, runtime::Runtime};
use tonic::{
    Code, Status,
    body::Body,
    codegen::Service as _,
    service::Routes,
    transport::{Endpoint, Server, server::TcpIncoming},
};

use crate::{
    cluster::{ALL_PORTS, Cluster, eventually, stderr, stdout},
    web::{Client, Web},
};

const CORPORA: &str = "/tenants/default/corpora";

fn add_corpus(cluster: &Cluster, name: &str, flags: &[&str]) {
    cluster.ok(&[&["corpus", "add", name, cluster.write_dir("files", &[]).to_str().unwrap()], flags].concat());
}

/// Converts a setting from the form that `corpus show --json` prints to the form of the HTTP API.
fn to_http(setting: &str, value: &Value) -> Value {
    match setting {
        "archives" => json!({
            "enabled": !value.is_null(), "max_depth": value["max_depth"], "max_members": value["max_members"],
            "max_total_bytes": value["max_total_bytes"],
        }),
        "events" => json!({"source": value.as_str().unwrap_or("off"), "queue_url": null}),
        "index_percent" => json!(value.as_u64().unwrap_or(0)),
        _ => value.clone(),
    }
}

/// Converts a setting from the form that `corpus show --json` prints to the form of the SQL table.
fn to_sql(value: &Value) -> Value {
    match value {
        Value::Bool(is_on) => json!(u8::from(*is_on)),
        Value::Array(_) | Value::Object(_) => json!(value.to_string()),
        Value::Null | Value::Number(_) | Value::String(_) => value.clone(),
    }
}

/// Asserts that the CLI, the HTTP API and SQL all report the `expected` settings.
fn assert_settings(cluster: &Cluster, user: &Client, name: &str, expected: &Value) {
    let shown = cluster.objects(&["corpus", "show", name]).remove(0);
    let fetched = user.get(&format!("{CORPORA}/{name}")).ok();
    let row = cluster.objects(&["sql", &format!("select * from corpora where corpus = '{name}'")]).remove(0);
    for (setting, value) in expected.as_object().unwrap() {
        assert_eq!(
            [shown.get(setting), fetched.get(setting), row.get(setting)],
            [Some(value), Some(&to_http(setting, value)), Some(&to_sql(value))],
            "{setting} of {name}"
        );
    }
}

#[test]
fn every_setting_changes_alone_and_is_read_back_through_a_router() {
    let mut site = Cluster::unstarted(free_ports(ALL_PORTS));
    site.up(&["--cells", "2", "--port", &site.port.to_string(), "--scanners", "1", "--web-port", "0"]);
    let web = Web::of(site);
    let (site, admin) = (&web.cluster, web.admin());
    add_corpus(site, "by-cli", &[]);
    add_corpus(site, "by-http", &[]);
    let limits = |depth: u32, members: u64, bytes: u64| json!({"max_depth": depth, "max_members": members, "max_total_bytes": bytes});
    let mut expected = json!({
        "max_file_bytes": 512 << 20, "listing_interval_ms": 5_000, "datasets": [], "include": [], "exclude": [],
        "archives": limits(8, 100_000, 4 << 30), "adaptive_listing": true, "events": null, "index_percent": null,
        "compaction": true, "all_hashes": true, "read_budget": null, "host_pattern": null, "gating_rulesets": [],
        "max_container_bytes": 32_u64 << 30, "scan_large_files": false, "dataset_roles": {},
    });
    for (flags, changes) in [
        ("--max-file-size 1KiB", json!({"max_file_bytes": 1024})),
        ("--list-every 1h", json!({"listing_interval_ms": 3_600_000, "adaptive_listing": false})),
        ("--dataset b --dataset a", json!({"datasets": ["b", "a"]})),
        ("--dataset b:good --dataset a", json!({"dataset_roles": {"b": "good"}})),
        ("--dataset b --dataset a", json!({"dataset_roles": {}})),
        ("--include *.exe --include *.dll", json!({"include": ["*.exe", "*.dll"]})),
        ("--exclude old/**", json!({"exclude": ["old/**"]})),
        ("--max-archive-members 7 --max-archive-size 1MiB", json!({"archives": limits(8, 7, 1 << 20)})),
        ("--max-archive-depth 2", json!({"archives": limits(2, 7, 1 << 20)})),
        ("--max-container-size 1GiB", json!({"max_container_bytes": 1 << 30})),
        ("--scan-large-files", json!({"scan_large_files": true})),
        ("--no-scan-large-files", json!({"scan_large_files": false})),
        ("--events webhook", json!({"events": "webhook"})),
        ("--index 8", json!({"index_percent": 8})),
        ("--no-compaction", json!({"compaction": false})),
        ("--no-all-hashes", json!({"all_hashes": false})),
        ("--read-budget 2048MiB", json!({"read_budget": "2GiB"})),
        ("--gating-ruleset b --gating-ruleset a", json!({"gating_rulesets": ["a", "b"]})),
        ("--host-pattern cases/*/{host}", json!({"host_pattern": "cases/*/{host}/"})),
        ("--list-every auto", json!({"listing_interval_ms": 5_000, "adaptive_listing": true})),
        ("--no-include --no-events", json!({"include": [], "events": null})),
        ("--no-exclude --no-index --all-hashes", json!({"exclude": [], "index_percent": null, "all_hashes": true})),
        ("--no-gating-rulesets", json!({"gating_rulesets": []})),
        ("--max-container-size 0", json!({"max_container_bytes": 0})),
        ("--no-datasets --no-archives --compaction", json!({"datasets": [], "archives": null, "compaction": true})),
    ] {
        site.ok(&["corpus", "set", "by-cli"].into_iter().chain(flags.split(' ')).collect::<Vec<_>>());
        let mut body = json!({});
        for (setting, value) in changes.as_object().unwrap() {
            body[setting] = to_http(setting, value);
            expected[setting] = value.clone();
        }
        admin.patch(&format!("{CORPORA}/by-http"), &body).ok();
        assert_settings(site, &admin, "by-cli", &expected);
        assert_settings(site, &admin, "by-http", &expected);
    }
}

#[test]
fn only_a_new_ungated_corpus_without_size_limits_gets_the_default_container_size() {
    let web = Web::start();
    let (cluster, admin) = (&web.cluster, web.admin());
    for (name, flags, expected) in [
        ("plain", "", 32_u64 << 30),
        ("plain", "--max-file-size 1MiB --archives", 32 << 30),
        ("limited", "--max-file-size 1MiB", 0),
        ("limited", "", 0),
        ("gated", "--gating-ruleset gate", 0),
        ("unopened", "--no-archives", 0),
    ] {
        add_corpus(cluster, name, &flags.split_whitespace().collect::<Vec<_>>());
        assert_eq!(admin.get(&format!("{CORPORA}/{name}")).ok()["max_container_bytes"], expected, "{name} {flags}");
    }
    for (asks, expected) in [(true, 32_u64 << 30), (false, 0)] {
        let body = json!({"url": cluster.write_dir("files", &[]), "default_containers": asks});
        assert_eq!(admin.put(&format!("{CORPORA}/{asks}"), &body).json()["max_container_bytes"], expected);
    }
}

#[test]
fn adding_again_names_every_change_and_warns_about_resets() {
    let web = Web::start();
    let (cluster, dir) = (&web.cluster, web.cluster.write_dir("files", &[]));
    let add = |flags: &str| {
        let mut command = cluster.command(&["corpus", "add", "files", dir.to_str().unwrap()]);
        let output = command.args(flags.split_whitespace()).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        (stdout(&output), stderr(&output))
    };
    let first = "--exclude payroll/** --include *.exe --list-every 1s --max-archive-members 7 --host-pattern {host}";
    add(first);
    assert_eq!(add(first), ("corpus files already exists\ncorpus files: no setting changed\n".into(), String::new()));

    let (changes, warnings) = add("--index --include *.dll --archives");
    let expected = [
        "corpus files already exists",
        "corpus files: listing interval 5s (was 1s)",
        "corpus files: include *.dll (was *.exe)",
        "corpus files: exclude none (was payroll/**)",
        "corpus files: adaptive listing on (was off)",
        "corpus files: index 4% (was off)",
    ];
    assert_eq!(changes.lines().collect::<Vec<_>>(), expected);
    let resets = [
        "reset listing_interval_ms from 1000 to 5000, because it was omitted",
        "reset exclude from [payroll/**] to [], because it was omitted",
    ];
    assert_eq!(warnings.lines().collect::<Vec<_>>(), resets.map(|reset| format!("warning: {reset}")));
    let printed: Value = serde_json::from_str(&add("--json").0).unwrap();
    assert_eq!(printed["changes"], json!([{"setting": "include", "before": "[*.dll]", "after": "[]"}]));

    add(first);
    let (admin, path) = (web.admin(), format!("{CORPORA}/files"));
    for expected in [json!(resets), Value::Null] {
        assert_eq!(admin.put(&path, &json!({"url": dir, "include": []})).ok()["warnings"], expected);
    }
    assert!(admin.put(&path, &json!({"url": dir, "excludes": []})).error(400).contains("unknown field `excludes`"));
    let gated = admin.patch(&path, &json!({"gating_rulesets": ["typo"]})).ok();
    assert_eq!(gated["warnings"], json!(["ruleset typo does not exist; no file becomes clean until you push it"]));
}

#[test]
fn changes_of_datasets_name_their_consequences() {
    let cluster = Cluster::start();
    add_corpus(&cluster, "files", &[]);
    let rules = cluster.write_dir(
        "team",
        &[("a.yar", "rule unknown { strings: $a = \"unknown program\" condition: $a and not known_good }")],
    );
    let unset = "ruleset team uses known_good, but no dataset of corpus files sets it, so it is false for every file; \
                 declare a set of hashes with `dragnet corpus set files --dataset NAME:good`, and repeat any other \
                 datasets";
    let pushed = cluster.objects(&["rules", "push", rules.to_str().unwrap()]).remove(0);
    assert_eq!(pushed["dataset_warnings"], json!([unset]));
    assert!(cluster.ok("corpus show files").contains(&format!("\nwarning      {unset}\n")));
    cluster.fails("hunt rescan --datasets", "no selected hunt is in a corpus with datasets");

    let expected = "\
corpus files: datasets nsrl:good, bazaar:bad (was none)
corpus files: files whose dataset values change will be rescanned
ruleset known-bad hunts for the files listed in bazaar
";
    assert_eq!(cluster.ok("corpus set files --dataset nsrl:good --dataset bazaar:bad"), expected);
    assert!(!cluster.ok("corpus show files").contains(unset));

    let (_, warnings) = cluster.streams("corpus set files --no-datasets", 0);
    let removed = "warning: dataset nsrl is no longer declared good, so rules with `not known_good` can match every file \
                   that it lists; to undo this: dragnet corpus set files --dataset nsrl:good --dataset bazaar:bad";
    assert_eq!(warnings.lines().next(), Some(removed));
    assert!(warnings.contains(unset), "{warnings}");
}

#[test]
fn patches_are_validated_authorized_and_audited() {
    let web = Web::start();
    let [viewer, analyst, curator] = ["viewer", "analyst", "curator"].map(|role| web.login(role, Some("default")));
    let [missing, mine, curated] = ["missing", "mine", "curated"].map(|name| format!("{CORPORA}/{name}"));
    let change = json!({"max_file_bytes": 9});
    assert!(curator.patch(&missing, &change).error(404).contains("there is no corpus missing"));
    curator.get(&missing).error(404);

    let location = json!({"url": web.cluster.write_dir("files", &[])});
    curator.put(&curated, &location).ok();
    analyst.put(&mine, &location).ok();
    for invalid in [location, json!({"max_file_bytes": 0}), json!({"include": [""]}), json!({"index_percent": 1})] {
        curator.patch(&curated, &invalid).error(400);
    }
    viewer.patch(&mine, &change).error(403);
    web.login("admin", Some("blue")).patch(&mine, &change).error(403);
    assert!(analyst.patch(&curated, &change).error(403).contains("added by a curator"));
    assert_eq!(analyst.patch(&mine, &change).ok()["max_file_bytes"], 9);
    eventually("the change is audited", || {
        let page = web.admin().get("/tenants/default/audit?call=Scan/UpdateCorpus&refused=false").ok();
        page["items"][0]["user"] == "analyst" && page["items"][0]["change"] == "max_file_bytes 536870912 -> 9"
    });

    assert_eq!(curator.delete(&curated).ok()["suspended"], json!(["mine"]));
    let not_approved = analyst.patch(&mine, &change).error(403);
    curator.patch(&mine, &json!({"max_file_bytes": 8})).ok();
    assert_eq!(analyst.patch(&mine, &change).error(403), not_approved, "a curator's patch approves nothing");
}

#[test]
fn concurrent_patches_do_not_undo_each_other_or_a_removal() {
    let (cluster, runtime) = (Cluster::start(), Runtime::new().unwrap());
    add_corpus(&cluster, "files", &[]);
    runtime.block_on(check_concurrent_patches(&cluster));
}

async fn check_concurrent_patches(cluster: &Cluster) {
    let client = ScanClient::new(protocol::client::channel(&format!("127.0.0.1:{}", cluster.port)).unwrap());
    let key = Some(v1::Key { tenant: "default".to_owned(), name: "files".to_owned() });
    let empty = || v1::UpdateCorpusRequest { key: key.clone(), ..Default::default() };
    let update = |request: v1::UpdateCorpusRequest| {
        let mut client = client.clone();
        async move { client.update_corpus(request).await }
    };
    for round in 1..=20_u32 {
        let (number, patterns) = (1_000 + u64::from(round), vec![format!("*.{round}")]);
        let list = || Some(v1::StringList { values: patterns.clone() });
        let archives = |max_depth, max_members| {
            let limits = Some(v1::ArchiveLimits {
                max_depth,
                max_members,
                max_total_bytes: 0,
                max_container_bytes: 0,
                scan_large_files: false,
            });
            Some(v1::ArchiveSetting { enabled: true, limits })
        };
        let patches = [
            v1::UpdateCorpusRequest { max_file_bytes: Some(number), ..empty() },
            v1::UpdateCorpusRequest { listing_interval_ms: Some(number), ..empty() },
            v1::UpdateCorpusRequest { include: list(), ..empty() },
            v1::UpdateCorpusRequest { exclude: list(), ..empty() },
            v1::UpdateCorpusRequest { archives: archives(round, 0), ..empty() },
            v1::UpdateCorpusRequest { archives: archives(0, number), ..empty() },
        ];
        for response in join_all(patches.map(update)).await {
            response.unwrap();
        }
        let corpus = update(empty()).await.unwrap().into_inner().corpus.unwrap();
        let limits = corpus.archives.unwrap();
        assert_eq!([corpus.max_file_bytes, corpus.listing_interval_ms, limits.max_members], [number; 3]);
        assert_eq!((&corpus.include, &corpus.exclude, limits.max_depth), (&patterns, &patterns, round));
    }

    let removal = async {
        client.clone().delete_corpus(v1::DeleteCorpusRequest { key: key.clone(), ..Default::default() }).await
    };
    let (removed, _) = join(removal, update(empty())).await;
    assert!(removed.unwrap().into_inner().deleted);
    assert_eq!(update(empty()).await.unwrap_err().code(), Code::NotFound);
}

/// Starts a proxy for the cluster that lacks `UpdateCorpus`, as release 0.3 does. Returns its address.
async fn start_older_release(cluster: &Cluster) -> String {
    let leader = Endpoint::from_shared(format!("http://127.0.0.1:{}", cluster.port)).unwrap().connect_lazy();
    let forward = move |request: Request| {
        let mut leader = leader.clone();
        async move {
            poll_fn(|context| leader.poll_ready(context)).await.unwrap();
            leader.call(request.map(Body::new)).await.unwrap()
        }
    };
    let unknown = post(|| async { Status::unimplemented("unknown call").into_http::<Body>() });
    let routes = Routes::from(Router::new().route("/dragnet.v1.Scan/UpdateCorpus", unknown).fallback(forward));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let serving = Server::builder().add_routes(routes).serve_with_incoming(TcpIncoming::from(listener));
    tokio::runtime::Handle::current().spawn(serving);
    address
}

#[test]
fn older_release_keeps_the_settings_that_are_omitted() {
    let (cluster, runtime) = (Cluster::start(), Runtime::new().unwrap());
    add_corpus(&cluster, "files", &["--exclude", "*.tmp", "--max-archive-members", "7"]);
    let older = runtime.block_on(start_older_release(&cluster));
    let set = |flags: &[&str]| {
        let mut command = cluster.command(&["corpus", "set", "files"]);
        command.args(flags).env("DRAGNET_CLUSTER", &older).output().unwrap()
    };

    let changed = set(&["--max-archive-depth", "2", "--index", "--list-every", "2s"]);
    let summary = "corpus files: adaptive listing off (was on)\ncorpus files: index 4% (was off)\n";
    assert!(stdout(&changed).ends_with(summary), "{}{}", stdout(&changed), stderr(&changed));
    assert_eq!(stdout(&set(&["--include", "*.exe"])), "corpus files: include *.exe (was none)\n");

    let shown = cluster.objects(&["corpus", "show", "files"]).remove(0);
    assert_eq!((&shown["exclude"], &shown["index_percent"]), (&json!(["*.tmp"]), &json!(4)));
    assert_eq!([&shown["archives"]["max_depth"], &shown["archives"]["max_members"]], [2, 7]);
}
