//! Tests of a Credential's plans and of the data in its Secret.

mod real;

use std::sync::Arc;

use auth::authority::Authority;
use jiff::Timestamp;
use protocol::v1::ApiToken;
use scheduling::Token;
use serde_json::json;

use super::{
    issuer::{Issuer, Signer},
    plan::{Desired, plan},
    secret::Record,
};
use crate::tenant_watch::{SiteKey, Target, TenantKey};

const DESIRED: Desired = Desired { lifetime_ms: 100, overlap_ms: 30, rotate: None };

/// Returns a token for each letter of `ids`. Token `a` is created at 0 ms, `b` at 10 ms and `c` at 20 ms.
fn tokens(ids: &str) -> Vec<ApiToken> {
    let all = [("a", 0), ("b", 10), ("c", 20)].into_iter().filter(|(id, _)| ids.contains(*id));
    all.map(|(id, at)| ApiToken { id: id.to_owned(), created_at_ms: at, expires_at_ms: at + 100, ..Default::default() })
        .collect()
}

/// Returns a record from the letters of the current and the previous token.
fn record(ids: &str) -> Record {
    let mut ids = ids.chars().map(String::from);
    Record { token_id: ids.next(), previous_token_id: ids.next(), rotate: Some("1".to_owned()) }
}

#[test]
fn only_the_tokens_of_the_secret_stay_valid() {
    for (case, stored, listed, now_ms, revoked, issue) in [
        ("new", "", "", 0, "", true),
        ("crash before the first write", "", "a", 1, "a", true),
        ("not yet due", "a", "a", 69, "", false),
        ("due", "a", "a", 70, "", true),
        ("crash before a rotation's write", "a", "ab", 70, "b", true),
        ("overlap", "ba", "ab", 39, "", false),
        ("end of the overlap", "ba", "ab", 40, "a", false),
        ("two quick rotations", "cb", "abc", 21, "a", false),
        ("deleted Secret", "", "ab", 11, "ab", true),
        ("edited Secret", "xa", "ab", 11, "ab", true),
        ("edited annotation", "bb", "b", 40, "", false),
        ("revoked token or restored cluster", "ba", "a", 11, "a", true),
    ] {
        let listed = tokens(listed);
        let plan = plan(&DESIRED, &record(stored), &listed, now_ms);
        assert_eq!((plan.revoke.concat().as_str(), plan.issue), (revoked, issue), "{case}");
    }
}

#[test]
fn overlap_defaults_to_a_third_of_the_lifetime() {
    for (spec, minutes) in [
        (json!({ "role": "ingest" }), 720 * 60),
        (json!({ "role": "ingest", "lifetime": "1h" }), 20),
        (json!({ "role": "ingest", "lifetime": "1h", "overlap": "5m" }), 5),
    ] {
        let resource = crd::Credential::new("ingest", serde_json::from_value(spec).unwrap());
        assert_eq!(Desired::of(&resource).unwrap().overlap_ms, minutes * 60_000);
    }
}

#[test]
fn new_lifetime_or_annotation_rotates_unless_the_token_is_suspended() {
    let issues = |lifetime_ms, rotate: Option<&str>, effective_role: &str| {
        let desired = Desired { lifetime_ms, rotate: rotate.map(str::to_owned), ..DESIRED };
        let listed = [ApiToken { effective_role: effective_role.to_owned(), ..tokens("a").remove(0) }];
        plan(&desired, &record("a"), &listed, 1).issue
    };
    assert_eq!([None, Some("1"), Some("2")].map(|rotate| issues(100, rotate, "analyst")), [false, false, true]);
    assert_eq!(["analyst", "none"].map(|role| issues(200, None, role)), [true, false]);
}

#[test]
fn certificate_is_bound_to_its_token_tenant_target_and_ca() {
    let now = Timestamp::from_second(Timestamp::now().as_second()).unwrap();
    let [ca, other_ca] = [(); 2].map(|()| Arc::new(Authority::new("test".parse().unwrap(), now).unwrap()));
    let signer = |ca: &Arc<Authority>, target: &Target| {
        Signer::new(Arc::clone(ca), &TenantKey { namespace: "red".to_owned(), target: target.clone() }).unwrap()
    };
    let site = Target::Site(SiteKey { namespace: "shared".to_owned(), name: "main".to_owned() });
    let issuer = Issuer::Certificates(signer(&ca, &site));
    let (digest, mut data) = issuer.generate("red", 3_600_000, now).unwrap();
    let id = Token::id(&digest);
    assert_eq!(issuer.token_id(&data).as_ref(), Some(&id));
    let certificate = signer(&ca, &site).load(&id, &data, now).unwrap().certificate();
    assert_eq!(certificate.identity.to_string(), format!("spiffe://main.shared.site/ns/red/rules/{id}"));
    assert_eq!(certificate.expires_at.as_second(), now.as_second() + 3600);

    assert!(signer(&other_ca, &site).load(&id, &data, now).is_none());
    assert!(signer(&ca, &Target::Orchestrator("main".to_owned())).load(&id, &data, now).is_none());
    data.remove("tls.key");
    assert!(signer(&ca, &site).load(&id, &data, now).is_none());
}
