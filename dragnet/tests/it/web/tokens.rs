//! Tests API tokens over HTTP.

use serde_json::json;

use super::Web;
use crate::cluster::eventually;

const TOKENS: &str = "/tenants/red/tokens";

#[test]
fn token_acts_as_its_owner_in_one_tenant_until_it_is_revoked() {
    let web = Web::start();
    let analyst = web.login("analyst", Some("red"));
    let reply = analyst.post(TOKENS, &json!({ "name": "<b>export</b>", "expires_in_days": 1 }));
    assert_eq!(reply.status, 201, "{}", reply.text());
    let created = reply.json();
    let (id, secret) = (created["token"]["id"].as_str().unwrap(), created["secret"].as_str().unwrap());
    assert_eq!([&created["token"]["owner"], &created["token"]["role"]], ["analyst", "analyst"]);
    assert_eq!(analyst.get(TOKENS).ok()["items"], json!([created["token"]]));
    for (body, status) in [
        (json!({ "name": "x", "role": "admin" }), 403),
        (json!({ "name": "x", "role": "router" }), 400),
        (json!({ "name": " " }), 400),
        (json!({ "name": "x", "expires_in_days": 0 }), 400),
        (json!({ "name": "x", "expires_in_days": u32::MAX }), 400),
    ] {
        analyst.post(TOKENS, &body).error(status);
    }

    let program = web.with_token(secret);
    assert_eq!(program.get(TOKENS).ok()["items"][0]["id"], id);
    assert!(program.post(TOKENS, &json!({ "name": "child" })).error(403).contains("cannot create tokens"));
    program.get("/tenants/blue/tokens").error(403);
    web.with_token(&secret.replace("_red_", "_blue_")).get("/tenants/blue/tokens").error(401);
    web.login("viewer", Some("red")).delete(&format!("{TOKENS}/{id}")).error(404);

    assert_eq!(program.delete(&format!("{TOKENS}/{id}")).status, 204);
    eventually("the token is rejected", || program.get(TOKENS).status == 401);
    let audit = web.cluster.ok(&["audit", "--json"]);
    assert!(audit.contains(&format!("/analyst/analyst with token {id} via")) && !audit.contains(secret), "{audit}");

    let from_cli = web.cluster.ok(&["token", "create", "wall", "--role", "viewer", "--tenant", "red"]);
    assert_eq!(web.with_token(from_cli.trim()).get(TOKENS).ok()["items"][0]["name"], "wall");
}
