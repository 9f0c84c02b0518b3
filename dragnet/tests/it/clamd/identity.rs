//! A sidecar with the role `rules` follows its certificate's replacement and revocation, through a router.

use std::time::SystemTime;

use auth::authority::Authority;
use testkit::eventually;
use types::Digest;

use super::{FOUND, NEEDLE, OK, Server};
use crate::{cluster::dragnet, router::certificates::SecuredSite};

/// Registers a token and writes its certificate to `sidecar`, as the operator does. Returns the token's ID.
fn issue(site: &SecuredSite) -> String {
    let token = site.ok("token create kubernetes:rules:1234 --role viewer --identity operator");
    let id = Digest::of(token.trim().as_bytes()).to_string()[..16].to_owned();
    let authority = Authority::open(&site.dir.path().join("ca")).unwrap();
    let identity = format!("spiffe://{}/ns/red/rules/{id}", authority.domain()).parse().unwrap();
    let certificate = authority.issue(&identity, SystemTime::now().try_into().unwrap(), "1h".parse().unwrap());
    certificate.unwrap().write(&site.dir.path().join("sidecar")).unwrap();
    id
}

#[test]
fn sidecar_keeps_its_rules_across_a_rotation_and_loses_them_when_revoked() {
    let site = SecuredSite::start();
    site.issue("admin operator --tenant red", "operator");
    site.fails("identity issue rules x --ca ca --out x", "declare a Credential");
    std::fs::write(site.dir.path().join("a.yar"), NEEDLE).unwrap();
    site.ok("rules push a.yar --name uploads --identity ada");
    let first = issue(&site);
    let mut command = dragnet(&["clamd", "--ruleset=uploads", "--cluster", &site.router, "--identity"]);
    let server = Server::start(command.arg(site.dir.path().join("sidecar")), tempfile::tempdir().unwrap());
    let suppress = |content: &str| {
        assert_eq!(server.scan(content), FOUND);
        site.ok(&format!("suppression add --sha256 {} --reason known --identity ada", Digest::of(content.as_bytes())));
        eventually("the suppression is loaded", || server.scan(content) == OK);
    };

    let second = issue(&site);
    suppress("needle during the overlap");
    site.ok(&format!("token revoke {first} --identity operator"));
    suppress("needle after the overlap");
    assert!(!server.process.log().contains("every stream fails"), "{}", server.process.log());

    site.ok(&format!("token revoke {second} --identity operator"));
    eventually("the rules are withdrawn", || server.scan("hay") == "stream: Not fully scanned (no_rules) ERROR\n");
    issue(&site);
    eventually("the new certificate is used", || server.scan("needle") == FOUND);
}
