//! Tests the overview and the audit log, in front of a cluster and of a router.

use serde_json::{Value, json};
use testkit::free_ports;

use super::{Client, Web, hunts::start_hunt};
use crate::cluster::{ALL_PORTS, Cluster, eventually};

const AUDIT: &str = "/tenants/red/audit";

fn items(user: &Client, query: &str) -> Vec<Value> {
    user.get(&format!("{AUDIT}?{query}")).ok()["items"].as_array().unwrap().clone()
}

/// Checks the audit log of a tenant in which `start_hunt` has run.
fn check_audit_log(web: &Web) {
    let admin = web.login("admin", Some("red"));
    let blue = json!({"url": web.cluster.write_dir("blue", &[]), "datasets": ["inventory"]});
    web.admin().put("/tenants/blue/corpora/secret", &blue).ok();
    web.login("curator", Some("red")).get(AUDIT).error(403);
    web.login("admin", Some("blue")).get(AUDIT).error(403);
    eventually("the denial is recorded", || !items(&admin, "refused=true&user=curator").is_empty());

    let all = items(&admin, "");
    let (logins, mut calls): (Vec<_>, Vec<_>) =
        all.iter().map(|record| record["call"].as_str().unwrap()).partition(|call| *call == "Users/StartLogin");
    assert!(!logins.is_empty(), "{all:?}");
    // A router may repeat its claim of a new tenant.
    calls.retain(|call| *call != "Tenancies/ClaimTenant");
    assert!(calls.starts_with(&["Scan/ListAudit", "Scan/PutRuleset", "Scan/PutCorpus"]), "{calls:?}");
    assert_eq!(items(&web.admin(), ""), all, "an admin of all tenants sees the same records");
    let [added] = &items(&admin, "call=Scan/PutCorpus&q=SAMPLES&refused=false")[..] else { panic!("{all:?}") };
    assert_eq!([&added["user"], &added["role"], &added["object"]], ["curator", "curator", "samples"]);
    assert_eq!(items(&admin, "q=secret"), [Value::Null; 0]);

    let (mut paged, mut cursor) = (Vec::new(), Some(String::new()));
    while let Some(parameter) = cursor {
        let page = admin.get(&format!("{AUDIT}?limit=1{parameter}")).ok();
        paged.push(page["items"][0].clone());
        cursor = page["next_cursor"].as_str().map(|next| format!("&cursor={next}"));
    }
    assert_eq!(paged, all);
    // The server first reads the 4,096 log entries before the cursor. This cursor puts the boundary of that range
    // between the records.
    let far = all[1]["index"].as_u64().unwrap() + 4_095;
    assert_eq!(items(&admin, &format!("cursor={far}.0")), all);
    admin.get(&format!("{AUDIT}?cursor=1")).error(400);
}

#[test]
fn cluster_shows_its_members_and_its_audit_log() {
    let web = Web::start();
    start_hunt(&web, &web.login("curator", Some("red")));
    check_audit_log(&web);

    let viewer = web.login("viewer", Some("red"));
    let overview = viewer.get("/tenants/red/overview").ok();
    let member = &overview["members"][0];
    assert_eq!((&member["role"], &member["healthy"]), (&json!("leader"), &json!(true)));
    assert_eq!(overview["workers"].as_array().unwrap().len(), 1);
    assert_eq!(overview["backlog"], json!({"segments": 0, "files": 0, "bytes": 0}));
    assert_eq!(
        [&overview["datasets"], &overview["warnings"], &overview["cells"]],
        [&json!([]), &json!([]), &Value::Null]
    );
    viewer.get("/tenants/blue/overview").error(403);
    let dataset = &web.admin().get("/tenants/blue/overview").ok()["datasets"][0];
    assert_eq!((&dataset["name"], &dataset["corpora"]), (&json!("inventory"), &json!(["secret"])));
}

#[test]
fn site_shows_its_cells_and_each_tenants_audit_log() {
    let mut site = Cluster::unstarted(free_ports(ALL_PORTS));
    site.up(&["--cells", "2", "--port", &site.port.to_string(), "--scanners", "1", "--web-port", "0"]);
    let web = Web::of(site);
    start_hunt(&web, &web.login("curator", Some("red")));
    check_audit_log(&web);

    let tenants_seen_by = |user: Client| {
        let overview = user.get("/tenants/red/overview").ok();
        assert_eq!((&overview["members"], &overview["warnings"]), (&Value::Null, &json!([])));
        let cells = overview["cells"].as_array().unwrap().iter();
        let mut tenants: Vec<_> = cells.flat_map(|cell| cell["tenants"].as_array().unwrap().clone()).collect();
        tenants.sort_by_key(Value::to_string);
        tenants
    };
    assert_eq!(tenants_seen_by(web.admin()), ["blue", "red"]);
    assert_eq!(tenants_seen_by(web.login("viewer", Some("red"))), ["red"]);
}
